"""Templates that mix text with cells."""

import pytest

from ringward.tools.transfer.files.columns import template_of


@pytest.mark.parametrize(
    ("part", "expected"), [("x_{a}", "x_%s"), ("{b}/{a}/{b}", "{0}/%s/{0}"), ("%s%20{b}%", "%s%20{0}%")]
)
def test_text_and_cells_are_taken_literally(part: str, expected: str) -> None:
    template = template_of(f"doc:{part}#owner@user:ann", ["a", "b"], lambda *_: None)
    assert str(template.item_of(["%s", "{0}"])) == f"doc:{expected}#owner@user:ann"

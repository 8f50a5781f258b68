"""Long arithmetic chains compile, and are evaluated from left to right."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.errors import InvalidSchema, RuleFailed
from tests.schema.samples import evaluate, rule


@settings(max_examples=25, deadline=None)
@given(
    st.lists(st.tuples(st.sampled_from("+-"), st.floats(-1e20, 1e20, allow_subnormal=False)), min_size=40, max_size=150)
)
def test_a_long_sum_rounds_as_written(terms: list[tuple[str, float]]) -> None:
    total = 0.1
    for sign, term in terms:
        total = total + term if sign == "+" else total - term
    assert evaluate(f"0.1{''.join(f' {sign} {term!r}' for sign, term in terms)} == d", {"d": total})


@pytest.mark.parametrize(
    "body",
    [
        "-n" + " - -n * 2" * 40 + " == 553",
        "n" + " * 3 / 2 % 9" * 20 + " == 1",
        "size(s" + " + ')+' // a + (\n" * 40 + ") == 83",
        "size(b'a'" + " + b'a'" * 40 + ") == 41",
        "b && 3 in ns" + " + [0x1e-1]" * 40,
        "ns.all(partial0, (b ? 0" + "+partial0" * 40 + " : 0) == 40 * partial0)",
        "d" + " + context.data.x" * 40 + " == 121.5",
    ],
    ids=["signs", "product", "strings", "bytes", "lists", "macro", "context"],
)
def test_long_chains_keep_their_meaning(body: str) -> None:
    assert evaluate(body)


def test_errors_in_long_chains_are_reported() -> None:
    with pytest.raises(RuleFailed, match="overflow"):
        evaluate("9223372036854775807" + " + 0" * 40 + " + 1 - 1 > 0")
    with pytest.raises(InvalidSchema, match="no matching overload"):
        rule("n" + " + n" * 40 + " + s == 1")

"""Suggestions for misspelt names."""

import pytest

from ringward.model.suggestions import MAX_NAME_LENGTH, closest_name


@pytest.mark.parametrize(
    ("name", "cutoff", "closest"),
    [("onwer", 0.6, "owner"), ("onwer", 0.9, None), ("x", 0.6, None), ("", 0.6, None), ("owner", 0.6, "owner")],
)
def test_the_closest_name_is_suggested_if_it_is_similar_enough(name: str, cutoff: float, closest: str | None) -> None:
    assert closest_name(name, ["viewer", "owner", "parent"], cutoff=cutoff) == closest


def test_very_long_names_are_not_compared() -> None:
    long = "a" * (MAX_NAME_LENGTH + 1)
    assert closest_name(long, [long]) is None
    assert closest_name(long[1:], [long]) is None

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.tools.client.data_text import DataItem, parse_item
from ringward.tools.transfer.comparing import compare

ITEMS = [parse_item(f"document:{number}#owner@user:a") for number in range(8)]
ITEMS += [parse_item(f"document:{number}$size|integer:{size}") for number in range(3) for size in range(3)]


ANY_ORDER = st.lists(st.sampled_from(ITEMS), unique=True)


@settings(deadline=None)
@given(ANY_ORDER, ANY_ORDER)
def test_both_differences_are_found_in_any_order(first: list[DataItem], second: list[DataItem]) -> None:
    found = compare(lambda: first, lambda: second)
    assert (set(found.missing), set(found.surplus)) == (set(first) - set(second), set(second) - set(first))
    assert (found.count, found.is_equal, found.is_complete) == (len(first), set(first) == set(second), True)


@pytest.mark.extended
def test_of_very_many_differences_a_part_is_listed() -> None:
    many = [Relationship(RelationTuple("document", str(number), "owner", "user", "a")) for number in range(200_000)]
    found = compare(lambda: many, list)
    assert 25_000 < len(found.missing) < 100_000
    assert not found.is_complete
    found = compare(lambda: many, list, finds_all=True)
    assert (len(found.missing), found.is_complete) == (len(many), True)


def test_nan_compares_equal_to_itself() -> None:
    def read() -> list[DataItem]:
        return [Attribute("a", "1", "b", AttributeValue(AttributeKind.DOUBLE, float("nan")))]

    assert compare(read, read).is_equal

"""Tests the serialization and validation of members."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cluster.member import Member, member_from_texts, member_to_texts

GOOD = {"zone": "a", "weight": "3", "release": "1.0"}


@given(st.builds(Member, st.just("node-1.example:5000"), st.text(), st.integers(1, 10**9 - 1), st.text()))
def test_a_member_round_trips(member: Member) -> None:
    assert member_from_texts(member.address, {**member_to_texts(member), "more": 1}) == member


@pytest.mark.parametrize("address", ["10.0.0.1:1", "node_2.example:65535", "[::1]:5000"])
def test_an_address_is_a_host_and_a_port(address: str) -> None:
    assert member_from_texts(address, GOOD) == Member(address, "a", 3, "1.0")


@pytest.mark.parametrize(
    "address", ["", "nowhere", ":5000", "a:0", "a:65536", "a:b", "::1:5000", "a b:5000", "a:5000\n"]
)
def test_invalid_addresses_are_rejected(address: str) -> None:
    with pytest.raises(ValueError, match="expected host:port as address"):
        member_from_texts(address, GOOD)


@pytest.mark.parametrize("weight", ["0", "-1", "", "much", "1.5", "007", "9" * 10, "٣"])
def test_a_weight_is_a_number_above_zero(weight: str) -> None:
    with pytest.raises(ValueError, match="expected a weight of at least 1"):
        member_from_texts("a:5000", {**GOOD, "weight": weight})


@pytest.mark.parametrize("name", GOOD)
@pytest.mark.parametrize("value", [None, 3, ["a"]])
def test_non_string_fields_are_rejected(name: str, value: object) -> None:
    with pytest.raises(ValueError, match=f"expected a text as {name}"):
        member_from_texts("a:5000", {**GOOD, name: value})

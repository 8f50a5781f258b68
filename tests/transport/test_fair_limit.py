"""Streams of many connections, within one limit."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from math import ceil

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from ringward.model.errors import LimitExceeded
from ringward.transport.fair_limit import FairLimit


def bound(limit: int, connections: int) -> int:
    """Return the most streams that so many connections can hold.

    Order the connections by their newest stream. When the k-th opened its own, at least k had streams. So either the
    total was within the limit, or that connection has at most a k-th of the limit, rounded up.
    """
    return sum(ceil(limit / k) for k in range(1, connections + 1))


def test_one_connection_may_use_the_whole_limit_and_others_still_get_their_share() -> None:
    limit = FairLimit(4, "streams")
    with ExitStack() as opened:
        for connection in ("a", "a", "a", "a", "b", "b"):
            opened.enter_context(limit.place(connection))
        for connection in ("a", "b"):
            with pytest.raises(LimitExceeded), limit.place(connection):
                pass
    with limit.place("a"):
        assert repr(limit) == "<FairLimit 1 of 4 streams>"


@example(connections=sorted("abcd" * 20), most=20)
@given(connections=st.lists(st.sampled_from("abcdef"), max_size=100), most=st.integers(1, 20))
def test_first_stream_of_a_connection_is_admitted_and_the_total_is_bounded(connections: list[str], most: int) -> None:
    limit, admitted = FairLimit(most, "streams"), list[str]()
    with ExitStack() as opened:
        for connection in connections:
            try:
                opened.enter_context(limit.place(connection))
            except LimitExceeded:
                assert connection in admitted
            else:
                admitted.append(connection)
    assert len(admitted) <= bound(most, len(set(connections)))


def test_connections_that_come_one_after_the_other_reach_the_bound() -> None:
    limit = FairLimit(20, "streams")
    with ExitStack() as opened:
        for connection in sorted("abcd" * 21):
            with suppress(LimitExceeded):
                opened.enter_context(limit.place(connection))
        assert repr(limit) == f"<FairLimit {bound(20, 4)} of 20 streams>"

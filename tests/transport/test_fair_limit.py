"""Streams of many connections, within one limit."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import LimitExceeded
from ringward.transport.fair_limit import FairLimit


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
    assert len(admitted) <= max(2 * most, most + len(set(connections)))

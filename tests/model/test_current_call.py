"""Request ids come from the client if they are safe to log, and are otherwise generated lazily.

What is left of a call's time is known wherever the call leads, and nowhere else.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import pytest

from ringward.model.current_call import MAX_CHARACTERS, CurrentCall, RequestIds, time_left_s, time_limited


class FakeHead:
    """The head of a call with some headers."""

    def __init__(self, headers: Mapping[str, str]) -> None:
        self._headers = headers

    def header(self, name: str) -> str | None:
        return self._headers.get(name)


def served(headers: Mapping[str, str]) -> tuple[CurrentCall, list[str]]:
    made: list[str] = []

    def makes() -> str:
        made.append(f"own-{len(made)}")
        return made[-1]

    return CurrentCall(FakeHead(headers), makes), made


def test_a_given_id_is_taken() -> None:
    call, made = served({"x-request-id": "abc 1"})
    assert call.request_id == call.given_id == "abc 1"
    assert not made


def test_an_id_is_generated_lazily_and_is_stable() -> None:
    call, made = served({})
    assert not made
    assert (call.request_id, call.request_id) == ("own-0", "own-0")
    assert call.given_id == ""


@pytest.mark.parametrize("given", ["", "x" * (MAX_CHARACTERS + 1), "a\nb", "a\x1b[31m", "é"])
def test_an_unsafe_request_id_is_replaced(given: str) -> None:
    call, _ = served({"x-request-id": given})
    assert call.given_id == ""
    assert call.request_id == "own-0"


def test_the_longest_id_is_taken_whole() -> None:
    assert served({"x-request-id": "x" * MAX_CHARACTERS})[0].request_id == "x" * MAX_CHARACTERS


def test_a_peer_call_keeps_its_request_id_and_generates_none() -> None:
    assert CurrentCall.from_peer("r1", "", "").request_id == "r1"
    assert CurrentCall.from_peer("", "", "").request_id == ""
    assert CurrentCall.from_peer("", "tp", "ts").traceparent == "tp"


def test_ids_differ_within_a_process_and_among_processes() -> None:
    one, other = RequestIds(), RequestIds()
    assert len({*(one() for _ in range(100)), *(other() for _ in range(100))}) == 200


async def test_there_is_no_deadline_by_default() -> None:
    assert time_left_s() is None
    with time_limited(None):
        assert time_left_s() is None


async def test_remaining_time_decreases_to_zero_and_never_below() -> None:
    with time_limited(100.0):
        left_s = time_left_s()
        assert left_s is not None
        assert 0 < left_s <= 100
    with time_limited(-1.0):
        assert time_left_s() == 0.0


async def test_a_deadline_applies_to_child_tasks_and_ends_with_its_context() -> None:
    async def left() -> float | None:
        return time_left_s()

    with time_limited(100.0):
        async with asyncio.TaskGroup() as group:
            inner = group.create_task(left())
    assert inner.result() is not None
    assert time_left_s() is None


async def test_the_innermost_deadline_applies() -> None:
    with time_limited(100.0):
        with time_limited(1.0):
            left_s = time_left_s()
            assert left_s is not None
            assert left_s <= 1
        left_s = time_left_s()
        assert left_s is not None
        assert left_s > 1

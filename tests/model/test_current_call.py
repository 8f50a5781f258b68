"""A call has a request id and a deadline, and background work has no call."""

import asyncio
import subprocess
import sys

import pytest

from ringward.model.caller import ALL_ROLES, ANONYMOUS, Caller
from ringward.model.current_call import MAX_CHARACTERS, CurrentCall, current_call, waiting_for
from tests.support.current_call import in_call, with_headers


def call_with_id(given):
    return CurrentCall(with_headers(x_request_id=given))


def test_a_given_id_is_taken():
    call = call_with_id("abc 1")
    assert call.request_id == call.given_id == "abc 1"


@pytest.mark.parametrize("given", [None, "", "x" * (MAX_CHARACTERS + 1), "a\nb", "a\x1b[31m", "é"])
def test_a_missing_or_unsafe_id_is_replaced_by_a_stable_one(given):
    call = call_with_id(given)
    generated = call.request_id
    assert generated not in ("", given)
    assert (call.given_id, call.request_id) == ("", generated)


def test_the_longest_id_is_taken_whole():
    assert call_with_id("x" * MAX_CHARACTERS).request_id == "x" * MAX_CHARACTERS


def test_a_peer_call_keeps_its_request_id_and_generates_none():
    assert CurrentCall(request_id="r1").request_id == "r1"
    assert CurrentCall().request_id == ""


def test_ids_differ_within_a_process_and_among_processes():
    code = "from ringward.model.current_call import CurrentCall; print(CurrentCall({}).request_id)"
    others = {subprocess.check_output([sys.executable, "-c", code]) for _ in range(2)}
    assert len({*others, *(call_with_id(None).request_id for _ in range(100))}) == 102


async def test_there_is_no_deadline_by_default():
    assert CurrentCall().time_left_s() is None


async def test_remaining_time_decreases_to_zero_and_never_below():
    call = CurrentCall()
    call.set_deadline(100.0)
    assert 0 < call.time_left_s() <= 100
    call.set_deadline(-1.0)
    assert call.time_left_s() == 0.0


async def test_the_tasks_of_a_call_share_it():
    async def answer():
        current_call().set_header("a", "2")

    with in_call() as call:
        call.set_header("a", "1")
        call.set_header("b", "1")
        await asyncio.create_task(answer())
    assert dict(call.response_headers) == {"a": "2", "b": "1"}
    assert len(call.response_headers) == 2


def test_background_work_leaves_nothing_for_other_work():
    current_call().tenant = "t1"
    current_call().set_header("a", "1")
    with waiting_for("head"):
        pass
    assert (current_call().tenant, current_call().response_headers, current_call().waits_s()) == ("", (), {})


def test_a_caller_outside_of_a_call_is_refused_and_not_dropped():
    with pytest.raises(RuntimeError):
        current_call().caller = Caller("reader", roles=ALL_ROLES)
    assert current_call().caller is ANONYMOUS

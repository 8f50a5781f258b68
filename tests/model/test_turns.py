"""Long work runs one slice at a time, behind checks."""

import asyncio
from contextlib import nullcontext
from functools import partial

import pytest

from ringward.model import turns
from ringward.model.current_call import CurrentCall, current_call, set_call
from ringward.model.turns import as_check, give_way
from ringward.schema.compiler import compile_schema


@pytest.fixture(autouse=True)
def recent_checks(monkeypatch):
    monkeypatch.setattr(turns, "_slices", turns._Slices())
    monkeypatch.setattr(turns, "QUIET_S", float("inf"))


async def work(name, steps, done):
    for _ in range(steps):
        await give_way()
        done.append(name)


async def check(steps, done):
    with as_check("t1"):
        await work("c", steps, done)


async def test_a_check_waits_for_one_slice_however_much_long_work_there_is():
    done = []
    await asyncio.gather(*(work("w", 3, done) for _ in range(20)), check(5, done))
    assert done[: len(done) - done[::-1].index("c")].count("w") <= 1


async def test_long_work_is_interleaved_with_checks():
    done = []
    await asyncio.gather(work("a", 3, done), work("b", 3, done), check(200, done))
    assert ([name for name in done if name != "c"], done[-1]) == (list("ababab"), "c")


async def test_cancelled_work_holds_up_no_other():
    done = []
    first, second = asyncio.create_task(work("a", 5, done)), asyncio.create_task(work("b", 2, done))
    await asyncio.sleep(0)
    first.cancel()
    await second
    assert done == ["b", "b"]


async def test_a_slice_is_not_interrupted(monkeypatch):
    monkeypatch.setattr(turns, "SLICE_S", 3600)
    await give_way()
    done = []
    asyncio.get_running_loop().call_soon(done.append, "other")
    await work("a", 3, done)
    assert done == ["a"] * 3


async def test_without_checks_slices_follow_each_other_directly(monkeypatch):
    monkeypatch.setattr(turns, "QUIET_S", -1)
    done = []
    await asyncio.gather(work("a", 3, done), check(4, done))
    assert done[-1] == "c"


@pytest.mark.parametrize("kind", [as_check, nullcontext])
async def test_tenants_take_turns_however_many_tasks_they_have(monkeypatch, kind):
    monkeypatch.setattr(turns, "CHECK_SLICE_S", 0)
    done = []

    async def call(tenant):
        set_call(CurrentCall())
        current_call().tenant = tenant
        with kind(tenant):
            await work(tenant, 3, done)

    await asyncio.gather(*map(call, "a" * 50 + "b"))
    assert (done[:6], len(done)) == (list("ababab"), 153)


@pytest.mark.parametrize(
    ("where", "has_checks", "pauses"),
    [("thread", True, True), ("thread", False, False), ("thread of a check", True, False), ("loop", True, False)],
)
async def test_only_a_thread_of_long_work_pauses_and_only_for_checks(monkeypatch, where, has_checks, pauses):
    slept, compiling = [], partial(compile_schema, "entity user {}")
    monkeypatch.setattr(turns, "sleep", slept.append)
    monkeypatch.setattr(turns, "_thread", turns._ThreadSlice())
    with as_check("t1") if where == "thread of a check" else nullcontext():
        turns._slices.checked_at_s = float("inf") if has_checks else 0.0
        compiling() if where == "loop" else await asyncio.to_thread(compiling)
    assert bool(slept) == pauses

"""The queue forms groups and ends their writes, over a store whose commits the test controls."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from itertools import product
from math import inf
from random import Random
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import DeadlineExceeded, LimitExceeded, OutcomeUnknown, Unavailable
from ringward.model.tuples import RelationTuple
from ringward.storage import write_queue
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.reads import TupleFilter
from ringward.storage.write_queue import QueueLimits, WriteQueue
from ringward.storage.write_set import WriteSet
from tests.support.current_call import in_call
from tests.support.leaping_loop import leaping
from tests.support.store_model import State


def change_of(name, rows=1):
    """A name in upper case also deletes a row, and so needs exclusive locks."""
    written = [RelationTuple("doc", name, "r", "user", str(n)) for n in range(rows)]
    return AtomicChange(deletes=written[:1] if name.isupper() else (), writes=[Changeset(written)])


class Store:
    """Each transaction waits three times for ``step``: for its locks, its statements and its commit.

    It begins again after a ConnectionError.
    """

    def __init__(self, **limits):
        self.queue = WriteQueue(self._commit, QueueLimits(**{"max_waiting": 100, **limits}))
        self.committed, self._gates, self.attempts = [], [], 0

    def write(self, name, *, rows=1, tenant="t1", **options):
        return asyncio.create_task(self.queue.apply(tenant, change_of(name, rows), **options))

    async def step(self, times=1, *, error=None):
        for turn in range(times + 1):
            for _ in range(10):
                await asyncio.sleep(0)
            while turn < times and self._gates:
                if not (gate := self._gates.pop(0)).done():
                    gate.set_exception(error) if error else gate.set_result(None)

    async def _commit(self, group):
        self.attempts += 1
        await self._gate()
        writes = group.begin()
        try:
            await self._gate()
        except ConnectionError:
            return await self._commit(group)
        group.seal(writes)
        await self._gate()
        self.committed.append("".join(write.change.tuples_written[0].entity_id for write in writes))
        return [self.committed[-1]] * len(writes)

    def _gate(self):
        self._gates.append(asyncio.get_running_loop().create_future())
        return self._gates[-1]


@pytest.fixture
def clock(monkeypatch):
    """Moves without firing timers, as in a node that was paused."""
    clock = SimpleNamespace(now=0.0)
    clock.time = clock.monotonic = lambda: clock.now
    monkeypatch.setattr(write_queue, "time", clock)
    return clock


async def test_writes_that_arrive_during_a_commit_form_the_next_groups():
    store = Store()
    store.write("a")
    await store.step()
    for name, rows in zip("bbcde", (1, 1, 600, 600, 2000), strict=True):
        store.write(name, rows=rows)
    await store.step(12)
    assert store.committed == ["a", "bc", "bd", "e"]


@pytest.mark.parametrize(
    ("names", "rows", "at_once"),
    [
        ("ABC", (1, 1, 1), 2),
        ("Abc", (50, 1, 1), 1),
        ("aBc", (1, 50, 1), 1),
        ("abc", (50, 50, 1), 2),
        ("aab", (1, 1, 1), 1),
    ],
)
async def test_two_small_groups_run_side_by_side_unless_their_locks_conflict(names, rows, at_once):
    store = Store(max_running=4)
    for name, count in zip(names, rows, strict=True):
        store.write(name, rows=count)
        await store.step(0)
    assert store.attempts == at_once
    await store.step(9)


async def test_a_second_small_group_waits_for_as_many_writes_as_the_first_has():
    store = Store(max_running=4)
    for names, attempts in (("abc", 1), ("de", 1), ("f", 2)):
        for name in names:
            store.write(name)
        await store.step(0)
        assert store.attempts == attempts
    await store.step(3)
    assert store.committed == ["abc", "def"]


@pytest.mark.parametrize(("preconditions", "attempts"), [((), 1), ([Precondition(TupleFilter(), must_exist=True)], 2)])
async def test_only_a_group_with_preconditions_starts_while_the_one_it_waits_for_commits(preconditions, attempts):
    store = Store(max_running=4)
    store.write("A", rows=50)
    await store.step(0)
    following = asyncio.create_task(store.queue.apply("t1", replace(change_of("b"), preconditions=preconditions)))
    await store.step(1)
    assert store.attempts == 1
    await store.step(1)
    assert (store.attempts, store.committed) == (attempts, [])
    await store.step(4)
    assert await following == "b"


async def test_large_writes_that_only_add_run_side_by_side():
    store = Store(max_running=4)
    writes = [store.write(name, rows=1000) for name in "abcde"]
    await store.step(0)
    assert store.attempts == 4
    await store.step(6)
    assert len(await asyncio.gather(*writes)) == 5


def leaving_write(store, how):
    with in_call(left_s=1000 if how == "deadline" else None):
        return store.write("a", **({"not_after": 1000} if how == "not_after" else {}))


def leave(write, how, clock):
    clock.now = 1001
    if how == "cancelled":
        write.cancel()


@pytest.mark.parametrize("steps", [0, 1, 2])
@pytest.mark.parametrize("how", ["cancelled", "not_after", "deadline"])
async def test_a_write_that_leaves_is_written_only_if_it_had_its_locks(clock, how, steps):
    store = Store()
    leaving, staying = leaving_write(store, how), store.write("b")
    await store.step(steps)
    leave(leaving, how, clock)
    await store.step(6)
    committed = "ab" if steps >= (2 if how == "not_after" else 1) else "b"
    assert (store.committed, await staying) == ([committed], committed)
    assert store.attempts == 1 + (how == "not_after" and steps == 1)
    if how != "cancelled":
        assert isinstance(leaving.exception(), DeadlineExceeded) is (committed == "b")


@pytest.mark.parametrize("how", ["cancelled", "deadline"])
async def test_a_retry_drops_a_write_that_has_left(clock, how):
    store = Store()
    leaving, staying = leaving_write(store, how), store.write("b")
    await store.step()
    leave(leaving, how, clock)
    await store.step(error=ConnectionError())
    await store.step(3)
    assert (store.committed, await staying) == (["b"], "b")
    await asyncio.gather(leaving, return_exceptions=True)


@pytest.mark.parametrize("how", ["cancelled", "deadline"])
async def test_a_group_that_all_writes_have_left_is_not_committed(clock, how):
    store = Store()
    leaving = leaving_write(store, how)
    await store.step()
    leave(leaving, how, clock)
    await store.step(3)
    assert store.committed == []
    await asyncio.gather(leaving, return_exceptions=True)


@pytest.mark.parametrize("steps", [0, 1, 2])
@pytest.mark.usefixtures("clock")
async def test_not_after_ends_the_wait_unless_the_commit_has_begun(monkeypatch, steps):
    store, timers = Store(), []
    monkeypatch.setattr(
        write_queue, "_expire", lambda write, expire=write_queue._expire: timers.append((expire, write))
    )
    writing = store.write("a", not_after=1e-9)
    await store.step(steps)
    ((expire, write),) = timers
    expire(write)
    await store.step(0)
    assert writing.done() is (steps < 2)
    await store.step(3)
    assert (store.committed == []) is isinstance(writing.exception(), DeadlineExceeded) is (steps < 2)


@pytest.mark.parametrize(("steps", "error"), [(0, Unavailable("no connection")), (2, OutcomeUnknown("lost"))])
async def test_an_outage_and_an_unknown_outcome_go_to_all_writes(steps, error):
    store = Store()
    writes = [store.write(name) for name in "abc"]
    await store.step(steps)
    await store.step(error=error)
    await store.step(3)
    assert ([write.exception() for write in writes], store.committed) == ([error] * 3, [])


async def test_a_full_queue_refuses_only_its_own_tenant():
    store = Store(max_waiting=2)
    writes = [*map(store.write, "abc"), store.write("d", tenant="other")]
    await store.step(6)
    assert isinstance(writes[2].exception(), LimitExceeded)
    assert writes[2].exception().retry_after_s
    assert store.committed == ["ab", "d"]


async def test_a_write_that_waits_too_long_is_never_begun():
    store = Store(patience_s=0.01)
    store.write("a")
    await store.step(0)
    with pytest.raises(Unavailable, match="not begun"):
        await store.write("b")
    await store.step(6)
    assert (store.committed, store.queue.waiting) == (["a"], 0)


async def test_writes_close_to_their_deadlines_come_last(clock):
    store = Store(max_group_size=2)
    for name, left_s in zip("abcd", (None, 1000, 2000, None), strict=True):
        with in_call(left_s=left_s):
            store.write(name)
        await store.step(0)
    clock.now = 900
    await store.step(9)
    assert store.committed == ["a", "cd", "b"]


async def successes(monkeypatch, limits_of, *, rate, timeout_s, limits, stall_s=0, tries_one_call=False):
    """Write steadily to a database that is 100 ms away and stalls after 1 s. Returns the outcomes of seconds 7 to 10.

    limits_of: for the number of a write, how its time is limited, and to how many seconds if not ``timeout_s``.
    """
    now, chance = asyncio.get_running_loop().time, Random(1)
    monkeypatch.setattr(write_queue, "time", SimpleNamespace(time=now, monotonic=now))

    async def commit(group):
        if tries_one_call:
            group.seal(writes := group.begin(), is_one_call=True)
            await asyncio.sleep(0.2)  # its limits are early by the time of one way, and it takes as long to arrive
            if now() < min(min(each.deadline_s, each.not_after) for each in writes) and not 1 < now() < 1 + stall_s:
                return writes
            group.take_back()
        await asyncio.sleep(0.1)
        writes = group.begin()
        await asyncio.sleep(max(chance.uniform(0.13, 0.17), 1 + stall_s - now() if now() > 1 else 0))
        group.seal(writes)
        await asyncio.sleep(0.1)
        return writes

    async def write(number):
        await asyncio.sleep(number / rate)
        how, limit_s = (*limits_of(number), timeout_s)[:2]
        with suppress(TimeoutError, DeadlineExceeded), in_call(left_s=limit_s if how == "deadline" else None):
            async with asyncio.timeout(None if how == "not_after" else limit_s):
                await queue.apply(
                    "t1", change_of(str(number)), not_after=now() + limit_s if how == "not_after" else inf
                )
            return True
        return False

    queue = WriteQueue(commit, QueueLimits(1000, **limits))
    outcomes = await asyncio.gather(*map(write, range(10 * rate)))
    await queue.close()
    return outcomes[7 * rate :]


_LIMITS = ["deadline", "hang-up", "not_after"]


@pytest.mark.parametrize("how", _LIMITS)
@pytest.mark.parametrize("timeout_s", [0.9, 3])
@pytest.mark.parametrize("limits", [{}, {"max_running": 2}, {"max_group_size": 1, "max_running": 10}], ids=str)
@pytest.mark.parametrize("tries_one_call", [False, True])
def test_all_writes_succeed_again_after_a_stall(monkeypatch, how, timeout_s, limits, tries_one_call):
    options = {"timeout_s": timeout_s, "limits": limits, "tries_one_call": tries_one_call}
    story = successes(monkeypatch, lambda _: [how], rate=20, stall_s=4, **options)
    assert all(leaping(story))


@pytest.mark.parametrize("how", _LIMITS)
@pytest.mark.parametrize("tries_one_call", [False, True])
def test_impatient_callers_cost_the_others_nothing(monkeypatch, how, tries_one_call):
    def limits_of(number):
        return [how, number % 10 / 20] if number % 2 else ["deadline"]

    story = successes(monkeypatch, limits_of, rate=20, timeout_s=1.2, limits={}, tries_one_call=tries_one_call)
    assert all(leaping(story)[::2])


@pytest.mark.parametrize("how", _LIMITS)
def test_an_overloaded_queue_does_not_waste_its_transactions(monkeypatch, how):
    limits = {"max_group_size": 1, "max_running": 7}  # 20 a second
    outcomes = leaping(successes(monkeypatch, lambda _: [how], rate=40, timeout_s=2, limits=limits))
    assert sum(outcomes[:40]) >= 18


async def test_close_finishes_the_queued_writes():
    store = Store()
    store.write("a"), store.write("a")
    closing, late = asyncio.create_task(store.queue.close()), store.write("b")
    await store.step(3)
    assert not closing.done()
    await store.step(3)
    await closing
    assert (store.committed, type(late.exception())) == (["a", "a"], Unavailable)


_ALL = State(dict.fromkeys(RelationTuple(*parts) for parts in product(*["ab"] * 5, ["", "a", "b"])))
_NAME, _IDS = st.sampled_from(["", "a", "b"]), st.lists(st.sampled_from("ab"), max_size=2)
_FILTERS = st.sampled_from([*_ALL.tuples]) | st.builds(TupleFilter, _NAME, _IDS, _NAME, _NAME, _IDS, _NAME)


@given(st.lists(st.tuples(_FILTERS, st.booleans())))
def test_a_change_joins_exactly_if_no_row_of_it_is_written_before(filters):
    written, rows = WriteSet(), set()
    for where, is_read in filters:
        change = AtomicChange([Precondition(where, True)]) if is_read else AtomicChange(deletes=[where])
        is_free = rows.isdisjoint(_ALL.matching(where))
        assert written.try_add(change) is is_free
        rows.update(_ALL.matching(where) if is_free and not is_read else ())

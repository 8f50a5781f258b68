"""The queue forms groups and ends their members, over a store whose commits the test controls."""

import asyncio
from itertools import product
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.current_call import time_limited
from ringward.model.errors import DeadlineExceeded, LimitExceeded, OutcomeUnknown, Unavailable
from ringward.model.tuples import RelationTuple
from ringward.storage import write_queue
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.reads import TupleFilter
from ringward.storage.write_queue import QueueLimits, WriteQueue
from ringward.storage.write_set import WriteSet
from tests.support.store_model import State


class Store:
    """Each transaction waits three times for ``step``: for its locks, its statements and its commit."""

    def __init__(self, **limits):
        self.queue = WriteQueue(self._commit, QueueLimits(**{"max_waiting": 100, **limits}))
        self.committed, self._gates = [], []

    def write(self, name, *, rows=1, tenant="t1", **options):
        change = AtomicChange(
            writes=[Changeset([RelationTuple("doc", name, "r", "user", str(n)) for n in range(rows)])]
        )
        return asyncio.create_task(self.queue.apply(tenant, change, **options))

    async def step(self, times=1, *, error=None):
        for turn in range(times + 1):
            for _ in range(10):
                await asyncio.sleep(0)
            while turn < times and self._gates:
                if not (gate := self._gates.pop(0)).done():
                    gate.set_exception(error) if error else gate.set_result(None)

    async def _commit(self, group):
        await self._gate()
        members = group.begin()
        await self._gate()
        group.seal(members)
        await self._gate()
        self.committed.append("".join(write.change.tuples_written[0].entity_id for write in members))
        return [self.committed[-1]] * len(members)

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


@pytest.mark.parametrize(("rows", "at_once"), [((1, 1, 1), "ab"), ((3, 1, 1), "a"), ((1, 3, 1), "a")])
async def test_only_small_groups_run_side_by_side(rows, at_once):
    store = Store(max_running=2, parallel_rows=2)
    for name, count in zip("abc", rows, strict=True):
        store.write(name, rows=count)
        await store.step(0)
    await store.step(3)
    assert store.committed == [*at_once]
    await store.step(3)


@pytest.mark.parametrize(("steps", "committed"), [(0, "b"), (1, "b"), (2, "ab")])
@pytest.mark.parametrize("how", ["cancelled", "not_after", "deadline"])
async def test_a_member_that_leaves_before_the_commit_is_not_written(clock, how, steps, committed):
    store = Store()
    with time_limited(1000 if how == "deadline" else None):
        leaving = store.write("a", **({"not_after": 1000} if how == "not_after" else {}))
    staying = store.write("b")
    await store.step(steps)
    clock.now = 1001
    if how == "cancelled":
        leaving.cancel()
    await store.step(6)
    assert (store.committed, await staying) == ([committed], committed)
    if how != "cancelled":
        assert isinstance(leaving.exception(), DeadlineExceeded) is (committed == "b")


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
async def test_an_outage_and_an_unknown_outcome_go_to_all_members(steps, error):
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
    store = Store(max_members=2)
    for name, left_s in zip("abcd", (None, 1000, 2000, None), strict=True):
        with time_limited(left_s):
            store.write(name)
        await store.step(0)
    clock.now = 900
    await store.step(9)
    assert store.committed == ["a", "cd", "b"]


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

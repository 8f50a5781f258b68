"""Concurrent callers share one fresh head read, and cancelling one does not affect the others."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest, StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset, Head
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.head_query import _HEAD, _SCHEMAS, _TENANT
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.store_examples import head_of, is_same_state, tuples
from tests.support.writes import write_to


class SlowDatabase:
    """Stands for the pool: each reading sees the commits made before it began, and ends when it is told to."""

    def __init__(self) -> None:
        self.commits = 0
        self.is_read_only = False
        self.readings: list[tuple[Sequence[str], asyncio.Future[None]]] = []
        self.timeline: str | None = "one"
        self.newest: int | None = None  # on record; the last commit unless given

    async def fetch(self, statement: str, tenants: Sequence[str] = (), _due: object = ()) -> list[object]:
        if "RECURSIVE search" in statement:  # the epochs
            return [{"timeline": self.timeline, "current": 0, "low": None}]
        assert "pg_current_snapshot()" in statement
        seen, end = self.commits, asyncio.get_running_loop().create_future()
        self.readings.append((tenants, end))
        await end
        newest = seen if self.newest is None else self.newest
        head = (self.timeline, f"{seen + 1}:{seen + 1}:  f", "1:1:", "0", "0", None, newest, None, _HEAD, 0)
        schemas = ("1", "0 0 0", *[None] * 6, _SCHEMAS, 0)
        return [head, schemas, *((None, "0", *[None] * 6, _TENANT, place) for place in range(1, len(tenants) + 1))]

    def mark_read_only(self) -> None:
        self.is_read_only = True

    def end(self, error: Exception | None = None) -> None:
        """End the reading that runs."""
        running = [end for _, end in self.readings if not end.done()]
        assert len(running) == 1, "one reading at a time"
        running[0].set_exception(error) if error else running[0].set_result(None)


@pytest.fixture
def slow() -> SlowDatabase:
    return SlowDatabase()


@pytest.fixture
def heads(slow: SlowDatabase) -> HeadReader:
    return HeadReader(cast(Pool, slow))


async def turn(times: int = 5) -> None:
    for _ in range(times):
        await asyncio.sleep(0)


def asked(heads: HeadReader, tenant: str = "t1") -> asyncio.Task[Head]:
    return asyncio.create_task(heads.read(tenant))


def seen(task: asyncio.Task[Head]) -> int:
    assert task.done()
    return task.result().snapshot.xmax - 1


async def test_a_caller_arriving_during_a_read_gets_the_next_read(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    slow.commits = 1  # acknowledged before the second asks: its head must show it
    second = asked(heads)
    await turn()
    assert len(slow.readings) == 1
    slow.end()
    await turn()
    assert seen(first) == 0
    assert not second.done()
    slow.end()
    await turn()
    assert seen(second) == 1


async def test_waiters_share_one_read_for_all_their_tenants(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    waiting = [asked(heads, name) for name in ("b", "a", "b", "c")]
    await turn()
    slow.end()
    await turn()
    slow.end()
    await turn()
    assert [seen(task) for task in (first, *waiting)] == [0] * 5
    assert [list(names) for names, _ in slow.readings] == [["t1"], ["b", "a", "c"]]
    assert heads.reads == 2
    assert heads.reads_s > 0
    assert repr(heads) == "HeadReader(0 waiting, idle)"


async def test_an_error_reaches_only_callers_of_that_read(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    sharing = [asked(heads) for _ in range(3)]
    await turn()
    slow.end()
    await turn()
    later = asked(heads)
    await turn()
    slow.end(Unavailable("gone"))
    await turn()
    assert seen(first) == 0
    assert [str(task.exception()) for task in sharing] == ["gone"] * 3
    slow.end()
    await turn()
    assert seen(later) == 0


async def test_waiters_take_over_from_a_cancelled_leader(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    leader, sharing = asked(heads), asked(heads)
    await turn()
    slow.end()
    await turn()
    leader.cancel()
    await turn()
    assert leader.cancelled()
    slow.readings.pop(1)  # the one that was cancelled with it
    slow.end()
    await turn()
    assert (seen(first), seen(sharing)) == (0, 0)


async def test_a_leader_cancelled_at_handover_passes_the_lead_on(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    second, third = asked(heads), asked(heads)
    await turn()
    slow.end()
    for _ in range(10):
        if first.done():
            break
        await asyncio.sleep(0)
    second.cancel()  # the lead lies in its hands, and it has not run since
    await turn()
    slow.end()
    await turn()
    assert second.cancelled()
    assert seen(third) == 0


async def test_cancelled_waiters_are_skipped(slow: SlowDatabase, heads: HeadReader) -> None:
    first = asked(heads)
    await turn()
    leaving = [asked(heads, f"left{n}") for n in range(3)]
    await turn()
    for task in leaving:
        task.cancel()
    await turn()
    slow.end()
    await turn()
    assert seen(first) == 0
    assert len(slow.readings) == 1
    assert repr(heads) == "HeadReader(0 waiting, idle)"


_STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("ask"), st.integers(0, 2)),
        st.tuples(st.just("commit"), st.just(0)),
        st.tuples(st.just("end"), st.just(0)),
        st.tuples(st.just("fail"), st.just(0)),
        st.tuples(st.just("cancel"), st.integers(0, 30)),
        st.tuples(st.just("turn"), st.integers(1, 4)),
    ),
    max_size=40,
)


class Play:
    """Callers who come and go while readings begin, end and fail."""

    def __init__(self) -> None:
        self.database = SlowDatabase()
        self.heads = HeadReader(cast(Pool, self.database))
        self.callers: list[tuple[asyncio.Task[Head], int]] = []  # and what was committed when they asked

    async def ask(self, number: int) -> None:
        self.callers.append((asked(self.heads, str(number)), self.database.commits))
        await asyncio.sleep(0)

    async def commit(self, _: int) -> None:
        self.database.commits += 1

    async def end(self, _: int, error: Exception | None = None) -> None:
        if not all(end.done() for _, end in self.database.readings):
            self.database.end(error)

    async def fail(self, number: int) -> None:
        await self.end(number, Unavailable("gone"))

    async def cancel(self, number: int) -> None:
        if self.callers:
            self.callers[number % len(self.callers)][0].cancel()

    async def turn(self, number: int) -> None:
        await turn(number)

    async def run(self, steps: list[tuple[str, int]]) -> None:
        for step, number in steps:
            await getattr(self, step)(number)
        for _ in range(5 + len(steps)):
            await turn()
            await self.end(0)
        await turn()


@given(steps=_STEPS)
def test_every_caller_gets_a_fresh_head_in_any_interleaving(steps: list[tuple[str, int]]) -> None:
    async def check() -> None:
        play = Play()
        await play.run(steps)
        assert repr(play.heads) == "HeadReader(0 waiting, idle)"
        for task, committed in play.callers:
            assert task.done()
            if not task.cancelled() and task.exception() is None:
                assert committed <= seen(task)

    asyncio.run(check())


async def test_a_server_that_has_become_a_standby_gives_no_heads(slow: SlowDatabase, heads: HeadReader) -> None:
    slow.timeline = None
    asking = asked(heads)
    await turn()
    slow.end()
    with pytest.raises(Unavailable, match="standby"):
        await asking
    assert slow.is_read_only


async def test_head_read_fails_if_the_xid_counter_is_behind_the_data(slow: SlowDatabase, heads: HeadReader) -> None:
    slow.commits, slow.newest = 7, 8
    asking = asked(heads)
    await turn()
    slow.end()
    with pytest.raises(StorageFailed, match=r"the next one is 8, and transaction 8 is stored; .*`ringward repair"):
        await asking


async def test_a_tenant_id_with_invalid_unicode_fails_alone(store: PostgresStorage) -> None:
    good = asyncio.create_task(store.head("t1"))
    with pytest.raises(InvalidRequest, match="not valid Unicode"):
        await store.head("\ud800")
    assert (await good).schema_version == ""


@pytest.mark.slow
async def test_a_tenant_with_nul_has_no_schema_and_fails_no_other_call(store: PostgresStorage) -> None:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(store.head(name)) for name in ("t1", "a\0b", "t2")]
    assert {task.result() for task in tasks} == {Head(Snapshot.at_commit(0), "")}


async def test_two_stores_agree_on_the_head_when_nothing_is_written(store: PostgresStorage) -> None:
    written = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    second = await PostgresStorage.open(PostgresSettings(_uri(store)))
    heads = [await head_of(each) for each in (store, second)]
    await second.close()
    assert all(is_same_state(head, written) for head in heads)


def _uri(store: PostgresStorage) -> str:
    return store._pools.writer._settings.writer_uri

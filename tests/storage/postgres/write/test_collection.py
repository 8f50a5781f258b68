"""Garbage collection advances the horizon by the window, tolerates clock jumps, and runs exclusively."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import asyncpg
import pytest

from ringward.model.errors import SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset, CollectionReport
from ringward.storage.postgres.snapshots import snapshot_of
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write import collection
from ringward.storage.postgres.write.collection import Collector
from ringward.storage.reads import TupleFilter
from tests.support.patience import PATIENCE_S
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.store_reads import changes_since, commits_of
from tests.support.writes import delete_from, write_to

_MINUTE_S = 60.0


@pytest.fixture
async def raw(database: str) -> AsyncIterator[asyncpg.Connection]:
    """A connection of the test's own."""
    opened = await asyncpg.connect(database)
    yield opened
    await opened.close()


async def grow_older(raw: asyncpg.Connection, seconds: float) -> None:
    """What setting the clock forward would do: all that was noted is so much older. Less than 0 sets it back."""
    await raw.execute("UPDATE ringward.moments SET seen_at = seen_at - $1 * interval '1 second'", seconds)


async def flip(store: PostgresStorage, times: int = 1) -> Snapshot:
    """Write and delete a tuple; the snapshot behind."""
    for _ in range(times):
        await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
        snapshot = await delete_from(store, "t1", TupleFilter())
    return snapshot


async def count(raw: asyncpg.Connection, table: str) -> int:
    return int(await raw.fetchval(f"SELECT count(*) FROM ringward.{table}"))


async def is_answered(store: PostgresStorage, snapshot: Snapshot) -> bool:
    try:
        await store.read("t1", snapshot, [])
        await store.feed.commits_since("t1", snapshot, 1)
    except SnapshotExpired:
        return False
    return True


async def test_the_last_writes_snapshot_stays_valid_although_it_lists_a_foreign_transaction(store, databases):
    foreign = await asyncpg.connect(databases.server.uri())
    await foreign.execute("BEGIN; SELECT pg_current_xact_id()")
    old, last = await flip(store), await flip(store)
    await foreign.close()
    assert last.in_progress
    for _ in range(2):
        await store.collect_garbage(0)
        assert (await is_answered(store, old), await is_answered(store, last)) == (False, True)
    await flip(store)
    await store.collect_garbage(0)
    assert not await is_answered(store, last)


# --- where the horizon moves to ---


async def test_the_horizon_moves_to_the_newest_moment_older_than_the_window(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    snapshots = []
    for _ in range(4):
        snapshots.append(await flip(store))
        report = await store.collect_garbage(10 * _MINUTE_S)
        assert report.tuples_removed == 0
        await grow_older(raw, 3 * _MINUTE_S)
    await grow_older(raw, 1.5 * _MINUTE_S)  # the moments are 13.5, 10.5, 7.5 and 4.5 minutes old
    report = await store.collect_garbage(10 * _MINUTE_S)
    assert report.tuples_removed == 2
    assert [report.horizon.covers(snapshot) for snapshot in snapshots] == [True, True, False, False]
    assert not await is_answered(store, snapshots[0])
    assert all([await is_answered(store, snapshot) for snapshot in snapshots[2:]])
    young = "SELECT count(*) FROM ringward.moments WHERE seen_at > now() - interval '12 minutes'"
    assert await raw.fetchval(young) == 3  # those to come, and where it stands


async def test_the_last_moment_of_each_hour_stays(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    for _ in range(6):
        await flip(store)
        await store.collect_garbage(60 * _MINUTE_S)
    times = "UPDATE ringward.moments SET seen_at = '2026-01-01T10:40Z'::timestamptz + number * interval '10 minutes'"
    await raw.execute(times)
    await flip(store)
    await store.collect_garbage(60 * _MINUTE_S)
    kept = await raw.fetch("SELECT seen_at FROM ringward.moments ORDER BY number LIMIT 2")
    assert [f"{time:%H:%M}" for (time,) in kept] == ["10:50", "11:40"]


@pytest.mark.slow
async def test_a_write_that_ran_across_a_moment_is_not_behind_it(
    store: PostgresStorage, raw: asyncpg.Connection, database: str
) -> None:
    """It began before the window and committed within it; the snapshot given meanwhile is younger than the window."""
    await flip(store)
    slow = await asyncpg.connect(database)
    await slow.execute("BEGIN")
    await slow.execute("INSERT INTO ringward.transactions (tenant) VALUES ('t1')")
    await flip(store)
    await store.collect_garbage(_MINUTE_S)
    given = await flip(store)
    await slow.execute("COMMIT")
    await slow.close()
    await flip(store)
    await grow_older(raw, 2 * _MINUTE_S)
    report = await store.collect_garbage(_MINUTE_S)
    assert report.tuples_removed == 2
    assert await is_answered(store, given)
    assert [len(commit.changes) for commit in await commits_of(store, given)] == [0, 1, 1]


async def test_a_clock_set_back_expires_no_snapshot(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    await flip(store)
    await store.collect_garbage(_MINUTE_S)
    await grow_older(raw, -60 * _MINUTE_S)  # noted while the clock was an hour ahead
    given = await flip(store)
    await store.collect_garbage(_MINUTE_S)
    await grow_older(raw, 2 * _MINUTE_S)  # the second moment is old enough, but the first, before it, is not
    report = await store.collect_garbage(_MINUTE_S)
    assert (report.horizon, report.tuples_removed) == (Snapshot(1, 1), 0)
    assert await is_answered(store, given)
    await grow_older(raw, 60 * _MINUTE_S)
    assert (await store.collect_garbage(_MINUTE_S)).tuples_removed == 2


async def test_a_wider_window_later_does_not_move_the_horizon_back(store: PostgresStorage) -> None:
    await flip(store)
    high = (await store.collect_garbage(0)).horizon
    await flip(store)
    assert (await store.collect_garbage(_MINUTE_S)).horizon == high
    assert (await store.collect_garbage(0)).horizon != high


@pytest.mark.slow
async def test_an_idle_database_is_not_written_to(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    await flip(store)
    await store.collect_garbage(0)
    traces = "SELECT h.xmin::text, h.ctid, m.xmin::text, m.ctid FROM ringward.horizon h, ringward.moments m"
    before = await raw.fetch(traces)  # each writing of a row would leave another
    for window_s in (0, _MINUTE_S, 0):
        await store.collect_garbage(window_s)
    assert await raw.fetch(traces) == before


async def test_ids_used_up_by_others_are_no_part_of_heads_and_horizon(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    last = await flip(store)
    for _ in range(3):
        await raw.fetchval("SELECT pg_current_xact_id()")
    assert (await head_of(store)).xmax == last.xmax
    assert (await store.collect_garbage(0)).horizon.xmax == last.xmax
    assert (await head_of(store)).xmax == last.xmax


# --- what is removed ---


async def test_invisible_rows_are_removed_from_every_table(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    await store.tenants.create("gone", "")
    await store.tenants.delete("gone")
    last = await flip(store, times=5)
    await store.collect_garbage(0)
    assert [await count(raw, table) for table in ("tuples", "deletions_of_tenants", "moments")] == [0, 0, 1]
    assert await raw.fetchval("SELECT id FROM ringward.transactions") == last.xmax - 1
    assert await count(raw, "transactions") == 1


async def test_rows_visible_to_newer_snapshots_stay_and_appear_in_the_feed(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await flip(store)
    await store.collect_garbage(_MINUTE_S)
    await grow_older(raw, 2 * _MINUTE_S)
    since = await head_of(store)
    await flip(store)
    before = await changes_since(store, since)
    assert (await store.collect_garbage(_MINUTE_S)).tuples_removed == 1
    assert await changes_since(store, since) == before == [["+doc:1#viewer@user:1"], ["-doc:1#viewer@user:1"]]


async def test_large_collections_run_in_batches(store: PostgresStorage) -> None:
    await flip(store, times=10)
    report = CollectionReport()
    await Collector(store._writer, rows_per_step=3).collect(0, report)
    assert report.tuples_removed == 10


async def test_the_horizon_is_durable_before_anything_is_removed(
    store: PostgresStorage, raw: asyncpg.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    last = await flip(store)
    with monkeypatch.context() as patch:
        patch.setattr(collection, "_FORGET_DELETIONS", "SELECT 1 / 0 WHERE $1::pg_snapshot IS NOT NULL")
        with pytest.raises(Exception, match="failed"):
            await store.collect_garbage(0)
    assert snapshot_of(await raw.fetchval("SELECT snapshot FROM ringward.horizon")).xmax == last.xmax
    assert await count(raw, "tuples") == 1
    assert (await store.collect_garbage(0)).tuples_removed == 1


async def test_only_one_runner_collects_at_a_time(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    last = await flip(store)
    transaction = raw.transaction()
    await transaction.start()
    assert await raw.fetchval(collection._TRY_LOCK)
    assert await store.collect_garbage(0) == CollectionReport(Snapshot(1, 1), 0, 0)
    await transaction.rollback()
    report = await store.collect_garbage(0)
    assert (report.horizon.xmax, report.tuples_removed) == (last.xmax, 1)


@pytest.mark.slow
async def test_a_collection_cancelled_anywhere_is_finished_by_the_next(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    for turns in range(0, 60, 6):
        await flip(store)
        task = asyncio.create_task(Collector(store._writer, rows_per_step=1).collect(0, CollectionReport()))
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
    async with asyncio.timeout(PATIENCE_S):
        while await count(raw, "tuples"):  # the lock of a cancelled one is let go of behind him
            await store.collect_garbage(0)
    assert await is_answered(store, await head_of(store))


async def test_no_row_is_removed_if_a_failover_has_lost_the_move_of_the_horizon(store, raw, monkeypatch):
    remove = collection._remove

    async def remove_after_failover(*arguments, **options):
        await raw.execute("UPDATE ringward.horizon SET snapshot = '1:1:'")
        return await remove(*arguments, **options)

    monkeypatch.setattr(collection, "_remove", remove_after_failover)
    banned = await write_to(store, "t1", [Changeset(tuples("doc:1#banned@user:1"))])
    await delete_from(store, "t1", TupleFilter())
    await store.collect_garbage(0)
    assert await tuples_at(store, banned) == ["doc:1#banned@user:1"]


async def test_one_transactions_rows_are_collected_through_several_lists(store, raw, monkeypatch):
    monkeypatch.setattr(collection, "_STEPS_PER_LIST", 2)
    await write_to(store, "t1", [Changeset(tuples(*(f"doc:{number}#viewer@user:1" for number in range(25))))])
    await delete_from(store, "t1", TupleFilter())
    report = CollectionReport()
    await Collector(store._writer, rows_per_step=3).collect(0, report)
    assert (report.tuples_removed, await count(raw, "tuples")) == (25, 0)


async def test_a_live_row_that_has_taken_the_address_of_a_listed_one_stays(store, raw, monkeypatch):
    await flip(store)
    remove = collection._remove

    async def remove_after_reuse(*arguments, **options):
        monkeypatch.setattr(collection, "_remove", remove)
        table, step, _ = arguments
        await write_to(store, "t1", [Changeset(tuples("doc:1#banned@user:1"))])
        address = await raw.fetchval("SELECT array_agg(ctid)::text FROM ringward.tuples WHERE relation = 'banned'")
        return await remove(table, step._replace(addresses=address), arguments[2], **options)

    monkeypatch.setattr(collection, "_remove", remove_after_reuse)
    assert (await store.collect_garbage(0)).tuples_removed == 0
    assert await tuples_at(store, await head_of(store)) == ["doc:1#banned@user:1"]

"""How the change feed of a file is found, and its edges: the horizon, the published head, the end of a tenant."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from ringward.model.errors import InvalidRequest, SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import TupleFilter
from ringward.storage.sqlite import SqliteStorage
from tests.storage.sqlite.probes import Clock, cancelled_after, plan_of, turns_during, watching
from tests.support.patience import PATIENCE_S
from tests.support.store_examples import attributes, head_of, tuples
from tests.support.store_reads import changes_since, commits_of
from tests.support.writes import delete_from, write_to

_MANY = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(5000)]


async def test_commits_after_the_horizon_are_complete() -> None:
    """Before each collection and after it the feed from the horizon on is the same."""
    clock = Clock()
    store = await SqliteStorage.open(None, clock=clock)
    for i in range(6):
        await write_to(
            store, "t1", [Changeset(tuples(f"doc:{i}#viewer@user:1"), attributes(f"doc:1$size|integer:{i}"))]
        )
        await delete_from(store, "t1", TupleFilter(entity_ids=[str(i - 1)]))
        clock.now_s += 10
    whole = await commits_of(store, Snapshot.at_commit(0))
    for horizon, window_s in ((2, 55), (4, 45), (10, 15), (12, 5)):
        report = await store.collect_garbage(window_s)
        assert report.horizon == Snapshot.at_commit(horizon)
        for since in range(horizon, 13):
            assert await commits_of(store, Snapshot.at_commit(since)) == whole[since:]
        with pytest.raises(SnapshotExpired, match=f"commit {horizon - 1} is too old"):
            await store.feed.commits_since("t1", Snapshot.at_commit(horizon - 1), 10)
    await store.close()


async def test_unpublished_commit_is_not_reported(store: SqliteStorage) -> None:
    for i in range(2):
        await write_to(store, "t1", [Changeset(tuples(f"doc:{i}#viewer@user:1"))])
    store._commit_range._head = 1  # the moment between COMMIT and its publication
    assert [commit.snapshot.xmax - 1 for commit in await commits_of(store, Snapshot.at_commit(0))] == [1]
    assert not store._feed.has_commit_since("t1", Snapshot.at_commit(1))
    store._commit_range.publish_head(2)
    assert store._feed.has_commit_since("t1", Snapshot.at_commit(1))


async def test_a_snapshot_of_another_database_is_refused(store: SqliteStorage) -> None:
    for call in (
        store.feed.commits_since("t1", Snapshot.at_commit(5), 1),
        store.feed.wait_for_commit("t1", Snapshot(1, 2)),
    ):
        with pytest.raises(InvalidRequest, match="another"):
            await call


async def test_tuple_rewritten_in_one_commit_is_deleted_and_created(store: SqliteStorage) -> None:
    row = tuples("doc:1#viewer@user:1")
    start = await write_to(store, "t1", [Changeset(row)])
    await write_to(store, "t1", [Changeset((), (), row), Changeset([*tuples("doc:0#viewer@user:1"), *row])])
    assert await changes_since(store, start) == [
        ["-doc:1#viewer@user:1", "+doc:0#viewer@user:1", "+doc:1#viewer@user:1"]
    ]


async def test_deleted_attributes_precede_replaced_ones(store: SqliteStorage) -> None:
    first, second = attributes("doc:1$size|integer:1", "doc:2$size|integer:1")
    start = await write_to(store, "t1", [Changeset((), [first, second])])
    await write_to(store, "t1", [Changeset((), attributes("doc:1$size|integer:2"), (), [second.key])])
    assert await changes_since(store, start) == [
        ["-doc:2$size|integer:1", "-doc:1$size|integer:1", "+doc:1$size|integer:2"]
    ]


# --- what it costs ---


async def test_commits_and_their_rows_are_found_by_indexes_without_sorting(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))])
    with watching(store) as watch:
        await store.feed.commits_since("t1", start, 10)
    writing = store._connections.writing
    plan = [
        str(detail)
        for statement in watch.statements
        if "SELECT" in statement
        for *_, detail in writing.execute(f"EXPLAIN QUERY PLAN {statement}")
    ]
    assert plan[0] == "SEARCH commits USING COVERING INDEX commits_by_tenant (tenant=? AND rowid>? AND rowid<?)"
    assert sorted({*plan_of(store, watch.statements)}) == [
        "SEARCH attributes USING INDEX attributes_by_expiry (expired=? AND rowid>?)",
        "SEARCH attributes USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)",
        "SEARCH tuples USING COVERING INDEX tuples_by_expiry (expired=? AND rowid>?)",
        "SEARCH tuples USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)",
    ]
    assert not any((step.startswith("SCAN") and "subquery" not in step) or "TEMP" in step for step in plan)


@pytest.mark.slow
async def test_commits_of_other_tenants_add_no_read_cost(store: SqliteStorage) -> None:
    start = await head_of(store)

    async def steps() -> int:
        with watching(store) as watch:
            assert await store.feed.commits_since("t1", start, 10) == []
        return watch.steps

    alone = await steps()
    for _ in range(300):
        await write_to(store, "other", [Changeset(tuples("doc:1#viewer@user:1"))])
    assert await steps() <= alone + 2


async def test_huge_commit_yields_to_the_event_loop(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    await delete_from(store, "t1", TupleFilter())
    assert await turns_during(store.feed.commits_since("t1", start, 10)) >= 6


async def test_a_reading_can_be_cancelled_at_every_await(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    turns = 0
    while await cancelled_after(turns, store.feed.commits_since("t1", start, 10)):
        assert not store._connections.reading.in_transaction
        turns += 1
    assert turns > 2


# --- what happens while it is read ---


@pytest.mark.parametrize("turns", range(1, 3))
async def test_a_reading_the_horizon_passes_between_two_turns_is_refused(store: SqliteStorage, turns: int) -> None:
    await write_to(store, "t1", [Changeset(_MANY)])
    reading = asyncio.create_task(store.feed.commits_since("t1", Snapshot.at_commit(0), 10))
    for _ in range(turns):
        await asyncio.sleep(0)
    store._commit_range.publish_horizon(1)
    with pytest.raises(SnapshotExpired):
        await reading


async def test_a_reading_is_refused_if_its_tenant_is_deleted_meanwhile(store: SqliteStorage) -> None:
    await write_to(store, "gone", [Changeset(_MANY)])

    def delete(statement: str) -> None:
        if "INDEXED BY attributes_by_expiry" in statement:  # all tuples have been read
            store._connections.reading.set_trace_callback(None)
            connection = sqlite3.connect(store._place)
            connection.execute("INSERT INTO deletions_of_tenants VALUES (2, 'gone')")
            connection.commit()
            connection.close()

    store._connections.reading.set_trace_callback(delete)
    with pytest.raises(SnapshotExpired, match="'gone' was deleted in commit 2"):
        await store.feed.commits_since("gone", Snapshot.at_commit(0), 10)


async def test_a_deletion_collected_during_a_read_raises_snapshot_expired(store: SqliteStorage) -> None:
    await write_to(store, "gone", [Changeset(_MANY)])
    looks = 0

    def collect(statement: str) -> None:
        nonlocal looks
        looks += "deletions_of_tenants" in statement
        if looks == 2:  # nothing is read any more; what the deletion refused, the horizon now refuses
            store._commit_range.publish_horizon(1)

    store._connections.reading.set_trace_callback(collect)
    with pytest.raises(SnapshotExpired):
        await store.feed.commits_since("gone", Snapshot.at_commit(0), 10)


async def test_deletions_behind_the_horizon_are_forgotten(store: SqliteStorage) -> None:
    await store.tenants.create("gone", "")
    await store.tenants.delete("gone")
    await store.tenants.create("gone", "")
    await write_to(store, "gone", [Changeset(tuples("doc:1#viewer@user:1"))])
    await store.tenants.delete("gone")
    count = "SELECT count(*) FROM deletions_of_tenants"
    assert store._connections.reading.execute(count).fetchall() == [(2,)]
    await store.collect_garbage(0)
    assert store._connections.reading.execute(count).fetchall() == [(0,)]
    with pytest.raises(SnapshotExpired):
        await store.feed.commits_since("gone", Snapshot.at_commit(1), 10)


# --- waiting ---


async def test_a_commit_of_another_tenant_does_not_reach_the_loop(
    store: SqliteStorage, monkeypatch: pytest.MonkeyPatch
) -> None:
    start, woken = await head_of(store), list[str]()
    loop = asyncio.get_running_loop()
    call_soon = loop.call_soon_threadsafe

    def note(callback: Callable[..., object], *arguments: object) -> asyncio.Handle:
        if callback == store._notifier._wake:
            woken.extend(map(str, arguments))
        return call_soon(callback, *arguments)

    monkeypatch.setattr(loop, "call_soon_threadsafe", note)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = [group.create_task(store.feed.wait_for_commit(f"t{i}", start)) for i in range(100)]
        await asyncio.sleep(0)
        for _ in range(20):
            await write_to(store, "other", [])
        assert (woken, sum(task.done() for task in waiting)) == ([], 0)
        await write_to(store, "t7", [])
        await waiting[7]
        assert (woken, sum(task.done() for task in waiting)) == (["t7"], 1)
        for i in set(range(100)) - {7}:
            await write_to(store, f"t{i}", [])
    assert repr(store._notifier) == "SqliteCommitNotifier(0 tenants waited for)"


async def test_a_commit_between_looking_and_waiting_is_not_missed(store: SqliteStorage) -> None:
    """The writer's thread announces a commit right after the waiter looked and found nothing."""
    start = await head_of(store)

    def look() -> bool:
        found = store._feed.has_commit_since("t1", start)
        store._notifier.announce("t1")
        return found

    async with asyncio.timeout(PATIENCE_S):
        await store._notifier.wait("t1", look)


async def test_a_commit_is_announced_once_it_is_the_head(store: SqliteStorage, monkeypatch: pytest.MonkeyPatch) -> None:
    """Else one who is woken might look too early, find nothing and wait for the next."""
    heads: list[int] = []
    monkeypatch.setattr(store._notifier, "announce", lambda _: heads.append(store._commit_range.head))
    await write_to(store, "t1", [])
    await delete_from(store, "t1")
    assert heads == [1, 2]


async def test_a_wait_that_is_cancelled_is_forgotten(store: SqliteStorage) -> None:
    assert await cancelled_after(1, store.feed.wait_for_commit("t1", await head_of(store)))
    assert store._notifier._waiting == {}


# --- files ---


async def test_file_without_feed_tables_is_upgraded_on_open(path: Path) -> None:
    store = await SqliteStorage.open(path)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    await store.close()
    connection = sqlite3.connect(path)
    connection.execute("DROP INDEX commits_by_tenant")
    connection.execute("DROP TABLE deletions_of_tenants")
    connection.close()
    store = await SqliteStorage.open(path)
    assert await changes_since(store, Snapshot.at_commit(0)) == [["+doc:1#viewer@user:1"]]
    await store.close()

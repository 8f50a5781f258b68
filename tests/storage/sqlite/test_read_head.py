"""Head reads and scans of a file: their cost, and commits that happen meanwhile."""

from __future__ import annotations

import asyncio
import sqlite3
from pathlib import Path
from shutil import copy

import pytest

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from ringward.storage.versions import Gap
from tests.storage.sqlite.probes import cancelled_after, turns_during, watching
from tests.support.store_examples import attributes, head_of, tuples
from tests.support.store_reads import DOC, changed_tuples, scanned
from tests.support.writes import write_to

_MANY = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(5000)]


@pytest.fixture
def large_head_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that a head read takes several turns."""
    monkeypatch.setattr("ringward.storage.sqlite.versions.MAX_CHANGED_ROWS", 2 * len(_MANY))


async def test_at_an_unchanged_head_nothing_is_read(store: SqliteStorage) -> None:
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    head = (await store.read_head(None, {})).head
    with watching(store) as watch:
        assert (await store.read_head(head, {})).head is head
    assert watch.statements == []


async def test_commits_and_their_rows_are_found_by_indexes_without_sorting(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))])
    await store.head("t1")
    with watching(store) as watch:
        head = (await store.read_head(None, {"t1": start})).head
        await scanned(store, head.snapshot)
        await store.read_versions("t1", head.snapshot, [DOC])
    plan = [
        str(detail)
        for statement in watch.statements
        if "SELECT" in statement
        for *_, detail in store._connections.writing.execute(f"EXPLAIN QUERY PLAN {statement}")
    ]
    assert len(plan) == 18
    assert all(step.startswith("SEARCH") for step in plan)


@pytest.mark.slow
async def test_huge_commit_yields_to_the_event_loop(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    await write_to(store, "t1", [Changeset(tuples_deleted=_MANY), Changeset(_MANY)])
    gap = Gap(start, (await store.read_head(None, {})).head)
    assert await turns_during(store.read_changes("t1", gap, max_rows=10**6, max_bytes=10**9)) >= 6


async def test_oversized_commit_is_read_only_up_to_the_limit(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    await store.head("t1")
    with watching(store) as watch:
        assert (await store.read_head(None, {"t1": start})).tenants["t1"].has_gap
    assert sum("FROM tuples" in statement for statement in watch.statements) == 1


@pytest.mark.usefixtures("large_head_reads")
async def test_a_reading_can_be_cancelled_at_every_await(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    turns = 0
    while await cancelled_after(turns, store.read_head(None, {"t1": start})):
        assert not store._connections.reading.in_transaction
        turns += 1
    assert turns > 2


# --- what happens while they are read ---


async def test_unpublished_commit_is_not_reported(store: SqliteStorage) -> None:
    start = await head_of(store)
    for i in range(2):
        await write_to(store, "t1", [Changeset(tuples(f"doc:{i}#viewer@user:1"))])
    store._commit_range._head = 1  # the moment between COMMIT and its publication
    update = await store.read_head(None, {"t1": start})
    assert (update.head.snapshot._replace(epoch=0), changed_tuples(update)) == (
        Snapshot.at_commit(1),
        ["doc:0#viewer@user:1"],
    )
    store._commit_range.publish_head(2)
    assert changed_tuples(await store.read_head(None, {"t1": update.head.snapshot})) == ["doc:1#viewer@user:1"]


@pytest.mark.usefixtures("large_head_reads")
async def test_a_commit_published_while_the_head_is_read_comes_with_the_next_head(store: SqliteStorage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(_MANY)])
    reading = asyncio.create_task(store.read_head(None, {"t1": start}))
    await asyncio.sleep(0)  # the first turn is over
    await write_to(store, "t1", [Changeset(tuples("doc:late#viewer@user:1"))])
    update = await reading
    assert len(changed_tuples(update)) == len(_MANY)
    assert changed_tuples(await store.read_head(None, {"t1": update.head.snapshot})) == ["doc:late#viewer@user:1"]


@pytest.mark.parametrize("turns", range(1, 3))
@pytest.mark.usefixtures("large_head_reads")
async def test_changes_overtaken_by_the_horizon_are_not_reported(store: SqliteStorage, turns: int) -> None:
    await write_to(store, "t1", [Changeset(_MANY)])
    reading = asyncio.create_task(store.read_head(None, {"t1": Snapshot.at_commit(0)}))
    for _ in range(turns):
        await asyncio.sleep(0)
    store._commit_range.publish_horizon(1)
    assert (await reading).tenants["t1"].changes is None


@pytest.mark.usefixtures("large_head_reads")
async def test_concurrently_deleted_tenant_has_no_changes(store: SqliteStorage) -> None:
    await write_to(store, "gone", [Changeset(_MANY)])

    def delete(statement: str) -> None:
        if "INDEXED BY attributes_by_expiry" in statement:  # the rows have been read
            store._connections.reading.set_trace_callback(None)
            connection = sqlite3.connect(store._place)
            connection.execute("INSERT INTO deletions_of_tenants VALUES (2, 'gone')")
            connection.commit()
            connection.close()
            asyncio.get_running_loop().call_soon(store._commit_range.publish_head, 2)

    store._connections.reading.set_trace_callback(delete)
    head, _, tenants, _ = await store.read_head(None, {"gone": Snapshot.at_commit(0)})
    assert (head.snapshot._replace(epoch=0), tenants["gone"][:3]) == (Snapshot.at_commit(2), ("", 2, None))


# --- timeline ---


async def test_every_opening_begins_a_timeline(tmp_path: Path) -> None:
    """A file put back from a copy counts on from an earlier commit, and nothing in it says so."""
    path, kept = tmp_path / "store.db", tmp_path / "copy.db"
    timelines: set[str] = set()
    for _ in range(3):
        store = await SqliteStorage.open(path)
        if not timelines:
            await write_to(store, "t1", [])
            await store.close()
            copy(path, kept)
            store = await SqliteStorage.open(path)
        await write_to(store, "t1", [])
        timelines |= {(await store.read_head(None, {tenant: None})).head.timeline for tenant in ("t1", "t2")}
        await store.close()
        copy(kept, path)
    assert len(timelines) == 3

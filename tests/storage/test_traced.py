"""Reads create spans in traced calls and go straight to the store otherwise."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from ringward.model.errors import SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.reads import EntityRead, KnownEntities, Wanted
from ringward.storage.sqlite import SqliteStorage
from ringward.storage.traced import TracedReads
from tests.support.traces import KeptTraces
from tests.support.writes import write_to

ROW = RelationTuple.parse("doc:1#viewer@user:ann")
READ = EntityRead("doc", "1", SubjectRef("user", "ann"), Wanted(memberships=("viewer",)))


@pytest_asyncio.fixture
async def store() -> AsyncIterator[SqliteStorage]:
    store = await SqliteStorage.open(None)
    yield store
    await store.close()


async def everything_of(reads: TracedReads | SqliteStorage, snapshot: Snapshot) -> list[object]:
    """What each sort of read gives."""
    return [
        await reads.read("t1", snapshot, [READ, READ]),
        await reads.list_ids("t1", snapshot, [KnownEntities("doc")], beyond="", about=10),
        await reads.read_versions("t1", snapshot, [EntityRef("doc", "1")] * 3),
    ]


async def test_traced_reads_return_the_same_results_and_record_spans(store: SqliteStorage) -> None:
    snapshot = await write_to(store, "t1", [Changeset((ROW,))])
    traces = KeptTraces()
    with traces.call():
        found = await everything_of(TracedReads(store), snapshot)
    assert found == await everything_of(store, snapshot)
    assert traces.names == ["storage.read", "storage.list", "storage.read", "call"]
    assert [(span.attributes or {}).get("ringward.items") for span in traces.ended] == [2, 1, 3, None]


async def test_untraced_reads_are_not_wrapped(store: SqliteStorage) -> None:
    snapshot = await write_to(store, "t1", [Changeset((ROW,))])
    reads = TracedReads(store)
    assert await everything_of(reads, snapshot) == await everything_of(store, snapshot)
    reading = reads.read("t1", snapshot, [READ])
    assert str(SqliteStorage.read.__qualname__) in repr(reading), "nothing stands between"
    await reading


async def test_a_failed_read_sets_the_span_status(store: SqliteStorage) -> None:
    class Expired(SqliteStorage):
        async def read(self, *_: object) -> None:  # type: ignore[override]  # for whatever is asked
            raise SnapshotExpired("too old")

    store.__class__ = Expired
    traces = KeptTraces()
    with pytest.raises(SnapshotExpired), traces.call():
        await TracedReads(store).read("t1", Snapshot.at_commit(1), [READ])
    assert [span.status.description for span in traces.ended] == ["too old", "too old"]

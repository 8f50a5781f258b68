"""The change feed: every transaction of a tenant once, in order, with what it changed; and waiting for the next."""

from __future__ import annotations

import asyncio
from itertools import pairwise, product

import pytest

from ringward.model.errors import SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Change, ChangeKind, Changeset, Commit, Storage
from ringward.storage.postgres.read.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.conformance.factories import DURABLE_KINDS, StoreFactory
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.store_examples import attributes, head_of, tuples
from tests.support.store_reads import changes_since, commits_of, texts
from tests.support.writes import delete_from, write_to

# --- what a commit tells ---


async def test_tuples_come_before_attributes_each_in_order_of_writing(store: Storage) -> None:
    start = await head_of(store)
    first = Changeset(tuples("doc:2#viewer@user:1"), attributes("doc:2$size|integer:2"))
    second = Changeset(tuples("doc:1#viewer@user:1", "doc:0#viewer@user:1"), attributes("doc:1$size|integer:1"))
    await write_to(store, "t1", [first, second])
    assert await changes_since(store, start) == [
        [
            "+doc:2#viewer@user:1",
            "+doc:1#viewer@user:1",
            "+doc:0#viewer@user:1",
            "+doc:2$size|integer:2",
            "+doc:1$size|integer:1",
        ]
    ]


async def test_replaced_value_is_deleted_right_before_its_successor_is_created(store: Storage) -> None:
    start = await write_to(store, "t1", [Changeset((), attributes("doc:1$size|integer:1", "doc:2$size|integer:1"))])
    await write_to(store, "t1", [Changeset((), attributes("doc:2$size|integer:2", "doc:1$size|integer:1"))])
    assert await changes_since(store, start) == [
        ["-doc:2$size|integer:1", "+doc:2$size|integer:2", "-doc:1$size|integer:1", "+doc:1$size|integer:1"]
    ]


async def test_deletions_by_key_and_by_filter_are_reported(store: Storage) -> None:
    written = tuples("doc:1#viewer@user:1", "doc:1#viewer@group:1#member", "doc:2#viewer@user:1")
    values = attributes("doc:1$size|integer:1", "doc:2$label|string:x")
    start = await write_to(store, "t1", [Changeset(written, values)])
    await write_to(store, "t1", [Changeset((), (), written[:1], [values[0].key])])
    await delete_from(store, "t1", TupleFilter(entity_type="doc"), AttributeFilter(names=["label"]))
    assert await changes_since(store, start) == [
        ["-doc:1#viewer@user:1", "-doc:1$size|integer:1"],
        ["-doc:1#viewer@group:1#member", "-doc:2#viewer@user:1", "-doc:2$label|string:x"],
    ]


async def test_empty_transaction_is_reported_without_changes(store: Storage) -> None:
    start = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    again = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), (), tuples("doc:9#viewer@user:1"))])
    nothing = await delete_from(store, "t1")
    commits = await commits_of(store, start)
    assert [commit.changes for commit in commits] == [[], []]
    assert all(commit.snapshot.covers(own) for commit, own in zip(commits, (again, nothing), strict=True))


async def test_item_written_and_deleted_in_one_transaction_is_not_reported(store: Storage) -> None:
    start = await head_of(store)
    row, value = tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1")
    await write_to(store, "t1", [Changeset(row, value, row, [value[0].key])])
    await write_to(store, "t1", [Changeset((), value), Changeset((), attributes("doc:1$size|integer:2"))])
    assert await changes_since(store, start) == [[], ["+doc:1$size|integer:2"]]


async def test_schemas_bundles_and_tenants_are_not_in_the_feed(store: Storage) -> None:
    start = await head_of(store)
    await store.schemas.write("t1", "entity user {}")
    await store.bundles.write("t1", [])
    await store.tenants.create("t9", "")
    assert await changes_since(store, start) == []


async def test_large_transaction_is_reported_whole_and_in_order(store: Storage) -> None:
    written = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(3000)]
    start = await head_of(store)
    middle = await write_to(store, "t1", [Changeset(written)])
    end = await delete_from(store, "t1", TupleFilter())
    came, went = await commits_of(store, start)
    assert came.snapshot.covers(middle)
    assert came.changes == [Change(ChangeKind.CREATE, row) for row in written]
    assert went.snapshot.covers(end)
    assert went.changes == [Change(ChangeKind.DELETE, row) for row in written]


# --- where it begins and how it goes on ---


@pytest.mark.slow
async def test_feed_resumes_from_every_snapshot_with_any_page_size(store: Storage) -> None:
    snapshots = [await head_of(store)]
    for i in range(7):
        snapshots.append(await write_to(store, "t1", [Changeset(tuples(f"doc:{i}#viewer@user:1"))]))
        snapshots.append(await delete_from(store, "t1", TupleFilter(entity_ids=[str(i - 1)])))
    whole = await commits_of(store, snapshots[0])
    for commit, written in zip(whole, snapshots[1:], strict=True):
        assert commit.snapshot.covers(written)  # and perhaps what others finished since, of other tenants
    for place, (given, told) in enumerate(
        zip(snapshots, [snapshots[0], *(commit.snapshot for commit in whole)], strict=True)
    ):
        for since, most in product((given, told), (1, 3, 100)):
            rest = await commits_of(store, since, most=most)
            assert [commit.changes for commit in rest] == [commit.changes for commit in whole[place:]]


async def test_a_tenant_never_written_to_has_a_feed_like_any_other(store: Storage) -> None:
    start = await head_of(store, "new")
    assert await store.feed.commits_since("new", start, 10) == []
    await write_to(store, "other", [])
    assert await store.feed.commits_since("new", start, 10) == []
    written = await write_to(store, "new", [Changeset(tuples("doc:1#viewer@user:1"))])
    (commit,) = await store.feed.commits_since("new", start, 10)
    assert (commit.snapshot.covers(written), texts(commit.changes)) == (True, ["+doc:1#viewer@user:1"])


async def test_other_tenants_changes_are_hidden_but_their_snapshots_work(store: Storage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    theirs = await write_to(store, "other", [Changeset(tuples("doc:2#viewer@user:1"))])
    await write_to(store, "t1", [Changeset(tuples("doc:3#viewer@user:1"))])
    await delete_from(store, "other", TupleFilter())
    assert await changes_since(store, start) == [["+doc:1#viewer@user:1"], ["+doc:3#viewer@user:1"]]
    assert await changes_since(store, theirs) == [["+doc:3#viewer@user:1"]]
    assert await changes_since(store, theirs, "other") == [["-doc:2#viewer@user:1"]]


async def test_concurrent_transactions_are_reported_once_in_snapshot_order(store: Storage) -> None:
    start = await head_of(store)
    writers, each = 8, 25

    async def write(name: str) -> list[Snapshot]:
        return [await write_to(store, "t1", [Changeset(tuples(f"doc:{i}#viewer@user:{name}"))]) for i in range(each)]

    async def disturb() -> None:
        for _ in range(each):
            await write_to(store, "other", [Changeset(tuples("doc:1#viewer@user:1"))])

    async def follow() -> list[Commit]:
        found: list[Commit] = []
        while sum(len(commit.changes) for commit in found) < writers * each:
            since = found[-1].snapshot if found else start
            await store.feed.wait_for_commit("t1", since)
            found += await store.feed.commits_since("t1", since, 7)
        return found

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        following = [group.create_task(follow()) for _ in range(2)]
        writing = [group.create_task(write(str(name))) for name in range(writers)]
        group.create_task(disturb())
    acknowledged = [snapshot for task in writing for snapshot in task.result()]
    for found in (following[0].result(), following[1].result(), await commits_of(store, start)):
        # a transaction may become visible late, so those told in between need not come in the same order to each
        assert all(later.snapshot.covers(earlier.snapshot) for earlier, later in pairwise(found))
        assert all(found[-1].snapshot.covers(snapshot) for snapshot in acknowledged)
        told = [text for commit in found for text in texts(commit.changes)]
        assert sorted(told) == sorted(f"+doc:{i}#viewer@user:{name}" for i in range(each) for name in range(writers))


# --- where it ends ---


async def test_feed_starts_at_the_horizon(store: Storage) -> None:
    old = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    new = await delete_from(store, "t1", TupleFilter())
    await store.collect_garbage(0)
    with pytest.raises(SnapshotExpired):
        await store.feed.commits_since("t1", old, 10)
    with pytest.raises(SnapshotExpired):
        await store.feed.wait_for_commit("t1", old)
    await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:1"))])
    assert await changes_since(store, new) == [["+doc:2#viewer@user:1"]]


@pytest.mark.slow
async def test_read_overtaken_by_the_horizon_fails_instead_of_truncating(store: Storage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [Changeset([RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(2400)])])
    await delete_from(store, "t1", TupleFilter())

    async def read() -> list[int] | None:
        try:
            return [len(commit.changes) for commit in await store.feed.commits_since("t1", start, 10)]
        except SnapshotExpired:
            return None

    async with asyncio.TaskGroup() as group:
        reading = [group.create_task(read()) for _ in range(5)]
        group.create_task(store.collect_garbage(0))
    assert all(task.result() in ([2400, 2400], None) for task in reading)
    assert await read() is None


async def test_snapshot_from_before_a_tenants_deletion_is_refused(store: Storage) -> None:
    await store.tenants.create("gone", "")
    before = await write_to(store, "gone", [Changeset(tuples("doc:1#viewer@user:1"))])
    elsewhere = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    await store.tenants.delete("gone")
    after = await head_of(store, "gone")
    for since in (before, elsewhere):
        with pytest.raises(SnapshotExpired):
            await store.feed.commits_since("gone", since, 10)
    await write_to(store, "gone", [Changeset(tuples("doc:2#viewer@user:1"))])
    assert await changes_since(store, after, "gone") == [["+doc:2#viewer@user:1"]]
    assert await changes_since(store, before) == [["+doc:1#viewer@user:1"]]


# --- waiting ---


@pytest.fixture
def no_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """Turn off PostgreSQL's polls and notifications, which would make up for a missed wake-up."""
    monkeypatch.setattr(PostgresCommitNotifier, "_start", lambda _: None)


async def until_waiting(store: Storage) -> None:
    """Let new waiters find that there is no commit yet."""
    await asyncio.sleep(0)
    if isinstance(store, PostgresStorage):
        await wait_until(lambda: not store.counts.pools["writer"].used)


@pytest.mark.usefixtures("no_polls")
async def test_commit_wakes_all_waiters(store: Storage) -> None:
    start = await head_of(store)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = [group.create_task(store.feed.wait_for_commit("t1", start)) for _ in range(10)]
        await until_waiting(store)
        assert not any(task.done() for task in waiting)
        await write_to(store, "t1", [])
    assert len(await store.feed.commits_since("t1", start, 10)) == 1


@pytest.mark.usefixtures("no_polls")
async def test_wait_for_a_past_commit_returns_at_once(store: Storage) -> None:
    start = await head_of(store)
    await write_to(store, "t1", [])
    async with asyncio.timeout(PATIENCE_S):
        await store.feed.wait_for_commit("t1", start)


@pytest.mark.usefixtures("no_polls")
async def test_tenant_deletion_wakes_its_waiters(store: Storage) -> None:
    await store.tenants.create("gone", "")
    start = await head_of(store, "gone")

    async def follow() -> None:
        await store.feed.wait_for_commit("gone", start)
        with pytest.raises(SnapshotExpired, match="was deleted"):
            await store.feed.commits_since("gone", start, 1)

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        group.create_task(follow())
        await until_waiting(store)
        await store.tenants.delete("gone")


@pytest.mark.usefixtures("no_polls")
async def test_cancelling_one_waiter_leaves_the_others(store: Storage) -> None:
    start = await head_of(store)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        leaving, staying = (group.create_task(store.feed.wait_for_commit("t1", start)) for _ in range(2))
        await until_waiting(store)
        leaving.cancel()
        await asyncio.wait([leaving])
        assert leaving.cancelled()
        await write_to(store, "t1", [])
        await staying


async def test_closing_ends_waiting_and_reading(factory: StoreFactory) -> None:
    store = await factory.open()
    start = await head_of(store)
    async with asyncio.timeout(PATIENCE_S):
        waiting = [asyncio.create_task(store.feed.wait_for_commit(tenant, start)) for tenant in ("t1", "t1", "t2")]
        await until_waiting(store)
        await store.close()
        for task in waiting:
            with pytest.raises(Unavailable, match="closed"):
                await task
    for call in (store.feed.wait_for_commit("t1", start), store.feed.commits_since("t1", start, 1)):
        with pytest.raises(Unavailable, match="closed"):
            await call


@pytest.mark.parametrize("factory", DURABLE_KINDS, indirect=True)
async def test_feed_resumes_after_a_restart(factory: StoreFactory) -> None:
    store = await factory.open()
    start = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    await delete_from(store, "t1", TupleFilter())
    await store.close()
    store = await factory.open()
    await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:1"))])
    assert await changes_since(store, start) == [["-doc:1#viewer@user:1"], ["+doc:2#viewer@user:1"]]
    await store.close()

"""The feed of a database with many writers and nodes: late commits, long histories, and how waiters are woken."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import InvalidRequest, SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset, Commit
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.commit_notifier import PostgresCommitNotifier
from ringward.storage.postgres.read.feed import PostgresChangeReader
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.storage.postgres.transactions import SlowWriter
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.store_examples import attributes, head_of, tuples
from tests.support.store_model import State
from tests.support.store_reads import changes_since, commits_of, texts
from tests.support.writes import delete_from, write_to


async def _refuse() -> asyncpg.Connection:
    raise Unavailable("no connections here")


@pytest.fixture
async def other(database: str) -> AsyncIterator[PostgresStorage]:
    """A second node on the database of ``store``."""
    opened = await PostgresStorage.open(PostgresSettings(database))
    yield opened
    await opened.close()


def replayed(commits: list[Commit], state: State) -> State:
    for commit in commits:
        for change in commit.changes:
            state.replay(change)
    return state


async def state_of(database: str, tenant: str) -> set[str]:
    """What is live, read from the tables by hand."""
    connection = await asyncpg.connect(database)
    rows = await connection.fetch(
        "SELECT entity_type, entity_id, relation, subject_type, subject_id, subject_relation FROM ringward.tuples"
        " WHERE tenant = $1 AND expired = '9223372036854775807'",
        tenant,
    )
    await connection.close()
    return {str(RelationTuple(*row)) for row in rows}


# --- in which order, and from where to go on ---


async def test_late_commit_is_reported_once(store: PostgresStorage, database: str) -> None:
    start = await head_of(store)
    old = await SlowWriter.begin(database, "t1", "old")
    undone = await SlowWriter.begin(database, "t1", "undone")
    await write_to(store, "t1", [Changeset(tuples("doc:young#viewer@user:1"))])
    (young,) = await store.feed.commits_since("t1", start, 10)
    assert texts(young.changes) == ["+doc:young#viewer@user:1"]
    assert await store.feed.commits_since("t1", young.snapshot, 10) == []
    await old.end("COMMIT")
    await undone.end("ROLLBACK")
    await write_to(store, "t1", [Changeset(tuples("doc:younger#viewer@user:1"))])
    late, younger = await store.feed.commits_since("t1", young.snapshot, 10)
    assert texts(late.changes) == ["+doc:old#viewer@user:1"]
    assert texts(younger.changes) == ["+doc:younger#viewer@user:1"]
    assert late.snapshot.covers(young.snapshot)
    assert younger.snapshot.covers(late.snapshot)
    assert await store.feed.commits_since("t1", younger.snapshot, 10) == []
    assert await changes_since(store, start) == [[f"+doc:{name}#viewer@user:1"] for name in ("old", "young", "younger")]


@pytest.mark.slow
async def test_late_commit_wakes_waiters(store: PostgresStorage, database: str) -> None:
    old = await SlowWriter.begin(database, "t1", "old")
    since = await write_to(store, "t1", [])
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        group.create_task(store.feed.wait_for_commit("t1", since))
        await asyncio.sleep(0.1)
        await old.end("COMMIT")  # by hand, so that only polling can tell
    assert await changes_since(store, since) == [["+doc:old#viewer@user:1"]]


@pytest.mark.slow
async def test_replaying_the_feed_gives_the_state_whatever_is_written_at_once_on_two_nodes(
    store: PostgresStorage, other: PostgresStorage, database: str
) -> None:
    """Writers of the same few keys, filters among them: every change fits what was told before it."""
    start = await head_of(store)
    done = asyncio.Event()

    async def write(node: PostgresStorage, name: int) -> None:
        for i in range(12):
            rows = tuples(*(f"doc:{(name + i * k) % 5}#viewer@user:{k}" for k in range(4)))
            values = attributes(f"doc:{i % 3}$n|integer:{name}")
            await write_to(node, "t1", [Changeset(rows[:3], values, rows[2:]), Changeset(rows[3:])])
            await write_to(node, "t1", [Changeset((), (), rows[:1], [values[0].key])])
            if i % 4 == name % 4:
                await delete_from(node, "t1", TupleFilter(entity_ids=[str(i % 5)]), AttributeFilter(entity_ids=["0"]))

    async def follow(node: PostgresStorage, most: int) -> list[Commit]:
        found: list[Commit] = []
        since = start
        while True:
            is_last = done.is_set()
            part = await node.feed.commits_since("t1", since, most)
            assert len(part) <= most
            for commit in part:
                assert commit.snapshot.covers(since)
                since = commit.snapshot
            found += part
            if is_last and not part:
                return found
            await asyncio.sleep(0)

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as followers:
        following = [followers.create_task(follow(node, most)) for node, most in ((store, 1), (other, 7), (other, 100))]
        async with asyncio.TaskGroup() as writers:
            for name in range(8):
                writers.create_task(write((store, other)[name % 2], name))
        done.set()
    states = [replayed(task.result(), State()) for task in following]
    assert {str(item) for item in states[0].tuples} == await state_of(database, "t1")
    assert all({*state.tuples} == {*states[0].tuples} for state in states)
    assert all(state.attributes == states[0].attributes for state in states)
    assert store.write_queue.writes + other.write_queue.writes == 8 * 12 * 2 + 8 * 3
    assert all(len(task.result()) == store.write_queue.commits + other.write_queue.commits for task in following)


async def test_foreign_transactions_do_not_lengthen_snapshots(store: PostgresStorage) -> None:
    start = await head_of(store)
    for i in range(40):
        await write_to(store, "t1" if i % 20 == 10 else "other", [])
    snapshots = [commit.snapshot for commit in await commits_of(store, start)]
    assert [snapshot.in_progress for snapshot in snapshots] == [frozenset()] * 2


async def test_snapshot_with_running_or_future_transactions_is_refused(store: PostgresStorage, database: str) -> None:
    head = await write_to(store, "t1", [])
    beyond = Snapshot.at_commit(head.xmax + 1000)
    with pytest.raises(InvalidRequest, match="another database"):
        await store.feed.commits_since("t1", beyond, 1)
    with pytest.raises(InvalidRequest, match="another database"):
        await store.feed.wait_for_commit("t1", beyond)
    slow = await SlowWriter.begin(database, "t1", "slow")
    after = await write_to(store, "t1", [])
    with pytest.raises(Unavailable, match="still runs"):
        await store.feed.commits_since("t1", Snapshot(after.xmax, after.xmax), 1)
    await slow.end("ROLLBACK")


# --- how much at a time ---


@pytest.mark.slow
async def test_a_reading_ends_before_the_commit_that_would_exceed_its_rows(
    store: PostgresStorage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ringward.storage.commit_changes.MAX_WHOLE_ROWS", 1400)
    start = await head_of(store)
    sizes = [700, 0, 700, 3000, 5, 0, 1300, 0]
    for number, size in enumerate(sizes):
        rows = [RelationTuple("doc", f"{number}-{i}", "viewer", "user", "1") for i in range(size)]
        await write_to(store, "t1", [Changeset(rows)])
    found, since = list[list[int]](), start
    while part := await store.feed.commits_since("t1", since, 100):
        found.append([len(commit.changes) for commit in part])
        since = part[-1].snapshot
    assert found == [[700, 0, 700], [0], [5, 0, 1300, 0]]  # the first part of a large one is empty


@pytest.mark.slow
async def test_feed_of_a_concurrently_deleted_tenant_is_complete_or_refused(store: PostgresStorage) -> None:
    await store.tenants.create("gone", "")
    start = await head_of(store, "gone")
    await write_to(
        store, "gone", [Changeset([RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(3000)])]
    )

    async def read() -> int | None:
        try:
            return sum([len(commit.changes) for commit in await store.feed.commits_since("gone", start, 10)])
        except SnapshotExpired:
            return None

    async with asyncio.TaskGroup() as group:
        reading = [group.create_task(read()) for _ in range(4)]
        group.create_task(store.tenants.delete("gone"))
    assert {task.result() for task in reading} <= {3000, None}
    assert await read() is None


# --- waiting ---


@pytest.fixture
async def notifier(pool: Pool, database: str) -> AsyncIterator[PostgresCommitNotifier]:
    """Woken by notifications alone."""
    made = PostgresCommitNotifier(pool, connect=partial(open_connection, PostgresSettings(database)), poll_s=NEVER_S)
    yield made
    await made.close()


async def listening(database: str, count: int = 1) -> list[int]:
    """The processes of those who listen, once there are so many."""
    connection = await asyncpg.connect(database)
    query = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND query ~* '^(SELECT pg_)?LISTEN'"
    async with asyncio.timeout(PATIENCE_S):
        while len(rows := await connection.fetch(query)) < count:  # noqa: ASYNC110 - nothing tells
            await asyncio.sleep(0.01)
    await connection.close()
    return [row["pid"] for row in rows]


@pytest.mark.slow
async def test_commit_on_another_node_wakes_only_its_tenants_waiters(
    notifier: PostgresCommitNotifier, pool: Pool, other: PostgresStorage, database: str
) -> None:
    reader = PostgresChangeReader(HeadReader(pool), pool, notifier)
    start = await head_of(other)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = [group.create_task(reader.wait_for_commit(f"t{i}", start)) for i in range(6)]
        await listening(database)
        await write_to(other, "elsewhere", [])
        await write_to(other, "t3", [])
        await waiting[3]
        assert sum(task.done() for task in waiting) == 1
        for i in set(range(6)) - {3}:
            await write_to(other, f"t{i}", [])
    assert repr(notifier) == "PostgresCommitNotifier(0 tenants waited for)"


async def test_tenants_of_any_name_are_notified_of(
    notifier: PostgresCommitNotifier, pool: Pool, other: PostgresStorage, database: str
) -> None:
    start = await head_of(other)
    tenant = "ä'\n" * 4000  # longer than a notification may be
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        group.create_task(
            PostgresChangeReader(HeadReader(pool), pool, notifier).wait_for_commit("x" + tenant[:100], start)
        )
        await listening(database)
        await write_to(other, "x" + tenant[:100], [])
    notifier.announce(tenant)


async def test_a_commit_of_this_node_wakes_at_once_without_any_notification(pool: Pool, store: PostgresStorage) -> None:
    notifier = PostgresCommitNotifier(pool, connect=_refuse, poll_s=NEVER_S)
    start = await head_of(store)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = group.create_task(PostgresChangeReader(HeadReader(pool), pool, notifier).wait_for_commit("t1", start))
        await asyncio.sleep(0.1)
        assert not waiting.done()
        notifier.announce("t1")
    await notifier.close()


async def test_polling_finds_commits_without_notifications(pool: Pool, other: PostgresStorage) -> None:
    notifier = PostgresCommitNotifier(pool, connect=_refuse, poll_s=0.01)
    start = await head_of(other)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting, staying = (
            group.create_task(PostgresChangeReader(HeadReader(pool), pool, notifier).wait_for_commit(name, start))
            for name in ("t1", "t2")
        )
        await asyncio.sleep(0.1)
        await write_to(other, "t1", [])
        await waiting
        assert not staying.done()
        await write_to(other, "t2", [])
    await notifier.close()


async def test_failover_wakes_waiters(pool: Pool, other: PostgresStorage) -> None:
    """It may never come to the transaction they wait for, or may have passed it already."""
    notifier = PostgresCommitNotifier(pool, connect=_refuse, poll_s=0.01)
    reader = PostgresChangeReader(HeadReader(pool), pool, notifier)
    start = await head_of(other)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = group.create_task(reader.wait_for_commit("t1", start))
        while not notifier._timeline:  # noqa: ASYNC110 - the first poll records which server answers
            await asyncio.sleep(0.01)
        assert not waiting.done()
        async with pool.transaction() as connection:  # a new file, as if the tables had been restored
            await connection.execute(
                "ALTER TABLE ringward.horizon ALTER COLUMN id_offset TYPE bigint USING id_offset + 0"
            )
    await notifier.close()


@pytest.mark.slow
async def test_waiter_behind_the_horizon_is_refused(pool: Pool, other: PostgresStorage) -> None:
    notifier = PostgresCommitNotifier(pool, connect=_refuse, poll_s=0.01)
    reader = PostgresChangeReader(HeadReader(pool), pool, notifier)
    start = await head_of(other)
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        waiting = group.create_task(reader.wait_for_commit("t1", start))
        await asyncio.sleep(0.1)
        assert not waiting.done()
        await write_to(other, "t2", [])
        await other.collect_garbage(0)
    with pytest.raises(SnapshotExpired):
        await reader.wait_for_commit("t1", start)
    await notifier.close()


@pytest.mark.slow
async def test_a_lost_connection_for_notifications_is_opened_again_and_nothing_is_missed(
    pool: Pool, other: PostgresStorage, database: str
) -> None:
    notifier = PostgresCommitNotifier(pool, connect=partial(open_connection, PostgresSettings(database)), poll_s=0.05)
    reader = PostgresChangeReader(HeadReader(pool), pool, notifier)
    since = await head_of(other)
    admin = await asyncpg.connect(database)
    async with asyncio.timeout(PATIENCE_S):
        for _ in range(3):
            waiting = asyncio.create_task(reader.wait_for_commit("t1", since))
            (pid,) = await listening(database)
            await admin.execute("SELECT pg_terminate_backend($1)", pid)
            since = await write_to(other, "t1", [])
            await waiting
            assert len(await reader.commits_since("t1", since, 1)) == 0
    await admin.close()
    await notifier.close()


async def test_a_wait_that_is_cancelled_is_forgotten_and_closing_ends_all_that_runs(
    notifier: PostgresCommitNotifier, pool: Pool, other: PostgresStorage, database: str
) -> None:
    start = await head_of(other)
    task = asyncio.create_task(PostgresChangeReader(HeadReader(pool), pool, notifier).wait_for_commit("t1", start))
    await listening(database)
    task.cancel()
    await asyncio.wait([task])
    assert notifier._waiting == {}
    for _ in range(2):
        await notifier.close()
        assert notifier._work is not None
        assert notifier._work.done()  # and with it the group of all it runs
    with pytest.raises(Unavailable, match="closed"):
        await PostgresChangeReader(HeadReader(pool), pool, notifier).wait_for_commit("t1", start)

"""After a TRUNCATE, running nodes answer from what is left, and treat all earlier states as gone."""

import asyncio
import time
from contextlib import AsyncExitStack
from datetime import UTC, datetime
from types import SimpleNamespace

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.model.errors import NotFound, SnapshotExpired
from ringward.model.periods import Period
from ringward.model.snapshot import decode_snap_token
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntityRead, Wanted
from tests.support.current_call import in_call
from tests.support.documented_sql import statements_with
from tests.support.eventually import eventually
from tests.support.pipeline import Pipeline, write
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

SCHEMA = """
entity user {}
entity doc {
    relation viewer @user
    attribute public boolean
    permission view = viewer or public
}
"""
ANN, BEN = "doc:1#viewer@user:ann", "doc:1#viewer@user:ben"
TRUNCATE = "TRUNCATE ringward.tuples"
RESET = statements_with("(tenant) VALUES ('')")
DELETE = "DELETE FROM ringward.tuples"
AS_REPLICA = "SET session_replication_role = replica"
PARTITION = statements_with("PARTITION BY HASH").partition("ANALYZE")[0].replace(":= 64", ":= 3")
PARTITION_OF_T1 = "SELECT tableoid::regclass::text FROM ringward.tuples WHERE tenant = 't1'"
WAITING = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@pytest.fixture
async def site(database):
    """A node that has Ann's grant in memory, and a connection of the database's owner with the warnings it got."""
    async with AsyncExitStack() as stack:
        store = await PostgresStorage.open(PostgresSettings(database))
        stack.push_async_callback(store.close)
        sql = await asyncpg.connect(database)
        stack.push_async_callback(sql.close)
        warnings = []
        sql.add_log_listener(lambda _, message: warnings.append(message.message))
        version = await store.schemas.write("t1", SCHEMA)
        token, node = await write(store, ANN), Pipeline(store)
        assert await node.load()
        assert await node.can("ann") == [True]
        yield SimpleNamespace(
            uri=database, store=store, sql=sql, node=node, token=token, version=version, warnings=warnings
        )


async def ensure_reset(site):
    """Ann's grant is gone, also for her old token, and the node goes on from there."""
    store, node, old = site.store, site.node, decode_snap_token(site.token)
    assert await node.can("ann") == [False]
    with pytest.raises(SnapshotExpired):
        await tuples_at(store, old)
    with pytest.raises(SnapshotExpired):
        await store.feed.commits_since("t1", old, 1)
    with in_call(asks_for_snapshot=True):
        assert await node.can("ann", snap_token=site.token) == [False]

    after = await head_of(store)
    token = await write(store, BEN)
    node.skipped_s += 10  # the pause between two loads
    assert await node.load()
    assert await node.can("ann", "ben") == [False, True]
    assert await tuples_at(store, decode_snap_token(token)) == [BEN]
    assert len(await store.feed.commits_since("t1", after, 10)) == 1


async def ensure_kept(site):
    assert await site.node.can("ann") == [True]
    assert await tuples_at(site.store, decode_snap_token(site.token)) == [ANN]


@pytest.mark.parametrize(
    "statements",
    [
        TRUNCATE,
        statements_with("TRUNCATE ringward"),
        f"{TRUNCATE}, ringward.attributes RESTART IDENTITY",
        f"{TRUNCATE}; TRUNCATE ringward.transactions; TRUNCATE ringward.moments",
        f"BEGIN ISOLATION LEVEL SERIALIZABLE; {TRUNCATE}; COMMIT",
        f"BEGIN; SAVEPOINT a; TRUNCATE ringward.schemas; ROLLBACK TO a; SAVEPOINT b; {TRUNCATE}; COMMIT",
        f"{AS_REPLICA}; {TRUNCATE}; TRUNCATE ringward.transactions",
        f"ALTER TABLE ringward.tuples DISABLE TRIGGER ALL; {TRUNCATE}; ALTER TABLE ringward.tuples ENABLE TRIGGER ALL",
        f"ALTER TABLE ringward.horizon RENAME snapshot TO fenced_snapshot; {TRUNCATE}",
    ],
)
async def test_a_truncation_ends_the_grants_and_all_earlier_states(site, statements):
    await site.sql.execute(statements)
    await ensure_reset(site)
    assert site.warnings == []


@pytest.mark.parametrize("role", ["origin", "replica"])
@pytest.mark.parametrize(
    "statements",
    [
        f"{DELETE}; {RESET}",
        f"{TRUNCATE}; {RESET}",
        f"{RESET} {TRUNCATE}",
        f"{RESET} {DELETE}; {RESET}",
        f"SAVEPOINT a; {RESET} ROLLBACK TO a; {DELETE}; {RESET}",
    ],
)
async def test_the_reset_of_the_manual_works_anywhere_in_a_transaction(site, role, statements):
    await site.sql.execute(f"SET session_replication_role = {role}; BEGIN; {statements}; COMMIT")
    await ensure_reset(site)


async def test_a_reset_before_its_change_counts_from_the_commit(site):
    await site.sql.execute(f"{AS_REPLICA}; BEGIN; {RESET}")
    await write(site.store, BEN)
    written = await site.store.times.now()
    await site.sql.execute(f"{DELETE}; COMMIT")
    assert await site.store.history.complete_since() > written


async def test_a_repair_restores_the_reset_after_triggers_were_disabled(site):
    for change in ("DISABLE TRIGGER ALL", "ENABLE TRIGGER ALL", "ENABLE ALWAYS TRIGGER reset"):
        await site.sql.execute(f"ALTER TABLE ringward.transactions {change}")
    repair = Repair(PostgresSettings(site.uri))
    assert (await repair.lacking_triggers())["TRUNCATE"] == ["ringward.transactions"]
    assert await repair.add_triggers() == []
    await site.sql.execute(f"{AS_REPLICA}; {DELETE}; {RESET} {RESET}")
    await ensure_reset(site)


async def test_a_truncation_of_the_attributes_is_noticed(site):
    await write(site.store, "doc:1$public|boolean:true")
    assert await site.node.can("ben") == [True]
    await site.sql.execute("TRUNCATE ringward.attributes")
    assert await site.node.can("ann", "ben") == [True, False]


async def test_a_truncation_of_the_schemas_ends_also_the_versions_that_calls_name(site):
    await site.sql.execute("TRUNCATE ringward.schemas")
    for version in (site.version, ""):
        with pytest.raises(NotFound):
            await site.node.can("ann", schema_version=version)


async def test_a_role_that_may_only_truncate_succeeds(site):
    role = f"cleaner_{site.uri.rpartition('/')[2]}"
    grants = f"GRANT USAGE ON SCHEMA ringward TO {role}; GRANT TRUNCATE ON ringward.tuples TO {role}"
    await site.sql.execute(f"CREATE ROLE {role}; {grants}; SET ROLE {role}; {TRUNCATE}")
    await ensure_reset(site)


@pytest.mark.parametrize("statements", [f"BEGIN; {TRUNCATE}; ROLLBACK", "VACUUM FULL", "TRUNCATE ringward.decisions"])
async def test_what_removes_no_data_keeps_the_earlier_states(site, statements):
    await site.sql.execute(statements)
    await ensure_kept(site)


async def test_a_moment_before_a_truncation_is_gone_and_a_later_one_is_not(site):
    before = datetime.now(UTC)
    await site.sql.execute(TRUNCATE)
    after = datetime.now(UTC)
    await write(site.store, BEN)
    with pytest.raises(SnapshotExpired, match="has been collected"):
        await site.store.times.snapshot_at(before)
    assert before < await site.store.times.oldest_time("t1") < after
    assert before < await site.store.history.complete_since() < after
    assert await tuples_at(site.store, await site.store.times.snapshot_at(after)) == []
    assert await tuples_at(site.store, await site.store.times.snapshot_at(datetime.now(UTC))) == [BEN]


@pytest.mark.slow
async def test_a_waiting_watcher_wakes(site):
    async def watch():
        since = await head_of(site.store)
        is_waiting.set()
        await site.store.feed.wait_for_commit("t1", since)
        await site.store.feed.commits_since("t1", since, 1)

    is_waiting = asyncio.Event()
    watching = asyncio.create_task(watch())
    await is_waiting.wait()
    await site.sql.execute(TRUNCATE)
    with pytest.raises(SnapshotExpired):
        await watching


async def test_a_read_and_a_write_that_wait_for_a_truncation_come_after_it(site):
    async def both_wait():
        return await site.sql.fetchval(WAITING) >= 2

    await site.sql.execute(f"BEGIN; {TRUNCATE}")
    reading = asyncio.create_task(tuples_at(site.store, decode_snap_token(site.token)))
    writing = asyncio.create_task(write(site.store, BEN))
    await eventually(both_wait)
    await site.sql.execute("COMMIT")
    with pytest.raises(SnapshotExpired):
        await reading
    await writing
    assert await site.node.can("ann", "ben") == [False, True]


async def test_writes_that_commit_before_a_long_truncation_expire_with_it(site):
    await site.sql.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()")
    site.token = await write(site.store, "doc:2#viewer@user:ann")
    assert await site.node.can("ann") == [True]
    await site.sql.execute(f"{TRUNCATE}; COMMIT")
    await ensure_reset(site)


async def test_garbage_collection_does_not_take_the_horizon_back(site):
    await site.sql.execute("BEGIN; TRUNCATE ringward.schemas")
    collecting = asyncio.create_task(site.store.collect_garbage(0))
    await eventually(lambda: site.sql.fetchval(WAITING))
    await site.sql.execute("COMMIT")
    await collecting
    with pytest.raises(SnapshotExpired):
        await tuples_at(site.store, decode_snap_token(site.token))


@pytest.mark.slow
@pytest.mark.parametrize("is_repaired", [False, True])
async def test_a_truncation_of_one_partition_is_noticed_with_or_without_its_trigger(site, is_repaired):
    await site.sql.execute(PARTITION)
    if is_repaired:
        assert await Repair(PostgresSettings(site.uri)).add_triggers() == []
        await site.sql.execute("VACUUM FULL")
    with capture_logs() as logs:
        await ensure_kept(site)
    assert [entry["count"] for entry in logs] == ([] if is_repaired else [8])
    await site.sql.execute(f"TRUNCATE {await site.sql.fetchval(PARTITION_OF_T1)}")
    await ensure_reset(site)


async def test_a_truncation_without_a_trigger_is_recorded_once_by_whichever_node_comes_first(site):
    await site.sql.execute(PARTITION)
    await site.sql.execute(TRUNCATE)
    other = await PostgresStorage.open(PostgresSettings(site.uri))
    token = await write(other, BEN)
    await other.close()
    assert await site.node.can("ann", "ben") == [False, True]
    assert await tuples_at(site.store, decode_snap_token(token)) == [BEN]
    assert await site.sql.fetchval("SELECT count(*) FROM ringward.transactions WHERE tenant = ''") == 1


async def test_emptying_all_tables_for_a_restore_leaves_them_empty(site):
    tables = [name for (name,) in await site.sql.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'")]
    await site.sql.execute(f"TRUNCATE {', '.join(f'ringward.{name}' for name in tables)}")
    assert not any([await site.sql.fetchval(f"SELECT count(*) FROM ringward.{name}") for name in tables])


@pytest.mark.parametrize(
    ("tables", "warning"),
    [("tuples", "will start"), ("schedule", "now permanent"), ("schedule, ringward.tuples", None)],
)
async def test_truncating_relationships_apart_from_their_times_warns(site, tables, warning):
    (row,) = rows = tuples(BEN)
    await write_to(site.store, "t1", [Changeset(rows, periods={row: Period(None, int(time.time()) + 10_000)})])
    await site.sql.execute(f"TRUNCATE ringward.{tables}")
    await site.sql.execute("SELECT")  # the driver reports warnings in a later iteration of the loop
    assert [warning in each for each in site.warnings] == [True] * bool(warning)


async def test_a_truncated_temporary_grant_does_not_return_while_another_is_due(site):
    (row,), now = tuples(BEN), int(time.time())
    await write_to(site.store, "t1", [Changeset([row], periods={row: Period(None, now + 10_000)})])
    await site.sql.execute(TRUNCATE)
    snapshot = (await head_of(site.store))._replace(time=now + 1)
    (facts,) = await site.store.read("t1", snapshot, [EntityRead(*row.entity, row.subject, Wanted(("viewer",)))])
    assert not facts.memberships

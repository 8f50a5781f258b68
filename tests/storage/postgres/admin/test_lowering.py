"""Repair lowers stored transaction ids when the gap is too wide to consume, losing only the oldest history."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import DeadlineExceeded, SnapshotExpired, StorageFailed
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset
from ringward.storage.lease import ReadLease
from ringward.storage.postgres.admin import repair
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import MARGIN, Counter, Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.documented_sql import statements_with
from tests.support.eventually import eventually
from tests.support.extended import if_extended
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, migrate, postgres_server, replica_of
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.store_reads import DOC, changes, update_since, xid
from tests.support.writes import write_to

ANN, BEN, EVE = (f"doc:1#viewer@user:{name}" for name in ("ann", "ben", "eve"))
HISTORY_KEPT = 100  # transactions


@pytest.fixture(scope="module")
def source() -> Iterator[PostgresServer]:
    """A server that has given many ids before it got our data."""
    with postgres_server() as running:
        use_up(running, 9000)
        yield running


@pytest.fixture
def target() -> Iterator[PostgresServer]:
    """A new server, which has given few."""
    with postgres_server() as running:
        running.execute("CREATE DATABASE app")
        yield running


def use_up(server: PostgresServer, ids: int) -> None:
    server.execute(f"DO $$ BEGIN FOR _ IN 1..{ids} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")


@asynccontextmanager
async def opened(uri: str) -> AsyncIterator[PostgresStorage]:
    store = await PostgresStorage.open(PostgresSettings(uri))
    try:
        yield store
    finally:
        await store.close()


@pytest.fixture
async def snapshots(source: PostgresServer, target: PostgresServer) -> list[Snapshot]:
    """Those of three writes, long ago and recent, whose data was restored into the new server."""
    source.execute("DROP DATABASE IF EXISTS app")
    source.execute("CREATE DATABASE app")
    migrate(source.uri("app"))
    async with opened(source.uri("app")) as store:
        found = [await write_to(store, "t1", [Changeset(tuples(ANN))])]
        use_up(source, 3 * MARGIN)
        found.append(await write_to(store, "t1", [Changeset(tuples(BEN))]))
        found.append(await write_to(store, "t1", [Changeset(tuples(EVE), tuples_deleted=tuples(ANN))]))
    restore(source, target)
    return found


def restore(source: PostgresServer, target: PostgresServer) -> None:
    dump = source.folder / "app.dump"
    dump.unlink(missing_ok=True)
    source.run("pg_dump", "--format=custom", "--file", dump, source.uri("app"))
    target.run("pg_restore", "--exit-on-error", "--dbname", target.uri("app"), dump)


def repair_of(server: PostgresServer) -> Repair:
    return Repair(PostgresSettings(server.uri("app")), max_used_up=HISTORY_KEPT)


def ignored(_: Counter) -> None:
    """A report nobody reads."""


async def run(server: PostgresServer, statement: str) -> None:
    connection = await asyncpg.connect(server.uri("app"))
    try:
        await connection.execute(statement)
    finally:
        await connection.close()


@pytest.mark.extended
@pytest.mark.usefixtures("snapshots")
async def test_the_read_lease_is_kept(target: PostgresServer) -> None:
    await run(target, "UPDATE ringward.horizon SET lease_ms = 50, wait_ms = 60, lease_changes = 2")
    await repair_of(target).run(ignored)
    async with opened(target.uri("app")) as store:
        assert (await store.read_head(None, {})).head.lease == ReadLease(50, 60, 2)


@pytest.mark.slow
async def test_data_recent_history_and_snap_tokens_are_kept(target: PostgresServer, snapshots: list[Snapshot]) -> None:
    before = await repair_of(target).examine()
    assert before.is_lowering
    after = await repair_of(target).run(ignored)
    assert after.next_id < before.newest_id, "no more ids were used up than the history needs"
    assert await repair_of(target).run(ignored) == await repair_of(target).examine()

    async with opened(target.uri("app")) as store:
        head = await head_of(store)  # the source may have had transactions of other databases in progress
        assert (head.xmax, head.covers(snapshots[-1])) == (snapshots[-1].xmax, True)
        assert await tuples_at(store, snapshots[2]) == [BEN, EVE]
        assert await tuples_at(store, snapshots[1]) == [ANN, BEN]
        with pytest.raises(SnapshotExpired):
            await tuples_at(store, snapshots[0])
        (commit,) = await store.feed.commits_since("t1", snapshots[1], 9)
        assert sorted(str(change.item) for change in commit.changes) == [ANN, EVE]
        assert commit.snapshot == snapshots[2]
        await write_to(store, "t1", [Changeset(tuples_deleted=tuples(BEN))])  # its entry is still in its row
        assert await changes(store, "t1") == [f"-{BEN}", f"+{EVE}", f"-{ANN}", f"+{BEN}", f"+{ANN}"]


@pytest.mark.slow
async def test_writes_feed_and_collection_work_after_the_repair(
    target: PostgresServer, snapshots: list[Snapshot]
) -> None:
    await repair_of(target).run(ignored)
    async with opened(target.uri("app")) as store:
        written = await write_to(store, "t1", [Changeset(tuples(ANN), tuples_deleted=tuples(BEN))])
        assert written.covers(snapshots[2])
        assert written.xmax > snapshots[2].xmax + MARGIN, "tokens of what the dump lacks are not given again"
        assert await head_of(store) == written
        assert [await tuples_at(store, one) for one in (snapshots[2], written)] == [[BEN, EVE], [EVE, ANN]]
        changes = (await update_since(store, snapshots[2])).changes
        assert changes is not None
        ann, ben, eve = tuples(ANN, BEN, EVE)
        assert sorted(changes.tuples) == [(*ann, xid(written), 0), (*ben, xid(snapshots[1]), xid(written))]
        found = await store.read_versions("t1", written, [DOC])
        assert found == [([(*ann, xid(written), 0), (*eve, xid(snapshots[2]), 0)], [])]
        assert [one.snapshot for one in await store.feed.commits_since("t1", snapshots[2], 9)] == [written]
        report = await store.collect_garbage(0)
        assert not snapshots[1].covers(report.horizon)


@pytest.mark.slow
@pytest.mark.parametrize("is_collected", [False, *if_extended(True)])
@pytest.mark.parametrize("is_by_0_6", [False, True])
async def test_past_moments_are_answered_from_the_oldest_kept_write_on(
    source: PostgresServer, target: PostgresServer, snapshots: list[Snapshot], is_by_0_6: bool, is_collected: bool
) -> None:
    async with opened(source.uri("app")) as store:
        times = [await store.times.time_of(each) for each in snapshots]
        if is_collected:
            await store.collect_garbage(0)
            target.execute("DROP SCHEMA ringward CASCADE", "app")
            restore(source, target)
    await repair_of(target).run(ignored)
    if is_by_0_6:  # which left no moment; garbage collection may have added some since
        async with opened(target.uri("app")) as store:
            await write_to(store, "t2", [Changeset(tuples(ANN))])
            await store.collect_garbage(3600)
        migrations = Migrations(partial(open_connection, PostgresSettings(target.uri("app"))))
        await migrations.down(9)
        await migrations.up()
    assert await repair_of(target).restore_past() != is_by_0_6

    async with opened(target.uri("app")) as store:
        await write_to(store, "t1", [Changeset(tuples_deleted=tuples(BEN))])
        times.append(await store.times.now())
        oldest = 2 if is_collected else 1
        found = [await tuples_at(store, await store.times.snapshot_at(time)) for time in times[oldest:]]
        assert found == [[ANN], [ANN, BEN], [BEN, EVE], [EVE]][oldest:]
        assert await store.times.oldest_time("t1") == times[oldest]
        with pytest.raises(SnapshotExpired):
            await store.times.snapshot_at(times[oldest] - timedelta(microseconds=1))
        assert (await store.collect_garbage(0)).tuples_removed


@pytest.mark.slow
async def test_a_repair_that_is_cut_off_changes_nothing_and_can_be_run_again(
    target: PostgresServer, snapshots: list[Snapshot]
) -> None:
    before = await repair_of(target).examine()
    await run(target, "CREATE VIEW in_the_way AS SELECT created FROM ringward.attributes")  # altered after the tuples
    with pytest.raises(StorageFailed):
        await repair_of(target).run(ignored)
    cut_off = await repair_of(target).examine()
    assert (cut_off.newest_id, cut_off.kept_from) == (before.newest_id, before.kept_from)
    await run(target, "DROP VIEW in_the_way")
    await repair_of(target).run(ignored)
    async with opened(target.uri("app")) as store:
        assert await tuples_at(store, snapshots[1]) == [ANN, BEN]


@pytest.mark.slow
async def test_it_is_refused_while_nodes_write_and_keeps_what_they_wrote(
    target: PostgresServer, snapshots: list[Snapshot]
) -> None:
    """Nodes of a version that does not notice the lower counter may have written meanwhile."""
    grant = "INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id,"
    await run(target, f"{grant} subject_relation) VALUES ('t1', 'doc', '1', 'viewer', 'user', 'late', '')")
    await run(target, "UPDATE ringward.tuples SET expired = pg_current_xact_id() WHERE subject_id = 'ben'")
    await run(target, "INSERT INTO ringward.transactions (tenant) VALUES ('t1')")
    with pytest.raises(StorageFailed, match="a node wrote to the database 0 s ago; stop all nodes"):
        await repair_of(target).run(ignored)
    await run(target, "DELETE FROM ringward.transactions WHERE xmin = id::xid")  # as if it were long ago
    await repair_of(target).run(ignored)
    async with opened(target.uri("app")) as store:
        assert await tuples_at(store, await head_of(store)) == [EVE, "doc:1#viewer@user:late"]
        assert (await head_of(store)).covers(snapshots[2])


@pytest.mark.slow
async def test_after_a_switch_to_a_server_filled_by_logical_replication_nothing_is_missing() -> None:
    with postgres_server(wal_level="logical") as blue, postgres_server() as green:
        use_up(blue, 9000)
        for server in (blue, green):
            server.execute("CREATE DATABASE app")
        migrate(blue.uri("app"))
        blue.execute("CREATE PUBLICATION everything FOR ALL TABLES", "app")
        shape = blue.folder / "shape.sql"
        blue.run("pg_dump", "--schema-only", "--no-publications", "--file", shape, blue.uri("app"))
        green.run("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", green.uri("app"), "-f", shape)
        subscription = f"CREATE SUBSCRIPTION upgrade CONNECTION '{blue.uri('app')}' PUBLICATION everything"
        green.execute(subscription, "app")
        async with opened(blue.uri("app")) as store:
            before = await write_to(store, "t1", [Changeset(tuples(ANN))])
            last = await write_to(store, "t1", [Changeset(tuples(BEN), tuples_deleted=tuples(ANN))])
            mark = store.mark
        await until_copied(green, last)
        with pytest.raises(StorageFailed, match="logical replication still fills the database, by the subscription up"):
            await repair_of(green).run(ignored)
        green.execute("ALTER SUBSCRIPTION upgrade DISABLE", "app")
        await repair_of(green).run(ignored)
        await repair_of(green).fix_sequences()
        async with opened(green.uri("app")) as store:
            assert (await head_of(store), store.mark) == (last, mark)
            later = await write_to(store, "t1", [Changeset(tuples(EVE))])
            assert [await tuples_at(store, one) for one in (before, last, later)] == [[ANN], [BEN], [BEN, EVE]]


async def until_copied(server: PostgresServer, last: Snapshot) -> None:
    """Return once logical replication has brought a transaction."""
    connection = await asyncpg.connect(server.uri("app"))

    async def has_come() -> bool:
        query = "SELECT count(*) FROM ringward.transactions WHERE id = $1"
        return bool(await connection.fetchval(query, last.xmax - 1))

    await eventually(has_come)
    await connection.close()


@pytest.mark.slow
async def test_repair_fails_at_once_without_table_ownership(target: PostgresServer, snapshots: list[Snapshot]) -> None:
    del snapshots
    await run(target, "CREATE ROLE plain LOGIN; GRANT USAGE ON SCHEMA ringward TO plain")
    await run(target, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ringward TO plain")
    settings = PostgresSettings(target.uri("app").replace("postgres@", "plain@"))
    steps: list[Counter] = []
    with pytest.raises(StorageFailed, match="must own the schema ringward"):
        await Repair(settings, max_used_up=HISTORY_KEPT).run(steps.append)
    assert not steps


@pytest.mark.slow
async def test_partitioned_tables_are_repaired_too(target: PostgresServer, snapshots: list[Snapshot]) -> None:
    transaction, _, _ = statements_with("PARTITION BY HASH").partition("COMMIT;")
    await run(target, f"{transaction}COMMIT;")
    await repair_of(target).add_triggers()
    await repair_of(target).run(ignored)
    async with opened(target.uri("app")) as store:
        assert await tuples_at(store, snapshots[1]) == [ANN, BEN]


@pytest.mark.slow
async def test_a_transaction_whose_id_is_stored_is_waited_for(
    target: PostgresServer, snapshots: list[Snapshot], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would hide what the old transaction of its id has changed, for as long as it runs."""
    del snapshots
    monkeypatch.setattr(repair, "LIMIT_S", 2.0)
    connection = await asyncpg.connect(target.uri())
    await connection.execute("BEGIN; SELECT pg_current_xact_id()")
    waiting: list[bool] = []
    every_id = Repair(PostgresSettings(target.uri("app")))
    with pytest.raises(DeadlineExceeded, match="begun before the repair, still runs"):
        await every_id.run(lambda counter: waiting.append(counter.is_overlapped))
    assert all(waiting)
    await connection.close()


@pytest.mark.slow
async def test_a_replica_that_has_not_replayed_the_repair_is_not_read_from() -> None:
    """The ids of a snapshot mean something else there."""
    with postgres_server(wal_level="replica") as server:
        server.execute("CREATE DATABASE app")
        migrate(server.uri("app"))
        far = 50_000_000
        await run(server, f"INSERT INTO ringward.transactions (tenant, id) VALUES ('t1', '{far}')")
        with replica_of(server) as replica:
            replica.execute("SELECT pg_wal_replay_pause()")
            await repair_of(server).run(ignored)
            settings = PostgresSettings(server.uri("app"), replica.uri("app"))
            store = await PostgresStorage.open(settings)
            snapshot = await write_to(store, "t1", [Changeset(tuples(ANN))])
            assert await tuples_at(store, snapshot) == [ANN]
            assert store.counts.replica_reads["answered"] == 0
            replica.execute("SELECT pg_wal_replay_resume()")
            async with asyncio.timeout(PATIENCE_S):
                while not store.counts.replica_reads["answered"]:
                    assert await tuples_at(store, snapshot) == [ANN]
                    await asyncio.sleep(0.1)
            await store.close()

"""The stored read lease: how it changes, how heads return it, and whose writes it refuses."""

from __future__ import annotations

import asyncio
from functools import partial

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.model.errors import FailedPrecondition, StorageFailed, Unavailable
from ringward.storage.base import Bundle, Changeset
from ringward.storage.lease import NO_LEASE, ReadLease, change_lease
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write import lease
from tests.storage.postgres.transactions import connection
from tests.support.documented_sql import statements_with
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.store_examples import tuples
from tests.support.writes import write_to

__all__ = ("connection",)

GRANT = [Changeset(tuples("doc:1#viewer@user:ann"))]
OLD_WRITE = "INSERT INTO ringward.transactions (tenant) VALUES ($1)"
OLD_WRITES = (
    OLD_WRITE,
    "INSERT INTO ringward.schemas (tenant, version, text, created_at) VALUES ($1, 'v', '', now())",
    "INSERT INTO ringward.tenants (id, name) VALUES ($1, '') ON CONFLICT DO NOTHING",
    "DELETE FROM ringward.bundles WHERE tenant = $1",
    "INSERT INTO ringward.bundles VALUES ($1, 'b', '')",
)
IS_WAITING = "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)))"


def refused():
    return pytest.raises(asyncpg.PostgresError, match="upgrade the node, or run `ringward lease set 0`")


def migrations_of(uri):
    return Migrations(partial(open_connection, PostgresSettings(uri)))


async def test_heads_show_each_step_of_a_change(store):
    head = (await store.read_head(None, {})).head
    assert head.lease == await store.lease.read() == NO_LEASE

    await change_lease(store.lease, 400)
    head = (await store.read_head(head, {})).head
    assert head.lease == ReadLease(400, 400, 1)

    change = await store.lease.begin_change(0)
    head = (await store.read_head(head, {"t1": None})).head
    assert head.lease == change.stored == ReadLease(0, 400, 2)

    assert await store.lease.finish_change(change)
    head = (await store.read_head(head, {"t1": head.snapshot})).head
    assert head.lease == await store.lease.read() == ReadLease(0, 0, 2)


async def test_a_change_is_not_finished_after_another_one_or_on_another_timeline(store, connection):
    await store.lease.begin_change(400)
    overtaken = await store.lease.begin_change(50)
    change = await store.lease.begin_change(50)
    assert not await store.lease.finish_change(overtaken)
    await connection.execute("VACUUM FULL ringward.horizon")
    assert not await store.lease.finish_change(change)
    assert await store.lease.read() == ReadLease(50, 400, 3)


async def test_a_renewal_that_finds_a_write_takes_one_statement(store, monkeypatch):
    await store.lease.begin_change(50)
    await write_to(store, "t1", GRANT)
    head = (await store.read_head(None, {})).head
    await write_to(store, "t2", GRANT)
    statements = []
    fetch = Pool.fetch

    async def counted(pool, statement, *arguments):
        statements.append(statement)
        return await fetch(pool, statement, *arguments)

    monkeypatch.setattr(Pool, "fetch", counted)
    assert (await store.read_head(head, {})).changed == {"t2"}
    assert sum("pg_current_snapshot" in statement for statement in statements) == 1


@pytest.mark.parametrize("role", ["origin", "replica"])
async def test_old_writes_are_refused_until_the_wait_is_0(store, connection, role):
    await connection.execute(f"SET session_replication_role = {role}")
    await store.lease.begin_change(50)
    change = await store.lease.begin_change(0)
    for statement in OLD_WRITES:
        with refused():
            await connection.execute(statement, "t1")
    await store.lease.finish_change(change)
    for statement in OLD_WRITES:
        await connection.execute(statement, "t1")
    assert await connection.fetchval("SELECT count(*) FROM ringward.transactions") == 1


async def test_this_release_and_resets_pass_the_fence(store, connection):
    await store.lease.begin_change(50)
    await store.tenants.create("t2", "")
    await store.schemas.write("t2", "entity user {}")
    await store.bundles.write("t2", [Bundle("b", (), ())])
    await store.tenants.delete("t2")
    await store.collect_garbage(0)
    for reset in (["TRUNCATE ringward.tuples"], [statements_with("(tenant) VALUES ('')")], [OLD_WRITE, ""]):
        written = await write_to(store, "t1", GRANT)
        await connection.execute(*reset)
        assert not written.covers((await store.read_head(None, {})).head.horizon)
    assert await store.lease.read() == ReadLease(50, 50, 1)


async def test_setting_a_lease_waits_for_an_old_write_and_holds_up_nothing_else(store, connection, pool, monkeypatch):
    monkeypatch.setattr(lease, "_MAX_LOCK_WAIT_MS", int(1000 * NEVER_S))
    async with connection.transaction():
        await connection.execute(OLD_WRITE, "t1")
        setting = asyncio.create_task(store.lease.begin_change(50))
        await eventually(partial(connection.fetchval, IS_WAITING))
        await write_to(store, "t1", GRANT)
        assert await store.lease.read() == NO_LEASE
        with pytest.raises(StorageFailed, match="too old to write"):
            await pool.fetch(OLD_WRITE, "t2")
    assert (await setting).stored == ReadLease(50, 50, 1)


async def test_setting_a_lease_gives_up_on_an_old_write_that_does_not_end(store, connection, monkeypatch):
    monkeypatch.setattr(lease, "_MAX_LOCK_WAIT_MS", 1)
    async with connection.transaction():
        await connection.execute(OLD_WRITE, "t1")
        with pytest.raises(Unavailable, match="a write of an earlier release"):
            await store.lease.begin_change(50)
        assert await change_lease(store.lease, 0) == ReadLease(0, 0, 1)


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
async def test_an_old_transaction_that_began_before_the_lease_cannot_write(store, connection, isolation):
    await connection.execute(f"BEGIN ISOLATION LEVEL {isolation}; TABLE ringward.horizon")
    await store.lease.begin_change(50)
    with refused() if isolation == "READ COMMITTED" else pytest.raises(asyncpg.SerializationError):
        await connection.execute(OLD_WRITE, "t1")


@pytest.mark.parametrize(
    "damage", ["DROP TRIGGER lease_fence ON ringward.transactions", "ALTER TABLE ringward.bundles ENABLE TRIGGER ALL"]
)
async def test_without_the_fence_the_lease_is_neither_used_nor_set_until_a_repair(store, connection, database, damage):
    await store.lease.begin_change(50)
    head = (await store.read_head(None, {})).head
    await connection.execute(damage)
    with capture_logs() as logs:
        assert (await store.read_head(head, {})).head.lease == await store.lease.read() == ReadLease(0, 50, 1)
    assert [entry["event"] for entry in logs] == ["the read lease is not used"]
    assert store.is_lease_suspended
    with pytest.raises(FailedPrecondition, match="ringward repair datastore"):
        await store.lease.begin_change(60)

    repair = Repair(PostgresSettings(database))
    (table,) = (await repair.lacking_triggers())["the read lease"]
    assert table in damage
    assert await repair.add_triggers() == []
    assert await store.lease.read() == ReadLease(50, 50, 1)
    assert not store.is_lease_suspended
    with refused():
        await connection.execute(OLD_WRITE, "t1")


@pytest.mark.slow
async def test_the_migration_is_reverted_only_without_a_wait_and_a_running_store_survives_that(store, database):
    migrations = migrations_of(database)
    await store.lease.begin_change(50)
    change = await store.lease.begin_change(0)
    for target in (11, 4):
        with pytest.raises(StorageFailed, match="ringward lease set 0"):
            await migrations.down(target)
    await store.lease.finish_change(change)
    await migrations.down(11)
    await write_to(store, "t1", GRANT)
    assert await store.lease.read() == NO_LEASE
    with pytest.raises(FailedPrecondition, match="ringward migrate up"):
        await store.lease.begin_change(50)
    await migrations.up()
    await store.lease.begin_change(50)
    assert await store.lease.read() == ReadLease(50, 50, 1)


@pytest.mark.extended
async def test_the_documented_grants_suffice_to_change_the_lease_but_not_to_repair_the_fence(own_server):
    own_server.execute(f"CREATE ROLE app; {statements_with('GRANT USAGE')}")
    settings = PostgresSettings(own_server.uri() + ("&" if "?" in own_server.uri() else "?") + "role=app")
    store = await PostgresStorage.open(settings)
    try:
        await change_lease(store.lease, 5)
        await write_to(store, "t1", GRANT)
        own_server.execute("DROP TRIGGER lease_fence ON ringward.tenants")
        assert await Repair(settings).add_triggers() == ["ringward.tenants"]
        assert await change_lease(store.lease, 0) == ReadLease(0, 0, 2)
    finally:
        await store.close()


@pytest.mark.extended
async def test_a_restore_brings_the_lease_of_its_dump(store, connection, database, databases):
    run = databases.server.run
    older, newer = (databases.server.folder / f"lease-{name}.dump" for name in ("older", "newer"))
    await migrations_of(database).down(9)
    run("pg_dump", "--format=custom", "--file", older, database)
    await migrations_of(database).up()
    await store.lease.begin_change(50)
    await store.schemas.write("t1", "entity user {} // $1")
    await write_to(store, "t1", GRANT)
    run("pg_dump", "--format=custom", "--file", newer, database)

    for dump, expected in ((older, NO_LEASE), (newer, ReadLease(50, 50, 1))):
        run("pg_restore", "--clean", "--if-exists", "--single-transaction", "-d", database, dump)
        assert await store.lease.read() == expected

    # Rows alone arrive while the fence is in place.
    await connection.execute("DELETE FROM ringward.schemas; DELETE FROM ringward.transactions")
    run("pg_restore", "--data-only", "--table=schemas", "--table=transactions", "-d", database, newer)
    assert (await store.head("t1")).schema_version
    with refused():
        await connection.execute(OLD_WRITE, "t1")

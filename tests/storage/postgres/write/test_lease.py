"""The stored read lease: how it changes, and how heads return it."""

from __future__ import annotations

from functools import partial

import pytest

from ringward.model.errors import StorageFailed
from ringward.storage.base import Bundle, Changeset
from ringward.storage.lease import NO_LEASE, ReadLease, change_lease
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.storage.postgres.transactions import connection
from tests.support.documented_sql import statements_with
from tests.support.store_examples import tuples
from tests.support.writes import write_to

__all__ = ("connection",)

GRANT = [Changeset(tuples("doc:1#viewer@user:ann"))]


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


async def test_writes_and_resets_keep_the_lease(store, connection):
    await store.lease.begin_change(50)
    await store.tenants.create("t2", "")
    await store.schemas.write("t2", "entity user {}")
    await store.bundles.write("t2", [Bundle("b", (), ())])
    await store.tenants.delete("t2")
    await store.collect_garbage(0)
    for reset in (["TRUNCATE ringward.tuples"], [statements_with("(tenant) VALUES ('')")]):
        written = await write_to(store, "t1", GRANT)
        await connection.execute(*reset)
        assert not written.covers((await store.read_head(None, {})).head.horizon)
    assert await store.lease.read() == ReadLease(50, 50, 1)


@pytest.mark.slow
async def test_the_migration_is_reverted_only_without_a_wait(store, database):
    migrations = migrations_of(database)
    await store.lease.begin_change(50)
    change = await store.lease.begin_change(0)
    for target in (11, 4):
        with pytest.raises(StorageFailed, match="ringward lease set 0"):
            await migrations.down(target)
    await store.lease.finish_change(change)
    await migrations.down(11)
    await migrations.up()
    await store.lease.begin_change(50)
    assert await store.lease.read() == ReadLease(50, 50, 1)


@pytest.mark.extended
async def test_the_documented_grants_suffice_to_change_the_lease(own_server):
    own_server.execute(f"CREATE ROLE app; {statements_with('GRANT USAGE')}")
    settings = PostgresSettings(own_server.uri() + ("&" if "?" in own_server.uri() else "?") + "role=app")
    store = await PostgresStorage.open(settings)
    try:
        await change_lease(store.lease, 5)
        await write_to(store, "t1", GRANT)
        assert await change_lease(store.lease, 0) == ReadLease(0, 0, 2)
    finally:
        await store.close()


@pytest.mark.extended
async def test_a_restore_brings_the_lease_of_its_dump(store, database, databases):
    run = databases.server.run
    older, newer = (databases.server.folder / f"lease-{name}.dump" for name in ("older", "newer"))
    run("pg_dump", "--format=custom", "--file", older, database)
    await store.lease.begin_change(50)
    await store.schemas.write("t1", "entity user {}")
    await write_to(store, "t1", GRANT)
    run("pg_dump", "--format=custom", "--file", newer, database)

    for dump, expected in ((older, NO_LEASE), (newer, ReadLease(50, 50, 1))):
        run("pg_restore", "--clean", "--if-exists", "--single-transaction", "-d", database, dump)
        assert await store.lease.read() == expected

"""A server in recovery never counts as the writer, even if its ``transaction_read_only`` is off.

Stock PostgreSQL turns that setting on during recovery. So these tests use a primary whose ``pg_is_in_recovery()`` is
hidden by a function of their own. Like a replica that forwards writes, it would accept a write.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import StorageReadOnly, Unavailable
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import is_migrated, open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.pool.sessions import POOLED, Opener
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.lease import lease_without_store
from tests.support.postgres import postgres_server

_HIDE_RECOVERY = """
CREATE TABLE public.recovery AS SELECT true AS is_running;
CREATE FUNCTION public.pg_is_in_recovery() RETURNS boolean LANGUAGE sql AS 'TABLE public.recovery';
DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = public, pg_catalog', current_database()); END $$
"""
_PROMOTE = "UPDATE public.recovery SET is_running = false"
_DEMOTE = "UPDATE public.recovery SET is_running = true"


@pytest.fixture(autouse=True)
async def admin(database: str) -> AsyncIterator[asyncpg.Connection]:
    """A connection to the test's database, which claims to be in recovery."""
    connection = await asyncpg.connect(database)
    await connection.execute(_HIDE_RECOVERY)
    yield connection
    await connection.close()


async def test_it_is_a_standby_for_target_session_attrs(database: str) -> None:
    settings = PostgresSettings(database)
    connection = await Opener(f"{database}?target_session_attrs=standby", settings, POOLED).open()
    await connection.close()
    for wanted in ("primary", "read-write"):
        with pytest.raises(asyncpg.TargetServerAttributeNotMatched):
            await Opener(f"{database}?target_session_attrs={wanted}", settings, POOLED).open()


@pytest.mark.slow
async def test_a_later_host_is_chosen_as_the_writer(database: str) -> None:
    name = database.rpartition("/")[2]
    with postgres_server() as primary:
        primary.execute(f"CREATE DATABASE {name}")
        uri = database.replace(f"/{name}", f",127.0.0.1:{primary.port}/{name}")
        connection = await open_connection(PostgresSettings(uri))
        assert await connection.fetchval("SELECT inet_server_port()") == primary.port
        await connection.close()


async def test_the_store_neither_reads_heads_nor_writes_until_it_is_promoted(
    database: str, admin: asyncpg.Connection
) -> None:
    store = await PostgresStorage.open(PostgresSettings(database))
    try:
        for read in (store.ping, partial(store.head, "t1"), partial(store.read_head, None, {})):
            with pytest.raises(StorageReadOnly):
                await read()
        with pytest.raises(Unavailable, match="read-only"):
            await store.tenants.create("t2", "second")
        await admin.execute(_PROMOTE)
        await store.ping()
        await store.tenants.create("t2", "second")
    finally:
        await store.close()


async def test_a_pooler_that_turns_to_it_gets_no_head_read_and_no_write(
    database: str, admin: asyncpg.Connection
) -> None:
    await admin.execute(_PROMOTE)
    store = await PostgresStorage.open(PostgresSettings(database, is_behind_pooler=True))
    try:
        head = (await store.read_head(None, {})).head
        await admin.execute(_DEMOTE)
        with pytest.raises(Unavailable, match="read-only"):
            await store.tenants.create("t2", "second")
        with pytest.raises(StorageReadOnly):
            await store.read_head(head, {})
    finally:
        await store.close()


async def test_its_lease_is_neither_read_nor_changed(database: str) -> None:
    async with lease_without_store(PostgresSettings(database)) as lease:
        for use in (lease.read, partial(lease.begin_change, 100)):
            with pytest.raises(StorageReadOnly):
                await use()


async def test_it_is_not_migrated(database: str) -> None:
    settings = PostgresSettings(database)
    migrations = Migrations(partial(open_connection, settings))
    assert await migrations.up() == []
    with pytest.raises(Unavailable, match="read-only"):
        await migrations.down()
    assert await is_migrated(settings)


async def test_it_is_examined_but_not_repaired(database: str, admin: asyncpg.Connection) -> None:
    await admin.execute(
        "INSERT INTO ringward.deletions_of_tenants (id, tenant)"
        " VALUES ((pg_current_xact_id()::text::bigint + 5000)::text::xid8, 'gone')"
    )
    repair = Repair(PostgresSettings(database), retries=0)
    for change in (partial(repair.run, lambda _: None), repair.add_triggers):
        with pytest.raises(Unavailable, match="read-only"):
            await change()
    assert not await repair.begin_timeline()
    assert (await repair.examine()).is_behind

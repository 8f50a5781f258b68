"""A head read names the tenants that changed, however large the installation is and whoever wrote."""

from __future__ import annotations

import asyncio
from functools import partial
from math import inf

import pytest
from structlog.testing import capture_logs

from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.versions import MAX_WRITES_BETWEEN
from tests.storage.postgres.transactions import connection
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.writes import write_to

__all__ = ("connection",)

_WRITE_SCHEMAS = """
INSERT INTO ringward.schemas (tenant, version, text, created_at)
SELECT n, 'v', repeat('x', 1000), now() FROM generate_series(1, $1) AS n
"""
_WRITE_DATA = "INSERT INTO ringward.transactions (tenant) SELECT n FROM generate_series(1, $1) AS n"


async def follow(store):
    """Read a head, and return a function that returns the tenants that changed since its last call."""
    head = None

    async def changed():
        nonlocal head
        head, tenants, _, _ = await store.read_head(head, {})
        return None if tenants is None else set(tenants)

    await changed()
    return changed


@pytest.fixture
def migrations(database):
    return Migrations(partial(open_connection, PostgresSettings(database)), patience_s=NEVER_S)


async def test_a_schema_write_is_found_among_many_versions(store, connection):
    await connection.execute(_WRITE_SCHEMAS, 3000)
    changed = await follow(store)
    await store.schemas.write("t1", "")
    assert await changed() == {"t1"}


@pytest.mark.parametrize("statement", [_WRITE_SCHEMAS, _WRITE_DATA], ids=["schemas", "data"])
async def test_a_late_commit_names_all_its_tenants(store, connection, statement):
    async with connection.transaction(), connection.transaction():  # a savepoint has an id of its own
        await connection.execute(statement, 2)
        await write_to(store, "early", [])
        changed = await follow(store)
    assert await changed() == {"1", "2"}


@pytest.mark.parametrize("role", ["origin", "replica"])
async def test_schemas_that_sql_updates_or_copies_are_found(store, connection, role):
    await connection.execute(_WRITE_SCHEMAS, 2)
    await connection.execute(f"SET session_replication_role = {role}")
    changed = await follow(store)
    await connection.execute(
        "CREATE TEMPORARY TABLE copied AS SELECT * FROM ringward.schemas WHERE tenant = '2';"
        "UPDATE copied SET tenant = 'copy';"
        "INSERT INTO ringward.schemas OVERRIDING SYSTEM VALUE TABLE copied;"
        "UPDATE ringward.schemas SET sequence = DEFAULT WHERE tenant = '1'"
    )
    assert await changed() == {"1", "copy"}


@pytest.mark.parametrize(
    "reset", ["INSERT INTO ringward.transactions (tenant) VALUES ('')", "TRUNCATE ringward.schemas"]
)
async def test_a_reset_may_change_any_tenant(store, connection, reset):
    changed = await follow(store)
    await connection.execute(reset)
    assert await changed() is None
    await write_to(store, "t1", [])
    assert await changed() == {"t1"}


@pytest.mark.extended
async def test_any_tenant_may_have_changed_after_too_many_writes(store, connection):
    changed = await follow(store)
    await connection.execute("SET session_replication_role = replica")  # skips the history, which is slow
    await connection.execute(_WRITE_DATA, MAX_WRITES_BETWEEN + 1)
    assert await changed() is None


async def test_schemas_that_bypass_the_trigger_may_change_any_tenant(store, connection, database):
    """As with ``pg_restore --disable-triggers``, and a repair before the next read."""
    changed = await follow(store)
    await connection.execute("ALTER TABLE ringward.schemas DISABLE TRIGGER ALL")
    await connection.execute(_WRITE_SCHEMAS, 1)
    await connection.execute("ALTER TABLE ringward.schemas ENABLE TRIGGER ALL")
    assert await Repair(PostgresSettings(database)).add_triggers() == []
    assert await changed() is None
    await store.schemas.write("t1", "")
    assert await changed() == {"t1"}


async def test_without_the_trigger_heads_stay_exact_with_a_warning(store, connection, database):
    changed = await follow(store)
    await connection.execute("ALTER TABLE ringward.schemas DISABLE TRIGGER written_by")
    with capture_logs() as logs:
        for _ in range(2):
            version = await store.schemas.write("t1", "")
            assert await changed() is None
            assert (await store.head("t1")).schema_version == version
    assert sum("ringward repair datastore" in entry["event"] for entry in logs) == 1
    assert await Repair(PostgresSettings(database)).add_triggers() == []
    await changed()
    await store.schemas.write("t1", "")
    assert await changed() == {"t1"}


@pytest.mark.extended
async def test_writes_go_on_while_the_migration_waits_for_a_reader_of_schemas(pool, connection, migrations):
    """The reader is a dump, or a node that is about to write a schema."""
    await migrations.down(8)
    is_waiting = "SELECT count(*) FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))"
    async with asyncio.TaskGroup() as group, connection.transaction():
        await connection.execute("LOCK ringward.schemas IN ACCESS SHARE MODE")
        group.create_task(migrations.up())
        await eventually(partial(connection.fetchval, is_waiting))
        await pool.fetch(_WRITE_DATA, 1)
        await connection.execute(_WRITE_SCHEMAS, 1)


@pytest.mark.parametrize("synchronous_commit", ["on", "off"])
async def test_another_session_changes_no_tenant_if_commits_are_flushed(store, connection, synchronous_commit):
    """The server hides its recoveries, so each new session may be the first after a crash."""
    name = await connection.fetchval("SELECT current_database()")
    await connection.execute(f"ALTER DATABASE {name} SET synchronous_commit = {synchronous_commit}")
    store._pools.writer.replace_connections()
    store._heads._refusals = 1
    store._heads._by_session_until = inf
    await write_to(store, "quiet", [])
    await store.schemas.write("quiet", "")
    changed = await follow(store)
    store._pools.writer.replace_connections()
    await store.schemas.write("schema", "")
    await write_to(store, "data", [])
    assert await changed() == ({"schema", "data"} if synchronous_commit == "on" else None)

"""Row-level security could hide a ban, so it stops a node's start, and fails the calls of a running node."""

import re
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import StorageFailed
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import is_migrated, open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import TupleFilter
from tests.support.database_proxy import database_proxy
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import migrate, postgres_server, replica_of
from tests.support.programs import finished
from tests.support.store_examples import tuples, tuples_at
from tests.support.writes import delete_from, write_to

BAN = "shed:s1#barred@user:zoe"
HIDE_BANS = """
    ALTER TABLE ringward.tuples ENABLE ROW LEVEL SECURITY;
    CREATE POLICY no_bans ON ringward.tuples USING (relation <> 'barred')
"""
ON_ALL_TABLES = """DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'ringward' LOOP
        EXECUTE format('ALTER TABLE ringward.%I ENABLE ROW LEVEL SECURITY', name);
    END LOOP;
END $$"""
CREATE_ROLE = """
    CREATE ROLE {0} LOGIN;
    GRANT USAGE ON SCHEMA ringward TO {0};
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ringward TO {0};
    GRANT SELECT ON ALL SEQUENCES IN SCHEMA ringward TO {0}
"""


@pytest.fixture
async def stack():
    async with AsyncExitStack() as opened:
        yield opened


@pytest.fixture
async def admin(database, stack):
    connection = await asyncpg.connect(database)
    stack.callback(connection.terminate)
    return connection


@pytest.fixture
async def role(admin):
    """A role with the privileges that the guide lists, which all new sessions of the database take."""
    name = await admin.fetchval("SELECT current_database()")
    await admin.execute(f"{CREATE_ROLE.format(f'node_of_{name}')}; ALTER DATABASE {name} SET role = node_of_{name}")
    return f"node_of_{name}"


@pytest.fixture(params=["direct", "refusing proxy", pytest.param("pgbouncer", marks=pytest.mark.extended)])
async def settings(request, stack, databases, database, role):  # noqa: ARG001 - the role must exist first
    """The settings of a node with that role, by each way to the database."""
    if request.param == "pgbouncer":
        return PostgresSettings(stack.enter_context(pooled(databases.server)).uri(database.rpartition("/")[2]))
    if request.param == "direct":
        return PostgresSettings(database)
    proxy = await stack.enter_async_context(database_proxy(database))
    proxy.refuses_options = True
    return PostgresSettings(proxy.uri)


async def opened(stack, settings):
    store = await PostgresStorage.open(settings)
    stack.push_async_callback(store.close)
    return store


@pytest.mark.parametrize("start", [is_migrated, PostgresStorage.open])
async def test_the_start_fails_with_statements_that_mend_all_tables(stack, settings, admin, start):
    await admin.execute(ON_ALL_TABLES)
    with pytest.raises(StorageFailed, match="row-level security") as refused:
        await start(settings)
    await admin.execute(re.search("`(.*)`", str(refused.value))[1])
    assert not await admin.fetchval("SELECT bool_or(relrowsecurity) FROM pg_class")
    await opened(stack, settings)


@pytest.mark.slow
@pytest.mark.usefixtures("role")
async def test_a_node_does_not_start(database, admin, tmp_path):
    await admin.execute(HIDE_BANS)
    result = finished("serve", "--grpc-port=0", "--http-enabled=false", f"--database-uri={database}", home=tmp_path)
    assert result.returncode != 0
    assert "`ALTER TABLE ringward.tuples DISABLE ROW LEVEL SECURITY`" in " ".join(result.stderr.split())


@pytest.mark.parametrize("exemption", ["ALTER ROLE {} BYPASSRLS", "ALTER TABLE ringward.tuples OWNER TO {}"])
async def test_a_role_that_policies_do_not_apply_to_sees_all_rows(stack, settings, admin, role, exemption):
    await admin.execute(f"{HIDE_BANS}; {exemption.format(role)}")
    store = await opened(stack, settings)
    assert await tuples_at(store, await write_to(store, "t1", [Changeset(tuples(BAN))])) == [BAN]


async def test_policies_that_are_forced_on_the_owner_stop_the_start(database, admin, role):
    await admin.execute(f"{HIDE_BANS}; ALTER TABLE ringward.tuples OWNER TO {role}, FORCE ROW LEVEL SECURITY")
    with pytest.raises(StorageFailed, match=r"ALTER TABLE ringward\.tuples DISABLE"):
        await PostgresStorage.open(PostgresSettings(database))


async def test_a_migration_names_row_security_instead_of_a_missing_privilege(settings, admin):
    await admin.execute(ON_ALL_TABLES)
    with pytest.raises(StorageFailed, match="DISABLE ROW LEVEL SECURITY"):
        await Migrations(partial(open_connection, settings)).status()


@pytest.mark.parametrize("call", ["read", "head", "delete"])
async def test_the_calls_of_a_running_node_fail_until_it_is_turned_off(stack, settings, admin, call):
    store = await opened(stack, settings)
    written = await write_to(store, "t1", [Changeset(tuples(BAN))])
    run = {
        "read": partial(tuples_at, store, written),
        "head": partial(store.read_head, None, {"t1": written}),
        "delete": partial(delete_from, store, "t1", TupleFilter(entity_type="shed")),
    }[call]
    await tuples_at(store, written)  # so that the statement is prepared before
    await admin.execute(HIDE_BANS)
    with pytest.raises(StorageFailed, match="DISABLE ROW LEVEL SECURITY"):
        await run()
    await admin.execute("ALTER TABLE ringward.tuples DISABLE ROW LEVEL SECURITY")
    await run()


async def test_a_hidden_horizon_is_not_reported_as_lost(stack, settings, admin):
    store = await opened(stack, settings)
    await admin.execute(ON_ALL_TABLES)
    with pytest.raises(StorageFailed, match="DISABLE ROW LEVEL SECURITY"):
        await store.head("t1")


async def test_a_read_needs_no_transaction(stack, settings):
    store = await opened(stack, settings)

    async def begin_of(connection):
        return connection.begin

    assert not await store._pools.writer.read_in_transaction(begin_of)


@pytest.mark.slow
async def test_policies_for_the_role_of_the_replica_leave_reads_to_the_writer_and_stop_a_start(stack):
    primary = stack.enter_context(postgres_server())
    migrate(primary.uri())
    primary.execute(CREATE_ROLE.format("reader"))
    reader_uri = stack.enter_context(replica_of(primary)).uri().replace("postgres@", "reader@")
    settings = PostgresSettings(primary.uri(), reader_uri, reader_timeout_s=NEVER_S)
    store = await opened(stack, settings)
    primary.execute(HIDE_BANS)
    written = await write_to(store, "t1", [Changeset(tuples(BAN))])

    async def has_failed():
        assert await tuples_at(store, written) == [BAN]
        return store.replica.counts["failed"] > 0

    await eventually(has_failed)
    with pytest.raises(StorageFailed, match=r"role reader.*ALTER TABLE ringward\.tuples DISABLE"):
        await PostgresStorage.open(settings)
    await opened(stack, replace(settings, reader_uri=None))

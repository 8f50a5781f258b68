"""Row-level security could hide a ban, so it stops a node's start, and fails the calls of a running node."""

import re
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

import asyncpg
import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import StorageFailed
from ringward.model.periods import Period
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
from tests.support.store_reads import changes
from tests.support.writes import delete_from, write_to

BAN = "shed:s1#barred@user:zoe"
PUBLIC = Attribute.parse("shed:s1$public|boolean:true")
HIDE_BANS = """
    ALTER TABLE ringward.tuples ENABLE ROW LEVEL SECURITY;
    CREATE POLICY no_bans ON ringward.tuples USING (relation <> 'barred')
"""
ON_ALL_TABLES = """DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'ringward' LOOP
        EXECUTE format('ALTER TABLE ringward.%I ENABLE ROW LEVEL SECURITY', name);
    END LOOP;
END $$"""
FORCE = "ALTER TABLE ringward.{} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"
IS_GRANTED = "SELECT EXISTS (SELECT FROM ringward.tuples WHERE tenant = $1 AND relation = 'opener')"
GIVE_TO_OWNER = """DO $$ DECLARE object text; BEGIN
    CREATE ROLE {0};
    FOR object IN SELECT 'SCHEMA ringward'
        UNION ALL SELECT 'TABLE ' || oid::regclass FROM pg_class
            WHERE relnamespace = 'ringward'::regnamespace AND relkind IN ('r', 'v')
        UNION ALL SELECT 'FUNCTION ' || oid::regprocedure FROM pg_proc WHERE pronamespace = 'ringward'::regnamespace
    LOOP
        EXECUTE 'ALTER ' || object || ' OWNER TO {0}';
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


async def test_policies_that_are_forced_on_the_triggers_stop_the_start_of_an_exempt_role(stack, settings, admin, role):
    await admin.execute(f"ALTER ROLE {role} BYPASSRLS; {GIVE_TO_OWNER.format(f'owner_of_{role}')}")
    await admin.execute(f"{ON_ALL_TABLES}; ALTER TABLE ringward.decisions FORCE ROW LEVEL SECURITY")
    await opened(stack, settings)
    await admin.execute(FORCE.format("tuples"))
    with pytest.raises(StorageFailed, match=f"owner_of_{role}.*revocations") as refused:
        await PostgresStorage.open(settings)
    await admin.execute(re.search("`(.*)`", str(refused.value))[1])
    assert await admin.fetchval("SELECT relrowsecurity FROM pg_class WHERE oid = 'ringward.tuples'::regclass")
    await opened(stack, settings)

    await admin.execute(f"{FORCE.format('tuples')}; ALTER ROLE owner_of_{role} BYPASSRLS")
    store = await opened(stack, settings)
    await write_to(store, "t1", [Changeset(tuples(BAN))])
    await write_to(store, "t1", [Changeset(tuples_deleted=tuples(BAN))])
    assert await changes(store, "t1") == [f"-{BAN}", f"+{BAN}"]


async def succeeds(call):
    try:
        await call
    except StorageFailed as error:
        assert "row-level security" in str(error)  # noqa: PT017 - either outcome can be right
        return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize("applies_to", ["node", "triggers"])
async def test_no_grant_succeeds_while_a_revocation_fails(stack, settings, admin, role, applies_to):
    await admin.execute(GIVE_TO_OWNER.format(f"owner_of_{role}"))
    await admin.execute(f"ALTER ROLE {role if applies_to == 'triggers' else f'owner_of_{role}'} BYPASSRLS")
    store = await opened(stack, settings)
    outcomes = {}
    for (table,) in await admin.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'"):
        timed = tuples("shed:s2#opener@user:ann")
        timed_grant = Changeset(timed, periods=dict.fromkeys(timed, Period(None, 2**32)))
        await store.tenants.create(table, "")
        await write_to(store, table, [Changeset(tuples(BAN))])
        await admin.execute(FORCE.format(table))
        grants = [Changeset(tuples("shed:s3#opener@user:ann")), timed_grant, Changeset(attributes_written=[PUBLIC])]
        has_granted = any([await succeeds(write_to(store, table, [each])) for each in grants])
        assert has_granted == await admin.fetchval(IS_GRANTED, table)
        outcomes[table] = (
            has_granted,
            await succeeds(write_to(store, table, [Changeset(tuples_deleted=tuples(BAN))])),
            await succeeds(delete_from(store, table, TupleFilter(entity_type="shed"))),
            await succeeds(store.tenants.delete(table)),
        )
        await admin.execute(f"ALTER TABLE ringward.{table} DISABLE ROW LEVEL SECURITY")
    assert {table: each for table, each in outcomes.items() if each[0] and not all(each)} == {}
    assert outcomes["migrations"] == (True, True, True, True)
    # A revocation that names its row fails only if it needs the table.
    assert outcomes["history" if applies_to == "node" else "tenants"][1]


async def test_the_start_tests_the_owner_of_each_function_that_runs_as_its_owner(database, admin, role):
    await admin.execute(f"ALTER ROLE {role} BYPASSRLS; CREATE ROLE other_{role}; {HIDE_BANS}")
    functions = await admin.fetch("SELECT oid::regproc::text FROM pg_proc WHERE prosecdef")
    assert functions
    for (function,) in functions:
        await admin.execute(f"ALTER FUNCTION {function} OWNER TO other_{role}")
        with pytest.raises(StorageFailed, match=rf"other_{role}.*ringward\.tuples DISABLE"):
            await is_migrated(PostgresSettings(database))
        await admin.execute(f"ALTER FUNCTION {function} OWNER TO postgres")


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

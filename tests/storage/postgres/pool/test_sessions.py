"""Sessions work whatever defaults a role or a database has, also where start-up options don't arrive."""

import asyncio
from contextlib import AsyncExitStack, closing
from datetime import UTC, datetime
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import OutcomeUnknown
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.pool import stalled
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from ringward.tools.transfer.reconcile.database import open_database
from tests.support.database_proxy import database_proxy
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import migrate, postgres_server, replica_of
from tests.support.store_examples import tuples, tuples_at
from tests.support.writes import write_to

ANN = "doc:1#viewer@user:ann"
GRANT = [Changeset(tuples(ANN))]
WARN_AT_COMMIT = """
CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    RAISE WARNING 'database must be vacuumed within 39999999 transactions'; RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER warning AFTER INSERT ON ringward.transactions INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION warn()
"""


@pytest.fixture
async def stack():
    async with AsyncExitStack() as opened:
        yield opened


@pytest.fixture(params=["direct", "refusing proxy", pytest.param("pgbouncer", marks=pytest.mark.extended)])
def route(request, stack):
    """Returns the URI by which a node reaches a database."""

    async def uri_of(server, name="postgres"):
        if request.param == "pgbouncer":
            return stack.enter_context(pooled(server, connections=5)).uri(name)
        if request.param == "direct":
            return server.uri(name)
        proxy = await stack.enter_async_context(database_proxy(server.uri(name)))
        proxy.refuses_options = True
        return proxy.uri

    return uri_of


@pytest.fixture
async def admin(database, stack):
    """A session from before the defaults were changed."""
    return await connected(stack, database)


@pytest.fixture
def with_defaults(database, databases, admin, route):
    """Sets defaults for the database, and returns the settings of a node."""

    async def settings_with(**defaults):
        name = database.rpartition("/")[2]
        for setting, value in defaults.items():
            await admin.execute(f"ALTER DATABASE {name} SET {setting} = '{value}'")
        return PostgresSettings(await route(databases.server, name))

    return settings_with


async def connected(stack, uri):
    connection = await asyncpg.connect(uri)
    stack.callback(connection.terminate)
    return connection


async def opened(stack, settings):
    store = await PostgresStorage.open(settings)
    stack.push_async_callback(store.close)
    return store


async def test_another_warning_leaves_a_commit_a_success(stack, with_defaults, admin):
    await admin.execute(WARN_AT_COMMIT)
    store = await opened(stack, await with_defaults())
    await write_to(store, "t1", [])  # an open transaction; the next write is a lone call
    assert await tuples_at(store, await write_to(store, "t1", GRANT)) == [ANN]


@pytest.mark.slow
async def test_an_unconfirmed_commit_is_no_success_where_warnings_are_hidden_and_translated(stack, route):
    settings = {"synchronous_standby_names": "away", "client_min_messages": "error", "lc_messages": "C.UTF-8"}
    server = stack.enter_context(postgres_server(environment=("LANGUAGE=de",), **settings))
    migrate(server.uri())
    server.execute(WARN_AT_COMMIT)
    server.execute("ALTER ROLE postgres SET synchronous_commit = on")
    store = await opened(stack, PostgresSettings(await route(server), statement_timeout_s=NEVER_S))
    admin = await connected(stack, server.uri())
    writing = asyncio.create_task(write_to(store, "t1", GRANT))
    cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    await eventually(partial(admin.fetchval, cancel))
    with pytest.raises(OutcomeUnknown, match="without its standby"):
        await writing


@pytest.mark.slow
@pytest.mark.parametrize("default", ["role", "lock_timeout"])
async def test_a_stalled_lock_holder_is_ended(stack, with_defaults, admin, monkeypatch, default):
    monkeypatch.setattr(stalled, "STALLED_S", 0.05)
    monkeypatch.setattr(stalled, "_PAUSE_S", 0.05)
    role = await admin.fetchval("SELECT 'owners_of_' || current_database()")
    await admin.execute(
        f"CREATE ROLE {role}; GRANT ALL ON SCHEMA ringward TO {role};"
        f"GRANT ALL ON ALL TABLES IN SCHEMA ringward TO {role}; GRANT ALL ON ALL SEQUENCES IN SCHEMA ringward TO {role}"
    )
    store = await opened(stack, await with_defaults(**{default: role if default == "role" else "1ms"}))
    await admin.execute("BEGIN; " + lock_statement(locks_on_tenant("t1")))
    assert await tuples_at(store, await write_to(store, "t1", GRANT)) == [ANN]


@pytest.mark.slow
async def test_a_replica_answers_where_transactions_are_serializable(stack, route):
    primary = stack.enter_context(postgres_server())
    migrate(primary.uri())
    primary.execute("ALTER ROLE postgres SET default_transaction_isolation = serializable")
    replica = stack.enter_context(replica_of(primary))
    store = await opened(stack, PostgresSettings(primary.uri(), await route(replica), reader_timeout_s=NEVER_S))
    written = await write_to(store, "t1", GRANT)

    async def has_answered():
        assert await tuples_at(store, written) == [ANN]
        assert not store.replica.counts["failed"]
        return store.replica.counts["answered"] > 0

    await eventually(has_answered)


@pytest.mark.extended
async def test_a_repair_outlasts_the_statement_timeout(stack, route):
    server = stack.enter_context(postgres_server())
    migrate(server.uri())
    server.execute("INSERT INTO ringward.transactions (tenant, id) VALUES ('t1', '1000000')")
    server.execute("ALTER ROLE postgres SET statement_timeout = '600ms'")
    repair = Repair(PostgresSettings(await route(server)), batch_size=10**6, retries=0)
    assert not (await repair.run(lambda _: None)).is_behind


async def test_the_time_of_a_head_is_not_rounded(stack, with_defaults, admin):
    """It decides whether a relationship has ended."""
    store = await opened(stack, await with_defaults(extra_float_digits=-15))
    now = partial(admin.fetchval, "SELECT date_part('epoch', clock_timestamp())")
    assert await now() <= (await store.read_head(None, {})).time <= await now()


async def test_a_day_of_retention_has_24_hours_when_daylight_saving_time_begins(stack, with_defaults, admin):
    began = datetime.fromtimestamp(datetime.now(UTC).timestamp() - 2 * 86_400, UTC).timetuple().tm_yday - 1
    store = await opened(stack, await with_defaults(timezone=f"AAA0BBB,{began},{(began + 100) % 365}"))
    written = await write_to(store, "t1", GRANT)
    await write_to(store, "t1", [Changeset(tuples_deleted=tuples(ANN))])
    await store.collect_garbage(NEVER_S)
    await admin.execute("UPDATE ringward.moments SET seen_at = now() - interval '119.5 hours'")
    await admin.execute("UPDATE ringward.history SET changed_at = changed_at - interval '119.5 hours'")
    await store.collect_garbage(120 * 3600)
    assert await tuples_at(store, written) == [ANN]
    assert await store.history.remove(120 * 3600) == 0


@pytest.mark.slow
async def test_other_defaults_change_nothing(stack, with_defaults):
    settings = await with_defaults(
        search_path="",
        datestyle="German",
        intervalstyle="sql_standard",
        client_encoding="LATIN1",
        standard_conforming_strings="off",
        bytea_output="escape",
        transform_null_equals="on",
        quote_all_identifiers="on",
        row_security="off",
        default_transaction_isolation="serializable",
        default_transaction_deferrable="on",
    )
    migrations = Migrations(partial(open_connection, settings))
    await migrations.reset()
    await migrations.up()
    store = await opened(stack, settings)
    before = (await store.head("t1")).snapshot
    assert await tuples_at(store, await write_to(store, "t1", GRANT)) == [ANN]
    version = await store.schemas.write("t1", "// 字 \\")
    assert "// 字 \\" in (await store.schemas.read("t1", version)).text
    assert len(await store.feed.commits_since("t1", before, 10)) == 1
    await store.collect_garbage(0)


async def test_numbers_of_an_application_are_not_rounded(with_defaults):
    def read(uri, sql):
        with closing(open_database(uri)) as application, application.snapshot():
            application.columns(sql)
            return list(application.rows(sql, {}))

    settings = await with_defaults(extra_float_digits=-15)
    assert await asyncio.to_thread(read, settings.writer_uri, "SELECT 1.25::float8 AS n") == [("1.25",)]

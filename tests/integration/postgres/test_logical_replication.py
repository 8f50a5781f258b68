"""Moving to a server that logical replication has filled."""

import asyncio
from contextlib import asynccontextmanager

import asyncpg
import pytest

from ringward.model.errors import StorageFailed
from ringward.model.periods import Period
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.documented_sql import statements_with
from tests.support.eventually import eventually
from tests.support.pipeline import Pipeline, write
from tests.support.postgres import migrate, postgres_server
from tests.support.programs import finished
from tests.support.store_examples import tuples
from tests.support.store_reads import entries
from tests.support.writes import write_to

OPEN = "entity user {} entity doc { relation viewer @user relation banned @user permission view = viewer }"
WITH_BANS = OPEN.replace("= viewer", "= viewer not banned")
ANN, BEN = "doc:1#viewer@user:ann", "doc:1#viewer@user:ben"
RESET = statements_with("(tenant) VALUES ('')")
TIMED = Changeset(tuples(BEN), periods=dict.fromkeys(tuples(BEN), Period(None, 4_000_000_000)))


@asynccontextmanager
async def opened(uri):
    store = await PostgresStorage.open(PostgresSettings(uri))
    try:
        yield store
    finally:
        await store.close()


async def run(uri, statement):
    connection = await asyncpg.connect(uri)
    try:
        return await connection.fetchval(statement)
    finally:
        await connection.close()


async def until_copied(blue, green):
    tables = [f"ringward.{name}" for name in ("transactions", "tuples", "schedule", "moments", "history", "horizon")]
    tables.append("(SELECT sequence, tenant, version, text, created_at FROM ringward.schemas)")  # written_by differs
    state = "SELECT " + " || ".join(f"ARRAY(SELECT x::text FROM {table} x ORDER BY 1)" for table in tables)

    async def is_equal():
        return await run(green.uri(), state) == await run(blue.uri(), state)

    await eventually(is_equal)


@pytest.mark.extended
async def test_a_switch_keeps_times_and_takes_new_schemas_and_writes(tmp_path):
    def repair(*options):
        result = finished("repair", "datastore", f"--database-uri={green.uri()}", *options, home=tmp_path)
        assert result.returncode == 0, result.stderr
        return " ".join((result.stdout + result.stderr).split())

    with postgres_server(wal_level="logical") as blue, postgres_server(wal_retrieve_retry_interval="50ms") as green:
        await asyncio.to_thread(migrate, blue.uri())
        shape = blue.folder / "shape.sql"
        blue.run("pg_dump", "--schema-only", "--schema=ringward", "--file", shape, blue.uri())
        green.run("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", green.uri(), "-f", shape)
        blue.execute(RESET)  # arrives with the first copy
        blue.execute("CREATE PUBLICATION moving FOR ALL TABLES")
        green.execute(f"CREATE SUBSCRIPTION moving CONNECTION '{blue.uri()}' PUBLICATION moving")
        async with opened(blue.uri()) as store:
            await store.lease.begin_change(1)
            for _ in range(3):
                await store.schemas.write("t1", OPEN)
            await until_copied(blue, green)
            await store.schemas.write("t1", OPEN)  # arrives after the first copy
            blue.execute("TRUNCATE ringward.tuples")  # the subscriber must not record a reset of its own
            blue.execute(f"SET session_replication_role = replica; {RESET}")
            await write(store, ANN, "doc:1#banned@user:ann")
            await write(store, "doc:2#viewer@user:ann")
            await write_to(store, "t1", [Changeset(tuples_deleted=tuples("doc:2#viewer@user:ann"))])  # moves an entry
            await write_to(store, "t1", [TIMED])
            await store.collect_garbage(0)
            history = await entries(store, "t1")
        await until_copied(blue, green)
        assert "the subscription moving still brings rows" in repair("--dry-run")
        green.execute("DROP SUBSCRIPTION moving")
        assert "repaired the sequences: history, moments, schedule, schemas, tuples" in repair()
        assert "nothing to repair" in repair()
        async with opened(green.uri()) as store:
            assert await entries(store, "t1") == history
            node = Pipeline(store)
            assert await node.can("ann", "ben", "cy") == [True, True, False]
            await store.schemas.write("t1", WITH_BANS)
            await write(store, "doc:1#viewer@user:cy")
            assert await node.can("ann", "ben", "cy") == [False, True, True]


@pytest.mark.parametrize(("table", "column"), [("schemas", "sequence"), ("tuples", "id")])
async def test_a_sequence_that_is_behind_stops_the_start_and_the_write(database, table, column):
    refused = pytest.raises(StorageFailed, match=f"ringward.{table} is behind .* `ringward repair datastore`")
    async with opened(database) as store:
        version = await store.schemas.write("t1", OPEN)
        await write(store, ANN)
        await run(database, f"ALTER TABLE ringward.{table} ALTER {column} RESTART")
        with refused:
            await PostgresStorage.open(PostgresSettings(database))
        with refused:
            await (store.schemas.write("t1", WITH_BANS) if table == "schemas" else write(store, BEN))
        assert (await store.head("t1")).schema_version == version

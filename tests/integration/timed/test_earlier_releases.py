"""Stores with timed relationships move between releases that know times, and shut out the older ones."""

from functools import partial
from sqlite3 import connect

import grpc
import pytest

from ringward.model.errors import StorageFailed
from ringward.proto.ringward.v1.insight_pb2 import HistoryRequest
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import TupleFilter
from ringward.storage.sqlite import SqliteStorage
from tests.integration.timed.grants import ANN, BAN, BEN, SCHEMA, apply, grant, timed
from tests.support.patience import PATIENCE_S
from tests.support.pipeline import Pipeline
from tests.support.programs import RINGWARD, started
from tests.support.releases import node_running, program_of
from tests.support.writes import delete_from

VIEW = "doc:1#view@user:ann"


@pytest.fixture(scope="module")
def previous():
    return program_of("0.1.0-2")


def refusal(release, home, engine, uri):
    """Return what a release prints when it does not start."""
    options = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1")
    with started(
        "serve", *options, f"--database-engine={engine}", f"--database-uri={uri}", home=home, code=release
    ) as process:
        output = process.communicate(timeout=PATIENCE_S)
        assert process.returncode
        return " ".join("".join(filter(None, output)).split())


async def ensure_shut_out(old, store):
    version = await old.write_schema(SCHEMA)
    await old.write(ANN)
    for _ in range(200):  # enough for its shortcuts around the head read
        assert await old.can(VIEW)
    token = await grant(store, BAN, start=10)
    for call in (
        partial(old.can, VIEW),
        partial(old.can, VIEW, snap_token=token),
        partial(old.can, VIEW, snap_token=token, schema_version=version),
        partial(old.write, BAN, schema_version=version),
    ):
        with pytest.raises(grpc.aio.AioRpcError):
            await call()


@pytest.mark.extended
async def test_postgres_shuts_out_the_previous_release_until_the_times_are_gone(previous, tmp_path, database):
    settings = PostgresSettings(database)
    migrations = Migrations(partial(open_connection, settings))
    store = await PostgresStorage.open(settings)
    async with node_running(previous, tmp_path, "postgres", database) as old:
        await ensure_shut_out(old, store)
        assert "the database is at migration 5" in refusal(previous, tmp_path, "postgres", database)
        assert not await migrations.up()
        await store.collect_garbage(0)
        with pytest.raises(StorageFailed, match="1 in tenant 't1'"):
            await migrations.down(4)
        await delete_from(store, "t1", TupleFilter(relation="banned"))
        await store.close()
        await migrations.down(4)
    async with node_running(previous, tmp_path, "postgres", database) as old:
        await old.write(BEN)
        assert await old.can(VIEW)


@pytest.mark.extended
async def test_postgres_shuts_out_a_running_node_of_the_first_release(tmp_path, databases):
    name = databases.new()
    databases.server.execute("DROP SCHEMA ringward CASCADE", name)
    settings = PostgresSettings(databases.server.uri(name))
    async with node_running(program_of("0.1.0-1"), tmp_path, "postgres", settings.writer_uri) as old:
        await Migrations(partial(open_connection, settings)).up()
        store = await PostgresStorage.open(settings)
        await ensure_shut_out(old, store)
        await store.close()
    databases.remove(name)


async def contents(node, token=""):
    """Return the relationships with their times, and the history."""
    rows = await node.call("Relationships.Read", ReadRelationshipsRequest(tenant_id="t1", snap_token=token))
    history = await node.call("Insight.History", HistoryRequest(tenant_id="t1"))
    return list(rows.relationships), list(history.entries)


@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
@pytest.mark.slow
async def test_times_and_history_survive_an_upgrade_and_a_rollback(engine, tmp_path, databases, database):
    databases.server.execute("DROP SCHEMA ringward CASCADE", database.rpartition("/")[2])
    place = (tmp_path, engine, database if engine == "postgres" else tmp_path / "store.db")
    async with node_running(program_of("0.1.0-3"), *place) as old:
        await old.write_schema(SCHEMA)
        token = await apply(old, timed(ANN, end=10), timed(BAN, start=5))
        rows, history = await contents(old)
    assert {(row.pending, row.HasField("ends_at")) for row in rows} == {(False, True), (True, False)}
    assert {ANN, BAN} <= {entry.item for entry in history}

    async with node_running(RINGWARD, *place) as new:
        assert await contents(new) == await contents(new, token) == (rows, history)
        assert await new.can(VIEW)
        token = await apply(new, timed(BAN, end=5), timed(BEN, end=10))
        upgraded = await contents(new)

    async with node_running(program_of("0.1.0-3"), *place) as old:
        assert await contents(old, token) == upgraded
        assert not await old.can(VIEW)


@pytest.mark.extended
async def test_the_release_that_knows_times_runs_on_the_newer_tables(tmp_path, database):
    async with node_running(program_of("0.1.0-3"), tmp_path, "postgres", database) as old:
        await old.write_schema(SCHEMA)
        await apply(old, timed(ANN, end=10))
    store = await PostgresStorage.open(PostgresSettings(database))
    assert await Pipeline(store).can("ann") == [True]
    await grant(store, BAN, end=10)
    await store.close()
    async with node_running(program_of("0.1.0-3"), tmp_path, "postgres", database) as old:
        assert not await old.can(VIEW)


@pytest.mark.extended
async def test_a_sqlite_file_shuts_out_the_previous_release(previous, tmp_path):
    path = tmp_path / "store.db"
    store = await SqliteStorage.open(path)
    await store.schemas.write("t1", SCHEMA)
    await grant(store, ANN, end=10)
    await store.close()
    assert "has layout version 2" in refusal(previous, tmp_path, "sqlite", path)
    store = await SqliteStorage.open(path)
    await grant(store, ANN)
    await store.close()
    connection = connect(path)
    connection.execute("PRAGMA user_version = 1")  # the documented way back
    connection.close()
    async with node_running(previous, tmp_path, "sqlite", path) as old:
        assert await old.can(VIEW)

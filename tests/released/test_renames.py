"""While a rename is live, earlier releases cannot write to its tenant; afterwards they run on the same data."""

import sqlite3
from contextlib import closing
from functools import partial

import grpc
import pytest

from ringward.model.errors import FailedPrecondition, StorageFailed
from ringward.node_access.connection import NodeAccess, connected
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from ringward.transfer.backup.catalog import write_version
from tests.support.client import TENANT
from tests.support.extended import if_extended, if_slow
from tests.support.filled_nodes import command, rows_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import started
from tests.support.releases import node_running, program_of
from tests.support.renamed_schemas import LIVE, NEW, OLD
from tests.support.running_node import running_node
from tests.support.store_examples import tuples
from tests.support.writes import write_to

ROWS = tuples("doc:1#viewer@user:ann", "doc:1#viewer@user:eve", "doc:1#blocked@user:eve")
ANN, EVE = (f"doc:1#view@user:{name}" for name in ("ann", "eve"))


@pytest.fixture
async def store(database):
    opened = await PostgresStorage.open(PostgresSettings(database))
    yield opened
    await opened.close()


def write_schema(store, text):
    return store.schemas.write(TENANT, text, names=compile_schema(text))


@pytest.mark.parametrize("release", [*if_slow("0.8.0"), *if_extended("0.1.0-3", "0.3.0", "0.6.0", "0.7.0")])
async def test_an_old_node_writes_again_once_the_rename_has_ended(store, database, tmp_path, release):
    first = await write_schema(store, OLD)
    await write_to(store, TENANT, [Changeset(ROWS)])
    async with node_running(program_of(release), tmp_path, "postgres", database) as old:
        await write_schema(store, LIVE)
        unban = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter={"relation": "blocked"}, attribute_filter={})
        for write in (
            old.write("doc:1#blocked@user:ann", schema_version=first),
            old.call("Data.Delete", unban),
            old.write_schema(NEW),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as refusal:
                await write
            assert refusal.value.code() == grpc.StatusCode.INTERNAL
        # It can't read the clause, so it answers only under the old version.
        with pytest.raises(grpc.aio.AioRpcError):
            await old.can(EVE)
        assert [await old.can(each, schema_version=first) for each in (ANN, EVE)] == [True, False]
        await old.write_schema(OLD, tenant="other")
        await old.write("doc:1#blocked@user:ann", tenant="other")

        await write_schema(store, NEW)
        assert [await old.can(each) for each in (ANN, EVE)] == [True, False]
        await old.write("doc:1#banned@user:ann")
        assert not await old.can(ANN)


@pytest.mark.slow
async def test_0_8_opens_the_file_again_once_the_rename_has_ended(tmp_path):
    path = tmp_path / "data.db"

    async def write_versions(*texts):
        store = await SqliteStorage.open(path)
        for text in texts:
            await write_schema(store, text)
            if text == OLD:
                await write_to(store, TENANT, [Changeset(ROWS)])
        await store.close()

    await write_versions(OLD, LIVE)
    arguments = ("serve", "--server-host=127.0.0.1", "--grpc-port=0", "--http-port=0", f"--database-uri={path}")
    with started(*arguments, "--database-engine=sqlite", home=tmp_path, code=program_of("0.8.0")) as command:
        _, errors = command.communicate(timeout=PATIENCE_S)
    assert command.returncode
    assert "start a newer Ringward" in " ".join(errors.split())

    await write_versions(NEW)
    async with node_running(program_of("0.8.0"), tmp_path, "sqlite", str(path)) as old:
        assert [await old.can(each) for each in (ANN, EVE)] == [True, False]
        await old.write_schema(NEW)
        await old.write("doc:1#banned@user:ann")
        assert not await old.can(ANN)


async def test_the_migration_is_not_reverted_during_a_rename(store, database):
    await write_schema(store, LIVE)
    migrations = Migrations(partial(open_connection, PostgresSettings(database)))
    with pytest.raises(StorageFailed, match="a rename is not finished in the tenants 't1'"):
        await migrations.down(13)
    await write_schema(store, NEW)
    assert [step.number for step in await migrations.down(13)] == [14]


async def test_no_rename_begins_without_the_fence_until_a_repair_adds_it(store, database):
    await store._pools.writer.fetch("ALTER TABLE ringward.transactions DISABLE TRIGGER rename_fence")
    with pytest.raises(FailedPrecondition, match="ringward repair datastore"):
        await write_schema(store, LIVE)
    assert not await Repair(PostgresSettings(database)).add_triggers()
    assert (await write_schema(store, LIVE)) == (await store.head(TENANT)).schema_version


@pytest.mark.slow
def test_a_repair_of_0_8_deletes_strays_and_no_twin(tmp_path):
    with closing(sqlite3.connect(tmp_path / "app.db")) as application:
        application.execute("CREATE TABLE unused (id)")
    with running_node(home=tmp_path) as addresses, connected(NodeAccess(addresses.grpc)) as node:
        write_version(node, LIVE)
        command(node, "data", "write", "doc:1#blocked@team:x#member")
        wanted = rows_of(node)
        command(node, "data", "write", "doc:1#blocked@team:y#member")
        query = (
            "--query",
            "SELECT 1 AS id, 'x' AS team",
            "--row",
            "doc:{id}#blocked@team:{team}#member",
            "--settle",
            "0",
        )
        repair = ("reconcile", str(tmp_path / "app.db"), *query, "--repair", "--allow-mass-deletion")
        with started(*repair, f"--address={addresses.grpc}", home=tmp_path, code=program_of("0.8.0")) as old:
            output = " ".join(part or "" for part in old.communicate(timeout=PATIENCE_S))
        assert rows_of(node) == wanted, output
        assert old.returncode == 1
        assert "this client does not know renames" in " ".join(output.split())

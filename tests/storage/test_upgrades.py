"""Databases of the builds without a history open whole.

Later releases are in ``tests/released/test_stored.py``.
"""

from __future__ import annotations

from functools import partial

import pytest

from ringward.model.history import Author
from ringward.model.snapshot import decode_snap_token
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from tests.support.extended import if_slow
from tests.support.releases import node_running, program_of
from tests.support.store_examples import attributes_at, head_of, tuples, tuples_at
from tests.support.store_reads import changes, entries
from tests.support.writes import write_to

SCHEMA = "entity user {} entity doc { relation viewer @user  attribute public boolean }"
OLD, NEW = (f"doc:{name}#viewer@user:ann" for name in ("old", "new"))
PUBLIC = "doc:old$public|boolean:true"
ANN = Author("ann", "request", "reason")


@pytest.fixture(scope="module", params=[*if_slow("0.1.0-1"), "0.1.0-2"])
def release(request):
    return program_of(request.param)


async def fill(old):
    await old.write_schema(SCHEMA)
    await old.call("Bundle.Write", pb.BundleWriteRequest(tenant_id="t1", bundles=[base.DataBundle(name="kept")]))
    return await old.write(OLD, attributes=[PUBLIC])


async def verify_and_write(store, token):
    snapshot = decode_snap_token(token)
    assert (await tuples_at(store, snapshot), await attributes_at(store, snapshot)) == ([OLD], [PUBLIC])
    assert await store.bundles.read("t1", "kept")
    assert (await store.head("t1")).schema_version
    assert await changes(store, "t1") == []
    await write_to(store, "t1", [Changeset(tuples(NEW))], author=ANN)
    assert await tuples_at(store, await head_of(store)) == [OLD, NEW]
    assert await changes(store, "t1") == [f"+{NEW}"]
    assert [entry.author for entry in await entries(store, "t1")] == [ANN]


@pytest.mark.slow
async def test_a_sqlite_file_is_upgraded(release, tmp_path):
    path = tmp_path / "store.db"
    async with node_running(release, tmp_path, "sqlite", path) as old:
        token = await fill(old)
    store = await SqliteStorage.open(path)
    await verify_and_write(store, token)
    await store.close()


@pytest.mark.slow
async def test_postgres_is_upgraded(release, tmp_path, databases):
    name = databases.new()
    databases.server.execute("DROP SCHEMA ringward CASCADE", name)
    settings = PostgresSettings(databases.server.uri(name))
    async with node_running(release, tmp_path, "postgres", settings.writer_uri) as old:
        token = await fill(old)
    assert await Migrations(partial(open_connection, settings)).up()
    store = await PostgresStorage.open(settings)
    await verify_and_write(store, token)
    await store.close()
    databases.remove(name)

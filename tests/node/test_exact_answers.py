"""What a node has in memory never changes the answers that its clients get."""

from dataclasses import replace
from unittest.mock import AsyncMock

import grpc
import pytest

from ringward.model.current_call import StalenessBound
from ringward.model.errors import Unavailable
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.sqlite.versions import SqliteVersionReader
from tests.node.clients import SCHEMA, client_of
from tests.support.client import TENANT, check_request

RECURSIVE = """
entity user {}
entity f {
    relation parent @f
    relation r @user
    relation q @user
    permission view = parent.see or r or (parent.view and q)
    permission see = view
}
"""


@pytest.fixture
def on_postgres(in_memory, database):
    postgres = DatabaseSettings(engine=DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))
    return replace(in_memory, database=postgres)


@pytest.mark.slow
async def test_a_tenant_that_is_created_again_answers_by_its_new_schema(on_postgres):
    async with client_of(on_postgres) as client:
        for user in ("ann", "bob", "cem"):
            await client.call("Tenancy.Create", pb.TenantCreateRequest(id="again", name="again"))
            await client.write_schema(SCHEMA, "again")
            await client.write(f"doc:1#viewer@user:{user}", tenant="again")
            assert await client.can(f"doc:1#view@user:{user}", tenant="again")
            assert await client.can("doc:1#view@user:ann", tenant="again") is (user == "ann")
            await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id="again"))


@pytest.mark.slow
async def test_a_result_at_the_end_of_the_depth_does_not_depend_on_the_cache(on_postgres):
    async def result(folder, depth):
        try:
            return await client.can(f"f:{folder}#view@user:a", depth=depth)
        except grpc.aio.AioRpcError as error:
            return error.details()

    async with client_of(on_postgres) as client:
        await client.write_schema(RECURSIVE)
        await client.write("f:0#r@user:a", "f:1#parent@f:0", "f:2#parent@f:1")
        for folder in range(3):
            assert [await result(2, 3) for _ in range(2)] == [True, True]
            assert await result(folder, 20) is True


async def test_an_acknowledged_revocation_holds_in_an_outage(in_memory, monkeypatch):
    async with client_of(replace(in_memory, staleness=StalenessBound(0.0, 60.0))) as client:
        await client.write_schema(SCHEMA)
        await client.write("doc:1#viewer@user:ann")
        assert await client.can("doc:1#view@user:ann")
        viewers = base.TupleFilter(entity=base.EntityFilter(type="doc", ids=["1"]))
        revocation = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=viewers, attribute_filter={})
        await client.call("Data.Delete", revocation)
        monkeypatch.setattr(SqliteVersionReader, "_try_head", AsyncMock(side_effect=Unavailable("no writer")))
        answer = await client.answer("Permission.Check", check_request("doc:1#view@user:ann"))
        assert answer.age_s is not None
        assert answer.message.can == base.CHECK_RESULT_DENIED

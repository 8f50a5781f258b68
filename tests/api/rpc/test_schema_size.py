"""``service.schema.max_size`` limits the texts that requests bring, and never the stored ones."""

from contextlib import asynccontextmanager
from dataclasses import replace

import grpc
import pytest

from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2, insight_pb2, inspect_pb2
from tests.support.client import Client, explanation

SMALL = "entity user {}\nentity doc {\n  relation owner @user\n}\n"
LARGE = SMALL + "// " + "é" * 2**18
REQUESTS = {
    "base.v1.Schema/Write": pb.SchemaWriteRequest(tenant_id="t1", schema=LARGE),
    "base.v1.Schema/PartialWrite": pb.SchemaPartialWriteRequest(
        tenant_id="t1", metadata={}, partials={"doc": {"write": [f"relation {'a' * 2**19} @user"]}}
    ),
    "ringward.v1.Inspect/ValidateSchema": inspect_pb2.ValidateSchemaRequest(tenant_id="t1", schema=LARGE),
    "ringward.v1.Insight/CompareSchema": insight_pb2.CompareSchemaRequest(tenant_id="t1", schema=LARGE),
    "ringward.v1.Insight/Replay": insight_pb2.ReplayRequest(
        tenant_id="t1", schema=LARGE, decisions=[{"entity": "doc:1", "permission": "owner", "subject": "user:ann"}]
    ),
    "ringward.v1.Backup/WriteSchemas": backup_pb2.BackupWriteSchemasRequest(
        tenant_id="t1", versions=[{"version": "v1", "schema": LARGE, "created_at": {"seconds": 1}}]
    ),
}


@asynccontextmanager
async def channel_to(settings):
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield channel


async def send(channel, method):
    await Client(channel).write_schema(SMALL)
    return [each async for each in channel.unary_stream(f"/{method}")(REQUESTS[method].SerializeToString())]


@pytest.mark.parametrize("method", REQUESTS)
async def test_the_refusal_names_the_setting(channel, method):
    with pytest.raises(grpc.aio.AioRpcError) as refused:
        await send(channel, method)
    assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert "at most 524288 are accepted; service.schema.max_size" in explanation(refused.value)


@pytest.mark.parametrize("method", REQUESTS)
async def test_the_setting_raises_the_limit(node_settings, method):
    async with channel_to(replace(node_settings, max_schema_bytes=2**20)) as channel:
        assert await send(channel, method)


async def test_a_stored_schema_opens_without_the_setting(node_settings, tmp_path):
    settings = replace(node_settings, database=DatabaseSettings(DatabaseEngine.SQLITE, tmp_path / "ringward.db"))
    async with channel_to(replace(settings, max_schema_bytes=2**20)) as channel:
        await Client(channel).write_schema(LARGE)
    async with channel_to(settings) as channel:
        await Client(channel).write("doc:1#owner@user:ann")
        assert await Client(channel).can("doc:1#owner@user:ann")

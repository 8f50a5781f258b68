"""A node measures its checks, and each kind of background work asks for room."""

import asyncio
from dataclasses import replace

import aiohttp
import grpc
import pytest

from ringward.api.headers import BACKGROUND, BATCH_SIZE
from ringward.api.settings import RestSettings
from ringward.model.pacer import Pacer
from ringward.node.node import open_node
from ringward.node.settings import GarbageCollection, NodeSettings
from ringward.proto.base.v1.service_pb2 import DataWriteRequest
from tests.support.api import ON_BOTH
from tests.support.every_call import CALLS, any_caller
from tests.support.patience import NEVER_S, PATIENCE_S

SETTINGS = NodeSettings(host="127.0.0.1", grpc_port=0, http=RestSettings(port=0), grace_s=0.1)


async def batch_sizes(node, mark):
    """Write over gRPC and REST, and return the header of each response."""
    async with grpc.aio.insecure_channel(node.grpc_address) as channel, aiohttp.ClientSession(node.rest_url) as session:
        request = DataWriteRequest(tenant_id="t1", metadata={}).SerializeToString()
        call = channel.unary_unary("/base.v1.Data/Write")(request, metadata=((BACKGROUND, mark),))
        await call
        body = CALLS["dataWrite"].body
        async with session.post("/v1/tenants/t1/data/write", json=body, headers={BACKGROUND: mark}) as response:
            assert response.ok
            return [(await call.initial_metadata()).get(BATCH_SIZE), response.headers.get(BATCH_SIZE)]


@pytest.mark.parametrize("transport", ON_BOTH)
@pytest.mark.parametrize("protocol", ["grpc", "rest"])
async def test_marked_writes_give_way_once_there_are_checks(monkeypatch, transport, protocol):
    monkeypatch.setattr("ringward.model.pacer.RECENT_S", NEVER_S)
    settings = replace(SETTINGS, grpc_transport=transport)
    async with open_node(settings) as node, any_caller(node.grpc_address, node.rest_url, protocol) as caller:
        await caller.succeed(CALLS["schemaWrite"])
        assert await batch_sizes(node, "true") == [None, None]
        await caller.succeed(CALLS["permissionCheck"])
        assert await batch_sizes(node, "true") == ["100", "100"]
        assert await batch_sizes(node, "false") == [None, None]


async def test_garbage_collection_asks_for_room(monkeypatch):
    has_asked = asyncio.Event()
    monkeypatch.setattr(Pacer, "pauses_s", lambda *_, **__: has_asked.set() or ())
    collection = GarbageCollection(window_s=0, interval_s=0.01, timeout_s=NEVER_S)
    async with open_node(replace(SETTINGS, database=replace(SETTINGS.database, garbage_collection=collection))):
        assert await asyncio.wait_for(has_asked.wait(), PATIENCE_S)

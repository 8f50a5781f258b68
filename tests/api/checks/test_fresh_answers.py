"""Checks on every connection see a write as soon as it is acknowledged."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import grpc
import pytest

from ringward.node.node import open_node
from ringward.node.settings import DatabaseSettings, GrpcTransport, NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT, Client, check_request
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.both_transports

SCHEMA = "entity user {} entity doc { relation viewer @user permission view = viewer }"
ROUNDS = 25
CONNECTIONS = 4
CHECKS = 4  # on each connection after each write, beside those of the load


@pytest.fixture
async def clients(any_store: DatabaseSettings, transport: GrpcTransport) -> AsyncIterator[list[Client]]:
    """Clients of one node, each with a connection of its own."""
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1, database=any_store)
    async with open_node(settings) as node, AsyncExitStack() as stack:
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [grpc.aio.insecure_channel(node.grpc_address, options) for _ in range(CONNECTIONS)]
        yield [Client(await stack.enter_async_context(channel)) for channel in channels]


async def test_no_check_after_a_write_is_stale(clients: list[Client], rounds) -> None:
    writer = clients[0]
    await writer.write_schema(SCHEMA)
    await writer.write("doc:0#viewer@user:1")

    async def load(client: Client) -> None:
        while True:
            assert await client.can("doc:0#view@user:1")

    async def change(number: int, *, is_viewer: bool) -> None:
        row = check_request(f"doc:{number}#viewer@user:1")
        if is_viewer:
            await writer.write(f"doc:{number}#viewer@user:1")
            return
        request = pb.DataDeleteRequest(tenant_id=TENANT)
        request.attribute_filter.SetInParent()
        request.tuple_filter.entity.type = row.entity.type
        request.tuple_filter.entity.ids.append(row.entity.id)
        await writer.call("Data.Delete", request)

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        loads = [group.create_task(load(client)) for client in clients for _ in range(4)]
        for number in rounds(ROUNDS):
            is_viewer = number % 2 == 0
            await change(1, is_viewer=is_viewer)
            asked = [client.can("doc:1#view@user:1") for client in clients for _ in range(CHECKS)]
            assert await asyncio.gather(*asked) == [is_viewer] * len(asked), number
        for task in loads:
            task.cancel()

"""No page and no message of Watch exceeds the 4 MiB that gRPC clients accept by default."""

import asyncio

import grpc
import pytest

from ringward.api.settings import WatchSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2, relationships_pb2
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.feed import follow
from ringward_client import AsyncClient
from tests.support.client import TENANT, Client

SCHEMA = "entity user {} entity doc { relation viewer @user  attribute note string  permission view = viewer }"
IDS = [f"{number:04}{'x' * 1020}" for number in range(4200)]
DOCS = base.EntityFilter(type="doc")


@pytest.fixture
async def address():
    async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0, watch=WatchSettings(enabled=True))) as node:
        yield node.grpc_address


@pytest.fixture
async def channel(address):
    async with grpc.aio.insecure_channel(address) as opened:
        yield opened


@pytest.fixture
async def client(channel):
    client = Client(channel)
    await client.write_schema(SCHEMA)
    return client


async def write_long_ids(client):
    for start in range(0, len(IDS), 1000):
        token = await client.write(*(f"doc:{one}#viewer@user:ann" for one in IDS[start : start + 1000]))
    return token


async def items_of(client, method, request, field):
    found, request.tenant_id, request.page_size = [], TENANT, 10_000
    while True:
        response = await client.call(method, request)
        found += getattr(response, field)
        if not response.continuous_token:
            return found
        request.continuous_token = response.continuous_token


@pytest.mark.extended
async def test_a_large_transaction_takes_several_messages_and_is_repeated_on_resuming(address, channel, client):
    before = await write_long_ids(client)
    where = {"tuple_filter": base.TupleFilter(entity=DOCS), "attribute_filter": base.AttributeFilter()}
    after = (await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id=TENANT, **where))).snap_token
    watch = channel.unary_stream("/base.v1.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString)
    call = watch(pb.WatchRequest(tenant_id=TENANT, snap_token=before))
    parts = [(await call.read()).changes for _ in range(2)]
    call.cancel()
    assert [part.snap_token for part in parts] == [before, after]
    assert [change.tuple.entity.id for part in parts for change in part.data_changes] == IDS

    async with AsyncClient(address) as sdk:
        commits = sdk.watch(before)
        commit = await anext(commits)
        await commits.aclose()
    assert (commit.snap_token, len(commit.deleted)) == (after, len(IDS))
    with connected(NodeAccess(address)) as node:
        transactions = follow(node, before)
        transaction = (await asyncio.to_thread(next, transactions)).changes
        transactions.close()
    assert (transaction.snap_token, len(transaction.data_changes)) == (after, len(IDS))


@pytest.mark.extended
async def test_pages_of_long_ids_end_early(client):
    await write_long_ids(client)
    request = pb.RelationshipReadRequest(metadata={}, filter={"entity": DOCS})
    assert [row.entity.id for row in await items_of(client, "Data.ReadRelationships", request, "tuples")] == IDS
    rows = await items_of(client, "Relationships.Read", relationships_pb2.ReadRelationshipsRequest(), "relationships")
    assert [row.tuple.entity.id for row in rows] == IDS
    request = pb.PermissionLookupEntityRequest(
        metadata={"depth": 5}, entity_type="doc", permission="view", subject={"type": "user", "id": "ann"}
    )
    assert await items_of(client, "Permission.LookupEntity", request, "entity_ids") == IDS


@pytest.mark.slow
async def test_pages_of_long_values_end_early(client):
    for number in range(5):
        await client.write(attributes=[f"doc:{number}$note|string:{'x' * 900_000}"])
    request = pb.AttributeReadRequest(metadata={}, filter={"entity": DOCS})
    assert [row.entity.id for row in await items_of(client, "Data.ReadAttributes", request, "attributes")] == [*"01234"]
    entries = await items_of(client, "Insight.History", insight_pb2.HistoryRequest(), "entries")
    assert [entry.attribute.entity.id for entry in entries if entry.HasField("attribute")] == [*"43210"]

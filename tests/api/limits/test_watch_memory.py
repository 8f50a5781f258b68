"""However many watch a large commit, few copies of it are on their way at once, and each watcher gets all of it."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from ringward.api import grpc_host
from ringward.api.settings import WatchSettings
from ringward.node.settings import NodeSettings
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse
from tests.api.feed_calls import feed, texts
from tests.support.client import TENANT

WATCHERS = 12
ROWS = [f"doc:{number:0100}#owner@user:1" for number in range(700)]  # 90 kB


@pytest.fixture
def node_settings(transport):
    watch = WatchSettings(enabled=True)
    return NodeSettings(host="127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1, watch=watch)


@pytest.fixture(autouse=True)
def room_for_one(monkeypatch):
    monkeypatch.setattr("ringward.api.limits.send_budget.MAX_BYTES", 1)


@pytest.fixture
def sending(monkeypatch):
    """How many messages were being sent at each moment, to clients that take a while."""
    counts, send = [0], grpc_host._GrpcResponses.send

    async def counted(self, response):
        if isinstance(response, FeedResponse) and response.HasField("start"):
            await send(self, response)
            return
        counts.append(counts[-1] + 1)
        for _ in range(200):
            await asyncio.sleep(0)
        await send(self, response)
        counts.append(counts[-1] - 1)

    monkeypatch.setattr(grpc_host._GrpcResponses, "send", counted)
    return counts


@pytest.mark.both_transports
@pytest.mark.parametrize("watchers", ["unfiltered", "filtered", "catching up", "of several tenants"])
async def test_watchers_take_turns_with_a_large_commit(channel, client, sending, monkeypatch, watchers):
    monkeypatch.setattr("ringward.api.limits.send_budget.PATIENCE_S", 1000)
    tenants = [TENANT, "t2", "t3"] if watchers == "of several tenants" else [TENANT]
    for tenant in tenants[1:]:
        await client.write_schema("entity user {} entity doc { relation owner @user }", tenant)
    before = await client.write("doc:a#owner@user:1")
    if watchers == "catching up":
        await client.write(*ROWS)
    async with AsyncExitStack() as stack:
        reads = []
        for number in range(WATCHERS):
            options = {"filtered": {"entity_types": ["doc", f"t{number}"]}, "catching up": {"snap_token": before}}
            stream = feed(channel, tenants[number % len(tenants)], **options.get(watchers, {}))
            reads.append(await stack.enter_async_context(stream))
            if watchers == "filtered":
                assert (await reads[-1]()).HasField("start")
        if watchers != "catching up":
            await asyncio.gather(*(client.write(*ROWS, tenant=tenant) for tenant in tenants))
        for message in await asyncio.gather(*(read() for read in reads)):
            assert texts(message) == [f"+{row}" for row in ROWS]
    assert max(sending) == 1

"""Old connections of gRPC clients: they are replaced, so that clients resolve names again, and no call is lost."""

from __future__ import annotations

import asyncio
import json
import math
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message

from ringward.api.context import ApiContext
from ringward.api.grpc_host import GrpcHost
from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.services import Rpc, Services, UnaryEndpoint
from ringward.node.settings import GrpcTransport, NodeSettings
from ringward.node.transports import Transports
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support import http2
from tests.support.dns_server import OwnDns, dns_server
from tests.support.eventually import eventually
from tests.support.http2 import connected
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port

pytestmark = pytest.mark.both_transports

LIST = Rpc.of(pb.DESCRIPTOR.services_by_name["Tenancy"].methods_by_name["List"])
ROUND_ROBIN = json.dumps({"loadBalancingConfig": [{"round_robin": {}}]})
CALLERS = 8

Answer = Callable[[Message], Awaitable[Message]]


@asynccontextmanager
async def node(
    transport: GrpcTransport, answer: Answer, *, host: str = "127.0.0.1", port: int = 0, grace_s: float = math.inf
) -> AsyncIterator[GrpcHost]:
    """A listener whose connections are old after 0.2 s."""

    async def ping() -> None: ...

    edge = ApiContext(Services({LIST.name: UnaryEndpoint(LIST, answer)}), Health(ping), AdmissionControl())
    settings = NodeSettings(host=host, grpc_port=port, connection_age_s=0.2, connection_age_grace_s=grace_s)
    listener = Transports(transport).clients(settings, edge, None)
    await listener.start()
    try:
        yield listener
    finally:
        await listener.stop(0.1)


def answering_as(name: str) -> Answer:
    async def answer(_: Message) -> Message:
        await asyncio.sleep(0.01)  # so that calls are in progress whenever a connection is replaced
        return pb.TenantListResponse(continuous_token=name)

    return answer


@asynccontextmanager
async def callers(dns: OwnDns, port: int) -> AsyncIterator[Counter[str]]:
    """Clients that call all nodes of a name without a pause: how often each node answered. Fails if a call does."""
    options = (("grpc.service_config", ROUND_ROBIN), ("grpc.dns_min_time_between_resolutions_ms", 50))
    answers: Counter[str] = Counter()
    async with grpc.aio.insecure_channel(f"dns://127.0.0.1:{dns.port}/nodes.test:{port}", options) as channel:
        list_tenants: Any = channel.unary_unary(LIST.name, response_deserializer=pb.TenantListResponse.FromString)

        async def call() -> None:
            while True:
                answers[(await list_tenants(b"", timeout=PATIENCE_S)).continuous_token] += 1

        async with asyncio.TaskGroup() as group:
            calling = [group.create_task(call()) for _ in range(CALLERS)]
            yield answers
            for task in calling:
                task.cancel()


@pytest.mark.extended
async def test_busy_client_discovers_a_new_node_and_loses_no_call(
    transport: GrpcTransport,
) -> None:
    port = free_port()
    with dns_server("host-record=nodes.test,127.0.0.1") as dns:
        async with node(transport, answering_as("first"), port=port), callers(dns, port) as answers:
            await eventually(lambda: has_more(answers, "first"))
            async with node(transport, answering_as("later"), host="127.0.0.2", port=port):
                records = ("host-record=nodes.test,127.0.0.1", "host-record=nodes.test,127.0.0.2")
                await asyncio.to_thread(dns.serve, *records)
                await eventually(lambda: has_more(answers, "later"))
                await eventually(lambda: has_more(answers, "first"))
                await asyncio.to_thread(dns.serve, "host-record=nodes.test,127.0.0.1")
                await eventually(lambda: is_left_alone(answers, "later"))


async def has_more(answers: Counter[str], name: str) -> bool:
    before = answers[name]
    await asyncio.sleep(0.05)
    return answers[name] > before > 0


async def is_left_alone(answers: Counter[str], name: str) -> bool:
    before = answers[name]
    await asyncio.sleep(0.1)
    return answers[name] == before


async def test_a_call_in_progress_on_an_old_connection_is_finished(transport: GrpcTransport) -> None:
    may_answer = asyncio.Event()

    async def wait(_: Message) -> Message:
        await may_answer.wait()
        return pb.TenantListResponse()

    async with node(transport, wait) as listener, connected(listener.address) as wire:
        await wire.send(http2.opened(), http2.call(1, LIST.name, b""))
        async with asyncio.timeout(PATIENCE_S):
            while not wire.farewells:
                await wire.take()
        may_answer.set()
        assert (await wire.answer(1)).code == 0
        assert set(await wire.until_closed()) == {0}


@pytest.mark.slow
async def test_a_call_that_goes_on_beyond_the_grace_is_cut_off(transport: GrpcTransport) -> None:
    is_cancelled = asyncio.Event()

    async def wait(_: Message) -> Message:
        try:
            await asyncio.Event().wait()
        finally:
            is_cancelled.set()
        raise AssertionError("it waits for ever")

    async with node(transport, wait, grace_s=0.1) as listener, connected(listener.address) as wire:
        await wire.send(http2.opened(), http2.call(1, LIST.name, b""))
        assert set(await wire.until_closed()) == {0}
        await asyncio.wait_for(is_cancelled.wait(), PATIENCE_S)

"""Admission control: the order of its checks, and that rejected calls leave no trace."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

from ringward.api.limits.admission import AdmissionControl, CallOrigin, ConcurrencyLimit, TokenBucket
from ringward.api.settings import LimitSettings
from ringward.auth.authenticator import Authenticator
from ringward.auth.keys import Keys
from ringward.auth.settings import PresharedSettings
from ringward.model.caller import ANONYMOUS
from ringward.model.errors import LimitExceeded, Unauthenticated
from ringward.node.node import open_node
from ringward.node.settings import GrpcTransport, NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import Client, retry_delay_s
from tests.support.current_call import client_call

__all__ = ("client_call",)

KEY = "a-key-for-the-admission"
CHECK = "/base.v1.Permission/Check"
STREAM = "/base.v1.Permission/LookupEntityStream"
LIMITS = LimitSettings(calls_per_s=3, calls_at_once=2, streams_at_once=1)
AUTH = PresharedSettings((KEY,))

pytestmark = [pytest.mark.both_transports, pytest.mark.usefixtures("client_call")]


@pytest.fixture
def node_settings(transport: GrpcTransport) -> NodeSettings:
    return NodeSettings(host="127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1)


def admission_control(limits: LimitSettings = LIMITS) -> AdmissionControl:
    return AdmissionControl(Keys([KEY]), limits)


def call(rpc: str = CHECK, key: str = KEY) -> CallOrigin:
    return CallOrigin(rpc, f"Bearer {key}")


async def test_place_is_held_only_during_the_call() -> None:
    admission = admission_control(LimitSettings(calls_at_once=1))
    with suppress(ZeroDivisionError):
        async with admission.admitted(call()):
            with pytest.raises(LimitExceeded):
                await admission.admitted(call()).__aenter__()
            raise ZeroDivisionError
    async with admission.admitted(call()):
        pass
    assert "0 of 1 calls" in repr(admission)


async def test_the_deadline_runs_while_the_caller_is_authenticated(client_call) -> None:
    admission = admission_control()
    authenticate = admission.authenticator.authenticate
    left = []

    async def noting(authorization):
        left.append(client_call.time_left_s())
        return await authenticate(authorization)

    admission.authenticator = SimpleNamespace(authenticate=noting)
    async with admission.admitted(call()._replace(left_s=100.0)):
        assert left != [None]
        assert client_call.time_left_s() <= left[0]


async def test_streams_and_calls_have_separate_places() -> None:
    admission = admission_control(LimitSettings(calls_at_once=1, streams_at_once=1))
    for watching in (STREAM, "/base.v1.Watch/Watch"):
        async with admission.admitted(call(watching)), admission.admitted(call()):
            with pytest.raises(LimitExceeded, match="1 streams in progress"):
                await admission.admitted(call(STREAM)).__aenter__()


async def test_unauthenticated_calls_use_no_tokens_or_places() -> None:
    admission = admission_control(LimitSettings(calls_per_s=1, calls_at_once=1))
    for _ in range(100):
        with pytest.raises(Unauthenticated):
            await admission.admitted(call(key="none")).__aenter__()
    async with admission.admitted(call()):
        pass
    assert (admission.unauthenticated, admission.bucket.refused, admission.calls.refused) == (100, 0, 0)


async def test_rate_limited_call_takes_no_place() -> None:
    admission = admission_control()
    for _ in range(3):
        async with admission.admitted(call()):
            pass
    for _ in range(5):
        with pytest.raises(LimitExceeded, match="3 calls per second"):
            await admission.admitted(call()).__aenter__()
    assert "0 of 2 calls" in repr(admission)


class Doubt(Authenticator):
    """An authenticator that has to think."""

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()

    async def authenticate(self, authorization: str | None):  # noqa: ARG002
        await self.may_answer.wait()
        return ANONYMOUS

    async def keep_current(self) -> None: ...


async def test_call_cancelled_during_authentication_holds_no_place() -> None:
    admission = AdmissionControl(Doubt(), LIMITS)
    waiting = asyncio.ensure_future(admission.admitted(call()).__aenter__())
    await asyncio.sleep(0)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    assert "0 of 2 calls" in repr(admission)


# --- on a node ---


@pytest.mark.slow
async def test_rate_limited_call_gets_a_retry_delay(node_settings: NodeSettings) -> None:
    settings = replace(node_settings, limits=LIMITS)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await list_tenants(client, times=100)
        assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        assert "/base.v1.Tenancy/List is rejected" in (refused.value.details() or "")
        delay_s = retry_delay_s(refused.value)
        assert 0 < delay_s <= 1 / 3
        await asyncio.sleep(delay_s * 1.01)
        await list_tenants(client, times=1)


async def list_tenants(client: Client, *, times: int) -> None:
    for _ in range(times):
        await client.call("Tenancy.List", pb.TenantListRequest())


async def test_health_is_open_and_unlimited(node_settings: NodeSettings) -> None:
    settings = replace(node_settings, limits=LimitSettings(calls_per_s=1), auth=AUTH)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        check = channel.unary_unary(
            "/grpc.health.v1.Health/Check",
            request_serializer=HealthCheckRequest.SerializeToString,
            response_deserializer=HealthCheckResponse.FromString,
        )
        for _ in range(20):
            assert (await check(HealthCheckRequest())).status == HealthCheckResponse.SERVING


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
async def test_reflection_requires_authentication(node_settings: NodeSettings, version: str) -> None:
    async with (
        open_node(replace(node_settings, auth=AUTH)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
    ):
        reflect = channel.stream_stream(
            f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
            request_serializer=ServerReflectionRequest.SerializeToString,
            response_deserializer=ServerReflectionResponse.FromString,
        )
        requests = [ServerReflectionRequest(list_services="")]
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            assert not [response async for response in reflect(iter(requests))]
        assert refused.value.details() == "ERROR_CODE_MISSING_BEARER_TOKEN"
        metadata = (("authorization", f"Bearer {KEY}"),)
        (listed,) = [response async for response in reflect(iter(requests), metadata=metadata)]
        assert listed.list_services_response.service


@pytest.mark.parametrize("make", [lambda: TokenBucket(100, lambda: 0.0), lambda: ConcurrencyLimit(100, "calls")])
def test_a_flood_leaves_a_tenth_of_a_limit_to_writes_and_other_tenants(make) -> None:
    limit = make()

    def admitted(rpc, tenant, calls):
        before = limit.refused
        for _ in range(calls):
            with suppress(LimitExceeded):
                limit.take(rpc, tenant)
        return calls - (limit.refused - before)

    assert admitted(CHECK, "busy", 1000) == 100
    assert admitted("/base.v1.Data/Delete", "busy", 3) == 3
    assert admitted(CHECK, "busy", 10) == 0
    assert admitted(CHECK, "quiet", 20) == 7

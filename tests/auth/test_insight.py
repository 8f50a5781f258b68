"""Authorization of the Insight service by key or scope."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import grpc
import pytest
from grpc import StatusCode

from ringward.auth.settings import InsightSettings, PresharedSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from tests.support.client import Client
from tests.support.issuer import RSA, FakeIssuer, oidc

KEY, INSIGHT_KEY = "a-key-for-checks", "a-key-for-insight"
REQUEST = pb.ReplayRequest(tenant_id="t1", decisions=[pb.Decision(entity="?")])


async def outcome(channel: grpc.aio.Channel, token: str) -> StatusCode:
    """How a call of the service ends for a caller who may call others."""
    client = Client(channel, authorization=f"Bearer {token}")
    await client.call("Tenancy.List", service_pb2.TenantListRequest())
    try:
        await client.call("Insight.Replay", REQUEST)
    except grpc.aio.AioRpcError as error:
        return error.code()
    return StatusCode.OK


async def test_only_insight_keys_grant_insight() -> None:
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=PresharedSettings((KEY,)))
    settings = replace(settings, insight=InsightSettings((INSIGHT_KEY,)))
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        assert await outcome(channel, KEY) is StatusCode.PERMISSION_DENIED
        with pytest.raises(grpc.aio.AioRpcError, match=r"insight\.keys"):
            await Client(channel, authorization=f"Bearer {KEY}").call("Insight.Replay", REQUEST)
        assert await outcome(channel, INSIGHT_KEY) is StatusCode.OK
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await Client(channel, authorization="Bearer another").call("Insight.Replay", REQUEST)
        assert raised.value.code() is StatusCode.UNAUTHENTICATED


async def test_insight_requires_the_scope_or_an_insight_key(issuer: FakeIssuer) -> None:
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=oidc(issuer))
    settings = replace(settings, insight=InsightSettings((INSIGHT_KEY,), "why"))
    sign: Callable[..., str] = lambda **claims: RSA.sign(issuer.claims(**claims))  # noqa: E731
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        for token, expected in (
            (sign(), StatusCode.PERMISSION_DENIED),
            (sign(scope="openid why"), StatusCode.OK),
            (sign(scp=["why"]), StatusCode.OK),
            (sign(scope="whynot"), StatusCode.PERMISSION_DENIED),
            (sign(scope={"why": 1}), StatusCode.PERMISSION_DENIED),
            (INSIGHT_KEY, StatusCode.OK),
        ):
            assert await outcome(channel, token) is expected


async def test_empty_scope_setting_does_not_grant_insight(issuer: FakeIssuer) -> None:
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=oidc(issuer))
    settings = replace(settings, insight=InsightSettings(scope=""))
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        assert await outcome(channel, RSA.sign(issuer.claims(scope=""))) is StatusCode.PERMISSION_DENIED

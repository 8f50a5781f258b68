"""Streams end when their token no longer holds."""

import time
from dataclasses import replace
from functools import partial

import grpc
import pytest

from ringward.api.settings import WatchSettings
from ringward.auth import oidc as oidc_module
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.api import SCHEMA
from tests.support.client import Client, explanation
from tests.support.eventually import eventually
from tests.support.issuer import EC, RSA, SigningKey, oidc, running_issuer

WATCHES = ["/base.v1.Watch/Watch", "/ringward.v1.Feed/Watch"]


@pytest.fixture
async def issuer():
    async with running_issuer(RSA, EC) as issuer:
        yield issuer


@pytest.fixture
def ahead_s(monkeypatch):
    """By how much the authenticator's clock is ahead."""
    offset = [0]
    monkeypatch.setattr(
        oidc_module, "OidcTokens", partial(oidc_module.OidcTokens, now_s=lambda: time.time() + offset[0])
    )
    return offset


@pytest.fixture
async def channel(issuer, any_store, ahead_s):  # noqa: ARG001 - the clock is replaced first
    auth = replace(oidc(issuer), refresh_interval_s=0.05)
    watch = WatchSettings(enabled=True)
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=auth, watch=watch, database=any_store)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as opened:
        yield opened


@pytest.fixture
async def writer(channel, issuer):
    client = Client(channel, authorization=f"Bearer {EC.sign(issuer.claims(exp=time.time() + 86_400))}")
    await client.write_schema(SCHEMA)
    return client


def watch(channel, token, snap_token, method=WATCHES[0]):
    call = channel.unary_stream(method, pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString)
    return call(
        pb.WatchRequest(tenant_id="t1", snap_token=snap_token), metadata=(("authorization", f"Bearer {token}"),)
    )


async def next_subject(stream):
    return (await stream.read()).changes.data_changes[0].tuple.subject.id


async def ending_of(stream):
    with pytest.raises(grpc.aio.AioRpcError) as ended:
        await stream.read()
    assert ended.value.code() is grpc.StatusCode.UNAUTHENTICATED
    return explanation(ended.value)


@pytest.mark.parametrize("method", WATCHES)
async def test_a_withdrawn_key_ends_its_streams_with_a_token_to_resume_from(channel, issuer, writer, method):
    async def is_new_key_known():
        return issuer.asked["/keys"] > asked + 1

    start = await writer.write()
    withdrawn, kept = (watch(channel, key.sign(issuer.claims()), start, method) for key in (RSA, EC))
    await writer.write("doc:1#owner@user:ann")
    assert [await next_subject(withdrawn), await next_subject(kept)] == ["ann", "ann"]
    issuer.publish(SigningKey("rsa-2"), EC)
    asked = issuer.asked["/keys"]
    await eventually(is_new_key_known)
    await writer.write("doc:1#owner@user:ben")
    text = await ending_of(withdrawn)
    assert "withdrawn" in text
    resumed = watch(channel, EC.sign(issuer.claims()), text.split()[-1], method)
    assert [await next_subject(resumed), await next_subject(kept)] == ["ben", "ben"]
    resumed.cancel()
    kept.cancel()


async def test_a_stream_ends_when_its_token_expires(channel, issuer, writer, ahead_s):
    stream = watch(channel, RSA.sign(issuer.claims()), await writer.write())
    await writer.write("doc:1#owner@user:ann")
    assert await next_subject(stream) == "ann"
    ahead_s[0] = 3600
    await writer.write("doc:1#owner@user:ben")
    assert "has expired; go on from the snap token" in await ending_of(stream)


async def test_a_token_without_expiry_is_refused(channel, issuer):
    assert "no claim exp" in await ending_of(watch(channel, RSA.sign(issuer.claims(exp=None)), ""))

"""Connections that go silent or are reset, and nodes that freeze."""

import asyncio
import os
import signal

import pytest

from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.feed import follow
from ringward.transport import grpcio
from ringward_client import CallFailed, Unavailable, connection
from tests.sdk.awaited import next_of
from tests.sdk.silent_relay import SilentRelay
from tests.support import http2
from tests.support.eventually import eventually
from tests.support.loopback import serving
from tests.support.patience import PATIENCE_S
from tests.support.programs import node

QUESTION = ("user:ann", "view", "document:plan")
OWNER = "document:plan#owner@user:ann"


def ping_quickly(monkeypatch):
    for module in ("ringward_client.connection", "ringward.sdk.connection"):
        monkeypatch.setattr(f"{module}.PING_INTERVAL_MS", 100)
        monkeypatch.setattr(f"{module}.PING_TIMEOUT_MS", 300)


@pytest.fixture
async def relay(ringward_address, monkeypatch):
    ping_quickly(monkeypatch)
    relay = SilentRelay(ringward_address)
    async with serving(relay.pass_on) as port:
        relay.address = f"127.0.0.1:{port}"
        yield relay


def test_pings_are_rarer_than_nodes_allow():
    assert connection.PING_INTERVAL_MS > grpcio._MIN_PING_PAUSE_S * 1000


@pytest.mark.extended
async def test_a_read_leaves_a_silent_connection(relay, connect, ringward_client):
    ringward_client.write(OWNER)
    authz = connect(relay.address, timeout=PATIENCE_S)
    await authz.check(*QUESTION)
    relay.silence()
    assert await authz.check(*QUESTION)


@pytest.mark.extended
async def test_a_change_on_a_silent_connection_fails_and_is_not_repeated(relay, connect):
    authz = connect(relay.address, timeout=PATIENCE_S)
    await authz.check(*QUESTION)
    relay.silence()
    with pytest.raises(Unavailable, match="cannot be reached"):
        await authz.write(OWNER)  # a retry would succeed on a new connection
    assert await authz.check(*QUESTION) is False


@pytest.mark.extended
async def test_watch_leaves_a_silent_connection(relay, connect, ringward_client):
    commits = connect(relay.address).client.watch(ringward_client.write(OWNER))
    token = ringward_client.delete(OWNER)
    assert (await next_of(commits)).snap_token == token
    relay.silence()
    token = ringward_client.write(OWNER)
    assert (await next_of(commits)).snap_token == token


@pytest.mark.slow
async def test_commands_that_follow_changes_leave_a_silent_connection(
    relay, ringward_client, ringward_tenant, monkeypatch
):
    monkeypatch.setattr("ringward.tools.client.retries._STREAM_PAUSES_S", (0.01,) * 60)
    with connected(NodeAccess(relay.address, tenant=ringward_tenant)) as client:
        commits = follow(client, ringward_client.write(OWNER))
        ringward_client.delete(OWNER)
        await next_of(commits)
        relay.silence()
        token = ringward_client.write(OWNER)
        assert (await next_of(commits)).changes.snap_token == token
        commits.close()


async def test_commands_open_a_new_connection_after_a_timeout(relay):
    with connected(NodeAccess(relay.address, timeout_s=PATIENCE_S)) as client:
        assert await asyncio.to_thread(client.is_ringward)
        relay.silence()
        with pytest.raises(Exception, match="gave no answer"):
            await asyncio.to_thread(client.is_ringward, timeout_s=0.05)
        assert await asyncio.to_thread(client.is_ringward)


async def test_watch_resumes_when_a_proxy_cancels_its_stream(connect):
    async def cancel_then_refuse(reader, writer):
        await reader.readexactly(len(http2.PREFACE))
        writer.write(http2.settings())
        while len(head := await reader.read(9)) == 9:
            await reader.readexactly(int.from_bytes(head[:3]))
            if head[3] == http2.Kind.HEADERS:
                stream = int.from_bytes(head[5:])
                refusal = http2.head(stream, [(b":status", b"403")], ends=True)
                writer.write(http2.reset(stream) if stream == 1 else refusal)

    async with serving(cancel_then_refuse) as port:
        with pytest.raises(CallFailed, match="403"):
            await next_of(connect(f"127.0.0.1:{port}").client.watch("AA=="))


async def test_closing_the_client_ends_its_watch(ringward_client):
    commits = ringward_client.watch(ringward_client.write(OWNER))
    ringward_client.delete(OWNER)
    await next_of(commits)
    ringward_client.close()
    with pytest.raises(Unavailable):
        await next_of(commits)


@pytest.mark.extended
async def test_reads_avoid_a_frozen_node(connect, ringward_address, ringward_schema, tmp_path, monkeypatch):
    with node(tmp_path) as (process, address):
        await connect(address).write_schema(ringward_schema)
        await connect(address).write(OWNER)  # only this node allows
        ping_quickly(monkeypatch)
        authz = connect(f"ipv4:{address},{ringward_address}", timeout=PATIENCE_S)
        await eventually(lambda: authz.check(*QUESTION))
        process.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitpid, process.pid, os.WUNTRACED)
        assert [await authz.check(*QUESTION) for _ in range(10)] == [False] * 10
        process.send_signal(signal.SIGCONT)
        await eventually(lambda: authz.check(*QUESTION))

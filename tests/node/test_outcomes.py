"""A real node counts how calls end, and tells its own failures from the faults of its callers."""

import asyncio
import time
from collections import Counter
from contextlib import AsyncExitStack, suppress
from urllib.parse import urlsplit

import aiohttp
import grpc
import pytest
from google.protobuf.json_format import MessageToDict

from ringward.api.checks.batches import Batch
from ringward.api.settings import LimitSettings, WatchSettings
from ringward.model.current_call import CurrentCall
from ringward.node.settings import GrpcTransport
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.telemetry import call_outcomes
from tests.support.client import check_request
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.reporting import SCHEMA, described, opened

pytestmark = pytest.mark.usefixtures("endless_step")

TRANSPORTS = [GrpcTransport.AUTO, pytest.param(GrpcTransport.GRPCIO, marks=pytest.mark.slow)]
QUESTION = "doc:a#viewer@user:ann"


async def counted(client):
    """The counts that are not zero, without the calls that ask for them."""
    [node] = (await described(client)).nodes
    [interval] = node.load.intervals
    found = {(kind, field.name): n for kind, each in interval.outcomes.items() for field, n in each.ListFields()}
    return {key: count for key, count in found.items() if key != ("other", "ok")}


async def counts_become(client, expected):
    async def is_so():
        return await counted(client) == expected

    await eventually(is_so)


def wait_for_callers(monkeypatch, wait_s):
    monkeypatch.setattr(call_outcomes, "MIN_WAIT_S", wait_s)
    monkeypatch.setattr(call_outcomes, "MIN_DURATION_S", NEVER_S)


@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_bad_requests_are_invalid(transport, monkeypatch):
    wait_for_callers(monkeypatch, NEVER_S)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, grpc_transport=transport, max_message_bytes=10_000)
        await client.write_schema(SCHEMA)
        nameless = check_request(QUESTION)
        nameless.arguments.add()
        entity, subject = {"type": "doc", "id": "a"}, {"type": "user", "id": "ann"}
        items = [{"entity": entity, "permission": name, "subject": subject} for name in ("viewer", "nope")]
        await client.call(
            "Checks.Decide", pb.PermissionBulkCheckRequest(tenant_id="t1", metadata={"depth": 9}, items=items)
        )
        for call in (
            client.call("Permission.Check", nameless),
            client.raw("/base.v1.Permission/Check", b"\xff\xff"),
            client.call(
                "Changes.Apply", ApplyRequest(tenant_id="t1", not_after={"seconds": 1}, deletes=[{"tuple": {}}])
            ),
            client.write_schema("entity {"),
        ):
            with pytest.raises(grpc.aio.AioRpcError):
                await call
        url = f"{node.rest_url}/v1/tenants/t1/permissions/check"
        async with aiohttp.request("POST", url, data=b" " * 20_000) as response:
            assert response.status == 429
        items = [{"action": {"name": name}} for name in ("viewer", "no name")]
        batch = {"resource": entity, "subject": subject, "evaluations": items}
        async with aiohttp.request("POST", f"{node.rest_url}/access/v1/evaluations", json=batch) as response:
            assert response.status == 200
        expected = {("check", "ok"): 2, ("check", "invalid"): 5, ("write", "ok"): 1, ("write", "invalid"): 2}
        assert await counted(client) == expected


@pytest.mark.parametrize("transport", TRANSPORTS)
@pytest.mark.parametrize(("wait_s", "outcome"), [(0, "failed"), (NEVER_S, "invalid")])
async def test_a_hang_up_counts_by_how_long_the_caller_waited(transport, wait_s, outcome, monkeypatch):
    wait_for_callers(monkeypatch, wait_s)
    hangs = asyncio.Event()

    async def hang(*_, **__):
        hangs.set()
        await asyncio.sleep(NEVER_S)

    monkeypatch.setattr(Batch, "read_head", hang)
    async with AsyncExitStack() as stack:
        _, client = await opened(stack, grpc_transport=transport)
        call = asyncio.create_task(client.can(QUESTION))
        await hangs.wait()
        call.cancel()
        await counts_become(client, {("check", outcome): 1})


@pytest.mark.slow
@pytest.mark.parametrize("transport", [GrpcTransport.AUTO, GrpcTransport.GRPCIO, "rest"])
async def test_a_tiny_deadline_is_invalid_even_if_a_busy_node_notices_it_late(transport, monkeypatch):
    async def hang(*_, **__):
        await asyncio.sleep(NEVER_S)

    async def is_counted():
        if transport == "rest":
            body = MessageToDict(check_request(QUESTION), preserving_proto_field_name=True)
            url = f"{node.rest_url}/v1/tenants/t1/permissions/check"
            async with aiohttp.request("POST", url, json=body, headers={"Grpc-Timeout": "20m"}) as response:
                assert response.status == 504
        else:
            with suppress(grpc.aio.AioRpcError):
                await client.within(0.02).can(QUESTION)
        return bool(await counted(client))

    wait_for_callers(monkeypatch, NEVER_S)
    monkeypatch.setattr(CurrentCall, "waits_s", lambda _: {"head": NEVER_S})
    monkeypatch.setattr(Batch, "read_head", hang)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, grpc_transport=GrpcTransport.AUTO if transport == "rest" else transport)
        await eventually(is_counted)
        assert list(await counted(client)) == [("check", "invalid")]


@pytest.mark.native
async def test_a_tiny_deadline_is_invalid_even_if_it_passes_before_the_node_begins_the_call(monkeypatch):
    async def is_counted():
        # A blocking call keeps the node's event loop from beginning it.
        with suppress(grpc.RpcError):
            check(check_request(QUESTION).SerializeToString(), timeout=0.02)
        time.sleep(0.05)  # noqa: ASYNC251 - so that the transport notices the deadline first
        return bool(await counted(client))

    wait_for_callers(monkeypatch, NEVER_S)
    monkeypatch.setattr(CurrentCall, "waits_s", lambda _: {"queue": NEVER_S})
    async with AsyncExitStack() as stack:
        node, client = await opened(stack)
        channel = stack.enter_context(grpc.insecure_channel(node.grpc_address))
        check = channel.unary_unary("/base.v1.Permission/Check")
        await eventually(is_counted)
        assert list(await counted(client)) == [("check", "invalid")]


async def test_a_client_that_never_sends_its_body_is_at_fault(monkeypatch):
    wait_for_callers(monkeypatch, 0)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack)
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(node.rest_url).port)
        writer.write(
            b"POST /v1/tenants/t1/data/write HTTP/1.1\r\nHost: a\r\nGrpc-Timeout: 50m\r\nContent-Length: 9\r\n\r\n{"
        )
        assert b"504" in await reader.readline()
        writer.close()
        await writer.wait_closed()
        assert await counted(client) == {("write", "invalid"): 1}


@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_a_watch_that_its_client_ends_is_no_failure(transport, monkeypatch):
    wait_for_callers(monkeypatch, 0)
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, grpc_transport=transport, watch=WatchSettings(enabled=True), metrics=True)
        await client.write_schema(SCHEMA)
        watch = client._channel.unary_stream("/base.v1.Watch/Watch")(
            pb.WatchRequest(tenant_id="t1").SerializeToString()
        )
        await watch.initial_metadata()
        watch.cancel()

        async def has_ended():
            return (await scraped(node))['{kind="other",outcome="ok"}'] == 1

        await eventually(has_ended)
        series = await scraped(node)
    assert len(series) == 12
    assert sum(series.values()) == 2


async def scraped(node):
    async with aiohttp.request("GET", f"{node.operations_url}/metrics") as response:
        lines = (await response.text()).splitlines()
    name = "ringward_call_outcomes_total"
    return {line.split()[0].removeprefix(name): float(line.split()[1]) for line in lines if line.startswith(name)}


async def test_calls_beyond_a_rate_limit_are_refused():
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, limits=LimitSettings(calls_per_s=5), metrics=True)
        await client.write_schema(SCHEMA)
        seen = Counter()
        for _ in range(30):
            seen["all"] += 1
            with suppress(grpc.aio.AioRpcError):
                await client.can(QUESTION)
                seen["ok"] += 1
        series = await scraped(node)
    assert series['{kind="check",outcome="refused"}'] == seen["all"] - seen["ok"] > 0
    assert series['{kind="check",outcome="ok"}'] == seen["ok"]

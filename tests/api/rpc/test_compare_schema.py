"""CompareSchema over real gRPC: its snapshot, time limit, cancellation and refusals."""

from __future__ import annotations

import asyncio

import grpc
import pytest

from ringward.explain.impact.comparison import AccessComparison
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb

SCHEMA = "entity user {} entity doc { relation viewer @user relation banned @user permission view = viewer not banned }"


@pytest.fixture
async def gate(client, monkeypatch):
    """Comparisons wait for this event."""
    await client.write_schema(SCHEMA)
    await client.write("doc:1#viewer@user:eve", "doc:1#banned@user:eve")
    event, run = asyncio.Event(), AccessComparison.run

    async def delayed(self):
        await event.wait()
        await run(self)

    monkeypatch.setattr(AccessComparison, "run", delayed)
    return event


def compare(channel, **fields):
    request = pb.CompareSchemaRequest(**{"tenant_id": "t1", "schema": SCHEMA.replace(" not banned", ""), **fields})
    method = "/ringward.v1.Insight/CompareSchema"
    return channel.unary_stream(method, None, pb.CompareSchemaResponse.FromString)(request.SerializeToString())


async def summaries(call):
    lines = []
    while (response := await call.read()) is not grpc.aio.EOF:
        lines += response.result.summary
    return lines


async def test_writes_during_a_comparison_are_not_seen(client, channel, gate):
    call = compare(channel)
    assert (await call.read()).snap_token
    await client.write("doc:2#viewer@user:kim", "doc:2#banned@user:kim")
    gate.set()
    assert await summaries(call) == ["widens: 1 user gains it on 1 doc, such as eve on doc:1"]
    assert await summaries(compare(channel)) == ["widens: 2 users gain it on 2 docs, such as eve on doc:1"]


@pytest.mark.usefixtures("gate")
async def test_what_the_time_limit_cuts_off_is_unknown(channel):
    expected = "unknown: not all docs were compared, because the time limit of 0.001 s was reached"
    assert await summaries(compare(channel, time_limit_ms=1)) == [expected]


@pytest.mark.slow
async def test_a_caller_who_leaves_frees_the_tenant(channel, gate, monkeypatch):
    call = compare(channel, time_limit_ms=3_600_000)
    assert [(await call.read()).progress for _ in range(2)] == [0, 0]
    assert "after waiting for another" in (await summaries(compare(channel, time_limit_ms=1)))[0]
    monkeypatch.undo()
    call.cancel()
    assert (await summaries(compare(channel)))[0].startswith("widens")
    assert not gate.is_set()


async def test_a_schema_that_is_written_midway_is_an_error(client, channel, gate):
    call = compare(channel)
    await call.read()
    await client.write_schema(SCHEMA.replace("not banned", "and banned"))
    gate.set()
    with pytest.raises(grpc.aio.AioRpcError, match="was written during the comparison"):
        await summaries(call)


async def test_a_tenant_that_is_deleted_midway_is_an_error(client, channel, gate):
    call = compare(channel)
    await call.read()
    await client.call("Tenancy.Delete", service_pb2.TenantDeleteRequest(id="t1"))
    gate.set()
    with pytest.raises(grpc.aio.AioRpcError, match="deleted"):
        await summaries(call)


@pytest.mark.usefixtures("gate")
@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"schema": "entity"}, "1:7"),
        ({"schema_version": "none"}, "SCHEMA_NOT_FOUND"),
        ({"tenant_id": "other"}, "SCHEMA_NOT_FOUND"),
        ({"examples": 1001}, "at most 1000, got 1001"),
    ],
)
async def test_a_bad_request_is_refused(channel, fields, text):
    with pytest.raises(grpc.aio.AioRpcError, match=text):
        await summaries(compare(channel, **fields))

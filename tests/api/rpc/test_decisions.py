"""The decision log of a node: what it records of calls, where it goes, and how clients search it."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import asyncpg
import grpc
import pytest
from grpc import StatusCode

from ringward.api.settings import DecisionLogSettings, DecisionSink, RestSettings
from ringward.auth.settings import InsightSettings, PresharedSettings
from ringward.model.snapshot import decode_snap_token
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GrpcTransport, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.destinations import Destination, ExporterValues, Signal
from tests.support.api import SCHEMA
from tests.support.client import Client, check_request, context, explanation
from tests.support.collector import Collector, values_of
from tests.support.extended import if_extended
from tests.support.insight_calls import logged, records
from tests.support.needs import if_native
from tests.support.postgres import Databases
from tests.support.store_examples import is_same_state

NODE = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1)
ALLOWED, DENIED = base.CHECK_RESULT_ALLOWED, base.CHECK_RESULT_DENIED


@pytest.fixture(params=[if_native("native"), *if_extended("grpcio"), "postgres"])
async def channel(
    request: pytest.FixtureRequest, databases: Databases, tmp_path: Path
) -> AsyncIterator[grpc.aio.Channel]:
    """To a node that records all checks, in a file or in the table."""
    log = DecisionLogSettings(path=tmp_path / "log", sample_allowed=1.0, mask=("secret",))
    settings = replace(NODE, decisions=log)
    name = ""
    if request.param == "postgres":
        name = databases.new()
        database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(databases.server.uri(name)))
        settings = replace(settings, database=database, decisions=replace(log, sink=DecisionSink.POSTGRES))
    else:
        settings = replace(settings, grpc_transport=GrpcTransport(request.param))
    try:
        async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
            await Client(channel).write_schema(SCHEMA)
            yield channel
    finally:
        if name:
            databases.remove(name)


@pytest.mark.slow
async def test_checks_of_every_kind_are_recorded_with_their_evidence(channel: grpc.aio.Channel) -> None:
    client = Client(channel)
    token = await client.write("doc:1#owner@user:ann", "doc:1#owner@user:bob", "doc:1#blocked@user:bob")
    assert await client.can("doc:1#view@user:ann")
    assert await client.can("doc:1#view@user:ann")
    assert not await client.can("doc:1#view@user:bob")
    assert not await client.can("doc:1#view@user:eve")
    with pytest.raises(grpc.aio.AioRpcError):
        await client.can("doc:1#none@user:ann")
    given = context("doc:2#owner@user:ann", data={"limit": 5, "secret": 1})
    assert await client.can("doc:2#view@user:ann", context=given)
    found = await logged(channel, 6)
    assert [(one.subject, one.permission, one.can, bool(one.error)) for one in found] == [
        ("user:ann", "view", ALLOWED, False),
        ("user:ann", "view", ALLOWED, False),
        ("user:bob", "view", DENIED, False),
        ("user:eve", "view", DENIED, False),
        ("user:ann", "none", 0, True),
        ("user:ann", "view", ALLOWED, False),
    ]
    assert [list(one.evidence) for one in found] == [
        ["doc:1#owner@user:ann"],
        ["doc:1#owner@user:ann"],
        ["doc:1#blocked@user:bob"],
        [],
        [],
        ["doc:2#owner@user:ann"],
    ]
    assert [one.cached for one in found] == [False, True, False, False, False, False]
    assert is_same_state(*map(decode_snap_token, (found[0].snap_token, token)))
    assert all(one.caller.address and one.caller.agent.startswith("grpc-python") for one in found)
    assert (dict(found[5].context.data), found[5].masked) == ({"limit": 5.0}, True)


@pytest.mark.slow
async def test_repeated_checks_are_each_recorded(channel: grpc.aio.Channel) -> None:
    client = Client(channel)
    await client.write("doc:1#owner@user:ann")
    for _ in range(4):
        assert await client.can("doc:1#view@user:ann")
        assert not await client.can("doc:1#view@user:eve")
    _, headers = await client.with_headers("Permission.Check", check_request("doc:1#view@user:ann"))
    assert "ringward-reason" not in headers
    client._metadata = (("ringward-reason", "true"), ("x-request-id", "mine"))
    _, headers = await client.with_headers("Permission.Check", check_request("doc:1#view@user:ann"))
    assert headers["ringward-reason"] == '["doc:1#owner@user:ann"]'
    found = await logged(channel, 10)
    assert [one.can for one in found] == [ALLOWED, DENIED] * 4 + [ALLOWED] * 2
    assert [one.cached for one in found] == [False] * 2 + [True] * 8
    assert all(one.caller.address and one.caller.agent for one in found)
    assert [one.request_id for one in await records(channel, request_id="mine")] == ["mine"]


async def test_a_search_for_an_undefined_verdict_is_refused(channel: grpc.aio.Channel) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await records(channel, can=7)
    assert refusal.value.code() is StatusCode.INVALID_ARGUMENT


@pytest.mark.slow
async def test_records_can_be_searched(channel: grpc.aio.Channel) -> None:
    client = Client(channel)
    await client.write("doc:1#owner@user:ann")
    items = [
        service_pb2.PermissionBulkCheckRequestItem(entity=one.entity, permission=one.permission, subject=one.subject)
        for one in (check_request(f"doc:{number}#view@user:ann") for number in range(20))
    ]
    metadata = service_pb2.PermissionCheckRequestMetadata(depth=20)
    request = service_pb2.PermissionBulkCheckRequest(tenant_id="t1", metadata=metadata, items=items)
    await client.call("Permission.BulkCheck", request)
    everything = await logged(channel, 20)
    assert {one.method for one in everything} == {"BulkCheck"}
    (allowed,) = await records(channel, can=ALLOWED)
    assert (allowed.entity, list(allowed.evidence)) == ("doc:1", ["doc:1#owner@user:ann"])
    assert await records(channel, id=allowed.id) == [allowed]
    assert await records(channel, entity="doc:1") == [allowed]
    assert [one.entity for one in await records(channel, limit=2)] == ["doc:18", "doc:19"]
    assert len(await records(channel, subject="user", permission="view", can=DENIED)) == 19
    assert len(await records(channel, since=everything[5].time)) == 15
    assert len(await records(channel, until=everything[5].time)) == 6
    for nothing in ({"subject": "use"}, {"failed": True}, {"id": "x"}, {"permission": "edit"}, {"request_id": "r"}):
        assert not await records(channel, **nothing)


async def test_reason_header_requires_the_insight_right() -> None:
    settings = replace(
        NODE,
        http=RestSettings(port=0),
        auth=PresharedSettings(("a-key-for-checks",)),
        insight=InsightSettings(("a-key-for-insight",)),
    )
    request = check_request("doc:1#view@user:ann")
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        curious = Client(channel, authorization="Bearer a-key-for-insight")
        await curious.write_schema(SCHEMA)
        await curious.write("doc:1#owner@user:ann")
        _, headers = await curious.with_headers("Permission.Check", request)
        assert "ringward-reason" not in headers
        curious._metadata += (("ringward-reason", "true"),)
        for _ in range(2):
            _, headers = await curious.with_headers("Permission.Check", request)
            assert json.loads(headers["ringward-reason"]) == ["doc:1#owner@user:ann"]
        plain = Client(channel, authorization="Bearer a-key-for-checks")
        assert await plain.can("doc:1#view@user:ann")
        plain._metadata += (("ringward-reason", "true"),)
        with pytest.raises(grpc.aio.AioRpcError, match=r"insight\.keys") as raised:
            await plain.can("doc:1#view@user:ann")
        assert raised.value.code() is StatusCode.PERMISSION_DENIED
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await anext(
                aiter(
                    curious._channel.unary_stream("/ringward.v1.Insight/Decisions")(
                        pb.DecisionsRequest(tenant_id="t1").SerializeToString(), metadata=curious._metadata
                    )
                )
            )
        assert "decisions.enabled" in explanation(raised.value)
        body = {
            "metadata": {"depth": 20},
            "entity": {"type": "doc", "id": "1"},
            "permission": "view",
            "subject": {"type": "user", "id": "eve"},
        }
        headers = {"authorization": "Bearer a-key-for-insight", "ringward-reason": "true"}
        url = f"{node.rest_url}/v1/tenants/t1/permissions/check"
        async with aiohttp.ClientSession() as session, session.post(url, json=body, headers=headers) as response:
            assert response.headers["ringward-reason"] == "[]"


async def test_records_go_to_a_collector() -> None:
    async with Collector().running() as collector:
        values = ExporterValues("otlp", f"127.0.0.1:{collector.grpc_port}", True, "", (), "grpc")
        log = DecisionLogSettings(DecisionSink.OTLP, destination=Destination.of(Signal.LOGS, values))
        async with (
            open_node(replace(NODE, decisions=log)) as node,
            grpc.aio.insecure_channel(node.grpc_address) as channel,
        ):
            client = Client(channel)
            await client.write_schema(SCHEMA)
            assert not await client.can("doc:1#view@user:ann")
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await records(channel)
            assert "search it there" in explanation(raised.value)
        (record,) = collector.records
        fields = values_of(record.attributes)
        assert record.body.string_value == "user:ann view doc:1"
        assert (fields["can"], fields["tenant_id"]) == ("CHECK_RESULT_DENIED", "t1")
        assert fields["cost.duration_us"] > 0


@pytest.mark.slow
async def test_a_durable_table_has_the_record_before_the_answer(databases: Databases) -> None:
    name = databases.new()
    uri = databases.server.uri(name)
    settings = replace(
        NODE,
        database=DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri)),
        decisions=DecisionLogSettings(DecisionSink.POSTGRES, is_durable=True),
    )
    connection = await asyncpg.connect(uri)
    try:
        async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
            client = Client(channel)
            await client.write_schema(SCHEMA)
            await connection.execute("ALTER TABLE ringward.decisions ADD CHECK (subject <> 'user:eve')")
            await connection.execute(
                "ALTER TABLE ringward.decisions ADD CHECK (current_setting('synchronous_commit') = 'on')"
            )
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await client.can("doc:1#view@user:eve")
            assert raised.value.code() is StatusCode.UNAVAILABLE
            for count in range(1, 5):
                assert not await client.can("doc:1#view@user:ann")
                assert await connection.fetchval("SELECT count(*) FROM ringward.decisions") == count
    finally:
        await connection.close()
        databases.remove(name)


@pytest.mark.slow
@pytest.mark.parametrize("is_registered", [True, False])
async def test_the_next_owner_of_a_tenant_id_reads_no_records_of_the_former(channel, is_registered):
    client = Client(channel)
    await client.can("doc:former#view@user:ann")
    await client.call("Tenancy.Delete", service_pb2.TenantDeleteRequest(id="t1"))
    with pytest.raises(grpc.aio.AioRpcError):  # the former owner's application still runs
        await client.can("doc:former#view@user:ann")
    if is_registered:
        await client.call("Tenancy.Create", service_pb2.TenantCreateRequest(id="t1", name="next"))
    await client.write_schema(SCHEMA)
    await client.can("doc:next#view@user:ben")
    await logged(channel, 1, entity="doc:next")
    for wanted in ({}, {"limit": 10}, {"since": {"seconds": 1}}):
        assert [each.entity for each in await records(channel, **wanted)] == ["doc:next"]

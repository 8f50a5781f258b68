"""Every RPC that writes records its author; History and Explain return it."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime

import grpc
import pytest

from ringward.model.history import encode_reason
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GarbageCollection, GrpcTransport
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.api import SCHEMA
from tests.support.client import tuple_message
from tests.support.extended import if_extended
from tests.support.insight_calls import REASON, SETTINGS, client_of, explain, history, post
from tests.support.needs import if_native
from tests.support.patience import PATIENCE_S


@pytest.fixture(params=[if_native("native"), *if_extended("grpcio"), "postgres"])
async def node(request, databases):
    name = databases.new() if request.param == "postgres" else ""
    if name:
        database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(databases.server.uri(name)))
        settings = replace(SETTINGS, database=database)
    else:
        settings = replace(SETTINGS, grpc_transport=GrpcTransport(request.param))
    async with open_node(settings) as opened:
        yield opened
    if name:
        databases.remove(name)


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as opened:
        yield opened


async def revoke(client, text):
    row = tuple_message(text)
    where = base.TupleFilter(
        entity=base.EntityFilter(type=row.entity.type, ids=[row.entity.id]),
        relation=row.relation,
        subject=base.SubjectFilter(type=row.subject.type, ids=[row.subject.id]),
    )
    await client.call("Data.DeleteRelationships", pb.RelationshipDeleteRequest(tenant_id="t1", filter=where))


async def test_every_write_records_its_caller_request_and_reason(channel):
    writer, auditor = client_of(channel, "writer"), client_of(channel)
    bundle = {"name": "b", "operations": [{"relationships_write": ["doc:2#owner@user:ann"]}]}
    version = {"version": "v0", "schema": SCHEMA, "created_at": {"seconds": 1}}
    rows = {"metadata": {}, "tuples": [tuple_message("doc:1#owner@user:ann")]}
    docs = {"entity": {"type": "doc", "ids": ["1"]}}
    partials = {"doc": {"write": ["relation editor @user"]}}
    calls = [
        ("Tenancy.Create", pb.TenantCreateRequest(id="t", name="name")),
        ("Backup.WriteTenant", backup_pb2.BackupWriteTenantRequest(tenant_id="t", name="n", created_at={"seconds": 1})),
        ("Backup.WriteSchemas", backup_pb2.BackupWriteSchemasRequest(tenant_id="t", versions=[version])),
        ("Schema.Write", pb.SchemaWriteRequest(tenant_id="t", schema=SCHEMA)),
        ("Schema.PartialWrite", pb.SchemaPartialWriteRequest(tenant_id="t", metadata={}, partials=partials)),
        ("Data.Write", pb.DataWriteRequest(tenant_id="t", **rows)),
        ("Data.Delete", pb.DataDeleteRequest(tenant_id="t", tuple_filter=docs, attribute_filter={})),
        ("Data.WriteRelationships", pb.RelationshipWriteRequest(tenant_id="t", **rows)),
        ("Data.DeleteRelationships", pb.RelationshipDeleteRequest(tenant_id="t", filter=docs)),
        ("Bundle.Write", pb.BundleWriteRequest(tenant_id="t", bundles=[bundle])),
        ("Data.RunBundle", pb.BundleRunRequest(tenant_id="t", name="b")),
        ("Bundle.Delete", pb.BundleDeleteRequest(tenant_id="t", name="b")),
        ("Tenancy.Delete", pb.TenantDeleteRequest(id="t")),
    ]
    seen, callers = set(), set()
    for method, request in calls:
        await writer.call(method, request)
        (entry,) = [entry for entry in await history(auditor, "t") if entry.id not in seen]
        seen.add(entry.id)
        callers.add(entry.author.caller)
        assert (entry.author.request_id, entry.author.reason) == ("r-1", REASON), method
    await auditor.write_schema(SCHEMA, "t")
    (caller,) = callers
    assert caller not in ("", "writer", (await history(auditor, "t"))[0].author.caller)
    assert len(await history(auditor, "t", caller=caller)) == 3
    with pytest.raises(grpc.aio.AioRpcError) as refused:
        await history(writer)
    assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED


async def test_rest_takes_a_reason_encoded_or_not_and_refuses_a_bad_one(node):
    accepted, refused = [encode_reason(REASON), REASON.encode(), "Büro".encode("latin-1")], ["%ff", "%00", "x" * 1001]
    for header in accepted + refused:
        status, _ = await post(node, "schemas/write", {"schema": SCHEMA}, header)
        assert status == (200 if header in accepted else 400), header
    _, page = await post(node, "history", {"kinds": ["HISTORY_KIND_SCHEMA"]})
    assert [entry["author"]["reason"] for entry in page["entries"]] == ["Büro", REASON, REASON]
    assert all(entry["author"]["request_id"] for entry in page["entries"])
    for bad in ({"involving": "user"}, {"kinds": [0]}, {"entity": "doc:1#owner"}, {"continuous_token": "?"}):
        assert (await post(node, "history", bad))[0] == 400, bad


async def test_explain_names_who_granted_and_who_revoked(channel):
    hr, security = client_of(channel, reason="joined"), client_of(channel, reason="left")
    member, viewer, question = "group:a#member@user:ann", "doc:1#viewer@group:a#member", "doc:1#view@user:ann"
    await hr.write_schema(SCHEMA)
    await hr.write(member, viewer, "doc:1#viewer@user:ben", "doc:2#viewer@user:ann", "doc:1#blocked@user:ann")
    for unrelated in ("doc:1#viewer@user:ben", "doc:2#viewer@user:ann", "doc:1#blocked@user:ann"):
        await revoke(security, unrelated)
    allowed, earlier = await explain(hr, question), datetime.now(UTC)
    caller = allowed.evidence[0].author.caller
    assert [one.author.reason for one in allowed.evidence] == ["joined", "joined"]
    assert f" UTC by {caller}: joined" in allowed.text
    assert not (await explain(hr, "doc:1#view@user:stranger")).revoked

    await revoke(security, member)
    denied = await explain(hr, question)
    assert [(one.item, one.author.reason) for one in denied.revoked] == [(member, "left")]
    assert f" Revoked: {member} on " in denied.text
    assert f" UTC by {caller}: left\n" in denied.text
    await revoke(security, viewer)
    assert [one.item for one in (await explain(hr, question)).revoked] == [viewer, member]

    await client_of(channel, reason="returned").write(member, viewer)
    assert {one.author.reason for one in (await explain(hr, question)).evidence} == {"returned"}
    assert {one.author.reason for one in (await explain(hr, question, at=earlier)).evidence} == {"joined"}
    then = await explain(hr.at_snapshot(), question, snap_token=denied.snap_token)
    assert [one.item for one in then.revoked] == [member]
    assert not (await explain(hr, question, without=[tuple_message(member)])).revoked


async def test_explain_names_the_author_after_garbage_collection():
    database = DatabaseSettings(garbage_collection=GarbageCollection(window_s=0.0, interval_s=0.01, timeout_s=60))
    async with (
        open_node(replace(SETTINGS, database=database)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
    ):
        client = client_of(channel)
        await client.write_schema(SCHEMA)
        token = await client.write("doc:1#owner@user:ann", "doc:1#owner@user:ben")
        await revoke(client, "doc:1#owner@user:ben")
        await client.write("doc:2#owner@user:ann")
        async with asyncio.timeout(PATIENCE_S):
            while await client.at_snapshot().can("doc:1#view@user:ben", snap_token=token):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        (evidence,) = (await explain(client, "doc:1#view@user:ann")).evidence
        assert (evidence.author.reason, evidence.since_or_earlier) == (REASON, False)
        assert (await explain(client, "doc:1#view@user:ben")).revoked


@pytest.mark.slow
async def test_a_node_removes_history_after_its_retention():
    settings = replace(SETTINGS, database=DatabaseSettings(history_retention_s=0.001))
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = client_of(channel)
        await client.write_schema(SCHEMA)
        async with asyncio.timeout(PATIENCE_S):
            while await history(client):  # noqa: ASYNC110
                await asyncio.sleep(0.05)

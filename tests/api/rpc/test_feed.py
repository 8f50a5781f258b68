"""The options of Feed.Watch, Relationships and Checks.Decide, as gRPC clients see them."""

import asyncio

import grpc
import pytest

from ringward.api.rpc import commit_messages
from ringward.api.settings import WatchSettings
from ringward.model.snapshot import decode_snap_token
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.relationships_pb2 import CountRelationshipsRequest, ReadRelationshipsRequest
from tests.api.feed_calls import feed, texts
from tests.support.api import SCHEMA
from tests.support.client import TENANT, check_request, explanation

OWNER, MEMBER = "doc:a#owner@user:1", "group:g#member@user:1"


@pytest.fixture
def heartbeat_s():
    return 1000


@pytest.fixture
def node_settings(any_store, heartbeat_s):
    watch = WatchSettings(enabled=True, heartbeat_interval_s=heartbeat_s)
    return NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, watch=watch, database=any_store)


async def test_a_stream_has_a_start_and_versions_only_on_request(channel, client):
    async with feed(channel) as plain, feed(channel, send_start=True) as started:
        first = await started()
        await client.write_schema(SCHEMA)
        await client.write(OWNER)
        for message in (await plain(), await started()):
            assert (texts(message), message.HasField("start"), message.schema_version) == ([f"+{OWNER}"], False, "")
    assert (first.HasField("start"), first.start.warnings, first.schema_version) == (True, [], "")
    async with feed(channel, snap_token=first.changes.snap_token) as resumed:
        assert texts(await resumed()) == [f"+{OWNER}"]


async def test_a_version_comes_before_the_changes_that_need_it(channel, client, monkeypatch):
    monkeypatch.setattr("ringward.api.rpc.feed_options._SCHEMA_POLL_S", 1000)
    async with feed(channel, with_schemas=True) as read:
        start = await read()
        version = await client.write_schema(f"{SCHEMA} entity tag {{ relation owner @user }}")
        await client.write("tag:a#owner@user:1")
        report = await read()
        assert start.schema_version not in ("", version)
        assert (report.schema_version, report.changes) == (version, start.changes)
        assert texts(await read()) == ["+tag:a#owner@user:1"]


@pytest.mark.parametrize("heartbeat_s", [0.05])
async def test_heartbeats_pass_the_commits_that_a_filter_leaves_out(channel, client):
    async with feed(channel, entity_types=["group"]) as read:
        seen = [await read()]
        arrived = asyncio.ensure_future(read())
        while not arrived.done() or arrived.result().changes.snap_token == seen[0].changes.snap_token:
            arrived = asyncio.ensure_future(read()) if arrived.done() else arrived
            await client.write(OWNER)
        assert texts(arrived.result()) == []


@pytest.mark.parametrize("whole_rows", [0, 100], ids=["read in parts", "read whole"])
async def test_a_filter_keeps_the_parts_of_a_large_commit_together(channel, client, monkeypatch, whole_rows):
    monkeypatch.setattr("ringward.storage.commit_changes.MAX_WHOLE_ROWS", whole_rows)
    monkeypatch.setattr(commit_messages, "_STRETCH_BYTES", 0)
    monkeypatch.setattr(commit_messages, "MAX_RESPONSE_BYTES", 60)  # one change in each part
    monkeypatch.setattr(commit_messages, "_MAX_CHUNK_BYTES", 0)
    async with feed(channel, relations=["member"]) as read:
        before = (await read()).changes.snap_token
        after = await client.write(MEMBER, OWNER, f"{MEMBER}2", f"{OWNER}2", attributes=["doc:a$size|integer:1"])
        parts = [await read() for _ in range(2)]
    assert [(texts(each), each.changes.incomplete) for each in parts] == [
        ([f"+{MEMBER}"], True),
        ([f"+{MEMBER}2"], False),
    ]
    assert parts[0].changes.snap_token == before
    # The two tokens may list different transactions of other databases as in progress.
    assert decode_snap_token(parts[1].changes.snap_token).xmax == decode_snap_token(after).xmax


@pytest.mark.usefixtures("client")
async def test_the_start_warns_of_a_stream_that_would_stay_silent(channel):
    async with feed(channel, "mistyped", send_start=True) as read:
        assert "tenant 'mistyped' has no schema" in (await read()).start.warnings[0]
    async with feed(channel, entity_types=["doc", "dok"], relations=["owner", "member"]) as read:
        assert [each.split("'")[1] for each in (await read()).start.warnings] == ["dok", "member"]


async def test_following_from_the_token_of_a_page_misses_nothing(channel, client):
    await client.write(OWNER, MEMBER)
    request = ReadRelationshipsRequest(tenant_id=TENANT, page_size=1)
    first = await client.call("Relationships.Read", request)
    await client.write(f"{OWNER}2")
    request.continuous_token = first.continuous_token
    last = await client.call("Relationships.Read", request)
    assert (last.snap_token, last.continuous_token, last.is_narrowed) == (first.snap_token, "", False)
    async with feed(channel, snap_token=last.snap_token) as read:
        assert texts(await read()) == [f"+{OWNER}2"]


@pytest.mark.parametrize("any_store", ["memory"], indirect=True)
@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"entity_id_prefix": "a"}, "needs a filter with the entity's type"),
        ({"entity_id_prefix": "a", "filter": {"entity": {"type": "doc", "ids": ["a"]}}}, "without its ids"),
        ({"entity_id_prefix": "\0", "filter": {"entity": {"type": "doc"}}}, "NUL"),
        ({"relations": ["owner"], "filter": {"relation": "viewer"}}, "add that to relations"),
        ({"relations": [""]}, "none of them empty"),
        ({"relations": ["owner", "onwer"]}, "unknown relation 'onwer'"),
    ],
)
async def test_a_filter_that_cannot_be_meant_is_refused(client, fields, text):
    for method, kind in (("Read", ReadRelationshipsRequest), ("Count", CountRelationshipsRequest)):
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await client.call(f"Relationships.{method}", kind(tenant_id=TENANT, **fields))
        assert text in explanation(refused.value)


@pytest.mark.parametrize("any_store", ["memory"], indirect=True)
async def test_decide_gives_an_item_the_error_of_its_check(client):
    await client.write(OWNER)
    checks = [check_request(f"doc:a#{each}@user:1") for each in ("owner", "blocked", "veiw")]
    items = [{"entity": each.entity, "permission": each.permission, "subject": each.subject} for each in checks]
    request = pb.PermissionBulkCheckRequest(tenant_id=TENANT, metadata=checks[0].metadata, items=items)
    allowed, denied, failed = (await client.call("Checks.Decide", request)).results
    with pytest.raises(grpc.aio.AioRpcError) as refused:
        await client.call("Permission.Check", checks[2])
    assert (allowed.can, denied.can, failed.can) == (base.CHECK_RESULT_ALLOWED, base.CHECK_RESULT_DENIED, 0)
    assert not denied.HasField("error")
    error = failed.error
    assert (error.code, error.reason) == (refused.value.code().value[0], refused.value.details())
    assert error.explanation == explanation(refused.value)

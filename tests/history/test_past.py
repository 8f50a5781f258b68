"""Questions about the past through a running node: who may ask, what is refused, and where the past ends."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import grpc
import pytest

from ringward.api.settings import DecisionLogSettings
from ringward.auth.settings import InsightSettings
from ringward.node.node import open_node
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2
from tests.support.client import check_request
from tests.support.insight_calls import SETTINGS, ask_past, client_of, earliest_in, explain, logged, post
from tests.support.insight_nodes import SCHEMA, refusal

ANN = "doc:1#view@user:ann"


def now():
    return datetime.now(UTC)


def ask(client, as_of, **question):
    return ask_past(client, as_of, **(question or {"check": check_request(ANN)}))


async def test_a_moment_before_a_restore_is_refused(any_node):
    before = now()
    version = {"version": "v0", "schema": SCHEMA, "created_at": {"seconds": 1}}
    await any_node.client.call(
        "Backup.WriteSchemas", backup_pb2.BackupWriteSchemasRequest(tenant_id="t1", versions=[version])
    )
    await any_node.client.write("doc:1#viewer@user:ann")
    for call in (ask(any_node.client, before), explain(any_node.client, ANN, at=before)):
        code, text = await refusal(call)
        assert code is grpc.StatusCode.NOT_FOUND
        assert before < earliest_in(text)
    assert (await ask(any_node.client, earliest_in(text))).moment.schema_version == "v0"


async def test_a_token_from_before_the_first_schema_never_uses_the_latest(any_node):
    await any_node.client.write_schema(SCHEMA, "other")
    too_old = await any_node.client.write("doc:1#viewer@user:ann", tenant="other")
    newest = await any_node.client.write("doc:2#viewer@user:ann", tenant="other")
    first = await any_node.client.write_schema(SCHEMA)
    await any_node.client.write_schema(SCHEMA + "entity team {}")
    assert (await ask(any_node.client, newest)).moment.schema_version == first
    past = any_node.client.at_snapshot()
    assert (await explain(past, ANN, snap_token=newest)).schema_version == first
    for call in (ask(any_node.client, too_old), explain(past, ANN, snap_token=too_old)):
        assert "had no schema" in (await refusal(call))[1]


async def test_the_author_of_a_large_write_is_explained(any_node):
    await any_node.client.write_schema(SCHEMA)
    levels = [f"doc:{number}$note|string:a" for number in range(600)]
    await any_node.client.write("doc:1#viewer@user:ann", attributes=levels)
    (evidence,) = (await explain(any_node.client, ANN)).evidence
    assert evidence.author.request_id == "r-1"


@pytest.mark.parametrize(
    ("as_of", "question", "problem"),
    [
        ("", {}, "expected a snap token"),
        ("MjkwMToyOTAxOjI5MDI6MjkwMQ==", {}, "expected a snap token of this database"),  # of Permify
        ("AQAAAAAAAAA=", {}, "expected a snap token of this database"),
        ("yesterday", {}, "malformed snap token"),
        (timedelta(hours=1), {}, "lies in the future"),
        (timedelta(), {"check": check_request(ANN, tenant="other")}, "names the tenant 'other'"),
        (timedelta(), {"check": check_request(ANN, snap_token="MToyOjI6")}, "a moment of its own"),
        (timedelta(), {"count_relationships": {"snap_token": "MToyOjI6"}}, "a moment of its own"),
        (timedelta(), {"check": check_request(ANN, depth=1)}, "Depth"),
    ],
)
async def test_an_invalid_request_is_refused(memory_node, as_of, question, problem):
    await memory_node.client.write_schema(SCHEMA)
    code, text = await refusal(ask(memory_node.client, as_of if isinstance(as_of, str) else now() + as_of, **question))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert problem in text


async def test_a_list_of_the_present_cannot_be_continued_in_the_past(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    await client.write("doc:1#viewer@user:ann", "doc:2#viewer@user:ann")
    then = now()
    await client.write("doc:3#viewer@user:ann")
    lookup = pb.PermissionLookupEntityRequest(
        tenant_id="t1", metadata={"depth": 20}, entity_type="doc", permission="view", page_size=1
    )
    lookup.subject.CopyFrom(base.Subject(type="user", id="ann"))
    of_present = (await client.call("Permission.LookupEntity", lookup)).continuous_token
    lookup.continuous_token = (await ask(client, then, lookup_entity=lookup)).lookup_entity.continuous_token
    last_page = (await ask(client, then, lookup_entity=lookup)).lookup_entity
    assert (last_page.entity_ids, last_page.continuous_token) == (["2"], "")
    lookup.continuous_token = of_present
    assert "of another moment" in (await refusal(ask(client, then, lookup_entity=lookup)))[1]


async def test_a_list_of_attributes_is_continued_only_at_its_own_moment(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    notes = ["doc:1$note|string:a", "doc:2$note|string:b"]
    then, later = [await client.write(attributes=notes) for _ in range(2)]
    read = pb.AttributeReadRequest(tenant_id="t1", metadata={}, filter={}, page_size=1)
    of_present = (await client.call("Data.ReadAttributes", read)).continuous_token
    read.continuous_token = (await ask(client, then, read_attributes=read)).read_attributes.continuous_token
    assert (await ask(client, then, read_attributes=read)).read_attributes.attributes[0].entity.id == "2"
    assert "of another moment" in (await refusal(ask(client, later, read_attributes=read)))[1]
    read.continuous_token = of_present
    assert (await refusal(ask(client, then, read_attributes=read)))[0] is grpc.StatusCode.INVALID_ARGUMENT


async def test_rest_takes_the_tenant_from_the_path_and_refuses_unknown_fields(memory_node):
    await memory_node.client.write_schema(SCHEMA)
    token = await memory_node.client.write("doc:1#viewer@user:ann")
    await memory_node.client.write("doc:2#viewer@user:ann")
    status, body = await post(memory_node.node, "past", {"snap_token": token, "count_relationships": {}})
    assert (status, body["count_relationships"]["count"]) == (200, "1")
    for wrong in (
        {"as_of": token, "count_relationships": {}},
        {"snap_token": token, "count_relationships": {"id": "1"}},
    ):
        assert (await post(memory_node.node, "past", wrong))[0] == 400


@pytest.mark.slow
async def test_a_past_answer_is_not_logged(tmp_path):
    settings = replace(
        SETTINGS,
        auth=None,
        insight=InsightSettings(),
        decisions=DecisionLogSettings(path=tmp_path / "log", sample_allowed=1),
    )
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = client_of(channel)
        await client.write_schema(SCHEMA)
        await ask(client, now())
        permissions = {"metadata": {"depth": 20}, "entity": {"type": "doc", "id": "1"}}
        await ask(client, now(), subject_permission={**permissions, "subject": {"type": "user", "id": "ann"}})
        await client.can("doc:2#view@user:ann")
        assert [record.entity for record in await logged(channel, 1)] == ["doc:2"]


async def test_a_question_needs_insight_and_its_own_role(node_with_keys):
    await node_with_keys("admin").write_schema(SCHEMA)
    count = {"count_relationships": {}}
    await ask(node_with_keys("insight,check"), now())
    await ask(node_with_keys("insight,read"), now(), **count)
    for roles, question, missing in (
        ("check,read", {}, "insight"),
        ("insight,read", {}, "check"),
        ("insight,check", count, "read"),
    ):
        code, text = await refusal(ask(node_with_keys(roles), now(), **question))
        assert code is grpc.StatusCode.PERMISSION_DENIED
        assert f"needs the role '{missing}'" in text
    assert "no role in the tenant" in (await refusal(ask(node_with_keys("admin of another tenant"), now())))[1]

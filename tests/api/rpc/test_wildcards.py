"""Wildcards work in every call, on both stores, with and without the tenant index."""

from dataclasses import replace

import aiohttp
import grpc
import pytest

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2
from ringward.tools.client.schema_text import print_definition
from tests.support.client import check_request, context

SCHEMA = """
entity user {}
entity org {
  relation staff @user @user:*
  relation left @user
  permission member = staff not left
}
entity doc {
  relation viewer @user @user:* @org#member
  relation banned @user
  relation reader @user
  permission view = viewer not banned
  permission read = (viewer not banned) and reader
}
"""
PUBLIC = "doc:1#viewer@user:*"
COMMON = {"tenant_id": "t1", "metadata": {"depth": 20}}
DOC = {"type": "doc", "id": "1"}


@pytest.fixture(params=[0, 2**24], ids=["store", "index"])
async def node(request, node_settings, any_store):
    settings = replace(node_settings, database=any_store, http=RestSettings(port=0), index_bytes=request.param)
    async with open_node(settings) as node:
        yield node


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield channel


async def subjects(client, permission, method="Lookup.Subjects", **fields):
    fields |= {"entity": DOC, "permission": permission, "subject_reference": {"type": "user"}}
    return await client.call(method, pb.PermissionLookupSubjectRequest(**COMMON, **fields))


async def known(client, permission):
    return (await subjects(client, permission, "Permission.LookupSubject")).subject_ids


async def test_checks_follow_writes_deletions_tokens_and_schema_versions(client):
    plain = await client.write_schema(SCHEMA.replace(" @user:*", ""))
    update = {"doc": {"update": ["relation viewer @user @user:*"]}}
    await client.call("Schema.PartialWrite", pb.SchemaPartialWriteRequest(tenant_id="t1", metadata={}, partials=update))
    read = await client.call("Schema.Read", pb.SchemaReadRequest(tenant_id="t1", metadata={}))
    assert "relation viewer @user @user:*\n" in print_definition(read.schema)
    ann = "doc:1#view@user:ann"
    before = await client.allowing("ineffective-rows").write("doc:1#banned@user:eve", "doc:1#banned@user:*")
    assert not await client.can(ann)
    assert await client.can(ann, context=context(PUBLIC))
    during = await client.write(PUBLIC)
    assert await client.can(ann)
    assert not await client.can("doc:1#view@user:eve")
    assert not await client.can(ann, schema_version=plain)
    assert await client.can("doc:1#viewer@user:*", schema_version=plain)
    deletion = {"entity": {"type": "doc", "ids": ["1"]}, "relation": "viewer"}
    await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id="t1", tuple_filter=deletion, attribute_filter={}))
    past = client.at_snapshot()
    assert [await past.can(ann, snap_token=token) for token in ("", during, before)] == [False, True, False]


async def test_lookups_are_exact_under_exclusions_and_intersections(client, node):
    await client.write_schema(SCHEMA)
    await client.write("doc:1#viewer@org:a#member", "org:a#staff@user:*", "doc:2#viewer@user:*")
    await client.write(*(f"doc:1#reader@user:{one}" for one in ("ann", "eve", "old")))
    assert await known(client, "view") == ["*", "ann", "eve", "old"]
    await client.write("doc:1#banned@user:eve", "org:a#left@user:old")
    assert await known(client, "view") == await known(client, "read") == ["ann"]
    read = await subjects(client, "read")
    assert (read.everyone, read.subject_ids, read.excluded_ids) == (False, ["ann"], [])

    first = await subjects(client, "view", page_size=1)
    await client.write("doc:1#banned@user:fay")
    second = await subjects(client.at_snapshot(), "view", page_size=1, continuous_token=first.continuous_token)
    assert [(page.everyone, page.excluded_ids) for page in (first, second)] == [(True, ["eve"]), (True, ["old"])]
    assert not second.continuous_token
    body = {"metadata": {"depth": 20}, "entity": DOC, "permission": "view", "subject_reference": {"type": "user"}}
    url = f"{node.rest_url}/v1/tenants/t1/permissions/subjects"
    async with aiohttp.ClientSession() as rest, rest.post(url, json=body) as response:
        assert (await response.json())["excluded_ids"] == ["eve", "fay", "old"]

    for user, ids in (("stranger", ["1", "2"]), ("eve", ["2"])):
        asked = {"subject": {"type": "user", "id": user}, **COMMON}
        request = pb.PermissionLookupEntityRequest(entity_type="doc", permission="view", **asked)
        assert (await client.call("Permission.LookupEntity", request)).entity_ids == ids
        all_of = pb.PermissionSubjectPermissionRequest(entity=DOC, **asked)
        results = (await client.call("Permission.SubjectPermission", all_of)).results
        assert (results["view"] == base_pb2.CHECK_RESULT_ALLOWED) == ("1" in ids)
    items = [
        {"entity": DOC, "permission": "view", "subject": {"type": "user", "id": one}} for one in ("zed", "eve", "*")
    ]
    bulk = await client.call("Permission.BulkCheck", pb.PermissionBulkCheckRequest(items=items, **COMMON))
    assert [one.can == base_pb2.CHECK_RESULT_ALLOWED for one in bulk.results] == [True, False, True]


async def test_expand_and_explain_show_the_wildcard(client):
    await client.write_schema(SCHEMA.replace("viewer @user @user:*", "viewer @user:*"))
    await client.write(PUBLIC, "doc:1#banned@user:eve")
    expand = pb.PermissionExpandRequest(tenant_id="t1", metadata={}, entity=DOC, permission="view")
    tree = (await client.call("Permission.Expand", expand)).tree
    assert [[one.id for one in side.leaf.subjects.subjects] for side in tree.expand.children] == [["*"], ["eve"]]
    for user, sentence in (
        ("ann", "every user is viewer of doc 1"),
        ("eve", "every user is viewer of doc 1, but eve is banned on it"),
    ):
        subject = check_request(f"doc:1#view@user:{user}").subject
        request = insight_pb2.ExplainRequest(entity=DOC, permission="view", subject=subject, **COMMON)
        assert (await client.call("Insight.Explain", request)).sentence == sentence


async def test_a_wildcard_is_never_listed_as_an_entity(client):
    user = "entity user {\n attribute strikes integer\n permission greet = few(strikes)\n}"
    await client.write_schema(SCHEMA.replace("entity user {}", user) + "rule few(strikes integer) { strikes < 3 }")
    await client.write(PUBLIC, "doc:1#reader@user:ann")
    asked = {"entity_type": "user", "permission": "greet", "subject": {"type": "user", "id": "ann"}}
    found = await client.call("Permission.LookupEntity", pb.PermissionLookupEntityRequest(**COMMON, **asked))
    assert found.entity_ids == ["ann"]

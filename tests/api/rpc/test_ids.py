"""Ids with signs and characters beyond ASCII work in every call, on both stores."""

from __future__ import annotations

from dataclasses import replace

import aiohttp
import grpc
import pytest

from ringward.api.settings import DecisionLogSettings, RestSettings
from ringward.node.node import open_node
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2
from tests.support.api import IDS
from tests.support.client import check_request, explanation
from tests.support.insight_calls import logged

IDS += ("\uff21", "😀")
LONGEST = "😀" * 256


@pytest.fixture
async def node(node_settings, any_store, tmp_path):
    log = DecisionLogSettings(path=tmp_path / "log", sample_allowed=1.0)
    async with open_node(replace(node_settings, database=any_store, http=RestSettings(port=0), decisions=log)) as node:
        yield node


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield channel


async def paged(client, method, request, field):
    found = []
    while True:
        page = await client.call(method, request)
        found += getattr(page, field)
        if not page.continuous_token:
            return found
        request.continuous_token = page.continuous_token


async def test_lookups_are_paged_in_order_of_code_points(client):
    await client.write(*(f"doc:{each}#owner@user:josé" for each in IDS), *(f"doc:é#viewer@user:{each}" for each in IDS))
    await client.write(attributes=[f"doc:{LONGEST}$public|boolean:true"])
    common = {"tenant_id": "t1", "metadata": {"depth": 20}, "permission": "view", "page_size": 2}
    entities = pb.PermissionLookupEntityRequest(entity_type="doc", subject={"type": "user", "id": "josé"}, **common)
    subjects = pb.PermissionLookupSubjectRequest(
        entity={"type": "doc", "id": "é"}, subject_reference={"type": "user"}, **common
    )
    assert await paged(client, "Permission.LookupEntity", entities, "entity_ids") == sorted([*IDS, "é", LONGEST])
    assert await paged(client, "Permission.LookupSubject", subjects, "subject_ids") == sorted(IDS)


@pytest.mark.slow
async def test_ids_are_compared_exactly_in_checks_deletions_history_and_the_log(client, channel):
    for each in (*IDS, LONGEST):
        question, entity = f"doc:{each}#view@user:{each}", {"type": "doc", "ids": [each]}
        assert not await client.can(question)
        await client.write(f"doc:{each}#viewer@group:{each}#member", f"group:{each}#member@user:{each}")
        assert await client.can(question)
        assert not await client.can(f"doc:{each}#view@user:jose")
        if each != "jose\u0301":  # it stays, and must not count for the composed form
            deletion = pb.DataDeleteRequest(tenant_id="t1", tuple_filter={"entity": entity}, attribute_filter={})
            await client.call("Data.Delete", deletion)
            assert not await client.can(question)
    history = await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id="t1", entity=f"doc:{LONGEST}"))
    assert len(history.entries) == 2
    assert [each.entity for each in await logged(channel, 3, subject="user:josé")] == ["doc:josé"] * 3


async def test_rest_and_bundles_keep_the_ids(client, node):
    templates = ["doc:/todos/{todoId}#owner@user:{{.who}}"]
    bundle = {"name": "own", "arguments": ["who"], "operations": [{"relationships_write": templates}]}
    await client.call("Bundle.Write", pb.BundleWriteRequest(tenant_id="t1", bundles=[bundle]))
    async with aiohttp.ClientSession(f"{node.rest_url}/v1/tenants/t1/", raise_for_status=True) as rest:

        async def post(path, **body):
            async with rest.post(path, json=body) as response:
                return await response.json()

        for each in IDS:
            await post("data/run-bundle", name="own", arguments={"who": each})
            question = {"entity": {"type": "doc", "id": "/todos/{todoId}"}, "subject": {"type": "user", "id": each}}
            answer = await post("permissions/check", metadata={"depth": 20}, permission="view", **question)
            assert answer["can"] == "CHECK_RESULT_ALLOWED"
        read = await post("data/relationships/read", metadata={}, filter={})
    assert [each["subject"]["id"] for each in read["tuples"]] == list(IDS)


async def test_an_invisible_character_is_refused_by_name(client):
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await client.call("Permission.Check", check_request("doc:1#view@user:jo\u200bsé"))
    assert caught.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert r"'jo\u200bsé' has U+200B ZERO WIDTH SPACE" in explanation(caught.value)

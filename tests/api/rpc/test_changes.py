"""Changes.Apply through a node: filters, limits, statuses and authors."""

from __future__ import annotations

import grpc
import pytest

from ringward.node.node import open_node
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from tests.support.api import SCHEMA
from tests.support.client import explanation, tuple_message
from tests.support.insight_calls import REASON, SETTINGS, client_of, history, post

DOC = {"type": "doc", "ids": ["1"]}
ANN = "doc:1#owner@user:ann"
INVALID, NOT_FOUND = grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND


@pytest.fixture
async def node():
    async with open_node(SETTINGS) as opened:
        yield opened


@pytest.fixture
async def client(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = client_of(channel)
        await client.write_schema(SCHEMA)
        await client.write(ANN)
        yield client


async def refusal(client, **fields):
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await client.call("Changes.Apply", ApplyRequest(tenant_id="t1", **fields))
    return caught.value.code(), explanation(caught.value)


async def test_change_returns_a_token_and_records_its_author(client):
    writes = [{"tuple": tuple_message("doc:1#owner@user:bob")}]
    request = ApplyRequest(tenant_id="t1", deletes=[{"tuple_filter": {"entity": DOC}}], relationships=writes)
    token = (await client.call("Changes.Apply", request)).snap_token
    assert [await client.can(f"doc:1#view@user:{name}", snap_token=token) for name in ("ann", "bob")] == [False, True]
    entries = await history(client, entity="doc:1")
    assert [(entry.author.request_id, entry.author.reason) for entry in entries] == [("r-1", REASON)] * 3


async def test_failed_precondition_names_its_filter_over_grpc_and_rest(node, client):
    owners = {"tuple_filter": {"entity": {"type": "doc", "ids": ["1", "2"]}, "relation": "owner"}}
    fields = {"preconditions": [{"must_not_exist": owners}], "deletes": [owners]}
    message = "precondition failed: doc:{1, 2}#owner must not exist"
    assert await refusal(client, **fields) == (grpc.StatusCode.FAILED_PRECONDITION, message)
    status, body = await post(node, "changes/apply", fields)
    assert (status, body["code"], body["message"]) == (409, 9, message)
    assert await client.can(ANN)


async def test_invalid_filters_are_refused_in_deletes_and_preconditions(client):
    for where, code, message in [
        ({}, INVALID, "value is required"),
        ({"tuple": {}}, INVALID, "value is required"),
        ({"tuple_filter": {}}, INVALID, "too broad"),
        ({"attribute_filter": {}}, INVALID, "too broad"),
        ({"tuple_filter": {"entity": {"type": "doc"}, "subject": {"type": "user"}}}, INVALID, "'doc#@user' is too"),
        ({"tuple_filter": {"entity": {"ids": ["1"]}}}, INVALID, "too broad"),
        ({"tuple_filter": {"entity": {"type": "doc", "ids": [""]}}}, INVALID, "empty id"),
        ({"tuple_filter": {"entity": {"type": "doc", "ids": ["1"] * 1001}}}, INVALID, "at most 1000"),
        ({"tuple_filter": {"entity": {"type": "dco", "ids": ["1"]}}}, NOT_FOUND, "unknown entity type 'dco'"),
        ({"tuple_filter": {"entity": DOC, "relation": "view"}}, NOT_FOUND, "unknown relation 'view'"),
        ({"tuple_filter": {"subject": {"type": "usr", "ids": ["1"]}}}, NOT_FOUND, "unknown subject type 'usr'"),
        ({"tuple": tuple_message("doc:1#viewer@group:1#membr")}, NOT_FOUND, "unknown subject relation 'membr'"),
        ({"attribute_filter": {"entity": DOC, "attributes": ["pub"]}}, NOT_FOUND, "unknown attribute 'pub'"),
    ]:
        for fields in ({"deletes": [where]}, {"preconditions": [{"must_not_exist": where}]}):
            found, text = await refusal(client, **fields)
            assert (found, message in text) == (code, True), (fields, text)
    assert (await refusal(client, preconditions=[{}]))[0] is INVALID
    assert await client.can(ANN)


async def test_misspelt_field_does_not_widen_a_delete(node, client):
    status, _ = await post(node, "changes/apply", {"deletes": [{"tuple_filter": {"entity": DOC, "relaton": "viewer"}}]})
    assert status == 400
    assert await client.can(ANN)


async def test_a_change_is_applied_only_until_not_after(client):
    code, text = await refusal(client, deletes=[{"tuple": tuple_message(ANN)}], not_after={"seconds": 86_400})
    assert (code, text[:33]) == (grpc.StatusCode.DEADLINE_EXCEEDED, "not_after is 1970-01-02T00:00:00Z")
    request = ApplyRequest(tenant_id="t1", deletes=[{"tuple": tuple_message(ANN)}], not_after={"seconds": 2**32})
    assert (await client.call("Changes.Apply", request)).deleted == 1

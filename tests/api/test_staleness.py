"""The staleness request header and the age response header, over gRPC and HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message

from ringward.api.headers import MAX_STALENESS, note_state, read_headers
from ringward.api.settings import RestSettings
from ringward.cluster.invoker.state.state import State
from ringward.model.current_call import CurrentCall, StalenessBound, current_call
from ringward.model.errors import InvalidRequest
from ringward.node.node import Node, open_node
from ringward.node.settings import GrpcTransport, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import Client, check_request, explanation
from tests.support.current_call import in_call, with_headers
from tests.support.grant_lists import grants_request
from tests.support.patience import PATIENCE_S
from tests.support.rest import client_of

SCHEMA = "entity user {} entity doc { relation viewer @user  permission view = viewer }"
ANN = "doc:1#view@user:ann"
DEFAULT = StalenessBound(1.0, 60.0)


def bound_of(**headers):
    call = CurrentCall(with_headers(**headers))
    read_headers(call, DEFAULT)
    return call.bound


# --- the header ---


@pytest.mark.parametrize(
    ("text", "seconds"), [("5", 5.0), ("0.5", 0.5), ("5s", 5.0), (" 2.25s ", 2.25), ("0", 0.0), ("0s", 0.0)]
)
def test_header_sets_the_normal_and_the_outage_bound(text: str, seconds: float) -> None:
    assert bound_of(ringward_max_staleness=text) == (seconds, seconds)


def test_default_applies_without_the_header() -> None:
    assert bound_of() == DEFAULT


@pytest.mark.parametrize(
    "text", ["", "-1", "soon", "nan", "inf", "1e3", "5m", "1,5", "\u0665", "5 s", "1" * 10, "s" * 10_000]
)
def test_invalid_seconds_are_rejected_and_quoted(text: str) -> None:
    with pytest.raises(InvalidRequest) as refusal:
        bound_of(ringward_max_staleness=text)
    assert str(refusal.value).startswith(f"{MAX_STALENESS}: expected seconds, as in 5, 0.5 or 5s, got {text[:100]!r}")
    assert len(str(refusal.value)) < 200


def test_age_is_rounded_up() -> None:
    assert current_call().response_headers == ()
    with in_call(bound=DEFAULT):
        assert current_call().response_headers == ()
        note_state(State(None, None, "", age_s=0.0101))
        note_state(State(None, None, "", age_s=0.0001))
        assert current_call().response_headers == (("ringward-staleness", "0.011"),)


# --- a node ---


@pytest.fixture
async def node(transport: GrpcTransport) -> AsyncIterator[Node]:
    settings = NodeSettings("127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1, http=RestSettings(port=0))
    async with open_node(settings) as opened:
        yield opened


@pytest.fixture
async def client(node: Node) -> AsyncIterator[Client]:
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write("doc:1#viewer@user:ann")
        yield client


def lookup() -> pb.PermissionLookupEntityRequest:
    return pb.PermissionLookupEntityRequest(
        tenant_id="t1",
        metadata=pb.PermissionLookupEntityRequestMetadata(depth=20),
        entity_type="doc",
        permission="view",
        subject=base.Subject(type="user", id="ann"),
    )


REQUESTS: Mapping[str, Message] = {
    "Permission.Check": check_request(ANN),
    "Permission.BulkCheck": pb.PermissionBulkCheckRequest(
        tenant_id="t1",
        metadata=pb.PermissionCheckRequestMetadata(depth=20),
        items=[
            pb.PermissionBulkCheckRequestItem(
                entity=base.Entity(type="doc", id=id_), permission="view", subject=base.Subject(type="user", id="ann")
            )
            for id_ in "12"
        ],
    ),
    "Permission.Expand": pb.PermissionExpandRequest(
        tenant_id="t1",
        metadata=pb.PermissionExpandRequestMetadata(),
        entity=base.Entity(type="doc", id="1"),
        permission="view",
    ),
    "Permission.SubjectPermission": pb.PermissionSubjectPermissionRequest(
        tenant_id="t1",
        metadata=pb.PermissionSubjectPermissionRequestMetadata(depth=20),
        entity=base.Entity(type="doc", id="1"),
        subject=base.Subject(type="user", id="ann"),
    ),
    "Permission.LookupEntity": lookup(),
    "Grants.List": grants_request("doc:1#view"),
    "Data.ReadRelationships": pb.RelationshipReadRequest(
        tenant_id="t1",
        metadata=pb.RelationshipReadRequestMetadata(),
        filter=base.TupleFilter(entity=base.EntityFilter(type="doc")),
    ),
}


@pytest.mark.both_transports
@pytest.mark.parametrize("method", REQUESTS)
async def test_answer_at_a_cached_head_reports_its_age(client: Client, method: str) -> None:
    request = REQUESTS[method]
    exact = await client.answer("Permission.Check", check_request(ANN))  # from here on a head is known
    assert exact.age_s is None
    older = await client.answer(method, request, max_staleness="30")
    assert older.age_s is not None
    assert 0 < older.age_s < 30
    assert (await client.answer(method, request, max_staleness="0")).age_s is None
    assert (await client.answer(method, request)) == (older.message, None)


async def test_an_older_answer_shows_the_writes_of_its_own_node(client: Client) -> None:
    ben = check_request("doc:1#view@user:ben")
    await client.answer("Permission.Check", check_request(ANN))
    await client.write("doc:1#viewer@user:ben")
    told = [
        (await client.answer("Permission.Check", ben, max_staleness=text)).message.can for text in ("30", "0", "30")
    ]
    assert told == [base.CHECK_RESULT_ALLOWED] * 3


@pytest.mark.both_transports
async def test_a_stream_opens_with_its_age(client: Client, node: Node) -> None:
    await client.answer("Permission.Check", check_request(ANN))
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        call: Any = channel.unary_stream("/base.v1.Permission/LookupEntityStream")
        stream = call(lookup().SerializeToString(), metadata=((MAX_STALENESS, "30"),), timeout=PATIENCE_S)
        assert len([message async for message in stream]) == 1
        assert float(dict(await stream.initial_metadata())["ringward-staleness"]) > 0


async def test_non_numeric_header_is_rejected_with_its_value(client: Client) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.answer("Permission.Check", check_request(ANN), max_staleness="-5")
    assert refusal.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert "got '-5'" in explanation(refusal.value)


async def test_http_has_the_same_headers(client: Client, node: Node) -> None:
    await client.answer("Permission.Check", check_request(ANN))
    body = {"metadata": {"depth": 20}, "entity": {"type": "doc", "id": "1"}, "permission": "view"}
    body["subject"] = {"type": "user", "id": "ann"}
    async with client_of(node.rest_url) as rest, asyncio.timeout(PATIENCE_S):
        path = "/v1/tenants/t1/permissions/check"
        for text, status, is_reported in (("30", 200, True), ("0", 200, False), ("soon", 400, False)):
            async with rest.session.post(node.rest_url + path, json=body, headers={MAX_STALENESS: text}) as answer:
                assert (answer.status, "ringward-staleness" in answer.headers) == (status, is_reported)

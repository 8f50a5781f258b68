"""Operations are encoded as requests of Permify's API, and replies are decoded."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from google.protobuf.message import Message

from ringward.bench.operations import Check, LookupEntities, Operation, RequestStyle, Write, is_expected
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.model.check import Question
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.bench.systems.answering import ANN, PLAN

ENDPOINT = PermifyEndpoint(("127.0.0.1:1",), "bench-1")
ROW = RelationTuple("document", "plan", "viewer", "group", "all", "member")
QUESTION = Question(PLAN, "view", ANN)
ENTITY, SUBJECT = base.Entity(type="document", id="plan"), base.Subject(type="user", id="ann")


def sent[M: Message](operation: Operation, method: str, kind: type[M]) -> M:
    request = ENDPOINT.request(operation)
    assert request.method == f"/base.v1.{method}"
    return kind.FromString(request.body)


def test_a_check_is_sent_at_head_and_deep_enough_for_any_workload() -> None:
    assert sent(Check(QUESTION), "Permission/Check", pb.PermissionCheckRequest) == pb.PermissionCheckRequest(
        tenant_id="bench-1",
        metadata=pb.PermissionCheckRequestMetadata(depth=100),
        entity=ENTITY,
        permission="view",
        subject=SUBJECT,
    )


def test_a_lookup_is_for_all_results() -> None:
    lookup = LookupEntities("document", "view", ANN)
    found = sent(lookup, "Permission/LookupEntity", pb.PermissionLookupEntityRequest)
    assert (found.entity_type, found.permission, found.subject) == ("document", "view", SUBJECT)
    assert found.metadata.depth == 100
    assert found.page_size >= 1_000_000


def test_a_write_has_its_tuples() -> None:
    found = sent(Write((ROW, ROW._replace(entity_id="memo"))), "Data/Write", pb.DataWriteRequest)
    assert [row.entity.id for row in found.tuples] == ["plan", "memo"]
    assert found.HasField("metadata")


ALLOWED = pb.PermissionCheckResponse(can=base.CHECK_RESULT_ALLOWED)
DENIED = pb.PermissionCheckResponse(can=base.CHECK_RESULT_DENIED)


@pytest.mark.parametrize(
    ("operation", "reply", "answer"),
    [
        (Check(QUESTION), ALLOWED, True),
        (Check(QUESTION), DENIED, False),
        (
            LookupEntities("document", "view", ANN),
            pb.PermissionLookupEntityResponse(entity_ids=["b", "a"]),
            frozenset("ab"),
        ),
        (LookupEntities("document", "view", ANN), pb.PermissionLookupEntityResponse(), frozenset()),
        (Write((ROW,)), pb.DataWriteResponse(snap_token="t"), None),
    ],
)
def test_answers_are_read(operation: Operation, reply: Message, answer: object) -> None:
    raw = reply.SerializeToString()
    assert ENDPOINT.answer(operation, [raw]) == answer
    assert is_expected(ENDPOINT, operation, [raw])


@pytest.mark.parametrize(
    ("operation", "reply"),
    [
        (Check(QUESTION), [b""]),  # neither allowed nor denied
        (Check(QUESTION), [b"\xff\xff"]),
        (Check(QUESTION), []),
        (Check(QUESTION, expected=False), [ALLOWED.SerializeToString()]),
        (LookupEntities("document", "view", ANN), [b"\xff\xff"]),
        (Write((ROW,)), [b"\xff\xff"]),
    ],
)
def test_a_malformed_or_wrong_reply_is_not_accepted(operation: Operation, reply: list[bytes]) -> None:
    assert not is_expected(ENDPOINT, operation, reply)


@pytest.mark.parametrize(
    ("style", "metadata"),
    [
        (RequestStyle("http"), {}),
        (RequestStyle("http", "entity"), {"snap_token": "own"}),
        (RequestStyle("http", "tenant", has_version=True), {"snap_token": "last", "schema_version": "v1"}),
    ],
)
def test_the_style_chooses_transport_token_and_version(style: RequestStyle, metadata: dict[str, str]) -> None:
    endpoint = replace(ENDPOINT, versions=("v0", "v1"), tokens={(1, PLAN): "own", (1, None): "last"})
    request = endpoint.with_style(style).request(Check(QUESTION, tenant=1))
    assert request.method == "/v1/tenants/bench-1-1/permissions/check"
    assert json.loads(request.body)["metadata"] == {"depth": 100, **metadata}

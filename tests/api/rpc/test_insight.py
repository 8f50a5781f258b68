"""Explanations and replays over gRPC, on each transport and each kind of store."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import grpc
import pytest
from grpc import StatusCode

from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GrpcTransport, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.api import SCHEMA
from tests.support.client import Client, context, tuple_message
from tests.support.extended import if_extended
from tests.support.insight_calls import explain, explanation_of
from tests.support.needs import if_native
from tests.support.postgres import Databases

ALLOWED, DENIED = base.CHECK_RESULT_ALLOWED, base.CHECK_RESULT_DENIED
HALF_A_SECOND = timedelta(milliseconds=500)


@pytest.fixture(params=[if_native("memory-native"), *if_extended("memory-grpcio", "postgres")])
async def client(request: pytest.FixtureRequest, databases: Databases) -> AsyncIterator[Client]:
    """A client of a node with a schema."""
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1)
    name = ""
    if request.param == "postgres":
        name = databases.new()
        postgres = PostgresSettings(databases.server.uri(name))
        settings = replace(settings, database=DatabaseSettings(DatabaseEngine.POSTGRES, postgres=postgres))
    else:
        settings = replace(settings, grpc_transport=GrpcTransport(request.param.removeprefix("memory-")))
    try:
        async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
            client = Client(channel)
            await client.write_schema(SCHEMA)
            yield client
    finally:
        if name:
            databases.remove(name)


async def refusal(client: Client, method: str, request: Any) -> tuple[StatusCode, str]:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await client.call(method, request)
    return raised.value.code(), raised.value.details() or ""


# --- explanations ---


async def test_every_field_of_a_denial_is_filled(client: Client) -> None:
    version = await client.write_schema(SCHEMA)
    before = datetime.now(UTC)
    token = await client.write("doc:1#owner@user:ann", "doc:1#blocked@user:ann")
    found = await explain(client, "doc:1#view@user:ann")
    assert found.can == DENIED
    assert found.sentence == "ann is owner of doc 1, but is blocked on it"
    assert [one.tuple for one in found.evidence] == [tuple_message("doc:1#blocked@user:ann")]
    (change,) = found.changes[0].changes
    assert (change.add, change.tuple) == (False, tuple_message("doc:1#blocked@user:ann"))
    assert (found.schema_version, found.snap_token) == (version, token)
    assert found.tree.name == "view"
    assert found.tree.line > 0
    assert {step.name for step in found.tree.steps} == {"owner", "blocked"}
    for evidence in (*found.evidence, *(one for step in found.tree.steps for one in step.evidence)):
        assert before <= evidence.since.ToDatetime(UTC) <= datetime.now(UTC)
        assert (evidence.since_or_earlier, evidence.contextual) == (False, False)
    assert before <= found.at.ToDatetime(UTC) <= datetime.now(UTC)
    assert min(found.cost.duration_us, found.cost.rounds, found.cost.entities_read, found.cost.check_count) > 0
    assert found.text.startswith(f"DENIED  {found.sentence}\n")
    assert "To allow: remove doc:1#blocked@user:ann" in found.text


async def test_contextual_data_is_used_and_marked(client: Client) -> None:
    brought = context("doc:1#viewer@user:ann", attributes=["doc:1$size|integer:3"], data={"limit": 5})
    found = await explain(client, "doc:1#download@user:ann", context=brought)
    assert found.can == ALLOWED
    assert all(one.contextual and not one.HasField("since") for one in found.evidence)
    (rule,) = (step for step in found.tree.steps if step.values)
    assert {one.name: one.value for one in rule.values} == {"size": "3", "context.data.limit": "5"}


async def test_relationships_can_be_left_out(client: Client) -> None:
    await client.write("doc:1#owner@user:ann", "doc:1#blocked@user:ann")
    left_out = [tuple_message("doc:1#blocked@user:ann")]
    assert (await explain(client, "doc:1#view@user:ann", without=left_out)).can == ALLOWED


async def test_all_paths_give_more_steps_than_the_shortest(client: Client) -> None:
    await client.write(
        "doc:1#owner@user:ann", "doc:1#viewer@user:ann", "doc:1#parent@folder:1", "folder:1#viewer@user:ann"
    )
    shortest = await explain(client, "doc:1#view@user:ann")
    every = await explain(client, "doc:1#view@user:ann", paths=pb.Paths.PATHS_ALL)
    assert len(shortest.tree.steps) < len(every.tree.steps)


async def test_a_moment_is_explained_by_its_data_and_its_schema(client: Client) -> None:
    old_version = (await explain(client, "doc:1#view@user:ann")).schema_version
    token = await client.write("doc:1#blocked@user:ann")
    moment = datetime.now(UTC)
    await client.write("doc:1#owner@user:ann")
    for options in ({"at": moment}, {"snap_token": token}):
        found = await explain(client.at_snapshot(), "doc:1#view@user:ann", **options)
        assert found.snap_token == token
        assert [one.tuple.relation for one in found.evidence] == ["blocked"] or not found.evidence
        assert found.sentence.startswith("ann is blocked on doc 1, is not owner or viewer of it")
        assert moment - timedelta(minutes=1) < found.at.ToDatetime(UTC) <= moment
    assert (await explain(client, "doc:1#view@user:ann", at=moment)).schema_version == old_version


async def test_a_later_schema_does_not_apply_to_an_earlier_moment(client: Client) -> None:
    client = client.at_snapshot()
    question = "doc:1#view@user:ann"
    old = await client.write_schema(SCHEMA)
    token = await client.write("doc:1#owner@user:ann")
    moment = datetime.now(UTC)
    new = await client.write_schema(SCHEMA.replace("(owner or viewer", "(viewer"))
    for options in ({"at": moment}, {"snap_token": token}):
        found = await explain(client, question, **options)
        assert (found.can, found.schema_version, found.latest_schema_version) == (ALLOWED, old, new)
        assert f"checks now use version {new}" in found.text
        pinned = explanation_of(question, **options)
        pinned.metadata.schema_version = new
        assert (await client.call("Insight.Explain", pinned)).can == DENIED
    found = await explain(client, question, snap_token=await client.write("doc:2#owner@user:ann"))
    assert (found.can, found.schema_version, found.latest_schema_version) == (DENIED, new, "")


async def test_without_option_must_name_stored_relationships(client: Client) -> None:
    stored = tuple_message("doc:1#viewer@group:a#member")
    await client.write("doc:1#blocked@user:ann", "doc:1#viewer@group:a#member")
    for row, reason in (
        ("doc:1#bloked@user:ann", "did you mean 'blocked'?"),
        ("docs:1#blocked@user:ann", "did you mean 'doc'?"),
        ("doc:1#viewer@group:a", "not @group"),
        ("doc:1#blocked@user:anne", "it is not stored"),
    ):
        request = explanation_of("doc:1#view@user:ann", without=[stored, tuple_message(row)])
        code, text = await refusal(client, "Insight.Explain", request)
        assert code is StatusCode.INVALID_ARGUMENT
        assert f"cannot leave out {row}: " in text
        assert reason in text


async def test_changes_come_with_their_effects(client: Client) -> None:
    await client.write("folder:2#parent@folder:1")
    (found,) = (await explain(client, "folder:1#view@user:ann")).changes
    below = base.Entity(type="folder", id="2")
    assert list(found.effects) == [pb.Effect(entity=below, permission="view", granted=True, certain=True)]
    assert (found.effects_complete, found.broad) == (True, False)
    assert found.summary == ["user:ann also gains view on folder:2"]


async def test_moments_that_cannot_be_explained_are_refused(client: Client) -> None:
    token = await client.write("doc:1#owner@user:ann")
    now = datetime.now(UTC)
    for options, code, text in (
        ({"at": now + timedelta(hours=1)}, StatusCode.INVALID_ARGUMENT, "lies in the future"),
        ({"at": now - timedelta(days=1)}, StatusCode.NOT_FOUND, "SCHEMA_NOT_FOUND"),
        ({"at": now, "snap_token": token}, StatusCode.INVALID_ARGUMENT, "not at both"),
        ({"without": [tuple_message("doc:1#owner@user:ann")] * 1001}, StatusCode.INVALID_ARGUMENT, "no more than 1000"),
        ({"paths": 7}, StatusCode.INVALID_ARGUMENT, "must be one of the defined enum values"),
    ):
        found = await refusal(client, "Insight.Explain", explanation_of("doc:1#view@user:ann", **options))
        assert found[0] is code
        assert text in found[1]


# --- replays ---


def decision(question: str, can: int = ALLOWED, **further: Any) -> pb.Decision:
    entity, _, rest = question.partition("#")
    permission, _, subject = rest.partition("@")
    return pb.Decision(entity=entity, permission=permission, subject=subject, can=can, **further)  # type: ignore[arg-type]


async def replay(client: Client, *decisions: pb.Decision, **options: Any) -> list[Any]:
    request = pb.ReplayRequest(tenant_id="t1", decisions=decisions, **options)
    return list((await client.call("Insight.Replay", request)).decisions)


async def test_a_schema_that_is_not_stored_answers_recorded_checks(client: Client) -> None:
    await client.write("doc:1#owner@user:ann", "doc:1#viewer@user:bob", "doc:1#blocked@user:bob")
    checks = [decision("doc:1#view@user:ann"), decision("doc:1#view@user:bob", DENIED), decision("doc:1#view@user:cy")]
    assert [one.can for one in await replay(client, *checks)] == [ALLOWED, DENIED, DENIED]
    candidate = SCHEMA.replace("(owner or viewer or parent.view or public) not blocked", "viewer")
    found = await replay(client, *checks, schema=candidate, explain=True)
    assert [one.can for one in found] == [DENIED, ALLOWED, DENIED]
    assert [bool(one.sentence) for one in found] == [True, True, True]
    assert found[1].sentence == "bob is viewer of doc 1"
    stored = service_pb2.SchemaListRequest(tenant_id="t1", page_size=10)
    assert len((await client.call("Schema.List", stored)).schemas) == 1


async def test_each_check_is_answered_at_its_moment(client: Client) -> None:
    old = await client.write("doc:1#owner@user:ann")
    new = await client.write("doc:1#blocked@user:ann")
    foreign = "MTA6MTE6MTE6OTIyMzM3MjAzNjg1NDc3NTgwOQ=="
    question = "doc:1#view@user:ann"
    found = await replay(client, *(decision(question, snap_token=token) for token in (old, new, "", foreign, "?")))
    assert [one.can for one in found] == [ALLOWED, DENIED, DENIED, DENIED, DENIED]
    assert [one.at_present for one in found] == [False, False, True, True, True]


async def test_checks_of_many_moments_are_answered_in_one_call(client: Client) -> None:
    tokens = [await client.write(f"doc:1#owner@user:{number}") for number in range(40)]
    checks = [
        decision(f"doc:1#view@user:{number}", snap_token=token)
        for moment, token in enumerate(tokens)
        for number in (moment, moment + 1)
    ]
    assert [one.can for one in await replay(client, *checks)] == [ALLOWED, DENIED] * 40


async def test_failed_record_does_not_affect_the_others(client: Client) -> None:
    await client.write("doc:1#owner@user:ann")
    found = await replay(
        client,
        decision("doc#view@user:ann"),
        decision("doc:1#read@user:ann"),
        decision("doc:1#view@user:ann", schema_version="c00000000000000000vg"),
        decision("doc:1#view@user:ann"),
    )
    assert [one.can for one in found] == [0, 0, 0, ALLOWED]
    assert "doc" in found[0].error
    assert "has no permission 'read'" in found[1].error
    assert "has no schema version" in found[2].error


async def test_contexts_and_equal_checks_are_kept_apart(client: Client) -> None:
    brought = context("doc:1#viewer@user:ann")
    checks = [decision("doc:1#view@user:ann"), decision("doc:1#view@user:ann", context=brought)] * 2
    assert [one.can for one in await replay(client, *checks)] == [DENIED, ALLOWED] * 2


async def test_invalid_candidate_schema_is_rejected_with_the_error_position(client: Client) -> None:
    request = pb.ReplayRequest(tenant_id="t1", decisions=[decision("doc:1#view@user:ann")], schema="entity doc {")
    code, text = await refusal(client, "Insight.Replay", request)
    assert code is StatusCode.INVALID_ARGUMENT
    assert text.startswith("1:")

"""The Preview service and Restrictions.PlanApply on running nodes: both stores, roles, deadlines and erasure."""

from __future__ import annotations

import asyncio

import grpc
import pytest

from ringward.explain.impact.comparison import AccessComparison
from ringward.proto.ringward.v1 import preview_pb2 as pb
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from tests.explain.impact.previewing import change
from tests.support.insight_nodes import SCHEMA, refusal

BAN = "doc:1#blocked@group:out#member"
ROWS = ("doc:1#viewer@user:eve", "doc:1#viewer@user:ann", BAN, "group:out#member@user:eve")
LATER = "2099-01-01T00:00:00Z"
EVE_GAINS = "widens: 1 user gains it on 1 doc{}, such as eve on doc:1"


def preview_of(request):
    return pb.PreviewApplyRequest.FromString(request.SerializeToString())


async def filled(client, *more):
    await client.write_schema(SCHEMA)
    await client.call("Changes.Apply", change(*ROWS, *more))
    return client


async def summary(client, request):
    response = await client.call("Preview.PreviewApply", preview_of(request))
    return [line for one in response.results for line in one.summary]


async def test_each_store_previews_timed_rows_attributes_and_preconditions(any_node):
    pending = "group:out#member@user:ann"
    client = await filled(any_node.client, f"{pending} from {LATER}", "doc:1$locked|boolean:false")
    later = EVE_GAINS.format(f" as of {LATER}")
    assert await summary(client, change(f"group:out#member@user:eve until {LATER}")) == [later]
    assert await summary(client, change(delete=[pending], forbid=[pending])) == [later.replace("eve", "ann")]
    assert await summary(client, change(*ROWS, "doc:1$locked|boolean:false")) == ["unchanged"]
    locked = await summary(client, change("doc:1$locked|boolean:true"))
    assert locked == ["narrows: 1 user loses it on 1 doc, such as ann on doc:1"]
    assert (await refusal(summary(client, change(require=[pending]))))[0] is grpc.StatusCode.FAILED_PRECONDITION
    ann = later.replace("eve", "ann")
    assert await summary(client, change(delete=["doc:1#blocked"], require=[BAN])) == [EVE_GAINS.format(""), ann]
    lost = await client.call("Restrictions.PlanApply", change(delete=[pending]))
    assert [each.row for each in lost.restrictions] == [pending]


async def test_a_preview_needs_the_role_read_and_its_tenant(node_with_keys):
    await filled(node_with_keys("admin"))
    assert await summary(node_with_keys("check,read"), change(delete=[BAN])) == [EVE_GAINS.format("")]
    lost = await node_with_keys("check,read").call("Restrictions.PlanApply", change(delete=[BAN]))
    assert [each.row for each in lost.restrictions] == [BAN]
    for roles in ("write-data", "admin of another tenant"):
        code, _ = await refusal(summary(node_with_keys(roles), change(delete=[BAN])))
        assert code is grpc.StatusCode.PERMISSION_DENIED


async def test_a_key_that_may_not_read_learns_no_row_or_value_from_lost_restrictions(node_with_keys):
    await filled(node_with_keys("admin"), "doc:1$locked|boolean:true")
    writer = node_with_keys("write-data")
    same, other = [
        await writer.call("Restrictions.PlanApply", change(f"doc:1$locked|boolean:{value}"))
        for value in ("true", "false")
    ]
    assert same == other
    assert [(each.row, each.permission) for each in same.restrictions] == [("", "doc.view")]


@pytest.mark.slow
async def test_a_preview_answers_before_its_deadline_with_what_is_unknown(memory_node, monkeypatch):
    await filled(memory_node.client)
    monkeypatch.setattr(AccessComparison, "run", lambda _: asyncio.Event().wait())
    monkeypatch.setattr("ringward.explain.impact.previewer._SHARE_OF_DEADLINE", 0.005)
    request = preview_of(change(delete=[BAN]))
    (result,) = (await memory_node.client.call("Preview.PreviewApply", request, timeout_s=60)).results
    assert (result.may_widen, result.incomplete.startswith("the time limit")) == (True, True)


async def test_a_subject_that_is_erased_midway_is_an_error(memory_node, monkeypatch):
    client = await filled(memory_node.client)
    run = AccessComparison.run

    async def then_erase(self):
        await run(self)
        await client.call("Erasure.Erase", EraseSubjectRequest(tenant_id="t1", subject={"type": "user", "id": "ann"}))

    monkeypatch.setattr(AccessComparison, "run", then_erase)
    _, explanation = await refusal(summary(client, change("doc:1$locked|boolean:true")))
    assert "erase" in explanation

"""The calls of a node write, read, watch and explain timed relationships."""

from datetime import UTC, datetime

import grpc
import pytest

from ringward.convert import period_from_proto, tuple_from_proto
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2, relationships_pb2
from ringward_client import AsyncClient, Subjects, operations
from ringward_client.steps import turn_page
from tests.integration.timed.grants import ANN, BEN, SCHEMA, apply, period, timed
from tests.integration.timed.nodes import channel, node
from tests.support.client import Client, check_request, explanation, tuple_message
from tests.support.patience import PATIENCE_S

__all__ = ("channel", "node")

VIEW = "doc:1#view@user:ann"


@pytest.fixture
async def client(channel):
    client = Client(channel)
    await client.write_schema(SCHEMA)
    return client


async def test_replayed_responses_and_tokens_end_with_the_grant(client, clock):
    token = await apply(client, timed(ANN, end=10))
    read = pb.RelationshipReadRequest(tenant_id="t1", metadata={"snap_token": token}, filter={})
    past = client.at_snapshot()
    for now, expected in ((9.9, (True, None)), (10, (False, "replaced"))):
        clock.set(now)
        for _ in range(4):
            response, headers = await past.with_headers("Permission.Check", check_request(VIEW, snap_token=token))
            assert (response.can == base.CHECK_RESULT_ALLOWED, headers.get("ringward-snap-token")) == expected
            assert await client.can(VIEW) == await client.can(VIEW, snap_token=token) == expected[0]
        response, headers = await client.with_headers("Data.ReadRelationships", read)
        assert (bool(response.tuples), headers.get("ringward-snap-token")) == expected


async def test_a_further_page_continues_at_the_head(client, clock):
    await apply(client, timed(ANN), timed(BEN, end=10), timed("doc:1#viewer@user:cy"))
    request = pb.PermissionLookupSubjectRequest(
        tenant_id="t1",
        metadata={"depth": 20},
        entity={"type": "doc", "id": "1"},
        permission="view",
        subject_reference={"type": "user"},
        page_size=1,
    )
    request.continuous_token = (await client.call("Permission.LookupSubject", request)).continuous_token
    clock.set(10)
    assert (await client.call("Permission.LookupSubject", request)).subject_ids == ["cy"]
    page, headers = await client.at_snapshot().with_headers("Permission.LookupSubject", request)
    assert (page.subject_ids, headers["ringward-snap-token"]) == (["cy"], "replaced")


@pytest.mark.slow
async def test_watch_reports_starts_and_ends_without_any_check(client, channel, clock):
    token = await apply(client, timed(ANN, 10, 20))
    watch = channel.unary_stream(
        "/base.v1.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString
    )(pb.WatchRequest(tenant_id="t1", snap_token=token))
    for now, operation in ((10.9, base.DataChange.OPERATION_CREATE), (20.9, base.DataChange.OPERATION_DELETE)):
        clock.set(now)
        (change,) = (await watch.read()).changes.data_changes
        assert (change.operation, change.tuple) == (operation, tuple_message(ANN))
    watch.cancel()


@pytest.mark.parametrize("size", [1, 2, 50])
async def test_pages_of_relationships_show_one_snapshot(client, clock, size):
    later = "doc:1#viewer@user:cy"
    await apply(client, timed(later, 10), timed(ANN), timed(BEN, end=10))
    request, found = relationships_pb2.ReadRelationshipsRequest(tenant_id="t1", page_size=size), []
    while True:
        page = await client.call("Relationships.Read", request)
        found += [(str(tuple_from_proto(one.tuple)), period_from_proto(one), one.pending) for one in page.relationships]
        clock.set(10)
        assert not await client.can("doc:1#view@user:ben")
        if not page.continuous_token:
            break
        request.continuous_token = page.continuous_token
    assert found == [(ANN, period(), False), (BEN, period(end=10), False), (later, period(10), True)]


async def test_explain_shows_the_end_and_still_sees_the_past(client, clock):
    token = await apply(client, timed(ANN, end=3600))
    request = insight_pb2.ExplainRequest.FromString(b"")
    asked = check_request(VIEW)
    for field in ("metadata", "entity", "subject"):
        getattr(request, field).MergeFromString(getattr(asked, field).SerializeToString())
    request.tenant_id, request.permission = "t1", "view"
    explained = await client.call("Insight.Explain", request)
    assert explained.evidence[0].until.ToDatetime(UTC) == datetime(2033, 5, 18, 4, 33, 20, tzinfo=UTC)
    assert "until 18 May 2033 04:33 UTC" in explained.text
    clock.set(4000)
    assert f"Expired: {ANN} on 18 May 2033 04:33 UTC" in (await client.call("Insight.Explain", request)).text
    request.metadata.snap_token = token
    assert (await client.call("Insight.Explain", request)).can == base.CHECK_RESULT_DENIED
    assert (await client.at_snapshot().call("Insight.Explain", request)).can == base.CHECK_RESULT_ALLOWED


async def test_replay_answers_as_of_the_record_even_after_the_end(client, clock):
    token = await apply(client, timed(ANN, end=10))
    clock.set(10)
    assert not await client.can(VIEW)
    asked = {"entity": "doc:1", "permission": "view", "subject": "user:ann"}
    request = insight_pb2.ReplayRequest(tenant_id="t1", decisions=[{**asked, "snap_token": token}, asked])
    then, now = (await client.call("Insight.Replay", request)).decisions
    assert (then.can, then.at_present, now.can) == (base.CHECK_RESULT_ALLOWED, False, base.CHECK_RESULT_DENIED)


async def test_bundles_clear_ends_and_cancel_starts(client, clock):
    await apply(client, timed(ANN, end=10), timed(BEN, start=10))
    bundle = {"name": "settle", "operations": [{"relationships_write": [ANN], "relationships_delete": [BEN]}]}
    await client.call("Bundle.Write", pb.BundleWriteRequest(tenant_id="t1", bundles=[bundle]))
    await client.call("Data.RunBundle", pb.BundleRunRequest(tenant_id="t1", name="settle"))
    clock.set(10)
    assert [await client.can(f"doc:1#view@user:{name}") for name in ("ann", "ben")] == [True, False]


async def test_invalid_times_name_the_relationship(client):
    early = timed(ANN)
    early.ends_at.seconds = -1
    for writes, problem in (
        ([timed(ANN, 10, 10)], "the end must be later"),
        ([early], "1970 to 9999"),
        ([timed(ANN), timed(ANN, end=10)], "twice"),
    ):
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await apply(client, timed(BEN), *writes)
        assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
        assert ANN in explanation(refused.value)
        assert problem in explanation(refused.value)
    assert not await client.can("doc:1#view@user:ben")


PUBLIC_SCHEMA = SCHEMA.replace("viewer @user", "viewer @user @user:*")


@pytest.mark.parametrize("times", [{"start": 10}, {"end": 10}])
async def test_a_page_that_would_change_everyone_is_refused(client, clock, times):
    await client.write_schema(PUBLIC_SCHEMA)
    rows = [f"doc:1#{row}" for row in ("viewer@user:b", "viewer@user:d", "banned@user:a", "banned@user:c")]
    await apply(client, timed("doc:1#viewer@user:*", **times), timed("doc:2#viewer@user:a", end=5), *map(timed, rows))
    request = pb.PermissionLookupSubjectRequest(
        tenant_id="t1",
        metadata={"depth": 20},
        entity={"type": "doc", "id": "1"},
        permission="view",
        subject_reference={"type": "user"},
        page_size=1,
    )
    first = await client.call("Lookup.Subjects", request)
    request.continuous_token = first.continuous_token
    clock.set(5)
    assert (await client.call("Lookup.Subjects", request)).everyone == first.everyone
    clock.set(10)
    with pytest.raises(grpc.aio.AioRpcError, match="INVALID_CONTINUOUS_TOKEN"):
        await client.call("Lookup.Subjects", request)


async def test_the_client_begins_a_refused_list_anew(client, node, clock, monkeypatch):
    def after_a_page(*arguments, **options):
        clock.set(10)
        return turn_page(*arguments, **options)

    await client.write_schema(PUBLIC_SCHEMA)
    rows = [f"doc:1#{row}" for row in ("viewer@user:b", "viewer@user:d", "banned@user:a", "banned@user:c")]
    await apply(client, timed("doc:1#viewer@user:*", start=10), *map(timed, rows))
    monkeypatch.setattr(operations, "_PAGE_SIZE", 1)
    monkeypatch.setattr(operations, "turn_page", after_a_page)
    async with AsyncClient(node.grpc_address, timeout=PATIENCE_S) as authz:
        assert await authz.lookup_subjects("user", "view", "doc:1") == Subjects(frozenset(), True, frozenset("ac"))

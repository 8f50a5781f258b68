"""Questions about moments at which an earlier release, or no node at all, was running."""

import time
from datetime import UTC, datetime

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from ringward.proto.ringward.v1.insight_pb2 import HistoryRequest
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest
from tests.support.client import TENANT, check_request, explanation, tuple_message
from tests.support.eventually import wait_until
from tests.support.insight_calls import ask_past, earliest_in, explain
from tests.support.programs import RINGWARD
from tests.support.releases import node_running, program_of

SCHEMA = "entity user {}\nentity doc { relation viewer @user }"


@pytest.mark.extended
async def test_explain_counts_starts_and_ends_that_no_node_had_applied(tmp_path):
    database = (tmp_path, "sqlite", tmp_path / "ringward.db")
    async with node_running(program_of("0.5.0"), *database) as old:
        await old.write_schema(SCHEMA)
        handover = int(time.time()) + 2
        request = ApplyRequest(tenant_id=TENANT)
        request.relationships.add(tuple=tuple_message("doc:1#viewer@user:ann"), ends_at={"seconds": handover})
        request.relationships.add(tuple=tuple_message("doc:1#viewer@user:ben"), starts_at={"seconds": handover})
        await old.call("Changes.Apply", request)
    await wait_until(lambda: time.time() > handover)
    moment = datetime.now(UTC)

    async with node_running(RINGWARD, *database) as new:
        verdicts = [(await explain(new, f"doc:1#viewer@user:{user}", at=moment)).can for user in ("ann", "ben")]
    assert verdicts == [base.CHECK_RESULT_DENIED, base.CHECK_RESULT_ALLOWED]


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
async def test_the_past_ends_at_an_erasure_of_0_8_but_not_at_a_later_one(tmp_path, engine, request):
    uri = request.getfixturevalue("database_without_tables") if engine == "postgres" else tmp_path / "ringward.db"
    database = (tmp_path, engine, uri)
    check = check_request("doc:1#viewer@user:ann")

    def erase(client, name):
        return client.call("Erasure.Erase", EraseSubjectRequest(tenant_id=TENANT, subject={"type": "user", "id": name}))

    async def refusal(client, as_of):
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await ask_past(client, as_of, check=check)
        return explanation(raised.value)

    async with node_running(program_of("0.8.0"), *database) as old:
        await old.write_schema(SCHEMA)
        before_both = await old.write(*(f"doc:1#viewer@user:{name}" for name in ("ann", "ben", "cyd")))
        between = (await erase(old, "ben")).snap_token
    async with node_running(RINGWARD, *database) as new:
        await erase(new, "cyd")
        earliest = earliest_in(await refusal(new, before_both))
        for as_of in (earliest, between):
            response = await ask_past(new, as_of, check=check)
            assert (response.check.can, response.moment.erased_subjects_missing) == (base.CHECK_RESULT_ALLOWED, True)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
async def test_the_first_times_and_history_open_whole(engine, tmp_path, database_without_tables):
    async def contents(node, token=""):
        rows = await node.call("Relationships.Read", ReadRelationshipsRequest(tenant_id=TENANT, snap_token=token))
        history = await node.call("Insight.History", HistoryRequest(tenant_id=TENANT))
        return list(rows.relationships), list(history.entries)

    place = (tmp_path, engine, database_without_tables if engine == "postgres" else tmp_path / "store.db")
    ann, ben = (f"doc:1#viewer@user:{name}" for name in ("ann", "ben"))
    async with node_running(program_of("0.1.0-3"), *place) as old:
        await old.write_schema(SCHEMA)
        later = {"seconds": int(time.time()) + 86400}
        request = ApplyRequest(tenant_id=TENANT)
        request.relationships.add(tuple=tuple_message(ann), ends_at=later)
        request.relationships.add(tuple=tuple_message(ben), starts_at=later)
        token = (await old.call("Changes.Apply", request)).snap_token
        rows, history = await contents(old)
    assert {(row.pending, row.HasField("ends_at")) for row in rows} == {(False, True), (True, False)}
    assert {ann, ben} <= {entry.item for entry in history}

    async with node_running(RINGWARD, *place) as new:
        assert await contents(new) == await contents(new, token) == (rows, history)
        assert [await new.can(ann), await new.can(ben)] == [True, False]

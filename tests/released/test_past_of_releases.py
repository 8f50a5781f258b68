"""After an upgrade, Explain answers for moments at which no node was running."""

import time
from datetime import UTC, datetime

import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from tests.support.client import TENANT, tuple_message
from tests.support.eventually import wait_until
from tests.support.insight_calls import explain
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

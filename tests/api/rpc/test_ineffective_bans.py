"""A node warns of bans that the contract accepts, but that exclude nobody."""

import pytest
from structlog.testing import capture_logs

from ringward.convert import tuple_to_proto
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT

SCHEMA = """entity user {}
entity page {
  relation viewer @user @user:*
  relation barred @user
  permission view = viewer not barred
}"""
ANN, PAGE = {"type": "user", "id": "ann"}, {"type": "page", "id": "1"}
QUESTIONS = {
    "Check": {"entity": PAGE, "subject": ANN},
    "LookupEntity": {"entity_type": "page", "subject": ANN},
    "LookupSubject": {"entity": PAGE, "subject_reference": {"type": "user"}},
}


def reasons(logs):
    return [entry["reason"] for entry in logs if entry["log_level"] == "warning" and "schema" in entry["event"]]


@pytest.mark.parametrize("method", QUESTIONS)
async def test_a_misspelt_contextual_ban(client, method):
    await client.write_schema(SCHEMA)
    context = {"tuples": [tuple_to_proto(RelationTuple.parse("page:1#bared@user:ann"))]}
    request = getattr(pb, f"Permission{method}Request")(
        tenant_id=TENANT, metadata={"depth": 20}, permission="view", context=context, **QUESTIONS[method]
    )
    with capture_logs() as logs:
        await client.call(f"Permission.{method}", request)
    assert reasons(logs) == ["a contextual tuple is ignored: the schema has no relation page#bared"]


async def test_a_ban_of_a_wildcard_that_the_relation_does_not_declare(client):
    await client.write_schema(SCHEMA)
    with capture_logs() as logs:
        await client.write("page:1#viewer@user:*", "page:1#barred@user:*", "page:2#barred@user:*")
    [reason] = reasons(logs)
    assert reason.endswith("add @user:* to the relation page#barred")

"""Contextual tuples and attributes must fit the schema, as written ones must."""

import math

import grpc
import pytest

from ringward.engine.schema_catalog import SchemaCatalog
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import insight_pb2, lookup_pb2
from tests.support.client import TENANT, Client, check_request, context, explanation
from tests.support.grant_lists import grants_request
from tests.support.insight_calls import SETTINGS

SHEDS = """entity user {}
entity crew {
  relation member @user
  relation guest @user
}
entity shed {
  relation opener @user @crew#member
  relation barred @user
  attribute risk double
  permission open = opener not barred not risky(risk)
}
rule risky(risk double) { risk > 0.5 }"""
ZOE = "shed:s1#open@user:zoe"
WHO, SHED = {"type": "user", "id": "zoe"}, {"type": "shed", "id": "s1"}
DEEP = {"tenant_id": TENANT, "metadata": {"depth": 20}}
CALLS = {
    "Permission.Check": lambda given: check_request(ZOE, context=given),
    "Permission.BulkCheck": lambda given: pb.PermissionBulkCheckRequest(
        **DEEP, items=[{"entity": SHED, "permission": "open", "subject": WHO}], context=given
    ),
    "Permission.SubjectPermission": lambda given: pb.PermissionSubjectPermissionRequest(
        **DEEP, entity=SHED, subject=WHO, context=given
    ),
    "Permission.LookupEntity": lambda given: pb.PermissionLookupEntityRequest(
        **DEEP, entity_type="shed", permission="open", subject=WHO, context=given
    ),
    "Permission.LookupSubject": lambda given: pb.PermissionLookupSubjectRequest(
        **DEEP, entity=SHED, permission="open", subject_reference={"type": "user"}, context=given
    ),
    "Permission.Expand": lambda given: pb.PermissionExpandRequest(
        tenant_id=TENANT, metadata={}, entity=SHED, permission="open", context=given
    ),
    "Lookup.Filter": lambda given: lookup_pb2.FilterRequest(
        **DEEP, entity_type="shed", permission="open", subject=WHO, context=given
    ),
    "Grants.List": lambda given: grants_request("shed:s1#open", "user:zoe", context=given),
    "Insight.Explain": lambda given: insight_pb2.ExplainRequest(
        **DEEP, entity=SHED, permission="open", subject=WHO, context=given
    ),
}


@pytest.fixture
def node_settings():
    return SETTINGS


@pytest.fixture
async def client(channel):
    client = Client(channel, authorization="Bearer auditor")
    await client.write_schema(SHEDS)
    await client.write("shed:s1#opener@user:zoe", "crew:k#guest@user:ann")
    return client


async def refusal_of(call):
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await call
    return refusal.value.code(), explanation(refusal.value)


@pytest.mark.parametrize("method", CALLS)
async def test_a_misspelt_ban_fails_the_call(client, method):
    await client.call(method, CALLS[method](context("shed:s1#barred@user:zoe")))
    status, message = await refusal_of(client.call(method, CALLS[method](context("shed:s1#bared@user:zoe"))))
    assert status is grpc.StatusCode.NOT_FOUND
    assert message.startswith("the contextual row shed:s1#bared@user:zoe does not fit the schema: ")
    assert message.endswith("did you mean 'barred'?")


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (context("shed:s1#opener@crew:k#guest"), "not @crew#guest"),
        (context("shed:s1#barred@crew:k#member"), "not @crew#member"),
        (context("shed:s1#open@user:ann"), "it is a permission"),
        (context("hut:s1#barred@user:ann"), "no entity type 'hut'"),
        (context("shed:s1#barred@user:*"), "would ban nobody"),
        (context(attributes=["shed:s1$rsk|double:0.9"]), "no attribute 'rsk'"),
        (context(attributes=["shed:s1$risk|integer:1"]), "is double"),
        (context(attributes=[f"shed:s1$risk|double:{math.nan}"]), "NaN"),
    ],
)
async def test_a_row_that_could_not_be_written_fails_the_check(client, given, text):
    _, message = await refusal_of(client.can("shed:s1#open@user:ann", context=given))
    assert text in message


def with_relation(name, permission):
    text = SHEDS.replace("  attribute risk", f"  relation {name} @user\n  attribute risk")
    return text.replace("= opener", f"= {permission}")


@pytest.mark.parametrize("method", CALLS)
async def test_a_grant_of_another_version_is_ignored_after_a_rollback(client, method):
    await client.write_schema(with_relation("helper", "(opener or helper)"))
    given = context("shed:s1#helper@user:ann", "shed:s1#barred@user:zoe")
    assert await client.can("shed:s1#open@user:ann", context=given)
    await client.write_schema(SHEDS)
    await client.call(method, CALLS[method](given))
    assert [await client.can(f"shed:s1#open@user:{name}", context=given) for name in ("ann", "zoe")] == [False, False]


@pytest.mark.parametrize(
    "uses", [["opener not x"], ["opener not x", "(opener or x)"], ["(opener or x)", "opener not x"]]
)
async def test_a_ban_of_any_other_version_is_not_ignored(client, uses):
    for permission in uses:
        await client.write_schema(with_relation("x", permission))
    await client.write_schema(SHEDS)
    _, message = await refusal_of(client.can(ZOE, context=context("shed:s1#x@user:zoe")))
    assert "'shed' has no relation 'x'" in message


async def test_the_versions_are_read_once_until_the_schema_changes(client, monkeypatch):
    reads = []
    read = SchemaCatalog.texts_declaring
    monkeypatch.setattr(SchemaCatalog, "texts_declaring", lambda *given: reads.append(given) or read(*given))
    first = await client.write_schema(SHEDS)
    for name in ("ann", "bob", "cy"):
        await refusal_of(client.can(ZOE, context=context(f"shed:{name}#helper@user:{name}"), schema_version=first))
    assert len(reads) == 1
    await client.write_schema(with_relation("helper", "(opener or helper)"))
    assert await client.can(ZOE, context=context("shed:s1#helper@user:ann"), schema_version=first)

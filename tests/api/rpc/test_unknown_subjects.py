"""No call allows a subject whose type or relation the schema lacks, since no ban can apply to such a subject."""

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import DEPTH, TENANT, Client, check_request, explanation
from tests.support.insight_calls import SETTINGS, ask_past, client_of, explain
from tests.support.renamed_schemas import LIVE, OLD


@pytest.fixture
def node_settings():
    return SETTINGS


@pytest.fixture
async def client(channel) -> Client:
    client = client_of(channel)
    client.version = await client.write_schema(OLD)
    client.token = await client.write(
        "doc:open#blocked@user:eve", "doc:open#blocked@team:x#member", attributes=["doc:open$public|boolean:true"]
    )
    return client


async def refusal_of(call) -> str:
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await call
    assert refusal.value.code() is grpc.StatusCode.NOT_FOUND
    return explanation(refusal.value)


@pytest.mark.parametrize(("subject", "meant"), [("usr:eve", "user"), ("team:x#membr", "member")])
async def test_a_misspelt_subject_does_not_escape_a_ban(client, subject, meant):
    question = f"doc:open#view@{subject}"
    check = check_request(question)
    about = {"entity": check.entity, "subject": check.subject}
    common = {"tenant_id": TENANT, "metadata": {"depth": DEPTH}}
    # The second check would get a cached verdict.
    for _ in range(2):
        assert f"did you mean '{meant}'?" in await refusal_of(client.can(question))
    assert meant in await refusal_of(explain(client, question))
    assert meant in await refusal_of(ask_past(client, client.token, check=check))
    permissions = pb.PermissionSubjectPermissionRequest(**common, **about)
    assert meant in await refusal_of(client.call("Permission.SubjectPermission", permissions))
    batch = pb.PermissionBulkCheckRequest(**common, items=[{**about, "permission": "view"}])
    (result,) = (await client.call("Permission.BulkCheck", batch)).results
    assert result.can == base.CHECK_RESULT_DENIED
    (decided,) = (await client.call("Checks.Decide", batch)).results
    assert meant in str(decided.error)


async def test_a_denial_of_an_unknown_subject_stays_a_denial(client):
    for question in ("doc:closed#view@usr:eve", "doc:open#viewer@usr:eve", "doc:closed#view@team:x#membr"):
        assert not await client.can(question)
        assert (await explain(client, question)).can == base.CHECK_RESULT_DENIED


async def test_a_type_counts_in_the_versions_that_declare_it_even_if_no_relation_takes_it(client):
    question = "doc:open#view@guest:anonymous"
    assert "'guest'" in await refusal_of(client.can(question))
    await client.write_schema(OLD + "entity guest {}")
    assert await client.can(question)
    assert "'guest'" in await refusal_of(client.can(question, schema_version=client.version))


async def test_both_names_of_a_renamed_userset_are_known(client):
    await client.write_schema(LIVE)
    for version in ("", client.version):
        for name in ("member", "people"):
            assert await client.can(f"doc:open#view@team:y#{name}", schema_version=version)
            assert not await client.can(f"doc:open#view@team:x#{name}", schema_version=version)
            await explain(client, f"doc:open#view@team:y#{name}", schema_version=version)

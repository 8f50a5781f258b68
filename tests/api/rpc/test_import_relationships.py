"""Changes.ImportRelationships accepts, refuses and stores what Data.Write does."""

from __future__ import annotations

import grpc
import pytest

from ringward.convert import tuple_from_proto
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ImportRelationshipsRequest
from tests.support.client import TENANT, explanation, tuple_message

SCHEMA = """
entity user {}
entity crew { relation member @user @crew#member }
entity shed {
  relation opener @user @user:* @crew#member
  relation barred @user
  permission open = opener not barred
}"""
GRANT = "shed:s1#opener@user:zoe"


def by_import(client, *texts, version=""):
    request = ImportRelationshipsRequest(tenant_id=TENANT, schema_version=version, relationships=texts)
    return client.call("Changes.ImportRelationships", request)


def by_write(client, *texts, version=""):
    metadata = {"schema_version": version}
    request = pb.DataWriteRequest(tenant_id=TENANT, metadata=metadata, tuples=map(tuple_message, texts))
    return client.call("Data.Write", request)


async def stored(client, token=""):
    request = pb.RelationshipReadRequest(tenant_id=TENANT, metadata={"snap_token": token}, filter={})
    return [str(tuple_from_proto(row)) for row in (await client.call("Data.ReadRelationships", request)).tuples]


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await call
    return caught.value


async def test_relationships_are_stored_once_and_in_order(client):
    await client.write_schema(SCHEMA)
    texts = [GRANT, "shed:a:b#opener@user:*", "shed:é#opener@crew:k#member", "shed:*#opener@user:z@example.com"]
    response = await by_import(client, *texts, GRANT, f"{GRANT}#...")
    assert await stored(client, response.snap_token) == texts
    assert await client.can("shed:s1#open@user:zoe")


@pytest.mark.parametrize(
    "text",
    [
        "shed:s1#opener@user:z oe",
        "shed:s\n1#opener@user:zoe",
        "shed:s1#opener@user:z\u200boe",
        "shed:s*#opener@user:zoe",
        f"shed:{'x' * 1025}#opener@user:zoe",
        f"shed:{'é' * 513}#opener@user:zoe",
        f"shed:s1#{'x' * 65}@user:zoe",
        "1shed:s1#opener@user:zoe",
        "shed:s1#opener@crew:k#mem-ber",
        "hut:s1#opener@user:zoe",
        "shed:s1#open@user:zoe",
        "shed:s1#opener@crew:k",
        "crew:k#member@crew:k#member",
        "shed:s1#barred@user:*",
        f"{GRANT} until 2099-01-01T00.00Z",
    ],
    ids=lambda text: ascii(text[:40]),
)
async def test_a_bad_relationship_is_refused_as_by_a_write(client, text):
    await client.write_schema(SCHEMA)
    imported = await refusal(by_import(client, GRANT, text))
    written = await refusal(by_write(client, GRANT, text))
    assert imported.code() == written.code()
    cause = explanation(written).rpartition("caused by: ")[2]
    assert cause in explanation(imported)
    assert await stored(client) == []


@pytest.mark.parametrize("text", ["", "shed:s1", "shed:s1$risk|double:1", f"{GRANT}\n{GRANT}", f"{GRANT}#"])
async def test_text_that_is_not_one_relationship_is_refused(client, text):
    await client.write_schema(SCHEMA)
    error = await refusal(by_import(client, GRANT, text))
    assert (error.code(), "expected type:id" in explanation(error)) == (grpc.StatusCode.INVALID_ARGUMENT, True)
    assert await stored(client) == []


async def test_the_pinned_schema_version_counts(client):
    pinned = await client.write_schema(SCHEMA)
    await client.write_schema("entity user {}")
    assert (await refusal(by_import(client, GRANT))).code() == grpc.StatusCode.NOT_FOUND
    await by_import(client, GRANT, version=pinned)
    assert await stored(client) == [GRANT]


async def test_the_limit_of_a_write_applies(client):
    await client.write_schema(SCHEMA)
    texts = [f"{GRANT}{number}" for number in range(1001)]
    assert (await refusal(by_import(client, *texts))).details() == "ERROR_CODE_MAX_DATA_PER_WRITE_EXCEEDED"
    await by_import(client, *texts[1:])
    assert await client.can("shed:s1#open@user:zoe1000")

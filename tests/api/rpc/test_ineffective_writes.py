"""A node refuses to write what looks like a restriction and restricts nobody."""

from __future__ import annotations

import grpc
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.tools.client.change_request import PatternChange, add_request, apply_request, write_request
from ringward.tools.client.data_text import DataPattern, parse_item
from tests.support.client import TENANT, context, explanation

SCHEMA = """entity user {}
entity crew { relation member @user  relation guest @user }
entity shed {
  relation opener @user
  relation barred @user
  attribute risk double
  attribute risks double[]
  permission open = opener not barred not risky(risk)
}
rule risky(risk double) { risk > 0.5 }"""
LOCKED = SCHEMA.replace("barred", "locked")
RENAMING = LOCKED.replace("locked @user", "locked @user renamed from barred").replace(
    "attribute risks double[]", "attribute dangers double[] renamed from risks"
)
BAN = "shed:s1#barred@user:zoe"


async def by_write(client, text, version=""):
    await client.call("Data.Write", write_request(TENANT, [parse_item(text)], version))


async def by_apply(client, text, version=""):
    request = apply_request(TENANT, PatternChange(write=[parse_item(text)]))
    request.schema_version = version
    await client.call("Changes.Apply", request)


async def by_add(client, text, version=""):
    request = add_request(TENANT, [parse_item(text)])
    request.schema_version = version
    await client.call("Changes.Add", request)


async def by_bundle(client, text):
    operation = {"attributes_write" if "$" in text else "relationships_write": ["{{.row}}"]}
    bundle = {"name": "b", "operations": [operation]}
    await client.call("Bundle.Write", pb.BundleWriteRequest(tenant_id=TENANT, bundles=[bundle]))
    await client.call("Data.RunBundle", pb.BundleRunRequest(tenant_id=TENANT, name="b", arguments={"row": text}))


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await call
    return explanation(caught.value)


@pytest.mark.parametrize("write", [by_write, by_apply, by_add, by_bundle])
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("shed:s1#barred@user:*", "add @user:* to the relation shed#barred"),
        ("shed:*#barred@user:zoe", "shed:* is one shed with the id *"),
        ("shed:*$risk|double:0.9", "shed:* is one shed with the id *"),
        ("shed:s1$risk|double:nan", "shed:s1$risk has NaN"),
        ("shed:s1$risks|double[]:1,nan", "shed:s1$risks has NaN"),
    ],
)
async def test_an_ineffective_row_is_written_only_if_that_is_asked_for(client, write, text, reason):
    await client.write_schema(SCHEMA)
    assert reason in await refusal(write(client, text))
    await write(client.allowing("ineffective-rows"), text)


async def test_a_ban_on_the_entity_star_is_refused_among_others_and_in_a_context_but_can_be_deleted(client):
    star = "shed:*#barred@user:zoe"
    await client.write_schema(SCHEMA)
    assert "would ban nobody" in await refusal(client.write(BAN, star))
    assert "would ban nobody" in await refusal(client.can("shed:s1#open@user:zoe", context=context(star)))
    await client.write("shed:*#opener@user:zoe", attributes=["shed:*$risk|double:0"])
    await client.allowing("ineffective-rows").write(star)
    assert not await client.can("shed:*#open@user:zoe")
    await client.call("Changes.Apply", apply_request(TENANT, PatternChange(delete=[DataPattern.parse(star)])))
    assert await client.can("shed:*#open@user:zoe")
    await client.allowing("ineffective-rows").write(star)
    await by_apply(client, f"{star} until 2020-01-01T00:00Z")
    assert await client.can("shed:*#open@user:zoe")


@pytest.mark.parametrize("text", ["shed:s1#barred@crew:*#member", "user:*$away|boolean:true"])
async def test_a_star_that_can_be_no_wildcard_bans_nobody(client, text):
    schema = SCHEMA.replace("user {}", "user { attribute away boolean }").replace(
        "not barred", "not @user.away not barred"
    )
    await client.write_schema(schema.replace("barred @user", "barred @crew#member"))
    assert "would ban nobody" in await refusal(by_write(client, text))
    await by_write(client, text.replace("*", "k"))


@pytest.mark.parametrize("write", [by_write, by_apply, by_add])
@pytest.mark.parametrize(
    ("latest", "text"),
    [
        (LOCKED, BAN),
        (SCHEMA.replace("barred @user", "barred @crew#member"), BAN),
        (SCHEMA.replace("risk double", "risk integer").replace("0.5", "1"), "shed:s1$risk|double:0.9"),
    ],
    ids=["other name", "narrowed", "other kind"],
)
async def test_a_pinned_ban_must_fit_the_latest_version(client, write, latest, text):
    pinned = await client.write_schema(SCHEMA)
    await client.write_schema(latest.replace("relation guest @user", ""))
    assert "would ban nobody" in await refusal(write(client, text, pinned))
    await write(client, "crew:k#guest@user:zoe", pinned)
    await write(client.allowing("ineffective-rows"), text, pinned)


async def test_a_pinned_ban_is_refused_if_the_latest_version_excludes_another_name_in_its_place(client):
    pinned = await client.write_schema(SCHEMA)
    await client.write_schema(LOCKED.replace("relation locked", "relation barred @user  relation locked"))
    assert "excludes shed.locked in its place" in await refusal(by_write(client, BAN, pinned))
    await client.write_schema(SCHEMA.replace(" not barred", ""))
    await by_write(client, BAN, pinned)


async def test_a_pinned_wildcard_must_be_one_in_the_latest_version(client):
    pinned = await client.write_schema(SCHEMA.replace("barred @user", "barred @user @user:*"))
    await client.write_schema(SCHEMA)
    assert "would ban nobody" in await refusal(by_write(client, "shed:s1#barred@user:*", pinned))


@pytest.mark.parametrize("write", [by_write, by_apply, by_add])
@pytest.mark.parametrize("name", ["barred", "locked"])
async def test_a_write_that_pins_the_version_before_a_rename_may_use_either_name(client, write, name):
    pinned = await client.write_schema(SCHEMA)
    await client.write("shed:s1#opener@user:zoe")
    await client.write_schema(RENAMING)
    await write(client, f"shed:s1#{name}@user:zoe", pinned)
    await write(client, "shed:s1$dangers|double[]:1", pinned)
    assert not await client.can("shed:s1#open@user:zoe")
    assert not await client.can("shed:s1#open@user:zoe", schema_version=pinned)


@pytest.mark.parametrize("is_pinned", [False, True])
@pytest.mark.parametrize("races", [1, 3])
async def test_a_ban_is_refused_if_a_schema_version_overtakes_it(node_storage, client, monkeypatch, is_pinned, races):
    version = await client.write_schema(SCHEMA)
    racing = [LOCKED, *[SCHEMA] * (races - 1)]
    apply = node_storage.apply

    async def apply_after_schema(*arguments, **options):
        text = racing.pop()
        await node_storage.schemas.write(TENANT, text, names=compile_schema(text))
        return await apply(*arguments, **options)

    monkeypatch.setattr(node_storage, "apply", apply_after_schema)
    assert "has no relation 'barred'" in await refusal(by_write(client, BAN, version if is_pinned else ""))

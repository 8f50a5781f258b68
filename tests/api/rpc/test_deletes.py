"""A delete revokes what it names, or fails."""

from __future__ import annotations

from unittest.mock import AsyncMock

import grpc
import pytest

from ringward.model.tuples import RelationTuple, grant_id
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.base import AtomicChange, Changeset
from ringward.tools.client.change_request import PatternChange, apply_request, delete_request
from ringward.tools.client.data_text import DataPattern, parse_item
from tests.support.client import TENANT, Client, context, explanation

SCHEMA = """entity user {}
entity crew { relation member @user  relation guest @user }
entity shed {
  relation opener @user @crew#member
  relation barred @user
  attribute risk double
  permission open = opener not barred
}"""
CONDITIONAL = """entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @daytime_opener#holds
  permission open = opener
}
entity daytime_opener {
  relation holder @user @user:* @crew#member
  attribute stored string
  permission holds = holder and daytime(stored)
}
rule daytime(stored string) { [parameters("hour: int", stored, context.data)].all(p, p.hour < 20) }"""
ZOE = "shed:s1#opener@user:zoe"
MISSPELT = [
    "shad:s1#opener@user:zoe",
    "shed:s1#openr@user:zoe",
    "shed:s1#open@user:zoe",
    "shed:s1#opener@usr:zoe",
    "shed:s1#barred@crew:k#member",
    "shed:s1#opener@crew:k#membr",
    "shed:s1#opener@crew:k#guest",
    "shed:s1$rsk",
]


@pytest.fixture
async def client(opened_stores, channel):  # noqa: ARG001 - must come before the node opens
    client = Client(channel)
    await client.write_schema(SCHEMA)
    return client


async def by_data(client, text, tenant=TENANT):
    pattern = DataPattern.parse(text)
    filters = {"tuple_filter": pattern.tuple_filter or {}, "attribute_filter": pattern.attribute_filter or {}}
    await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id=tenant, **filters))


async def by_relationships(client, text):
    where = DataPattern.parse(text).tuple_filter
    await client.call("Data.DeleteRelationships", pb.RelationshipDeleteRequest(tenant_id=TENANT, filter=where))


async def by_changes(client, text):
    await client.call("Changes.Delete", delete_request(TENANT, [DataPattern.parse(text)]))


async def by_apply(client, text):
    await client.call("Changes.Apply", apply_request(TENANT, PatternChange(delete=[DataPattern.parse(text)])))


async def by_bundle(client, text):
    await write_bundle(client, text)
    await run_bundle(client)


async def write_bundle(client, *deletes, writes=(), tenant=TENANT):
    operation = base.Operation(
        relationships_delete=[text for text in deletes if "$" not in text],
        attributes_delete=[f"{text}|double:0" for text in deletes if "$" in text],
        relationships_write=[text for text in writes if "$" not in text],
        attributes_write=[text for text in writes if "$" in text],
    )
    bundle = base.DataBundle(name="b", operations=[operation])
    await client.call("Bundle.Write", pb.BundleWriteRequest(tenant_id=tenant, bundles=[bundle]))


async def run_bundle(client, tenant=TENANT, **arguments):
    request = pb.BundleRunRequest(tenant_id=tenant, name="b", arguments=arguments)
    return (await client.with_headers("Data.RunBundle", request))[1]


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await call
    assert caught.value.code() is grpc.StatusCode.NOT_FOUND
    return explanation(caught.value)


async def count_rows(client):
    fields = {"tenant_id": TENANT, "metadata": {}, "filter": {}}
    tuples = await client.call("Data.ReadRelationships", pb.RelationshipReadRequest(**fields))
    attributes = await client.call("Data.ReadAttributes", pb.AttributeReadRequest(**fields))
    return len(tuples.tuples) + len(attributes.attributes)


WAYS = [by_data, by_relationships, by_changes, by_apply, by_bundle]

# --- deletes that cannot match ---


@pytest.mark.parametrize("delete", WAYS)
async def test_a_delete_that_cannot_match_fails(client, delete):
    for text in MISSPELT[:-1] if delete is by_relationships else MISSPELT:
        assert text in await refusal(delete(client, text))


@pytest.mark.parametrize("delete", WAYS[:-1])
async def test_a_delete_with_entity_and_subject_swapped_fails(client, delete):
    assert "no relation of user takes shed" in await refusal(delete(client, "user:zoe#@shed:s1"))


@pytest.mark.parametrize("text", ["user:zoe", "#@shed:s1", "shed#@user:zoe", "shed:s1#opener@crew", "#member"])
async def test_a_delete_may_match_nothing_that_is_stored(client, text):
    await client.write(ZOE.replace("zoe", "ann"))
    await by_data(client, text)
    assert await count_rows(client) == 1


async def test_a_delete_in_a_tenant_without_a_schema_fails(client):
    assert "has no schema" in await refusal(by_data(client, ZOE, tenant="t2"))


@pytest.mark.parametrize("delete", [by_data, by_changes, by_bundle])
async def test_what_an_older_version_admitted_can_be_deleted_twice(client, delete):
    await client.write("crew:k#guest@user:zoe")
    await client.write_schema(SCHEMA.replace("relation guest @user", ""))
    for _ in range(2):
        await delete(client, "crew:k#guest@user:zoe")
    assert await count_rows(client) == 0


async def test_a_filter_may_name_attributes_of_different_versions(client):
    await client.write_schema(SCHEMA.replace("risk", "danger"))
    where = {"entity": {"type": "shed"}, "attributes": ["risk", "danger"]}
    request = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter={}, attribute_filter=where)
    await client.call("Data.Delete", request)
    request.attribute_filter.attributes.append("rsk")
    assert "'rsk'" in await refusal(client.call("Data.Delete", request))


async def test_what_only_the_clause_of_an_older_version_admitted_can_be_deleted(client):
    for targets in ("@user @crew#member", "@user"):
        renamed = SCHEMA.replace("barred @user", f"locked {targets} renamed from barred")
        await client.write_schema(renamed.replace("not barred", "not locked"))
    await by_data(client, "shed:s1#barred@crew:k#member")


@pytest.mark.parametrize("delete", [by_data, by_changes, by_bundle])
@pytest.mark.parametrize("text", ["shed:s1#openr@user:zoe", "shed:s1#opener@crew:k", "shed:s1$rsk|double:1"])
async def test_a_stored_row_can_be_deleted_although_no_version_admits_it(node_storage, client, delete, text):
    item = parse_item(text)
    changes = Changeset(attributes_written=[item]) if "$" in text else Changeset([item.key])
    await node_storage.apply(TENANT, AtomicChange(writes=[changes]))
    await delete(client, text.partition("|")[0])
    assert await count_rows(client) == 0


async def test_versions_are_read_once_for_a_misspelling_and_never_for_a_usual_delete(node_storage, client, monkeypatch):
    await client.write(ZOE)
    reads = {"versions": AsyncMock(wraps=node_storage.schemas.read_page)}
    monkeypatch.setattr(node_storage.schemas, "read_page", reads["versions"])
    for name in ("read_tuples", "head"):
        reads[name] = AsyncMock(wraps=getattr(node_storage, name))
        monkeypatch.setattr(node_storage, name, reads[name])
    await by_data(client, ZOE)
    assert not any(read.called for read in reads.values())
    for name in ("zoe", "ann"):
        await refusal(by_data(client, f"shed:s1#openr@user:{name}"))
    assert reads["versions"].call_count == 1
    for text in (SCHEMA.replace("barred", "openr"), SCHEMA):
        await client.write_schema(text)
    await by_data(client, "shed:s1#openr@user:zoe")


# --- bundles ---


@pytest.mark.parametrize(
    "text",
    [
        "shad:{{.id}}#opener@user:{{.uid}}",
        "shad:{{.rest}}",
        "{{.entity}}#openr@{{.who}}",
        "shed:{{.id}}#{{.relation}}@usr:{{.uid}}",
        "shed:{{.id}}#opener@crew:{{.uid}}",
        "shed:{{.id}}#opener@crew:{{.uid}}#membr",
        "shed:{{.id}}$rsk",
    ],
)
async def test_a_template_that_cannot_match_is_refused(client, text):
    assert f"bundle 'b': '{text}" in await refusal(write_bundle(client, ZOE, text))
    await refusal(run_bundle(client))


async def test_a_template_is_accepted_if_some_arguments_let_it_match(client):
    await client.write_schema(SCHEMA.replace("barred @user", "barred @user  relation anyone @user:*"))
    await write_bundle(
        client,
        "{{.row}}",
        " shed:{{.id}}#open{{.suffix}}@user:{{.uid}} ",
        "{{.type}}:{{.id}}#member@{{.who}}",
        "shed:{{.id}}#opener@crew:{{.uid}}#{{.relation}}",
        "shed:{{.id}}#opener@user:{{.uid}}#...",
        "shed:{{.id}}#opener@{{.type}}:a@b.example",
        "shed:{{.id}}#anyone@user:{{.uid}}",
        "shed:{{.id}}${{.name}}",
    )


async def test_a_stored_bundle_runs_and_reports_the_delete_that_cannot_match(client):
    await write_bundle(client.allowing("ineffective-rows"), "shed:{{.id}}#openr@user:zoe", ZOE)
    await client.write(ZOE)
    headers = await run_bundle(client, id="s1")
    assert headers["ringward-warning"].startswith("skipped 1 of the deletes")
    assert "'shed:s1#openr@user:zoe'" in headers["ringward-warning"]
    assert not await client.can("shed:s1#open@user:zoe")


async def test_a_bundle_may_be_stored_before_the_first_schema(client):
    await write_bundle(client, "shed:s1#openr@user:zoe", tenant="t2")
    assert "has no schema" in (await run_bundle(client, tenant="t2"))["ringward-warning"]
    await client.write_schema(SCHEMA, tenant="t2")
    assert "ringward-warning" in await run_bundle(client, tenant="t2")


async def test_a_misspelt_argument_fails_a_run_unless_another_revocation_would_wait(client):
    template = "shed:s1#{{.relation}}@user:zoe"
    await write_bundle(client, template)
    assert "did you mean 'opener'" in await refusal(run_bundle(client, relation="openr"))
    assert "ringward-warning" not in await run_bundle(client, relation="opener")
    await write_bundle(client, template, ZOE)
    await client.write(ZOE)
    assert "ringward-warning" in await run_bundle(client, relation="openr")
    assert await count_rows(client) == 0
    await write_bundle(client, template, writes=["shed:s1#barred@user:zoe"])
    assert "ringward-warning" in await run_bundle(client, relation="openr")
    assert await count_rows(client) == 1


# --- relationships with a condition ---


def grant_rows(text, relation="opener"):
    row = RelationTuple.parse(text)
    grant = f"daytime_opener:{grant_id(row)}"
    return [f"{row.entity}#{relation}@{grant}#holds", f"{grant}#holder@{row.subject}", f"{grant}$stored|string:{{}}"]


async def grant(client, *texts):
    for text in texts:
        *tuples, attribute = grant_rows(text)
        await client.write(*tuples, attributes=[attribute])


async def openers(client):
    questions = [f"shed:{shed}#open@user:{user}" for shed in ("s1", "s2") for user in ("zoe", "ann")]
    allowed = [each for each in questions if await client.can(each, context=context(data={"hour": 9}))]
    return " ".join(each[5:7] + each[-4:] for each in allowed)


@pytest.mark.parametrize("delete", WAYS)
@pytest.mark.parametrize("targets", ["@user @daytime", "@daytime"])
@pytest.mark.parametrize("subject", ["user:zoe", "user:*", "crew:k#member"])
async def test_deleting_a_conditional_relationship_removes_its_grant(client, delete, targets, subject):
    await client.write_schema(CONDITIONAL.replace("@user @daytime", targets))
    await client.write("crew:k#member@user:zoe")
    await grant(client, f"shed:s1#opener@{subject}", "shed:s1#opener@user:ann", "shed:s2#opener@user:zoe")
    assert await openers(client) == "s1:zoe s1:ann s2:zoe"
    await delete(client, f"shed:s1#opener@{subject}")
    assert await openers(client) == "s1:ann s2:zoe"
    assert await count_rows(client) == 7


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ("shed:s1#opener@user", "s1:ann s2:zoe"),
        ("shed:s1#@user:zoe", "s1:ann s2:zoe"),
        ("shed:s1#opener@crew:k", "s1:zoe s2:zoe"),
        ("shed:s1#opener", "s2:zoe"),
        ("shed#opener@user:zoe", "s1:ann"),
        ("#opener@crew", "s1:zoe s2:zoe"),
        ("#@user:zoe", "s1:ann"),
    ],
)
@pytest.mark.parametrize("other_use", ["", "relation former @daytime_opener#holds\n"])
async def test_a_filter_revokes_the_grants_of_the_relationships_that_it_matches(client, text, left, other_use):
    await client.write_schema(CONDITIONAL.replace("permission open", f"{other_use}permission open"))
    await client.write("crew:k#member@user:ann")
    await grant(client, ZOE, "shed:s1#opener@crew:k#member", "shed:s2#opener@user:zoe")
    await by_data(client, text)
    assert await openers(client) == left


async def test_a_grant_that_another_relation_shares_loses_only_its_link(client):
    await client.write_schema(CONDITIONAL.replace("= opener", "= opener or heir\n relation heir @daytime_opener#holds"))
    await grant(client, ZOE)
    await client.write(grant_rows(ZOE, "heir")[0])
    await by_data(client, ZOE)
    assert (await openers(client), await count_rows(client)) == ("s1:zoe", 3)


@pytest.mark.parametrize("is_finished", [False, True])
async def test_a_grant_is_found_after_its_relation_and_its_userset_were_renamed(client, is_finished):
    await client.write_schema(CONDITIONAL)
    await client.write("crew:k#member@user:zoe")
    await grant(client, "shed:s1#opener@crew:k#member")
    final = CONDITIONAL.replace("member", "hand").replace(" opener", " keeper")
    renaming = final.replace("hand @user", "hand @user renamed from member")
    await client.write_schema(renaming.replace("#holds", "#holds renamed from opener"))
    if is_finished:
        await client.write_schema(final)
    assert await openers(client) == "s1:zoe"
    await by_data(client, "shed:s1#keeper@crew:k#hand" if is_finished else "shed:s1#opener@crew:k#member")
    assert (await openers(client), await count_rows(client)) == ("", 1 if is_finished else 2)


async def test_a_change_may_replace_the_plain_relationship_by_a_grant(client):
    await client.write_schema(CONDITIONAL)
    await write_bundle(client, ZOE, writes=grant_rows(ZOE))
    change = PatternChange(delete=[DataPattern.parse(ZOE)], write=[*map(parse_item, grant_rows(ZOE))])
    for replace_plain in (
        lambda: run_bundle(client),
        lambda: client.call("Changes.Apply", apply_request(TENANT, change)),
    ):
        await client.write(ZOE)
        await replace_plain()
        assert (await openers(client), await count_rows(client)) == ("s1:zoe", 3)


async def test_a_copy_may_delete_only_the_plain_relationship(client):
    await client.write_schema(CONDITIONAL)
    await client.write(ZOE)
    await grant(client, ZOE)
    await by_bundle(client.allowing("kept-grants"), ZOE)
    assert (await openers(client), await count_rows(client)) == ("s1:zoe", 3)

"""The Cascade and Restrictions services, on a running node."""

import time
from unittest.mock import Mock

import grpc
import pytest

from ringward.corrections.cascade import search
from ringward.model.caller import Caller
from ringward.model.errors import Unauthenticated
from ringward.proto.ringward.v1 import changes_pb2, relationships_pb2
from tests.corrections.undo_calls import as_call, undo
from tests.support.client import tuple_message
from tests.support.customers import LINKS, SCHEMA, cascade, cascade_call
from tests.support.eventually import eventually
from tests.support.insight_nodes import refusal

FROZEN = "organization:acme$is_frozen|boolean:true"
ACME = (
    "organization:acme#admin@user:ann",
    "team:eng#organization@organization:acme",
    "team:eng#member@user:bob",
    "folder:top#organization@organization:acme",
    "folder:sub#parent@folder:top",
    "doc:1#folder@folder:sub",
    "doc:1#viewer@user:guest",
    "doc:1#blocked@user:eve",
)
BETA = ("folder:beta#organization@organization:beta", "doc:2#folder@folder:beta", "doc:2#viewer@user:guest")
SHARED_LINK = "folder:beta#organization@organization:acme"
REFUSED = grpc.StatusCode.FAILED_PRECONDITION


async def filled(node, *more):
    await node.client.write_schema(SCHEMA)
    await node.client.write(*ACME, *BETA, *more, attributes=[FROZEN])
    return node.client


async def stored(client):
    """How many relationships hold."""
    request = relationships_pb2.CountRelationshipsRequest(tenant_id="t1")
    return (await client.call("Relationships.Count", request)).count


def write_timed(client, text, **times):
    row = {"tuple": tuple_message(text), **{name: {"seconds": int(each)} for name, each in times.items()}}
    return client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id="t1", relationships=[row]))


def counts(response):
    return {
        each.entity_type: (each.entities, each.relationships, each.attributes, each.references)
        for each in response.summary.types
    }


async def lifted(client, *filters):
    request = changes_pb2.DeleteRequest(tenant_id="t1", filters=filters)
    return await client.call("Restrictions.PlanDelete", request)


def whole(entity_type, *ids):
    where = {"entity": {"type": entity_type, "ids": ids}}
    return {"tuple_filter": where}, {"attribute_filter": where}


async def test_a_customer_goes_with_its_times_and_references_and_one_undo_restores_it(any_node):
    client = await filled(any_node, "doc:2#viewer@team:eng#member")
    await write_timed(client, "doc:1#viewer@user:later", starts_at=time.time() + 3600)
    await write_timed(client, "doc:2#viewer@team:eng#member", ends_at=time.time() + 3600)
    plan = await cascade_call(client, "Plan")
    assert await stored(client) == len(ACME) + len(BETA) + 1
    assert counts(plan) == {
        "doc": (1, 4, 0, 1),
        "folder": (2, 2, 0, 0),
        "organization": (1, 1, 1, 0),
        "team": (1, 2, 0, 0),
    }
    assert (list(plan.restrictions), list(plan.summary.warnings)) == ([], [])

    result = await cascade_call(as_call(client), "Apply", plan_id=plan.summary.plan_id)
    assert (counts(result), result.summary.deleted, result.summary.request_id) == (counts(plan), 11, "bad")
    assert await stored(client) == len(BETA)
    assert not await client.can("doc:1#download@user:guest")
    assert not await client.can("doc:2#view@user:bob")
    assert await client.can("doc:2#download@user:guest")

    restored = await undo(client)
    assert (restored.summary.restored, restored.summary.left) == (11, 0)
    assert sum(" until " in row.earlier or " from " in row.earlier for row in restored.rows) == 2
    assert counts(await cascade_call(client, "Plan")) == counts(plan)


async def test_a_shared_part_stays_and_its_lost_restriction_needs_consent(any_node):
    client = await filled(any_node, SHARED_LINK)
    plan = await cascade_call(client, "Plan")
    assert [(each.entity, each.belongs_to) for each in plan.shared] == [("folder:beta", "organization:beta")]
    (lost,) = plan.restrictions
    assert (lost.row, lost.permission, lost.operand) == (SHARED_LINK, "doc.download", "folder.frozen")

    code, text = await refusal(cascade(client))
    assert (code, SHARED_LINK in text, "lift_restrictions" in text) == (REFUSED, True, True)
    assert not await client.can("doc:2#download@user:guest")
    await cascade(client, lift_restrictions=True)
    assert await client.can("doc:2#download@user:guest")


@pytest.mark.parametrize(
    ("rows", "attributes", "links", "lost"),
    [
        ([SHARED_LINK], ["organization:acme$is_frozen|boolean:false"], LINKS, []),
        ([], [], LINKS[:3], ["doc:1#folder@folder:sub"]),
        (["doc:2#blocked@team:eng#member"], [], LINKS, ["doc:2#blocked@team:eng#member"]),
        (["team:all#member@team:eng#member"], [], LINKS, []),
        (["team:all#member@team:eng#member", "doc:1#blocked@team:all#member"], [], LINKS, []),
        (
            ["team:all#member@team:eng#member", "doc:2#blocked@team:all#member"],
            [],
            LINKS,
            ["team:all#member@team:eng#member"],
        ),
        (
            ["user:guest#organization@organization:acme"],
            ["user:guest$suspended|boolean:true"],
            (*LINKS, "user#organization"),
            ["user:guest$suspended"],
        ),
    ],
    ids=[
        "a link that carries none",
        "a forgotten relation",
        "a blocked team",
        "a team in a team",
        "which a removed document blocks",
        "which a remaining document blocks",
        "a removed user's own ban",
    ],
)
async def test_lost_restrictions(memory_node, rows, attributes, links, lost):
    client = await filled(memory_node)
    await client.write(*rows, attributes=attributes)
    assert [each.row for each in (await cascade_call(client, "Plan", links=links)).restrictions] == lost


async def test_apply_finds_the_rows_again(any_node):
    client = await filled(any_node)
    plan = await cascade_call(client, "Plan")
    await client.write("doc:new#folder@folder:top", "doc:new#viewer@user:guest")
    await cascade_call(client, "Apply", plan_id=plan.summary.plan_id)
    assert not await client.can("doc:new#view@user:guest")


async def test_an_entity_that_the_plan_lists_as_staying_is_not_deleted(any_node):
    client = await filled(any_node, "team:eng#organization@organization:b")
    plan = await cascade_call(client, "Plan")
    assert [each.entity for each in plan.shared] == ["team:eng"]
    await cascade(client, "organization:b")
    code, text = await refusal(cascade_call(client, "Apply", plan_id=plan.summary.plan_id))
    assert (code, "is outdated" in text) == (REFUSED, True)
    assert await client.can("team:eng#member@user:bob")


@pytest.mark.parametrize("change", ["restriction", "schema", "entity", "relations"])
async def test_an_outdated_plan_is_refused(any_node, change):
    client = await filled(any_node)
    fields = {"plan_id": (await cascade_call(client, "Plan")).summary.plan_id, "lift_restrictions": True}
    if change == "restriction":
        await client.write(SHARED_LINK)
    if change == "schema":
        await client.write_schema(SCHEMA + "entity other {}")
    if change == "relations":
        fields["links"] = LINKS[1:]
    before = await stored(client)
    entity = "organization:beta" if change == "entity" else "organization:acme"
    code, text = await refusal(cascade_call(client, "Apply", entity, **fields))
    assert (code, "is outdated" in text, await stored(client)) == (REFUSED, True, before)


async def test_a_key_that_expires_during_the_commit_is_not_told_that_nothing_happened(memory_node, monkeypatch):
    client = await filled(memory_node)
    plan = await cascade_call(client, "Plan")
    monkeypatch.setattr(Caller, "require_valid", Mock(side_effect=Unauthenticated("the token has expired")))
    code, text = await refusal(cascade_call(client, "Apply", plan_id=plan.summary.plan_id))
    monkeypatch.undo()
    assert (code, "was committed" in text, await stored(client)) == (grpc.StatusCode.DEADLINE_EXCEEDED, True, len(BETA))


async def test_folders_that_contain_each_other_go_unless_one_has_another_owner(memory_node):
    client = await filled(memory_node, "folder:top#parent@folder:sub", "folder:sub#parent@folder:sub")
    assert counts(await cascade_call(client, "Plan"))["folder"] == (2, 4, 0, 0)
    await client.write("folder:sub#parent@folder:beta")
    plan = await cascade_call(client, "Plan")
    assert (counts(plan)["folder"], [each.entity for each in plan.shared]) == ((0, 0, 0, 1), ["folder:top"])


async def test_a_link_counts_before_its_start_and_not_after_its_end(any_node):
    client = await filled(any_node)
    await write_timed(client, "doc:1#folder@folder:beta", starts_at=time.time() + 3600)
    await write_timed(client, "team:eng#organization@organization:beta", ends_at=time.time() + 2)

    async def shared():
        return [each.entity for each in (await cascade_call(client, "Plan")).shared] == ["doc:1"]

    await eventually(shared)


@pytest.mark.parametrize("name", ["folder", "place"])
async def test_during_a_rename_both_names_go_and_a_restriction_is_listed_once(any_node, name):
    client = await filled(any_node, "doc:2#folder@folder:top")
    renamed = SCHEMA.replace("relation folder @folder", "relation place @folder renamed from folder")
    await client.write_schema(renamed.replace("folder.", "place."))
    before = await stored(client)
    result = await cascade(as_call(client), links=(*LINKS[:3], f"doc#{name}"), lift_restrictions=True)
    assert [each.row for each in result.restrictions] == ["doc:2#place@folder:top"]
    assert (counts(result)["doc"], await stored(client)) == ((1, 4, 0, 2), len(BETA) + 1)
    await undo(client)
    assert await stored(client) == before


async def test_a_cascade_is_undone_after_a_rename_has_finished(any_node):
    client = await filled(any_node)
    before = await stored(client)
    deleted = (await cascade(as_call(client))).summary.deleted
    finished = SCHEMA.replace("relation folder @folder", "relation place @folder").replace("folder.", "place.")
    await client.write_schema(finished.replace("place @folder", "place @folder renamed from folder"))
    await client.write_schema(finished)
    assert ((await undo(client)).summary.restored, await stored(client)) == (deleted, before)


async def test_above_the_limit_the_error_names_a_part_that_can_be_removed_first(any_node, monkeypatch):
    monkeypatch.setattr(search, "MAX_CHANGES", 6)
    client = await filled(any_node, SHARED_LINK)
    for method, fields in (("Plan", {}), ("Apply", {"plan_id": "any"})):
        code, text = await refusal(cascade_call(client, method, **fields))
        assert (code, "such as folder:top." in text) == (grpc.StatusCode.RESOURCE_EXHAUSTED, True)
    await cascade(client, "folder:top")
    await client.write(*(f"organization:beta#admin@user:{each}" for each in range(7)))
    assert "such as organization:beta#admin" in (await refusal(cascade(client, "organization:beta")))[1]
    await cascade(client, lift_restrictions=True)
    assert await stored(client) == len(BETA) + 7


async def test_warnings_name_what_may_be_a_mistake(memory_node):
    client = await filled(memory_node, SHARED_LINK)
    plan = await cascade_call(client, "Plan", "folder:beta", "folder:typo")
    empty, shared, unused = plan.summary.warnings
    assert (empty, counts(plan)["folder"]) == ("Nothing is stored of folder:typo.", (1, 2, 0, 0))
    assert shared.endswith("named: folder:beta.")
    assert unused.startswith("team#organization removes nothing")


async def test_a_permission_that_allows_an_entity_without_rows_is_named(memory_node):
    client = await filled(memory_node)
    open_to_all = "= (view or @user.organization) not"
    await client.write_schema(
        SCHEMA.replace(
            "permission download = view not", f"permission copy = download\npermission download {open_to_all}"
        )
    )
    (warning,) = (await cascade_call(client, "Plan")).summary.warnings
    assert warning.endswith("may allow a removed entity: doc.copy, doc.download.")


@pytest.mark.parametrize(
    ("method", "entity", "fields", "named"),
    [
        ("Plan", "organization:*", {}, "organization:*"),
        ("Plan", "organisation:acme", {}, "did you mean 'organization'"),
        ("Plan", "organization:acme", {"links": ["doc#view"]}, "unknown relation 'view'"),
        ("Plan", "organization:acme", {"links": ["doc#"]}, "without a relation"),
        ("Plan", "organization:acme", {"plan_id": "x"}, "plan_id is for Apply"),
        ("Apply", "organization:acme", {}, "call Plan first"),
        ("Plan", "organization:acme", {"tenant": "unknown"}, "unknown"),
    ],
)
async def test_a_bad_request_names_its_fault(memory_node, method, entity, fields, named):
    client = await filled(memory_node)
    assert named in (await refusal(cascade_call(client, method, entity, **fields)))[1]


async def test_both_calls_need_the_roles_to_read_and_to_write(node_with_keys):
    admin = node_with_keys("admin")
    await admin.write_schema(SCHEMA)
    await admin.write(*ACME)
    plan_id = (await cascade_call(admin, "Plan")).summary.plan_id
    for roles in ("check,read", "write-data", "admin of another tenant"):
        for method, fields in (("Plan", {}), ("Apply", {"plan_id": plan_id})):
            code, _ = await refusal(cascade_call(node_with_keys(roles), method, **fields))
            assert code is grpc.StatusCode.PERMISSION_DENIED

    ban = {"tuple": tuple_message("doc:1#blocked@user:eve")}
    (hidden,) = (await lifted(node_with_keys("write-data"), ban)).restrictions
    assert (hidden.row, hidden.permission) == ("", "doc.view")
    assert (await lifted(admin, ban)).restrictions[0].row == "doc:1#blocked@user:eve"


@pytest.mark.parametrize(
    ("filters", "lost"),
    [
        (whole("organization", "acme"), ["organization:acme$is_frozen"]),
        (whole("doc", "1"), []),
        (whole("doc"), []),
        (whole("doc", "1")[:1], ["doc:1#blocked@user:eve", "doc:1#folder@folder:sub"]),
        (whole("folder", "sub"), ["folder:sub#parent@folder:top"]),
        ([{"tuple": tuple_message("folder:top#organization@organization:acme")}], [ACME[3]]),
        ([{"tuple": tuple_message("doc:1#blocked@user:nobody")}, {"tuple": tuple_message(ACME[6])}], []),
        ([{"tuple_filter": {"subject": {"type": "user", "ids": ["eve", "guest"]}}}], ["doc:1#blocked@user:eve"]),
    ],
)
async def test_a_plain_delete_is_told_what_it_lifts(any_node, filters, lost):
    plan = await lifted(await filled(any_node), *filters)
    assert (sorted(each.row for each in plan.restrictions), plan.is_partial) == (lost, False)


async def test_the_search_of_a_plain_delete_stops_after_ten(memory_node):
    client = await filled(memory_node, *(f"doc:1#blocked@user:{each}" for each in range(10)))
    plan = await lifted(client, {"tuple_filter": {"relation": "blocked"}})
    assert (len(plan.restrictions), plan.is_partial) == (10, True)

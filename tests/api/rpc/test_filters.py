"""Lookup.Filter through a node: columns, exceptions, limits and errors. tests/sdk compares it with checks."""

import grpc
import pytest

from ringward.cli.node_commands.questions import _condition_text
from ringward.engine.lookup import filters
from ringward.model.tuples import SubjectRef
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest
from tests.support.client import explanation
from tests.support.pipeline import Pipeline, storage, write

__all__ = ("storage",)

SCHEMA = """
entity user { attribute admin boolean }
entity team { relation member @user }
entity folder { relation viewer @user }
entity doc {
    relation parent @folder
    relation viewer @user @user:* @team#member
    relation banned @user
    attribute level integer
    permission view = (parent.viewer or viewer) not banned
    permission print = @user.admin or cleared(level)
    permission edit = viewer and cleared(level)
}
rule cleared(level integer) { double(level) <= context.data.clearance }
"""


@pytest.fixture
async def ask(client):
    await client.write_schema(SCHEMA)

    async def ask(*columns, permission="view", user="ann", snap_token="", kind="user", **data):
        subject_type, _, relation = kind.partition("#")
        metadata = {"depth": 20, "snap_token": snap_token}
        subject = {"type": subject_type, "id": user, "relation": relation}
        request = FilterRequest(
            tenant_id="t1", metadata=metadata, entity_type="doc", permission=permission, subject=subject
        )
        request.columns.extend(columns)
        request.context.data.update(data)
        try:
            return _condition_text((await client.call("Lookup.Filter", request)).condition)
        except grpc.aio.AioRpcError as error:
            return f"{error.code().name}: {explanation(error)}"

    return ask


async def test_filter_uses_columns_and_falls_back_to_ids(client, ask):
    token = await client.write("folder:f#viewer@user:ann", "doc:1#parent@folder:f", "doc:2#viewer@user:*")
    await client.write("team:t#member@user:ann", "doc:3#viewer@team:t#member", "doc:4#banned@user:ann")
    assert await ask() == "id in [1, 2, 3] and not id in [4]"
    expected = "(parent in [f] or viewer@team#member in [t] or id in [2]) and not banned in [ann]"
    assert await ask("parent", "viewer@team#member", "banned", "level", snap_token=token) == expected


@pytest.mark.parametrize(("kind", "meant"), [("usr", "user"), ("team#membr", "member")])
async def test_a_subject_of_a_type_that_the_schema_lacks_is_refused(ask, kind, meant):
    answer = await ask("banned", kind=kind)
    assert answer.startswith("NOT_FOUND: ")
    assert answer.endswith(f"did you mean '{meant}'?")


async def test_a_second_subject_of_a_column_is_added_by_id_until_there_are_too_many(client, ask, monkeypatch):
    await client.write(
        "doc:1#viewer@user:ann", "doc:1#banned@user:ann", "doc:1#banned@user:bob", "doc:2#banned@user:bob"
    )
    assert await ask("banned") == "id in [1] and not (banned in [ann] or id in [1])"
    await client.write("doc:2#banned@user:ann")
    assert await ask("banned") == "id in [1] and not (banned in [ann] or id in [1, 2])"
    monkeypatch.setattr("ringward.engine.lookup.columns.MAX_SEVERAL", 1)
    assert (
        await ask("banned")
        == "FAILED_PRECONDITION: doc#banned is no column: more than 1 entities have several subjects in it"
    )


async def test_a_relation_is_scanned_once_and_a_changed_entity_read_once(storage):
    node = Pipeline(storage)
    request = filters.FilterRequest("t1", "group", "member", SubjectRef("user", "ann"), 20, columns=["member"])
    reads = []
    for rows in ((), (), ("group:new#member@user:bob",), ()):
        await write(storage, *rows)
        node.store.calls.clear()
        await node.invoker.lookups.filter(request, await node.at(request))
        reads.append([name for name in node.store.calls if name in ("list_ids", "read", "read_versions")])
    assert reads == [["list_ids"], [], ["read_versions"], []]


async def test_a_rule_that_fails_fails_the_call_unless_another_part_decides(client, ask, monkeypatch):
    await client.write(
        "doc:1#viewer@user:ann",
        attributes=["doc:1$level|integer:1", "doc:2$level|integer:3", "user:bob$admin|boolean:true"],
    )
    assert await ask(permission="print", clearance=2) == "not id in [2]"
    assert (await ask(permission="print")).startswith("INVALID_ARGUMENT")
    assert await ask(permission="print", user="bob") == "true"
    monkeypatch.setattr(filters, "MAX_VALUES", 1)
    assert await ask(permission="edit", clearance=2) == "id in [1]"
    assert (
        await ask(permission="print", clearance=2)
        == f"RESOURCE_EXHAUSTED: the filter would have to name more than 1 entities; {filters.ADVICE}"
    )


@pytest.mark.parametrize(
    ("column", "message"),
    [
        ("viewer", "expected viewer@user or viewer@team#member, got 'viewer'"),
        ("parent@user", "expected parent@folder, got 'parent@user'"),
        ("view", "the column 'view' is no relation or attribute of doc"),
        ("", "the column '' is no relation or attribute of doc"),
    ],
)
async def test_a_column_that_the_schema_does_not_have_is_named(ask, column, message):
    assert (found := await ask(column)).startswith("INVALID_ARGUMENT")
    assert found.endswith(message)

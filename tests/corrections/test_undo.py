"""Undo through running nodes: its plan, its refusals, and what it does where the history is incomplete."""

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import grpc
import pytest

from ringward.corrections import erasure, undo_selection
from ringward.model.errors import Unavailable
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import service_pb2 as base
from ringward.proto.ringward.v1 import erasure_pb2
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.storage.history import undo as undo_parts
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from tests.corrections.undo_calls import (
    ALL_DOCS,
    BAN,
    as_call,
    call,
    move_entries_to_table,
    outcomes,
    run_sql,
    undo,
    write_until,
)
from tests.support.client import tuple_message
from tests.support.eventually import eventually
from tests.support.insight_calls import history
from tests.support.insight_nodes import SCHEMA, refusal, running
from tests.support.releases import node_running, program_of

ERASE_ANN = {"tenant_id": "t1", "subject": {"type": "user", "id": "ann"}}


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


async def test_the_plan_lists_the_bans_that_it_lifts_or_shortens(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    await client.write("doc:1#blocked@group:spam#member", attributes=["doc:1$locked|boolean:false"])
    await write_until(client, "doc:2#blocked@user:ann", 2**32)
    await write_until(client, "doc:3#blocked@user:ann", 2**33)
    bad = as_call(client)
    rows = (BAN, "doc:1#viewer@user:ann", "group:spam#member@user:ann", "group:staff#member@user:ann")
    await bad.write(*rows, "doc:2#blocked@user:ann", attributes=["doc:1$locked|boolean:true"])
    await write_until(bad, "doc:3#blocked@user:ann", 2**32)
    plan = await call(client, "Plan")
    assert {row.key: row.lifts_ban for row in plan.rows if row.lifts_ban} == dict.fromkeys(
        (BAN, "group:spam#member@user:ann", "doc:2#blocked@user:ann", "doc:1$locked"), "doc.view"
    )
    assert (plan.summary.restored, plan.summary.removed, plan.summary.call_count) == (3, 4, 1)


@pytest.mark.parametrize("job_writes", [True, False])
async def test_a_row_that_the_job_changed_again_after_another_call_gets_back_what_that_call_left(any_node, job_writes):
    client, job = any_node.client, as_call(any_node.client)
    grant, ban = "doc:1#viewer@user:eve", "doc:1#blocked@user:eve"
    await client.write_schema(SCHEMA)
    if job_writes:
        await job.write(grant, ban)
        await client.call("Changes.Apply", ApplyRequest(tenant_id="t1", deletes=[{"tuple": tuple_message(grant)}]))
        await job.write(grant)
    else:
        await client.write(grant, ban)
        await job.call("Changes.Delete", ALL_DOCS)
        await client.write(ban)
        await job.call("Changes.Delete", ALL_DOCS)
    assert outcomes(await undo(client)) == dict.fromkeys((grant, ban), "REMOVE" if job_writes else "RESTORE")


async def test_a_row_that_is_changed_after_the_selection_is_left(any_node, monkeypatch):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await client.write("doc:1#viewer@user:ann", "doc:1#viewer@user:ben")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    plan = await call(client, "Plan")

    async def change_meanwhile(*_, **__):
        await write_until(client, "doc:1#viewer@user:ben", 2**32)
        return []

    monkeypatch.setattr("ringward.corrections.undo.possible_gaps", change_meanwhile)
    applied = await call(client, "Apply", plan_id=plan.summary.plan_id)
    assert outcomes(applied) == {"doc:1#viewer@user:ann": "RESTORE", "doc:1#viewer@user:ben": "CHANGED"}


async def test_a_plan_is_outdated_by_another_call_or_another_schema(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    await as_call(client).write("doc:1#viewer@user:ann")
    plan = (await call(client, "Plan")).summary
    await as_call(client).write("doc:2#viewer@user:ann")
    assert (await refusal(call(client, "Apply", plan_id=plan.plan_id)))[0] is grpc.StatusCode.FAILED_PRECONDITION
    await client.write_schema(SCHEMA + "entity team {}")
    assert "is outdated" in (await refusal(call(client, "Apply", plan_id=plan.plan_id, until=plan.until)))[1]
    assert await client.can("doc:1#view@user:ann")


async def test_the_rows_of_a_large_entity_are_restored_in_their_order(any_node, monkeypatch):
    monkeypatch.setattr(undo_parts, "_KEYS_PER_PART", 3)
    client = any_node.client
    await client.write_schema(SCHEMA)
    rows = [f"doc:{entity}#viewer@user:{9 - user}" for entity in "ab" for user in range(8)] + ["doc:c#viewer@user:9"]
    await client.write(*rows)
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await client.write(rows[5])
    applied = outcomes(await undo(client))
    assert applied == {row: "CHANGED" if row == rows[5] else "RESTORE" for row in rows}
    read = base.RelationshipReadRequest(tenant_id="t1", metadata={}, filter={})
    stored = (await client.call("Data.ReadRelationships", read)).tuples
    assert list(stored)[1:] == [tuple_message(row) for row, outcome in applied.items() if outcome == "RESTORE"]


async def test_too_many_changes_are_refused_with_a_time_to_split_them(memory_node, monkeypatch):
    monkeypatch.setattr(undo_selection, "MAX_CHANGES", 3)
    client = memory_node.client
    await client.write_schema(SCHEMA)
    for entity in "ab":
        await as_call(client).write(f"doc:{entity}#viewer@user:ann", f"doc:{entity}#viewer@user:ben")
    code, text = await refusal(call(client, "Plan"))
    assert code is grpc.StatusCode.RESOURCE_EXHAUSTED
    since, until = map(datetime.fromisoformat, re.search(r"since (\S+), then those until (\S+)", text).groups())
    assert (await undo(client, since=since)).summary.removed == 2
    assert (await undo(client, until=until)).summary.removed == 2


@pytest.mark.slow
async def test_changes_that_any_retention_has_passed_are_refused(stored_in):
    async with running(replace(stored_in, history_retention_s=0.001)) as short:
        await short.client.write_schema(SCHEMA)
        await short.client.write(attributes=["doc:1$note|string:old"])
        await as_call(short.client).write(attributes=["doc:1$note|string:new"])

        async def is_only_the_write_left():
            return len(await history(short.client)) == 1

        await eventually(is_only_the_write_left)
    async with running(replace(stored_in, history_retention_s=0)) as endless:
        code, text = await refusal(call(endless.client, "Plan"))
        assert code is grpc.StatusCode.FAILED_PRECONDITION
        assert "database.history.retention" in text
        await as_call(endless.client, "later").write(attributes=["doc:1$note|string:newer"])
        plan = await call(endless.client, "Plan", request_id="later")
        assert plan.rows[0].earlier == "doc:1$note|string:new"
        (warning,) = plan.summary.warnings
        assert "If this request id was used before then" in warning
        assert not (await undo(endless.client, request_id="later", since=plan.summary.since)).summary.warnings


async def test_the_plan_warns_of_a_later_erasure(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    await client.write(BAN, "doc:1#viewer@group:all#member")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    assert not (await call(client, "Plan")).summary.warnings
    await client.call("Erasure.Erase", erasure_pb2.EraseSubjectRequest(**ERASE_ANN, keep_bans=True))
    (warning,) = (await call(client, "Plan")).summary.warnings
    assert "A subject was erased since" in warning


async def test_a_time_before_the_retention_is_refused(memory_node):
    await memory_node.client.write_schema(SCHEMA)
    await as_call(memory_node.client).write(BAN)
    since = datetime.now(UTC) - timedelta(days=400)
    assert "cannot be undone" in (await refusal(call(memory_node.client, "Plan", since=since)))[1]


@pytest.mark.parametrize("is_collected", [False, True])
async def test_new_times_of_a_row_that_is_older_than_the_history_need_the_earlier_state(stored_in, is_collected):
    async with running(stored_in) as node:
        await node.client.write_schema(SCHEMA)
        await node.client.write(BAN)
        await move_entries_to_table(stored_in)
        await run_sql(stored_in, "DELETE FROM ringward.history")
        for row in (BAN, "doc:2#viewer@user:ann"):
            await write_until(as_call(node.client), row, 2**32)
        await as_call(node.client).write("doc:3#viewer@user:ann")
    if is_collected:
        is_sqlite = stored_in.engine is DatabaseEngine.SQLITE
        store = await (SqliteStorage.open(stored_in.path) if is_sqlite else PostgresStorage.open(stored_in.postgres))
        await store.collect_garbage(0)
        await store.close()
    async with running(stored_in) as node:
        assert outcomes(await undo(node.client)) == {
            BAN: "UNKNOWN_TIMES" if is_collected else "RESTORE",
            "doc:2#viewer@user:ann": "UNKNOWN_TIMES" if is_collected else "REMOVE",
            "doc:3#viewer@user:ann": "REMOVE",
        }


@pytest.mark.extended
async def test_a_ban_that_an_earlier_release_has_kept_is_not_removed(database_without_tables, tmp_path):
    database = database_without_tables
    async with node_running(program_of("0.5.0"), tmp_path, "postgres", database) as old:
        await old.write_schema(SCHEMA)
        await write_until(old, BAN, 2**32)
        await old.call("Erasure.Erase", erasure_pb2.EraseSubjectRequest(**ERASE_ANN, keep_bans=True))
    async with running(DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))) as node:
        await as_call(node.client).write(BAN, "doc:2#blocked@user:ben")
        assert outcomes(await undo(node.client)) == {BAN: "RESTORE", "doc:2#blocked@user:ben": "REMOVE"}


async def test_an_interrupted_erasure_blocks_its_subject_until_the_tenant_is_deleted(any_node, monkeypatch):
    async def interrupt(_):
        raise Unavailable("interrupted")

    monkeypatch.setattr(erasure, "_settle", interrupt)
    client = any_node.client
    await client.write_schema(SCHEMA)
    await refusal(client.call("Erasure.Erase", erasure_pb2.EraseSubjectRequest(**ERASE_ANN)))
    for expected in ("ERASED", "RESTORE"):
        await client.write("doc:1#viewer@user:ann")
        await as_call(client).call("Changes.Delete", ALL_DOCS)
        assert outcomes(await undo(client)) == {"doc:1#viewer@user:ann": expected}
        await client.call("Tenancy.Delete", base.TenantDeleteRequest(id="t1"))
        await client.write_schema(SCHEMA)


@pytest.mark.slow
async def test_an_interrupted_erasure_blocks_its_subject_beyond_the_retention(stored_in, monkeypatch):
    async def interrupt(_):
        raise Unavailable("interrupted")

    monkeypatch.setattr(erasure, "_settle", interrupt)
    async with running(replace(stored_in, history_retention_s=0.001)) as short:
        await short.client.write_schema(SCHEMA)
        await refusal(short.client.call("Erasure.Erase", erasure_pb2.EraseSubjectRequest(**ERASE_ANN)))
        await short.client.write("doc:1#viewer@user:ben")
        await short.client.call("Changes.Delete", ALL_DOCS)

        async def is_empty():
            return not await history(short.client)

        await eventually(is_empty)
    async with running(replace(stored_in, history_retention_s=0)) as endless:
        await endless.client.write("doc:1#viewer@user:ann")
        await as_call(endless.client).call("Changes.Delete", ALL_DOCS)
        assert outcomes(await undo(endless.client)) == {"doc:1#viewer@user:ann": "ERASED"}


@pytest.mark.slow
async def test_a_role_that_may_not_insert_entries_erases_and_keeps_a_retention(databases, database):
    name = database.rpartition("/")[2].partition("?")[0]
    databases.server.execute(
        f"CREATE ROLE app_{name} LOGIN; GRANT USAGE ON SCHEMA ringward TO app_{name};"
        f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ringward TO app_{name};"
        f"REVOKE INSERT ON ringward.history FROM app_{name}",
        name,
    )
    uri = re.sub(r"//[^@/]*@", f"//app_{name}@", database)
    settings = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri), history_retention_s=0.001)
    async with running(settings) as node:
        await node.client.write_schema(SCHEMA)
        await node.client.write("doc:1#viewer@user:ann")
        assert (await node.client.call("Erasure.Erase", erasure_pb2.EraseSubjectRequest(**ERASE_ANN))).deleted == 1

        async def is_empty():
            return not await history(node.client)

        await eventually(is_empty)


@pytest.mark.parametrize(
    ("method", "fields", "problem"),
    [
        ("Plan", {"request_id": ""}, "needs request_id, or caller"),
        ("Plan", {"request_id": "", "caller": "job", "since": {"seconds": 1}}, "needs request_id, or caller"),
        ("Plan", {"since": {"seconds": 2}, "until": {"seconds": 1}}, "is after until"),
        ("Plan", {"request_id": "job-(erased)"}, "several calls or callers"),
        ("Plan", {"plan_id": "1"}, "plan_id is for Apply"),
        ("Plan", {"plan_token": "1"}, "plan_token is for Apply"),
        ("Apply", {}, "needs the plan_id"),
    ],
)
async def test_an_incomplete_request_is_refused(memory_node, method, fields, problem):
    code, text = await refusal(call(memory_node.client, method, **fields))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert problem in text


async def test_an_undo_needs_insight_and_write_data(node_with_keys):
    await node_with_keys("admin").write_schema(SCHEMA)
    await as_call(node_with_keys("write-data")).write(BAN)
    plan_id = (await call(node_with_keys("insight,write-data"), "Plan")).summary.plan_id
    for roles in ("insight", "write-data", "admin of another tenant"):
        for method, fields in (("Plan", {}), ("Apply", {"plan_id": plan_id})):
            assert (await refusal(call(node_with_keys(roles), method, **fields)))[
                0
            ] is grpc.StatusCode.PERMISSION_DENIED
    assert (await undo(node_with_keys("insight,write-data"))).summary.removed == 1

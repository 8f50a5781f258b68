"""An undo is refused if it could grant what a ban denied that the history has lost."""

from datetime import UTC, datetime

import grpc
import pytest

from ringward.corrections import erasure
from ringward.model.errors import Unavailable
from ringward.node.node import opened_storage
from ringward.proto.base.v1.service_pb2 import DataDeleteRequest
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from tests.corrections.undo_calls import BAN, as_call, call, run_sql, truncate, undo, write_until
from tests.support.client import tuple_message
from tests.support.insight_nodes import refusal, running

SCHEMA = """
entity user { attribute suspended boolean }
entity group { relation member @user }
entity club { relation member @user:* }
entity folder { relation viewer @user:* }
entity doc {
  relation parent @folder
  relation viewer @user @user:* @group#member @club#member
  relation reader @user:*
  relation blocked @user @group#member
  attribute public boolean
  permission view = (viewer or public or parent.viewer) not blocked not @user.suspended
  permission read = reader
}
"""
EVERYONE = "doc:1#viewer@user:*"
GRANT = "doc:1#viewer@user:ann"
GROUP_BAN = "doc:1#blocked@group:a#member"
MEMBER = "group:a#member@user:ann"
ANN_VIEWS = "doc:1#view@user:ann"


@pytest.fixture(autouse=True)
def _no_settling(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


@pytest.fixture
async def client(memory_node):
    await memory_node.client.write_schema(SCHEMA)
    return memory_node.client


async def write(client, *rows):
    await client.write(*(row for row in rows if "$" not in row), attributes=[row for row in rows if "$" in row])


async def delete(client, *rows, request_id="bad"):
    """Delete each row by a call of its own."""
    for row in rows:
        request = DataDeleteRequest(tenant_id="t1", tuple_filter={}, attribute_filter={})
        if "$" in row:
            request.attribute_filter.entity.type = row.split(":")[0]
        else:
            found = tuple_message(row)
            request.tuple_filter.entity.type = found.entity.type
            request.tuple_filter.relation = found.relation
            request.tuple_filter.subject.ids.append(found.subject.id)
        await as_call(client, request_id).call("Data.Delete", request)


def erase(client, subject="user:ann", *, keep_bans=True):
    type_, id_ = subject.split(":")
    request = EraseSubjectRequest(
        tenant_id="t1", subject={"type": type_, "id": id_}, keep_bans=keep_bans, lift_bans=not keep_bans
    )
    return client.call("Erasure.Erase", request)


async def assert_refused(client, **fields):
    plan = (await call(client, "Plan", **fields)).summary
    assert "cannot be applied" in "".join(plan.warnings)
    # The command narrows Apply to the times of the plan.
    for times in ({}, {"since": plan.since, "until": plan.until}):
        code, text = await refusal(call(client, "Apply", plan_id=plan.plan_id, **fields | times))
        assert (code, "allow_missing_bans" in text) == (grpc.StatusCode.FAILED_PRECONDITION, True)
    assert not await client.can(ANN_VIEWS)


async def test_a_wildcard_returns_without_its_erased_ban_only_on_request(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await write(client, EVERYONE, BAN)
    await delete(client, BAN, EVERYONE)
    await erase(client)
    await assert_refused(client)
    assert "doc.view" in "".join((await undo(client, allow_missing_bans=True)).summary.warnings)
    assert await client.can(ANN_VIEWS)


@pytest.mark.parametrize(
    ("others", "deleted", "subject"),
    [
        ([], [BAN, "doc:1$public|boolean:true"], "user:ann"),
        ([], ["user:ann$suspended|boolean:true", EVERYONE], "user:ann"),
        (["folder:a#viewer@user:*"], [BAN, "doc:1#parent@folder:a"], "user:ann"),
        (["club:a#member@user:*"], [BAN, "doc:1#viewer@club:a#member"], "user:ann"),
        ([MEMBER], [GROUP_BAN, EVERYONE], "user:ann"),
        ([MEMBER], [GROUP_BAN, GRANT], "group:a"),
        ([MEMBER, "doc:2#blocked@group:a#member"], [BAN, "doc:1#viewer@group:a#member"], "user:ann"),
    ],
)
async def test_every_way_around_an_erased_ban_is_refused(client, others, deleted, subject):
    await write(client, *others, *deleted)
    assert not await client.can(ANN_VIEWS)
    await delete(client, *deleted)
    await erase(client, subject)
    await assert_refused(client)
    await undo(client, allow_missing_bans=True)
    assert await client.can(ANN_VIEWS)


@pytest.mark.parametrize(
    ("others", "deleted"),
    [
        ([], [BAN, "doc:1#viewer@user:ben"]),
        ([MEMBER], [BAN, "doc:1#viewer@group:a#member"]),
        ([], [BAN, "doc:1#reader@user:*"]),
        ([], [BAN, "doc:1$public|boolean:false"]),
        ([BAN], [EVERYONE]),
        ([GRANT], [EVERYONE]),
    ],
)
async def test_an_undo_that_cannot_grant_what_an_erased_ban_denied_is_applied(client, others, deleted):
    await write(client, *others, *deleted)
    was_allowed = await client.can(ANN_VIEWS)
    await delete(client, *deleted)
    await erase(client)
    assert (await undo(client)).summary.restored == 1
    assert await client.can(ANN_VIEWS) == was_allowed


async def test_a_ban_that_was_lifted_before_the_job_does_not_count(client):
    await write(client, EVERYONE, BAN)
    await delete(client, BAN, request_id="pardon")
    await delete(client, EVERYONE)
    await erase(client)
    assert (await undo(client)).summary.restored == 1


async def test_an_erasure_in_the_middle_of_the_job_counts(client):
    await write(client, EVERYONE, BAN)
    since = datetime.now(UTC)
    await delete(client, BAN)
    await erase(client)
    await delete(client, EVERYONE)
    await assert_refused(client)
    (job,) = (await call(client, "Plan")).summary.calls
    await assert_refused(client, request_id="", caller=job.author.caller, since=since, until=job.until)


async def test_a_kept_ban_that_the_job_has_shortened_counts(client):
    await write(client, EVERYONE, BAN)
    await write_until(as_call(client), BAN, 2**32)
    await delete(client, EVERYONE)
    await erase(client)
    await assert_refused(client)


async def test_an_erasure_after_the_plan_counts(client):
    await write(client, EVERYONE, BAN)
    await delete(client, EVERYONE)
    plan = await call(client, "Plan")
    await erase(client, keep_bans=False)
    assert "doc.view" in (await refusal(call(client, "Apply", plan_id=plan.summary.plan_id)))[1]


async def test_an_interrupted_erasure_counts(client, monkeypatch):
    async def interrupt(_):
        raise Unavailable("stopped")

    await write(client, EVERYONE, GROUP_BAN, MEMBER)
    await delete(client, GROUP_BAN, EVERYONE)
    monkeypatch.setattr(erasure, "_settle", interrupt)
    await refusal(erase(client))
    await assert_refused(client)


async def test_an_erasure_by_an_earlier_release_may_have_removed_any_ban_of_its_subject(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await write(client, EVERYONE, BAN, "doc:1#viewer@user:ben")
    await delete(client, BAN, EVERYONE)
    await delete(client, "doc:1#viewer@user:ben", request_id="other")
    await erase(client)
    await run_sql(any_node.database, "UPDATE ringward.history SET value = 'traces' WHERE relation = 'user'")
    await assert_refused(client)
    assert (await undo(client, request_id="other")).summary.restored == 1


@pytest.mark.parametrize("is_collected", [False, True])
async def test_a_grant_does_not_return_without_a_ban_whose_deletion_was_truncated(stored_in, is_collected):
    async with running(stored_in) as node:
        await node.client.write_schema(SCHEMA)
        await write(node.client, GRANT, BAN)
        since = datetime.now(UTC)
        await delete(node.client, BAN)
        await truncate(stored_in)
        await delete(node.client, GRANT)
    if is_collected:
        async with opened_storage(stored_in) as store:
            await store.collect_garbage(0)
    async with running(stored_in) as node:
        await assert_refused(node.client)
        await assert_refused(node.client, since=since)
        # The user can say that the job began only then.
        first_entry = (await call(node.client, "Plan")).summary.since
        assert (await undo(node.client, since=first_entry)).summary.restored == 1


async def test_a_ban_is_not_lifted_without_a_grant_whose_write_was_truncated(any_node):
    job = as_call(any_node.client)
    await job.write_schema(SCHEMA)
    since = datetime.now(UTC)
    await job.write(GRANT)
    await truncate(any_node.database)
    await job.write(BAN)
    await assert_refused(job, since=since)


async def test_a_job_after_the_truncation_is_undone_with_a_warning(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await write(client, GRANT, BAN)
    await truncate(any_node.database)
    await delete(client, BAN, GRANT)
    summary = (await undo(client)).summary
    assert summary.restored == 2
    assert "The history is incomplete before" in "".join(summary.warnings)


@pytest.mark.slow
@pytest.mark.parametrize("stored_in", ["postgres"], indirect=True)
async def test_a_reset_hides_the_truncated_changes_unless_it_has_removed_all_rows(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await write(client, GRANT, BAN)
    await delete(client, BAN)
    await run_sql(any_node.database, "TRUNCATE ringward.attributes, ringward.history")
    await delete(client, GRANT)
    await assert_refused(client)

    await run_sql(any_node.database, "TRUNCATE ringward.tuples, ringward.history")
    await write(client, GRANT)
    await delete(client, GRANT)
    assert (await undo(client)).summary.restored == 1


async def test_an_erasure_does_not_hide_the_truncated_changes_before_it(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await write(client, GRANT, BAN, "doc:2#viewer@user:ben")
    await delete(client, BAN)
    await erase(client, "user:ben")
    await truncate(any_node.database)
    await delete(client, GRANT)
    await assert_refused(client)

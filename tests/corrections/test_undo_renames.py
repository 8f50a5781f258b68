"""An undo restores each row under its present names, and no grant without its ban."""

from datetime import UTC, datetime

import grpc
import pytest

from ringward.corrections import erasure
from ringward.proto.ringward.v1 import changes_pb2
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from tests.corrections.undo_calls import ALL_DOCS, BAN, as_call, call, outcomes, truncate, undo, write_until
from tests.support.client import tuple_message
from tests.support.insight_nodes import refusal
from tests.support.renamed_schemas import BOTH, LIVE, NEW, OLD

GRANT, PUBLIC = "doc:1#viewer@user:ann", "doc:1$public|boolean:true"
BANNED = "doc:1#banned@user:ann"
ANN_VIEWS = "doc:1#view@user:ann"
THIRD = NEW.replace("banned", "barred")
TO_THIRD = THIRD.replace("barred @user @team#people", "barred @user @team#people renamed from banned")
REVIVED = NEW.replace("attribute open", "relation blocked @user\n  permission edit = blocked\n  attribute open")
MERGING = OLD.replace("not blocked", "not (blocked or banned)").replace("  attr", "  relation banned @user\n  attr")


@pytest.fixture
async def client(any_node, monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)
    await any_node.client.write_schema(OLD)
    return any_node.client


async def write_schemas(client, versions):
    for text in versions:
        await client.write_schema(text)


def delete(client, *rows):
    deletes = [{"tuple": tuple_message(row)} for row in rows]
    return client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id="t1", deletes=deletes))


def erase_ann(client, **choice):
    request = EraseSubjectRequest(tenant_id="t1", subject={"type": "user", "id": "ann"}, **choice)
    return client.call("Erasure.Erase", request)


async def assert_refused(client, **fields):
    code, text = await refusal(undo(client, **fields))
    assert (code, "allow_missing_bans" in text) == (grpc.StatusCode.FAILED_PRECONDITION, True)
    assert not await client.can(ANN_VIEWS)


@pytest.mark.parametrize(
    ("versions", "ban", "member", "attribute"),
    [
        ([LIVE], "banned", "people", "open"),
        ([LIVE, NEW], "banned", "people", "open"),
        ([LIVE, OLD], "blocked", "member", "public"),
        ([LIVE, NEW, TO_THIRD, THIRD], "barred", "people", "open"),
        ([LIVE, NEW, LIVE, OLD], "blocked", "member", "public"),
        ([LIVE, NEW, REVIVED], "banned", "people", "open"),
    ],
    ids=["live", "finished", "rolled back", "chain", "there and back", "old name reused"],
)
@pytest.mark.parametrize("earlier_versions", [0, 1], ids=["deleted before", "deleted during"])
async def test_rows_return_under_their_present_names(client, versions, ban, member, attribute, earlier_versions):
    await client.write("team:x#member@user:ann", "doc:1#blocked@team:x#member", attributes=[PUBLIC])
    await write_schemas(client, versions[:earlier_versions])
    await as_call(client).call("Changes.Delete", changes_pb2.DeleteRequest(tenant_id="t1", filters=[
        {"tuple_filter": {"entity": {"type": "doc"}}}, {"attribute_filter": {"entity": {"type": "doc"}}}
    ]))  # fmt: skip
    await write_schemas(client, versions[earlier_versions:])
    restored = outcomes(await undo(as_call(client, "undo")))
    assert restored == dict.fromkeys([f"doc:1#{ban}@team:x#{member}", f"doc:1${attribute}"], "RESTORE")
    assert [await client.can(ANN_VIEWS), await client.can("doc:1#view@user:ben")] == [False, True]


async def test_a_rename_that_ends_with_both_names_gets_the_rows_under_both(client):
    await client.write(GRANT, BAN, "doc:2#blocked@user:ann")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await write_schemas(client, [LIVE, BOTH])
    await client.write("doc:2#blocked@user:ann")
    assert outcomes(await undo(client)) == {
        **dict.fromkeys([GRANT, BAN, BANNED, "doc:2#banned@user:ann"], "RESTORE"),
        "doc:2#blocked@user:ann": "CHANGED",
    }
    assert not await client.can(ANN_VIEWS)


async def test_written_rows_and_times_are_taken_back_under_the_new_name(client):
    await write_until(client, "doc:2#blocked@user:ann", 2**32)
    await as_call(client).write(BAN, "doc:2#blocked@user:ann")
    await write_schemas(client, [LIVE, NEW])
    plan = await call(client, "Plan")
    assert {(row.key, row.lifts_ban) for row in plan.rows} == {(f"doc:{n}#banned@user:ann", "doc.view") for n in "12"}
    rows = await undo(client)
    assert outcomes(rows) == {BANNED: "REMOVE", "doc:2#banned@user:ann": "RESTORE"}
    assert any("2106" in row.earlier for row in rows.rows)
    assert not await client.can(BANNED)


async def test_a_change_under_the_new_name_counts_and_one_under_a_reused_name_does_not(client):
    await client.write(BAN, "doc:2#blocked@user:ann")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await write_schemas(client, [LIVE, NEW, REVIVED])
    await client.write("doc:2#banned@user:ann", BAN)
    await delete(client, "doc:2#banned@user:ann")
    assert outcomes(await undo(client)) == {BANNED: "RESTORE", "doc:2#banned@user:ann": "CHANGED"}


@pytest.mark.parametrize("later", [[], [NEW]], ids=["live", "finished"])
async def test_calls_on_both_sides_of_a_rename_change_one_row(client, later):
    await client.write(BAN)
    bad = as_call(client)
    await delete(bad, BAN)
    await bad.write("team:x#member@user:ann")
    await client.write_schema(LIVE)
    await bad.write(BANNED)
    await delete(bad, "team:x#people@user:ann")
    await write_schemas(client, later)
    assert outcomes(await undo(client)) == {}
    assert [await client.can(BANNED), await client.can("team:x#people@user:ann")] == [True, False]


async def test_a_ban_that_the_calls_moved_to_merge_two_names_is_not_lifted(client):
    await client.write_schema(MERGING)
    await client.write(GRANT, BANNED)
    await as_call(client).write(BAN)
    await delete(as_call(client), BANNED)
    await write_schemas(client, [LIVE, NEW])
    assert outcomes(await undo(client)) == {BANNED: "UNKNOWN_TIMES"}
    assert not await client.can(ANN_VIEWS)


@pytest.mark.parametrize("versions", [[LIVE], [LIVE, NEW], [LIVE, BOTH], [LIVE, NEW, TO_THIRD], [NEW]])
@pytest.mark.parametrize("is_erased_first", [True, False])
async def test_an_erased_ban_counts_under_its_later_names(client, versions, is_erased_first):
    await client.write(BAN, attributes=[PUBLIC])
    await delete(as_call(client), BAN)
    await as_call(client).write(attributes=["doc:1$public|boolean:false"])
    if versions == [NEW]:  # without a clause, so the attribute has to keep its name
        versions = [OLD.replace("blocked", "banned")]
    await write_schemas(client, [] if is_erased_first else versions)
    await erase_ann(client)
    await write_schemas(client, versions if is_erased_first else [])
    await assert_refused(client)


async def test_a_kept_ban_counts_as_a_link_under_its_new_name(client):
    grant = "doc:1#viewer@team:x#member"
    await client.write(grant, BAN, "team:x#member@user:ann", "doc:2#blocked@team:x#member")
    await delete(as_call(client), grant, BAN)
    await erase_ann(client, keep_bans=True)
    await write_schemas(client, [LIVE, NEW])
    await assert_refused(client)


async def test_a_ban_that_only_a_rename_has_deleted_is_not_missing(client):
    await client.write(BAN, attributes=[PUBLIC])
    await as_call(client).write(attributes=["doc:1$public|boolean:false"])
    await write_schemas(client, [LIVE, NEW])
    await erase_ann(client, keep_bans=True)
    assert outcomes(await undo(client)) == {"doc:1$open": "RESTORE"}
    assert not await client.can(ANN_VIEWS)


@pytest.mark.parametrize(
    "latest",
    [
        OLD.replace("blocked @user @team#member", "blocked @team#member"),
        OLD.replace("blocked", "banned"),
        MERGING.replace("(blocked or banned)", "banned"),
    ],
    ids=["narrowed", "replaced", "declared and unread"],
)
async def test_no_grant_returns_whose_ban_would_not_count(client, latest):
    await client.write(GRANT, BAN)
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await client.write_schema(latest)
    await assert_refused(client)
    await undo(client, allow_missing_bans=True)
    assert await client.can(ANN_VIEWS)


async def test_no_grant_returns_whose_ban_is_no_longer_a_wildcard(client):
    await client.write_schema(OLD.replace("blocked @user", "blocked @user @user:*"))
    await client.write(GRANT, "doc:1#blocked@user:*")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await client.write_schema(OLD)
    await assert_refused(client)


@pytest.mark.parametrize("is_ban_lost", [True, False], ids=["deletion of the ban", "write of the grant"])
async def test_a_truncated_change_counts_under_its_new_name(client, any_node, is_ban_lost):
    await client.write(*([GRANT, BAN] if is_ban_lost else ["doc:2#viewer@user:ben"]))
    job, since = as_call(client), datetime.now(UTC)
    await (delete(job, BAN) if is_ban_lost else job.write(attributes=[PUBLIC]))
    await truncate(any_node.database)
    await (delete(job, GRANT) if is_ban_lost else job.write(BAN))
    await client.write_schema(LIVE)
    await assert_refused(client, since=since)


async def test_a_ban_whose_exclusion_was_removed_blocks_no_undo(client):
    await client.write(GRANT, BAN)
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await client.write_schema(OLD.replace(" not blocked", "").replace("relation blocked @user @team#member", ""))
    assert outcomes(await undo(client)) == {GRANT: "RESTORE", BAN: "SCHEMA"}


async def test_a_ban_blocks_no_undo_if_one_of_its_two_names_is_admitted(client):
    await client.write(GRANT, "team:x#member@user:ann", "doc:1#blocked@team:x#member")
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await write_schemas(client, [LIVE, BOTH])
    assert outcomes(await undo(client))["doc:1#banned@team:x#people"] == "RESTORE"
    assert not await client.can(ANN_VIEWS)

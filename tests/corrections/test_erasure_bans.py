"""An erasure lifts a ban only if its caller asks for that."""

import grpc
import pytest

from ringward.corrections import erasure
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from tests.corrections.undo_calls import ALL_DOCS, BAN, as_call, outcomes, run_sql, undo, write_until
from tests.support.insight_nodes import refusal, running
from tests.support.renamed_schemas import LIVE, OLD

SCHEMA = OLD.replace("  attribute", "  relation owner @user\n  attribute")
LATE_BANS = {
    "row": lambda client: client.write(BAN),
    "link": lambda client: client.write("doc:1#blocked@team:x#member"),
    "schema": lambda client: client.write_schema(SCHEMA.replace("not blocked", "not blocked not owner")),
}


@pytest.fixture(autouse=True)
def _no_settling(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


@pytest.fixture
async def client(any_node):
    """Everyone may view doc:1, and Ann may view doc:2."""
    await any_node.client.write_schema(SCHEMA)
    rows = ("doc:1#owner@user:ann", "team:x#member@user:ann", "doc:2#viewer@user:ann")
    await any_node.client.write(*rows, attributes=["doc:1$public|boolean:true"])
    return any_node.client


def erase(client, **options):
    request = EraseSubjectRequest(tenant_id="t1", subject={"type": "user", "id": "ann"}, **options)
    return client.call("Erasure.Erase", request)


async def views(client):
    return [await client.can(f"doc:{id_}#view@user:ann") for id_ in "12"]


async def assert_refused_without_trace(client):
    code, text = await refusal(erase(client))
    assert code is grpc.StatusCode.FAILED_PRECONDITION
    assert ("keep_bans" in text, "lift_bans" in text, "user:ann" in text) == (True, True, False)
    assert await views(client) == [False, True]
    # An undo would leave the rows of a subject whose erasure has begun.
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    assert set(outcomes(await undo(client)).values()) == {"RESTORE"}


async def test_an_erasure_with_a_ban_needs_one_choice(client):
    await client.write(BAN)
    assert (await erase(client, dry_run=True)).bans
    assert (await refusal(erase(client, keep_bans=True, lift_bans=True)))[0] is grpc.StatusCode.INVALID_ARGUMENT
    await assert_refused_without_trace(client)
    assert (await erase(client, lift_bans=True)).bans
    assert await views(client) == [True, False]


async def test_an_erasure_without_a_ban_needs_no_choice(client):
    erased = await erase(client)
    assert (erased.deleted, erased.remaining) == (3, [])


@pytest.mark.parametrize("late", LATE_BANS)
@pytest.mark.parametrize("keep_bans", [False, True])
async def test_a_ban_from_after_the_start_of_an_erasure_is_not_lifted(client, monkeypatch, late, keep_bans):
    find = erasure.bans_of_subject

    async def find_then_ban(*arguments):
        monkeypatch.setattr(erasure, "bans_of_subject", find)
        bans = await find(*arguments)
        await LATE_BANS[late](client)
        return bans

    monkeypatch.setattr(erasure, "bans_of_subject", find_then_ban)
    if keep_bans:
        assert (await erase(client, keep_bans=True)).bans
        assert await views(client) == [False, False]
    else:
        await assert_refused_without_trace(client)


async def test_a_ban_is_named_once_during_a_rename(any_node):
    client = any_node.client
    await client.write_schema(OLD)
    await client.write("doc:1#blocked@team:x#member")
    await client.write_schema(LIVE)
    request = EraseSubjectRequest(tenant_id="t1", subject={"type": "team", "id": "x"}, keep_bans=True)
    erased = await client.call("Erasure.Erase", request)
    assert ([ban.fact for ban in erased.bans], erased.deleted) == (["doc:1#banned@team:(erased)#people"], 0)


async def test_times_whose_relationship_was_deleted_by_sql_are_erased(stored_in):
    async with running(stored_in) as node:
        await node.client.write_schema(SCHEMA)
        await write_until(node.client, "doc:1#viewer@user:ann", 2**32)
    await run_sql(stored_in, "DELETE FROM ringward.tuples")
    async with running(stored_in) as node:
        assert (await erase(node.client, node_count=1)).remaining == []

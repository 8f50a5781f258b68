"""An erasure removes the grants that store its subject's relationships with a condition."""

from functools import partial

import grpc
import pytest

from ringward.api.settings import DecisionLogSettings
from ringward.corrections import erasure
from ringward.model.tuples import RelationTuple, grant_id
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from ringward.storage.history.scans import Sql
from ringward.tools.client.change_request import delete_request
from ringward.tools.client.data_text import DataPattern
from tests.corrections.undo_calls import write_until
from tests.support.client import Client, check_request, context
from tests.support.insight_calls import ask_past
from tests.support.insight_nodes import refusal

SCHEMA = """entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @user:* @opener_if#holds
  relation barred @user @barred_if#holds
  permission open = opener not barred
}
entity opener_if {
  relation holder @user @crew#member
  attribute stored string
  permission holds = holder and before(stored)
}
entity barred_if {
  relation holder @user
  attribute stored string
  permission holds = holder and before(stored)
}
rule before(stored string) { [parameters("hour: int, last: int", stored, context.data)].all(p, p.hour < p.last) }"""
ZOE = "shed:1#opener@user:zoe"
ANN = "shed:1#opener@user:ann"
BAN = "shed:1#barred@user:zoe"


@pytest.fixture(autouse=True)
def _no_settling(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


@pytest.fixture
def store(opened_stores, any_node):  # noqa: ARG001 - the node opens the store
    return opened_stores[0]


@pytest.fixture
async def client(store, any_node):  # noqa: ARG001 - must come before the node opens
    await any_node.client.write_schema(SCHEMA)
    return any_node.client


@pytest.fixture
def traces(store):
    """A function that returns the tables in which a grant has rows or entries."""
    return partial(_tables_with, store._runner)


async def _tables_with(runner, grant):
    id_ = grant.partition(":")[2]
    found = set()
    for table in ("tuples", "schedule", "attributes", "history"):
        if any(id_ in tuple(row) for row in await runner.fetch(Sql(f"SELECT * FROM ringward.{table}"))):
            found.add(table)
    return found


async def write_grant(client, text, *, id_="", until=0):
    row = RelationTuple.parse(text)
    grant = f"{row.relation}_if:{id_ or grant_id(row)}"
    link = f"{row.entity}#{row.relation}@{grant}#holds"
    await client.write(link, f"{grant}#holder@{row.subject}", attributes=[f'{grant}$stored|string:{{"last": 20}}'])
    if until:
        await write_until(client, link, until)
    return grant


def erase(client, subject="user:zoe", **options):
    type_, id_ = subject.split(":")
    request = EraseSubjectRequest(tenant_id="t1", subject={"type": type_, "id": id_}, node_count=1, **options)
    return client.call("Erasure.Erase", request)


def delete(client, pattern):
    return client.call("Changes.Delete", delete_request("t1", [DataPattern.parse(pattern)]))


def opens(client, user, hour=9):
    return client.can(f"shed:1#open@user:{user}", context=context(data={"hour": hour}))


@pytest.mark.parametrize("lift_bans", [False, True])
async def test_a_grant_is_erased_with_its_holder(client, traces, lift_bans):
    hers = await write_grant(client, ZOE, until=2**32)
    other = await write_grant(client, ANN)
    before = await traces(other)
    planned = await erase(client, dry_run=True)
    erased = await erase(client, lift_bans=lift_bans)
    assert (await traces(hers), await traces(other)) == (set(), before)
    assert (erased.deleted, erased.remaining, await opens(client, "ann")) == (3, [], True)
    assert (planned.deleted, planned.rows, planned.remaining) == (3, erased.rows, [])
    assert not (await erase(client)).found


# These delete all three rows, only the holder, and only the link.
@pytest.mark.parametrize("pattern", [ZOE, "shed#opener@user:zoe", "shed:1#opener"])
@pytest.mark.parametrize("is_collected", [False, True])
async def test_a_revoked_grant_is_erased(store, client, traces, pattern, is_collected):
    hers = await write_grant(client, ZOE)
    await delete(client, pattern)
    if is_collected:
        await client.write(ANN)
        await store.collect_garbage(0)
        await store.history.remove(0)
    assert (await erase(client)).remaining == []
    assert await traces(hers) == set()


async def test_a_grant_of_a_userset_is_erased_after_its_type_has_left_the_schema(store, client, traces):
    grant = await write_grant(client, "shed:1#opener@crew:k#member")
    await delete(client, "shed#opener@crew:k#member")
    await client.write_schema(SCHEMA.replace(" @opener_if#holds", ""))
    await store.collect_garbage(0)
    await store.history.remove(0)
    assert (await erase(client, "crew:k")).remaining == []
    assert await traces(grant) == set()


async def test_a_kept_ban_keeps_its_condition(client, traces):
    await client.write("shed:1#opener@user:*")
    ban = await write_grant(client, BAN, until=2**32)
    hers = await write_grant(client, "shed:2#opener@user:zoe")
    assert "keep_bans" in (await refusal(erase(client)))[1]
    erased = await erase(client, keep_bans=True)
    assert (erased.deleted, len(erased.bans), erased.remaining, await traces(hers)) == (3, 1, [], set())
    assert (await opens(client, "zoe", 9), await opens(client, "zoe", 21)) == (False, True)
    assert "schedule" in await traces(ban)
    assert (await erase(client, lift_bans=True)).remaining == []
    assert (await traces(ban), await opens(client, "zoe")) == (set(), True)


async def test_grants_are_erased_and_kept_during_a_rename(client, traces):
    await client.write("shed:1#opener@user:*")
    await write_grant(client, BAN)
    hers = await write_grant(client, "shed:2#opener@user:zoe")
    renamed = SCHEMA.replace("relation opener", "relation guest").replace("relation barred", "relation out")
    renamed = renamed.replace("opener_if#holds", "opener_if#holds renamed from opener")
    renamed = renamed.replace("barred_if#holds", "barred_if#holds renamed from barred")
    await client.write_schema(renamed.replace("opener not barred", "guest not out"))
    assert (await erase(client, keep_bans=True)).remaining == []
    assert (await traces(hers), await opens(client, "zoe"), await opens(client, "ann")) == (set(), False, True)


async def test_the_others_keep_their_past(client):
    await client.write_schema(SCHEMA.replace(" @user:*", ""))
    await write_grant(client, ZOE)
    await write_grant(client, ANN)
    token = await client.write("crew:k#member@user:ann")
    assert (await erase(client)).lost_past == []
    for user, can in (("ann", base.CHECK_RESULT_ALLOWED), ("zoe", base.CHECK_RESULT_DENIED)):
        check = check_request(f"shed:1#open@user:{user}", context=context(data={"hour": 9}))
        assert (await ask_past(client, token, check=check)).check.can == can


@pytest.mark.parametrize(("id_", "is_reported"), [("", True), ("a" * 32, False), ("night", False)])
async def test_a_grant_with_another_holder_stays(client, id_, is_reported):
    grant = await write_grant(client, ZOE, id_=id_)
    await client.write(f"{grant}#holder@user:ann")
    erased = await erase(client)
    assert (erased.deleted, grant in "".join(erased.remaining), await opens(client, "ann")) == (1, is_reported, True)


async def test_a_grant_that_is_written_during_the_erasure_is_reported(client, traces, monkeypatch):
    find = erasure.bans_of_subject
    written = []

    async def find_then_write(*arguments):
        monkeypatch.setattr(erasure, "bans_of_subject", find)
        written.append(await write_grant(client, ZOE))
        return await find(*arguments)

    monkeypatch.setattr(erasure, "bans_of_subject", find_then_write)
    assert "written again" in (await erase(client)).remaining[0]
    assert ((await erase(client)).remaining, await traces(*written)) == ([], set())


async def test_a_grant_is_erased_from_the_decisions_about_others(tmp_path):
    log = DecisionLogSettings(path=tmp_path / "log", sample_allowed=1, is_durable=True)
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, decisions=log)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write("crew:k#member@user:ann")
        grant = await write_grant(client, "shed:1#opener@crew:k#member")
        other = await write_grant(client, "shed:1#opener@user:bob")
        assert (await opens(client, "ann"), await opens(client, "bob")) == (True, True)
        before = log.path.read_text()
        assert (await erase(client, "crew:k")).remaining == []
    after = log.path.read_text()
    assert (grant in before, before.count("$stored")) == (True, 2)
    assert (grant in after, other in after, after.count("$stored")) == (False, True, 1)

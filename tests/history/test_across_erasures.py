"""Questions about moments before an erasure, through a running node."""

import json
from contextlib import nullcontext, suppress
from datetime import UTC, datetime

import grpc
import pytest

from ringward.corrections import erasure
from ringward.history import moments
from ringward.model.erasure import ErasedRows, ErasureTrace
from ringward.model.errors import Unavailable
from ringward.model.tuples import EntityRef
from ringward.node.node import opened_storage
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import erasure_pb2, relationships_pb2
from tests.support.client import TENANT, check_request, context
from tests.support.insight_calls import ask_past, earliest_in, explain
from tests.support.insight_nodes import refusal, running

SCHEMA = """
entity user { relation manager @user }
entity doc {
  relation viewer @user
  relation blocked @user
  relation author @user
  attribute public boolean
  attribute deny string[]
  permission view = viewer not blocked
  permission browse = public not blocked
  permission approve = author.manager
  permission print = viewer and unlisted(deny)
}
rule unlisted(deny string[]) { !(context.data.who in deny) }
"""
VIEWERS = [f"doc:1#viewer@user:{name}" for name in ("ann", "ben", "cyd", "zoe")]
BAN = "doc:1#blocked@user:zoe"
VIEW = "doc:1#view@user:ann"
BROWSE = "doc:1#browse@user:ann"
GUEST = "doc:1#browse@user:guest"
PUBLIC = ["doc:1$public|boolean:true"]


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


@pytest.fixture
async def storage(stored_in):
    async with opened_storage(stored_in) as opened:
        yield opened


@pytest.fixture
async def client(stored_in, storage, monkeypatch):
    monkeypatch.setattr("ringward.node.node.opened_storage", lambda *_: nullcontext(storage))
    async with running(stored_in) as node:
        await node.client.write_schema(SCHEMA)
        yield node.client


def erase(client, subject="user:zoe", **options):
    options["lift_bans"] = not options.get("keep_bans")
    request = erasure_pb2.EraseSubjectRequest(tenant_id=TENANT, subject=EntityRef.parse(subject)._asdict(), **options)
    return client.call("Erasure.Erase", request)


async def could(client, as_of, question, **options):
    response = await ask_past(client, as_of, check=check_request(question, **options))
    return response.check.can == base.CHECK_RESULT_ALLOWED


async def time_of(client, token):
    response = await ask_past(client, token, check=check_request("doc:1#viewer@user:ann"))
    return response.moment.time.ToDatetime(UTC)


async def reason_of(client, as_of, question, **options):
    code, text = await refusal(could(client, as_of, question, **options))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    return text


def viewers(client, as_of, **fields):
    question = {"entity": {"type": "doc", "id": "1"}, "permission": "view", "subject_reference": {"type": "user"}}
    return ask_past(client, as_of, subjects={"metadata": {"depth": 20}, **question, **fields})


async def test_the_others_keep_their_past(client):
    token = await client.write(*VIEWERS)
    time = await time_of(client, token)
    await client.write("doc:1#blocked@user:ann")
    await erase(client)
    for as_of in (token, time):
        response = await viewers(client, as_of)
        assert (response.subjects.subject_ids, response.moment.erased_subjects_missing) == (["ann", "ben", "cyd"], True)
        assert not await could(client, as_of, "doc:1#view@user:zoe")
    for explained in (
        await explain(client, VIEW, at=time),
        await explain(client.at_snapshot(), VIEW, snap_token=token),
    ):
        assert (explained.can, explained.erased_subjects_missing) == (base.CHECK_RESULT_ALLOWED, True)
        assert "Subjects that were erased since are missing" in explained.text
    assert not (await viewers(client, await client.write(*VIEWERS))).moment.erased_subjects_missing


async def test_an_erased_ban_ends_only_the_questions_that_may_be_about_its_subject(client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    (lost,) = (await erase(client)).lost_past
    assert (lost.permission, lost.known_subjects_remain) == ("doc.browse", True)
    assert await could(client, token, BROWSE)
    assert (await explain(client.at_snapshot(), BROWSE, snap_token=token)).can == base.CHECK_RESULT_ALLOWED
    for name in ("zoe", "guest"):
        assert "could appear as allowed" in await reason_of(client, token, f"doc:1#browse@user:{name}")
        assert not await could(client, token, f"doc:private#browse@user:{name}")
    await refusal(viewers(client, token, permission="browse"))
    private = await viewers(client, token, permission="browse", entity={"type": "doc", "id": "private"})
    assert (private.subjects.everyone, private.subjects.subject_ids) == (False, [])


async def test_no_cache_returns_the_erased_subject(client):
    token = await client.write(*VIEWERS)
    for _ in range(3):
        assert await could(client, token, "doc:1#view@user:zoe")
        first = (await viewers(client, token, page_size=1)).subjects
        await viewers(client, token, page_size=1, continuous_token=first.continuous_token)
    await erase(client)
    assert not await could(client, token, "doc:1#view@user:zoe")
    rest = await viewers(client, token, continuous_token=first.continuous_token)
    assert (rest.subjects.subject_ids, rest.moment.erased_subjects_missing) == (["ben", "cyd"], True)


async def test_the_token_of_a_past_answer_has_expired(client):
    token = await client.write(*VIEWERS)
    await client.write("doc:1#blocked@user:ann")
    await erase(client)
    response = await viewers(client, token, page_size=1)
    returned = response.moment.snap_token
    assert await could(client, returned, VIEW)
    assert not await client.at_snapshot().can(VIEW, snap_token=returned)
    read = relationships_pb2.ReadRelationshipsRequest(tenant_id=TENANT, filter={}, snap_token=returned)
    assert "too old" in (await refusal(client.call("Relationships.Read", read)))[1]
    further = pb.PermissionLookupSubjectRequest(
        tenant_id=TENANT,
        metadata={"depth": 20},
        entity={"type": "doc", "id": "1"},
        permission="view",
        subject_reference={"type": "user"},
        continuous_token=response.subjects.continuous_token,
    )
    assert "too old" in (await refusal(client.at_snapshot().call("Lookup.Subjects", further)))[1]


async def test_the_dry_run_names_the_permissions_that_are_refused_afterwards(client):
    rows = (*VIEWERS, BAN, "doc:1#author@user:zoe", "user:zoe#manager@user:ann")
    token = await client.write(*rows, attributes=["doc:1$deny|string[]:user:ben,user:zoe", *PUBLIC])
    await client.write(attributes=["doc:1$deny|string[]:user:ben"])
    planned = (await erase(client, dry_run=True)).lost_past
    assert (await erase(client)).lost_past == planned
    assert [each.permission for each in planned] == ["doc.browse", "doc.approve", "doc.print"]
    for each in planned:
        text = await reason_of(client, token, f"doc:1#{each.permission.partition('.')[2]}@user:guest")
        assert f"is gone for {each.permission}: {each.reason}; the earliest moment" in text
    assert await could(client, token, VIEW)
    assert not await could(client, token, "doc:1#view@user:zoe")
    assert "user.manager" in await reason_of(client, token, "user:zoe#manager@user:ann")
    assert "doc.view" in await reason_of(client, token, "doc:1#view@user:zoe", context=context("doc:1#viewer@user:zoe"))
    assert "doc$deny" in (await refusal(ask_past(client, token, read_attributes={"metadata": {}, "filter": {}})))[1]


async def test_the_dry_run_names_a_permission_whose_past_is_lost_under_an_earlier_schema(client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    await client.write_schema(SCHEMA.replace("= public not blocked", "= public"))
    (lost,) = (await erase(client, dry_run=True)).lost_past
    assert (lost.permission, "under the earlier schema version" in lost.reason) == ("doc.browse", True)
    await erase(client)
    assert "doc#blocked@user" in await reason_of(client, token, GUEST)


async def test_a_lookup_is_refused_if_it_could_miss_an_entity(client):
    await client.write_schema(SCHEMA.replace("print = viewer and unlisted", "print = unlisted"))
    token = await client.write("doc:2#viewer@user:zoe")
    given = context(data={"who": "user:ann"})
    question = {"entity_type": "doc", "permission": "print", "subject": {"type": "user", "id": "ann"}, "context": given}
    question["metadata"] = {"depth": 20}
    assert (await ask_past(client, token, lookup_entity=question)).lookup_entity.entity_ids == ["2"]
    assert [(each.permission, each.checks_remain) for each in (await erase(client)).lost_past] == [("doc.print", True)]
    assert "could miss an id" in (await refusal(ask_past(client, token, lookup_entity=question)))[1]
    assert await could(client, token, "doc:2#print@user:ann", context=given)


async def test_a_kept_ban_keeps_the_past_until_it_is_erased_too(client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    assert not (await erase(client, keep_bans=True, dry_run=True)).lost_past
    await erase(client, keep_bans=True)
    assert await could(client, token, BROWSE)
    assert not await could(client, token, "doc:1#browse@user:zoe")
    await erase(client)
    assert "doc#blocked@user" in await reason_of(client, token, GUEST)


async def test_a_kept_ban_does_not_make_its_subject_a_known_one(client):
    token = await client.write(BAN, "doc:2#blocked@user:zoe", attributes=PUBLIC)
    lifted = {"entity": {"type": "doc", "ids": ["1"]}}
    await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=lifted, attribute_filter={}))
    await erase(client, keep_bans=True)
    assert "could appear as allowed" in await reason_of(client, token, "doc:1#browse@user:zoe")


async def test_the_earliest_moment_is_that_of_the_question(client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    await erase(client)
    between = await client.write("doc:2#viewer@user:ben")
    await erase(client, "user:ben")
    earliest = earliest_in(await reason_of(client, token, GUEST))
    assert earliest < await time_of(client, between)
    assert await could(client, earliest, GUEST)
    # The permission ``view`` has its whole past.
    too_early = await refusal(could(client, datetime(2020, 1, 1, tzinfo=UTC), VIEW))
    assert earliest_in(too_early[1]) < await time_of(client, token)


async def test_the_schema_of_the_question_decides(client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    opened = await client.write_schema(SCHEMA.replace("view = viewer not", "view = (viewer or public) not"))
    later = await client.write("doc:2#viewer@user:ben")
    await erase(client)
    assert await could(client, token, VIEW)
    assert "doc.view" in await reason_of(client, token, "doc:1#view@user:guest", schema_version=opened)
    assert earliest_in(await reason_of(client, later, "doc:1#view@user:guest")) > await time_of(client, later)


async def test_a_ban_counts_under_each_of_its_names(client):
    tokens = [await client.write(*VIEWERS, BAN, attributes=PUBLIC)]
    renamed = SCHEMA.replace("blocked", "banned")
    for text in (renamed.replace("banned @user", "banned @user renamed from blocked"), renamed):
        await client.write_schema(text)
        tokens.append(await client.write("doc:2#viewer@user:ben"))
    await erase(client)
    for token, name in zip(tokens, ("blocked", "banned", "banned"), strict=True):
        assert f"doc#{name}@user" in await reason_of(client, token, GUEST)
        assert await could(client, token, VIEW)


async def test_the_record_has_rows_without_history_and_no_ids(storage, client):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    await client.call(
        "Data.Delete",
        pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter={"entity": {"type": "doc"}}, attribute_filter={}),
    )
    history = storage.history
    assert await history.remove(0)
    await erase(client)
    assert "doc#blocked@user" in await reason_of(client, token, GUEST)
    (entry,) = await history.erasures(TENANT)
    stored = json.loads(entry.value)
    assert stored["rows"]["removed"] == [["doc", name, "user", "", False, True] for name in ("blocked", "viewer")]
    assert "zoe" not in entry.value


@pytest.mark.parametrize("cause", ["an earlier release", "the retention", "an interruption", "a deleted tenant"])
async def test_a_horizon_without_a_record_ends_the_past(storage, client, monkeypatch, cause):
    token = await client.write(*VIEWERS)
    await erase(client, "user:ben")
    assert await could(client, token, VIEW)
    to_json = ErasureTrace.to_json
    if cause == "an earlier release":
        monkeypatch.setattr(ErasureTrace, "to_json", lambda trace, *_: to_json(trace, 0, ErasedRows("user")))
    if cause == "an interruption":
        monkeypatch.setattr(erasure, "_settle", _interrupt)
    with suppress(grpc.aio.AioRpcError):
        await erase(client)
    if cause == "the retention":
        await storage.history.remove(0)
    if cause == "a deleted tenant":
        await storage.tenants.delete(TENANT)
        await client.write_schema(SCHEMA)
    text = await reason_of(client, token, VIEW)
    assert "eras" in text
    await could(client, earliest_in(text), VIEW)


async def test_an_erasure_during_a_question_fails_it(client, monkeypatch):
    token = await client.write(*VIEWERS, BAN, attributes=PUBLIC)
    await erase(client, "user:ben")
    first_loss = moments._first_loss

    async def erase_after_judging(*arguments):
        monkeypatch.setattr(moments, "_first_loss", first_loss)
        loss = await first_loss(*arguments)
        await erase(client)
        return loss

    monkeypatch.setattr(moments, "_first_loss", erase_after_judging)
    assert "eras" in await reason_of(client, token, "doc:1#browse@user:zoe")


async def _interrupt(_deleted):
    raise Unavailable("interrupted")

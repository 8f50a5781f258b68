"""Explain names who wrote timed relationships, and when an access begins or ends."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import grpc
import pytest

from ringward.explain.provenance import TenantHistory, evidence_of
from ringward.model.history import CHANGE_REASON, Author
from ringward.model.periods import ALWAYS
from ringward.model.tuples import RelationTuple
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1.service_pb2 import DataDeleteRequest
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.sqlite import SqliteStorage
from tests.integration.timed.grants import ANN, BAN, SCHEMA, apply, changeset, timed
from tests.support.client import Client, tuple_message
from tests.support.database_clock import START
from tests.support.writes import write_to

VIEW, MEMBER, GROUP = "doc:1#view@user:ann", "group:a#member@user:ann", "doc:1#viewer@group:a#member"


@pytest.fixture
async def because(clock, monkeypatch):
    """Returns a client that gives a reason for its changes."""
    database = DatabaseSettings()
    if clock.uri:
        database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(clock.uri))
    monkeypatch.setattr(SqliteStorage, "open", partial(SqliteStorage.open, clock=clock))
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, database=database, grace_s=0.1)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        await Client(channel).write_schema(SCHEMA.replace("viewer @user", "viewer @user @user:*"))
        yield partial(client_of, channel)


def client_of(channel, reason=""):
    client = Client(channel)
    client._metadata += ((CHANGE_REASON, reason),)
    return client


async def explain(client, question, without=()):
    row = tuple_message(question)
    asked = {"entity": row.entity, "permission": row.relation, "subject": row.subject, "without": without}
    return await client.call("Insight.Explain", pb.ExplainRequest(tenant_id="t1", metadata={"depth": 20}, **asked))


def events(explained):
    return [(one.kind, one.tuple, one.time.seconds - START, one.author.reason) for one in explained.events]


async def test_started_grant_names_its_writer_and_who_changed_its_times(because, clock):
    await apply(because("earlier"), timed(ANN, end=1))
    clock.set(2)
    await explain(because(), VIEW)
    await apply(because("hired"), timed(ANN, 10, 100))
    clock.set(3)
    await apply(because("postponed"), timed(ANN, 20, 100))
    clock.set(25)
    started = await explain(because(), VIEW)
    (evidence,) = started.evidence
    assert (evidence.author.reason, evidence.rescheduled.author.reason) == ("hired", "postponed")
    assert evidence.since.seconds == START + 20
    clock.set(26)
    await apply(because("extended"), timed(ANN, end=200))
    extended = await explain(because(), VIEW)
    assert ": hired; times changed: extended\n" in extended.text
    clock.set(300)
    expired = await explain(because(), VIEW)
    assert events(expired) == [(pb.EVENT_KIND_EXPIRED, tuple_message(ANN), 200, "extended")]
    assert [one.item for one in expired.revoked] == [ANN]
    assert "(schedule)" not in f"{started}{extended}{expired}"


async def test_earlier_grant_is_not_named_after_its_deletion_left_the_history(store, clock):
    await write_to(store, "t1", [changeset(ANN)], author=Author("first"))
    clock.set(1)
    await write_to(store, "t1", [changeset(ANN, start=10)], author=Author("second"))
    clock.set(20)
    await store.apply_due("t1")

    async def without_deletions(tenant, where, page):
        return await store.history.read(tenant, replace(where, is_deletion=False), page)

    row, head = RelationTuple.parse(ANN), await store.head("t1")
    (since,) = await store.times.stored_since("t1", head.snapshot, [row])
    history = TenantHistory(SimpleNamespace(read=without_deletions), "t1", head.renames)
    evidence = await evidence_of(history, row, since=since, period=ALWAYS, until=None)
    assert (evidence.author, evidence.rescheduled) == (Author("second"), None)


async def test_grant_made_permanent_keeps_its_writer(because, clock):
    await apply(because("trial"), timed(ANN, end=100))
    clock.set(1)
    await apply(because("hired"), timed(ANN))
    (evidence,) = (await explain(because(), VIEW)).evidence
    assert (evidence.author.reason, evidence.rescheduled.author.reason) == ("trial", "hired")
    assert not evidence.HasField("until")


@pytest.mark.parametrize("subject", ["ann", "*"])
async def test_wildcard_names_its_writer_and_its_end(because, clock, subject):
    await apply(because("launch"), timed("doc:1#viewer@user:*", 10, 20))
    question = f"doc:1#view@user:{subject}"
    assert (await explain(because(), question)).until.seconds == START + 10
    clock.set(10)
    explained = await explain(because(), question)
    assert ([one.author.reason for one in explained.evidence], explained.until.seconds) == (["launch"], START + 20)


async def test_access_outlasts_its_shortest_path(because):
    await apply(because(), timed(ANN, end=10))
    alone = await explain(because(), VIEW)
    assert (alone.until.seconds, alone.other_paths) == (START + 10, pb.OTHER_PATHS_NONE)
    await apply(because(), timed(MEMBER), timed(GROUP))
    both = await explain(because(), VIEW)
    assert (both.HasField("until"), both.until_unknown, both.other_paths) == (False, False, pb.OTHER_PATHS_SOME)
    assert [(one.until.seconds, one.redundant) for one in both.evidence] == [(START + 10, True)]
    assert "  Access: has no end; there are other paths\n" in both.text
    await apply(because("leave"), timed(BAN, 50))
    assert events(await explain(because(), VIEW)) == [(pb.EVENT_KIND_STARTS, tuple_message(BAN), 50, "leave")]


async def test_pending_membership_is_announced_and_keeps_its_end_in_proposals(because):
    await apply(because("hired"), timed(MEMBER, 3600, 7200), timed(GROUP))
    explained = await explain(because(), VIEW)
    assert events(explained) == [(pb.EVENT_KIND_STARTS, tuple_message(MEMBER), 3600, "hired")]
    assert f"  Starts: {MEMBER} on 18 May 2033 04:33 UTC until 18 May 2033 05:33 UTC, as written" in explained.text
    assert "  Access: begins on 18 May 2033 04:33 UTC\n" in explained.text
    assert f": add {MEMBER} until 2033-05-18T05:33:20Z\n" in explained.text
    (proposal,) = (one for one in explained.changes if one.changes[0].tuple == tuple_message(MEMBER))
    assert (proposal.changes[0].replaces_start.seconds, proposal.changes[0].ends_at.seconds) == (
        START + 3600,
        START + 7200,
    )
    assert "or it becomes permanent" in proposal.summary[0]
    assert not explained.unknown_ids


async def test_proposal_for_a_grant_that_is_left_out_keeps_its_end(because):
    await apply(because(), timed(ANN, end=3600))
    explained = await explain(because(), VIEW, without=[tuple_message(ANN)])
    assert f"To allow: add {ANN} until 2033-05-18T04:33:20Z\n" in explained.text


async def test_unknown_id_is_named_with_its_near_match(because):
    await apply(because(), timed(ANN))
    explained = await explain(because(), "doc:1#view@user:Ann")
    assert [(one.entity.id, one.similar_ids) for one in explained.unknown_ids] == [("Ann", ["ann"])]
    assert " Unknown: user:Ann occurs in no relationship or attribute; did you mean user:ann?\n" in explained.text


async def test_cancelled_start_is_distinguished_from_a_revocation(because, clock):
    await apply(because("hired"), timed(ANN, 100))
    clock.set(5)
    where = {"entity": {"type": "doc", "ids": ["1"]}}
    await because("withdrew").call(
        "Data.Delete", DataDeleteRequest(tenant_id="t1", tuple_filter=where, attribute_filter={})
    )
    assert events(await explain(because(), VIEW)) == [(pb.EVENT_KIND_CANCELLED, tuple_message(ANN), 5, "withdrew")]

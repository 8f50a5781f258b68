"""What each call does before, during and after a rename; ``test_rename_histories.py`` compares the answers."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import grpc
import pytest

from ringward.corrections import erasure
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import (
    changes_pb2,
    erasure_pb2,
    feed_pb2,
    lookup_pb2,
    past_pb2,
    relationships_pb2,
    undo_pb2,
)
from tests.support.client import TENANT, Client, check_request, context, explanation, tuple_message
from tests.support.database_clock import START
from tests.support.grant_lists import grant_lines
from tests.support.insight_calls import SETTINGS, explain, history
from tests.support.patience import PATIENCE_S
from tests.support.renamed_schemas import BOTH, LIVE, NEITHER, NEW, OLD

GRANT, BAN, MEMBER = "doc:1#viewer@team:x#member", "doc:1#blocked@user:eve", "team:x#member@user:eve"
EVE = "doc:1#view@user:eve"
Status = grpc.StatusCode


@pytest.fixture
def node_settings(any_store):
    return replace(SETTINGS, database=any_store, watch=replace(SETTINGS.watch, enabled=True))


def in_request(channel, request_id):
    client = Client(channel, authorization="Bearer auditor")
    client._metadata += (("x-request-id", request_id),)
    return client


@pytest.fixture
async def client(channel):
    """A tenant before the rename, in which Eve is a banned member."""
    client = in_request(channel, "any")
    client.old_version = await client.write_schema(OLD)
    client.old_token = await in_request(channel, "first").write(
        GRANT, BAN, MEMBER, attributes=["doc:2$public|boolean:true"]
    )
    return client


@asynccontextmanager
async def refused(status, text):
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        yield
    assert refusal.value.code() is status
    assert text in explanation(refusal.value)


async def streamed(channel, method, request, response_type):
    call = channel.unary_stream(
        f"/ringward.v1.{method}",
        request_serializer=type(request).SerializeToString,
        response_deserializer=response_type.FromString,
    )
    async for response in call(request, metadata=[("authorization", "Bearer auditor")], timeout=PATIENCE_S):
        yield response


async def undo(channel, request_id):
    request = undo_pb2.UndoRequest(tenant_id=TENANT, request_id=request_id)
    plan = [each async for each in streamed(channel, "Undo/Plan", request, undo_pb2.UndoResponse)]
    request.plan_id = plan[-1].summary.plan_id
    async for _ in streamed(channel, "Undo/Apply", request, undo_pb2.UndoResponse):
        pass
    return {row.key: row.lifts_ban for each in plan for row in each.rows}


async def stored(client, snap_token="", **where):
    request = pb.RelationshipReadRequest(tenant_id=TENANT, metadata={"snap_token": snap_token}, filter=where)
    rows = (await client.call("Data.ReadRelationships", request)).tuples
    return sorted(f"{row.relation}@{row.subject.id}#{row.subject.relation}".rstrip("#") for row in rows)


def delete(client, **where):
    return client.call("Data.DeleteRelationships", pb.RelationshipDeleteRequest(tenant_id=TENANT, filter=where))


def apply(client, **fields):
    return client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=TENANT, **fields))


async def test_the_old_release_asks_and_changes_under_its_own_names(client):
    await client.write_schema(LIVE)
    assert await client.can("doc:1#blocked@user:eve")
    assert await client.can("doc:1#viewer@team:x#member")
    assert await client.can("doc:1#banned@user:eve", schema_version=client.old_version)
    subjects = pb.PermissionLookupSubjectRequest(
        tenant_id=TENANT,
        metadata={"depth": 20},
        entity={"type": "doc", "id": "1"},
        permission="viewer",
        subject_reference={"type": "team", "relation": "member"},
    )
    assert (await client.call("Permission.LookupSubject", subjects)).subject_ids == ["x"]
    of_eve = pb.PermissionSubjectPermissionRequest(
        tenant_id=TENANT,
        metadata={"depth": 20},
        entity={"type": "doc", "id": "1"},
        subject={"type": "user", "id": "eve"},
    )
    results = (await client.call("Permission.SubjectPermission", of_eve)).results
    assert results["blocked"] == results["banned"] != results["view"]

    bundle = {"name": "unban", "operations": [{"relationships_delete": [BAN]}]}
    await client.call("Bundle.Write", pb.BundleWriteRequest(tenant_id=TENANT, bundles=[bundle]))
    await client.call("Data.RunBundle", pb.BundleRunRequest(tenant_id=TENANT, name="unban"))
    assert await client.can(EVE)
    await apply(
        client,
        preconditions=[{"must_not_exist": {"tuple": tuple_message(BAN)}}],
        relationships=[{"tuple": tuple_message(BAN)}],
    )
    assert not await client.can(EVE)

    attributes = {"entity": {"type": "doc"}, "attributes": ["public"]}
    await client.call(
        "Data.Delete", pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter={}, attribute_filter=attributes)
    )
    assert not await client.can("doc:2#view@user:ann")
    assert await client.can("doc:2#view@user:ann", context=context(attributes=["doc:2$public|boolean:true"]))


async def conditions_of(client, columns):
    """Return all parts of Eve's list filter."""
    request = lookup_pb2.FilterRequest(
        tenant_id=TENANT,
        metadata={"depth": 20},
        entity_type="doc",
        permission="view",
        subject={"type": "user", "id": "eve"},
        columns=columns,
    )
    conditions = [(await client.call("Lookup.Filter", request)).condition]
    for condition in conditions:
        conditions += condition.operands
    return conditions


async def test_a_list_filter_keeps_the_names_of_the_callers_columns(client):
    await client.write_schema(LIVE)
    columns = ["public", "blocked@user", "viewer@team#member"]
    assert {each.column for each in await conditions_of(client, columns)} - {""} == set(columns)


async def test_a_list_filter_still_excludes_what_ended_under_an_earlier_name(client):
    row = tuple_message("doc:7#viewer@team:x#member")
    await apply(client, relationships=[{"tuple": row, "ends_at": {"seconds": 2**32}}])
    await apply(client, relationships=[{"tuple": row, "ends_at": {"seconds": 1}}])
    reader = NEW.replace("viewer", "reader")
    second = reader.replace("reader @user @team#people", "reader @user @team#people renamed from viewer")
    for text, column in (
        (LIVE, "viewer@team#member"),
        (NEW, "viewer@team#people"),
        (second, "reader@team#people"),
        (reader, "reader@team#people"),
    ):
        await client.write_schema(text)
        assert any("7" in each.values for each in await conditions_of(client, [column, "open"])), text


async def test_a_clause_whose_old_name_is_unknown_is_refused_before_it_lifts_a_ban(client):
    for text in (
        LIVE.replace("from blocked", "from blokced"),
        LIVE.replace("from blocked", "from public").replace("open boolean renamed from public", "open boolean"),
    ):
        async with refused(Status.FAILED_PRECONDITION, "the latest version has no relation"):
            await client.write_schema(text)
    assert not await client.can(EVE)


async def test_both_names_with_different_values_or_times_are_refused(client):
    await client.write_schema(LIVE)
    async with refused(Status.INVALID_ARGUMENT, "both names of a rename, with different values"):
        await client.write(attributes=["doc:3$public|boolean:true", "doc:3$open|boolean:false"])
    timed = {"tuple": tuple_message("doc:1#banned@user:eve"), "ends_at": {"seconds": 2**32}}
    async with refused(Status.INVALID_ARGUMENT, "both names of a rename, with different times"):
        await apply(client, relationships=[{"tuple": tuple_message(BAN)}, timed])


async def test_a_dropped_name_fails_with_the_rename_in_every_call(client, channel):
    await client.write_schema(LIVE)
    await client.write_schema(NEW)
    of_bans = {"entity": {"type": "doc", "ids": ["1"]}, "relation": "blocked"}
    feed = feed_pb2.FeedRequest(tenant_id=TENANT, relations=["blocked"])
    count = relationships_pb2.CountRelationshipsRequest(tenant_id=TENANT, filter=of_bans)
    for call in (
        client.write(BAN),
        client.write("doc:1#viewer@user:ann", schema_version=client.old_version),
        delete(client, **of_bans),
        delete(client, relation="blocked"),
        apply(client, preconditions=[{"must_exist": {"tuple_filter": of_bans}}]),
        client.call("Changes.Delete", changes_pb2.DeleteRequest(tenant_id=TENANT, filters=[{"tuple_filter": of_bans}])),
        stored(client, **of_bans),
        stored(client, client.old_token, **of_bans),
        client.call("Relationships.Count", count),
        client.can("doc:1#blocked@user:eve"),
        client.can("doc:2#view@user:eve", context=context("doc:2#blocked@user:eve")),
        anext(streamed(channel, "Feed/Watch", feed, feed_pb2.FeedResponse)),
    ):
        async with refused(Status.NOT_FOUND, "rename of doc#blocked to banned"):
            await call
    async with refused(Status.NOT_FOUND, "rename of team#member to people"):
        await client.can("doc:1#view@team:x#member")
    assert not await client.can(EVE)


async def test_rows_are_not_read_under_the_new_name_at_a_token_from_before_the_copy(client):
    await client.write_schema(LIVE)
    assert await stored(client, client.old_token, relation="blocked") == ["blocked@eve"]
    async with refused(Status.INVALID_ARGUMENT, "from before the rename of doc#blocked to banned"):
        await stored(client, client.old_token, relation="banned")


@pytest.mark.parametrize(
    ("versions", "text"),
    [
        ([LIVE, NEITHER], "declares neither name"),
        ([LIVE, LIVE.replace("banned", "barred").replace("from blocked", "from banned")], "is not finished"),
        ([LIVE, NEW, OLD], "would ignore the rows of doc#banned"),
        ([LIVE, NEW, LIVE.replace("banned", "barred")], "has no relation doc#blocked"),
        ([LIVE, BOTH, LIVE], "doc#banned has rows of its own"),
    ],
    ids=["neither", "chain", "old schema", "dropped source", "own rows"],
)
async def test_a_version_without_a_single_meaning_is_refused(client, versions, text):
    for version in versions[:-1]:
        latest = await client.write_schema(version)
    before = await stored(client)
    async with refused(Status.FAILED_PRECONDITION, text):
        await client.write_schema(versions[-1])
    assert (await client.call("Schema.List", pb.SchemaListRequest(tenant_id=TENANT))).head == latest
    assert await stored(client) == before


async def test_a_dropped_name_can_get_a_new_meaning_that_no_old_row_or_version_has(client):
    await client.write_schema(LIVE)
    await client.write_schema(NEW)
    reused = "relation blocked @user\n  permission view = blocked or ((viewer or open) not banned)"
    await client.write_schema(NEW.replace("permission view = (viewer or open) not banned", reused))
    assert not await client.at_snapshot().can(EVE, snap_token=client.old_token)
    await client.write("doc:3#blocked@user:ann")
    assert await client.can("doc:3#view@user:ann")
    assert await stored(client, relation="banned") == ["banned@eve"]
    async with refused(Status.NOT_FOUND, "retired"):
        await client.can(EVE, schema_version=client.old_version)


async def test_only_the_version_that_adds_the_clause_copies(client):
    first = await client.write_schema(LIVE)
    await client.write_schema(LIVE + "// the same")
    partial = pb.SchemaPartialWriteRequest(
        tenant_id=TENANT, metadata={}, partials={"doc": {"write": ["relation owner @user"]}}
    )
    await client.call("Schema.PartialWrite", partial)
    assert {entry.author.request_id for entry in await history(client, caller="(rename)")} == {first}
    await delete(client, relation="blocked")
    assert await client.can(EVE)


async def test_a_clause_in_the_other_direction_keeps_the_rename_live(client):
    await client.write_schema(LIVE)
    flipped = LIVE.replace("banned", "blocked").replace("from blocked", "from banned")
    await client.write_schema(flipped)
    await client.write("doc:2#banned@user:eve")
    assert not await client.can("doc:2#view@user:eve")
    await client.write_schema(OLD)
    assert await stored(client) == ["blocked@eve", "blocked@eve", "member@eve", "viewer@x#member"]


async def test_watch_shows_both_names_and_goes_on(client, channel):
    request = feed_pb2.FeedRequest(tenant_id=TENANT, snap_token=client.old_token, relations=["blocked", "banned"])
    await client.write_schema(LIVE)
    await delete(client, relation="banned")
    seen = []
    async for response in streamed(channel, "Feed/Watch", request, feed_pb2.FeedResponse):
        seen += [(change.operation, change.tuple.relation) for change in response.changes.data_changes]
        assert not response.start.warnings
        if len(seen) == 3:
            break
    create, deleted = seen[0][0], seen[1][0]
    assert create != deleted
    assert sorted(seen) == sorted([(create, "banned"), (deleted, "banned"), (deleted, "blocked")])


async def watching(channel, **fields):
    """Return a stream of the Feed that has sent its start."""
    request = feed_pb2.FeedRequest(tenant_id=TENANT, **fields)
    stream = streamed(channel, "Feed/Watch", request, feed_pb2.FeedResponse)
    await anext(stream)
    return stream


async def next_changes(stream):
    async for response in stream:
        if changes := response.changes.data_changes:
            return [f"{change.tuple.relation}@{change.tuple.subject.id}" for change in changes]
    raise AssertionError("the stream has ended")


FOLDER = "entity folder {\n  relation blocked @user\n}\n"


@pytest.mark.parametrize(
    ("relations", "last", "others"),
    [
        (["blocked"], NEW, ""),
        (["blocked", "banned"], NEW, ""),
        (["banned"], OLD, ""),
        (["blocked"], NEW, FOLDER),
    ],
    ids=["finished", "both names", "taken back", "another type keeps the name"],
)
async def test_a_watch_of_a_dropped_name_ends_before_the_deletions(client, channel, relations, last, others):
    await client.write_schema(LIVE + others)
    stream = await watching(channel, relations=relations)
    await client.write_schema(last + others)
    async with refused(Status.NOT_FOUND, "rename of doc#blocked to banned"):
        await next_changes(stream)


async def test_a_watch_of_a_dropped_name_ends_even_if_it_had_no_rows(client, channel):
    await client.write_schema(LIVE)
    await delete(client, relation="banned")
    stream = await watching(channel, relations=["blocked"])
    await client.write_schema(NEW)
    await client.write("doc:1#banned@user:bob")
    async with refused(Status.NOT_FOUND, "rename of doc#blocked to banned"):
        await next_changes(stream)


async def test_a_watch_cannot_resume_across_the_drop_of_a_name_that_is_declared_again(client, channel):
    await client.write_schema(LIVE)
    token = await client.write("doc:2#viewer@user:ann")
    await client.write_schema(NEW)
    await client.write_schema(BOTH)
    stream = await watching(channel, relations=["blocked"], snap_token=token)
    async with refused(Status.NOT_FOUND, "rename of doc#blocked to banned"):
        await next_changes(stream)


async def test_a_watch_that_misses_no_ban_outlasts_the_rename(client, channel):
    await client.write_schema(LIVE + FOLDER)
    of_new_name = await watching(channel, relations=["banned"])
    of_folders = await watching(channel, relations=["blocked"], entity_types=["folder"])
    of_both = await watching(channel, relations=["blocked", "banned"])
    await client.write_schema(NEW + FOLDER)
    await client.write("doc:1#banned@user:bob", "folder:1#blocked@user:joe")
    assert await next_changes(of_new_name) == ["banned@bob"]
    assert await next_changes(of_folders) == ["blocked@joe"]
    assert await next_changes(of_both) == ["blocked@eve"]
    assert sorted(await next_changes(of_both)) == ["banned@bob", "blocked@joe"]


async def test_the_past_has_the_names_and_the_version_of_its_time(client):
    await client.write_schema(LIVE)
    await client.write_schema(NEW)
    question = check_request("doc:2#view@user:eve", context=context("doc:2#blocked@user:eve"))
    answer = await client.call(
        "Past.Ask", past_pb2.PastRequest(tenant_id=TENANT, snap_token=client.old_token, check=question)
    )
    assert answer.moment.schema_version == client.old_version
    assert answer.check.can == (await client.call("Permission.Check", check_request(EVE))).can


async def test_explain_names_the_first_grant_after_two_renames(client):
    await client.write_schema(LIVE)
    await client.write_schema(NEW)
    again = NEW.replace("people", "folk")
    await client.write_schema(again.replace("folk @user", "folk @user renamed from people"))
    await client.write_schema(again)
    await delete(client, relation="banned")
    evidence = (await explain(client, EVE)).evidence
    assert [each.author.request_id for each in evidence] == ["first", "first"]


async def test_explain_finds_a_revocation_under_the_old_name(client):
    await client.write("doc:3#viewer@team:y#member", "team:y#member@user:ann")
    await delete(client, entity={"type": "team", "ids": ["y"]})
    for version in (LIVE, NEW):
        await client.write_schema(version)
        assert [each.item for each in (await explain(client, "doc:3#view@user:ann")).revoked] == [
            "team:y#member@user:ann"
        ]


async def test_undo_changes_both_names_but_not_what_a_rename_has_copied(client, channel):
    await in_request(channel, "second").write("doc:2#blocked@user:ann")
    version = await client.write_schema(LIVE)
    async with refused(Status.FAILED_PRECONDITION, "that a rename has copied"):
        await undo(channel, version)
    assert await undo(channel, "second") == {"doc:2#banned@user:ann": "doc.view"}
    assert await client.can("doc:2#view@user:ann")
    assert await client.can("doc:2#view@user:ann", schema_version=client.old_version)


@pytest.mark.parametrize("last", [NEW, BOTH], ids=["finished", "both names"])
async def test_the_version_with_the_clause_lists_only_its_own_names_after_the_rename(client, last):
    version = await client.write_schema(LIVE)
    await client.write_schema(last)
    request = pb.PermissionSubjectPermissionRequest(
        tenant_id=TENANT,
        metadata={"depth": 20, "schema_version": version},
        entity={"type": "doc", "id": "1"},
        subject={"type": "user", "id": "eve"},
    )
    assert set((await client.call("Permission.SubjectPermission", request)).results) == {"view", "viewer", "banned"}


@pytest.mark.parametrize(
    ("excluded", "accepted"),
    [
        ("banned", {("live", "banned")}),
        ("blocked", {("old", "blocked")}),
        ("(banned or blocked)", {("live", "banned"), ("old", "blocked")}),
    ],
)
async def test_a_pinned_ban_counts_or_is_refused_once_both_names_are_declared(client, excluded, accepted):
    versions = {"old": client.old_version, "live": await client.write_schema(LIVE)}
    await client.write_schema(BOTH.replace("not banned", f"not {excluded}"))
    for pin, name in (("old", "blocked"), ("live", "blocked"), ("live", "banned")):
        writing = client.write(f"doc:2#{name}@user:{pin}_{name}", schema_version=versions[pin])
        if (pin, name) not in accepted:
            async with refused(Status.NOT_FOUND, "banned"):
                await writing
            continue
        await writing
        for version in ("", versions[pin]):
            assert not await client.can(f"doc:2#view@user:{pin}_{name}", schema_version=version)


async def test_a_late_clause_needs_an_old_name_that_some_version_had(channel):
    client = in_request(channel, "any")
    await client.write_schema(OLD)
    await client.write("doc:1#viewer@user:eve")
    forgotten = OLD.replace("viewer", "reader")
    await client.write_schema(forgotten)
    late = forgotten.replace("reader @user @team#member", "reader @user @team#member renamed from viewer")
    async with refused(Status.FAILED_PRECONDITION, "no version has had the relation doc#veiwer"):
        await client.write_schema(late.replace("from viewer", "from veiwer"))
    await client.allowing("revived-grants").write_schema(late)
    assert await client.can(EVE)


async def test_an_erasure_keeps_a_ban_under_both_names(client, monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)
    await client.write("doc:2#blocked@user:eve")
    await client.write_schema(LIVE)
    request = erasure_pb2.EraseSubjectRequest(tenant_id=TENANT, subject={"type": "user", "id": "eve"}, keep_bans=True)
    await client.call("Erasure.Erase", request)
    assert not await client.can("doc:2#view@user:eve")
    assert not await client.can("doc:2#view@user:eve", schema_version=client.old_version)
    assert await stored(client, entity={"type": "team"}) == []


async def test_a_deleted_tenant_forgets_its_renames(client):
    await client.write_schema(LIVE)
    await client.write(BAN)
    await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))
    await client.write_schema(OLD)
    await asyncio.gather(client.write(BAN), client.write(MEMBER))
    assert await stored(client) == ["blocked@eve", "member@eve"]


async def test_grants_are_listed_once_under_the_names_of_the_version(client):
    await apply(client, relationships=[{"tuple": tuple_message(BAN), "ends_at": {"seconds": START + 10**9}}])
    old = [f"grant {GRANT} direct bannable", f"ban {BAN} direct ..{10**9}"]
    new = [line.replace("member", "people").replace("blocked", "banned") for line in old]
    await client.write_schema(LIVE)
    assert await grant_lines(client, "doc:1#view") == new
    assert await grant_lines(client, "doc:1#view", metadata={"schema_version": client.old_version}) == old
    assert await grant_lines(client, "doc:1#blocked") == [new[1].replace("ban ", "grant ")]
    assert await grant_lines(client, "doc:1#view", "team:x#member") == [f"{new[0]} required"]
    await client.write_schema(NEW)
    assert await grant_lines(client, "doc:1#view") == new
    async with refused(Status.NOT_FOUND, "rename of team#member to people"):
        await grant_lines(client, "doc:1#view", "team:x#member")

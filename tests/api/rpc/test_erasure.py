"""Erasing a person through running nodes, and searching everything that they store for her id afterwards."""

import asyncio
import gzip
import json
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import replace

import asyncpg
import grpc
import pytest

from ringward.api.rpc import commit_messages
from ringward.api.settings import DecisionLogSettings, DecisionSink, WatchSettings
from ringward.auth.keys import Keys, is_token_subject
from ringward.auth.settings import KeyFileSettings, OidcSettings, PresharedSettings
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.corrections import erasure
from ringward.model.errors import Unavailable
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2, erasure_pb2, insight_pb2
from ringward.storage.postgres.settings import PostgresSettings
from ringward.tools.replay.record_reader import RecordReader
from tests.api.feed_calls import feed, texts
from tests.support.client import TENANT, Client, check_request, context, explanation, tuple_message
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_ports

ZOE = "zoe.quist@example.com"
SCHEMA = """
entity user { relation manager @user  attribute level integer }
entity doc {
  relation viewer @user @user:*
  relation blocked @user
  permission view = viewer not blocked
}
"""


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0)


def on_postgres(database):
    return DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))


@asynccontextmanager
async def node_with(database, **more):
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, database=database, **more)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield Client(channel), channel


def erase(client, id_=ZOE, tenant=TENANT, **options):
    request = erasure_pb2.EraseSubjectRequest(tenant_id=tenant, subject={"type": "user", "id": id_}, **options)
    return client.call("Erasure.Erase", request)


async def leave_traces(client):
    """Data, a pending grant, deleted rows, and checks by her, on her and with her in the context."""
    await client.write_schema(SCHEMA)
    await client.write(*(f"doc:{number}#viewer@user:{name}" for number in range(200) for name in (ZOE, "ann")))
    for level in (1, 2):
        await client.write(f"user:{ZOE}#manager@user:ann", attributes=[f"user:{ZOE}$level|integer:{level}"])
    pending = {"tuple": tuple_message(f"doc:next#viewer@user:{ZOE}"), "starts_at": {"seconds": 2**33}}
    deleted = {"tuple_filter": {"entity": {"type": "doc", "ids": ["0"]}}}
    request = changes_pb2.ApplyRequest(tenant_id=TENANT, relationships=[pending], deletes=[deleted])
    await client.call("Changes.Apply", request)
    for number in range(1, 11):
        assert await client.can(f"doc:{number}#view@user:{ZOE}")
        assert await client.can(f"doc:{number}#view@user:ann")
    assert await client.can(f"user:{ZOE}#manager@user:ann")
    assert await client.can("doc:1#view@user:ann", context=context(data={"for": ZOE}))


@pytest.mark.slow
async def test_no_byte_of_the_id_is_left_in_the_embedded_store_or_the_log(tmp_path):
    log = DecisionLogSettings(path=tmp_path / "log.jsonl", sample_allowed=1, max_bytes=3000, is_durable=True)
    async with node_with(DatabaseSettings(DatabaseEngine.SQLITE, tmp_path / "db"), decisions=log) as (client, _):
        await leave_traces(client)
        erased = await erase(client)
        assert (erased.deleted, erased.rows, erased.decisions, erased.remaining) == (202, 204, 11, [])
        assert [file.name for file in tmp_path.iterdir() if ZOE.encode() in file.read_bytes()] == []
        assert not await client.can(f"doc:1#view@user:{ZOE}")
        assert await client.can("doc:1#view@user:ann")
    logs = sorted(tmp_path.glob("log.jsonl*"))
    assert len(logs) > 2
    assert all(json.loads(line) for file in logs for line in file.read_text().splitlines())
    records = RecordReader([*map(str, logs)], tenant="", default_tenant="")
    assert (sum(record.decision.subject == "user:ann" for record in records), records.damaged) == (12, [])


@pytest.mark.slow
async def test_no_row_of_postgres_has_the_id(database):
    log = DecisionLogSettings(DecisionSink.POSTGRES, sample_allowed=1)
    async with node_with(on_postgres(database), decisions=log) as (client, _):
        await leave_traces(client)
        erased = await erase(client)
        assert (erased.deleted, erased.rows, erased.decisions, erased.remaining) == (202, 204, 11, [])
        newest = await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=TENANT, page_size=1))
        assert (newest.entries[0].kind, newest.entries[0].item) == (insight_pb2.HISTORY_KIND_ERASURE, "user")
    connection = await asyncpg.connect(database)
    tables = await connection.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'")
    search = "SELECT count(*) FROM ringward.{} AS row WHERE strpos(row::text, $1) > 0"
    hers = {name: await connection.fetchval(search.format(name), ZOE) for (name,) in tables}
    of_others = await connection.fetchval(search.format("decisions"), "user:ann")
    await connection.close()
    assert (hers, of_others) == (dict.fromkeys(hers, 0), 11)


@pytest.mark.slow
@pytest.mark.parametrize("index_bytes", [0, NodeSettings().index_bytes])
async def test_old_token_is_never_evaluated_without_the_erased_rows(any_store, index_bytes):
    """At the token's snapshot without her block she would have access, which she never had."""
    async with AsyncExitStack() as stack:
        count = 2 if any_store.engine is DatabaseEngine.POSTGRES else 1
        nodes = [await stack.enter_async_context(node_with(any_store, index_bytes=index_bytes)) for _ in range(count)]
        first = nodes[0][0]
        await first.write_schema(SCHEMA)
        token = await first.write("doc:1#viewer@user:*", f"doc:1#blocked@user:{ZOE}", f"doc:2#viewer@user:{ZOE}")
        where = base.TupleFilter(entity={"type": "doc", "ids": ["1"]}, relation="viewer")
        await first.call("Data.Delete", pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=where, attribute_filter={}))
        for client, _ in nodes * 3:
            past = client.at_snapshot()
            assert [await past.can(f"doc:{id_}#view@user:{ZOE}", snap_token=token) for id_ in "12"] == [False, True]
        await erase(first, lift_bans=True)
        for client, _ in nodes:
            for id_ in "12":
                request = check_request(f"doc:{id_}#view@user:{ZOE}", snap_token=token)
                response, headers = await client.at_snapshot().with_headers("Permission.Check", request)
                assert (response.can, headers["ringward-snap-token"]) == (base.CHECK_RESULT_DENIED, "replaced")
            read = pb.RelationshipReadRequest(tenant_id=TENANT, metadata={"snap_token": token}, filter=where)
            with pytest.raises(grpc.aio.AioRpcError, match="erased"):
                await client.call("Data.ReadRelationships", read)


async def test_a_watcher_gets_the_deletion_and_goes_on(any_store, monkeypatch):
    async with node_with(any_store, watch=WatchSettings(enabled=True)) as (client, channel):
        await client.write_schema(SCHEMA)
        token = await client.write(f"doc:1#viewer@user:{ZOE}")
        watch = channel.unary_stream("/base.v1.Watch/Watch", response_deserializer=pb.WatchResponse.FromString)
        call = watch(pb.WatchRequest(tenant_id=TENANT, snap_token=token).SerializeToString(), timeout=PATIENCE_S)
        await call.initial_metadata()
        deletion = asyncio.ensure_future(call.read())
        monkeypatch.setattr(erasure, "_settle", lambda _: asyncio.wait([deletion]))
        await erase(client)
        assert [change.operation for change in deletion.result().changes.data_changes] == [2]
        await client.write("doc:2#viewer@user:ann")
        while not (changes := (await call.read()).changes.data_changes):
            pass
        assert changes[0].tuple.subject.id == "ann"
        call.cancel()


async def test_a_watcher_gets_no_further_part_of_a_large_commit(monkeypatch):
    responses = commit_messages.CommitMessages.responses

    async def erase_after_the_first(*arguments, **options):
        async with aclosing(responses(*arguments, **options)) as parts:
            yield await anext(parts)
            await erase(client)
            async for part in parts:
                yield part

    monkeypatch.setattr(commit_messages.CommitMessages, "responses", erase_after_the_first)
    monkeypatch.setattr(commit_messages, "MAX_RESPONSE_BYTES", 80)  # one change in each part
    monkeypatch.setattr(commit_messages, "_MAX_CHUNK_BYTES", 0)
    monkeypatch.setattr("ringward.cluster.watch.tail._CONFIRMED_FOR_S", 0)
    async with node_with(DatabaseSettings(), watch=WatchSettings(enabled=True)) as (client, channel):
        await client.write_schema(SCHEMA)
        async with feed(channel) as read:
            await client.write("doc:1#viewer@user:ann", f"doc:2#viewer@user:{ZOE}")
            assert texts(await read()) == ["+doc:1#viewer@user:ann"]
            with pytest.raises(grpc.aio.AioRpcError, match="erased"):
                await read()


@pytest.mark.slow
async def test_the_decisions_of_a_deleted_tenant_can_be_erased(tmp_path):
    async with node_with(DatabaseSettings(), decisions=DecisionLogSettings(path=tmp_path / "log")) as (client, _):
        await client.write_schema(SCHEMA)
        assert not await client.can(f"doc:1#view@user:{ZOE}")
        await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))
        assert (await erase(client)).decisions == 1


@pytest.mark.slow
async def test_files_that_cannot_be_reached_are_reported(database, tmp_path):
    ports = free_ports(2)
    cluster = ClusterSettings("static://" + ",".join(f"127.0.0.1:{port}" for port in ports), port=ports[0], grace_s=0.1)
    (tmp_path / "log.2.gz").write_bytes(gzip.compress(ZOE.encode()))
    log = DecisionLogSettings(path=tmp_path / "log")
    async with node_with(on_postgres(database), decisions=log, cluster=cluster) as (client, _):
        await client.write_schema(SCHEMA)
        compressed, others = (await erase(client, node_count=1)).remaining
    assert compressed.startswith(f"{tmp_path}/log.2.gz is compressed")
    assert "1 of at least 2 nodes" in others
    assert str(ports[1]) not in others


@pytest.mark.parametrize(
    ("id_", "tenant", "message"), [("*", TENANT, "not one subject"), ("", TENANT, "id"), (ZOE, "t2", "has no schema")]
)
async def test_the_wildcard_and_an_unknown_tenant_are_refused(client, id_, tenant, message):
    await client.write_schema(SCHEMA)
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await erase(client, id_, tenant)
    assert message in explanation(refusal.value)


@pytest.mark.slow
async def test_another_node_does_not_serve_the_id_from_its_cached_pages(database):
    async with node_with(on_postgres(database)) as (eraser, _), node_with(on_postgres(database)) as (reader, _):
        await eraser.write_schema(SCHEMA)
        await eraser.write(*(f"doc:1#viewer@user:{name}" for name in ("ann", ZOE)))
        request = pb.PermissionLookupSubjectRequest(
            tenant_id=TENANT,
            metadata={"depth": 20},
            entity={"type": "doc", "id": "1"},
            permission="view",
            subject_reference={"type": "user"},
            page_size=1,
        )
        request.continuous_token = (await reader.call("Permission.LookupSubject", request)).continuous_token
        assert (await reader.call("Permission.LookupSubject", request)).subject_ids == [ZOE]
        await erase(eraser)
        with pytest.raises(grpc.aio.AioRpcError, match="erased"):
            await reader.at_snapshot().call("Permission.LookupSubject", request)
        assert (await reader.call("Permission.LookupSubject", request)).subject_ids == []


async def test_an_erasure_that_finds_nothing_leaves_the_past(any_store):
    async with node_with(any_store) as (client, _):
        await client.write_schema(SCHEMA)
        token = await client.write("doc:1#viewer@user:zoe")
        await erase(client, "Zoe")
        read = pb.RelationshipReadRequest(tenant_id=TENANT, metadata={"snap_token": token}, filter={})
        assert len((await client.call("Data.ReadRelationships", read)).tuples) == 1
        newest = await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=TENANT, page_size=1))
        assert newest.entries[0].item == "doc:1#viewer@user:zoe"


@pytest.mark.parametrize("id_", ["data", "christina.miller", "Ann", "plan", "viewer"])
async def test_a_decision_that_resembles_the_id_is_only_reported(tmp_path, id_):
    log = DecisionLogSettings(path=tmp_path / "log", sample_allowed=1, is_durable=True)
    async with node_with(DatabaseSettings(), decisions=log) as (client, _):
        await client.write_schema(SCHEMA)
        await client.write("doc:plan#viewer@user:christina.miller2")
        data = {"data": "christina.miller2", "for": "ann", "doc": "plan"}
        assert await client.can("doc:plan#view@user:christina.miller2", context=context(data=data))
        before = log.path.read_text()
        erased = await erase(client, id_)
    assert (log.path.read_text(), erased.remaining) == (before, [])
    assert any(text.startswith("decisions") for text in erased.similar)


@pytest.mark.slow
@pytest.mark.parametrize("first_logs", [True, False])
async def test_an_erasure_is_complete_only_after_every_node_with_a_file(database, tmp_path, first_logs):
    store, logs = on_postgres(database), [DecisionLogSettings(path=tmp_path / name) for name in "ab"]
    async with (
        node_with(store, decisions=logs[0] if first_logs else None) as (first, _),
        node_with(store, decisions=logs[1]) as (second, _),
    ):
        await first.write_schema(SCHEMA)
        assert not await second.can(f"doc:1#view@user:{ZOE}")
        assert (await erase(first)).remaining
        miscounted = await erase(first, node_count=1)
        assert miscounted.remaining
        assert (await erase(first, node_count=2, erased_at=miscounted.erased_at)).remaining
        tried = await erase(first, node_count=2, dry_run=True)
        assert not (await erase(second, node_count=2, erased_at=tried.erased_at, dry_run=True)).remaining
        last = await erase(second, node_count=2, erased_at=miscounted.erased_at)
        assert (last.decisions, last.remaining) == (1, [])
        assert (await erase(second, node_count=2, erased_at=tried.erased_at)).remaining


@pytest.mark.slow
async def test_a_node_with_a_file_is_alone_only_if_the_database_shows_that(database, tmp_path):
    async with node_with(on_postgres(database), decisions=DecisionLogSettings(path=tmp_path / "log")) as (client, _):
        await client.write_schema(SCHEMA)
        assert not (await erase(client)).remaining
        async with node_with(on_postgres(database)):
            assert "unknown" in (await erase(client)).remaining[0]
            assert not (await erase(client, node_count=1)).remaining


async def test_behind_a_pooler_other_nodes_are_unknown(database, tmp_path):
    store = on_postgres(database)
    store = replace(store, postgres=replace(store.postgres, is_behind_pooler=True))
    async with node_with(store, decisions=DecisionLogSettings(path=tmp_path / "log")) as (client, _):
        await client.write_schema(SCHEMA)
        assert "unknown" in (await erase(client)).remaining[0]


@pytest.mark.slow
async def test_a_dry_run_predicts_the_erasure_and_changes_nothing(any_store, tmp_path):
    sink = DecisionSink.POSTGRES if any_store.postgres else DecisionSink.FILE
    log = DecisionLogSettings(sink, path=tmp_path / "log", sample_allowed=1, is_durable=True)
    async with node_with(any_store, decisions=log) as (client, _):
        await leave_traces(client)
        await client.write(f"doc:1#blocked@user:{ZOE}", f"doc:1#viewer@user:{ZOE}.au")
        predicted = await erase(client, dry_run=True)
        erased = await erase(client, lift_bans=True)
    erased.ClearField("snap_token")
    erased.erased_at[:] = predicted.erased_at
    assert predicted == erased
    assert (len(erased.bans), erased.similar, erased.redacted) == (1, ["ids of the type user: 1"], 1)
    assert ZOE not in str(erased)


async def test_a_repeat_finishes_an_erasure_that_failed_after_the_deletion(any_store, monkeypatch):
    async def fail(_):
        raise Unavailable("stopped")

    async with node_with(any_store) as (client, _):
        await client.write_schema(SCHEMA)
        await client.write(f"doc:1#viewer@user:{ZOE}")
        with monkeypatch.context() as patch:
            patch.setattr(erasure, "_settle", fail)
            with pytest.raises(grpc.aio.AioRpcError):
                await erase(client)
        erased = await erase(client)
        assert (erased.found, erased.deleted, erased.rows, erased.history_entries) == (True, 0, 1, 2)
        assert not (await erase(client)).found


@pytest.mark.slow
@pytest.mark.parametrize(("id_", "caller"), [(ZOE, "(erased)"), ("admin", "admin")])
async def test_the_name_of_a_key_is_erased_if_it_is_a_distinctive_id(any_store, tmp_path, id_, caller):
    file = KeyFileSettings(tmp_path / "keys.yaml")
    file.path.write_text(json.dumps([{"name": id_, "key": "k" * 20, "roles": ["admin"], "tenants": ["*"]}]))
    log = DecisionLogSettings(path=tmp_path / "log.jsonl", sample_allowed=1)
    async with node_with(any_store, auth=PresharedSettings((), file), decisions=log) as (_, channel):
        client = Client(channel, authorization="Bearer " + "k" * 20)
        await client.write_schema(SCHEMA)
        await client.write("doc:1#viewer@user:ann", f"doc:1#viewer@user:{id_}")
        await client.write(attributes=["user:ann$level|integer:1"])
        assert await client.can("doc:1#view@user:ann")
        await erase(client, id_)
        history = await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=TENANT))
    assert [entry.author.caller for entry in history.entries] == [caller] * 4
    assert json.loads(log.path.read_text())["caller"]["key_id"] == caller.replace("(erased)", "?")


def test_only_the_subject_of_a_token_is_a_person(tmp_path):
    file = KeyFileSettings(tmp_path / "keys.yaml")
    file.path.write_text(json.dumps([{"name": "admin", "key": "k" * 20, "roles": ["admin"], "tenants": ["*"]}]))
    keys, oidc = Keys(file=file), OidcSettings("https://issuer.invalid", "ringward")
    assert [is_token_subject(keys, oidc, name) for name in ("admin", "zoe")] == [False, True]
    assert not is_token_subject(keys, PresharedSettings((), file), "zoe")


BANS = """
entity user { attribute suspended boolean  attribute locked boolean  attribute city string  relation guardian @user }
entity group { relation member @user @group#member }
entity folder { relation blocked @user }
entity doc {
  relation parent @folder
  relation owner @user
  relation viewer @user @user:* @group#member
  relation blocked @user @group#member
  relation pardoned @user
  permission view = viewer not (blocked not pardoned) not parent.blocked
  permission edit = owner not @user.suspended not @user.locked not owner.guardian
}
"""


async def test_bans_are_named_and_can_be_kept(any_store):
    bans = ["doc:1#blocked", "group:inner#member", "folder:used#blocked", "group:later#member"]
    others = ["group:staff#member", "doc:5#pardoned", "doc:5#owner", "doc:5#viewer"]
    async with node_with(any_store) as (client, _):
        await client.write_schema(BANS)
        await client.write(
            *(f"{row}@user:zoe" for row in (*bans, *others)),
            *(f"doc:{id_}#viewer@user:*" for id_ in "123"),
            *("group:outer#member@group:inner#member", "group:inner#member@group:outer#member"),
            *("doc:2#blocked@group:outer#member", "doc:3#parent@folder:used", "doc:5#viewer@group:staff#member"),
            attributes=[
                "user:zoe$suspended|boolean:true",
                "user:zoe$locked|boolean:false",
                "user:zoe$city|string:Oslo",
            ],
        )
        later = ("doc:4#blocked@user:zoe", "doc:4#viewer@user:zoe", "doc:4#blocked@group:later#member")
        pending = [{"tuple": tuple_message(row), "starts_at": {"seconds": 2**33}} for row in later]
        await client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=TENANT, relationships=pending))
        kept = await erase(client, "zoe", keep_bans=True)
        assert {(ban.fact, ban.permission, ban.pending) for ban in kept.bans} == {
            *((f"{row}@user:(erased)", "doc.view", False) for row in bans),
            ("doc:4#blocked@user:(erased)", "doc.view", True),
            ("user:(erased)$suspended", "doc.edit", False),
        }
        assert (kept.deleted, kept.remaining) == (7, [])
        assert not any([await client.can(f"doc:{id_}#view@user:zoe") for id_ in "1235"])
        lifted = await erase(client, "zoe", lift_bans=True)
        assert (lifted.bans, lifted.deleted) == (kept.bans, 6)
        assert all([await client.can(f"doc:{id_}#view@user:zoe") for id_ in "123"])


async def test_a_member_that_is_only_excluded_is_a_ban_without_links(client):
    await client.write_schema("""
        entity user {}
        entity group { relation member @user }
        entity org { relation banned @user @group#member  permission bad = banned }
        entity doc { relation org @org  relation viewer @group#member  permission view = viewer not org.bad }
    """)
    bans = ["group:out#member", "org:o#banned"]
    await client.write(*(f"{row}@user:eve" for row in (*bans, "group:staff#member")), "org:o#banned@group:out#member")
    kept = await erase(client, "eve", keep_bans=True)
    assert ([ban.fact for ban in kept.bans], kept.deleted) == ([f"{row}@user:(erased)" for row in bans], 1)


@pytest.mark.slow
async def test_the_erasing_node_keeps_its_index(database, monkeypatch):
    added, add = [], IndexBudget.add
    monkeypatch.setattr(IndexBudget, "add", lambda self, loaded: (added.append((self, loaded)), add(self, loaded)))
    async with node_with(on_postgres(database)) as (client, _):
        await client.write_schema(SCHEMA)
        token = await client.write(grant := f"doc:1#viewer@user:{ZOE}")
        assert await client.can(grant)
        await wait_until(lambda: added and added[0][1].shared.horizon)
        await erase(client)
        assert [await client.can(grant), await client.can(grant, snap_token=token)] == [False, False]
        ((budget, loaded),) = added
        assert loaded in budget

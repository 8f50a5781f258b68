"""Erasing a person through running nodes, and searching everything that they store for her id afterwards."""

import asyncio
import gzip
import json
from contextlib import AsyncExitStack, asynccontextmanager

import asyncpg
import grpc
import pytest

from ringward.api.settings import DecisionLogSettings, DecisionSink, WatchSettings
from ringward.insight import erasure
from ringward.insight.replay.record_reader import RecordReader
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2, erasure_pb2, insight_pb2
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.client import TENANT, Client, check_request, context, explanation, tuple_message
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_ports
from tests.support.releases import node_running, program_of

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


def erase(client, id_=ZOE, tenant=TENANT):
    request = erasure_pb2.EraseSubjectRequest(tenant_id=tenant, subject={"type": "user", "id": id_})
    return client.call("Erasure.EraseSubject", request)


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


async def test_no_byte_of_the_id_is_left_in_the_embedded_store_or_the_log(tmp_path):
    log = DecisionLogSettings(path=tmp_path / "log.jsonl", sample_allowed=1, max_bytes=3000, is_durable=True)
    async with node_with(DatabaseSettings(DatabaseEngine.SQLITE, tmp_path / "db"), decisions=log) as (client, _):
        await leave_traces(client)
        erased = await erase(client)
        assert (erased.deleted, erased.rows, erased.decisions, erased.remaining) == (202, 204, 12, [])
        assert [file.name for file in tmp_path.iterdir() if ZOE.encode() in file.read_bytes()] == []
        assert not await client.can(f"doc:1#view@user:{ZOE}")
        assert await client.can("doc:1#view@user:ann")
    logs = sorted(tmp_path.glob("log.jsonl*"))
    assert len(logs) > 2
    assert all(json.loads(line) for file in logs for line in file.read_text().splitlines())
    records = RecordReader([*map(str, logs)], tenant="", default_tenant="")
    assert (sum(record.decision.subject == "user:ann" for record in records), records.damaged) == (11, [])


async def test_no_row_of_postgres_has_the_id(database):
    log = DecisionLogSettings(DecisionSink.POSTGRES, sample_allowed=1)
    async with node_with(on_postgres(database), decisions=log) as (client, _):
        await leave_traces(client)
        erased = await erase(client)
        assert (erased.deleted, erased.rows, erased.decisions, erased.remaining) == (202, 204, 12, [])
        newest = await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=TENANT, page_size=1))
        assert (newest.entries[0].kind, newest.entries[0].item) == (insight_pb2.HISTORY_KIND_ERASURE, "user")
    connection = await asyncpg.connect(database)
    tables = await connection.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'")
    search = "SELECT count(*) FROM ringward.{} AS row WHERE strpos(row::text, $1) > 0"
    hers = {name: await connection.fetchval(search.format(name), ZOE) for (name,) in tables}
    of_others = await connection.fetchval(search.format("decisions"), "user:ann")
    await connection.close()
    assert (hers, of_others) == (dict.fromkeys(hers, 0), 10)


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
            assert [await client.can(f"doc:{id_}#view@user:{ZOE}", snap_token=token) for id_ in "12"] == [False, True]
        await erase(first)
        for client, _ in nodes:
            for id_ in "12":
                request = check_request(f"doc:{id_}#view@user:{ZOE}", snap_token=token)
                response, headers = await client.with_headers("Permission.Check", request)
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
        monkeypatch.setattr(erasure, "_settle", lambda: asyncio.wait([deletion]))
        await erase(client)
        assert [change.operation for change in deletion.result().changes.data_changes] == [2]
        await client.write("doc:2#viewer@user:ann")
        while not (changes := (await call.read()).changes.data_changes):
            pass
        assert changes[0].tuple.subject.id == "ann"
        call.cancel()


async def test_the_decisions_of_a_deleted_tenant_can_be_erased(tmp_path):
    async with node_with(DatabaseSettings(), decisions=DecisionLogSettings(path=tmp_path / "log")) as (client, _):
        await client.write_schema(SCHEMA)
        assert not await client.can(f"doc:1#view@user:{ZOE}")
        await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))
        assert (await erase(client)).decisions == 1


async def test_files_that_cannot_be_reached_are_reported(database, tmp_path):
    ports = free_ports(2)
    cluster = ClusterSettings("static://" + ",".join(f"127.0.0.1:{port}" for port in ports), port=ports[0], grace_s=0.1)
    (tmp_path / "log.2.gz").write_bytes(gzip.compress(ZOE.encode()))
    log = DecisionLogSettings(path=tmp_path / "log")
    async with node_with(on_postgres(database), decisions=log, cluster=cluster) as (client, _):
        await client.write_schema(SCHEMA)
        compressed, others = (await erase(client)).remaining
    assert compressed.startswith(f"{tmp_path}/log.2.gz is compressed")
    assert others.endswith(f"erase at each of these too: 127.0.0.1:{ports[1]}")


@pytest.mark.parametrize(
    ("id_", "tenant", "message"), [("*", TENANT, "not one subject"), ("", TENANT, "id"), (ZOE, "t2", "has no schema")]
)
async def test_the_wildcard_and_an_unknown_tenant_are_refused(client, id_, tenant, message):
    await client.write_schema(SCHEMA)
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await erase(client, id_, tenant)
    assert message in explanation(refusal.value)


@pytest.mark.extended
async def test_a_node_of_the_last_release_follows_an_erasure(database, tmp_path):
    async with (
        node_with(on_postgres(database)) as (new, _),
        node_running(program_of("e3069bc"), tmp_path, "postgres", database) as old,
    ):
        await new.write_schema(SCHEMA)
        token = await new.write(f"doc:1#viewer@user:{ZOE}", "doc:1#viewer@user:ann")
        assert await old.can(f"doc:1#view@user:{ZOE}", snap_token=token)
        await erase(new)
        assert [await old.can(f"doc:1#view@user:{id_}", snap_token=token) for id_ in (ZOE, "ann")] == [False, True]
        history = await old.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=TENANT))
        assert [entry.item for entry in history.entries][:2] == [TENANT, "doc:1#viewer@user:ann"]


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
            await reader.call("Permission.LookupSubject", request)

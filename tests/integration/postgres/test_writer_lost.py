"""The writer is stopped under load: checks and lookups go on from caches and a replica, and say how old they are.

WRITER_LOST_S=60 stops it for a minute; ``-s`` prints the figures.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from time import monotonic
from unittest.mock import Mock, create_autospec

import asyncpg
import grpc
import pytest
from google.protobuf.message import Message

from ringward.api.settings import RestSettings
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.model.current_call import StalenessBound
from ringward.node.node import Node, open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.read import reading
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.client import Answer, Client, check_request
from tests.support.eventually import eventually, wait_until
from tests.support.postgres import PostgresServer, migrate, postgres_server, replica_of
from tests.support.rest import client_of

SCHEMA = """
entity user {}
entity folder { relation viewer @user  permission view = viewer }
entity doc { relation parent @folder  relation viewer @user  permission view = viewer or parent.view }
"""
LOST_S = float(os.environ.get("WRITER_LOST_S", "4"))
BOUND_S = LOST_S + 30.0
FOLDERS, DOCS = 20, 2000
KINDS = {"cached", "never asked", "lookup"}


@dataclass
class Load:
    """Callers that ask one after the other. answers and errors: with when they came, and how long they took."""

    client: Client
    answers: list[tuple[str, float, float, Answer]] = field(default_factory=list)
    errors: list[tuple[str, float, float, str]] = field(default_factory=list)

    async def ask(self, kind: str, method: str, next_request: Callable[[int], Message]) -> None:
        for number in count():
            began = monotonic()
            try:
                answer = await self.client.answer(method, next_request(number))
            except grpc.aio.AioRpcError as error:
                self.errors.append((kind, monotonic(), monotonic() - began, f"{error.code().name} {error.details()}"))
            else:
                self.answers.append((kind, monotonic(), monotonic() - began, answer))
            await asyncio.sleep(0.005)

    async def write(self) -> None:
        """Grants that come one after the other: what is cached of their documents ends, and transactions are open."""
        for number in count():
            try:
                await self.client.within(2.0).write(f"doc:{number % DOCS}#viewer@user:w{number}")
            except grpc.aio.AioRpcError:
                await asyncio.sleep(0.1)

    def since(self, start: float, end: float) -> Iterator[tuple[str, float, Answer]]:
        return ((kind, taken_s, answer) for kind, at, taken_s, answer in self.answers if start <= at - taken_s < end)


def cached(number: int) -> pb.PermissionCheckRequest:
    return check_request(f"doc:{number % 10}#view@user:u{number % 10 % FOLDERS}")


def never_asked(number: int) -> pb.PermissionCheckRequest:
    return check_request(f"doc:{number % DOCS}#view@user:n{number}")


def lookup(number: int) -> pb.PermissionLookupEntityRequest:
    return pb.PermissionLookupEntityRequest(
        tenant_id="t1",
        metadata=pb.PermissionLookupEntityRequestMetadata(depth=20),
        entity_type="doc",
        permission="view",
        subject=base.Subject(type="user", id=f"u{number % FOLDERS}"),
        page_size=50,
    )


@asynccontextmanager
async def loaded(client: Client) -> AsyncIterator[Load]:
    load = Load(client)
    work: list[Awaitable[None]] = [load.write(), load.write(), load.ask("lookup", "Permission.LookupEntity", lookup)]
    work += [load.ask("cached", "Permission.Check", cached) for _ in range(4)]
    work += [load.ask("never asked", "Permission.Check", never_asked) for _ in range(2)]
    tasks = [asyncio.ensure_future(one) for one in work]
    try:
        yield load
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@contextmanager
def shut_down(server: PostgresServer) -> Iterator[None]:
    server.stop("immediate")
    yield
    server.start()


WAYS: dict[str, Callable[[PostgresServer], AbstractContextManager[None]]] = {
    "frozen": PostgresServer.frozen,
    "shut down": shut_down,
}


@pytest.fixture(scope="module")
def primary() -> Iterator[PostgresServer]:
    # commits are to be kept by a crash; the replica has followed a restarted writer again before the next test needs it
    with postgres_server(
        wal_level="replica", max_wal_senders="4", hot_standby="on", fsync="on", wal_retrieve_retry_interval="100ms"
    ) as server:
        server.configure(synchronous_commit="on", full_page_writes="on")
        server.stop()
        server.start()
        migrate(server.uri())
        yield server


@pytest.fixture(scope="module")
def replica(primary: PostgresServer) -> Iterator[PostgresServer]:
    with replica_of(primary) as server:
        yield server


@asynccontextmanager
async def node_over(primary: PostgresServer, replica: PostgresServer) -> AsyncIterator[tuple[Node, Client]]:
    postgres = PostgresSettings(primary.uri(), replica.uri())
    settings = NodeSettings(
        host="127.0.0.1",
        grpc_port=0,
        grace_s=0.1,
        http=RestSettings(port=0),
        staleness=StalenessBound(0.0, BOUND_S),
        database=DatabaseSettings(DatabaseEngine.POSTGRES, Path(), postgres),
    )
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        rows = [f"folder:{folder}#viewer@user:u{folder}" for folder in range(FOLDERS)]
        rows += [f"doc:{doc}#parent@folder:{doc % FOLDERS}" for doc in range(DOCS)]
        for start in range(0, len(rows), 500):
            await client.write(*rows[start : start + 500])
        yield node, client


@pytest.mark.extended
@pytest.mark.parametrize("way", WAYS)
async def test_answers_go_on_while_the_writer_is_lost(
    primary: PostgresServer, replica: PostgresServer, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = create_autospec(Indexes.run, side_effect=Indexes.run)
    monkeypatch.setattr(Indexes, "run", run)
    async with node_over(primary, replica) as (node, client), client_of(node.rest_url) as rest, loaded(client) as load:
        await asyncio.sleep(2.0)
        (indexes,) = run.call_args.args
        await wait_until(lambda: indexes.loader.loads > 0)  # the replica may never receive the last writes
        lost_at = monotonic()
        stopped = WAYS[way](primary)
        await asyncio.to_thread(stopped.__enter__)
        try:
            gone_at = monotonic()
            await asyncio.sleep(LOST_S / 2)
            ready = await rest.call("GET", "/readyz")
            await asyncio.sleep(LOST_S / 2)
            await wait_until(lambda: {kind for kind, *_ in load.since(gone_at + 2.0, monotonic())} == KINDS)
            with pytest.raises(grpc.aio.AioRpcError):
                await client.within(1.0).write("doc:1#viewer@user:nobody")
            lets_go_at = monotonic()
        finally:
            await asyncio.to_thread(stopped.__exit__, None, None, None)
        back_at = monotonic()

        async def is_exact() -> bool:
            return (await client.answer("Permission.Check", cached(0))).age_s is None

        await eventually(is_exact, patience_s=5.0)
        exact_at = monotonic()
        for number in range(20):
            await client.write(f"doc:{number}#viewer@user:after")
            answer = await client.answer(
                "Permission.Check", check_request(f"doc:{number}#view@user:after"), max_staleness="0"
            )
            assert (answer.message.can, answer.age_s) == (base.CHECK_RESULT_ALLOWED, None)
    _tell(load, lost_at, gone_at, back_at, exact_at)
    assert ready.status == 200
    assert ready.body["status"] == "DEGRADED"
    assert 0 < ready.body["staleness_s"] < BOUND_S
    assert any(
        answer.age_s is None for _, _, answer in load.since(0, lost_at)
    )  # some; a busy machine misses the second
    during = list(load.since(gone_at + 2.0, lets_go_at))
    assert all(answer.age_s is not None and answer.age_s <= BOUND_S for _, _, answer in during)
    assert not load.errors


async def value_of(server: PostgresServer, query: str):
    connection = await asyncpg.connect(server.uri())
    try:
        return await connection.fetchval(query)
    finally:
        await connection.close()


@pytest.mark.extended
async def test_a_check_waits_for_a_writer_that_is_slow_after_its_restart(
    primary: PostgresServer, replica: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The tenant is not in memory, and the replica is still on the old timeline."""
    gave_up = Mock(wraps=reading._writer_lost)
    monkeypatch.setattr(reading, "_writer_lost", gave_up)
    rows = pb.RelationshipReadRequest(tenant_id="t1", metadata={}, filter={"entity": {"type": "folder"}})
    async with node_over(primary, replica) as (_, client):
        written = await value_of(primary, "SELECT pg_current_wal_flush_lsn()::text")
        await eventually(lambda: value_of(replica, f"SELECT pg_last_wal_replay_lsn() >= '{written}'"))
        replica.execute("SELECT pg_wal_replay_pause()")
        try:
            primary.stop()
            primary.start()
            await client.answer("Data.ReadRelationships", rows, max_staleness="0")  # reads a head, and loads no index
            with primary.frozen():
                check = asyncio.ensure_future(client.answer("Permission.Check", cached(0)))
                await wait_until(lambda: gave_up.called or check.done())
            answer = await check
        finally:
            replica.execute("SELECT pg_wal_replay_resume()")
    assert (answer.message.can, answer.age_s) == (base.CHECK_RESULT_ALLOWED, None)


def _tell(load: Load, lost_at: float, gone_at: float, back_at: float, exact_at: float) -> None:
    """Write figures, for who runs this by hand."""
    lines = [f"exact {exact_at - back_at:.2f} s after the writer was back; errors: {len(load.errors)}"]
    spans = {"before": (0.0, lost_at), "at first": (lost_at, gone_at + 2), "later": (gone_at + 2, back_at)}
    for name, (start, end) in spans.items():
        for kind in ("cached", "never asked", "lookup"):
            found = [(taken_s, answer.age_s) for each, taken_s, answer in load.since(start, end) if each == kind]
            taken_ms = sorted(1000 * taken_s for taken_s, _ in found) or [0.0]
            ages = [age_s for _, age_s in found if age_s is not None]
            middle_ms, slow_ms = taken_ms[len(taken_ms) // 2], taken_ms[len(taken_ms) * 99 // 100]
            lines.append(
                f"{name:8} {kind:11} {len(found):6} answers, {len(ages):6} older, up to {max(ages, default=0):.3f} s;"
                f" median {middle_ms:.1f} ms, 99 % {slow_ms:.1f} ms, longest {taken_ms[-1]:.1f} ms"
            )
    for kind, at, taken_s, text in load.errors:
        lines.append(f"{kind}, {at - lost_at:.2f} s after, took {taken_s:.2f} s: {text}")
    sys.stdout.write("\n".join([*lines, ""]))

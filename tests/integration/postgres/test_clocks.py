"""Clock jumps on the server or on nodes do not change answers, and a wrong clock is reported."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from ringward.bench.node_metrics import read_metric
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.integration.postgres.load import ensure_kept, load_on, some_done
from tests.integration.postgres.serving import SCHEMA, is_serving, revoke, serving, until_serving
from tests.support.client import TENANT, Client
from tests.support.faketime import SetClock, set_clock
from tests.support.findings import shows
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server, replica_of, switch_over
from tests.support.reporting import opened
from tests.support.running_node import running_node
from tests.support.server_name import ServerName

DEADLINE_EXCEEDED = grpc.StatusCode.DEADLINE_EXCEEDED
_HOUR_S = 3600
_WINDOW_S = 600.0
_WITHOUT_VIEWERS = "entity user {}\nentity doc {\n relation viewer @user\n permission view = viewer not viewer\n}"


@pytest.fixture
def clock() -> Iterator[SetClock]:
    with set_clock() as made:
        yield made


@pytest.fixture
def server(clock: SetClock) -> Iterator[PostgresServer]:
    """A server that lives by the clock."""
    variables = tuple(f"{name}={value}" for name, value in clock.environment.items())
    with postgres_server(environment=variables) as running:
        yield running


# --- of the server ---


@pytest.mark.extended
async def test_while_the_servers_clock_jumps_every_answer_is_right_and_none_is_late(
    server: PostgresServer, clock: SetClock
) -> None:
    async with serving(PostgresSettings(server.uri())) as client:
        async with load_on(client, deadline_s=PATIENCE_S) as account:
            for ahead_s in (_HOUR_S, -_HOUR_S, 24 * _HOUR_S, 0):
                await some_done(account, more=10)
                clock.set(ahead_s)
                assert await is_serving(client)
            await some_done(account, more=10)
        account.ensure_clear()
        assert DEADLINE_EXCEEDED not in account.failures  # a transaction may, by its clock, be over its time
        await ensure_kept(client, account)


@pytest.mark.extended
async def test_a_clock_that_jumps_ahead_costs_no_token_from_after_the_last_collection(
    server: PostgresServer, clock: SetClock
) -> None:
    """And one that jumps back costs none at all: what is old is told by the order of collections."""
    async with serving(PostgresSettings(server.uri())) as client, collecting(server) as collect:
        past = client.at_snapshot()
        old = await client.write("doc:1#viewer@user:old")
        await revoke(client, "doc:1", "old")
        await collect()
        young = await client.write("doc:1#viewer@user:young")
        await revoke(client, "doc:1", "young")

        for ahead_s in (_HOUR_S, 0, -_HOUR_S):
            clock.set(ahead_s)
            await collect()
            assert await past.can("doc:1#view@user:young", snap_token=young)
            assert not await past.can("doc:1#view@user:old", snap_token=young)
            assert not await client.can("doc:1#view@user:young")
            assert not await past.can("doc:1#view@user:old", snap_token=old)  # whose state is collected


@asynccontextmanager
async def collecting(server: PostgresServer) -> AsyncIterator[Callable[[], Awaitable[object]]]:
    """A call that collects what is older than ten minutes."""
    store = await PostgresStorage.open(PostgresSettings(server.uri()))
    try:
        yield lambda: store.collect_garbage(_WINDOW_S)
    finally:
        await store.close()


@pytest.mark.extended
@pytest.mark.parametrize("behind_s", [120, _HOUR_S, -120])
async def test_a_new_primary_with_a_wrong_clock_is_reported_by_running_and_starting_nodes(
    clock: SetClock, behind_s: int
) -> None:
    def on(uri: str) -> DatabaseSettings:
        return DatabaseSettings(engine=DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri))

    with postgres_server(synchronous_commit="on") as primary, replica_of(primary) as standby:
        standby.stop()
        replace(standby, environment=tuple(f"{name}={value}" for name, value in clock.environment.items())).start()
        name = ServerName(primary.port)
        async with name.listening(), AsyncExitStack() as stack:
            uri = f"postgresql://postgres@127.0.0.1:{name.port}/postgres"
            nodes = [await opened(stack, metrics=True, database=on(uri))]
            _, client = nodes[0]
            await client.write_schema(SCHEMA)
            await client.write("doc:1#viewer@user:ann")
            await shows(*nodes[0], "clock_skew", None)

            await asyncio.to_thread(switch_over, primary, standby)
            clock.set(-behind_s)
            name.server_port = standby.port
            await until_serving(client)  # which writes, so the newest transaction has the wrong time too
            nodes.append(await opened(stack, metrics=True, database=on(uri)))
            for node, client in nodes:
                await shows(node, client, "clock_skew", "degraded")
                address = node.operations_url.removeprefix("http://")
                assert round(await read_metric(address, "ringward_clock_skew_seconds") / behind_s) == -1

            clock.set(0)
            for node, client in nodes:
                await shows(node, client, "clock_skew", None)


@pytest.mark.extended
async def test_a_head_has_the_time_of_the_former_primarys_last_write(server: PostgresServer, clock: SetClock) -> None:
    """That shows a wrong clock even if the node's own is just as wrong."""
    async with serving(PostgresSettings(server.uri())) as client:
        before = time.time()
        await client.write("doc:1#viewer@user:ann")
    server.stop()
    clock.set(-_HOUR_S)
    server.start()
    async with serving(PostgresSettings(server.uri())) as client:
        await client.write("doc:1#viewer@user:ben")
    store = await PostgresStorage.open(PostgresSettings(server.uri()))
    try:
        update = await store.read_head(None, {})
    finally:
        await store.close()
    assert update.time < before <= update.head.last_write_time


# --- of a node ---


@pytest.mark.extended
async def test_while_a_nodes_clock_jumps_calls_keep_their_time_and_the_last_schema_written_counts(
    database: str, clock: SetClock, tmp_path: Path
) -> None:
    """Versions carry the time of their making, and yet it is their order that counts."""
    where = ("--database-engine=postgres", f"--database-uri={database}")
    with running_node(*where, home=tmp_path, environment=clock.environment) as addresses:
        async with grpc.aio.insecure_channel(addresses.grpc) as channel:
            client = Client(channel)
            await client.write_schema(SCHEMA)
            async with load_on(client, deadline_s=PATIENCE_S) as account:
                for ahead_s in (_HOUR_S, -_HOUR_S, 0):
                    await some_done(account, more=10)
                    clock.set(ahead_s)
                    await asyncio.sleep(0.2)
                await some_done(account, more=10)
            assert not account.failures
            account.ensure_clear()
            await ensure_kept(client, account)

            clock.set(_HOUR_S)
            first = await client.write_schema(_WITHOUT_VIEWERS)
            assert not await client.can(f"{account.kept[0]}#view@user:1")
            clock.set(-_HOUR_S)
            second = await client.write_schema(SCHEMA)
            assert second < first
            assert await client.can(f"{account.kept[0]}#view@user:1")
            listed = await client.call("Schema.List", pb.SchemaListRequest(tenant_id=TENANT, page_size=2))
            assert [schema.version for schema in listed.schemas] == [second, first]
            assert listed.head == second

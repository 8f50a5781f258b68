"""Whether a node is ready, asked as an orchestrator asks, while its database goes and comes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

import aiohttp
import pytest

from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.integration.postgres.serving import settings_of
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, migrate, postgres_server, replica_of

READY = (200, {"status": "SERVING"})
REPLICA_UNUSED = "the replica is not used, since it does not follow the writer"


class Operations:
    """Asks the listener for operations of one node."""

    def __init__(self, session: aiohttp.ClientSession, url: str) -> None:
        self._session = session
        self._url = url

    async def health(self, path: str) -> tuple[int, object]:
        async with self._session.get(self._url + path) as response:
            return response.status, await response.json()

    async def until(self, reason: str) -> None:
        """Return once the node is not ready for a reason; ready, if it is empty."""
        wanted = (503, {"status": "NOT_SERVING", "reason": reason}) if reason else READY

        async def stands() -> bool:
            try:
                return await self.health("/readyz") == wanted
            except aiohttp.ClientConnectionError:
                return False

        await eventually(stands)

    async def metric(self, name: str) -> float:
        async with self._session.get(f"{self._url}/metrics") as response:
            lines = (await response.text()).splitlines()
        return float(next(line for line in lines if line.startswith(f"{name} ")).split()[1])


@asynccontextmanager
async def operations_of(settings: NodeSettings) -> AsyncIterator[Operations]:
    """Those of a node that is starting, and runs until the context ends."""
    assert settings.operations
    stop = asyncio.Event()

    async def run() -> None:
        async with open_node(settings):
            await stop.wait()

    timeout = aiohttp.ClientTimeout(total=PATIENCE_S)
    async with aiohttp.ClientSession(timeout=timeout) as session, asyncio.TaskGroup() as group:
        group.create_task(run())
        try:
            yield Operations(session, f"http://127.0.0.1:{settings.operations.port}")
        finally:
            stop.set()


@pytest.mark.slow
async def test_a_node_is_live_but_not_ready_during_a_database_outage(server: PostgresServer) -> None:
    async with operations_of(settings_of(server)) as operations:
        await operations.until("")
        assert await operations.metric("ringward_ready") == 1
        await asyncio.to_thread(server.stop, "immediate")
        await operations.until("the store does not answer")
        assert await operations.metric("ringward_ready") == 0
        assert await operations.health("/livez") == (200, {"status": "ALIVE"})
        await asyncio.to_thread(server.start)
        await operations.until("")
        assert await operations.metric("ringward_ready") == 1


@pytest.mark.slow
async def test_a_node_says_that_its_replica_was_promoted_and_serves_on() -> None:
    with ExitStack() as stack:
        writer = stack.enter_context(postgres_server(wal_level="replica"))
        migrate(writer.uri())
        replica = stack.enter_context(replica_of(writer))
        async with operations_of(settings_of(writer, reader_uri=replica.uri())) as operations:
            await operations.until("")
            await asyncio.to_thread(replica.execute, "SELECT pg_promote()")

            async def warns() -> bool:
                return await operations.health("/readyz") == (200, {"status": "SERVING", "warning": REPLICA_UNUSED})

            await eventually(warns)
            assert await operations.metric('ringward_replica_reads_total{outcome="unrelated"}') >= 1


@pytest.mark.slow
async def test_a_node_that_waits_for_its_database_says_so_until_it_is_there(server: PostgresServer) -> None:
    await asyncio.to_thread(server.stop, "fast")
    async with operations_of(settings_of(server)) as operations:
        await operations.until("opening the store")
        assert await operations.health("/livez") == (200, {"status": "ALIVE"})
        await asyncio.to_thread(server.start)
        await operations.until("")


@pytest.mark.slow
async def test_a_read_only_database_is_named_as_such(server: PostgresServer) -> None:
    async with operations_of(settings_of(server)) as operations:
        await operations.until("")
        await asyncio.to_thread(server.execute, "ALTER SYSTEM SET default_transaction_read_only = on")
        await asyncio.to_thread(server.execute, "SELECT pg_reload_conf()")
        await operations.until("the store is read-only")
        assert await operations.metric('ringward_standing{standing="unreachable"}') == 1

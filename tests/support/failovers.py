"""A node on a PostgreSQL server that a test can replace by a lagging standby."""

import asyncio
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

from ringward_client import AsyncClient, Unavailable
from tests.support.eventually import eventually
from tests.support.postgres import migrate, postgres_server
from tests.support.restored_databases import STANDBY, PostgresDatabase
from tests.support.running_node import running_node


@pytest.fixture
def deployment(tmp_path):
    """The addresses ``grpc`` and ``rest``, and ``losing_writes``: a context that ends in such a failover."""

    @asynccontextmanager
    async def losing_writes():
        standby = await asyncio.to_thread(database.back_up, STANDBY)
        yield
        await asyncio.to_thread(database.restore, STANDBY, standby)
        await eventually(answers)

    async def answers():
        async with AsyncClient(node.grpc) as client:
            with suppress(Unavailable):
                return await client.current_token()
        return False

    with postgres_server(**dict(PostgresDatabase.SETTINGS)) as server:
        migrate(server.uri())
        database = PostgresDatabase(server, tmp_path)
        with running_node(*database.options, "--service-watch-heartbeat-interval=1s", home=tmp_path) as node:
            yield SimpleNamespace(**node._asdict(), losing_writes=losing_writes)

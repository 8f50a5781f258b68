"""A caller gets the first connection that is opened or brought back."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from ringward.storage.postgres.errors import SessionRefused
from ringward.storage.postgres.pool import idle_connections
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.database_proxy import database_proxy
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S


@asynccontextmanager
async def through_proxy(uri, *, acquire_timeout_s=NEVER_S):
    async with database_proxy(uri) as proxy:
        settings = PostgresSettings(proxy.uri, connect_timeout_s=NEVER_S, acquire_timeout_s=acquire_timeout_s)
        connections = IdleConnections(proxy.uri, settings)
        try:
            yield proxy, connections
        finally:
            await connections.close()


@pytest.fixture
def one_connection_only(database, databases):
    role = "user_of_" + database.rpartition("/")[2]
    databases.server.execute(f"CREATE ROLE {role} LOGIN CONNECTION LIMIT 1")
    return database.replace("postgres@", f"{role}@")


async def test_callers_that_give_up_share_one_slow_attempt_to_connect(database, monkeypatch):
    monkeypatch.setattr(idle_connections, "_ATTEMPTS_APART_S", NEVER_S)
    async with through_proxy(database) as (proxy, connections):
        proxy.connect_delay_s = 0.2
        while not connections.idle:
            taking = asyncio.create_task(connections.take())
            await asyncio.wait([taking], timeout=0.02)
            if not taking.cancel():
                connections.release(taking.result())
            await asyncio.wait([taking])
            assert proxy.sessions <= 1
        assert connections.taken == 0


@pytest.mark.slow
async def test_an_attempt_to_connect_that_hangs_is_followed_by_another(database, monkeypatch):
    monkeypatch.setattr(idle_connections, "_ATTEMPTS_APART_S", 0.2)
    async with through_proxy(database) as (proxy, connections):
        proxy.connect_delay_s = NEVER_S
        taking = asyncio.create_task(connections.take())
        await wait_until(lambda: proxy.sessions)
        proxy.connect_delay_s = 0
        connections.release(await taking)


@pytest.mark.slow
async def test_callers_share_the_open_connections_while_the_server_is_full(one_connection_only, monkeypatch):
    monkeypatch.setattr(idle_connections, "_ATTEMPTS_APART_S", NEVER_S)

    async def work():
        for _ in range(10):
            connection = await connections.take()
            await connection.execute("SELECT pg_sleep(0.01)")
            connections.release(connection)

    async with through_proxy(one_connection_only) as (proxy, connections):
        connections.release(await connections.take())
        await asyncio.gather(work(), work(), work())
        assert proxy.sessions <= 4


@pytest.mark.slow
async def test_the_wait_at_a_full_server_has_a_limit(one_connection_only, monkeypatch):
    monkeypatch.setattr(idle_connections, "_ATTEMPTS_APART_S", 0.05)
    async with through_proxy(one_connection_only, acquire_timeout_s=0.1) as (_, connections):
        held = await connections.take()
        with pytest.raises(SessionRefused, match="too many connections"):
            await connections.take()
        connections.release(held)

"""A proxy's refusal of a new connection is temporary, whatever its words, unless it names a fault of the address."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.model.errors import StorageFailed, Unavailable
from ringward.storage.postgres.admin.readiness import open_connection, wait_for_server
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.database_proxy import DatabaseProxy, database_proxy, fatal_error
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.postgres import Databases, postgres_server

DOWN = [
    ("XX000", "Couldn't connect to compute node"),  # Neon
    ("XX000", "(EDBHANDLEREXITED) DbHandler exited, reason: :shutdown"),  # Supavisor
    ("08006", "Failed to connect to database: {:error, :econnrefused}"),
    ("58000", "words that no proxy has used yet"),
    ("ZZ999", "a code that the driver does not know"),
]
FULL = [
    ("XX000", "Max client connections reached"),  # Supavisor
    ("08P01", "client connections exceeded (max_db_client_connections)"),  # pgbouncer
    ("08P01", "words that no pooler has used yet"),
    ("XX000", "words that no pooler has used yet"),
]
PERMANENT = [
    ("28P01", "words in another language", "refuses the user.*password"),
    ("XX000", "password authentication failed for user 'postgres'", "refuses the user.*password"),
    ("XX000", "Wrong password", "refuses the user.*password"),
    ("XX000", "Tenant or user not found", "refuses the user.*password"),
    ("XX000", "(ENOTFOUND) tenant/user postgres.abc not found", "refuses the user.*password"),
    ("3D000", "words in another language", "does not have the database"),
    ("XX000", 'database "shop" does not exist', "does not have the database"),
    ("XX000", "connection is insecure (try using `sslmode=require`)", "accepts only encrypted connections"),
    ("XX000", "SSL connection is required", "accepts only encrypted connections"),
    ("22023", "invalid value for parameter", "invalid value for parameter"),
    ("55P02", "cannot be changed without restarting", "cannot be changed without restarting"),
]


@pytest.fixture
async def proxy(databases: Databases) -> AsyncIterator[DatabaseProxy]:
    async with database_proxy(databases.server.uri()) as opened:
        yield opened


@asynccontextmanager
async def pool_at(uri: str) -> AsyncIterator[Pool]:
    settings = PostgresSettings(uri, connect_timeout_s=PATIENCE_S, acquire_timeout_s=NEVER_S)
    pool = await Pool.open(uri, place="PostgreSQL", settings=settings)
    try:
        yield pool
    finally:
        await pool.close()


@pytest.mark.parametrize(("sqlstate", "text"), DOWN)
async def test_an_outage_is_unavailable_until_it_ends(proxy: DatabaseProxy, sqlstate: str, text: str) -> None:
    async with pool_at(proxy.uri) as pool:
        running = asyncio.create_task(pool.fetch("SELECT pg_sleep(1)"))
        await wait_until(lambda: pool.counts.used)
        proxy.refusal = fatal_error(sqlstate, text)
        proxy.max_sessions = 0
        proxy.end_sessions()
        errors = await asyncio.gather(running, *(pool.fetch("SELECT 1") for _ in range(5)), return_exceptions=True)
        assert {type(error) for error in errors} == {Unavailable}
        assert not any(text in str(error) for error in errors), "clients read the message"

        proxy.max_sessions = 20
        assert await pool.fetch("SELECT 1")


async def test_the_cause_of_an_outage_is_logged_once(proxy: DatabaseProxy) -> None:
    async with pool_at(proxy.uri) as pool:
        proxy.refusal = fatal_error(*DOWN[0])
        proxy.max_sessions = 0
        proxy.end_sessions()
        with capture_logs() as lines:
            for _ in range(3):
                with pytest.raises(Unavailable):
                    await pool.fetch("SELECT 1")
    assert [line["reason"] for line in lines] == [DOWN[0][1]]


@pytest.mark.parametrize(("sqlstate", "text"), DOWN)
async def test_a_start_waits_for_the_end_of_an_outage(proxy: DatabaseProxy, sqlstate: str, text: str) -> None:
    settings = PostgresSettings(proxy.uri)
    proxy.refusal = fatal_error(sqlstate, text)
    proxy.max_sessions = 0
    with pytest.raises(Unavailable) as failure:
        await wait_for_server(settings, 0)
    assert text in str(failure.value)

    async def recover(_: float) -> None:
        proxy.max_sessions = 1

    await wait_for_server(settings, NEVER_S, recover)


@pytest.mark.parametrize(("sqlstate", "text", "advice"), PERMANENT)
async def test_a_fault_of_the_address_ends_a_start_at_once(
    proxy: DatabaseProxy, sqlstate: str, text: str, advice: str
) -> None:
    proxy.refusal = fatal_error(sqlstate, text)
    proxy.max_sessions = 0
    with pytest.raises(StorageFailed, match=advice):
        await wait_for_server(PostgresSettings(proxy.uri), 0)


@pytest.mark.parametrize(("sqlstate", "text"), FULL)
async def test_callers_share_the_connections_that_a_full_pooler_allows(
    proxy: DatabaseProxy, sqlstate: str, text: str
) -> None:
    proxy.refusal = fatal_error(sqlstate, text)
    proxy.max_sessions = 2
    async with pool_at(proxy.uri) as pool:
        answers = await asyncio.gather(*(pool.fetch("SELECT 1, pg_sleep(0.01)") for _ in range(20)))
        assert [rows[0][0] for rows in answers] == [1] * 20
        assert proxy.sessions > 2


def _then(proxy: DatabaseProxy, port: int) -> PostgresSettings:
    """Settings whose first host is the proxy."""
    first = f":{urlsplit(proxy.uri).port}"
    return PostgresSettings(proxy.uri.replace(f"{first}/", f"{first},127.0.0.1:{port}/"))


@pytest.mark.parametrize(("sqlstate", "text"), DOWN)
async def test_the_last_writer_is_passed_over_if_its_proxy_has_lost_it(
    proxy: DatabaseProxy, databases: Databases, sqlstate: str, text: str
) -> None:
    settings = _then(proxy, databases.server.port)
    await (await open_connection(settings)).close()
    proxy.refusal = fatal_error(sqlstate, text)
    proxy.max_sessions = 0
    connection = await open_connection(settings)
    assert connection.socket.getpeername()[1] == databases.server.port
    await connection.close()


@pytest.mark.slow
async def test_a_read_only_host_does_not_replace_a_pooler_that_may_be_full(proxy: DatabaseProxy) -> None:
    proxy.max_sessions = 0
    with postgres_server(default_transaction_read_only="on") as read_only:
        for sqlstate, text in (FULL[0], FULL[1], FULL[3]):
            proxy.refusal = fatal_error(sqlstate, text)
            with pytest.raises(Unavailable):
                await open_connection(_then(proxy, read_only.port))


async def test_the_refusal_of_an_unencrypted_retry_does_not_hide_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    async def connect_with_sslmode_prefer(*_: object, **__: object) -> None:
        outage = asyncpg.PostgresError.new({"S": "ERROR", "C": "XX000", "M": DOWN[0][1]})
        raise asyncpg.PostgresError.new({"S": "ERROR", "C": "28000", "M": "connection is insecure"}) from outage

    monkeypatch.setattr(asyncpg, "connect", connect_with_sslmode_prefer)
    with pytest.raises(Unavailable, match="compute node"):
        await open_connection(PostgresSettings("postgresql://me@127.0.0.1:1/d"))

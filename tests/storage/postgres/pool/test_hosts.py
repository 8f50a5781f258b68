"""Connecting through a URI with several hosts, or a name with several addresses."""

import asyncio
import socket
from contextlib import contextmanager

import asyncpg
import pytest

from ringward.model.errors import Misconfigured
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.postgres import postgres_server, replica_of
from tests.support.proxy import Proxy
from tests.support.server_name import ServerName, resolve_name, silent_port

pytestmark = pytest.mark.slow

TIMEOUT_S = 2.0


@pytest.fixture(scope="module")
def primary():
    with postgres_server() as server:
        yield server


@pytest.fixture(scope="module")
def standby(primary):
    with replica_of(primary) as server:
        yield server


def uri_of(*ports, options=""):
    return f"postgres://postgres@{','.join(f'127.0.0.1:{port}' for port in ports)}/postgres?{options}"


async def reached(uri, *, timeout_s=NEVER_S, is_reader=False):
    """Return the port of the server that a new pool connects to."""
    connections = IdleConnections(uri, PostgresSettings(uri, connect_timeout_s=timeout_s), may_be_standby=is_reader)
    try:
        connection = await asyncio.wait_for(connections.take(), PATIENCE_S)
        port = await connection.fetchval("SELECT inet_server_port()")
        connections.release(connection)
        return port
    finally:
        await connections.close()


@pytest.mark.parametrize("is_reader", [False, True])
async def test_silent_hosts_are_passed_over_and_then_tried_last(primary, is_reader):
    with silent_port() as first, silent_port() as second:
        uri = uri_of(first, second, primary.port, options="target_session_attrs=read-write")
        assert await reached(uri, timeout_s=TIMEOUT_S, is_reader=is_reader) == primary.port
        assert await reached(uri, is_reader=is_reader) == primary.port


async def test_a_silent_address_is_passed_over_also_to_cancel_a_statement(primary, monkeypatch):
    resolve_name(monkeypatch, "database.test", ["127.0.0.2", "127.0.0.1"])
    uri = f"postgres://postgres@database.test:{primary.port}/postgres"
    with silent_port("127.0.0.2", primary.port):
        connections = IdleConnections(uri, PostgresSettings(uri, connect_timeout_s=TIMEOUT_S))
        connection = await connections.take()
        with pytest.raises(TimeoutError):
            await connection.execute(f"SELECT pg_sleep({NEVER_S})", timeout=0.5)
        assert await connection.fetchval("SELECT 1", timeout=PATIENCE_S) == 1
        connections.release(connection)
        await connections.close()


async def test_a_name_that_does_not_resolve_is_passed_over(primary, monkeypatch):
    resolve_name(monkeypatch, "gone.test", [])
    assert await reached(f"postgres://postgres@gone.test,127.0.0.1:{primary.port}/postgres") == primary.port


@pytest.mark.parametrize("options", ["", "target_session_attrs=read-write", "target_session_attrs=primary"])
async def test_the_last_writer_comes_first_but_only_while_it_is_the_writer(primary, standby, options):
    a, b = ServerName(standby.port), ServerName(primary.port)
    async with a.listening(), b.listening():
        uri = uri_of(a.port, b.port, options=options)
        assert await reached(uri) == primary.port
        with silent_port() as a.server_port:
            assert await reached(uri) == primary.port
        a.server_port, b.server_port = primary.port, standby.port
        assert await reached(uri) == primary.port


async def test_without_a_writer_a_standby_is_taken_unless_the_uri_forbids_it(standby):
    with closed_port() as down:
        assert await reached(uri_of(standby.port, down)) == standby.port
        with pytest.raises(asyncpg.TargetServerAttributeNotMatched):
            await reached(uri_of(down, standby.port, options="target_session_attrs=read-write"))


async def test_a_reader_returns_to_its_first_host(primary, standby):
    with closed_port() as down:
        first = ServerName(down)
        async with first.listening():
            uri = uri_of(first.port, primary.port)
            assert await reached(uri, is_reader=True) == primary.port
            first.server_port = standby.port
            assert await reached(uri, is_reader=True) == standby.port


async def test_a_reader_can_prefer_a_standby(primary, standby):
    options = "target_session_attrs=prefer-standby"
    assert await reached(uri_of(primary.port, standby.port, options=options), is_reader=True) == standby.port
    with closed_port() as down:
        assert await reached(uri_of(primary.port, down, options=options), is_reader=True) == primary.port


async def test_a_slow_host_wins_over_a_later_one_whose_connection_is_closed(primary, standby):
    watching = await asyncpg.connect(standby.uri())
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'ringward'"
    await eventually(lambda: watching.fetchval(f"SELECT ({sessions}) = 0"))
    async with Proxy(f"127.0.0.1:{primary.port}").running() as slow:
        slow.passes.clear()
        reaching = asyncio.create_task(reached(uri_of(slow.port, standby.port), is_reader=True))
        await eventually(lambda: watching.fetchval(sessions))
        slow.passes.set()
        assert await reaching == primary.port
        await eventually(lambda: watching.fetchval(f"SELECT ({sessions}) = 0"))
    await watching.close()


async def test_ports_that_do_not_match_the_hosts_are_refused():
    with pytest.raises(Misconfigured, match="2 port numbers to 3 hosts"):
        await reached("postgres:///postgres?host=127.0.0.1,127.0.0.1,127.0.0.1&port=1,2")


@contextmanager
def closed_port():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()[1]

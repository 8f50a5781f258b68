"""Connecting through a URI with several hosts, or a name with several addresses."""

import asyncio
import socket
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

import asyncpg
import pytest

from ringward.model.errors import Misconfigured
from ringward.storage.postgres.errors import SessionRefused
from ringward.storage.postgres.pool.connection import keepalive_settings
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.pool.sessions import POOLED, Opener
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.eventually import eventually
from tests.support.extended import if_extended
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import postgres_server, replica_of, switch_over
from tests.support.proxy import Proxy
from tests.support.server_name import ServerName, resolve_name, silent_port

pytestmark = pytest.mark.slow

TIMEOUT_S = 2.0


@pytest.fixture(scope="module")
def servers():
    with postgres_server() as primary, replica_of(primary) as standby:
        yield primary, standby


@pytest.fixture(params=["direct", *if_extended("pgbouncer")])
def through(request):
    return pooled if request.param == "pgbouncer" else nullcontext


@pytest.fixture
def primary(servers, through):
    with through(servers[0]) as server:
        yield server


@pytest.fixture
def standby(servers, through):
    with through(servers[1]) as server:
        yield server


def uri_of(*ports, options=""):
    return f"postgres://postgres@{','.join(f'127.0.0.1:{port}' for port in ports)}/postgres?{options}"


async def reached(uri, *, timeout_s=NEVER_S, is_reader=False):
    """Return the folder of the server that a new pool connects to."""
    settings = PostgresSettings(uri, connect_timeout_s=timeout_s, statement_timeout_s=NEVER_S)
    connections = IdleConnections(uri, settings, may_be_standby=is_reader)
    try:
        connection = await asyncio.wait_for(connections.take(), PATIENCE_S)
        data = await connection.fetchval("SHOW data_directory")
        connections.release(connection)
        return Path(data).parent
    finally:
        await connections.close()


@pytest.mark.parametrize("is_reader", [False, True])
async def test_silent_hosts_are_passed_over_and_then_tried_last(primary, is_reader):
    with silent_port() as first, silent_port() as second:
        uri = uri_of(first, second, primary.port, options="target_session_attrs=read-write")
        assert await reached(uri, timeout_s=TIMEOUT_S, is_reader=is_reader) == primary.folder
        assert await reached(uri, is_reader=is_reader) == primary.folder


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
    assert await reached(f"postgres://postgres@gone.test,127.0.0.1:{primary.port}/postgres") == primary.folder


@pytest.mark.parametrize("options", ["", "target_session_attrs=read-write", "target_session_attrs=primary"])
async def test_the_last_writer_comes_first_but_only_while_it_is_the_writer(primary, standby, options):
    a, b = ServerName(standby.port), ServerName(primary.port)
    async with a.listening(), b.listening():
        uri = uri_of(a.port, b.port, options=options)
        assert await reached(uri) == primary.folder
        with silent_port() as a.server_port:
            assert await reached(uri) == primary.folder
        a.server_port, b.server_port = primary.port, standby.port
        assert await reached(uri) == primary.folder


async def test_without_a_writer_a_standby_is_taken_unless_the_uri_forbids_it(standby):
    with closed_port() as down:
        assert await reached(uri_of(standby.port, down)) == standby.folder
        with pytest.raises(asyncpg.TargetServerAttributeNotMatched):
            await reached(uri_of(down, standby.port, options="target_session_attrs=read-write"))


async def test_a_reader_returns_to_its_first_host(primary, standby):
    with closed_port() as down:
        first = ServerName(down)
        async with first.listening():
            uri = uri_of(first.port, primary.port)
            assert await reached(uri, is_reader=True) == primary.folder
            first.server_port = standby.port
            assert await reached(uri, is_reader=True) == standby.folder


async def test_a_reader_can_prefer_a_standby(primary, standby):
    options = "target_session_attrs=prefer-standby"
    assert await reached(uri_of(primary.port, standby.port, options=options), is_reader=True) == standby.folder
    with closed_port() as down:
        assert await reached(uri_of(primary.port, down, options=options), is_reader=True) == primary.folder


async def test_a_slow_host_wins_over_a_later_one_whose_connection_is_closed(servers):
    primary, standby = servers
    watching = await asyncpg.connect(standby.uri())
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'ringward'"
    await eventually(lambda: watching.fetchval(f"SELECT ({sessions}) = 0"))
    async with Proxy(f"127.0.0.1:{primary.port}").running() as slow:
        slow.passes.clear()
        reaching = asyncio.create_task(reached(uri_of(slow.port, standby.port), is_reader=True))
        await eventually(lambda: watching.fetchval(sessions))
        slow.passes.set()
        assert await reaching == primary.folder
        await eventually(lambda: watching.fetchval(f"SELECT ({sessions}) = 0"))
    await watching.close()


@pytest.mark.parametrize(
    ("wanted", "is_accepted"),
    [("any", True), ("primary", True), ("read-only", True), ("read-write", False), ("standby", False)],
)
async def test_a_read_only_primary_is_neither_a_writer_nor_a_standby(primary, wanted, is_accepted):
    primary.execute("ALTER DATABASE template1 SET default_transaction_read_only = on")
    with nullcontext() if is_accepted else pytest.raises(asyncpg.TargetServerAttributeNotMatched):
        await reached(f"{primary.uri('template1')}?target_session_attrs={wanted}")


@pytest.mark.extended
@pytest.mark.parametrize("options", ["", "target_session_attrs=read-write"])
async def test_what_poolers_report_from_before_a_switchover_is_ignored(options):
    with postgres_server() as old, replica_of(old) as new, pooled(old) as a, pooled(new) as b:
        uri = uri_of(b.port, a.port, options=options)
        assert await reached(uri) == old.folder
        switch_over(old, new)
        assert await reached(uri) == new.folder


@pytest.mark.extended
async def test_a_silent_server_behind_its_pooler_is_passed_over(servers):
    primary, standby = servers
    with pooled(standby) as pooler:
        pooler.execute("SELECT")  # from now on it accepts logins without the server
        with standby.frozen():
            assert await reached(uri_of(pooler.port, primary.port), timeout_s=TIMEOUT_S) == primary.folder


@pytest.mark.extended
async def test_a_stopped_server_behind_its_pooler_is_passed_over(servers):
    primary, _ = servers
    with closed_port() as down, pooled(replace(primary, port=down), more="client_login_timeout = 1") as pooler:
        assert await reached(uri_of(pooler.port, primary.port)) == primary.folder


@pytest.mark.extended
async def test_a_full_pooler_is_passed_over_for_a_writer_unless_it_leads_to_the_last_one(servers):
    primary, standby = servers
    with postgres_server() as other, pooled(other, more="max_client_conn = 1") as pooler:
        client = await asyncpg.connect(pooler.uri())
        assert await reached(uri_of(pooler.port, primary.port)) == primary.folder
        with pytest.raises(SessionRefused, match="max_client_conn"):
            await reached(uri_of(pooler.port, standby.port))

        name = ServerName(other.port)
        async with name.listening():
            uri = uri_of(name.port, primary.port)
            assert await reached(uri) == other.folder
            name.server_port = pooler.port
            with pytest.raises(SessionRefused, match="max_client_conn"):
                await reached(uri)
        await client.close()


@pytest.mark.extended
async def test_a_busy_pooler_is_waited_for_if_no_other_host_answers(servers):
    primary, _ = servers
    with pooled(primary, connections=1) as pooler, closed_port() as down:
        other = await asyncpg.connect(pooler.uri())
        await other.execute("BEGIN")
        folder, _ = await asyncio.gather(
            reached(uri_of(pooler.port, down), timeout_s=TIMEOUT_S),
            other.execute(f"SELECT pg_sleep({TIMEOUT_S + 1}); COMMIT"),
        )
        await other.close()
        assert folder == primary.folder


@pytest.mark.extended
async def test_a_pooler_is_detected_although_another_host_has_none(servers):
    primary, standby = servers
    ignored = ",".join([*POOLED.preferred, *POOLED.required, *keepalive_settings(1)])
    with pooled(primary, ignored=ignored) as pooler:
        uri = uri_of(standby.port, pooler.port)
        connection = await Opener(uri, PostgresSettings(uri), POOLED).open()
        await connection.close()
        assert not connection.is_direct


async def test_unknown_target_session_attrs_are_refused():
    with closed_port() as down, pytest.raises(Misconfigured, match=r"target_session_attrs is expected .* got 'writer'"):
        await reached(uri_of(down, options="target_session_attrs=writer"))


async def test_ports_that_do_not_match_the_hosts_are_refused():
    with pytest.raises(Misconfigured, match="2 port numbers to 3 hosts"):
        await reached("postgres:///postgres?host=127.0.0.1,127.0.0.1,127.0.0.1&port=1,2")


@contextmanager
def closed_port():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()[1]

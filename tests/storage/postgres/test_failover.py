"""A primary and its standby change places while the name of the database still leads to the old one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress

import asyncpg
import pytest

from ringward.model.errors import AuthzError, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read import commit_notifier
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.eventually import eventually, wait_until
from tests.support.postgres import (
    HOLD_COMMITS,
    PostgresServer,
    change_places,
    migrate,
    postgres_server,
    replica_of,
    switch_over,
)
from tests.support.server_name import ServerName
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

_ANN = "doc:1#viewer@user:ann"
_BOB = "doc:1#viewer@user:bob"


@pytest.fixture
def primary() -> Iterator[PostgresServer]:
    with postgres_server(synchronous_commit="on") as server:
        migrate(server.uri())
        yield server


@pytest.fixture
def standby(primary: PostgresServer) -> Iterator[PostgresServer]:
    with replica_of(primary) as server:
        yield server


@pytest.fixture
async def name(primary: PostgresServer) -> AsyncIterator[ServerName]:
    made = ServerName(primary.port)
    async with made.listening():
        yield made


async def _succeeds(store: PostgresStorage) -> bool:
    try:
        await write_to(store, "t1", [Changeset(tuples(_BOB))])
    except AuthzError:
        return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize("tells", [True, False])
async def test_a_connection_to_a_standby_is_known_to_be_read_only(
    standby: PostgresServer, monkeypatch: pytest.MonkeyPatch, tells: bool
) -> None:
    """From version 14 on a server tells it by itself."""
    if not tells:
        monkeypatch.setattr(PooledConnection, "get_settings", lambda _: None)
    connections = IdleConnections(standby.uri(), PostgresSettings(standby.uri()))
    connection = await connections.take()
    assert connection.is_read_only
    connections.release(connection)
    await connections.close()


@pytest.mark.slow
async def test_a_store_leaves_the_demoted_server_as_soon_as_the_name_leads_elsewhere(
    primary: PostgresServer, standby: PostgresServer, name: ServerName
) -> None:
    store = await PostgresStorage.open(PostgresSettings(_uri_of(name)))
    written = await write_to(store, "t1", [Changeset(tuples(_ANN))])
    await asyncio.to_thread(change_places, primary, standby)
    async with asyncio.TaskGroup() as group:  # these open connections to the old primary, which is a standby now
        reads = [group.create_task(tuples_at(store, written)) for _ in range(8)]
    assert [read.result() for read in reads] == [[_ANN]] * 8
    with pytest.raises(Unavailable, match="read-only"):
        await write_to(store, "t1", [])
    with pytest.raises(Unavailable, match="is a standby"):
        await store.head("t1")

    name.server_port = standby.port
    await eventually(lambda: _succeeds(store))
    for _ in range(20):
        assert await tuples_at(store, await head_of(store)) == [_ANN, _BOB]
    await store.close()


@pytest.mark.slow
async def test_a_write_that_a_failover_interrupts_is_applied_once_on_the_new_server(
    primary: PostgresServer, standby: PostgresServer, name: ServerName
) -> None:
    raw = await asyncpg.connect(primary.uri())
    await raw.execute(HOLD_COMMITS)

    async def it_commits() -> bool:
        return bool(await raw.fetchval("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'"))

    store = await PostgresStorage.open(PostgresSettings(_uri_of(name)))
    writing = asyncio.create_task(write_to(store, "t1", [Changeset(tuples(_ANN))]))
    await eventually(it_commits)
    await asyncio.to_thread(primary.stop, "immediate")
    await asyncio.to_thread(standby.execute, "SELECT pg_promote()")
    name.server_port = standby.port
    written = await writing
    assert await tuples_at(store, written) == [_ANN]
    assert len(await store.feed.commits_since("t1", Snapshot(1, 1), 10)) == 1
    await store.close()
    raw.terminate()
    await asyncio.to_thread(primary.start)  # the fixture stops it


@pytest.fixture
async def read_only(database: str) -> AsyncIterator[asyncpg.Connection]:
    """A connection of the test's own to a database that is read-only for those who connect from now on."""
    connection = await asyncpg.connect(database)
    await connection.execute(f"ALTER DATABASE {_name_of(database)} SET default_transaction_read_only = on")
    yield connection
    await connection.close()


@pytest.mark.usefixtures("read_only")
async def test_a_database_that_stays_read_only_is_read_by_the_same_connections(database: str) -> None:
    pool = await Pool.open(database, place="PostgreSQL", settings=PostgresSettings(database))
    for _ in range(200):
        await pool.fetch("SELECT 1")
    assert pool.counts.opened < 20
    await pool.close()


async def test_a_refused_write_detects_an_unreported_read_only_connection(
    database: str, read_only: asyncpg.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PooledConnection, "get_settings", lambda _: None)
    pool = await Pool.open(database, place="PostgreSQL", settings=PostgresSettings(database))

    async def writes() -> bool:
        try:
            async with pool.transaction() as connection:
                await connection.execute("DELETE FROM ringward.tenants")
        except Unavailable:
            return False
        return True

    assert not await writes()
    await read_only.execute(f"ALTER DATABASE {_name_of(database)} RESET ALL")
    await eventually(writes)
    await pool.close()


@pytest.mark.slow
@pytest.mark.parametrize("is_reported", [True, False])
async def test_heads_are_refused_by_a_read_only_primary_until_the_name_moves(
    primary: PostgresServer,
    standby: PostgresServer,
    name: ServerName,
    monkeypatch: pytest.MonkeyPatch,
    is_reported: bool,
) -> None:
    """Poolers and servers before version 14 don't report the setting."""
    if not is_reported:
        monkeypatch.setattr(PooledConnection, "get_settings", lambda _: None)
    store = await PostgresStorage.open(PostgresSettings(_uri_of(name)))
    head = (await store.read_head(None, {})).head
    await asyncio.to_thread(switch_over, primary, standby)
    with pytest.raises(Unavailable, match="read-only"):
        await store.read_head(head, {})
    with pytest.raises(Unavailable, match="read-only"):
        await store.head("t1")

    async def reads_the_new_primary() -> bool:
        try:
            return (await store.read_head(head, {})).head.timeline != head.timeline
        except Unavailable:
            return False

    name.server_port = standby.port
    await eventually(reads_the_new_primary)
    await store.close()


@pytest.mark.slow
async def test_old_primary_is_not_read_at_a_snapshot_of_the_new_one(
    primary: PostgresServer, standby: PostgresServer, name: ServerName
) -> None:
    """The old primary gives the same transaction ids to other work, so its view covers that snapshot."""
    store = await PostgresStorage.open(PostgresSettings(_uri_of(name)))
    connections = store._pools.writer._connections
    await store.head("t1")
    await asyncio.to_thread(switch_over, primary, standby)
    primary.execute("DO $$ BEGIN FOR _ IN 1..100 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")
    other = await PostgresStorage.open(PostgresSettings(standby.uri()))
    await write_to(other, "t1", [Changeset(tuples(_ANN))])
    await other.close()
    busy = await connections.take()
    name.server_port = standby.port
    snapshot = await head_of(store)
    connections.release(busy)
    assert await tuples_at(store, snapshot) == [_ANN]

    name.server_port = primary.port  # as from a name server that lags
    connections.drop_idle()
    with pytest.raises(Unavailable, match="former primary"):
        await tuples_at(store, snapshot)
    await store.close()


@pytest.mark.extended
async def test_the_connection_for_notifications_follows_a_switchover(primary, standby, name, monkeypatch):
    monkeypatch.setattr(commit_notifier, "_HEARTBEAT_S", 0.5)
    add_listener, ports = PooledConnection.add_listener, []

    async def recorded(connection, *arguments):
        await add_listener(connection, *arguments)
        ports.append(await connection.fetchval("SELECT inet_server_port()"))

    async def watch():
        while True:
            with suppress(Unavailable):
                await store.feed.wait_for_commit("t1", await head_of(store))

    monkeypatch.setattr(PooledConnection, "add_listener", recorded)
    store = await PostgresStorage.open(PostgresSettings(_uri_of(name)))
    watching = asyncio.create_task(watch())
    await wait_until(lambda: primary.port in ports)
    await asyncio.to_thread(switch_over, primary, standby)
    name.server_port = standby.port
    await wait_until(lambda: standby.port in ports)
    watching.cancel()
    await store.close()


def _uri_of(name: ServerName) -> str:
    return f"postgresql://postgres@127.0.0.1:{name.port}/postgres"


def _name_of(uri: str) -> str:
    return uri.rpartition("/")[2]

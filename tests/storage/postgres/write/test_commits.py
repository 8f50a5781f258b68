"""Commits that wait for a synchronous standby that is away: never cancelled, and never reported as done."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import LimitExceeded, OutcomeUnknown, Unavailable
from ringward.storage.base import Bundle, Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import TupleFilter
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, migrate, postgres_server
from tests.support.store_examples import tuples
from tests.support.writes import delete_from, write_to

_GRANT = [Changeset(tuples("doc:1#viewer@user:1"))]
_WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with postgres_server(synchronous_commit="on") as running:
        migrate(running.uri())
        yield running


async def a_commit_waits(server: PostgresServer, raw: asyncpg.Connection) -> bool:
    """Try a commit, and end its wait for the standby if it has one."""
    probe = await asyncpg.connect(server.uri())
    committing = asyncio.create_task(probe.execute("SELECT pg_logical_emit_message(true, '', '')"))
    has_waited = False
    while not has_waited and not committing.done():
        has_waited = await raw.fetchval(
            f"SELECT pg_cancel_backend(pid) {_WAITING} AND pid = $1", probe.get_server_pid()
        )
    await committing
    await probe.close()
    return bool(has_waited)


@asynccontextmanager
async def standby_away(server: PostgresServer, raw: asyncpg.Connection) -> AsyncIterator[None]:
    """While the context lasts commits wait for a standby that is not there."""
    await raw.execute("ALTER SYSTEM SET synchronous_standby_names = 'away'")
    await raw.execute("SELECT pg_reload_conf()")
    try:
        await eventually(partial(a_commit_waits, server, raw))
        yield
    finally:
        await raw.execute("ALTER SYSTEM RESET synchronous_standby_names")
        await raw.execute("SELECT pg_reload_conf()")


@pytest.fixture
async def raw(server: PostgresServer) -> AsyncIterator[asyncpg.Connection]:
    """A connection of the test's own."""
    opened = await asyncpg.connect(server.uri())
    yield opened
    await opened.close()


@pytest.fixture
async def store(server: PostgresServer, raw: asyncpg.Connection) -> AsyncIterator[PostgresStorage]:
    """A store of six connections that waits two seconds for a commit, over empty tables."""
    await raw.execute("TRUNCATE ringward.tuples, ringward.transactions, ringward.tenants, ringward.schemas")
    await raw.execute("INSERT INTO ringward.tenants (id, name) VALUES ('t1', '')")
    settings = PostgresSettings(server.uri(), max_connections=6, statement_timeout_s=2.0, acquire_timeout_s=0.3)
    opened = await PostgresStorage.open(settings)
    await write_to(opened, "t1", [])  # from now on, writes are lone calls
    yield opened
    await opened.close()


async def commits_wait(raw: asyncpg.Connection, count: int) -> None:
    """Return once so many commits wait for the standby."""

    async def they_do() -> bool:
        return bool(await raw.fetchval(f"SELECT count(*) {_WAITING}") == count)

    await eventually(they_do)


async def stored(raw: asyncpg.Connection) -> list[str]:
    return [row[0] for row in await raw.fetch("SELECT entity_id FROM ringward.tuples ORDER BY id")]


_WRITES: dict[str, Callable[[PostgresStorage], Awaitable[object]]] = {
    "data": lambda store: write_to(store, "t1", _GRANT),
    "a deletion by filter": lambda store: delete_from(store, "t1", TupleFilter()),
    "a schema": lambda store: store.schemas.write("t1", "entity user {}"),
    "a new tenant": lambda store: store.tenants.create("t2", ""),
    "a tenant's deletion": lambda store: store.tenants.delete("t1"),
    "bundles": lambda store: store.bundles.write("t1", [Bundle("b", (), ())]),
    "a bundle's deletion": lambda store: store.bundles.delete("t1", "b"),
    "garbage collection": lambda store: store.collect_garbage(0.0),
}
_KINDS = list(_WRITES)


@pytest.mark.slow
@pytest.mark.parametrize("kind", _KINDS)  # each waits two seconds
async def test_a_commit_that_is_not_acknowledged_in_time_is_neither_cancelled_nor_called_a_success(
    server: PostgresServer, store: PostgresStorage, raw: asyncpg.Connection, kind: str
) -> None:
    await store.bundles.write("t1", [Bundle("b", (), ())])
    async with standby_away(server, raw):
        with pytest.raises(OutcomeUnknown, match="may or may not"):
            await _WRITES[kind](store)
        await commits_wait(raw, 1)
    await commits_wait(raw, 0)


@pytest.mark.slow
async def test_unacknowledged_commit_is_invisible_until_replicated(
    server: PostgresServer, store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    async with standby_away(server, raw):
        with pytest.raises(OutcomeUnknown):
            await write_to(store, "t1", _GRANT)
        assert await stored(raw) == []
    await commits_wait(raw, 0)
    assert await stored(raw) == ["1"]
    await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:1"))])


@pytest.mark.slow
@pytest.mark.parametrize("way", ["cancel", "terminate"])
async def test_a_commit_whose_wait_an_administrator_ends_is_no_success(
    server: PostgresServer, raw: asyncpg.Connection, way: str
) -> None:
    """The server answers a cancelled wait with a warning and a successful COMMIT."""
    patient = await PostgresStorage.open(PostgresSettings(server.uri(), statement_timeout_s=5.0))
    await write_to(patient, "t1", [])
    async with standby_away(server, raw):
        writing = asyncio.create_task(write_to(patient, "t1", _GRANT))
        await commits_wait(raw, 1)
        await raw.execute(f"SELECT pg_{way}_backend(pid) {_WAITING}")
        async with asyncio.timeout(PATIENCE_S):
            with pytest.raises(OutcomeUnknown, match="may or may not"):
                await writing
    await patient.close()


async def test_cancelled_caller_does_not_cancel_the_commit(
    server: PostgresServer, store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    async with standby_away(server, raw):
        writing = asyncio.create_task(write_to(store, "t1", _GRANT))
        await commits_wait(raw, 1)
        writing.cancel()
        await asyncio.wait([writing])
        assert writing.cancelled()
        assert await stored(raw) == []
        await commits_wait(raw, 1)


@pytest.mark.slow
async def test_while_commits_wait_heads_are_read_and_further_writes_end_before_they_begin(
    server: PostgresServer, store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    """Else each write would leave a connection behind that waits, until the server has none left."""
    async with standby_away(server, raw):
        async with asyncio.TaskGroup() as group:
            writes = [
                group.create_task(_outcome(write_to(store, f"t{number}", _GRANT)))  # of tenants that share no lock
                for number in range(12)
            ]
        outcomes = [type(write.result()) for write in writes]
        assert outcomes.count(OutcomeUnknown) == 3
        assert outcomes.count(Unavailable) == 9
        await commits_wait(raw, 3)
        await store.head("t1")
    await commits_wait(raw, 0)

    async def writes_go_on() -> bool:
        return not isinstance(await _outcome(write_to(store, "t1", _GRANT)), Exception)

    await eventually(writes_go_on)


@pytest.mark.slow
async def test_closing_a_store_does_not_wait_for_the_standby(server: PostgresServer, raw: asyncpg.Connection) -> None:
    store = await PostgresStorage.open(PostgresSettings(server.uri(), statement_timeout_s=2.0))
    async with standby_away(server, raw):
        with pytest.raises(OutcomeUnknown):
            await write_to(store, "t1", _GRANT)
        async with asyncio.timeout(PATIENCE_S):
            await store.close()
        await commits_wait(raw, 1)


async def _outcome(call: Awaitable[object]) -> object:
    try:
        return await call
    except (LimitExceeded, OutcomeUnknown, Unavailable) as error:
        return error


@pytest.mark.extended
async def test_a_change_of_the_lease_waits_for_the_standby(server, store, raw):
    async with standby_away(server, raw):
        with pytest.raises(OutcomeUnknown):
            await store.lease.begin_change(0)
    await commits_wait(raw, 0)

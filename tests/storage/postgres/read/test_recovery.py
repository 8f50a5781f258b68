"""Heads stay exact when the server recovers from the crash of a backend, and gives transaction ids again."""

from contextlib import AsyncExitStack

import asyncpg
import pytest

from ringward.model.backoff import Backoff
from ringward.model.errors import StorageFailed
from ringward.storage.base import Changeset
from ringward.storage.postgres.position import POSITION, POSITION_BY_SESSION
from ringward.storage.postgres.read import heads
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.extended import if_extended
from tests.support.pgbouncer import pooled
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, write
from tests.support.postgres import crash_backend, migrate, postgres_server
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

_NEXT_ID = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint"


@pytest.fixture
async def stack():
    async with AsyncExitStack() as stack:
        yield stack


async def opened(stack, uri):
    store = await PostgresStorage.open(PostgresSettings(uri))
    stack.push_async_callback(store.close)
    return store


async def next_id(server, *, at_least=0):
    """Return the id that the server gives next, after using up those below a given one."""
    admin = await asyncpg.connect(server.uri())
    try:
        while (found := await admin.fetchval(_NEXT_ID)) < at_least:
            await admin.execute("SELECT pg_current_xact_id()")
        return found
    finally:
        await admin.close()


async def revoke_by_data(store):
    await write_to(store, "t1", [Changeset(tuples_deleted=tuples(GRANT))])


async def revoke_by_schema(store):
    await store.schemas.write("t1", SCHEMA.replace("view = viewer", "view = viewer not viewer"))


@pytest.mark.slow
@pytest.mark.parametrize("revoke", [revoke_by_data, revoke_by_schema])
@pytest.mark.parametrize("access", ["plain role", "hidden recovery", *if_extended("pooler")])
async def test_a_revocation_with_a_reused_id_is_seen_at_an_equal_position(stack, access, revoke):
    server = stack.enter_context(postgres_server(synchronous_commit="on"))
    server.execute("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app")
    if access == "hidden recovery":
        server.execute("REVOKE EXECUTE ON FUNCTION pg_last_wal_replay_lsn FROM PUBLIC")
    uri = server.uri().replace("postgres@", "app@")
    migrate(uri)
    store = await opened(stack, stack.enter_context(pooled(server)).uri() if access == "pooler" else uri)
    node, seen = Pipeline(store), []
    await store.schemas.write("t1", SCHEMA)
    await write(store, GRANT, MEMBERSHIP)
    await node.load()
    token = await head_of(store)

    async def check():
        seen.append(await next_id(server))
        for _ in range(5):  # until the node reads only the position
            assert await node.can("ann") == [True]

    await crash_backend(server, meanwhile=check)
    other = await opened(stack, uri)
    await revoke(other)
    await other.close()  # it sends no further notification
    assert await next_id(server) < seen[0]
    await next_id(server, at_least=seen[0])
    assert await node.can("ann") == [False]
    assert GRANT in await tuples_at(store, token)


async def test_a_passing_failure_does_not_make_head_reads_slower_for_good(store, monkeypatch):
    fetch, statements = store._pools.writer.fetch, []

    async def failing_once(statement, *arguments):
        statements.append(statement)
        if len(statements) == 1:
            raise StorageFailed("could not read block 7")
        return await fetch(statement, *arguments)

    monkeypatch.setattr(heads, "_POSITION_BACKOFF", Backoff(0.0))
    monkeypatch.setattr(store._pools.writer, "fetch", failing_once)
    await head_of(store)
    assert POSITION_BY_SESSION in statements[1]
    await head_of(store)
    assert POSITION in statements[-1]


@pytest.mark.slow
async def test_writes_that_a_crash_has_lost_are_forgotten(stack):
    server = stack.enter_context(postgres_server(synchronous_commit="off"))
    migrate(server.uri())
    store = await opened(stack, server.uri())
    node, seen = Pipeline(store), []
    await store.schemas.write("t1", SCHEMA)
    await write(store, MEMBERSHIP)
    await node.load()
    server.execute("CHECKPOINT")

    async def grant():
        await write(store, GRANT)
        assert await node.can("ann") == [True]
        seen.append(await next_id(server))

    await crash_backend(server, meanwhile=grant)
    await next_id(server, at_least=seen[0])
    await write_to(await opened(stack, server.uri()), "t1", [])
    assert await node.can("ann") == [False]

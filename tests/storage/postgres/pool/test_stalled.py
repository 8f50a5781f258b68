"""A writer gets a lock that a paused node holds, in whatever state that node's session was left."""

import asyncio
from contextlib import AsyncExitStack

import asyncpg
import pytest

from ringward.model.errors import Unavailable
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool import stalled
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from tests.support.eventually import eventually
from tests.support.store_examples import tuples, tuples_at
from tests.support.writes import write_to

ANN = "doc:1#viewer@user:ann"
_WAITS_FOR = "SELECT wait_event FROM pg_stat_activity WHERE pid = $1 AND state = 'active'"


@pytest.fixture(autouse=True)
def short_limits(monkeypatch):
    monkeypatch.setattr(stalled, "STALLED_S", 0.05)
    monkeypatch.setattr(stalled, "_PAUSE_S", 0.02)


@pytest.fixture
async def connect(database):
    async with AsyncExitStack() as stack:

        async def connected():
            connection = await asyncpg.connect(database)
            stack.callback(connection.terminate)
            return connection

        yield connected


async def until_waiting(observer, connection, event):
    async def is_waiting():
        return await observer.fetchval(_WAITS_FOR, connection.get_server_pid()) == event

    await eventually(is_waiting)


def begin(tenant, node=7):
    return "BEGIN; " + lock_statement(
        locks_on_tenant(tenant), f"pg_advisory_xact_lock_shared({stalled._NODES}, {node})"
    )


@pytest.mark.parametrize(
    ("statement", "event"), [("SELECT 1", "ClientRead"), ("SELECT repeat('x', 20000000)", "ClientWrite")]
)
async def test_a_stalled_holder_is_ended_with_the_other_sessions_of_its_node(database, connect, statement, event):
    observer, holder, queued, other = [await connect() for _ in range(4)]
    await holder.execute(begin("t1"))
    await other.execute(begin("other", node=8))
    waiting = asyncio.create_task(queued.execute(begin("t1")))
    await until_waiting(observer, queued, "advisory")
    holder._transport.pause_reading()
    paused = asyncio.create_task(holder.prepare(statement) if event == "ClientRead" else holder.execute(statement))
    await until_waiting(observer, holder, event)

    store = await PostgresStorage.open(PostgresSettings(database, max_connections=1))
    assert await tuples_at(store, await write_to(store, "t1", [Changeset(tuples(ANN))])) == [ANN]
    await store.close()

    paused.cancel()
    await asyncio.gather(paused, waiting, return_exceptions=True)
    pids = [each.get_server_pid() for each in (holder, queued, other)]
    left = await observer.fetch("SELECT DISTINCT pid FROM pg_locks WHERE pid = ANY($1) AND locktype = 'advisory'", pids)
    assert [row["pid"] for row in left] == pids[2:]


@pytest.mark.slow
async def test_a_holder_that_runs_a_long_statement_is_left_alone(database, connect):
    observer, holder = await connect(), await connect()
    working = asyncio.create_task(holder.execute(begin("t1") + "; SELECT pg_sleep(300)"))
    await until_waiting(observer, holder, "PgSleep")
    store = await PostgresStorage.open(PostgresSettings(database))
    store._pools.writer._begin = lambda *_: "BEGIN; SET LOCAL statement_timeout = 300"
    with pytest.raises(Unavailable, match="ended the statement"):
        await write_to(store, "t1", [Changeset(tuples(ANN))])
    await store.close()
    assert not working.done()
    working.cancel()
    await asyncio.gather(working, return_exceptions=True)

"""Calls recover when open connections go silent and new ones work; a slow database keeps its connections."""

import asyncio
from contextlib import AsyncExitStack, suppress
from functools import partial

import asyncpg
import pytest

from ringward.storage.base import Changeset
from ringward.storage.postgres.pool import pools, watchdog
from ringward.storage.postgres.read import commit_notifier
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.database_proxy import database_proxy
from tests.support.eventually import eventually, wait_until
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import HOLD_COMMITS
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

ANN = "doc:1#viewer@user:ann"
GRANT = [Changeset(tuples(ANN))]


@pytest.fixture(autouse=True)
def only_the_watchdog_ends_waits(monkeypatch):
    monkeypatch.setattr(pools, "_CLEANUP_S", NEVER_S)


@pytest.fixture
def short_limits(monkeypatch):
    monkeypatch.setattr(watchdog, "_OVERDUE_S", 0.05)
    monkeypatch.setattr(watchdog, "_INTERVAL_S", 0.02)


@pytest.fixture
async def stack():
    async with AsyncExitStack() as opened:
        yield opened


@pytest.fixture(params=["direct", pytest.param("pgbouncer", marks=pytest.mark.extended)])
async def proxy(request, database, databases, stack):
    if request.param == "pgbouncer":
        database = stack.enter_context(pooled(databases.server, connections=9)).uri(database.rpartition("/")[2])
    return await stack.enter_async_context(database_proxy(database))


@pytest.fixture
async def admin(database, stack):
    connection = await asyncpg.connect(database)
    stack.callback(connection.terminate)
    return connection


@pytest.fixture
async def store(proxy, stack):
    return await opened(stack, proxy.uri)


async def opened(stack, *uris):
    limits = dict.fromkeys(("statement_timeout_s", "reader_timeout_s", "acquire_timeout_s"), NEVER_S)
    store = await PostgresStorage.open(PostgresSettings(*uris, min_connections=3, max_connections=3, **limits))
    stack.push_async_callback(store.close)
    return store


async def load(store, at):
    return [page async for page in store.scan_versions("t1", at)]


CALLS = {
    "head": lambda store, _: store.read_head(None, {"t1": None}),
    "entities": lambda store, at: store.read_versions("t1", at, [("doc", "1")]),
    "schema": lambda store, _: store.schemas.read("t1", "v"),
    "ping": lambda store, _: store.ping(),
    "index": load,
    "feed": lambda store, at: store.feed.commits_since("t1", at, 10),
    "write": lambda store, _: write_to(store, "t1", GRANT),
}


@pytest.mark.slow
@pytest.mark.usefixtures("short_limits")
@pytest.mark.parametrize("call", CALLS)
async def test_a_call_on_a_silent_connection_is_retried_on_a_new_one(store, proxy, call, monkeypatch):
    if call == "write":  # its retry is watched too, and must survive a busy machine
        monkeypatch.setattr(watchdog, "_OVERDUE_S", 1.0)
    at = await head_of(store)
    proxy.silence()
    await asyncio.wait_for(CALLS[call](store, at), PATIENCE_S)


@pytest.mark.slow
@pytest.mark.usefixtures("short_limits")
async def test_a_pool_recovers_although_every_caller_gives_up(store, proxy):
    proxy.silence()
    for _ in range(3):
        with suppress(TimeoutError):
            await asyncio.wait_for(store.head("t1"), 0.01)
    await wait_until(lambda: store.counts.pools["writer"].used == 0)
    await store.head("t1")


@pytest.mark.slow
async def test_a_silent_connection_to_the_replica_is_replaced(stack, database, proxy):
    store = await opened(stack, database, proxy.uri)
    written = await write_to(store, "t1", GRANT)
    proxy.silence()
    assert await tuples_at(store, written) == [ANN]
    assert (store.replica.counts["answered"], store.replica.counts["failed"]) == (1, 0)


@pytest.mark.extended
async def test_a_write_is_applied_once_if_its_commit_and_the_watchdog_go_silent(store, proxy, admin):
    await admin.execute(HOLD_COMMITS)
    writing = asyncio.create_task(write_to(store, "t1", GRANT))
    await eventually(partial(admin.fetchval, "SELECT true FROM pg_locks WHERE NOT granted"))
    await wait_until(lambda: store._pools.writer._watchdog._monitors.idle)
    proxy.silence()
    await admin.execute("SELECT pg_advisory_unlock(1, 1)")
    assert await tuples_at(store, await writing) == [ANN]
    assert await admin.fetchval("SELECT count(*) FROM ringward.transactions") == 1


@pytest.mark.slow
@pytest.mark.parametrize("slow", ["statement", pytest.param("network", marks=pytest.mark.extended)])
async def test_a_slow_statement_runs_once_and_costs_the_pool_no_connection(store, proxy, slow):
    before = store.counts.pools["writer"]
    proxy.delay_s = 2 * (slow == "network")
    await store._pools.writer.fetch("SELECT pg_sleep(1.5)")
    proxy.delay_s = 0
    after = store.counts.pools["writer"]
    assert (after.uses, after.opened, after.idle) == (before.uses + 1, before.opened, 3)


@pytest.mark.extended
async def test_a_large_result_that_arrives_slowly_is_not_silence(store, proxy):
    before, proxy.delay_s = store.counts.pools["writer"], 0.02
    await store._pools.writer.fetch("SELECT repeat('x', 8000000)")
    assert store.counts.pools["writer"].uses == before.uses + 1


@pytest.mark.extended
async def test_a_silent_connection_for_notifications_is_replaced(stack, database, admin, monkeypatch):
    monkeypatch.setattr(commit_notifier, "_HEARTBEAT_S", 0.1)
    proxy = await stack.enter_async_context(database_proxy(database))
    store = await opened(stack, proxy.uri)
    waiting = asyncio.create_task(store.feed.wait_for_commit("t1", await head_of(store)))
    listeners = (
        "SELECT count(*) >= $1 FROM pg_stat_activity"
        " WHERE datname = current_database() AND query ~ '^(LISTEN|SELECT .listening)'"
    )
    await eventually(partial(admin.fetchval, listeners, 1))
    proxy.silence()
    await eventually(partial(admin.fetchval, listeners, 2))
    await write_to(await opened(stack, database), "t1", GRANT)
    await waiting

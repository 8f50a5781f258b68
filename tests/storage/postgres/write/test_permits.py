"""Deletions have no time limit, and neither they nor writes that wait for locks hold up other tenants."""

import asyncio
import time
from contextlib import AsyncExitStack

import pytest

from ringward.model.errors import DeadlineExceeded, Unavailable
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool import sessions
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from ringward.storage.reads import TupleFilter
from tests.storage.postgres.transactions import connection
from tests.support.eventually import eventually, wait_until
from tests.support.postgres import HOLD_COMMITS
from tests.support.writes import delete_from, write_to

__all__ = ["connection"]

_HOLD = """
CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF coalesce(NEW.tenant, OLD.tenant) LIKE 'big%' THEN PERFORM pg_advisory_xact_lock_shared(1, 1); END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER holding AFTER INSERT OR UPDATE OR DELETE ON ringward.{} FOR EACH ROW EXECUTE FUNCTION hold();
SELECT pg_advisory_lock(1, 1)
"""
_RELEASE = "SELECT pg_advisory_unlock(1, 1)"
_WAITING = """
SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database WHERE NOT granted AND datname = current_database()
"""
_LIVE = "SELECT count(*) FROM ringward.tuples WHERE expired = '9223372036854775807'"
BIG = [f"big{n}" for n in range(4)]


def grants(doc, count=1):
    return [Changeset([RelationTuple("doc", str(doc), "viewer", "user", str(n)) for n in range(count)])]


@pytest.fixture
async def open_store(database):
    async with AsyncExitStack() as stack:

        async def opened(**settings):
            store = await PostgresStorage.open(PostgresSettings(database, **settings))
            stack.push_async_callback(store.close)
            return store

        yield opened


def deletion(store, tenant, kind):
    deleting = store.tenants.delete(tenant) if kind == "tenant" else delete_from(store, tenant, TupleFilter("doc"))
    return asyncio.create_task(deleting)


@pytest.mark.slow
async def test_writes_that_wait_for_locks_hold_up_no_other_tenant(open_store, connection):
    store = await open_store(max_connections=4)
    async with connection.transaction():
        for tenant in BIG:
            await connection.execute(lock_statement(locks_on_tenant(tenant)))
        blocked = [asyncio.create_task(write_to(store, tenant, grants(n))) for tenant in BIG for n in range(30)]
        await eventually(lambda: connection.fetchval(_WAITING))
        await write_to(store, "small", grants(1))
        assert not any(write.done() for write in blocked)
    await asyncio.gather(*blocked)
    assert await connection.fetchval(_LIVE) == 121


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["tenant", "filter"])
async def test_long_deletions_hold_up_no_other_tenant(open_store, connection, kind):
    store = await open_store(max_connections=4)
    for tenant in BIG:
        await write_to(store, tenant, grants(1))
    await connection.execute(_HOLD.format("tuples"))
    deletions = [deletion(store, tenant, kind) for tenant in BIG]
    await eventually(lambda: connection.fetchval(_WAITING))
    await write_to(store, "small", grants(1))
    assert not any(each.done() for each in deletions)
    await connection.execute(_RELEASE)
    await asyncio.gather(*deletions)
    assert await connection.fetchval(_LIVE) == 1


@pytest.mark.slow
@pytest.mark.parametrize("slow", ["tuples", "history"])
@pytest.mark.parametrize("kind", ["tenant", "filter"])
async def test_a_deletion_outlasts_the_time_limit(store, open_store, connection, monkeypatch, kind, slow):
    await write_to(store, "big", grants(1, 1001))
    monkeypatch.setattr(sessions, "_LATER_S", 0)
    hurried = await open_store(statement_timeout_s=2)
    await connection.execute(_HOLD.format(slow))
    deleting = deletion(hurried, "big", kind)
    await eventually(lambda: connection.fetchval(_WAITING))
    with pytest.raises(Unavailable):  # it began later, and its time is over
        await write_to(hurried, "big", grants(2))
    assert await connection.fetchval(_LIVE) == 1001
    await connection.execute(_RELEASE)
    await deleting
    assert await connection.fetchval(_LIVE) == 0


@pytest.mark.slow
async def test_a_commit_that_has_begun_is_reported_after_not_after(store, connection):
    await connection.execute(HOLD_COMMITS)
    left_s = 0.1
    while True:  # a busy machine needs longer to reach the commit
        not_after = time.time() + (left_s := 2 * left_s)
        committing, queued = [asyncio.create_task(write_to(store, "t1", grants(1), not_after=not_after)) for _ in "ab"]
        await asyncio.wait([committing, queued], return_when=asyncio.FIRST_COMPLETED)
        await wait_until(lambda end=not_after: time.time() > end + 0.05)
        if not (committing.done() and queued.done()):
            break
        committing.exception(), queued.exception()
    await connection.execute(_RELEASE)
    outcomes = await asyncio.gather(committing, queued, return_exceptions=True)
    assert sorted(type(each).__name__ for each in outcomes) == [DeadlineExceeded.__name__, "Snapshot"]
    assert await connection.fetchval("SELECT count(*) FROM ringward.transactions") == 1


async def test_without_group_commit_each_write_has_its_own_snapshot(open_store):
    store = await open_store(group_commit=False)
    assert len(set(await asyncio.gather(*(write_to(store, "t1", grants(n)) for n in range(30))))) == 30

"""Behind pgbouncer in transaction mode every transaction may run on another connection of the server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator

import pytest

from ringward.model.tuples import SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntityRead, PageRequest, TupleFilter, Wanted
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import Databases
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

pytestmark = pytest.mark.extended  # needs pgbouncer


@pytest.fixture
def settings(database: str, databases: Databases) -> Iterator[PostgresSettings]:
    with pooled(databases.server, connections=3) as by_way:
        yield PostgresSettings(by_way.uri(database.rpartition("/")[2]), is_behind_pooler=True)


@pytest.fixture
async def store(settings: PostgresSettings) -> AsyncIterator[PostgresStorage]:
    opened = await PostgresStorage.open(settings)
    yield opened
    await opened.close()


async def test_everything_works_with_more_callers_than_connections_of_the_server(store: PostgresStorage) -> None:
    async def work(name: str) -> None:
        for n in range(10):
            snapshot = await write_to(store, name, [Changeset(tuples(f"doc:{n}#viewer@user:1"))])
            assert len(await tuples_at(store, snapshot, tenant=name)) == n + 1
            read = EntityRead("doc", str(n), SubjectRef("user", "1", ""), Wanted(memberships=("viewer",)))
            (facts,) = await store.read(name, await head_of(store, name), [read])
            assert facts.memberships == {"viewer"}
            version = await store.schemas.write(name, "entity user {}")
            assert (await store.head(name)).schema_version == version
        page = await store.read_tuples(name, await head_of(store, name), TupleFilter(), PageRequest(3))
        assert len(page.items) == 3

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        for n in range(12):
            group.create_task(work(f"t{n}"))


_SETTINGS = (
    "enable_bitmapscan,jit,max_parallel_workers_per_gather,plan_cache_mode,"
    "tcp_keepalives_idle,tcp_keepalives_interval,tcp_keepalives_count,tcp_user_timeout"
)


@pytest.mark.parametrize("ignored", ["", _SETTINGS], ids=["refuses our settings", "ignores them"])
async def test_an_undeclared_pooler_is_detected(database: str, databases: Databases, ignored: str) -> None:
    """Taken for a server, it would mix up the prepared statements of its clients."""
    with pooled(databases.server, ignored=ignored) as by_way:
        store = await PostgresStorage.open(PostgresSettings(by_way.uri(database.rpartition("/")[2])))
        async with asyncio.TaskGroup() as group:
            for name in "abcdefgh":
                group.create_task(_write_and_read(store, name))
        await store.close()


async def _write_and_read(store: PostgresStorage, tenant: str) -> None:
    for n in range(5):
        snapshot = await write_to(store, tenant, [Changeset(tuples(f"doc:{n}#viewer@user:1"))])
        assert len(await tuples_at(store, snapshot, tenant=tenant)) == n + 1


async def test_cancelled_callers_leave_no_transaction_open(store: PostgresStorage) -> None:
    for round_ in range(20):
        tasks = [
            asyncio.create_task(write_to(store, "t1", [Changeset(tuples(f"doc:{n}#v@user:{round_}"))]))
            for n in range(6)
        ]
        await asyncio.sleep(0.002 * round_)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    async def none_is_open() -> bool:
        return bool((await store._pools.writer.fetch(_OPEN))[0][0] == 0)

    await write_to(store, "t1", [])
    await eventually(none_is_open)


_OPEN = (
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
    " AND state <> 'idle'"
)


async def test_watchers_hear_of_commits_by_polling(store: PostgresStorage) -> None:
    since = await head_of(store)
    waiting = asyncio.create_task(store.feed.wait_for_commit("t1", since))
    await asyncio.sleep(0.05)
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    async with asyncio.timeout(PATIENCE_S):
        await waiting
    assert len(await store.feed.commits_since("t1", since, 10)) == 1

"""The statements of checks and writes read a few blocks, however skewed and unvacuumed the tables are."""

import asyncio
from contextlib import AsyncExitStack
from unittest.mock import patch

import asyncpg
import pytest

from ringward.model.periods import Period
from ringward.storage import commit_changes
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntitiesHolding, EntityRead, SubjectsHeld, Wanted
from ringward.storage.versions import Gap
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, write
from tests.support.postgres import migrate, postgres_server
from tests.support.store_examples import head_of, tuples
from tests.support.writes import write_to

pytestmark = pytest.mark.extended

MAX_BLOCKS = 100  # of one statement; the ended or the waiting grants alone take over 300
LATER = 4_000_000_000

# Half of the grants end in 2096. The others are due.
_FILL = f"""
SET ringward.has_times = 'on';
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
SELECT tenant, 'doc', 'd' || n, 'viewer', 'user', 'u' || n, ''
FROM unnest('{{waiting, ended}}'::text[]) AS tenant, generate_series(1, 10000) AS n;
INSERT INTO ringward.schedule
    (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation, state, ends_at, due_at)
SELECT tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation, 'active', ends_at, ends_at
FROM ringward.tuples, LATERAL (SELECT CASE tenant WHEN 'ended' THEN 1 ELSE {LATER} END + id % 100) AS given (ends_at)
WHERE entity_id LIKE 'd%';
INSERT INTO ringward.transactions (tenant) VALUES ('waiting'), ('ended')
"""
_COSTLY = f"""
SELECT (shared_blks_hit + shared_blks_read) / calls AS blocks, query FROM pg_stat_statements
WHERE query LIKE '%ringward.%' AND shared_blks_hit + shared_blks_read > {MAX_BLOCKS} * calls
"""


@pytest.fixture(scope="module")
def server():
    with postgres_server(shared_preload_libraries="pg_stat_statements", autovacuum="off") as running:
        running.execute("ALTER SYSTEM SET pg_stat_statements.track = 'all'")
        running.execute("SELECT pg_reload_conf()")
        yield running


async def use(store, node, tenant, *, times):
    """Write, check and read as applications do, with a head read after each write."""
    since = await head_of(store, tenant)
    for number in range(times):
        (row,) = rows = tuples(f"doc:1#viewer@user:{number}")
        before = await head_of(store, tenant)
        for changes in (
            Changeset(rows),
            Changeset(rows, periods={row: Period(None, LATER + 500)} if tenant != "plain" else {}),
            Changeset(tuples_deleted=rows),
        ):
            await write_to(store, tenant, [changes])
            assert await node.can("ann", tenant=tenant) == [True]
        gap = Gap(before, node.heads.known(tenant).reading.head)  # reading it takes 7 blocks for each transaction
        assert await store.read_changes(tenant, gap, max_rows=100, max_bytes=10**6)
        assert await store.count_changes(tenant, gap, max_rows=100)
        await write(store, "doc:1$level|integer:1", tenant=tenant)
    await store.feed.commits_since(tenant, since, 1)
    with patch.object(commit_changes, "MAX_WHOLE_ROWS", 0):
        at = since
        while commits := await store.feed.commits_since(tenant, at, 1):
            at, part = commits[0].snapshot, commits[0]
            while part.rest:
                part = await part.rest()
    await store.schedule.read_periods(tenant, since, rows)


async def read_at_a_time(store, tenant):
    snapshot = (await head_of(store, tenant))._replace(time=LATER + 50)
    (row,) = tuples("doc:d77#viewer@user:u77")
    await store.read(tenant, snapshot, [EntityRead(*row.entity, row.subject, Wanted(*[("viewer",)] * 3))])
    for listing in (
        EntitiesHolding("doc", "viewer", "user", "", ["u77"]),
        SubjectsHeld("doc", "d77", "viewer", "user", ""),
    ):
        await store.list_ids(tenant, snapshot, [listing], beyond="", about=1)


@pytest.mark.parametrize("statistics", ["none", "skewed", "skewed beside a long transaction"])
async def test_hot_statements_read_few_blocks(server, statistics):
    name = f"hot_{len(statistics)}"
    server.execute(f"CREATE DATABASE {name}")
    await asyncio.to_thread(migrate, server.uri(name))
    async with AsyncExitStack() as stack:
        admin, foreign = [await asyncpg.connect(server.uri(name)) for _ in range(2)]
        store = await PostgresStorage.open(PostgresSettings(server.uri(name), max_connections=2))
        for opened in (admin, foreign, store):
            stack.push_async_callback(opened.close)
        await admin.execute(f"CREATE EXTENSION pg_stat_statements; {_FILL}")
        if statistics != "none":
            await admin.execute("ANALYZE")
        if "long" in statistics:
            await foreign.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()")
        await store.apply_due("ended")
        node, tenants = Pipeline(store), ("plain", "waiting", "ended")
        for tenant in tenants:
            await store.schemas.write(tenant, SCHEMA)
            await write(store, GRANT, MEMBERSHIP, tenant=tenant)
            await use(store, node, tenant, times=1)
        for tenant in tenants:
            await admin.execute("SELECT pg_stat_statements_reset()")
            await use(store, node, tenant, times=4)
            await read_at_a_time(store, tenant)
            assert [tuple(row) for row in await admin.fetch(_COSTLY)] == [], tenant


async def test_the_types_of_a_large_change_are_found_without_reading_other_rows(server):
    server.execute("CREATE DATABASE large")
    await asyncio.to_thread(migrate, server.uri("large"))
    async with AsyncExitStack() as stack:
        admin = await asyncpg.connect(server.uri("large"))
        store = await PostgresStorage.open(PostgresSettings(server.uri("large"), max_connections=2))
        for opened in (admin, store):
            stack.push_async_callback(opened.close)
        await admin.execute(f"CREATE EXTENSION pg_stat_statements; {_FILL}; ANALYZE; SELECT pg_stat_statements_reset()")
        rows = [f"doc:{number}#viewer@user:ann" for number in range(12_000)]
        await write(store, *rows[:1001])
        assert [query for _, query in await admin.fetch(_COSTLY) if "changed_types" in query] == []
        since = await head_of(store, "t1")
        await write(store, *rows[2000:])
        gap = Gap(since, (await store.read_head(None, {})).head)
        await admin.execute("SELECT pg_stat_statements_reset()")
        assert await store.read_changes("t1", gap, max_rows=9_999, max_bytes=10**9) is None
        assert await store.count_changes("t1", gap, max_rows=10_000) == {"doc": 10_000}
        assert await admin.fetch(_COSTLY) == []

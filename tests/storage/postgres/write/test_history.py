"""The history on PostgreSQL: the work of its trigger and its queries, rights, and its migration."""

from __future__ import annotations

from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import AsyncMock

import asyncpg
import pytest

from ringward.model.history import Author, HistoryFilter, ItemKind
from ringward.storage.base import Changeset
from ringward.storage.history.pages import read_history
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.sessions import SESSION_SETTINGS
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.history import PostgresTable
from ringward.storage.reads import PageRequest, TupleFilter
from tests.support.store_examples import tuples
from tests.support.store_reads import changes
from tests.support.writes import delete_from, write_to

WRITE = """
INSERT INTO ringward.transactions (tenant) VALUES ('t');
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
SELECT 't', 'doc', n::text, 'viewer', 'user', n::text, '' FROM generate_series({}, {}) AS n;
SET CONSTRAINTS ALL IMMEDIATE
"""
BLOCKS = """
SELECT sum(pg_stat_get_xact_blocks_fetched(oid) + pg_stat_get_xact_tuples_returned(oid)) FROM pg_class
WHERE relnamespace = 'ringward'::regnamespace
"""


@pytest.fixture
async def connection(database):
    opened = await asyncpg.connect(database, server_settings=SESSION_SETTINGS)
    yield opened
    await opened.close()


@asynccontextmanager
async def little_work(connection):
    async with connection.transaction():
        before = await connection.fetchval(BLOCKS)
        yield
        assert 0 < await connection.fetchval(BLOCKS) - before < 150


@pytest.mark.parametrize("analysed", ["never", "empty", "full"])
async def test_a_write_and_a_page_cost_the_same_in_a_large_tenant(connection, analysed):
    table = PostgresTable(connection)
    filters = [
        HistoryFilter(),
        HistoryFilter(involving=("doc", "7")),
        HistoryFilter(subject_type="user", subject_id="7", caller="ann"),
        HistoryFilter(kinds=frozenset({ItemKind.SCHEMA})),
    ]
    if analysed == "empty":
        await connection.execute("VACUUM ANALYZE")
    for number in range(1, 8):  # plans are made and cached while the tables are small
        await connection.execute(WRITE.format(number, number))
        for where in filters:
            await read_history(table, "t", where, PageRequest(5, ""))
    await connection.execute(WRITE.format(8, 3000))
    if analysed == "full":
        await connection.execute("ANALYZE")
        await connection.execute(WRITE.format(-1, -1))
    async with little_work(connection):
        await connection.execute(WRITE.format(0, 0))
    if analysed == "empty":
        await connection.execute("ANALYZE")  # reads may be slow until autovacuum does this; an import may not
    for where in filters:
        async with little_work(connection):
            await read_history(table, "t", where, PageRequest(5, ""))


async def test_a_role_from_before_the_migration_needs_no_new_grant(database, connection):
    migrations = Migrations(partial(open_connection, PostgresSettings(database)))
    role = f"app_{database.rpartition('/')[2]}"
    await migrations.down(3)
    await connection.execute(
        f"CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA ringward TO {role};"
        f" GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ringward TO {role}"
    )
    await migrations.up()
    store = await PostgresStorage.open(PostgresSettings(database.replace("//postgres@", f"//{role}@")))
    await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:1"))], author=Author("ann"))
    assert await changes(store, caller="ann") == ["+doc:1#viewer@user:1"]
    await write_to(store, "t", [Changeset(tuples_deleted=tuples("doc:1#viewer@user:1"))])
    assert await store.history.remove(0) == 2
    await store.close()


async def test_the_retention_removes_nothing_if_a_failover_has_lost_its_watermark(store, monkeypatch):
    await write_to(store, "t1", [Changeset(tuples("doc:1#banned@user:1"))])
    await delete_from(store, "t1", TupleFilter())
    with monkeypatch.context() as patch:
        patch.setattr("ringward.storage.history.retention.raise_watermark", AsyncMock())
        assert not await store.history.remove(0)
    assert await store.history.remove(0)

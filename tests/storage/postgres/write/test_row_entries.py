"""The entries that live rows hold: the cost of finding them, their move to the table, and their erasure."""

from __future__ import annotations

import asyncio
from functools import partial

import asyncpg
import pytest

from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.history import Author, HistoryFilter
from ringward.model.tuples import EntityRef
from ringward.storage.base import Changeset
from ringward.storage.history.erasure import SubjectEraser
from ringward.storage.history.pages import HistoryScan, read_history
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.sessions import SESSION_SETTINGS
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write import row_entries
from ringward.storage.postgres.write.history import PostgresTable
from ringward.storage.postgres.write.row_entries import BY_INDEX_ORDER, RowScan, read_row_entries
from ringward.storage.reads import PageRequest
from tests.support.postgres import migrate, postgres_version
from tests.support.store_examples import tuples
from tests.support.store_reads import changes, entries
from tests.support.writes import write_to

# Transactions of 20 rows, in the order of the numbers.
ADD = """
INSERT INTO ringward.tuples (
    tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation,
    written_at, caller, request_id, reason
)
SELECT 't', 'doc', {doc}, 'viewer', 'user', {user}, '', to_timestamp(1e9 + n / 20), 'ann', 'r' || n / 20, ''
FROM generate_series({first}, {last}) AS n
"""
ROWS_READ = (
    "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'ringward'::regnamespace"
)
STATISTICS = ["never", "empty", "before the entries", "full"]
FEW, MANY, WINDOW = 50, 500, 200

# Each filter with the rows that its page of five may read, and the number of its newest entry.
PAGES = [
    (HistoryFilter(), 100, 9999),
    (HistoryFilter(caller="ann", entity_type="doc"), 100, 9999),
    (HistoryFilter(involving=("doc", "2000")), 20, 2000),
    (HistoryFilter(subject_type="user", subject_id="2000", caller="ann"), 20, 2000),
    (HistoryFilter("doc", "crowded", "viewer", "user", "1000"), FEW + 20, 1000),
    (HistoryFilter("doc", "crowded", "viewer", "user", "1000", "member"), 20, None),
    (HistoryFilter("doc", "crowded", "owner"), 20, None),
    (HistoryFilter(subject_type="user", subject_id="old"), FEW + 100 + 2 * 400, 399),
    (HistoryFilter(subject_type="user", subject_id="busy"), FEW + 100, 9999),
]

ZOE = SubjectMentions(EntityRef("user", "zoe-4711"), owns_caller=True)
BY_ZOE = Author("zoe-4711", "r1", "asked by user:zoe-4711")
REDACTED = Author("(erased)", "r1", "asked by user:(erased)")
GRANT, OTHER, BAN = tuples("doc:1#viewer@user:ann", "doc:2#viewer@user:ann", "doc:1#blocked@user:zoe-4711")


@pytest.fixture
async def connection(database):
    opened = await asyncpg.connect(database, server_settings=SESSION_SETTINGS)
    yield opened
    await opened.close()


async def measured(connection, read):
    """Return the result of a read, and how many rows and index entries it has read."""
    async with connection.transaction():
        await connection.execute(BY_INDEX_ORDER)
        before = await connection.fetchval(ROWS_READ)
        return await read, await connection.fetchval(ROWS_READ) - before


def page_of(connection, where, token=""):
    table = PostgresTable(connection)
    return measured(
        connection, read_history(table, "t", where, PageRequest(5, token), scan_types=(RowScan, HistoryScan))
    )


async def places_of(connection, text):
    """Return the tables that contain a text in any column."""
    tables = await connection.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'")
    contains = "SELECT EXISTS (SELECT FROM ringward.{} AS each WHERE strpos(each::text, $1) > 0)"
    return [name for (name,) in tables if await connection.fetchval(contains.format(name), text)]


async def erase(store, **options):
    erasure = Erasure("t", ZOE, **options)
    await store.erase(erasure, await write_to(store, "t", [Changeset(tuples_deleted=tuples("doc:0#viewer@user:0"))]))
    return erasure.report


@pytest.mark.parametrize("analysed", STATISTICS)
async def test_pages_and_keys_cost_little_in_a_large_tenant(connection, monkeypatch, analysed):
    await check_costs(connection, monkeypatch, analysed)


@pytest.mark.extended
@pytest.mark.parametrize("major", [13, 18])
async def test_other_versions_of_the_server_find_the_same_plans(monkeypatch, major):
    with postgres_version(major) as server:
        for number, analysed in enumerate(STATISTICS):
            server.execute(f"CREATE DATABASE d{number}")
            await asyncio.to_thread(migrate, server.uri(f"d{number}"))
            opened = await asyncpg.connect(server.uri(f"d{number}"), server_settings=SESSION_SETTINGS)
            try:
                await check_costs(opened, monkeypatch, analysed)
            finally:
                await opened.close()


async def check_costs(connection, monkeypatch, analysed):
    monkeypatch.setattr(row_entries, "_FEW_ROWS", FEW)
    monkeypatch.setattr(row_entries, "_MANY_ROWS", MANY)
    monkeypatch.setattr(PostgresTable, "window_rows", WINDOW)
    keys = tuples("doc:crowded#viewer@user:1000", "doc:9999#viewer@user:busy", "doc:crowded#viewer@user:busy")
    await connection.execute("ALTER TABLE ringward.tuples SET (autovacuum_enabled = false)")
    if analysed == "before the entries":
        plain = ADD.format(doc="'plain'", user="'p' || n", first=1, last=300)
        await connection.execute(plain.replace("to_timestamp(1e9 + n / 20)", "NULL"))
    if analysed in ("empty", "before the entries"):
        await connection.execute("VACUUM ANALYZE")
    for where, _, _ in PAGES:  # plans are made and cached while the table is small
        await page_of(connection, where)
    await measured(connection, read_row_entries(connection, "t", keys))
    for doc, user, first, last in (
        ("n", "'old'", 0, 399),
        ("'crowded'", "n", 400, 1399),
        ("n", "n", 1400, 8999),
        ("n", "'busy'", 9000, 9999),
    ):
        await connection.execute(ADD.format(doc=doc, user=user, first=first, last=last))
    if analysed == "full":
        await connection.execute("ANALYZE")

    for where, most, newest in PAGES:
        page, rows = await page_of(connection, where)
        assert rows <= most, where
        assert [str(newest) in entry.item for entry in page.items[:1]] == [True] * (newest is not None), where
        assert len(page.items) == 5 or not page.next_token, where
    found, rows = await measured(connection, read_row_entries(connection, "t", keys))
    assert (len(found), rows) == (2, 2)

    # With too many rows for both ways, a page ends early, and a later one finds them.
    crowded = HistoryFilter("doc", "crowded")
    page, rows = await page_of(connection, crowded)
    assert page.next_token
    assert not page.items
    assert rows < 3 * 6 * 400 + FEW + MANY
    while not page.items:
        page, _ = await page_of(connection, crowded, page.next_token)
    assert page.items[0].item.subject_id == "1399"


@pytest.mark.parametrize("statements", range(4))
async def test_a_page_shows_an_entry_once_that_moves_while_it_is_read(store, monkeypatch, statements):
    await write_to(store, "t", [Changeset([GRANT, OTHER])])
    before = await entries(store)
    fetch = PostgresTable.fetch
    passed = []

    async def revoke_in_between(*arguments):
        if len(passed) == statements:
            await write_to(store, "t", [Changeset(tuples_deleted=[GRANT])])
        passed.append(True)
        return await fetch(*arguments)

    monkeypatch.setattr(PostgresTable, "fetch", revoke_in_between)
    assert await entries(store, is_deletion=False) == before
    assert await changes(store, is_deletion=True) == [f"-{GRANT}"]


async def test_a_deleted_row_keeps_no_author_and_its_entry_expires(store, connection):
    await write_to(store, "t", [Changeset([GRANT])], author=BY_ZOE)
    (entry,) = await entries(store)
    assert await store.history.remove(0) == 0
    assert await places_of(connection, "zoe-4711") == ["tuples"]
    assert await store.history.oldest_time("t") == entry.time
    await write_to(store, "t", [Changeset(tuples_deleted=[GRANT])])
    assert (await entries(store))[1] == entry
    assert await places_of(connection, "zoe-4711") == ["history"]
    assert await store.history.remove(0) == 2
    assert await places_of(connection, "zoe-4711") == []


async def test_entries_that_outlast_a_truncation_are_shown_but_not_handed_to_0_9(store, database, connection):
    await write_to(store, "t", [Changeset([GRANT])])
    await connection.execute("TRUNCATE ringward.history")
    await write_to(store, "t", [Changeset([OTHER])])
    later, _ = await entries(store)
    assert await store.history.oldest_time("t") == later.time
    await store.close()
    await Migrations(partial(open_connection, PostgresSettings(database))).down(14)
    assert await connection.fetchval("SELECT array_agg(entity_id) FROM ringward.history WHERE kind = 1") == ["2"]


async def test_an_erasure_leaves_the_author_in_no_table(store, connection, monkeypatch):
    monkeypatch.setattr(store._runner, "window_rows", 1)
    for rows in ([GRANT], [OTHER], tuples("doc:3#viewer@user:ann", "doc:3#viewer@user:zoe-47110")):
        await write_to(store, "t", [Changeset(rows)], author=BY_ZOE)
    await write_to(store, "t", [Changeset(tuples_deleted=[OTHER])])
    await write_to(store, "t", [Changeset([BAN])], author=Author("moderator", "r2", "spam"))
    before = await entries(store)
    dry_run = await erase(store, is_dry_run=True, kept={BAN})
    assert await entries(store) == before
    report = await erase(store, kept={BAN})
    assert (report.history_entries, report.redacted) == (dry_run.history_entries, dry_run.redacted) == (1, 4)
    assert {entry.author for entry in await entries(store, is_deletion=False)} == {REDACTED}
    assert await places_of(connection, "moderator") == await places_of(connection, "by user:zoe") == []
    assert await connection.fetchval("SELECT count(*) FROM ringward.entries WHERE is_in_row") == 3
    await connection.execute("DELETE FROM ringward.tuples WHERE subject_id = 'zoe-47110'")
    await write_to(store, "t", [Changeset(tuples_deleted=[BAN])])
    await erase(store)
    assert await places_of(connection, "zoe-4711") == []


async def test_an_entry_that_moves_during_an_erasure_is_redacted(store, connection, monkeypatch):
    await write_to(store, "t", [Changeset([GRANT, OTHER])], author=BY_ZOE)
    execute = SubjectEraser._execute

    async def revoke_first(*arguments, **options):
        await write_to(store, "t", [Changeset(tuples_deleted=[GRANT])])
        await execute(*arguments, **options)

    monkeypatch.setattr(SubjectEraser, "_execute", revoke_first)
    await erase(store)
    assert [entry.author for entry in await entries(store, is_deletion=False)] == [REDACTED] * 2
    assert await places_of(connection, "zoe-4711") == []
    assert not await connection.fetchval("SELECT count(caller) FROM ringward.tuples WHERE written_at IS NULL")

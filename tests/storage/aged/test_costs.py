"""An operation costs what its result needs, not what the past has left.

Each operation of ``operations.py`` runs on a young database and on an aged one. Every statement of the PostgreSQL store
must be reached by one of them, so a new statement needs an operation, or a reason in ``UNREACHED``.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from tests.storage.aged.meters import STORAGE, PostgresMeter, SqliteMeter
from tests.storage.aged.operations import DATA, GROWING, OPERATIONS, filled
from tests.support.postgres import migrate, postgres_server, postgres_version

SLACK = 60
"""Rows that an operation may read beyond twice the young number: less than the versions of one hot row."""

PAST_ROWS = 3 * (4 * DATA.size + 5 * DATA.rewrites)
"""Each old version is a row, and two entries of history."""

SMALL_TENANT_ROWS = 300
"""For deleting a tenant of 20 rows. A scan of a whole table would cost as much on the young database."""

UNREACHED = {
    "postgres/read/commit_notifier.py: _listen_once": "reads no table",
    "postgres/read/commit_notifier.py: _poll_once": "runs in the background; its SQL is that of a head read",
    "postgres/read/heads.py: _fetch": "a head read with another function for the position",
    "postgres/read/heads.py: _read": "reads no table",
    "postgres/read/replica.py: record_writer_start": "changes the one row of the horizon",
    "postgres/write/lease.py: _read_without_head": "reads the one row of the horizon",
    "postgres/write/outcomes.py: settle": "looks up one transaction after a lost connection",
    "postgres/write/writer.py: _try_disk": "only writes",
}


async def faults_of(young, aged, meter):
    """Run all operations and then the removals, and return a description of each that has read too much."""
    faults = []

    def hold(name, rows, limit):
        if rows.total() > limit:
            worst = (f"{count} by {' '.join(text.split())[:600]}" for text, count in rows.most_common(3))
            faults.append("\n".join((f"{name} has read {rows.total()} rows, and may read {limit}:", *worst)))

    for name, run in OPERATIONS.items():
        with meter.counting(young.store) as young_rows:
            await run(young)
        with meter.counting(aged.store) as rows:
            await run(aged)
        limit = 2 * young_rows.total() + (meter.weight * 3 * PAST_ROWS if name in GROWING else SLACK)
        hold(name, rows, SMALL_TENANT_ROWS if name == "deletion_of_a_small_tenant" else limit)
    for name, remove, rows_for_each in (("retention", _remove_history, 20), ("collection", _collect, 5)):
        with meter.counting(aged.store) as rows:
            removed = await remove(aged.store)
        assert removed > 4 * DATA.size
        hold(name, rows, meter.weight * rows_for_each * removed)
    return faults


async def _remove_history(store):
    return await store.history.remove(0)


async def _collect(store):
    report = await store.collect_garbage(0)
    return report.tuples_removed + report.attributes_removed


@asynccontextmanager
async def postgres_pair(server):
    async with AsyncExitStack() as stack:
        pair = []
        for name in ("young", "aged"):
            server.execute(f"CREATE DATABASE {name}")
            await asyncio.to_thread(migrate, server.uri(name))
            store = await PostgresStorage.open(PostgresSettings(server.uri(name)))
            stack.push_async_callback(store.close)
            pair.append(await filled(store, has_past=name == "aged"))
            server.execute("VACUUM ANALYZE", name)
        yield pair


@pytest.mark.parametrize("major", [None, *(pytest.param(each, marks=pytest.mark.extended) for each in (13, 18))])
async def test_rows_read_by_every_statement_on_postgres(major):
    meter = PostgresMeter()
    # On a shared server, another test's transaction would keep the vacuum from removing rows.
    with postgres_version(major, autovacuum="off") if major else postgres_server(autovacuum="off") as server:
        async with postgres_pair(server) as (young, aged):
            faults = await faults_of(young, aged, meter)
    files = [*STORAGE.glob("postgres/read/*.py"), *STORAGE.glob("postgres/write/*.py"), *STORAGE.glob("history/*.py")]
    assert not faults, "\n\n".join(faults)
    assert set(meter.functions_with_unused_statements(files)) - UNREACHED.keys() == set()


async def test_rows_read_by_every_operation_on_sqlite():
    async with AsyncExitStack() as stack:
        pair = []
        for has_past in (False, True):
            store = await SqliteStorage.open(None)
            stack.push_async_callback(store.close)
            pair.append(await filled(store, has_past=has_past))
        faults = await faults_of(*pair, SqliteMeter())
    assert not faults, "\n\n".join(faults)

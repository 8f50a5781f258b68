"""Measures the tables, and estimates their rows from a sample of their pages.

The server's statistics would not do. They are missing until a table is analysed, a failover loses some of them, and
they go on counting collected rows until the next analysis. A sample is current, and reads about the same number of
pages from a table of any size. A table that has no more pages than that is counted exactly.

Each statement reads one table in a transaction of its own, so it cannot deadlock with a migration or a TRUNCATE of
several tables. It gives up at once if that table is locked.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import asyncpg

from ringward.model.errors import AuthzError
from ringward.storage.base import TableSizes
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.write.collection import NEWEST_OLD_MOMENT

SAMPLED_PAGES = 500
"""How many pages of each table are read. The standard error is then about 5 % of the table's rows."""

STATEMENT_TIMEOUT_S = 2.0
"""Short, since a TRUNCATE waits for a running statement, and checks wait behind the TRUNCATE."""

# For each table that is collected: which rows go once the horizon has reached the transaction id $2, its xmax.
_IS_COLLECTABLE = {
    "tuples": "expired < $2",
    "attributes": "expired < $2",
    "schedule": "expired < $2",
    "transactions": "id::text::bigint + 1 < $2::xid8::text::bigint",  # the horizon's newest transaction stays
}
_TABLES = (*_IS_COLLECTABLE, "history", "decisions", "schemas", "bundles", "tenants", "moments")

_LIMITS = "SET LOCAL lock_timeout = '50ms'; SET LOCAL statement_timeout = '{}s'"
# The planner does not know how small the sample is, and would compile the statement or start workers.
_PLAIN_PLAN = "SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0"

_END_OF_ALL = "SELECT coalesce((SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1)::text::bigint, 0) + 1"
# The horizon can be ahead of the window, as after a reset or a change of the window.
_END_OF_WINDOW = f"""
SELECT greatest(pg_snapshot_xmax(snapshot), (SELECT pg_snapshot_xmax(snapshot) FROM ({NEWEST_OLD_MOMENT}) AS old))
FROM {HORIZON}
"""

_MEASURE = """
WITH RECURSIVE tree (id) AS (
    SELECT $1::text::regclass::oid UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = id
)
SELECT sum(pg_total_relation_size(id))::bigint,
    sum(pg_relation_size(id))::bigint / current_setting('block_size')::bigint, count(*) > 1
FROM tree
"""

_COUNT = (
    "SELECT count(*), count(*) FILTER (WHERE {is_collectable}) FROM ringward.{table} TABLESAMPLE SYSTEM ($1) {seed}"
)


async def measure_tables(pool: Pool, window_s: float | None) -> TableSizes:
    """See ``Storage.measure_tables``."""
    sizes = TableSizes()
    end = None
    with _noting_error(sizes, "transactions" if window_s is None else "horizon"):
        end = await _end_of_collection(pool, window_s)
    for table in _TABLES:
        with _noting_error(sizes, table):
            await _measure_table(pool, table, end=end, into=sizes)
    return sizes


async def _end_of_collection(pool: Pool, window_s: float | None) -> int:
    """Return the transaction id below which garbage collection would remove expired rows now."""
    if window_s is None:
        (end,) = await _fetch_row(pool, _END_OF_ALL)
    else:
        (end,) = await _fetch_row(pool, _END_OF_WINDOW, window_s)
    return int(end)


async def _measure_table(pool: Pool, table: str, *, end: int | None, into: TableSizes) -> None:
    """Add the figures of one table; its size stays even if counting its rows fails.

    Args:
        end: The result of ``_end_of_collection``; None if it is unknown.
    """
    size_bytes, pages, is_partitioned = await _fetch_row(pool, _MEASURE, f"ringward.{table}")
    into.size_bytes[table] = size_bytes
    share = SAMPLED_PAGES / max(pages, SAMPLED_PAGES)
    # With a fixed seed, all nodes read the same pages each time, which stay cached. But all partitions would be read
    # at the same few page numbers.
    seed = "" if is_partitioned else "REPEATABLE (0)"
    if end is None or table not in _IS_COLLECTABLE:
        statement = _COUNT.format(table=table, is_collectable="false", seed=seed)
        rows, _ = await _fetch_row(pool, statement, 100 * share)
    else:
        statement = _COUNT.format(table=table, is_collectable=_IS_COLLECTABLE[table], seed=seed)
        rows, collectable = await _fetch_row(pool, statement, 100 * share, end)
        into.collectable_rows[table] = round(collectable / share)
    into.rows[table] = round(rows / share)


async def _fetch_row(pool: Pool, statement: str, *arguments: object) -> asyncpg.Record:
    """Return the one row of a statement that runs within the time limits."""

    async def fetch(connection: PooledConnection) -> asyncpg.Record:
        await connection.execute(f"{_LIMITS.format(STATEMENT_TIMEOUT_S)}; {_PLAIN_PLAN}")
        (row,) = await connection.fetch(statement, *arguments)
        return row

    return await pool.read_in_transaction(fetch)


@contextmanager
def _noting_error(sizes: TableSizes, table: str) -> Iterator[None]:
    """Record an error instead of raising it, since a lock or a missing privilege concerns only one table."""
    try:
        yield
    except AuthzError as error:
        sizes.errors[table] = str(error)

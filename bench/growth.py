"""Records how a PostgreSQL database grows during an import: its size, and the rate, WAL and checkpoints of each tenth.

Progress is read from the size of the tables without their indexes. Rows of one shape fill them evenly, so this works
for any product. Counting the rows would slow the import down, and PostgreSQL's statistics lag by seconds.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import pairwise
from typing import NamedTuple

from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings

TENTHS = range(1, 11)

_POLL_S = 0.25
_READ = """
SELECT sum(pg_relation_size(oid))::float8,
       sum(pg_total_relation_size(oid))::float8,
       (pg_current_wal_insert_lsn() - '0/0')::float8,
       (SELECT {checkpoints})::float8
FROM pg_class WHERE relkind = 'r' AND oid >= 16384  -- no catalogs"""
_CHECKPOINTS = "num_timed + num_requested FROM pg_stat_checkpointer"
_CHECKPOINTS_BEFORE_17 = "checkpoints_timed + checkpoints_req FROM pg_stat_bgwriter"


class GrowthReading(NamedTuple):
    """The state of a database at one moment; the WAL and the checkpoints are totals of its server.

    Attributes:
        disk_bytes: The size of all tables with their indexes.
    """

    at_s: float
    table_bytes: float
    disk_bytes: float
    wal_bytes: float
    checkpoints: float


@asynccontextmanager
async def record_growth(uri: str) -> AsyncIterator[Sequence[GrowthReading]]:
    """Yield a list that receives readings from the start of the context until its end."""
    connection = await open_connection(PostgresSettings(uri))
    has_checkpointer = connection.get_server_version().major >= 17
    statement = _READ.format(checkpoints=_CHECKPOINTS if has_checkpointer else _CHECKPOINTS_BEFORE_17)
    readings: list[GrowthReading] = []
    is_over = asyncio.Event()

    async def read() -> None:
        (row,) = await connection.fetch(statement)
        readings.append(GrowthReading(time.monotonic(), *row))

    async def keep_reading() -> None:
        while not is_over.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(is_over.wait(), _POLL_S)
            await read()

    try:
        await read()
        reading = asyncio.create_task(keep_reading())
        try:
            yield readings
        finally:
            is_over.set()
            await reading
    finally:
        await connection.close()


def growth_figures(readings: Sequence[GrowthReading], rows: int) -> Mapping[str, float]:
    """Return ``row_bytes``, ``wal_mb`` and ``checkpoints`` of an import, and the last two and the rate by tenth."""
    first = readings[0]
    last = readings[-1]
    figures = {"row_bytes": (last.disk_bytes - first.disk_bytes) / rows, **_used_between(first, last)}
    grown_bytes = last.table_bytes - first.table_bytes
    # A few rows may fit into the pages that exist already.
    if grown_bytes <= 0:
        return figures
    bounds = [_reading_at(readings, first.table_bytes + grown_bytes * tenth / len(TENTHS)) for tenth in TENTHS[:-1]]
    for tenth, (start, end) in zip(TENTHS, pairwise((first, *bounds, last)), strict=True):
        figures[tenth_figure(tenth, "items_per_s")] = rows / len(TENTHS) / (end.at_s - start.at_s)
        figures |= {tenth_figure(tenth, name): value for name, value in _used_between(start, end).items()}
    return figures


def tenth_figure(tenth: int, name: str) -> str:
    """Return the key in ``Sample.figures`` of a figure for one tenth of an import."""
    return f"{name}_of_tenth_{tenth}"


def _used_between(start: GrowthReading, end: GrowthReading) -> dict[str, float]:
    return {"wal_mb": (end.wal_bytes - start.wal_bytes) / 1e6, "checkpoints": end.checkpoints - start.checkpoints}


def _reading_at(readings: Sequence[GrowthReading], table_bytes: float) -> GrowthReading:
    """Estimate the reading of the moment at which the tables reached a size, from the two readings around it."""
    before, after = next(pair for pair in pairwise(readings) if pair[1].table_bytes >= table_bytes)
    share = (table_bytes - before.table_bytes) / (after.table_bytes - before.table_bytes)
    return before._replace(
        at_s=before.at_s + share * (after.at_s - before.at_s),
        table_bytes=table_bytes,
        wal_bytes=before.wal_bytes + share * (after.wal_bytes - before.wal_bytes),
    )

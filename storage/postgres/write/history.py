"""Reads and removes rows of the history."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence, Set
from datetime import datetime
from typing import Any, cast

import asyncpg

from ringward.model.erasure import PastErasure, SubjectGrants
from ringward.model.history import HistoryEntry, HistoryFilter
from ringward.model.renames.log import RenameLog, rename_log_of
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.model.undo import RowUndo, Undo, plan_lost
from ringward.storage.base import RetentionReport
from ringward.storage.history.entries import COLUMNS, HIDE, microseconds_of, time_of
from ringward.storage.history.erasure import MARKS, add_mark, read_erasures, read_unfinished, remove_mark
from ringward.storage.history.grants import find_grants
from ringward.storage.history.pages import HistoryScan, read_history
from ringward.storage.history.retention import (
    LAST_TRUNCATION,
    OLD_SCHEMA_ENTRIES,
    WATERMARK,
    WATERMARK_TENANT,
    Retention,
    read_oldest_time,
    read_watermark,
    watermark_of,
)
from ringward.storage.history.scans import Sql, SqlRunner
from ringward.storage.history.undo import OTHER_SIDE, EntryWindow, KeyPart, UndoDecisions, parts_of
from ringward.storage.postgres.epochs import EpochReader
from ringward.storage.postgres.horizon import TIMELINE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.head_query import CLOCK
from ringward.storage.postgres.rename_log import READ_RENAME_LOG
from ringward.storage.postgres.write.changes import FIND_BY_KEY
from ringward.storage.postgres.write.row_entries import BY_INDEX_ORDER, RowScan, may_be_in_rows, read_row_entries
from ringward.storage.reads import Page, PageRequest

# Steps from each tenant's oldest row to the next tenant's, so that no index by time alone is needed.
_TENANTS_WITH_OLD_ROWS = """
WITH RECURSIVE oldest AS (
    (SELECT tenant, changed_at FROM ringward.history ORDER BY tenant, changed_at LIMIT 1)
    UNION ALL
    SELECT next.* FROM oldest CROSS JOIN LATERAL (
        SELECT tenant, changed_at FROM ringward.history WHERE tenant > oldest.tenant ORDER BY tenant, changed_at LIMIT 1
    ) AS next
)
SELECT tenant FROM oldest WHERE changed_at < $2 AND (
    SELECT changed_at FROM ringward.history WHERE tenant = oldest.tenant AND changed_at >= $1
    ORDER BY changed_at LIMIT 1
) < $2 ORDER BY tenant
"""
_TRY_LOCK = "SELECT pg_try_advisory_xact_lock(x'72776764'::int, 2)"  # beside the lock of garbage collection
# Skips what the deletion of a tenant has locked, so that the two cannot deadlock.
_REMOVE = "DELETE FROM ringward.history WHERE ctid = ANY (ARRAY(SELECT ctid FROM ringward.history WHERE"
_HIDE = f"""
UPDATE ringward.history SET {HIDE}
WHERE ctid = ANY (ARRAY(SELECT ctid FROM ringward.history WHERE {OLD_SCHEMA_ENTRIES} FOR UPDATE SKIP LOCKED))
"""  # noqa: S608 - constants

# Parameters: $1 tenant, then the fields of the windows. The range and its order leave the planner only the index by
# that side, since sorting is disabled. IS TRUE makes it hash the other ids, instead of repeating the search for each.
_WINDOWS = f"""
SELECT place, {COLUMNS}, number = size
FROM unnest($2::text[], $3::text[], $4::timestamptz[], $5::bigint[], $6::int[])
    WITH ORDINALITY AS wanted (wanted_type, wanted_id, before_time, before_id, size, place)
CROSS JOIN LATERAL (
    SELECT *, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number FROM (
        SELECT * FROM ringward.entries
        WHERE NOT is_in_row AND tenant = $1 AND {{side}}_type = wanted_type AND {{side}}_id >= wanted_id
            AND ({{side}}_id, changed_at, id) < (wanted_id, before_time, before_id)
        ORDER BY {{side}}_id DESC, changed_at DESC, id DESC LIMIT size
    ) AS scanned
) AS history
WHERE number = size OR ({{other}}_id IN (SELECT unnest($7::text[]))) IS TRUE
"""  # noqa: S608 - constants

# The value of a reset's entry is at least its own time. Release 0.6.0 gave the retention's entry no reason, so once
# the retention has passed that entry, it counts as a reset too.
_LAST_RESET = f"""
SELECT max(changed_at) FROM ringward.history WHERE tenant = '{WATERMARK_TENANT}' AND reason = ''
    AND value >= lpad((extract(epoch FROM changed_at) * 1e6)::bigint::text, 20, '0')
"""  # noqa: S608 - a constant


async def decide_undo(
    connection: asyncpg.Connection, tenant: str, undo: Undo, parts: Sequence[KeyPart]
) -> Sequence[RowUndo]:
    """Read the entries of an undo's rows, and return what to do with each; the transaction needs ``FIND_BY_KEY``."""
    ((time, timeline),) = await connection.fetch(f"SELECT {CLOCK}, {TIMELINE}")
    # Tested in the transaction, since a retry after a lost connection may run on another server.
    if await EpochReader().is_lost(connection.fetch, timeline, undo.planned_at):
        raise plan_lost()
    marks = await connection.fetch(MARKS, tenant)
    truncated_at = await connection.fetchval(LAST_TRUNCATION, tenant)
    decisions = UndoDecisions(tenant, undo, marks=marks, time=time, truncated_at=truncated_at)
    for part in parts:
        decisions.begin(part)
        decisions.add_from_rows(await read_row_entries(connection, tenant, decisions.relationships()))
        for windows in decisions.reads(part):
            for window, rows in zip(windows, await _read_windows(connection, tenant, windows), strict=True):
                decisions.add(window, rows)
                await give_way()
        decisions.decide(watermark_of(await connection.fetchval(WATERMARK)))
    return decisions.rows()


async def _read_windows(
    connection: asyncpg.Connection, tenant: str, windows: Sequence[EntryWindow]
) -> Sequence[Sequence[Sequence[Any]]]:
    """Return the rows of each window; all windows are of one side."""
    side = windows[0].side
    columns = zip(*((each.type, each.id, *each.before, each.size) for each in windows), strict=True)
    other_ids = list({id_ for each in windows for id_ in each.other_ids})
    found: list[list[Sequence[Any]]] = [[] for _ in windows]
    for row in await connection.fetch(_WINDOWS.format(side=side, other=OTHER_SIDE[side]), tenant, *columns, other_ids):
        found[row[0] - 1].append(row[1:])
    return found


class PostgresTable:
    """Implements ``HistoryTable`` on a pool, or within the transaction of a connection."""

    window_rows = 20_000  # about 10 ms of the server
    max_rows = 1001  # the largest page of the API, which would otherwise be sorted twice

    def __init__(self, database: Pool | asyncpg.Connection) -> None:
        self._database = database

    def source(self, index: str) -> str:  # noqa: ARG002 - the planner chooses
        """See HistoryTable."""
        return "(SELECT * FROM ringward.entries WHERE NOT is_in_row) AS history"

    async def fetch(self, statement: str, arguments: Sequence[object]) -> Sequence[Sequence[Any]]:
        """See HistoryTable."""
        return [tuple(row) for row in await self._database.fetch(statement, *arguments)]


class PostgresHistory:
    """Implements ``HistoryStore`` and ``OldEntries`` on the writer.

    Raises as the methods of ``Pool``.
    """

    def __init__(self, pool: Pool, runner: SqlRunner) -> None:
        self._pool = pool
        self._runner = runner
        self._retention = Retention(self, runner)

    async def read(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        if not may_be_in_rows(where):
            return await read_history(PostgresTable(self._pool), tenant, where, page)

        # An entry moves to the table when its row expires, so both scans must see the same state.
        async def read(connection: asyncpg.Connection) -> Page[HistoryEntry]:
            await connection.execute(BY_INDEX_ORDER)
            return await read_history(PostgresTable(connection), tenant, where, page, scan_types=(RowScan, HistoryScan))

        return await self._pool.read_in_transaction(read)

    async def remove(self, retention_s: float, report: RetentionReport | None = None) -> int:
        """See HistoryStore; it stops early if another node is removing entries."""
        report = report or RetentionReport()
        ((end,),) = await self._pool.fetch("SELECT clock_timestamp() - make_interval(secs => $1)", retention_s)
        await self._retention.remove(microseconds_of(end), retention_s, report)
        return report.entries_removed

    def stored_time(self, time_us: int) -> datetime:
        """See OldEntries."""
        return time_of(time_us)

    async def tenants_with_entries(self, start_us: int, end_us: int) -> AsyncIterator[str]:
        """See OldEntries."""
        for (tenant,) in await self._pool.fetch(_TENANTS_WITH_OLD_ROWS, time_of(start_us), time_of(end_us)):
            yield tenant

    async def read_renames(self, tenant: str) -> RenameLog:
        """See OldEntries."""
        ((steps,),) = await self._pool.fetch(READ_RENAME_LOG, tenant)
        return rename_log_of(steps)

    async def hide_schema_entries(self, tenant: str, end_us: int) -> int:
        """See OldEntries."""
        return await self._runner.execute(Sql(_HIDE, (tenant, time_of(end_us))))

    async def remove_window(self, window: Sql, is_removable: str, end_us: int) -> int | None:
        """See OldEntries."""
        text, arguments = window.after(_REMOVE).then(f"AND {is_removable} FOR UPDATE SKIP LOCKED))")
        async with self._pool.transaction(FIND_BY_KEY) as connection:
            if not await connection.fetchval(_TRY_LOCK):
                return None
            # If a failover has lost the watermark, an undo would take the history for complete.
            watermark = watermark_of(await connection.fetchval(WATERMARK))
            if watermark is None or watermark < time_of(end_us):
                return None
            return int((await connection.execute(text, *arguments)).rpartition(" ")[2])

    async def complete_since(self) -> datetime | None:
        """See HistoryStore."""
        return await read_watermark(self._runner)

    async def last_reset(self) -> datetime | None:
        """See HistoryStore."""
        ((time,),) = await self._pool.fetch(_LAST_RESET)
        return cast("datetime | None", time)

    async def grants_of(
        self, tenant: str, subject: EntityRef, *, types: Set[str], relations: Set[str]
    ) -> SubjectGrants:
        """See HistoryStore."""
        return await find_grants(self._runner, tenant, subject, types=types, relations=relations)

    async def begin_erasure(self, tenant: str, subject: EntityRef) -> None:
        """See HistoryStore."""
        await add_mark(self._runner, tenant, subject)

    async def cancel_erasure(self, tenant: str, subject: EntityRef) -> None:
        """See HistoryStore."""
        await remove_mark(self._runner, tenant, subject)

    async def unfinished_erasures(self, tenant: str) -> Sequence[EntityRef]:
        """See HistoryStore."""
        return await read_unfinished(self._runner, tenant)

    async def erasures(self, tenant: str) -> Sequence[PastErasure]:
        """See HistoryStore."""
        return await read_erasures(self._runner, tenant)

    async def oldest_time(self, tenant: str) -> datetime | None:
        """See HistoryStore."""
        return await read_oldest_time(self._runner, tenant)

    async def plan_undo(self, tenant: str, undo: Undo) -> Sequence[RowUndo]:
        """See HistoryStore."""
        parts = await parts_of(undo)

        async def read(connection: asyncpg.Connection) -> Sequence[RowUndo]:
            await connection.execute(FIND_BY_KEY)
            return await decide_undo(connection, tenant, undo, parts)

        return await self._pool.read_in_transaction(read)

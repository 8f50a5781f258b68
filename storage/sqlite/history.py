"""Reads and removes rows of the history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any

from ringward.model.erasure import PastErasure
from ringward.model.history import HistoryEntry, HistoryFilter
from ringward.model.pacer import paced_step
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.model.undo import RowUndo, Undo
from ringward.storage.history.entries import HIDE, microseconds_of, time_of
from ringward.storage.history.erasure import add_mark, read_erasures, read_unfinished
from ringward.storage.history.pages import read_history
from ringward.storage.history.retention import (
    IS_REMOVABLE,
    OLD_SCHEMA_ENTRIES,
    WATERMARK_TENANT,
    RetentionProgress,
    raise_watermark,
    read_oldest_time,
    read_watermark,
    windows_between,
)
from ringward.storage.history.scans import Sql, SqlRunner
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.undo import plan_undo

_NEXT_TENANT = "SELECT tenant, changed_at FROM history WHERE tenant > ? ORDER BY tenant, changed_at LIMIT 1"
_HAS_ENTRY = "SELECT 1 FROM history WHERE tenant = ? AND changed_at >= ? AND changed_at < ? LIMIT 1"
_HIDE = f"UPDATE history INDEXED BY history_by_entity SET {HIDE} WHERE {OLD_SCHEMA_ENTRIES}"  # noqa: S608 - constants
_REMOVE = f"DELETE FROM history WHERE {IS_REMOVABLE} AND"  # noqa: S608 - a constant


class SqliteHistory:
    """Implements ``HistoryStore`` and ``HistoryTable``.

    Raises as ``Reader.rows`` and ``SqliteWriter.run``.
    """

    window_rows = 1000  # about a millisecond
    max_rows = 200

    def __init__(self, reader: Reader, runner: SqlRunner, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reader = reader
        self._runner = runner
        self._progress = RetentionProgress()

    def source(self, index: str) -> str:
        """See HistoryTable."""
        return f"history INDEXED BY {index}"

    async def fetch(self, statement: str, arguments: Sequence[object]) -> Sequence[Sequence[Any]]:
        """See HistoryTable; it lets the event loop run first."""
        await give_way()
        plain = [microseconds_of(value) if isinstance(value, datetime) else value for value in arguments]
        return [(time_of(row[0]), *row[1:]) for row in self._reader.rows(statement.replace("$", "?"), plain)]

    async def read(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        return await read_history(self, tenant, where, page)

    async def remove(self, retention_s: float) -> int:
        """See HistoryStore."""
        end_us = microseconds(self._clock() - retention_s)
        start_us = self._progress.start_of_pass(end_us, retention_s)
        removed = 0
        is_marked = False
        tenant = ""
        while rows := self._reader.rows(_NEXT_TENANT, (tenant,)):
            ((tenant, oldest_us),) = rows
            is_old = oldest_us < end_us and tenant != WATERMARK_TENANT
            if is_old and self._reader.rows(_HAS_ENTRY, (tenant, start_us, end_us)):
                if not is_marked:
                    await raise_watermark(self._runner, end_us)
                    is_marked = True
                removed += await self._runner.execute(Sql(_HIDE, (tenant, end_us)))
                async for window in windows_between(self._runner, tenant, start_us, end_us):
                    async with paced_step():
                        removed += await self._runner.execute(window.after(_REMOVE))
            await give_way()
        self._progress.finish_pass(start_us, end_us)
        return removed

    async def complete_since(self) -> datetime | None:
        """See HistoryStore."""
        return await read_watermark(self._runner)

    async def last_reset(self) -> datetime | None:
        """See HistoryStore; this store has no resets."""
        return None

    async def begin_erasure(self, tenant: str, subject: EntityRef) -> None:
        """See HistoryStore."""
        await add_mark(self._runner, tenant, subject)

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
        return await plan_undo(self._reader, tenant, undo, self._clock())

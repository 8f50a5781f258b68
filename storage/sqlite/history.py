"""Reads and removes rows of the history."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence, Set
from datetime import datetime
from typing import Any

from ringward.model.erasure import PastErasure, SubjectGrants
from ringward.model.history import HistoryEntry, HistoryFilter
from ringward.model.renames.log import RenameLog
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.model.undo import RowUndo, Undo
from ringward.storage.base import RetentionReport
from ringward.storage.history.entries import HIDE, microseconds_of, time_of
from ringward.storage.history.erasure import add_mark, read_erasures, read_unfinished, remove_mark
from ringward.storage.history.grants import find_grants
from ringward.storage.history.pages import read_history
from ringward.storage.history.retention import (
    OLD_SCHEMA_ENTRIES,
    Retention,
    read_oldest_time,
    read_watermark,
)
from ringward.storage.history.scans import Sql, SqlRunner
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.renames import read_log
from ringward.storage.sqlite.undo import plan_undo

_NEXT_TENANT = "SELECT tenant, changed_at FROM history WHERE tenant > ? ORDER BY tenant, changed_at LIMIT 1"
_HAS_ENTRY = "SELECT 1 FROM history WHERE tenant = ? AND changed_at >= ? AND changed_at < ? LIMIT 1"
_HIDE = f"UPDATE history INDEXED BY history_by_entity SET {HIDE} WHERE {OLD_SCHEMA_ENTRIES}"  # noqa: S608 - constants


class SqliteHistory:
    """Implements ``HistoryStore``, ``HistoryTable`` and ``OldEntries``.

    Raises as ``Reader.rows`` and ``SqliteWriter.run``.
    """

    window_rows = 1000  # about a millisecond
    max_rows = 200

    def __init__(self, reader: Reader, runner: SqlRunner, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reader = reader
        self._runner = runner
        self._retention = Retention(self, runner)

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

    async def remove(self, retention_s: float, report: RetentionReport | None = None) -> int:
        """See HistoryStore."""
        report = report or RetentionReport()
        await self._retention.remove(microseconds(self._clock() - retention_s), retention_s, report)
        return report.entries_removed

    def stored_time(self, time_us: int) -> int:
        """See OldEntries."""
        return time_us

    async def tenants_with_entries(self, start_us: int, end_us: int) -> AsyncIterator[str]:
        """See OldEntries."""
        tenant = ""
        while rows := self._reader.rows(_NEXT_TENANT, (tenant,)):
            ((tenant, oldest_us),) = rows
            if oldest_us < end_us and self._reader.rows(_HAS_ENTRY, (tenant, start_us, end_us)):
                yield tenant
            await give_way()

    async def read_renames(self, tenant: str) -> RenameLog:
        """See OldEntries."""
        return read_log(self._reader, tenant)

    async def hide_schema_entries(self, tenant: str, end_us: int) -> int:
        """See OldEntries."""
        return await self._runner.execute(Sql(_HIDE, (tenant, end_us)))

    async def remove_window(self, window: Sql, is_removable: str, end_us: int) -> int:  # noqa: ARG002 - no watermark is ever lost
        """See OldEntries."""
        return await self._runner.execute(window.after(f"DELETE FROM history WHERE {is_removable} AND"))  # noqa: S608

    async def complete_since(self) -> datetime | None:
        """See HistoryStore."""
        return await read_watermark(self._runner)

    async def last_reset(self) -> datetime | None:
        """See HistoryStore; this store has no resets."""
        return None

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
        return await plan_undo(self._reader, tenant, undo, self._clock())

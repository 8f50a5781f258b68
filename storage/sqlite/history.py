"""Reads and removes rows of the history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any

from ringward.model.history import HistoryEntry, HistoryFilter
from ringward.model.turns import give_way
from ringward.storage.history import IS_REMOVABLE, ROWS_PER_REMOVAL, microseconds_of, read_history, time_of
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.writer import SqliteWriter

_NEXT_TENANT = "SELECT tenant, changed_at FROM history WHERE tenant > ? ORDER BY tenant, changed_at LIMIT 1"
_REMOVE = f"""
DELETE FROM history WHERE rowid IN (
    SELECT rowid FROM history INDEXED BY history_by_time WHERE tenant = ? AND changed_at < ? AND {IS_REMOVABLE}
    ORDER BY changed_at LIMIT ?
)
"""  # noqa: S608 - a constant


class SqliteHistory:
    """Implements ``HistoryStore`` and ``HistoryTable``. Raises as ``Reader.rows`` and ``SqliteWriter.run``."""

    window_rows = 1000  # about a millisecond
    max_rows = 200

    def __init__(self, reader: Reader, writer: SqliteWriter, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._reader = reader
        self._writer = writer

    def source(self, index: str) -> str:
        """See HistoryTable."""
        return f"history INDEXED BY {index}"

    async def fetch(self, statement: str, arguments: Sequence[object]) -> Sequence[Sequence[Any]]:
        """See HistoryTable. Lets the event loop run first."""
        await give_way()
        plain = [microseconds_of(value) if isinstance(value, datetime) else value for value in arguments]
        return [(time_of(row[0]), *row[1:]) for row in self._reader.rows(statement.replace("$", "?"), plain)]

    async def read(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        return await read_history(self, tenant, where, page)

    async def remove(self, retention_s: float) -> int:
        """See HistoryStore."""
        before_us = microseconds(self._clock() - retention_s)
        removed, tenant = 0, ""
        while rows := self._reader.rows(_NEXT_TENANT, (tenant,)):
            ((tenant, oldest_us),) = rows
            while oldest_us < before_us and (step := await self._remove_some(tenant, before_us)):
                removed += step
            await give_way()
        return removed

    async def _remove_some(self, tenant: str, before_us: int) -> int:
        arguments = (tenant, before_us, ROWS_PER_REMOVAL)
        return await self._writer.run(lambda connection: connection.execute(_REMOVE, arguments).rowcount)

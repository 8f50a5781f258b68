"""Names the author of a transaction for the history's triggers, and reads and removes rows of the history."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any, TypeVar

from ringward.model.history import Author
from ringward.model.turns import give_way
from ringward.storage.history import IS_REMOVABLE, ROWS_PER_REMOVAL, microseconds_of, time_of
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.writer import SqliteWriter

T = TypeVar("T")

_NEXT_TENANT = "SELECT tenant, changed_at FROM history WHERE tenant > ? ORDER BY tenant, changed_at LIMIT 1"
_REMOVE = f"""
DELETE FROM history WHERE rowid IN (
    SELECT rowid FROM history INDEXED BY history_by_time WHERE tenant = ? AND changed_at < ? AND {IS_REMOVABLE}
    ORDER BY changed_at LIMIT ?
)
"""  # noqa: S608 - a constant


def as_author(
    connection: sqlite3.Connection, author: Author, now_us: int, work: Callable[[sqlite3.Connection], T]
) -> T:
    """Run ``work`` within a transaction, with its changes recorded under an author and a time."""
    connection.execute("INSERT INTO author VALUES (?, ?, ?, ?)", (now_us, *author))
    result = work(connection)
    connection.execute("DELETE FROM author")
    return result


class SqliteHistoryTable:
    """Implements ``HistoryTable``. Raises as ``Reader.rows`` and ``SqliteWriter.run``."""

    window_rows = 1000  # about a millisecond
    max_rows = 200

    def __init__(self, reader: Reader, writer: SqliteWriter) -> None:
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

    async def remove(self, before_us: int) -> int:
        """Remove the rows from before a time; return how many there were."""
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

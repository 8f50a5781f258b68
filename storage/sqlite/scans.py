"""Runs the statements of ``storage/history/scans.py``."""

from __future__ import annotations

from collections.abc import Sequence
from sqlite3 import Connection
from typing import Any

from ringward.model.history import Author
from ringward.model.turns import give_way
from ringward.storage.history.scans import Sql
from ringward.storage.sqlite.commits import SqliteCommitter
from ringward.storage.sqlite.layout import for_sqlite
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.writer import SqliteWriter


class SqliteRunner:
    """Implements ``SqlRunner``.

    Raises as ``Reader.rows`` and ``SqliteWriter.run``.
    """

    window_rows = 1000  # about a millisecond
    deletion_column = "is_deletion"
    release_entry = ""

    def __init__(self, reader: Reader, writer: SqliteWriter, committer: SqliteCommitter) -> None:
        self._reader = reader
        self._writer = writer
        self._committer = committer

    def contains(self, column: str) -> str:
        """See SqlRunner."""
        return f"instr(lower({column}), {{0}}) > 0"

    async def fetch(self, statement: Sql) -> Sequence[Sequence[Any]]:
        """See SqlRunner; it lets the event loop run first."""
        await give_way()
        return self._reader.rows(*for_sqlite(statement))

    async def execute(self, *statements: Sql, locking: str = "") -> int:  # noqa: ARG002 - one writer at a time
        """See SqlRunner."""
        return sum(await self._writer.run(lambda connection: _execute(connection, statements)))

    async def commit(self, tenant: str, statements: Sequence[Sql], author: Author) -> Sequence[int]:
        """See SqlRunner."""
        counts: list[int] = []

        def work(connection: Connection, _number: int) -> None:
            counts[:] = _execute(connection, statements)

        await self._committer.commit(tenant, work, author)
        return counts


def _execute(connection: Connection, statements: Sequence[Sql]) -> Sequence[int]:
    return [connection.execute(*for_sqlite(statement)).rowcount for statement in statements]

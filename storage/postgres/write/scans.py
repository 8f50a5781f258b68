"""Runs the statements of ``storage/history/scans.py``."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import asyncpg

from ringward.model.history import Author
from ringward.storage.history.scans import Sql
from ringward.storage.postgres.migrations.write_function import RELEASE_ENTRY
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.write.changes import FIND_BY_KEY, PLAN_FOR_FILTERS
from ringward.storage.postgres.write.locks import NO_LOCKS, locks_on_tenant
from ringward.storage.postgres.write.writer import PostgresWriter


class PostgresRunner:
    """Implements ``SqlRunner`` on the writer.

    Raises as ``Pool.fetch`` and ``PostgresWriter.commit``.
    """

    window_rows = 5000
    deletion_column = "was_deleted"
    release_entry = RELEASE_ENTRY

    def __init__(self, pool: Pool, writer: PostgresWriter) -> None:
        self._pool = pool
        self._writer = writer

    def contains(self, column: str) -> str:
        """See SqlRunner."""
        return f'strpos(lower({column}::text COLLATE "C"), {{0}}) > 0'

    async def fetch(self, statement: Sql) -> Sequence[Sequence[Any]]:
        """See SqlRunner."""
        return [tuple(row) for row in await self._pool.fetch(statement.text, *statement.arguments)]

    async def execute(self, *statements: Sql, locking: str = "") -> int:
        """See SqlRunner."""
        locks = locks_on_tenant(locking) if locking else NO_LOCKS
        return sum(await self._writer.run(lambda connection: _execute(connection, statements), locks))

    async def commit(self, tenant: str, statements: Sequence[Sql], author: Author) -> Sequence[int]:
        """See SqlRunner."""
        counts: list[int] = []

        async def work(connection: asyncpg.Connection) -> None:
            await connection.execute(FIND_BY_KEY)
            counts[:] = await _execute(connection, statements)

        await self._writer.commit(tenant, locks_on_tenant(tenant), work, author=author)
        return counts


async def _execute(connection: asyncpg.Connection, statements: Sequence[Sql]) -> Sequence[int]:
    await connection.execute(PLAN_FOR_FILTERS)
    return [int((await connection.execute(text, *arguments)).rpartition(" ")[2]) for text, arguments in statements]

"""Names the author of a transaction for the history's triggers, and reads and removes rows of the history."""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from ringward.model.history import UNKNOWN_AUTHOR, Author, HistoryEntry, HistoryFilter
from ringward.storage.history import IS_REMOVABLE, ROWS_PER_REMOVAL, read_history
from ringward.storage.postgres.pools import Pool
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
SELECT tenant FROM oldest WHERE changed_at < now() - $1::interval
"""
_TRY_LOCK = "SELECT pg_try_advisory_xact_lock(x'72776764'::int, 2)"  # beside the lock of garbage collection
# Skips what the deletion of a tenant has locked, so that the two cannot deadlock.
_REMOVE = f"""
DELETE FROM ringward.history WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM ringward.history WHERE tenant = $1 AND changed_at < now() - $2::interval AND {IS_REMOVABLE}
    ORDER BY changed_at LIMIT $3 FOR UPDATE SKIP LOCKED
))
"""  # noqa: S608 - a constant


def author_statement(author: Author) -> str:
    """Return SQL that names the author until the transaction ends.

    It has no parameters, so that it can be sent together with BEGIN. Hexadecimal digits need no quoting.
    """
    if author == UNKNOWN_AUTHOR:
        return ""
    return f"SET LOCAL ringward.author = '{json.dumps(author, ensure_ascii=False).encode(errors='replace').hex()}';"


class PostgresHistory:
    """Implements ``HistoryStore`` and ``HistoryTable`` on the writer. Raises as the methods of ``Pool``."""

    window_rows = 20_000  # about 10 ms of the server
    max_rows = 1000

    def __init__(self, pool: Pool) -> None:
        self._pool = pool

    def source(self, index: str) -> str:  # noqa: ARG002 - the planner chooses
        """See HistoryTable."""
        return "ringward.history"

    async def fetch(self, statement: str, arguments: Sequence[object]) -> Sequence[Sequence[Any]]:
        """See HistoryTable."""
        return [tuple(row) for row in await self._pool.fetch(statement, *arguments)]

    async def read(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """See HistoryStore."""
        return await read_history(self, tenant, where, page)

    async def remove(self, retention_s: float) -> int:
        """See HistoryStore. Stops when it finds another node at the same work."""
        retention = timedelta(seconds=retention_s)
        removed = 0
        for (tenant,) in await self._pool.fetch(_TENANTS_WITH_OLD_ROWS, retention):
            step = ROWS_PER_REMOVAL
            while step == ROWS_PER_REMOVAL:
                async with self._pool.transaction() as connection:
                    if not await connection.fetchval(_TRY_LOCK):
                        return removed
                    status = await connection.execute(_REMOVE, tenant, retention, ROWS_PER_REMOVAL)
                step = int(status.rpartition(" ")[2])
                removed += step
        return removed

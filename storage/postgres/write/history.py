"""Names the author of a transaction for the history's triggers, and reads and removes rows of the history."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from ringward.model.errors import Conflict
from ringward.model.history import UNKNOWN_AUTHOR, Author, HistoryEntry, HistoryFilter
from ringward.storage.base import Changeset
from ringward.storage.history import (
    IS_REMOVABLE,
    RetentionProgress,
    microseconds_of,
    read_history,
    stored_author,
    time_of,
    windows_between,
)
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.write.changes import USE_INDEXES
from ringward.storage.reads import Page, PageRequest
from ringward.storage.scans import SqlRunner
from ringward.storage.tables import TUPLES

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
) < $2
"""
_TRY_LOCK = "SELECT pg_try_advisory_xact_lock(x'72776764'::int, 2)"  # beside the lock of garbage collection
# Skips what the deletion of a tenant has locked, so that the two cannot deadlock.
_REMOVE = "DELETE FROM ringward.history WHERE ctid = ANY (ARRAY(SELECT ctid FROM ringward.history WHERE"
_UNLESS_LOCKED = f"AND {IS_REMOVABLE} FOR UPDATE SKIP LOCKED))"


def author_statement(author: Author) -> str:
    """Return SQL that names the author until the transaction ends.

    It has no parameters, so that it can be sent together with BEGIN. Hexadecimal digits need no quoting.
    """
    if author == UNKNOWN_AUTHOR:
        return ""
    text = json.dumps(stored_author(author), ensure_ascii=False)
    return f"SET LOCAL ringward.author = '{text.encode(errors='replace').hex()}';"


def authors_setting(writes: Sequence[tuple[Author, Sequence[Changeset]]]) -> str:
    """Return the setting that names the author of each changed key (migration 8).

    A single author needs no keys. Raises Conflict, which splits the group, if keys with spaces make the setting
    ambiguous.
    """
    places: dict[str, int] = {}
    for place, (_, changesets) in enumerate(writes):
        for changes in changesets:
            for key in changes.keys:
                # The trigger joins six columns with spaces, so an attribute's shorter key is padded to match.
                if places.setdefault(" ".join(key) + " " * (len(TUPLES.columns) - len(key)), place) != place:
                    raise Conflict(f"{key} cannot be told from the key of another write")
    authors = [stored_author(author) for author, _ in writes]
    text = json.dumps([authors, places] if len(authors) > 1 else [authors], ensure_ascii=False)
    return text.encode(errors="replace").decode()


class PostgresHistory:
    """Implements ``HistoryStore`` and ``HistoryTable`` on the writer.

    Raises as the methods of ``Pool``.
    """

    window_rows = 20_000  # about 10 ms of the server
    max_rows = 1000

    def __init__(self, pool: Pool, runner: SqlRunner) -> None:
        self._pool = pool
        self._runner = runner
        self._progress = RetentionProgress()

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
        """See HistoryStore; it stops early if another node is removing entries."""
        ((end,),) = await self._pool.fetch("SELECT now() - make_interval(secs => $1)", retention_s)
        start_us = self._progress.start_of_pass(microseconds_of(end), retention_s)
        removed = 0
        for (tenant,) in await self._pool.fetch(_TENANTS_WITH_OLD_ROWS, time_of(start_us), end):
            async for window in windows_between(self._runner, tenant, time_of(start_us), end):
                text, arguments = window.after(_REMOVE).then(_UNLESS_LOCKED)
                async with self._pool.transaction(USE_INDEXES) as connection:
                    if not await connection.fetchval(_TRY_LOCK):
                        return removed
                    removed += int((await connection.execute(text, *arguments)).rpartition(" ")[2])
        self._progress.finish_pass(start_us, microseconds_of(end))
        return removed

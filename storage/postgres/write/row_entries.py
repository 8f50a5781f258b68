"""Searches the entries of the history that live rows of ``tuples`` hold (migration 15).

No index has these entries in the order of their positions. The index by time lacks the id, so that the rows of a
transaction, at most a thousand, share one key. The indexes by entity and by subject lack the time. So each statement
takes a limited number of rows from one index, and sorts them.

The statements name the table instead of the view ``entries``, since only an order that ends with ``expired`` singles
out the index by entity. They need ``BY_INDEX_ORDER``.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import takewhile
from typing import Any

import asyncpg

from ringward.model.history import HistoryFilter, ItemKind
from ringward.model.tuples import RelationTuple
from ringward.storage.history.entries import COLUMNS, HistoryPosition
from ringward.storage.history.pages import HistoryScan, ScanWindow, Turn
from ringward.storage.postgres.write.changes import FIND_BY_KEY
from ringward.storage.tables import TUPLES

BY_INDEX_ORDER = f"{FIND_BY_KEY} SET LOCAL enable_incremental_sort = off;"
"""SQL after which the order of a subquery decides its index, whatever the statistics say."""

_FEW_ROWS = 2000  # sorted before any scan by time
_MANY_ROWS = 100_000  # about 100 ms of the server

_LIVE = f"expired >= '{2**63 - 1}'"
_KEY = ", ".join(TUPLES.columns)
_ENTRIES = f"""
SELECT written_at AS changed_at, id, {ItemKind.RELATIONSHIP:d} AS kind, false AS is_deletion, tenant, {_KEY},
    NULL::smallint AS value_kind, NULL::text AS value, caller, request_id, reason
FROM ringward.tuples WHERE
"""

# Parameters: $1 tenant, then the columns of the keys.
_OF_KEYS = f"""
SELECT {COLUMNS}, false
FROM unnest({", ".join(f"${number}::text[]" for number in range(2, 8))}) AS wanted (a, b, c, d, e, f)
CROSS JOIN LATERAL (
    {_ENTRIES} tenant = $1 AND ({_KEY}) = (a, b, c, d, e, f) AND {_LIVE} ORDER BY expired LIMIT 1
) AS live
WHERE changed_at IS NOT NULL
"""

# Parameters: $1 tenant, $2 and $3 the times at which the scan begins and ends, $4 how many rows to pass.
_WINDOW_END = """
SELECT written_at FROM ringward.tuples WHERE tenant = $1 AND written_at < $2 AND written_at >= $3
ORDER BY written_at DESC LIMIT 1 OFFSET $4
"""

_BY_ENTITY, _BY_SUBJECT = TUPLES.indexes
_INDEXES = (_BY_ENTITY._replace(columns=(*_BY_ENTITY.columns, "expired")), _BY_SUBJECT)


def may_be_in_rows(where: HistoryFilter) -> bool:
    """Return whether a filter can select the write of a relationship."""
    return not where.is_deletion and (not where.kinds or ItemKind.RELATIONSHIP in where.kinds)


async def read_row_entries(
    connection: asyncpg.Connection, tenant: str, keys: Sequence[RelationTuple]
) -> Sequence[Sequence[Any]]:
    """Return the entries that the live rows with these keys hold, as rows of an ``EntryWindow``."""
    if not keys:
        return ()
    return [tuple(row) for row in await connection.fetch(_OF_KEYS, tenant, *zip(*keys, strict=True))]


class RowScan(HistoryScan):
    """Scans the entries in live rows.

    A filter with an entity or a subject has two ways: to sort all rows of that one, or to scan the tenant by time.
    Either may be far longer than the other, so they take growing turns.
    """

    def _plan(self) -> Sequence[Turn]:
        first, *others = (partial(self._by_time, size) for size in self._window_sizes())
        return [partial(self._by_key, _FEW_ROWS), first, partial(self._by_key, _MANY_ROWS), *others]

    async def _by_time(self, size: int) -> ScanWindow:
        """Return a window of at least ``size`` rows, which ends with a whole transaction."""
        assert self.rest is not None
        arguments = (self._equal["tenant"], self.rest.time, self._end.time, size - 1)
        rows = await self._table.fetch(_WINDOW_END, arguments)
        found = f"tenant = {self._places['tenant']} AND written_at BETWEEN $3 AND $1 ORDER BY written_at DESC"
        return ScanWindow(_source(found), HistoryPosition(rows[0][0], 0) if rows else None)

    async def _by_key(self, most: int) -> ScanWindow | None:
        """Return all rows of the entity or of the subject, whichever has fewer; None if both have over ``most``."""
        window = None
        for index in _INDEXES:
            led = ["tenant", *takewhile(self._equal.__contains__, index.columns[:-1])]
            if len(led) < 3:
                continue  # it lacks the type or the id
            counted = index.search([f"${number}" for number, _ in enumerate(led, 2)])
            statement = f"SELECT count(*) FROM (SELECT FROM ringward.tuples WHERE {counted} LIMIT $1) AS found"
            ((count,),) = await self._table.fetch(statement, (most + 1, *(self._equal[column] for column in led)))
            if count <= most:
                found = index.search([self._places[column] for column in led])
                window = ScanWindow(_source(f"{_LIVE} AND {found}"), None)
                most = count
            if count <= self._limit:
                break
        return window


def _source(found: str) -> str:
    """Return the source of a window. OFFSET keeps the conditions of the page from choosing another index."""
    return f"({_ENTRIES} {found} OFFSET 0) AS entries"

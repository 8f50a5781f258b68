"""Reads pages of tuples and attributes in the order they were written, which is the order of row ids.

A filter that names a type and ids of entities or subjects uses an index and sorts the result, as long as the index
finds few rows. All other pages come from the scans of ``storage/scans/paging.py``. Either way each statement reads a
limited number of rows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from heapq import nsmallest

import asyncpg

from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import NO_ROWS, is_searchable
from ringward.storage.postgres.snapshots import visible
from ringward.storage.reads import Page, PageRequest
from ringward.storage.scans.paging import PageRow, Scan, ScanStep, SortedRows, scan_page
from ringward.storage.tables import COSTLY_SORT, Index, Restriction, Table
from ringward.storage.tokens import page_of_rows, row_id_of

_LED_ROWS = 5000  # the most index entries that one statement sorts, some 10 ms; more are scanned in steps
_IDS_PER_STATEMENT = 1000
_MAX_ROWS = 2000  # what the driver decodes in two or three milliseconds, all at once
_MAX_STEP = 8000  # by id; a step of an index has a quarter, so it returns at most _MAX_ROWS


@dataclass(frozen=True, slots=True)
class PostgresSelection:
    """Selects the rows of one tenant that are visible at a snapshot and match a restriction.

    Attributes:
        sorted_rows: Tried before any scan, if an index finds too many rows.
    """

    table: Table
    tenant: str
    snapshot: Snapshot
    restriction: Restriction
    sorted_rows: SortedRows | None = None


async def read_page[T](
    reads: SnapshotReads, *, selection: PostgresSelection, page: PageRequest, make: Callable[[Sequence[object]], T]
) -> Page[T]:
    """Return one page of a selection.

    Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token, and as ``SnapshotReads.fetch``.

    Args:
        make: Turns the values of the table's columns into an item.
    """
    rows = await _PostgresPager(reads, selection).rows(first=row_id_of(page.token), limit=page.size + 1)
    return await page_of_rows(rows, page.size, make=make)


# Parameters: $2 tenant, $3 the id to begin at, $4 how many rows at most, then the allowed values of each restricted
# column, in order. Every result has at least one row, which says how many rows were examined. ``Index.search`` and the
# limit keep the planner to one descent into the index per id, whatever its statistics say.
_FIRST_VALUE = 5
_LISTED = {"entity_id", "subject_id", "name"}
_VISIBLE = visible("{at}")
# Looks up each listed id in an index, and sorts the result. ``led`` is the rows that match the index's leading columns.
_LED = """
WITH led AS MATERIALIZED (
  SELECT found.* FROM unnest({listed}::text[]) AS one (id) CROSS JOIN LATERAL (
    SELECT id, {columns}, created, expired FROM {table} {costly_sort} WHERE {search} LIMIT {most}
  ) AS found
  LIMIT {most}
)
SELECT looked.looked_at, NULL::text[] AS last_key, found.* FROM (SELECT count(*) AS looked_at FROM led) AS looked
LEFT JOIN (
  SELECT id, {columns} FROM led WHERE id >= $3 {rest} AND {visible} ORDER BY id LIMIT $4
) AS found ON true
"""
# The size of the step and the previous key follow the other parameters. The subquery hides the size from the planner,
# which would sort the tenant if it expected fewer rows than that.
_STEP = """
WITH scanned AS MATERIALIZED (
  SELECT id, {columns}, created, expired FROM {table} WHERE tenant = $2 {fixed} AND ({key}) > ({after})
  ORDER BY {key} FETCH FIRST (SELECT {size}::int) ROWS WITH TIES
)
SELECT looked.*, found.* FROM (SELECT count(*) AS looked_at, {last_key} AS last_key FROM scanned) AS looked
LEFT JOIN (SELECT id, {columns} FROM scanned WHERE id >= $3 {rest} AND {visible} ORDER BY id LIMIT $4) AS found ON true
"""


class _PostgresPager:
    """Finds the rows of a selection, each of which starts with its id."""

    def __init__(self, reads: SnapshotReads, selection: PostgresSelection) -> None:
        self._reads = reads
        self._selection = selection
        self._restriction = {
            column: [value for value in dict.fromkeys(values) if is_searchable(value)]
            for column, values in selection.restriction.items()
        }

    async def rows(self, *, first: int, limit: int) -> Sequence[PageRow]:
        """Return the ``limit`` rows with the lowest ids from ``first`` on; fewer if there are no more."""
        # A column has only values that can't be stored, so nothing matches. The snapshot must still be validated.
        if not all(self._restriction.values()):
            await self._reads.fetch(self._selection.snapshot, NO_ROWS)
            return ()
        for index in self._selection.table.indexes_for(self._restriction):
            found = await self._sorted(index, first=first, limit=limit)
            if found is not None:
                return found
        if self._selection.sorted_rows:
            few = await self._selection.sorted_rows()
            if few is not None:
                return [row for row in few if row[0] >= first][:limit]
        table = self._selection.table
        max_step = _MAX_STEP if self._restriction else _MAX_ROWS
        return await scan_page(
            self._step, table=table, restriction=self._restriction, first=first, limit=limit, max_step=max_step
        )

    async def _sorted(self, index: Index, *, first: int, limit: int) -> Sequence[PageRow] | None:
        """Return the rows found through an index, or None if there are too many to sort."""
        statement = _led_statement(self._selection.table, index, tuple(self._restriction))
        column = index.columns[1]
        listed = self._restriction[column]
        found: list[PageRow] = []
        for start in range(0, len(listed), _IDS_PER_STATEMENT):
            part = {**self._restriction, column: listed[start : start + _IDS_PER_STATEMENT]}
            rows = await self._fetch(statement, first, limit, part)
            if rows[0]["looked_at"] > _LED_ROWS:
                return None
            found = nsmallest(limit, [*found, *self._rows_in(rows)])
        return found

    async def _step(self, step: ScanStep) -> tuple[Sequence[PageRow], tuple[object, ...] | None]:
        statement = _step_statement(self._selection.table, step.scan, tuple(self._restriction))
        limit = min(step.limit, _MAX_ROWS)
        rows = await self._fetch(statement, step.first, limit, self._restriction, step.size, *step.after)
        found = list(self._rows_in(rows))
        # The limit may have cut off matches of a scan by id, so that continues after the last row returned.
        if not step.scan.fixed and len(found) == limit:
            return found, (found[-1][0],)
        return found, tuple(rows[0]["last_key"]) if rows[0]["looked_at"] >= step.size else None

    async def _fetch(
        self, statement: str, first: int, limit: int, restriction: Restriction, *more: object
    ) -> Sequence[asyncpg.Record]:
        values = (allowed if column in _LISTED else _only(*allowed) for column, allowed in restriction.items())
        return await self._reads.fetch(
            self._selection.snapshot, statement, self._selection.tenant, first, limit, *values, *more
        )

    def _rows_in(self, rows: Sequence[asyncpg.Record]) -> Iterator[PageRow]:
        """Return the rows of a result, without the one that only says how many were examined."""
        # Two columns describe the scan. The id and the table's columns follow.
        end = 3 + len(self._selection.table.columns)
        return (row[2:end] for row in rows if row[2] is not None)


def _only(value: str) -> str:
    """Return the value of a column that is compared with ``=``, so that a second one fails instead of being ignored."""
    return value


@lru_cache(maxsize=256)
def _led_statement(table: Table, index: Index, restricted: tuple[str, ...]) -> str:
    """Return the statement that searches an index by the columns that are restricted, up to the next list."""
    columns = index.columns
    led = list(columns[:2])
    for column in columns[2:]:
        if column not in restricted or column in _LISTED:
            break
        led.append(column)
    places = {column: f"${place}" for place, column in enumerate(restricted, _FIRST_VALUE)}
    values = ["one.id" if column == columns[1] else places[column] for column in led]
    return _filled(
        _LED,
        table,
        listed=places[columns[1]],
        costly_sort=COSTLY_SORT,
        search=index.search(["$2", *values]),
        rest=_condition(item for item in places.items() if item[0] not in led),
        most=str(_LED_ROWS + 1),
    )


@lru_cache(maxsize=256)
def _step_statement(table: Table, scan: Scan, restricted: tuple[str, ...]) -> str:
    """Return the statement for a step of a scan."""
    places = {column: f"${place}" for place, column in enumerate(restricted, _FIRST_VALUE)}
    single = {column: f"({place}::text[])[1]" if column in _LISTED else place for column, place in places.items()}
    size = _FIRST_VALUE + len(restricted)
    key = ", ".join(scan.key)
    return _filled(
        _STEP,
        table,
        fixed="".join(f" AND {column} = {single[column]}" for column in scan.fixed),
        key=key,
        size=f"${size}",
        after=", ".join(f"${place}" for place, _ in enumerate(scan.key, size + 1)),
        last_key=f"max(ARRAY[{key}])" if scan.fixed else "ARRAY[max(id)]",
        rest=_condition(item for item in places.items() if item[0] not in scan.fixed),
    )


def _condition(places: Iterable[tuple[str, str]]) -> str:
    return "".join(
        f" AND {column} IN (SELECT unnest({place}::text[]))" if column in _LISTED else f" AND {column} = {place}"
        for column, place in places
    )


def _filled(form: str, table: Table, **parts: str) -> str:
    for part, text in {
        **parts,
        "table": f"ringward.{table.name}",
        "columns": ", ".join(table.columns),
        "visible": _VISIBLE,
    }.items():
        form = form.replace(f"{{{part}}}", text)
    return form

"""Reads pages of tuples and attributes in the order they were written, which is the order of row ids.

A filter that names entities or subjects uses an index and sorts the result, as long as the index finds few rows.
All other pages come from the scans of ``storage/scans/paging.py``. Both ways let the event loop run about every
millisecond.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import nsmallest
from itertools import chain

from ringward.model.turns import give_way
from ringward.storage.reads import Page, PageRequest
from ringward.storage.scans.paging import ScanStep, SortedRows, scan_page
from ringward.storage.sqlite.layout import ROWS_PER_COMMIT
from ringward.storage.sqlite.reader import CommitRange, Reader, Row
from ringward.storage.tables import Index, Restriction, Table
from ringward.storage.tokens import page_of_rows, row_id_of

_NARROW_ROWS = 2000  # the most index entries that one slice sorts; more are scanned in steps
_IDS_PER_SLICE = 50
_MAX_STEP = 1000
_ROWS_PER_SLICE = 200


@dataclass(frozen=True, slots=True)
class SqliteSelection:
    """Selects the rows of one tenant that are visible at a commit and match a restriction.

    Attributes:
        number: The commit to read at.
        sorted_rows: Tried before any scan, if an index finds too many rows.
    """

    table: Table
    tenant: str
    number: int
    restriction: Restriction
    sorted_rows: SortedRows | None = None


async def read_page[T](
    reader: Reader,
    commit_range: CommitRange,
    *,
    selection: SqliteSelection,
    page: PageRequest,
    make: Callable[[Row], T],
) -> Page[T]:
    """Return one page of a selection.

    Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token, SnapshotExpired if the horizon passes the
    commit meanwhile, and what ``Reader`` raises.

    Args:
        make: Turns the columns of a row into an item.
    """
    pager = _SqlitePager(reader, commit_range, selection)
    rows = await pager.rows(first=row_id_of(page.token), limit=page.size + 1)
    return await page_of_rows(rows, page.size, make=make)


async def rows_in_slices(read_slice: Callable[[Row | None, int], list[Row]], *, limit: int) -> list[Row]:
    """Fetch up to ``limit`` rows in parts, and let the event loop run between them.

    Args:
        read_slice: Called with the last row so far, or None at first, and a limit. Returns the rows that follow.
    """
    rows: list[Row] = []
    while len(rows) < limit:
        wanted = min(limit - len(rows), _ROWS_PER_SLICE)
        part = read_slice(rows[-1] if rows else None, wanted)
        rows += part
        if len(part) < wanted:
            break
        await give_way()
    return rows


class _SqlitePager:
    """Finds the rows of a selection, each of which starts with its id."""

    def __init__(self, reader: Reader, commit_range: CommitRange, selection: SqliteSelection) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._selection = selection
        self._end = (selection.number + 1) * ROWS_PER_COMMIT  # rows from this id on were created later

    async def rows(self, *, first: int, limit: int) -> Sequence[Row]:
        """Return the ``limit`` rows with the lowest ids from ``first`` on; fewer if there are no more."""
        table = self._selection.table
        restriction = self._selection.restriction
        for index in table.indexes_for(restriction):
            found = await self._sorted(index, first=first, limit=limit)
            if found is not None:
                return found
        if self._selection.sorted_rows:
            few = await self._selection.sorted_rows()
            if few is not None:
                return [row for row in few if row[0] >= first][:limit]
        # Each step parses the filter's lists again, so longer lists get larger steps.
        max_step = max([_MAX_STEP, *map(len, restriction.values())])
        return await scan_page(
            self._step, table=table, restriction=restriction, first=first, limit=limit, max_step=max_step
        )

    async def _sorted(self, index: Index, *, first: int, limit: int) -> Sequence[Row] | None:
        """Return the rows found through an index, or None if there are too many to sort."""
        whole = self._selection.restriction
        listed = index.columns[1]
        found: Sequence[Row] = ()
        values = whole[listed]
        # Each slice parses the filter's other lists again, so the longer those are, the more ids a slice takes.
        step = max([_IDS_PER_SLICE, *(len(others) for column, others in whole.items() if column != listed)])
        for start in range(0, len(values), step):
            part = {**whole, listed: values[start : start + step]}
            if self._is_wide(index, part):
                return None
            found = nsmallest(limit, [*found, *self._fetch(index.name, part, first=first, limit=limit, bounds={})])
            await self._pause()
        return found

    async def _step(self, step: ScanStep) -> tuple[Sequence[Row], Row | None]:
        scan = step.scan
        restriction = self._selection.restriction
        fixed = {column: restriction[column] for column in scan.fixed}
        key = ", ".join(scan.key)
        places = ", ".join("?" * len(scan.key))
        bounds = {f"({key}) > ({places})": step.after}
        statement = (
            f"SELECT {key} FROM {self._selection.table.name} INDEXED BY {scan.index_name}"  # noqa: S608 - names are constants
            f" WHERE tenant = ?{condition_of(fixed)} AND ({key}) > ({places}) ORDER BY {key} LIMIT 1 OFFSET ?"
        )
        values = (self._selection.tenant, *parameters_of(fixed), *step.after, step.size - 1)
        if last := next(iter(self._reader.rows(statement, values)), None):
            bounds[f"({key}) <= ({places})"] = last
        # A unary plus keeps the planner from searching by that column instead of the bounds.
        rest = {f"+{column}": allowed for column, allowed in restriction.items() if column not in fixed}
        rows = self._fetch(scan.index_name, fixed | rest, first=step.first, limit=step.limit, bounds=bounds)
        await self._pause()
        # A scan by id can end at the first row of a later commit, since the snapshot sees none from there on.
        is_past_snapshot = last and not scan.fixed and last[0] >= self._end
        return rows, None if is_past_snapshot else last

    async def _pause(self) -> None:
        self._commit_range.ensure_readable(self._selection.number)
        await give_way()

    def _is_wide(self, index: Index, part: Restriction) -> bool:
        led = _leading(index, part)
        statement = (
            f"SELECT count(*) FROM (SELECT 1 FROM {self._selection.table.name} INDEXED BY {index.name}"  # noqa: S608 - names are constants
            f" WHERE tenant = ?{condition_of(led)} LIMIT ?)"
        )
        ((entries,),) = self._reader.rows(statement, (self._selection.tenant, *parameters_of(led), _NARROW_ROWS + 1))
        return int(entries) > _NARROW_ROWS

    def _fetch(
        self, index: str, restriction: Restriction, *, first: int, limit: int, bounds: Mapping[str, Row]
    ) -> list[Row]:
        """Return the matches of lowest id from ``first`` on.

        Args:
            bounds: Further SQL conditions, each with its parameters.
        """
        table = self._selection.table
        conditions = {**bounds, "+id >= ? AND +id < ? AND expired > ?": (first, self._end, self._selection.number)}
        statement = (
            f"SELECT id, {', '.join(table.columns)} FROM {table.name} INDEXED BY {index}"  # noqa: S608 - names are constants
            f" WHERE tenant = ?{condition_of(restriction)} AND {' AND '.join(conditions)} ORDER BY id LIMIT ?"
        )
        values = (*parameters_of(restriction), *chain(*conditions.values()))
        return self._reader.rows(statement, (self._selection.tenant, *values, limit))


def _leading(index: Index, restriction: Restriction) -> Restriction:
    """Return the part of a restriction that the index can search by; the rest has to be checked for each row."""
    led: dict[str, Sequence[str]] = {}
    for column in index.columns:
        if column not in restriction:
            break
        led[column] = restriction[column]
    return led


def condition_of(restriction: Restriction) -> str:
    """Return the SQL that follows a condition on the tenant: ``AND column = ? …``; empty if nothing is restricted."""
    return "".join(
        f" AND {column} = ?" if len(values) == 1 else f" AND {column} IN (SELECT value FROM json_each(?))"  # noqa: S608 - names are constants
        for column, values in restriction.items()
    )


def parameters_of(restriction: Restriction) -> Iterable[str]:
    """Yield the parameters of ``condition_of``, in order.

    A list of any length is one parameter. JSON text ends at NUL for SQLite, so values with one are left out; no stored
    name contains NUL.
    """
    for values in restriction.values():
        if len(values) == 1:
            yield values[0]
        else:
            yield json.dumps([value for value in values if "\0" not in value], ensure_ascii=False)

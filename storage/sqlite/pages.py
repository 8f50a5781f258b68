"""Reads pages of tuples and attributes in the order they were written, which is the order of row ids.

A filter that names entities or subjects uses an index and sorts the result, as long as the index finds few rows.
Otherwise the tenant's rows are scanned in order of id from the token on. So reading a wide selection page by page scans
the tenant once, and does not sort it again for each page. Both ways let the event loop run after about a millisecond.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from heapq import nsmallest
from operator import itemgetter
from typing import TypeVar

from ringward.model.turns import give_way
from ringward.storage.reads import Page, PageRequest
from ringward.storage.sqlite.layout import ROWS_PER_COMMIT
from ringward.storage.sqlite.reader import CommitRange, Reader, Row
from ringward.storage.tables import Index, Restriction, Table
from ringward.storage.tokens import page_of, row_id_of

T = TypeVar("T")

_NARROW_ROWS = 2000  # index entries looked at in one turn; more are walked in order of id
_IDS_PER_TURN = 50
_WINDOW_ROWS = 1000
_ROWS_PER_TURN = 200


@dataclass(frozen=True, slots=True)
class SqliteSelection:
    """Selects the rows of one tenant that are visible at a commit and match a restriction."""

    table: Table
    tenant: str
    number: int
    restriction: Restriction


async def read_page(
    reader: Reader,
    commit_range: CommitRange,
    *,
    selection: SqliteSelection,
    page: PageRequest,
    make: Callable[[Row], T],
) -> Page[T]:
    """Return one page of a selection. make: turns the columns of a row into an item.

    Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token, SnapshotExpired if the horizon passes the
    commit meanwhile, and what ``Reader`` raises.
    """
    pager = _SqlitePager(reader, commit_range, selection)
    rows = await pager.rows(first=row_id_of(page.token), limit=page.size + 1)
    return page_of(rows, page.size, make=lambda row: make(row[1:]), start=itemgetter(0))


async def rows_in_turns(turn: Callable[[Row | None, int], list[Row]], *, limit: int) -> list[Row]:
    """Fetch up to ``limit`` rows in parts, and let the event loop run between them.

    turn: returns at most so many rows that follow a given row, or the first rows for None.
    """
    rows: list[Row] = []
    while len(rows) < limit:
        wanted = min(limit - len(rows), _ROWS_PER_TURN)
        part = turn(rows[-1] if rows else None, wanted)
        rows += part
        if len(part) < wanted:
            break
        await give_way()
    return rows


class _SqlitePager:
    """Finds the rows of a selection. Each row starts with its id."""

    def __init__(self, reader: Reader, commit_range: CommitRange, selection: SqliteSelection) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._selection = selection
        self._end = (selection.number + 1) * ROWS_PER_COMMIT  # rows from this id on were created later

    async def rows(self, *, first: int, limit: int) -> Sequence[Row]:
        """Return the ``limit`` rows with the lowest ids from ``first`` on; fewer if there are no more."""
        for index in self._selection.table.indexes_for(self._selection.restriction):
            found = await self._sorted(index, first=first, limit=limit)
            if found is not None:
                return found
        return await self._walked(first=first, limit=limit)

    async def _sorted(self, index: Index, *, first: int, limit: int) -> Sequence[Row] | None:
        """Return the rows found through an index, or None if there are too many to sort."""
        whole, listed = self._selection.restriction, index.columns[1]
        found: Sequence[Row] = ()
        values = whole[listed]
        step = max([_IDS_PER_TURN, *(len(others) for column, others in whole.items() if column != listed)])
        for start in range(0, len(values), step):
            part = {**whole, listed: values[start : start + step]}
            if self._is_wide(index, part):
                return None
            found = nsmallest(limit, [*found, *self._index_rows(index, part, first=first, limit=limit)])
            await self._pause()
        return found

    async def _walked(self, *, first: int, limit: int) -> Sequence[Row]:
        window = max([_WINDOW_ROWS, *(len(values) for values in self._selection.restriction.values())])
        found: list[Row] = []
        while True:
            behind = self._window_end(first, window)
            found += self._window_rows(first, behind, limit - len(found))
            if behind == self._end or len(found) == limit:
                self._commit_range.ensure_readable(self._selection.number)
                return found
            first = behind
            await self._pause()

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

    def _index_rows(self, index: Index, part: Restriction, *, first: int, limit: int) -> list[Row]:
        return self._fetch(index.name, part, between=(first, self._end), limit=limit)

    def _window_end(self, first: int, window: int) -> int:
        statement = (
            f"SELECT id FROM {self._selection.table.name} INDEXED BY {self._selection.table.name}_by_tenant"  # noqa: S608 - names are constants
            " WHERE tenant = ? AND id >= ? AND id < ? ORDER BY id LIMIT 1 OFFSET ?"
        )
        rows = self._reader.rows(statement, (self._selection.tenant, first, self._end, window))
        return int(rows[0][0]) if rows else self._end

    def _window_rows(self, first: int, behind: int, limit: int) -> list[Row]:
        return self._fetch(
            f"{self._selection.table.name}_by_tenant", self._selection.restriction, between=(first, behind), limit=limit
        )

    def _fetch(self, index: str, restriction: Restriction, *, between: tuple[int, int], limit: int) -> list[Row]:
        table = self._selection.table
        statement = (
            f"SELECT id, {', '.join(table.columns)} FROM {table.name} INDEXED BY {index}"  # noqa: S608 - names are constants
            f" WHERE tenant = ?{condition_of(restriction)} AND id >= ? AND id < ? AND expired > ?"
            " ORDER BY id LIMIT ?"
        )
        scope = (*between, self._selection.number, limit)
        return self._reader.rows(statement, (self._selection.tenant, *parameters_of(restriction), *scope))


def _leading(index: Index, restriction: Restriction) -> Restriction:
    """Return the part of a restriction that the index can search by. The rest has to be checked for each row."""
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
    """Return the parameters of ``condition_of``, in order. A list of any length is one parameter.

    JSON text ends at NUL for SQLite, so values with one are left out; no stored name contains NUL.
    """
    for values in restriction.values():
        if len(values) == 1:
            yield values[0]
        else:
            yield json.dumps([value for value in values if "\0" not in value], ensure_ascii=False)

"""Reads pages of the history table, which has the same indexes in both stores.

The three indexes, by tenant, by entity and by subject, each end with the time and the id, so a page is one backward
scan from the position in its token. Conditions that the index does not cover are tested in windows of a limited number
of rows. A page ends after some windows, even if it is empty.

A page may merge several scans: one for each side of ``involving`` and for each name of a relation, and on PostgreSQL
those of the entries in live rows.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, NamedTuple, Protocol

from ringward.model.history import ANONYMOUS_CALLER, HistoryEntry, HistoryFilter, ItemKind
from ringward.storage.history.entries import (
    COLUMNS,
    IS_HIDDEN,
    KIND,
    HistoryPosition,
    entry_of,
    microseconds_of,
    time_of,
)
from ringward.storage.reads import Page, PageRequest
from ringward.storage.tables import TUPLES
from ringward.storage.tokens import bad_token, lower_bound_of, token_of

_MAX_SCANNED_ROWS = 100_000  # for one page and index
_SCANNED_ROWS_PER_ENTRY = 400  # so that a small page costs little
_MAX_TIME_US = 250_000_000_000_000_000  # in the year 9892
_MAX_ID = 2**63 - 1
_DATA_KINDS = frozenset({ItemKind.RELATIONSHIP, ItemKind.ATTRIBUTE})


class HistoryTable(Protocol):
    """Runs statements on the history table of one store.

    Attributes:
        window_rows: How many rows one statement may scan.
        max_rows: How many rows one statement may return.
    """

    window_rows: int
    max_rows: int

    def source(self, index: str) -> str:
        """Return the SQL that follows FROM, for a scan of an index."""

    async def fetch(self, statement: str, arguments: Sequence[object]) -> Sequence[Sequence[Any]]:
        """Return the rows of a statement with the parameters ``$1``, ``$2`` …; times are datetimes both ways.

        The first column of every statement of ``HistoryScan`` is a time.
        """


class ScanWindow(NamedTuple):
    """The rows that a scan examines next.

    Attributes:
        source: The SQL that follows FROM.
        end: The last position; None if the window reaches the end of the scan.
    """

    source: str
    end: HistoryPosition | None


Turn = Callable[[], Awaitable[ScanWindow | None]]
"""Finds the next window of a scan; None if there is none that way."""


class HistoryScan:
    """Scans one index backwards for up to ``limit`` rows that match a filter without ``involving``.

    Statements have the parameters ``$1`` and ``$2`` for the first position of a window, ``$3`` and ``$4`` for its last,
    and then the ``_places`` of the columns.

    Attributes:
        rows: Those found so far, newest first.
        rest: Where the scan continues, inclusive; None at its end.
    """

    def __init__(
        self, table: HistoryTable, tenant: str, where: HistoryFilter, *, start: HistoryPosition, limit: int
    ) -> None:
        self._table = table
        self._limit = limit
        self._end = HistoryPosition(_bounded(where.since or time_of(0)), 0)
        wanted = {name: value for name in (*TUPLES.columns, "caller", "request_id") if (value := getattr(where, name))}
        if where.kinds and not where.kinds & _DATA_KINDS:
            wanted = {"entity_type": "", "entity_id": "", **wanted}  # only data has an entity
        self._equal = {"tenant": tenant, **wanted}
        self._places = {column: f"${number}" for number, column in enumerate(self._equal, 5)}
        self._tests = [f"{KIND} IN ({', '.join(f'{kind:d}' for kind in sorted(where.kinds))})"] if where.kinds else []
        if where.relation:
            self._tests.append(f"kind <= {ItemKind.ATTRIBUTE:d}")  # the column also holds versions and bundle names
        if where.is_anonymous:
            self._tests.append(f"caller IN ('', '{ANONYMOUS_CALLER}')")
        if where.is_deletion is not None:
            self._tests.append(f"{'' if where.is_deletion else 'NOT '}(is_deletion OR {KIND} = {ItemKind.ERASURE:d})")
        self._turns_taken = 0
        self._window: ScanWindow | None = None
        self.rows: list[Sequence[Any]] = []
        self.rest = None if any("\0" in value for value in self._equal.values()) else start  # no stored text has NUL

    async def advance(self) -> bool:
        """Read on from ``rest``; return False instead if the scan has used up its windows."""
        assert self.rest is not None
        while self._window is None:
            turns = self._plan()  # not kept, since they refer to this object
            if self._turns_taken == len(turns):
                return False
            self._window = await turns[self._turns_taken]()
            self._turns_taken += 1
        source, end = self._window
        wanted = min(self._limit - len(self.rows), self._table.max_rows)
        statement = _select(COLUMNS, source, self._equal, (*self._tests, f"NOT {IS_HIDDEN}"))
        arguments = (*self.rest, *(end or self._end), *self._equal.values(), wanted)
        part = await self._table.fetch(f"{statement} LIMIT ${len(arguments)}", arguments)
        self.rows += part
        if len(part) == wanted:
            self.rest = _before(HistoryPosition(*part[-1][:2]))
        else:
            self.rest = _before(end) if end else None
            self._window = None
        return True

    def _plan(self) -> Sequence[Turn]:
        return [partial(self._in_order, size) for size in self._window_sizes()]

    def _window_sizes(self) -> Sequence[int]:
        max_scanned = min(self._limit * _SCANNED_ROWS_PER_ENTRY, _MAX_SCANNED_ROWS)
        full = self._table.window_rows
        # The first window is short. Where most rows match, finding the end of a full one costs more than the page.
        return [min(self._limit, full), *[full] * max(1, max_scanned // full)]

    async def _in_order(self, size: int) -> ScanWindow:
        """Return the window of the next ``size`` rows of the table."""
        assert self.rest is not None
        index, columns = _index_for(self._equal)
        source = self._table.source(index)
        key = {column: self._equal[column] for column in ("tenant", *columns)}
        if key == self._equal and not self._tests:
            return ScanWindow(source, None)  # every row matches
        statement = _select("changed_at, id", source, key, ())
        arguments = (*self.rest, *self._end, *key.values(), size - 1)
        rows = await self._table.fetch(f"{statement} LIMIT 1 OFFSET ${len(arguments)}", arguments)
        return ScanWindow(source, HistoryPosition(*rows[0]) if rows else None)


async def read_history(
    table: HistoryTable,
    tenant: str,
    where: HistoryFilter,
    page: PageRequest,
    *,
    scan_types: Sequence[type[HistoryScan]] = (HistoryScan,),
) -> Page[HistoryEntry]:
    """See HistoryStore. If an entry can move from one type of scan to another, all must read the same state."""
    start = HistoryPosition(_bounded(where.until or datetime.max.replace(tzinfo=UTC)), _MAX_ID)
    if page.token:
        start = min(start, _position_in(page.token))
    limit = page.size + 1
    scans = [each(table, tenant, part, start=start, limit=limit) for part in _parts_of(where) for each in scan_types]
    # The page is complete only down to the scan that is furthest behind. Only that one reads on, so that no scan runs
    # far beyond the page's end.
    while True:
        rest = max((scan.rest for scan in scans if scan.rest), default=None)
        # Keyed by position, since the scans of both sides find an entry whose entity is also its subject.
        rows = {(row[0], row[1]): row for scan in scans for row in scan.rows if not rest or (row[0], row[1]) > rest}
        if rest is None or len(rows) >= limit or not await next(scan for scan in scans if scan.rest == rest).advance():
            break
    positions = sorted(rows, reverse=True)
    if len(positions) > page.size:
        rest = HistoryPosition(*positions[page.size])
    entries = [entry_of(tenant, rows[position]) for position in positions[: page.size]]
    return Page(entries, token_of(str(rest)) if rest else "")


def _parts_of(where: HistoryFilter) -> Sequence[HistoryFilter]:
    """Return filters without ``involving`` and ``other_relations`` that together select the same entries."""
    if where.other_relations:
        names = sorted({where.relation, *where.other_relations})
        return [
            part for name in names for part in _parts_of(replace(where, relation=name, other_relations=frozenset()))
        ]
    if where.involving is None:
        return [where]
    type_, id_ = where.involving
    parts = []
    if where.entity_type in ("", type_) and where.entity_id in ("", id_):
        parts.append(replace(where, involving=None, entity_type=type_, entity_id=id_))
    if where.subject_type in ("", type_) and where.subject_id in ("", id_):
        parts.append(replace(where, involving=None, subject_type=type_, subject_id=id_))
    return parts


def _select(columns: str, source: str, equal: Mapping[str, str], tests: Sequence[str]) -> str:
    conditions = " AND ".join([*(f"{column} = ${number}" for number, column in enumerate(equal, 5)), *tests])
    return (
        f"SELECT {columns} FROM {source}"  # noqa: S608 - names are constants
        f" WHERE (changed_at, id) <= ($1, $2) AND (changed_at, id) >= ($3, $4) AND {conditions}"
        " ORDER BY changed_at DESC, id DESC"
    )


def _before(position: HistoryPosition) -> HistoryPosition:
    time, id_ = position
    return HistoryPosition(time, id_ - 1) if id_ else HistoryPosition(time - timedelta(microseconds=1), _MAX_ID)


def _index_for(wanted: Mapping[str, str]) -> tuple[str, Sequence[str]]:
    """Return an index, and its columns between the tenant and the time."""
    for side in ("entity", "subject"):
        key = (f"{side}_type", f"{side}_id")
        if all(column in wanted for column in key):
            return f"history_by_{side}", key
    return "history_by_time", ()


def _bounded(time: datetime) -> datetime:
    return time_of(min(max(microseconds_of(time), 0), _MAX_TIME_US))


def _position_in(token: str) -> HistoryPosition:
    numbers = lower_bound_of(token).split("-")
    if len(numbers) != 2 or not all(text.isascii() and text.isdecimal() and len(text) <= 19 for text in numbers):
        raise bad_token(token)
    time_us, id_ = map(int, numbers)
    if time_us > _MAX_TIME_US or id_ > _MAX_ID:
        raise bad_token(token)
    return HistoryPosition(time_of(time_us), id_)

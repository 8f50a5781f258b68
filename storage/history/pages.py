"""Reads pages of the history table, which has the same indexes in both stores.

The three indexes, by tenant, by entity and by subject, each end with the time and the id, so a page is one backward
scan from the position in its token. Conditions that the index does not cover are tested in windows of a limited number
of rows. A page ends after some windows, even if it is empty.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, NamedTuple, Protocol

from ringward.model.history import HistoryEntry, HistoryFilter, ItemKind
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

        The first column of every statement is a time.
        """


class _ScannedRows(NamedTuple):
    """The result of scanning one index.

    Attributes:
        rows: Newest first.
        rest: Where the scan would continue, inclusive; None at its end.
    """

    rows: Sequence[Sequence[Any]]
    rest: HistoryPosition | None


async def read_history(table: HistoryTable, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
    """See HistoryStore."""
    start = HistoryPosition(_bounded(where.until or datetime.max.replace(tzinfo=UTC)), _MAX_ID)
    if page.token:
        start = min(start, _position_in(page.token))
    scans = [await _HistoryScan(table, tenant, part).run(start, page.size + 1) for part in _parts_of(where)]
    # With ``involving`` there are two scans. The page is complete only down to where the shorter one stopped, so
    # older rows of the other are left for the next page.
    rest = max((scan.rest for scan in scans if scan.rest), default=None)
    # Keyed by position, since both scans find an entry whose entity is also its subject.
    rows = {(row[0], row[1]): row for scan in scans for row in scan.rows}
    positions = sorted((position for position in rows if rest is None or position > rest), reverse=True)
    if len(positions) > page.size:
        rest = HistoryPosition(*positions[page.size])
    entries = [entry_of(tenant, rows[position]) for position in positions[: page.size]]
    return Page(entries, token_of(str(rest)) if rest else "")


def _parts_of(where: HistoryFilter) -> Sequence[HistoryFilter]:
    """Return filters without ``involving`` that together select the same entries."""
    if where.involving is None:
        return [where]
    type_, id_ = where.involving
    parts = []
    if where.entity_type in ("", type_) and where.entity_id in ("", id_):
        parts.append(replace(where, involving=None, entity_type=type_, entity_id=id_))
    if where.subject_type in ("", type_) and where.subject_id in ("", id_):
        parts.append(replace(where, involving=None, subject_type=type_, subject_id=id_))
    return parts


class _HistoryScan:
    """Scans one index backwards for the rows that match a filter."""

    def __init__(self, table: HistoryTable, tenant: str, where: HistoryFilter) -> None:
        self._table = table
        self._end = HistoryPosition(_bounded(where.since or time_of(0)), 0)
        wanted = {name: value for name in (*TUPLES.columns, "caller", "request_id") if (value := getattr(where, name))}
        if where.kinds and not where.kinds & _DATA_KINDS:
            wanted = {"entity_type": "", "entity_id": "", **wanted}  # only data has an entity
        index, key = _index_for(wanted)
        self._source = table.source(index)
        self._key = {"tenant": tenant, **{column: wanted.pop(column) for column in key}}
        self._others = wanted
        self._tests = [f"{KIND} IN ({', '.join(f'{kind:d}' for kind in sorted(where.kinds))})"] if where.kinds else []
        if where.relation:
            self._tests.append(f"kind <= {ItemKind.ATTRIBUTE:d}")  # the column also holds versions and bundle names
        if where.is_deletion is not None:
            self._tests.append(f"{'' if where.is_deletion else 'NOT '}(is_deletion OR {KIND} = {ItemKind.ERASURE:d})")

    async def run(self, start: HistoryPosition, limit: int) -> _ScannedRows:
        """Return up to ``limit`` rows from a position on."""
        rows: list[Sequence[Any]] = []
        if any("\0" in value for value in (*self._key.values(), *self._others.values())):
            return _ScannedRows(rows, None)  # no stored text has NUL
        max_scanned = min(limit * _SCANNED_ROWS_PER_ENTRY, _MAX_SCANNED_ROWS)
        full = self._table.window_rows
        # The first window is short. Where most rows match, finding the end of a full one costs more than the page.
        windows = [min(limit, full), *[full] * max(1, max_scanned // full)]
        for size in windows:
            end = await self._window_end(start, size)
            while True:
                wanted = min(limit - len(rows), self._table.max_rows)
                part = await self._matches(start, end or self._end, wanted)
                rows += part
                if len(part) < wanted:
                    break
                start = HistoryPosition(part[-1][0], part[-1][1] - 1)
                if len(rows) == limit:
                    return _ScannedRows(rows, start)
            if end is None:
                return _ScannedRows(rows, None)
            start = HistoryPosition(end.time, end.id - 1)
        return _ScannedRows(rows, start)

    async def _window_end(self, start: HistoryPosition, size: int) -> HistoryPosition | None:
        """Return the last position of ``size`` rows from ``start`` on; None if they reach the end of the scan."""
        if not self._others and not self._tests:
            return None  # every row matches
        statement = self._select("changed_at, id", self._key, ())
        arguments = (*start, *self._end, *self._key.values(), size - 1)
        rows = await self._table.fetch(f"{statement} LIMIT 1 OFFSET ${len(arguments)}", arguments)
        return HistoryPosition(*rows[0]) if rows else None

    async def _matches(self, start: HistoryPosition, end: HistoryPosition, limit: int) -> Sequence[Sequence[Any]]:
        equal = {**self._key, **self._others}
        tests = (*self._tests, f"NOT {IS_HIDDEN}")
        statement = f"{self._select(COLUMNS, equal, tests)} LIMIT ${5 + len(equal)}"
        return await self._table.fetch(statement, (*start, *end, *equal.values(), limit))

    def _select(self, columns: str, equal: Mapping[str, str], tests: Sequence[str]) -> str:
        conditions = " AND ".join([*(f"{column} = ${number}" for number, column in enumerate(equal, 5)), *tests])
        return (
            f"SELECT {columns} FROM {self._source}"  # noqa: S608 - names are constants
            f" WHERE (changed_at, id) <= ($1, $2) AND (changed_at, id) >= ($3, $4) AND {conditions}"
            " ORDER BY changed_at DESC, id DESC"
        )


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

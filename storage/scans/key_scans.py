"""Reads and counts relationships in the order of an index, at a cost that follows the number of matches.

This is a skip scan. Each step reads a limited range of index entries, and the next one starts at the lowest key that
can still match. So counting the owners of a team does not read its million members, and a page continues where the
last one ended. The only rows read needlessly are those that lie between matches in small groups, such as the other
relations of the entities with a prefix.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from itertools import takewhile
from typing import Any, NamedTuple, Protocol

from ringward.model.snapshot import Snapshot
from ringward.storage.reads import Page, PageRequest, TupleFilter
from ringward.storage.scans.id_scans import IdScan, Rows
from ringward.storage.tables import Index, Restriction, Table, restriction_of
from ringward.storage.tokens import bad_token, lower_bound_of, page_of

Key = tuple[str, ...]
"""The values of an index's columns."""

_MIN_STEP = 64
_GROWTH = 4
_MAX_SORTED = 5000
_NEXT = "\x01"  # no stored text contains NUL, so nothing lies between a text and the text with this appended


class KeyFilter(NamedTuple):
    """Selects the rows of a table of relationships.

    Attributes:
        prefix: What the entity's id must begin with.
    """

    table: Table
    restriction: Restriction
    prefix: str = ""

    @classmethod
    def of(cls, table: Table, where: TupleFilter, *, prefix: str, relations: Sequence[str]) -> KeyFilter:
        """Return the filter for ``where``, with ``relations`` in place of its relation if any are given."""
        return cls(table, {**restriction_of(where), **({"relation": relations} if relations else {})}, prefix)


class KeyStep(NamedTuple):
    """One step of a skip scan: a range of index entries, and the conditions on them.

    Attributes:
        order: The index to read.
        start: The first key to read.
        fixed: How many leading columns keep the value that they have in ``start``.
        size: How many entries to read. All further versions of the last one are read too.
        rest: The values that the other columns must have for a row to match.
        prefix: What the entity id of a match must begin with.
        only_counts: Whether to count the matches without returning rows.
    """

    table: Table
    order: Index
    start: Key
    fixed: int
    size: int
    rest: Restriction
    prefix: str
    only_counts: bool


class KeyStepResult(NamedTuple):
    """The matches of a step.

    Attributes:
        rows: In any order. Each has the table's columns, and then its id.
        last_key: The last key that was read, without the fixed columns; None if the range has ended.
    """

    rows: Sequence[Sequence[Any]]
    matches: int
    last_key: Key | None


class KeyScanner(Protocol):
    """Runs the steps of a scan."""

    def max_step(self, *, only_counts: bool) -> int:
        """Return the most entries that one step should read."""

    async def step(self, tenant: str, snapshot: Snapshot, step: KeyStep) -> KeyStepResult:
        """Return the matches of a step that a snapshot shows.

        Raises as a ``SnapshotReader`` does.
        """

    async def id_step(self, tenant: str, snapshot: Snapshot, scan: IdScan, start: Key) -> Rows:
        """Run a step of ``id_scans.py`` at a snapshot; see ``ReadIdStep``.

        Raises as ``step``.
        """


def prefix_end(prefix: str) -> str:
    """Return a text that sorts after all ids with the prefix, and before all later ones.

    This relies on no id containing the last code point.
    """
    return f"{prefix}\U0010ffff"


async def count_rows(scanner: KeyScanner, tenant: str, snapshot: Snapshot, where: KeyFilter) -> int:
    """Return how many rows match."""
    results = _SkipScan(where).run(scanner, tenant, snapshot, only_counts=True)
    return sum([each.matches async for each in results])


async def read_rows_by_key(
    scanner: KeyScanner, tenant: str, snapshot: Snapshot, *, where: KeyFilter, page: PageRequest
) -> Page[Sequence[Any]]:
    """Return a page of rows, with the table's columns.

    Raises InvalidRequest for a malformed token.
    """
    scan = _SkipScan(where)
    rows: list[Sequence[Any]] = []
    if page.token:
        scan.resume(page)
    async with aclosing(scan.run(scanner, tenant, snapshot, only_counts=False)) as results:
        async for result in results:
            rows += sorted(result.rows, key=scan.key_of)
            if len(rows) > page.size:
                break
    return page_of(rows, page.size, make=lambda row: row[:-1], start=lambda row: "\0".join(scan.key_of(row)))


async def few_rows(
    scanner: KeyScanner, tenant: str, snapshot: Snapshot, where: KeyFilter
) -> Sequence[tuple[Any, ...]] | None:
    """Return all matching rows in order of id, each with its id first; None if there are too many to sort.

    This is for an entity or subject with many rows, of which the rest of the filter leaves few, such as the owners of a
    team with a million members. For other filters it returns None without reading anything.
    """
    columns = _index_for(where).columns
    leading = {*takewhile(where.restriction.__contains__, columns[:-1])}
    # The first two columns of the index are a type and an id.
    names_one_id = columns[1] in leading and len(where.restriction[columns[1]]) <= 1
    # If only leading columns are restricted there is nothing to skip: the caller has searched by those already, and
    # found too many rows.
    if not names_one_id or where.restriction.keys() == leading:
        return None
    rows: list[tuple[Any, ...]] = []
    async with aclosing(_SkipScan(where).run(scanner, tenant, snapshot, only_counts=False)) as results:
        async for result in results:
            rows += ((row[-1], *row[:-1]) for row in result.rows)
            if len(rows) > _MAX_SORTED:
                return None
    return sorted(rows)


class _SkipScan:
    """One skip scan over the index that suits a filter best."""

    def __init__(self, where: KeyFilter) -> None:
        self._where = where
        self._index = _index_for(where)
        self._allowed = {
            column: sorted({each for each in values if "\0" not in each})
            for column, values in where.restriction.items()
        }
        columns = self._index.columns
        self._places = [where.table.columns.index(each) for each in columns]
        self._fixed = len([*takewhile(self._is_fixed, columns[:-1])])
        self._start = self._padded(())
        self._first_size = _MIN_STEP

    def key_of(self, row: Sequence[Any]) -> Key:
        return tuple(row[place] for place in self._places)

    def resume(self, page: PageRequest) -> None:
        self._start = tuple(lower_bound_of(page.token).split("\0"))
        self._first_size = max(page.size + 1, _MIN_STEP)
        if len(self._start) != len(self._places):
            raise bad_token(page.token)

    async def run(
        self, scanner: KeyScanner, tenant: str, snapshot: Snapshot, *, only_counts: bool
    ) -> AsyncGenerator[KeyStepResult]:
        where = self._where
        fixed = self._fixed
        max_step = scanner.max_step(only_counts=only_counts)
        rest = {column: each for column, each in self._allowed.items() if column not in self._index.columns[:fixed]}
        # A column without allowed values matches nothing, as when all its values contained NUL.
        start = self._seek(self._start) if all(self._allowed.values()) else None
        size = self._first_size
        while start:
            size = min(size, max_step)
            step = KeyStep(where.table, self._index, start, fixed, size, rest, where.prefix, only_counts)
            result = await scanner.step(tenant, snapshot, step)
            yield result
            # Steps grow while one range goes on, and are small again at the start of the next.
            size = _MIN_STEP if result.last_key is None else size * _GROWTH
            start = self._seek_after((*start[:fixed], *(result.last_key or ())))

    def _is_fixed(self, column: str) -> bool:
        """Return whether a column keeps one value during a step.

        Each of several ids gets steps of its own, since unrelated entities lie between them.
        """
        return column in self._allowed and (len(self._allowed[column]) == 1 or column == self._index.columns[1])

    def _seek(self, key: Key) -> Key | None:
        """Return the lowest key from this one on that can match."""
        for place, column in enumerate(self._index.columns):
            lowest = self._lowest(column, key[place])
            if lowest is None:
                return self._seek_after(key[:place])
            if lowest != key[place]:
                key = self._padded((*key[:place], lowest))
        return key

    def _seek_after(self, leading: Key) -> Key | None:
        """Return the lowest key that can match, after all that begin with these values."""
        return self._seek(self._padded((*leading[:-1], leading[-1] + _NEXT))) if leading else None

    def _lowest(self, column: str, value: str) -> str | None:
        if column in self._allowed:
            allowed = self._allowed[column]
            place = bisect_left(allowed, value)
            return allowed[place] if place < len(allowed) else None
        prefix = self._where.prefix if column == "entity_id" else ""
        if value.startswith(prefix):
            return value
        return prefix if value < prefix else None

    def _padded(self, leading: Key) -> Key:
        return leading + ("",) * (len(self._places) - len(leading))


def _index_for(where: KeyFilter) -> Index:
    """Return the index that narrows the search most: by ids if the filter has any, otherwise by a type."""
    by_entity, by_subject = where.table.indexes + where.table.scan_indexes
    columns = ("entity_id", "subject_id", "entity_type", "subject_type")
    first = next((each for each in columns if each in where.restriction), "entity_type")
    return by_entity if first.startswith("entity") else by_subject

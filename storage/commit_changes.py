"""Turns the rows that a transaction created and expired into a commit of the change feed, whole or in parts.

The rows fall into six *sections*, each in the order of its row ids. What a row means for the feed can depend on its
*twins*, the rows with the same key in other sections: a created attribute follows the value that it replaces. So a part
of a large transaction is some rows of one section, read together with their twins. All parts together have the changes
of the whole, in the same order.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import accumulate, takewhile
from typing import Any, NamedTuple, Protocol

from ringward.model.periods import Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Change, ChangeKind, Commit
from ringward.storage.encoding import attribute_of
from ringward.storage.schedule import PENDING, SCHEDULE, ScheduleRow
from ringward.storage.tables import ATTRIBUTES, TUPLES, Table

MAX_WHOLE_ROWS = 5_000
"""The most rows that one read returns as whole transactions. A larger transaction comes in parts."""

VALUE_BYTES_PER_ROW = 500
"""An attribute counts as one more row for every this many bytes of its value: 1,200 bytes make three rows."""

_ROWS_PER_PART = 1_000
_ATTRIBUTES_PER_PART = 100  # values may be long


class Section(IntEnum):
    """The rows of one table that a transaction expired or created, in the order of the feed."""

    DELETED_TUPLES, CREATED_TUPLES, OLD_TIMES, NEW_TIMES, DELETED_ATTRIBUTES, CREATED_ATTRIBUTES = range(6)

    @property
    def table(self) -> Table:
        """The table that holds the section's rows."""
        return (TUPLES, SCHEDULE, ATTRIBUTES)[self // 2]

    @property
    def is_created(self) -> bool:
        """Whether the transaction created its rows."""
        return self % 2 == 1

    @property
    def key(self) -> Sequence[str]:
        """The columns that twins have in common."""
        return self.table.columns[: 3 if self.table is ATTRIBUTES else len(TUPLES.columns)]


_TIMES = {Section.OLD_TIMES, Section.NEW_TIMES}
_TWINS: Mapping[Section, Sequence[Section]] = {
    Section.DELETED_TUPLES: (),
    Section.CREATED_TUPLES: (Section.NEW_TIMES,),
    Section.OLD_TIMES: (Section.DELETED_TUPLES, Section.CREATED_TUPLES, Section.NEW_TIMES),
    Section.NEW_TIMES: (Section.CREATED_TUPLES, Section.OLD_TIMES),
    Section.DELETED_ATTRIBUTES: (Section.CREATED_ATTRIBUTES,),
    Section.CREATED_ATTRIBUTES: (Section.DELETED_ATTRIBUTES,),
}


def count_whole(sizes: Sequence[Sequence[int]]) -> int:
    """Return how many of the first transactions fit whole into one read.

    Args:
        sizes: For each transaction, the number of rows in each section.
    """
    return len([*takewhile(lambda total: total <= MAX_WHOLE_ROWS, accumulate(map(sum, sizes)))])


class CommitChanges:
    """Collects the rows of one transaction, which must be added in order within each section."""

    def __init__(self) -> None:
        self._rows: list[dict[Any, Any]] = [{} for _ in Section]  # by key

    def add(self, section: int, columns: Sequence[Any]) -> None:
        """Add a row, given as the columns of its table."""
        if section <= Section.CREATED_TUPLES:
            key = RelationTuple._make(columns)
            self._rows[section][key] = key
        elif section <= Section.NEW_TIMES:
            row = ScheduleRow.of(columns)
            self._rows[section][row.relationship] = row
        else:
            attribute = attribute_of(columns)
            self._rows[section][attribute.key] = attribute

    def commit(self, xid: int, snapshot: Snapshot) -> Commit:
        """Return the whole transaction, once all its rows have been added."""
        return self.part(xid, snapshot, [*Section], has_times=any(self._rows[each] for each in _TIMES))

    def part(self, xid: int, snapshot: Snapshot, sections: Collection[Section], *, has_times: bool) -> Commit:
        """Return the changes of the given sections; rows of the other sections only serve as twins."""
        plain = [change for each in sections if each not in _TIMES for change in self._changes(each)]
        timed = [change for each in sections for change in self._timed_changes(each)] if has_times else None
        return Commit(xid, snapshot, plain, timed)

    def _changes(self, section: Section) -> Iterator[Change]:
        """Yield the changes of a section, with the old value of a replaced attribute right before the new one."""
        rows = self._rows[section]
        # ``section ^ 1`` is the other section of the same table: the deleted rows for the created, and vice versa.
        twins = self._rows[section ^ 1] if section.table is ATTRIBUTES else {}
        operation = ChangeKind.CREATE if section.is_created else ChangeKind.DELETE
        for key, item in rows.items():
            if key not in twins:
                yield Change(operation, item)
            elif section.is_created:
                yield from (Change(ChangeKind.DELETE, twins[key]), Change(operation, item))

    def _timed_changes(self, section: Section) -> Iterator[Change]:
        """Yield the changes of a section as ``Commit.with_times`` has them."""
        deleted, created, old, new = self._rows[: Section.DELETED_ATTRIBUTES]
        if section is Section.CREATED_TUPLES:
            for key in created:
                yield Change(ChangeKind.CREATE, Relationship(key, new[key].period) if key in new else key)
            return
        if section not in _TIMES:
            yield from self._changes(section)
            return
        for key in self._rows[section]:
            # An earlier section has reported this relationship, with its new times.
            if key in created or (section is Section.NEW_TIMES and key in old):
                continue
            if key in new:
                kind = ChangeKind.SCHEDULE if new[key].state == PENDING else ChangeKind.CREATE
                yield Change(kind, Relationship(key, new[key].period))
            elif key not in deleted:
                # Only the times were removed. A pending relationship will never start, and an active one is permanent.
                yield Change(ChangeKind.DELETE if old[key].state == PENDING else ChangeKind.CREATE, key)


class CommitRows(Protocol):
    """Reads the rows of one transaction.

    Methods raise SnapshotExpired if some rows may have been removed or lost.
    """

    async def ids(self, section: Section, *, after: int) -> Sequence[int]:
        """Return the next row ids of a section, in order; empty at the end.

        The store chooses how many.
        """

    async def read(self, section: Section, ids: Sequence[int], *, twins: Sequence[Section]) -> CommitChanges:
        """Return the rows of a section that have these ids, and their twins in other sections."""


def first_part(xid: int, snapshot: Snapshot, rows: CommitRows, sizes: Sequence[int]) -> Commit:
    """Return the empty part that begins a large transaction.

    Args:
        sizes: The number of rows in each section. It only matters which of them are 0.
    """
    sections = [each for each in Section if sizes[each]]
    has_times = not _TIMES.isdisjoint(sections)
    return Commit(xid, snapshot, (), () if has_times else None, _PartStart(xid, snapshot, rows, sections).read)


class _PartStart(NamedTuple):
    """The position at which a part of a large transaction begins.

    Attributes:
        sections: The sections that have rows.
        place: The index of the part's section in ``sections``.
        ids: The row ids that were last fetched for that section.
        start: The index in ``ids`` of the part's first row.
    """

    xid: int
    snapshot: Snapshot
    rows: CommitRows
    sections: Sequence[Section]
    place: int = 0
    ids: Sequence[int] = ()
    start: int = 0

    async def read(self) -> Commit:
        section = self.sections[self.place]
        ids = self.ids
        start = self.start
        if start >= len(ids):
            ids = await self.rows.ids(section, after=ids[-1] if ids else -1)
            start = 0
        end = start + (_ATTRIBUTES_PER_PART if section.table is ATTRIBUTES else _ROWS_PER_PART)
        changes = CommitChanges()
        rest: Callable[[], Awaitable[Commit]] | None = None
        if ids:
            twins = [each for each in _TWINS[section] if each in self.sections]
            changes = await self.rows.read(section, ids[start:end], twins=twins)
            rest = self._replace(ids=ids, start=end).read
        elif self.place + 1 < len(self.sections):
            rest = self._replace(place=self.place + 1, ids=(), start=0).read
        part = changes.part(self.xid, self.snapshot, [section], has_times=not _TIMES.isdisjoint(self.sections))
        return part._replace(rest=rest)

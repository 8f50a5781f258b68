"""Searches the entries of an undo's rows, and collects the decisions about them. The stores run the reads.

A row's entries are searched from the newest backwards, and only as far as its decision needs: to the first selected
one, or the one before. A change by another call settles the decision, so the search skips from there to the first.

The history has no index by row, only by entity and by subject, and either may have far more entries than the row. So
the search reads growing windows from both indexes in turn, and costs about twice as much as the shorter way. Rows are
searched in *parts*, in which those with the same entity or subject share a window.

On PostgreSQL a live row may hold one of its entries. Those are looked up by key, and join the window of their position.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import cycle
from operator import itemgetter
from typing import Any, NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.erasure import SubjectMentions
from ringward.model.errors import FailedPrecondition
from ringward.model.history import RENAME_CALLER, HistoryEntry, ItemKind
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.renames.lineage import RowPath
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.undo import (
    RowEntries,
    RowKey,
    RowUndo,
    Undo,
    UndoAction,
    ensure_complete,
    key_of_entry,
    needs_earlier_state,
    plan_lost,
)
from ringward.storage.base import Changeset
from ringward.storage.history.entries import HistoryPosition, entry_of, position_of

_KEYS_PER_PART = 400  # a few milliseconds of the event loop
_FIRST_DEPTH = 4  # entries that a window scans for each of its rows; it doubles with each read
_MAX_READ_ENTRIES = 8000
_MAX_WINDOW_ENTRIES = 2000
_END_OF_TIME = HistoryPosition(datetime(9999, 1, 1, tzinfo=UTC), 0)
OTHER_SIDE = {"entity": "subject", "subject": "entity"}


class KeyPart(NamedTuple):
    """Keys that are searched together.

    Attributes:
        side: ``entity`` or ``subject``: the index that is read first.
    """

    keys: Sequence[RowKey]
    side: str


class EntryWindow(NamedTuple):
    """The newest ``size`` entries of an entity or a subject before a position.

    A store returns the oldest entry of a full window, and at least those whose id on the other side is among
    ``other_ids``. An attribute's subject id is empty. Each row has ``entries.COLUMNS``, and then whether it is that
    oldest entry.
    """

    side: str
    type: str
    id: str
    before: HistoryPosition
    size: int
    keys: Sequence[RowKey]
    other_ids: Sequence[str]


class UndoDecisions:
    """Collects the decisions about the rows of an undo.

    For each part, a store calls ``begin``, then ``add`` for each window of ``reads``, and then ``decide``. If its live
    rows hold entries, it calls ``add_from_rows`` before the windows, so that it can't miss one that moves to the table.

    Args:
        marks: The rows of ``erasure.MARKS``.
        time: The Unix time of the store.
        truncated_at: The result of ``retention.LAST_TRUNCATION``. Earlier entries are ignored, since those that
            followed them may be gone.
    """

    def __init__(
        self, tenant: str, undo: Undo, *, marks: Iterable[Any], time: float, truncated_at: datetime | None = None
    ) -> None:
        self._tenant = tenant
        self._undo = undo
        self._erasures = [SubjectMentions(EntityRef(*mark)) for mark in marks]
        self._time = time
        self._truncated_at = truncated_at
        self._decided: dict[RowKey, RowUndo | None] = dict.fromkeys(undo.first_entries)
        self._searches: dict[RowKey, _RowSearch] = {}
        self._from_rows: dict[Sequence[str], Sequence[Any]] = {}

    def begin(self, part: KeyPart) -> None:
        """Start the searches of a part."""
        self._searches = {key: self._search_for(key) for key in part.keys}

    def relationships(self) -> Sequence[RelationTuple]:
        """Return the keys that the relationships of the part have had."""
        keys = (key for search in self._searches.values() for key in search.path.keys)
        return [key for key in keys if isinstance(key, RelationTuple)]

    def add_from_rows(self, rows: Iterable[Sequence[Any]]) -> None:
        """Add the entries that the live rows of ``relationships`` hold, in the form of a window's rows."""
        self._from_rows = {_key_of(row): row for row in rows}

    def reads(self, part: KeyPart) -> Iterator[Sequence[EntryWindow]]:
        """Yield windows of one side at a time, until all entries that a part needs were added."""
        sides = cycle((part.side, OTHER_SIDE[part.side]))
        depth = _FIRST_DEPTH
        while keys := [key for key, search in self._searches.items() if not search.is_done]:
            depth = min(depth, _MAX_READ_ENTRIES // len(keys))
            if windows := list(self._windows(next(sides), keys, depth)):
                yield windows
                depth *= 2

    def add(self, window: EntryWindow, rows: Sequence[Sequence[Any]]) -> None:
        """Add the rows of a window, in any order."""
        searches = [self._searches[key] for key in window.keys]
        by_key: dict[Sequence[str], list[_RowSearch]] = defaultdict(list)
        for search in searches:
            for key in set(search.path.keys):
                by_key[key].append(search)
        end = next((HistoryPosition(row[0], row[1]) for row in rows if row[-1]), None)
        from_rows = [self._from_rows[key] for key in by_key if key in self._from_rows]
        for row in sorted([*rows, *from_rows], key=itemgetter(0, 1), reverse=True):
            position = HistoryPosition(row[0], row[1])
            if end and position < end:
                break
            if self._truncated_at and position.time < self._truncated_at:
                end = None
                break
            found = _key_of(row)
            for search in by_key.get(found, ()):
                # A shared window begins at its newest search, so it can have entries that another one has passed.
                if not search.is_done and position < search.before and search.path.at(position.time) == found:
                    entry = entry_of(self._tenant, row[:-1])
                    search.add(entry, position, is_selected=entry.id in self._undo.selected)
        for search in searches:
            if end is None:
                search.is_done = True
            else:
                search.before = min(search.before, end)

    def decide(self, watermark: datetime | None) -> None:
        """Decide about the rows of the part that was read.

        Args:
            watermark: Read after the part, since the retention and a reset don't wait for the tenant's lock.

        Raises:
            FailedPrecondition: Entries have gone since they were selected, or may have.
        """
        undo = self._undo
        ensure_complete(undo.since, watermark)
        complete_since = max(filter(None, (watermark, undo.gaps.complete_since)), default=None)
        undo = replace(undo, gaps=undo.gaps._replace(complete_since=complete_since))
        for key, search in self._searches.items():
            if not search.has_found_first:
                raise plan_lost()
            self._decided[key] = undo.decide(key, search.entries, time=self._time, erasures=self._erasures)

    def rows(self) -> Sequence[RowUndo]:
        """Return the decisions in the order of each row's first selected change.

        Raises FailedPrecondition if ``Undo.refusal`` gives a reason.
        """
        rows = [row for row in reversed(self._decided.values()) if row is not None]
        if reason := self._undo.refusal(rows):
            raise FailedPrecondition(reason)
        return rows

    def _search_for(self, key: RowKey) -> _RowSearch:
        first = self._undo.first_entries[key]
        return _RowSearch(first, self._undo.lineage.path(key_of_entry(first), first.time, key))

    def _windows(self, side: str, keys: Sequence[RowKey], depth: int) -> Iterator[EntryWindow]:
        groups: dict[tuple[str, str], dict[RowKey, str]] = defaultdict(dict)  # each key with its id on the other side
        for key in keys:
            if side == "entity":
                groups[key.entity_type, key.entity_id][key] = key.subject_id if isinstance(key, RelationTuple) else ""
            elif isinstance(key, RelationTuple):
                groups[key.subject_type, key.subject_id][key] = key.entity_id
        for (type_, id_), own in groups.items():
            before = max(self._searches[key].before for key in own)
            size = min(depth * len(own), _MAX_WINDOW_ENTRIES)
            yield EntryWindow(side, type_, id_, before, size, list(own), list(own.values()))


class _RowSearch:
    """The backward search for one row's entries.

    Attributes:
        before: The search needs only entries before this position.
    """

    def __init__(self, first: HistoryEntry, path: RowPath) -> None:
        # A row is no longer stored under a former key, so the retention may have removed older entries of that key.
        self.entries = RowEntries(first, was_always_stored=not path.times)
        self.path = path
        self.before = _END_OF_TIME
        self.has_found_first = False
        self.is_done = False
        self._first = position_of(first)

    def add(self, entry: HistoryEntry, position: HistoryPosition, *, is_selected: bool) -> None:
        self.before = position
        if position > self._first:
            # The row lives on under its other name. But a copy is a change: it has merged another row into this one.
            if entry.author.caller == RENAME_CALLER and entry.is_deletion:
                return
            self.entries.add_later(entry, is_selected=is_selected)
            if self.entries.changed_by:
                self.before = self._first._replace(id=self._first.id + 1)
        elif position == self._first:
            # An erasure may have hidden or redacted the entry since it was selected.
            self.has_found_first = entry == self.entries.first
            self.is_done = not needs_earlier_state(entry)
        else:
            self.entries.previous = entry
            self.is_done = True


async def parts_of(undo: Undo) -> Sequence[KeyPart]:
    """Divide the keys of an undo into parts, on a thread."""
    return await asyncio.to_thread(lambda: list(_parts_of(undo.first_entries)))


def changeset_of(rows: Sequence[RowUndo]) -> Changeset:
    """Return the changes that carry out the decisions."""
    restored = [row.earlier for row in rows if row.action is UndoAction.RESTORE]
    relationships = [row for row in restored if isinstance(row, Relationship)]
    removals = Changeset.deleting([row.key for row in rows if row.action is UndoAction.REMOVE])
    return Changeset(
        tuples_written=[row.key for row in relationships],
        attributes_written=[row for row in restored if isinstance(row, Attribute)],
        tuples_deleted=removals.tuples_deleted,
        attributes_deleted=removals.attributes_deleted,
        periods={row.key: row.period for row in relationships if row.period != ALWAYS},
    )


def _key_of(row: Sequence[Any]) -> Sequence[str]:
    """Return the key of a window's row, without decoding its value; empty if the entry is not of data."""
    # The kind is at place 2, and the six columns of a relationship's key begin at 9.
    if row[2] == ItemKind.RELATIONSHIP:
        return row[9:15]
    return row[9:12] if row[2] == ItemKind.ATTRIBUTE else ()


def _parts_of(keys: Iterable[RowKey]) -> Iterator[KeyPart]:
    """Yield parts by entity, but by subject for an entity that each of several parts would have to read again."""
    of_entities: dict[Sequence[str], list[RowKey]] = defaultdict(list)
    for key in keys:
        of_entities[key[:2]].append(key)
    by_entity: list[RowKey] = []
    by_subject: list[RelationTuple] = []
    for own in of_entities.values():
        for key in own:
            if len(own) > _KEYS_PER_PART and isinstance(key, RelationTuple):
                by_subject.append(key)
            else:
                by_entity.append(key)
    for start in range(0, len(by_entity), _KEYS_PER_PART):
        yield KeyPart(by_entity[start : start + _KEYS_PER_PART], "entity")
    by_subject.sort(key=lambda key: key.subject_id)
    for start in range(0, len(by_subject), _KEYS_PER_PART):
        yield KeyPart(by_subject[start : start + _KEYS_PER_PART], "subject")

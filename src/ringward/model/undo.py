"""Decides what an undo does with a row, from the row's entries in the history (docs/adr/0034).

The undo takes back some *selected* entries. A row gets back the state that it had before the first of them, unless
another call has changed it since. Starts and ends that the schedule has applied are nobody's changes.

    entries of a row, the selected ones in brackets        the undo
    write, [delete]                                        restores the row, with its times
    [write]                                                removes it
    write until Monday, [write until Friday]               restores the end on Monday; after that day, removes it
    write, [delete], write, delete                         leaves it
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.erasure import REDACTED, SubjectMentions
from ringward.model.history import SCHEDULE_AUTHOR, HistoryEntry
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import RelationTuple

RowKey = RelationTuple | EntityAttribute
StoredRow = Relationship | Attribute


class UndoAction(Enum):
    """What an undo does with a row; see undo.proto."""

    RESTORE = auto()
    REMOVE = auto()
    LEAVE = auto()
    ENDED = auto()


class UndoObstacle(Enum):
    """Why an undo leaves a row; see undo.proto."""

    CHANGED = auto()
    UNKNOWN_TIMES = auto()
    ERASED = auto()
    SCHEMA = auto()


class RowUndo(NamedTuple):
    """What an undo does with one row.

    Attributes:
        earlier: The row before the selected changes; None if there was none, or that is unknown.
        current: The row now; None if there is none.
        changed_by: The newest change by another call, if that is the obstacle.
    """

    key: RowKey
    action: UndoAction
    earlier: StoredRow | None
    current: StoredRow | None
    obstacle: UndoObstacle | None = None
    changed_by: HistoryEntry | None = None


@dataclass(frozen=True, slots=True)
class Undo:
    """The changes that an undo takes back.

    Attributes:
        selected: The ids of their entries.
        keys: Their rows, in the order of the first change of each.
        doubtful: The relationships that may be older than their oldest entry.
        admits: Returns whether the latest schema admits a row.
    """

    selected: Set[str]
    keys: Sequence[RowKey]
    doubtful: Set[RowKey]
    admits: Callable[[StoredRow], bool]

    def decide(
        self, key: RowKey, entries: Sequence[HistoryEntry], *, time: float, erasures: Sequence[SubjectMentions]
    ) -> RowUndo | None:
        """Return what to do with a row; None if it already is as it was before.

        Args:
            entries: All entries of the row, the oldest first.
            time: The present Unix time.
            erasures: The subjects whose erasure is unfinished.
        """
        is_selected = [entry.id in self.selected for entry in entries]
        # An erasure has removed the entries after they were selected.
        if True not in is_selected:
            return None
        first = is_selected.index(True)
        earlier = _row_before(entries, first)
        current = None if entries[-1].is_deletion else _in_effect(_row_of(entries[-1]), time)
        wanted = _in_effect(earlier, time)
        for place in range(len(entries) - 1, first, -1):
            if not is_selected[place] and entries[place].author != SCHEDULE_AUTHOR:
                return RowUndo(key, UndoAction.LEAVE, earlier, current, UndoObstacle.CHANGED, entries[place])
        # New times are recorded as a plain write, so only an earlier entry can tell them from a new relationship.
        if first == 0 and not entries[0].is_deletion and key in self.doubtful:
            return RowUndo(key, UndoAction.LEAVE, earlier, current, UndoObstacle.UNKNOWN_TIMES)
        # Two values that read the same after an erasure may differ.
        if wanted == current and not _is_redacted(wanted):
            return RowUndo(key, UndoAction.ENDED, earlier, None) if earlier and not wanted else None
        if _is_redacted(wanted) or (erasures and _is_being_erased(key, wanted, erasures)):
            return RowUndo(key, UndoAction.LEAVE, earlier, current, UndoObstacle.ERASED)
        if wanted is None:
            return RowUndo(key, UndoAction.REMOVE, earlier, current)
        if not self.admits(wanted):
            return RowUndo(key, UndoAction.LEAVE, earlier, current, UndoObstacle.SCHEMA)
        return RowUndo(key, UndoAction.RESTORE, wanted, current)


def key_of_entry(entry: HistoryEntry) -> RowKey:
    """Return the key of the relationship or attribute that an entry is about."""
    item = entry.item
    assert not isinstance(item, str), "the entry is of data"
    return item.key if isinstance(item, Attribute) else item


def _row_of(entry: HistoryEntry) -> StoredRow:
    item = entry.item
    assert not isinstance(item, str), "the entry is of data"
    return item if isinstance(item, Attribute) else Relationship(item, entry.period)


def _row_before(entries: Sequence[HistoryEntry], place: int) -> StoredRow | None:
    """Return the row as it was before one of its entries; None if there was none."""
    entry = entries[place]
    if entry.is_deletion:
        return _row_of(entry)
    if place == 0 or entries[place - 1].is_deletion:
        return None
    previous = entries[place - 1]
    # Two writes in a row mean new times. If neither has times, the row was removed by SQL in between.
    return None if previous.period == entry.period == ALWAYS else _row_of(previous)


def _in_effect(row: StoredRow | None, time: float) -> StoredRow | None:
    """Return a row as it would be stored at a time: without a start that has passed and no end, or None if ended."""
    if not isinstance(row, Relationship) or row.period == ALWAYS or row.period.next_transition(time) is not None:
        return row
    return None if row.period.has_ended(time) else Relationship(row.key)


def _is_being_erased(key: RowKey, wanted: StoredRow | None, erasures: Sequence[SubjectMentions]) -> bool:
    """Return whether a row names the subject of an unfinished erasure, in its key or in the value it would get."""
    # A key has its entity at the places 0 and 1, and a relationship's has its subject at 3 and 4.
    return any(each.subject in (key[:2], key[3:5]) or each.occurs_in(_values_of(wanted)) for each in erasures)


def _is_redacted(row: StoredRow | None) -> bool:
    return isinstance(row, Attribute) and any(REDACTED in str(value) for value in _values_of(row))


def _values_of(row: StoredRow | None) -> list[object]:
    if not isinstance(row, Attribute):
        return []
    value = row.value.value
    return [*value] if isinstance(value, tuple) else [value]

"""Decides what an undo does with a row, from the row's entries in the history (docs/adr/0034).

The undo takes back some *selected* entries. A row gets back the state that it had before the first of them, unless
another call has changed it since. If a selected entry follows that change, the row gets back what that call left.
Starts and ends that the schedule has applied are nobody's changes.

    entries of a row, the selected ones in brackets        the undo
    write, [delete]                                        restores the row, with its times
    [write]                                                removes it
    write until Monday, [write until Friday]               restores the end on Monday; after that day, removes it
    write, [delete], write, delete                         leaves it
    [write], delete, [write]                               removes it

A deletion's entry has the row as it was. But new times of a relationship are recorded as a plain write, so what came
before a write must be looked up: in the row's previous entry, or where that may be missing, in the stored state before
the selected changes. If neither can tell, the row is left as unknown.

A row is known by its present key. If it was renamed, its entries are those along its path (``renames/lineage.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from typing import NamedTuple

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.erasure import REDACTED, SubjectMentions
from ringward.model.errors import FailedPrecondition
from ringward.model.history import SCHEDULE_AUTHOR, HistoryEntry
from ringward.model.periods import ALWAYS, Period, Relationship, text_of_time
from ringward.model.renames.lineage import Lineage
from ringward.model.snapshot import Snapshot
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

    def takes_away(self) -> bool:
        """Return whether the undo removes the current row, replaces its value, or leaves it less time."""
        if self.action is not UndoAction.RESTORE:
            return self.action is UndoAction.REMOVE
        if isinstance(self.earlier, Relationship) and isinstance(self.current, Relationship):
            return self.earlier.period.union(self.current.period) != self.earlier.period
        return self.current is not None


@dataclass(slots=True)
class RowEntries:
    """What an undo needs of one row's entries.

    Attributes:
        first: The oldest selected entry.
        newest: The newest entry after ``first``, if there is one.
        changed_by: The newest change by another call after ``first``.
        is_overwritten: Whether a selected entry follows ``changed_by``.
        previous: The entry before ``first``, if there is one and ``needs_earlier_state`` holds.
        was_always_stored: Whether the row is known to have been stored ever since ``first``.
    """

    first: HistoryEntry
    newest: HistoryEntry | None = None
    changed_by: HistoryEntry | None = None
    is_overwritten: bool = False
    previous: HistoryEntry | None = None
    was_always_stored: bool = True

    def add_later(self, entry: HistoryEntry, *, is_selected: bool) -> None:
        """Add an entry after ``first``. Call it from the newest entry backwards, until ``changed_by`` is set."""
        self.newest = self.newest or entry
        self.is_overwritten |= is_selected
        if not is_selected and entry.author != SCHEDULE_AUTHOR:
            self.changed_by = entry
        if entry.is_deletion or self.changed_by:
            self.was_always_stored = False


class HistoryGaps(NamedTuple):
    """Where a tenant's history may lack entries.

    Attributes:
        tenant_since: When the tenant got its first schema; the earliest possible time if that is unknown.
        complete_since: Before this time, the retention may have removed the entries of rows that were not stored.
        last_reset: Before this time, any row may have been changed by SQL.
        unrecorded: The relationships that may have been stored without any entry.
    """

    tenant_since: datetime
    complete_since: datetime | None
    last_reset: datetime | None
    unrecorded: Set[RowKey]

    def may_hide_previous(self, key: RowKey, entries: RowEntries) -> bool:
        """Return whether a row may have had a change without an entry, right before its first selected one."""
        if entries.previous is None and key in self.unrecorded:
            return True
        known_at = entries.previous.time if entries.previous else self.tenant_since
        if self.last_reset and known_at < self.last_reset:
            return True
        return not entries.was_always_stored and self.complete_since is not None and known_at < self.complete_since


@dataclass(frozen=True, slots=True)
class Undo:
    """The changes that an undo takes back.

    Attributes:
        selected: The ids of their entries.
        first_entries: The oldest selected entry for each present key, the newest of these first.
        since: The time of the oldest change.
        stored_before: The relationships that held or were pending right before ``since``, among those for which
            ``needs_earlier_state`` holds, under the keys of their entries. None if that state is gone.
        planned_at: A snapshot with the writes that the plan relies on. The undo is refused if any of them is lost.
        admits: Returns whether the latest schema admits a row.
        refusal: Returns why the decisions about all rows must not be applied; empty if they may.
        merged: The keys into which a rename has merged several selected rows, each with an earlier state of its own.
    """

    selected: Set[str]
    first_entries: Mapping[RowKey, HistoryEntry]
    since: datetime
    gaps: HistoryGaps
    stored_before: Mapping[RelationTuple, Period] | None
    planned_at: Snapshot
    admits: Callable[[StoredRow], bool]
    refusal: Callable[[Sequence[RowUndo]], str] = lambda _: ""
    lineage: Lineage = field(default_factory=Lineage)
    merged: Set[RowKey] = frozenset()

    def decide(
        self, key: RowKey, entries: RowEntries, *, time: float, erasures: Sequence[SubjectMentions]
    ) -> RowUndo | None:
        """Return what to do with a row; None if it already is as it was before.

        Args:
            time: The present Unix time.
            erasures: The subjects whose erasure is unfinished.
        """
        is_known, earlier = (False, None) if key in self.merged else self._row_before(entries, time)
        earlier = _under(key, earlier)
        newest = entries.newest or entries.first
        current = None if newest.is_deletion else _in_effect(_under(key, _row_of(newest)), time)
        wanted = _in_effect(earlier, time)
        if entries.changed_by and not entries.is_overwritten:
            return RowUndo(key, UndoAction.LEAVE, earlier, current, UndoObstacle.CHANGED, entries.changed_by)
        if not is_known:
            return RowUndo(key, UndoAction.LEAVE, None, current, UndoObstacle.UNKNOWN_TIMES)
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

    def _row_before(self, entries: RowEntries, time: float) -> tuple[bool, StoredRow | None]:
        """Return whether the state that a row is to get back is known, and the row if there was one."""
        if entries.changed_by and entries.is_overwritten:
            return True, None if entries.changed_by.is_deletion else _row_of(entries.changed_by)
        if entries.first.is_deletion:
            return True, _row_of(entries.first)
        key = entries.first.item
        # Replacing a value begins with a deletion, so this attribute had none.
        if not isinstance(key, RelationTuple):
            return True, None
        recorded = _row_by_previous(entries)
        # Such an entry is newer than the stored state, and than any gap.
        if entries.previous and entries.previous.time >= self.since:
            return True, recorded
        has_gap = self.gaps.may_hide_previous(key, entries)
        if self.stored_before is None:
            return (False, None) if has_gap else (True, recorded)
        stored = Relationship(key, self.stored_before[key]) if key in self.stored_before else None
        # Without a known gap, either may be wrong: the history after a change by SQL that had no reset, and the state
        # if the clock was set back, or a large transaction was still running.
        if not has_gap and _in_effect(stored, time) != _in_effect(recorded, time):
            return False, None
        return True, stored


def needs_earlier_state(entry: HistoryEntry) -> bool:
    """Return whether an entry fails to show what its row was before."""
    return isinstance(entry.item, RelationTuple) and not entry.is_deletion


def ensure_complete(oldest: datetime, complete_since: datetime | None) -> None:
    """Raise FailedPrecondition if the history may lack changes from a time on."""
    if complete_since is not None and oldest < complete_since:
        raise FailedPrecondition(
            f"changes from {text_of_time(oldest)} cannot be undone: the history is complete only since"
            f" {text_of_time(complete_since)}, because of database.history.retention or a change by SQL"
        )


def plan_lost() -> FailedPrecondition:
    """Return the error for an undo whose plan relies on changes that are gone."""
    return FailedPrecondition(
        "the plan is outdated: a failover, a restore or an erasure has removed changes that it relies on;"
        " nothing was undone, so plan again"
    )


def key_of_entry(entry: HistoryEntry) -> RowKey:
    """Return the key of the relationship or attribute that an entry is about."""
    item = entry.item
    assert not isinstance(item, str), "the entry is of data"
    return item.key if isinstance(item, Attribute) else item


def _row_of(entry: HistoryEntry) -> StoredRow:
    item = entry.item
    assert not isinstance(item, str), "the entry is of data"
    return item if isinstance(item, Attribute) else Relationship(item, entry.period)


def _under(key: RowKey, row: StoredRow | None) -> StoredRow | None:
    """Return a row's times or value under its present key."""
    if row is None or row.key == key:
        return row
    if isinstance(row, Attribute):
        return row._replace(name=key[2])
    assert isinstance(key, RelationTuple)
    return Relationship(key, row.period)


def _row_by_previous(entries: RowEntries) -> StoredRow | None:
    """Return a relationship as its previous entry has left it; None if there was none."""
    previous = entries.previous
    if previous is None or previous.is_deletion:
        return None
    # Two writes in a row mean new times. If neither has times, the row was removed by SQL in between.
    return None if previous.period == entries.first.period == ALWAYS else _row_of(previous)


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

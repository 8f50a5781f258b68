"""Holds the next starts and ends of a tenant, and shows them as applied before their transactions arrive.

The index and the caches have only what transactions have applied. A request whose snapshot has a time sees them through
``DueChanges``, which changes neither. So the real transition is an ordinary write when it arrives (docs/adr/0020).

The database's time is often known only as a range, say from second 10 to second 12. The request is then answered at 12,
and the starts and ends of 11 and 12 are *uncertain*. If it reads one of those, it first waits until that is certain.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, filterfalse
from typing import NamedTuple
from weakref import WeakSet

from ringward.cluster.tenants.heads.invalidation_log import ALL_CHECKS, aspects_of
from ringward.engine.decisions import ANY_ENTITY, holders_key
from ringward.engine.records import EntityKey, Record, slot_of
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.storage.reads import EntityRead
from ringward.storage.versions import ScheduleVersion

_ROW_BYTES = 1_400  # with its places in three tables, and without the characters of its ids

_Rows = dict[tuple[RelationTuple, int], ScheduleVersion]  # by relationship and the transaction that created the row


class ScheduleWindow:
    """The versions of a tenant's schedule that are due up to some time.

    Attributes:
        oldest: The window is complete for the snapshots from this one up to the tenant's head.
        through: The last second for which it is complete.
        followed_through: The last second whose rows it keeps. It is beyond ``through`` while those are being read.
    """

    def __init__(self, oldest: Snapshot) -> None:
        self.oldest = oldest
        self.through = self.followed_through = 0
        self.size_bytes = 0
        self._rows: dict[str, _Rows] = {}  # under each of ``_keys_of``
        self._expired: list[ScheduleVersion] = []
        self._pruned_at = oldest
        self._in_use: WeakSet[DueChanges] = WeakSet()
        self._last_used: DueChanges | None = None

    @property
    def rows(self) -> int:
        """The number of versions."""
        return len(self._rows.get(ANY_ENTITY, ()))

    @staticmethod
    def bytes_of(versions: Iterable[ScheduleVersion]) -> int:
        """Return the memory that versions would take."""
        return sum(map(_bytes_of, versions))

    def due_at(self, snapshot: Snapshot, certain_through: int) -> DueChanges | None:
        """Return what is due at a snapshot with a time; None if the window may lack some of that."""
        last = self._last_used
        if last is not None and last.snapshot == snapshot and last.certain_through == certain_through:
            return last
        if snapshot.time > self.through or not snapshot.covers(self.oldest):
            return None
        self._last_used = DueChanges(self._rows, snapshot, certain_through)
        self._in_use.add(self._last_used)
        return self._last_used

    def apply(self, versions: Iterable[ScheduleVersion]) -> None:
        """Add the versions of a head read or a scan, in any order."""
        for version in versions:
            identity = version.relationship, version.created
            known = self._rows.get(ANY_ENTITY, {}).get(identity)
            if known is None:
                if version.due_at > self.followed_through:
                    continue
                self.size_bytes += _bytes_of(version)
            elif known.expired:
                # A head read has overtaken the scan.
                continue
            for key in _keys_of(version.relationship):
                self._rows.setdefault(key, {})[identity] = version
            if version.expired:
                self._expired.append(version)

    def prune(self, head: Snapshot) -> None:
        """Drop the versions that had expired at the previous call, unless a request still needs them.

        Don't call it during a scan, which would bring them back as live.
        """
        before = self._pruned_at
        self._pruned_at = head
        self._last_used = None
        dropped = [each for each in self._expired if before.sees(each.expired)]
        if not dropped or not all(each.snapshot.covers(before) for each in self._in_use):
            return
        self._expired = [each for each in self._expired if not before.sees(each.expired)]
        if before.covers(self.oldest):
            self.oldest = before
        for version in dropped:
            self.size_bytes -= _bytes_of(version)
            for key in _keys_of(version.relationship):
                del self._rows[key][version.relationship, version.created]
                if not self._rows[key]:
                    del self._rows[key]


class DueRows(NamedTuple):
    """The due rows of one entity, of one ``holders_key``, or of the whole tenant.

    Attributes:
        started: The relationships that have started, and not ended.
        slots: For each slot, whether it holds each of their subjects.
        aspects: The relations and subjects whose checks they may change.
        uncertain: The relationships whose last start or end is uncertain, each with its second.
    """

    started: Sequence[RelationTuple]
    slots: Mapping[str, Mapping[EntityKey, bool]]
    aspects: Collection[str]
    uncertain: Mapping[RelationTuple, int]


_NONE_DUE = DueRows((), {}, (), {})


class DueChanges:
    """The starts and ends that a snapshot lacks, up to its time.

    Attributes:
        certain_through: The last second that the database's clock had certainly reached.
    """

    def __init__(self, rows: Mapping[str, _Rows], snapshot: Snapshot, certain_through: int) -> None:
        self.snapshot = snapshot
        self.certain_through = certain_through
        self._rows = rows
        self._found: dict[str, DueRows] = {}

    def of(self, key: str) -> DueRows:
        """Return the due rows of an entity, a ``holders_key`` or ``ANY_ENTITY``."""
        if key not in self._rows:
            return _NONE_DUE
        if key not in self._found:
            self._found[key] = self._find(self._rows[key].values())
        return self._found[key]

    def applied_to(self, entity: EntityKey, record: Record) -> Record:
        """Return a stored record as it is at the snapshot's time."""
        slots = self.of(entity).slots
        if not slots:
            return record
        return {**record, **{slot: _SlotAtTime(record.get(slot, ()), due) for slot, due in slots.items()}}

    def affects(self, dependencies: Iterable[EntityKey], subject: SubjectRef, arrows: Iterable[str]) -> bool:
        """Return whether a decision may differ from that without the due rows; see ``InvalidationLog.is_unchanged``."""
        for key in filter(self._rows.__contains__, dependencies):
            aspects = self.of(key).aspects
            if aspects and key.startswith("@"):
                return True
            if any(each in aspects for each in (ALL_CHECKS, f"{subject.type}:{subject.id}", *arrows)):
                return True
        return False

    def last_uncertain(self, read: EntityRead) -> int:
        """Return the second of the last uncertain start or end that a read can see; 0 if there is none."""
        uncertain = self.of(f"{read.entity_type}:{read.entity_id}").uncertain
        return max((second for row, second in uncertain.items() if _selects(read, row)), default=0)

    def _find(self, versions: Iterable[ScheduleVersion]) -> DueRows:
        time = self.snapshot.time
        sees = self.snapshot.sees
        started = []
        slots: defaultdict[str, dict[EntityKey, bool]] = defaultdict(dict)
        aspects: set[str] = set()
        uncertain = {}
        for row, period, due_at, created, expired in versions:
            if due_at > time or not sees(created) or (expired and sees(expired)):
                continue
            subject = f"{row.subject_type}:{row.subject_id}"
            holds = period.holds_at(time)
            if holds:
                started.append(row)
            slots[_slot_of(row)][subject] = holds
            aspects.update(aspects_of(row))
            second = due_at if holds else period.ends_at
            if second is not None and second > self.certain_through:
                uncertain[row] = second
        return DueRows(started, slots, aspects, uncertain)


class _SlotAtTime:
    """A slot with its due starts and ends, without a copy: the stored one may be large.

    Its length is an upper bound.
    """

    __slots__ = ("_due", "_stored")

    def __init__(self, stored: Collection[EntityKey], due: Mapping[EntityKey, bool]) -> None:
        self._stored = stored
        self._due = due

    def __contains__(self, subject: EntityKey) -> bool:
        return self._due.get(subject, subject in self._stored)

    def __iter__(self) -> Iterator[EntityKey]:
        return chain(filterfalse(self._due.__contains__, self._stored), filter(self._due.get, self._due))

    def __len__(self) -> int:
        return len(self._stored) + len(self._due)


def _selects(read: EntityRead, row: RelationTuple) -> bool:
    """Return whether the facts of a read would show a relationship of its entity."""
    wanted = read.wanted
    if row.relation in wanted.subjects or (row.subject_relation and row.relation in wanted.usersets):
        return True
    return row.subject_id == read.subject.id and row.relation in wanted.memberships and row.subject == read.subject


def _keys_of(row: RelationTuple) -> Sequence[str]:
    """Return the dependencies of decisions that a relationship can change."""
    holders = holders_key(row.entity_type, _slot_of(row), f"{row.subject_type}:{row.subject_id}")
    return ANY_ENTITY, f"{row.entity_type}:{row.entity_id}", holders


def _slot_of(row: RelationTuple) -> str:
    return slot_of(row.relation, row.subject_type, row.subject_relation)


def _bytes_of(version: ScheduleVersion) -> int:
    return _ROW_BYTES + 2 * sum(map(len, version.relationship))

"""Stores row versions in entity records, so that they can be read at older snapshots too.

Beside its slots and attributes (``engine/records.py``) a record has its versions under the empty key. For an entity
that one transaction wrote, that is the transaction id. Otherwise it is a tuple:

    [0]   the newest transaction that changed the entity
    [1]   the newest transaction whose expired rows were dropped
    [2]   the expired rows
    [3:]  the transaction that created each live row, in the order of the record

If transaction 7 added user:1 and transaction 9 added user:2, the record is

    {"owner@user": ("user:1", "user:2"), "": (9, 0, (), 7, 9)}

A *narrow* slot is a tuple. One with many subjects is a ``WideSlot``, which has the versions of its rows itself.
"""

from __future__ import annotations

import ctypes
import gc
from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, repeat
from operator import itemgetter
from sys import getsizeof
from typing import Any

from ringward.engine.records import EMPTY_RECORD, EntityKey, Record
from ringward.model.attributes import AttributeValue
from ringward.model.snapshot import Snapshot

MAX_NARROW = 16
"""The greatest number of subjects for which a slot is a tuple."""

MAX_EXPIRED = 32
"""The number of expired rows kept for one entity.

Snapshots that need older ones read the entity from the store.
"""

_VERSIONS = ""
_EXPIRED_ROW_BYTES = 200

ExpiredRow = tuple[str, Any, int, int]
"""A slot and subject, or an attribute name and value, with the transactions that created and expired the row."""

_untrack = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyObject_GC_UnTrack", ctypes.pythonapi))


def untrack(container: object) -> None:
    """Hide an object from the cycle collector, which would pause for 0.5 s to scan a million relationships.

    It must be part of no cycle, which would never be freed. The C function holds the interpreter's lock, so no
    collection sees the change half done; but it would corrupt memory for a type that the collector doesn't support.
    """
    if gc.is_tracked(container):
        _untrack(container)


class WideSlot(dict[EntityKey, int]):
    """A slot with many subjects, each mapped to the transaction that created it.

    Unlike a narrow slot, it is changed in place.

    Attributes:
        ordered: The keys, sorted.
    """

    __slots__ = ("ordered",)

    def __init__(self, subjects: dict[EntityKey, int]) -> None:
        super().__init__(subjects)
        self.ordered = sorted(subjects)
        untrack(self)
        untrack(self.ordered)

    def __setitem__(self, subject: EntityKey, created: int) -> None:
        if subject not in self:
            insort(self.ordered, subject)
        super().__setitem__(subject, created)

    def __delitem__(self, subject: EntityKey) -> None:
        del self.ordered[bisect_left(self.ordered, subject)]
        super().__delitem__(subject)


class RecordEditor:
    """A record that is unpacked for editing.

    Attributes:
        live: For each slot or attribute name, the transaction that created each subject or value.
        changed: The newest transaction that changed the entity.
        dropped: The newest transaction whose expired rows were dropped.
    """

    __slots__ = ("changed", "dropped", "expired", "live")

    def __init__(self, record: Record | None) -> None:
        self.live: dict[str, dict[Any, int]] = {}
        self.expired: list[ExpiredRow] = []
        self.changed = self.dropped = 0
        if record is None:
            return
        versions = record[_VERSIONS]
        created: Iterator[int]
        if isinstance(versions, int):
            self.changed = versions
            created = repeat(versions)
        else:
            self.changed, self.dropped, self.expired[:] = versions[:3]
            created = iter(versions[3:])
        for slot, held in record.items():
            if isinstance(held, WideSlot):
                self.live[slot] = held
            elif slot != _VERSIONS:
                # Only the name of a slot has an "@". An attribute has one value instead of a tuple.
                self.live[slot] = dict(zip(held if "@" in slot else (held,), created, strict=False))

    def pack(self) -> Record:
        """Return the edited record."""
        record: dict[str, Any] = {}
        created: list[int] = []
        is_narrow = True
        for slot, held in self.live.items():
            if len(held) > MAX_NARROW:
                record[slot] = held if isinstance(held, WideSlot) else WideSlot(held)
                is_narrow = False
            elif held:
                record[slot] = tuple(held) if "@" in slot else next(iter(held))
                created += held.values()
        if len(self.expired) > MAX_EXPIRED:
            self.expired.sort(key=itemgetter(3), reverse=True)
            self.dropped = max(self.dropped, self.expired[MAX_EXPIRED][3])
            del self.expired[MAX_EXPIRED:]
        # If one transaction wrote all rows, its id is all that the versions need.
        if is_narrow and not (self.expired or self.dropped) and created.count(self.changed) == len(created):
            record[_VERSIONS] = self.changed
        else:
            record[_VERSIONS] = (self.changed, self.dropped, tuple(self.expired), *created)
            if self.expired:  # the collector itself untracks only one level of nested tuples in each pass
                untrack(record[_VERSIONS][2])
                untrack(record[_VERSIONS])
        untrack(record)
        return record


def record_at(record: Record, snapshot: Snapshot) -> Record | None:
    """Return the record as a snapshot sees it; None if rows that it may see were dropped."""
    versions = record.get(_VERSIONS, 0)
    if isinstance(versions, int):
        return record if snapshot.sees(versions) else EMPTY_RECORD
    # The snapshot sees the entity's last change.
    if versions[0] < snapshot.xmin:
        return record
    # The snapshot may see an expired row that is no longer kept.
    if versions[1] >= snapshot.xmin:
        return None
    sees = snapshot.sees
    created = iter(versions[3:])
    visible: dict[str, Any] = {}
    # Leave out the live rows that were created later. ``created`` has their transactions in this order.
    for slot, held in record.items():
        if isinstance(held, WideSlot):
            visible[slot] = _WideSlotAt(held, snapshot)
        elif "@" in slot:
            visible[slot] = [subject for subject in held if sees(next(created))]
        elif slot != _VERSIONS and sees(next(created)):
            visible[slot] = held
    # Add the rows that have expired since.
    for slot, item, _, _ in (row for row in versions[2] if sees(row[2]) and not sees(row[3])):
        if "@" in slot:
            visible.setdefault(slot, []).append(item)
        else:
            visible[slot] = item
    return visible


def last_change(record: Record) -> int:
    """Return the highest id of a transaction that changed a record."""
    versions = record.get(_VERSIONS, 0)
    changed: int = versions if isinstance(versions, int) else versions[0]
    return changed


def expired_rows_of(record: Record) -> Sequence[ExpiredRow]:
    """Return the expired rows that a record keeps."""
    versions = record.get(_VERSIONS, 0)
    rows: Sequence[ExpiredRow] = () if isinstance(versions, int) else versions[2]
    return rows


def former_subjects(record: Record, slot: str, snapshot: Snapshot) -> list[EntityKey] | None:
    """Return the subjects whose removal from a slot a snapshot may not see; None if some were dropped."""
    versions = record.get(_VERSIONS, 0)
    if isinstance(versions, int):
        return []
    if versions[1] >= snapshot.xmin:
        return None
    return [row[1] for row in versions[2] if row[0] == slot and row[3] >= snapshot.xmin]


def record_bytes(record: Record) -> int:
    """Return the memory of a record, without the keys of its subjects."""
    size = getsizeof(record)
    for held in record.values():
        if type(held) is tuple:
            size += 44 + 8 * len(held)
        elif isinstance(held, WideSlot):
            size += getsizeof(held) + getsizeof(held.ordered)
        elif isinstance(held, AttributeValue):
            size += value_bytes(held)
    versions = record.get(_VERSIONS, 0)
    if not isinstance(versions, int):
        size += sum([_EXPIRED_ROW_BYTES + (0 if "@" in row[0] else value_bytes(row[1])) for row in versions[2]])
    return size


def value_bytes(value: AttributeValue) -> int:
    """Return the memory of an attribute's value."""
    items: Iterable[object] = value.value if isinstance(value.value, tuple) else ()
    return 64 + getsizeof(value.value) + sum(map(getsizeof, items))


class _WideSlotAt:
    """A view of a wide slot at an older snapshot.

    Its length is an upper bound.
    """

    __slots__ = ("_expired", "_live", "_sees")

    def __init__(self, live: WideSlot, snapshot: Snapshot) -> None:
        self._live = live
        self._sees = snapshot.sees
        self._expired: list[EntityKey] = []

    def append(self, subject: EntityKey) -> None:
        self._expired.append(subject)

    def __contains__(self, subject: EntityKey) -> bool:
        return (subject in self._live and self._sees(self._live[subject])) or subject in self._expired

    def __iter__(self) -> Iterator[EntityKey]:
        return chain((subject for subject, created in self._live.items() if self._sees(created)), self._expired)

    def __len__(self) -> int:
        return len(self._live) + len(self._expired)

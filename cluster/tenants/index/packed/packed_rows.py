"""Reads the rows of a tenant from the flat arrays that ``packer.py`` builds.

Rows are stored twice in compressed sparse row form: by entity and by subject. The rows of the key ``k`` are at
``offsets[k]:offsets[k + 1]``. Each is one integer, an *edge*: ``slot * number of keys + the key at its other end``.
Live rows are sorted by edge, so a slot is a range and a membership is a binary search. Expired rows are sorted by their
expiry. The arrays never change; a row that expires later is flagged as removed, and its expiry is kept beside them.

For example, there are 100 keys, document:1 is key 7, user:a is key 42, and "viewer@user" is slot 3. Then the row
document:1#viewer@user:a is the edge 342 of key 7 by entity, and the edge 307 of key 42 by subject. A *place* is a
position in an array of edges.

An attribute is a row whose subject is its value. By subject it is listed under TRUE or under OTHER_VALUE.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any, NamedTuple

from ringward.cluster.tenants.index import versioned_records
from ringward.cluster.tenants.index.packed.packed_keys import MISSING, PackedKeys, zeroed
from ringward.cluster.tenants.index.tenant_index import NewerKeys, Smallest
from ringward.engine.records import EntityKey, Record, merge_records
from ringward.model.attributes import AttributeKind, AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import value_of_text, value_text

TRUE = f":{value_text(AttributeValue(AttributeKind.BOOLEAN, True))}"
OTHER_VALUE = ":"

_ROWS_AT_ONCE = 256
_ROWS_PER_SHARD = 2**16  # a larger dict would block the event loop when it grows
_KEY_BYTES = 90  # without its characters, with its share of a slot


class LiveRows:
    """The live rows in one direction.

    Attributes:
        removed: A byte for each row, which is set once the row has expired.
    """

    __slots__ = ("edges", "offsets", "removed")

    def __init__(self, offsets: memoryview, edges: memoryview) -> None:
        self.offsets = offsets
        self.edges = edges
        self.removed = zeroed(len(edges))

    def find(self, key: int, low: int, high: int) -> tuple[int, int]:
        """Return where the rows of a key with edges from ``low`` to below ``high`` start and end."""
        end = self.offsets[key + 1]
        start = bisect_left(self.edges, low, self.offsets[key], end)
        return start, bisect_left(self.edges, high, start, end)

    def present(self, start: int, end: int) -> Iterator[range]:
        """Yield the ranges of places that are not removed.

        A million removed ones are skipped in microseconds.
        """
        while start < end:
            start = self.removed.find(b"\0", start, end)
            if start < 0:
                return
            limit = min(end, start + _ROWS_AT_ONCE)
            stop = self.removed.find(b"\1", start, limit)
            if stop < 0:
                stop = limit
            yield range(start, stop)
            start = stop

    def first_edges(self, key: int, low: int, high: int, limit: int) -> list[int]:
        """Return the first ``limit`` edges in the range of ``find``, without the removed ones."""
        start, end = self.find(key, low, high)
        if start == end:
            return []
        stop = min(end, start + limit)
        if self.removed.find(b"\1", start, stop) < 0:
            return self.edges[start:stop].tolist()
        found: list[int] = []
        for places in self.present(start, end):
            found += self.edges[places.start : places.stop]
            if len(found) >= limit:
                break
        return found[:limit]


class ExpiredRows(NamedTuple):
    """The expired rows in one direction, with the transactions that created and expired each."""

    offsets: memoryview
    edges: memoryview
    created: memoryview
    expired: memoryview

    def since(self, key: int, snapshot: Snapshot) -> range | None:
        """Return the places of a key's rows whose expiry a snapshot may not see; None if they are many."""
        end = self.offsets[key + 1]
        start = bisect_left(self.expired, snapshot.xmin, self.offsets[key], end)
        return range(start, end) if end - start <= _ROWS_AT_ONCE else None


class PackedArrays(NamedTuple):
    """The arrays that a packer builds.

    Attributes:
        slots: The names of slots and attributes, by their numbers.
        created: The transaction that created each row of ``by_entity``.
        newest: No row has a higher transaction id.
        dropped: See ``TenantIndex``.
    """

    keys: PackedKeys
    slots: Sequence[str]
    by_entity: LiveRows
    created: memoryview
    by_subject: LiveRows
    expired_by_entity: ExpiredRows
    expired_by_subject: ExpiredRows
    relationships: int
    newest: int
    dropped: int

    @property
    def size_bytes(self) -> int:
        """The memory, once all flags are resident."""
        live = chain.from_iterable((rows.offsets, rows.edges) for rows in (self.by_entity, self.by_subject))
        columns = (*live, self.created, *self.expired_by_entity, *self.expired_by_subject)
        return self.keys.size_bytes + sum(column.nbytes for column in columns) + 2 * len(self.created)


class PackedRows:
    """Reads rows from the arrays by key, and flags those that expire.

    Attributes:
        subject_number: ``keys.number`` with a cache, since requests repeat subjects.
        removed: The number of flagged rows.
        last_removal: The highest transaction id that expired one of them.
    """

    def __init__(self, arrays: PackedArrays) -> None:
        self.arrays = arrays
        self.keys = keys = arrays.keys
        self.subject_number = lru_cache(2048)(keys.number)
        self._beyond = lru_cache(64)(keys.beyond)
        self.removed = self.last_removal = 0
        self._expiries: defaultdict[int, dict[int, int]] = defaultdict(dict)  # by shard and place
        self._first_edges = {slot: number * keys.count for number, slot in enumerate(arrays.slots)}

    def record(self, entity: int, snapshot: Snapshot | None = None) -> tuple[Record, int]:
        """Return the live rows of an entity, now or at a snapshot, and their size in bytes."""
        record: dict[str, Any] = {}
        if entity == MISSING:
            return record, 0
        arrays = self.arrays
        keys = self.keys
        narrow = versioned_records.MAX_NARROW
        size = 0
        rows = arrays.by_entity
        slots = arrays.slots
        edges = rows.edges
        place = rows.offsets[entity]
        last = rows.offsets[entity + 1]
        while place < last:
            number, subject = divmod(edges[place], keys.count)
            slot = slots[number]
            # A wide slot is not decoded, but searched in place.
            if place + narrow < last and edges[place + narrow] // keys.count == number:
                end = bisect_left(edges, (number + 1) * keys.count, place, last)
                record[slot] = _PackedSlot(self, range(place, end), number * keys.count, snapshot)
                place = end
                continue
            if self.is_visible(place, snapshot) if snapshot else not rows.removed[place]:
                key = keys.key(subject)
                # Only the slot of a relation has an "@". Any other is an attribute's name, whose key is ":" and the
                # value.
                if "@" in slot:
                    record[slot] = (*record[slot], key) if slot in record else (key,)
                    size += _KEY_BYTES + len(key)
                else:
                    record[slot] = value_of_text(key[1:])
                    size += versioned_records.value_bytes(record[slot])
            place += 1
        return record, size

    def record_at(self, entity: int, snapshot: Snapshot) -> Record | None:
        """Return an entity's record at a snapshot, with the expired rows that it sees; None if those are many."""
        rows = self.arrays.expired_by_entity
        former = dict[str, Any]()
        places = () if entity == MISSING else rows.since(entity, snapshot)
        if places is None:
            return None
        for place in places:
            if snapshot.sees(rows.created[place]) and not snapshot.sees(rows.expired[place]):
                number, subject = divmod(rows.edges[place], self.keys.count)
                slot = self.arrays.slots[number]
                if "@" in slot:
                    former.setdefault(slot, []).append(self.keys.key(subject))
                else:
                    former[slot] = value_of_text(self.keys.key(subject)[1:])
        return merge_records(self.record(entity, snapshot)[0], former)

    def is_visible(self, place: int, snapshot: Snapshot) -> bool:
        """Return whether a snapshot sees the row at a place of ``by_entity``."""
        # The transaction that expired the row; 0 if it is not flagged.
        expired = self.arrays.by_entity.removed[place] and self._expiries[place // _ROWS_PER_SHARD][place]
        return snapshot.sees(self.arrays.created[place]) and not (expired and snapshot.sees(expired))

    def last_change(self, entity: int) -> int:
        """Return a transaction id at or above all that created or expired rows of an entity."""
        if entity == MISSING:
            return 0
        start, end = self.arrays.by_entity.offsets[entity : entity + 2]
        former = self.arrays.expired_by_entity
        # For an entity with many rows or with flagged ones, the bound for all entities is cheaper.
        if end - start > _ROWS_AT_ONCE or 1 in self.arrays.by_entity.removed[start:end]:
            return max(self.arrays.newest, self.last_removal)
        expired = former.expired[former.offsets[entity] : former.offsets[entity + 1]]
        return max((0, *self.arrays.created[start:end], *expired[-1:]))

    def holders(self, entity_type: str, slot: str, subject: EntityKey, limit: int) -> list[EntityKey]:
        """Return up to ``limit`` entities that hold a subject in a slot."""
        runs = self.keys.by_type.get(entity_type)
        first = self._first_edges.get(slot)
        if not runs or first is None:
            return []
        number = self.subject_number(subject)
        if number == MISSING:
            return []
        edges = self.arrays.by_subject.first_edges(number, first + runs[0].first, first + runs[-1].end, limit)
        return [self.keys.key(edge - first) for edge in edges]

    def holders_since(
        self, snapshot: Snapshot, entity_type: str, slot: str, subject: EntityKey, limit: int
    ) -> list[EntityKey] | None:
        """Return ``holders`` and those whose loss of the subject a snapshot may not see; None if those are many."""
        runs = self.keys.by_type.get(entity_type)
        first = self._first_edges.get(slot)
        if not runs or first is None:
            return []
        number = self.subject_number(subject)
        if number == MISSING:
            return []
        live = self.arrays.by_subject
        former = self.arrays.expired_by_subject
        if (places := former.since(number, snapshot)) is None:
            return None
        low = first + runs[0].first
        high = first + runs[-1].end
        start, end = live.find(number, low, high)
        edges = chain(live.edges[start:end][:limit], former.edges[places.start : places.stop])  # removed ones too
        return [self.keys.key(edge - first) for edge in edges if low <= edge < high]

    def former(self, snapshot: Snapshot, slot: str, key: EntityKey, *, is_entity: bool) -> list[EntityKey] | None:
        """Return the other ends of a key's rows in a slot that may have expired since a snapshot; None if many."""
        first = self._first_edges.get(slot)
        number = self.subject_number(key)
        if first is None or number == MISSING:
            return []
        live = self.arrays.by_entity if is_entity else self.arrays.by_subject
        expired = self.arrays.expired_by_entity if is_entity else self.arrays.expired_by_subject
        if (places := expired.since(number, snapshot)) is None:
            return None
        high = first + self.keys.count
        edges = [edge for edge in expired.edges[places.start : places.stop] if first <= edge < high] if places else []
        if self.last_removal >= snapshot.xmin:
            place, end = live.find(number, first, high)
            while (place := live.removed.find(b"\1", place, end)) >= 0:
                if len(edges) > _ROWS_AT_ONCE:
                    return None
                edges.append(live.edges[place])
                place += 1
        return [self.keys.key(edge - first) for edge in edges]

    def runs(
        self,
        rows: LiveRows,
        slot: str,
        keys: Iterable[EntityKey],
        *,
        beyond: EntityKey,
        limit: int,
        newer: NewerKeys | None,
    ) -> Iterator[Sequence[EntityKey]]:
        """Yield as ``TenantIndex.runs`` does, for the other ends of the keys' rows in a slot.

        Only the smallest are decoded, at the end. Until then it yields empty runs, so that the caller can pause.
        """
        if (first := self._first_edges.get(slot)) is None:
            return
        # For each run of keys: the range of its edges after ``beyond``, and the smallest edges found in that range.
        found: list[tuple[int, int, Smallest[int]]]
        found = [(first + each.start, first + each.stop, Smallest(limit)) for each in self._beyond(beyond)]
        for number in map(self.subject_number, keys):
            for low, high, smallest in found if number != MISSING else ():
                if edges := rows.first_edges(number, low, smallest.bound or high, limit):
                    smallest.add(edges)
            yield ()
        for _, _, smallest in found:
            edges = smallest.sorted()
            for start in range(0, len(edges), _ROWS_AT_ONCE):
                some = edges[start : start + _ROWS_AT_ONCE]
                if newer is not None and rows is self.arrays.by_subject:
                    self._note_newer(newer, [edge - first for edge in some])
                yield self.keys.keys(some, first)

    def _note_newer(self, newer: NewerKeys, entities: Sequence[int]) -> None:
        offsets = self.arrays.by_entity.offsets
        xmin = newer.snapshot.xmin
        for entity in entities if self.arrays.newest >= xmin else ():
            created = self.arrays.created[offsets[entity] : offsets[entity + 1]]
            if len(created) > _ROWS_AT_ONCE or max(created) >= xmin:
                newer.keys.add(self.keys.key(entity))

    def remove(self, entity: EntityKey, slot: str, subject: EntityKey | None, created: int, expired: int) -> bool:
        """Flag the row that the transaction ``created`` wrote as expired; return False if it is not here.

        Args:
            subject: None for an attribute.
        """
        by_entity = self.arrays.by_entity
        by_subject = self.arrays.by_subject
        first = self._first_edges.get(slot)
        number = self.keys.number(entity)
        other = 0 if subject is None else self.subject_number(subject)
        if first is None or created == expired or MISSING in (number, other):
            return False
        # An attribute is found by its slot alone, so search the edges of all values.
        place, end = by_entity.find(number, first + other, first + (self.keys.count if subject is None else other + 1))
        if place == end or by_entity.removed[place] or self.arrays.created[place] != created:
            return False
        if subject is None:
            # By subject, an attribute is listed under TRUE or OTHER_VALUE, not under its value.
            other = by_entity.edges[place] - first
            if other != self.subject_number(TRUE):
                other = self.subject_number(OTHER_VALUE)
        by_entity.removed[place] = 1
        reverse_place = by_subject.find(other, first + number, first + number)[0]
        by_subject.removed[reverse_place] = 1
        self._expiries[place // _ROWS_PER_SHARD][place] = expired
        self.removed += 1
        self.last_removal = max(self.last_removal, expired)
        return True


class _PackedSlot:
    """A wide slot, which is searched in place.

    Its length is an upper bound.
    """

    __slots__ = ("_first", "_places", "_rows", "_snapshot")

    def __init__(self, rows: PackedRows, places: range, first: int, snapshot: Snapshot | None) -> None:
        self._rows = rows
        self._places = places
        self._first = first
        self._snapshot = snapshot

    def __contains__(self, subject: EntityKey) -> bool:
        if (number := self._rows.subject_number(subject)) == MISSING:
            return False
        rows = self._rows.arrays.by_entity
        places = self._places
        edge = self._first + number
        place = bisect_left(rows.edges, edge, places.start, places.stop - 1)
        return rows.edges[place] == edge and self._is_seen(place)

    def __iter__(self) -> Iterator[EntityKey]:
        rows = self._rows.arrays.by_entity
        key = self._rows.keys.key
        places: Iterable[int] = self._places
        # Flagged rows can be skipped in bulk, unless the snapshot may still see some of them.
        if self._snapshot is None or self._rows.last_removal < self._snapshot.xmin:
            places = chain.from_iterable(rows.present(self._places.start, self._places.stop))
        return (key(rows.edges[place] - self._first) for place in places if self._is_seen(place))

    def __len__(self) -> int:
        return len(self._places)

    def _is_seen(self, place: int) -> bool:
        rows = self._rows
        return rows.is_visible(place, self._snapshot) if self._snapshot else not rows.arrays.by_entity.removed[place]

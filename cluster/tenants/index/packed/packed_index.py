"""Holds one entity type of a large tenant as packed rows, and a ``TenantIndex`` of the changes since they were packed.

Each row version is in exactly one of the two, and a read joins both. A decoded record is cached at its second read, in
the one place that its hash selects.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from ringward.cluster.tenants.index.packed.packed_rows import OTHER_VALUE, TRUE, PackedArrays, PackedRows
from ringward.cluster.tenants.index.tenant_index import IndexedListing, NewerKeys, TenantIndex, slot_listed_by
from ringward.cluster.tenants.index.versioned_records import untrack
from ringward.engine.records import EntityKey, Record, merge_records, slot_of
from ringward.model.snapshot import Snapshot
from ringward.storage.reads import SubjectsHeld, WithAttribute
from ringward.storage.versions import AttributeVersion, TupleVersion, Versions

DECODED_SHARE = 8
"""The packed rows of a tenant take this many times the memory of its decoded records."""

_CACHE_TOLERANCE = 1.2  # a cache that is this close to its new size keeps its records
_USUAL_RECORD_BYTES = 900
_ENTRY_BYTES = 450  # without its rows and the characters of its key
_EXPIRY_BYTES = 120
_FREED_PER_STEP = 500

_Decoded = list[Any]
"""An entry of the cache of decoded records.

[0]  the entity's key
[1]  its record, including the changes since packing
[2]  its number in ``PackedKeys``
[3]  the entry's size in bytes
[4]  ``PackedRows.last_change`` of the entity; None until it is needed
"""


class PackedIndex:
    """The index of one packed entity type, with the interface of ``TenantIndex``."""

    def __init__(self, arrays: PackedArrays) -> None:
        self.rows = PackedRows(arrays)
        self.changes = TenantIndex(len(arrays.created) // 10)
        self.packed_bytes = arrays.size_bytes
        self.packed_rows = len(arrays.created)
        self._relationships = arrays.relationships
        self._attributes = len(arrays.created) - arrays.relationships
        self._make_cache(self.packed_bytes // DECODED_SHARE)

    @property
    def size_bytes(self) -> int:
        """The estimated memory, with a full cache."""
        return self.packed_bytes + self._cache_bytes + self.changed_bytes

    @property
    def changed_bytes(self) -> int:
        """The memory that a merge would free."""
        return self.changes.size_bytes + _EXPIRY_BYTES * self.rows.removed

    @property
    def expired_rows(self) -> int:
        """How many of the packed rows have expired, before or after they were packed."""
        return len(self.rows.arrays.expired_by_entity.edges) + self.rows.removed

    @property
    def relationships(self) -> int:
        """The number of live relationships."""
        return self._relationships + self.changes.relationships

    @property
    def attributes(self) -> int:
        """The number of live attributes."""
        return self._attributes + self.changes.attributes

    def record(self, entity: EntityKey) -> Record:
        """See ``TenantIndex``."""
        entry = self._decoded[hash(entity) % len(self._decoded)]
        record: Record = (entry if entry and entry[0] == entity else self._decode(entity))[1]
        return record

    def record_at(self, snapshot: Snapshot, entity: EntityKey) -> Record | None:
        """See ``TenantIndex``."""
        if self.rows.arrays.dropped >= snapshot.xmin:
            return None
        changed = self.changes.record_at(snapshot, entity)
        if changed is None:
            return None
        entry = self._decoded[hash(entity) % len(self._decoded)]
        entry = entry if entry and entry[0] == entity else self._decode(entity)
        if entry[4] is None:
            entry[4] = self.rows.last_change(entry[2])
        record: Record | None = entry[1]
        # If the snapshot sees all changes of the entity, packed or later, the current record will do.
        if entry[4] < snapshot.xmin and changed is self.changes.record(entity):
            return record
        record = self.rows.record_at(entry[2], snapshot)
        return merge_records(record, changed) if changed and record is not None else record

    def holders(self, entity_type: str, slot: str, subject: EntityKey, limit: int) -> Sequence[EntityKey]:
        """See ``TenantIndex``."""
        found = self.rows.holders(entity_type, slot, subject, limit)
        return [*found, *self.changes.holders(entity_type, slot, subject, limit - len(found))]

    def holders_since(
        self, snapshot: Snapshot, entity_type: str, slot: str, subject: EntityKey, limit: int
    ) -> Sequence[EntityKey] | None:
        """See ``TenantIndex``."""
        packed = self.rows.holders_since(snapshot, entity_type, slot, subject, limit)
        changed = self.changes.holders_since(snapshot, entity_type, slot, subject, limit)
        if packed is None or changed is None or self.rows.arrays.dropped >= snapshot.xmin:
            return None
        return [*packed, *changed]

    def runs(
        self, listing: IndexedListing, beyond: EntityKey, limit: int, newer: NewerKeys | None = None, /
    ) -> Iterator[Sequence[EntityKey]]:
        """See ``TenantIndex``."""
        arrays = self.rows.arrays
        rows = arrays.by_entity if isinstance(listing, SubjectsHeld) else arrays.by_subject
        yield from self.rows.runs(
            rows, slot_listed_by(listing), _keys_of(listing), beyond=beyond, limit=limit, newer=newer
        )
        if self.changes.size_bytes:
            yield from self.changes.runs(listing, beyond, limit)

    def former_runs(self, snapshot: Snapshot, listing: IndexedListing) -> Iterator[Sequence[EntityKey] | None]:
        """See ``TenantIndex``."""
        arrays = self.rows.arrays
        if arrays.dropped >= snapshot.xmin:
            yield None
        if self.rows.last_removal >= snapshot.xmin or (arrays.newest >= snapshot.xmin and self.expired_rows):
            slot = slot_listed_by(listing)
            for key in _keys_of(listing):
                yield self.rows.former(snapshot, slot, key, is_entity=isinstance(listing, SubjectsHeld))
        yield from self.changes.former_runs(snapshot, listing)

    def newer_among(
        self, keys: Sequence[EntityKey], snapshot: Snapshot, listing: IndexedListing
    ) -> Sequence[EntityKey]:
        """See ``TenantIndex``; ``runs`` reports the packed holders."""
        if isinstance(listing, SubjectsHeld):
            entity = self.rows.subject_number(f"{listing.entity_type}:{listing.entity_id}")
            if self.rows.last_change(entity) >= snapshot.xmin:
                return keys
        return self.changes.newer_among(keys, snapshot, listing)

    def apply(self, versions: Versions) -> None:
        """See ``TenantIndex``."""
        # The expiry of a packed row only flags that row. All other versions go into ``changes``.
        tuples = [row for row in versions.tuples if not self._remove_tuple(row)]
        attributes = [row for row in versions.attributes if not self._remove_attribute(row)]
        self._relationships -= len(versions.tuples) - len(tuples)
        self._attributes -= len(versions.attributes) - len(attributes)
        self.changes.apply(Versions(tuples, attributes))

    def clear(self) -> Iterator[None]:
        """Free all but the packed rows, in steps of about a millisecond."""
        yield from self.changes.clear()
        yield from _emptied(self._decoded)

    def resize_cache(self, size_bytes: int) -> Iterator[None]:
        """Resize the cache of decoded records, and return the steps that free the former records."""
        growth = (size_bytes + _USUAL_RECORD_BYTES) / self._cache_bytes
        if 1 / _CACHE_TOLERANCE < growth < _CACHE_TOLERANCE:
            return iter(())
        former = self._decoded
        self._make_cache(size_bytes)
        return _emptied(former)

    def _make_cache(self, size_bytes: int) -> None:
        self._cache_bytes = self._room_bytes = size_bytes + _USUAL_RECORD_BYTES
        self._decoded: list[_Decoded | None] = [None] * (self._cache_bytes // _USUAL_RECORD_BYTES)
        self._missed = array("q", [0]) * len(self._decoded)  # for each place, the hash of the last entity not found
        untrack(self._decoded)

    def _remove_tuple(self, row: TupleVersion) -> bool:
        """Evict the row's entity from the cache, and flag the packed row if this version is its expiry.

        Returns whether it was.
        """
        entity = f"{row[0]}:{row[1]}"
        self._evict(entity)
        if not row[7]:  # not an expiry
            return False
        return self.rows.remove(entity, slot_of(row[2], row[3], row[5]), f"{row[3]}:{row[4]}", *row[6:])

    def _remove_attribute(self, row: AttributeVersion) -> bool:
        entity = f"{row[0]}:{row[1]}"
        self._evict(entity)
        if not row[5]:  # not an expiry
            return False
        return self.rows.remove(entity, row[2], None, *row[4:])

    def _decode(self, entity: EntityKey) -> _Decoded:
        number = self.rows.keys.number(entity)
        record, size = self.rows.record(number)
        size += _ENTRY_BYTES + len(entity)
        if changed := self.changes.record(entity):
            record = merge_records(record, changed)
        entry = [entity, record, number, size, None]
        hashed = hash(entity)
        place = hashed % len(self._decoded)
        # Cache a record only at its second miss, so that entities that are read once evict nothing.
        if self._missed[place] != hashed:
            self._missed[place] = hashed
            return entry
        self._evict(entity)
        if size <= self._room_bytes:
            self._decoded[place] = entry
            self._room_bytes -= size
        return entry

    def _evict(self, entity: EntityKey) -> None:
        """Empty the place of the cache that an entity's hash selects, whichever entity is there."""
        place = hash(entity) % len(self._decoded)
        if entry := self._decoded[place]:
            self._decoded[place] = None
            self._room_bytes += entry[3]


def _keys_of(listing: IndexedListing) -> Iterable[EntityKey]:
    """Return the keys whose rows a listing reads."""
    if isinstance(listing, WithAttribute):
        return [TRUE] if listing.is_true else [TRUE, OTHER_VALUE]
    if isinstance(listing, SubjectsHeld):
        return [f"{listing.entity_type}:{listing.entity_id}"]
    return map(f"{listing.subject_type}:".__add__, listing.subject_ids)


def _emptied(decoded: list[_Decoded | None]) -> Iterator[None]:
    while decoded:
        del decoded[-_FREED_PER_STEP:]
        yield

"""Holds a large tenant as packed rows, and a ``TenantIndex`` of the changes since they were packed.

Each live row is in exactly one of the two. A packed row that expires is flagged there, and its version goes to the
changes, so that older snapshots still see it. A read joins both parts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from ringward.cluster.invoker.index.packed_rows import OTHER_VALUE, TRUE, PackedArrays, PackedRows
from ringward.cluster.invoker.index.tenant_index import IndexedListing, TenantIndex
from ringward.cluster.invoker.index.versioned_records import untrack
from ringward.engine.records import EntityKey, Record, merge_records, slot_of
from ringward.model.snapshot import Snapshot
from ringward.storage.reads import SubjectsHeld, WithAttribute
from ringward.storage.versions import Versions

_DECODED_SHARE = 8  # the packed rows take so many times the memory of the decoded records
_USUAL_RECORD_BYTES = 900
_ENTRY_BYTES = 450  # without its rows and the characters of its key
_FREED_PER_STEP = 500

_Decoded = list[Any]
"""A key, its record, its number, its size in bytes, and its ``last_change`` once that is known."""


class PackedIndex:
    """Has the interface of ``TenantIndex``. Decoded records are cached, each in the one place that its hash selects."""

    def __init__(self, arrays: PackedArrays) -> None:
        self.rows = PackedRows(arrays)
        self.changes = TenantIndex(len(arrays.created) // 10)
        self.packed_bytes = arrays.size_bytes
        self._relationships = arrays.relationships
        self._attributes = len(arrays.created) - arrays.relationships
        self._room_bytes = self.packed_bytes // _DECODED_SHARE + _USUAL_RECORD_BYTES
        self._fixed_bytes = self.packed_bytes + self._room_bytes
        self._decoded: list[_Decoded | None] = [None] * (self._room_bytes // _USUAL_RECORD_BYTES)
        untrack(self._decoded)

    @property
    def size_bytes(self) -> int:
        """An estimate, with a full cache."""
        return self._fixed_bytes + self.changes.size_bytes

    @property
    def relationships(self) -> int:
        """How many are live."""
        return self._relationships + self.changes.relationships

    @property
    def attributes(self) -> int:
        """How many are live."""
        return self._attributes + self.changes.attributes

    def record(self, entity: EntityKey) -> Record:
        """See ``TenantIndex``."""
        entry = self._decoded[hash(entity) % len(self._decoded)]
        record: Record = (entry if entry and entry[0] == entity else self._decode(entity))[1]
        return record

    def record_at(self, snapshot: Snapshot, entity: EntityKey) -> Record | None:
        """See ``TenantIndex``."""
        if self.rows.arrays.dropped >= snapshot.xmin or (changed := self.changes.record_at(snapshot, entity)) is None:
            return None
        entry = self._decoded[hash(entity) % len(self._decoded)]
        entry = entry if entry and entry[0] == entity else self._decode(entity)
        if entry[4] is None:
            entry[4] = self.rows.last_change(entry[2])
        record: Record | None = entry[1]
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
        former = self.rows.former_holders(snapshot, entity_type, slot, subject)
        changed = self.changes.holders_since(snapshot, entity_type, slot, subject, limit)
        if former is None or changed is None or self.rows.arrays.dropped >= snapshot.xmin:
            return None
        return [*former, *changed, *self.rows.holders(entity_type, slot, subject, limit)]

    def runs(self, listing: IndexedListing, beyond: EntityKey, limit: int) -> Iterator[Sequence[EntityKey]]:
        """See ``TenantIndex``."""
        rows = self.rows.arrays.by_subject
        if isinstance(listing, WithAttribute):
            slot, keys = listing.name, iter([TRUE] if listing.is_true else [TRUE, OTHER_VALUE])
        else:
            slot = slot_of(listing.relation, listing.subject_type, listing.subject_relation)
            if isinstance(listing, SubjectsHeld):
                rows, keys = self.rows.arrays.by_entity, iter([f"{listing.entity_type}:{listing.entity_id}"])
            else:
                keys = map(f"{listing.subject_type}:".__add__, listing.subject_ids)
        yield from self.rows.runs(rows, slot, keys, beyond=beyond, limit=limit)
        if self.changes.size_bytes:
            yield from self.changes.runs(listing, beyond, limit)

    def apply(self, versions: Versions) -> None:
        """See ``TenantIndex``."""
        for kind, name, relation, subject_type, subject_id, subject_relation, created, expired in versions.tuples:
            self._evict(entity := f"{kind}:{name}")
            if expired and expired != created:
                slot = slot_of(relation, subject_type, subject_relation)
                self._relationships -= self.rows.remove(entity, slot, f"{subject_type}:{subject_id}", created)
        for kind, name, attribute, _, created, expired in versions.attributes:
            self._evict(entity := f"{kind}:{name}")
            if expired and expired != created:
                self._attributes -= self.rows.remove(entity, attribute, None, created)
        self.changes.apply(versions)

    def clear(self) -> Iterator[None]:
        """Free all but the packed rows, in steps of about a millisecond."""
        yield from self.changes.clear()
        while self._decoded:
            del self._decoded[-_FREED_PER_STEP:]
            yield

    def _decode(self, entity: EntityKey) -> _Decoded:
        record, size = self.rows.record(number := self.rows.keys.number(entity))
        size += _ENTRY_BYTES + len(entity)
        if changed := self.changes.record(entity):
            record = merge_records(record, changed)
        entry, place = [entity, record, number, size, None], self._evict(entity)
        if size <= self._room_bytes:
            self._decoded[place] = entry
            self._room_bytes -= size
        return entry

    def _evict(self, entity: EntityKey) -> int:
        """Empty the place of an entity in the cache, and return it."""
        place = hash(entity) % len(self._decoded)
        if entry := self._decoded[place]:
            self._decoded[place] = None
            self._room_bytes += entry[3]
        return place

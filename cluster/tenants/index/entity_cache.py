"""Keeps recently used entities of the types that are not loaded."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterator
from sys import intern
from typing import Any, NamedTuple

from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.cluster.tenants.index.versioned_records import MAX_NARROW, record_bytes, untrack
from ringward.engine.records import EntityKey, Record, slot_of
from ringward.storage.versions import Versions

_ENTRY_BYTES = 300  # the entry, its key, and its place in the table
_KEYS_PER_STEP = 200
_SUBJECT_BYTES = 56  # a key without its characters


class _CachedEntity(NamedTuple):
    """A cached entity.

    Attributes:
        record: None if the entity has too many rows to be kept.
        step: The step of the tenant's log at which it was read.
    """

    record: Record | None
    step: int
    size_bytes: int


class EntityCache:
    """An LRU cache of whole entities, for all tenants.

    A tenant is identified by its invalidation log.

    Attributes:
        tenants: The number of entries of each tenant.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self.tenants: Counter[InvalidationLog] = Counter()
        self._entries: OrderedDict[tuple[InvalidationLog, EntityKey], _CachedEntity] = OrderedDict()

    def record(self, log: InvalidationLog, step: int, entity: EntityKey) -> Record | None:
        """Return an entity's record at a step of the log; None if it is not cached, or may differ at that step."""
        key = (log, entity)
        entry = self._entries.get(key)
        if entry is None:
            return None
        self._entries.move_to_end(key)
        # The request may be at an earlier or a later step than the entry. No change may lie after either.
        return entry.record if entry.step == step or log.last_change(entity) <= min(step, entry.step) else None

    def is_wide(self, log: InvalidationLog, entity: EntityKey) -> bool:
        """Return whether the entity had too many rows to be kept."""
        entry = self._entries.get((log, entity))
        return entry is not None and entry.record is None

    def keep(self, log: InvalidationLog, step: int, entity: EntityKey, versions: Versions | None) -> Record | None:
        """Keep the result of ``VersionReader.read_versions``, and return it as a record."""
        record = None
        size = _ENTRY_BYTES + len(entity)
        if versions is not None:
            record = _record_of(versions)
            # ``record_bytes`` leaves out the subjects' keys (columns 3 and 4), and the plain dict of a wide slot.
            size += record_bytes(record) + sum([_SUBJECT_BYTES + len(row[3]) + len(row[4]) for row in versions.tuples])
            size += 32 * len(versions.tuples) if len(versions.tuples) > MAX_NARROW else 0
        if (before := self._entries.get((log, entity))) is None:
            self.tenants[log] += 1
        self.size_bytes += size - (before.size_bytes if before else 0)
        self._entries[log, entity] = _CachedEntity(record, step, size)
        return record

    def shrink(self, max_bytes: int) -> None:
        """Evict entities until the rest fits."""
        while self._entries and self.size_bytes > max_bytes:
            self._remove(next(iter(self._entries)))

    def has_many_of(self, log: InvalidationLog) -> bool:
        """Return whether a tenant has enough entities here to be worth ``forget``, which visits all entries."""
        return self.tenants.get(log, 0) >= max(_KEYS_PER_STEP, len(self._entries) // 10)

    def forget(self, log: InvalidationLog) -> Iterator[None]:
        """Evict the entities of a tenant, in short steps."""
        keys = list(dict.keys(self._entries))  # much faster than in order of use
        while keys:
            key = keys.pop()
            # The entry may have been evicted during a pause.
            if key[0] is log and key in self._entries:
                self._remove(key)
            if len(keys) % _KEYS_PER_STEP == 0:
                yield

    def _remove(self, key: tuple[InvalidationLog, EntityKey]) -> None:
        self.size_bytes -= self._entries.pop(key).size_bytes
        log = key[0]
        self.tenants[log] -= 1
        if not self.tenants[log]:
            del self.tenants[log]


def _record_of(versions: Versions) -> Record:
    record: dict[str, Any] = {}
    for row in versions.tuples:
        record.setdefault(slot_of(row[2], row[3], row[5]), []).append(f"{row[3]}:{row[4]}")
    for slot, held in record.items():
        record[slot] = tuple(held) if len(held) <= MAX_NARROW else dict.fromkeys(held)
    for attribute in versions.attributes:
        record[intern(attribute[2])] = attribute[3]
    untrack(record)
    return record

"""Reads facts for one request: from the part of the tenant index that has their entity type, else from the store.

Only a part answers "absent". For a type that no part has, or that a gap may touch, the answer is None, "unknown".
The index may change while a request awaits. So after each await, the reader decides again what the index can answer at
the request's snapshot.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.index.journal import AS_SUBJECT, Journal
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.cluster.invoker.index.packed.packed_index import PackedIndex
from ringward.cluster.invoker.index.part import Part
from ringward.cluster.invoker.index.tenant_index import IndexedListing, Smallest
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.engine.records import EntityKey, Peek, PeekHolders, Record, facts_from_record
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.storage.reads import EntitiesHolding, EntityRead, Facts, IdRange, Listing, SubjectsHeld
from ringward.storage.versions import IndexedStore

_WORK_PER_TURN = 300  # in units of about a microsecond
_WORK_PER_READ = 5


class IndexReader:
    """Implements ``GraphReader`` for the tenant and snapshot of a resolved request."""

    __slots__ = ("_at", "_indexes", "_store", "_work")

    def __init__(self, store: IndexedStore, indexes: Indexes, at: ResolvedRequest) -> None:
        self._store = store
        self._indexes = indexes
        self._at = at
        self._work = 0

    def records(self) -> Peek:
        """See ``CheckMemory``."""
        at = self._at
        # The index cannot answer at an unconfirmed snapshot, or show starts and ends that are not applied yet.
        if at.tenant is None or at.snapshot.time:
            return _not_in_memory
        loaded = self._indexes.find(at.tenant)
        if loaded is None:
            return self._hot_records()
        # Look up each entity's part only if some type is outside the shared part, or behind a gap.
        if loaded.records.excluded or loaded.unread:
            return partial(self._record, loaded, {})
        return self._records_in(loaded.shared)

    def holders(self) -> PeekHolders | None:
        """See ``CheckMemory``."""
        at = self._at
        at.owns_keys = True
        if at.tenant is None or at.snapshot.time or not self._indexes.max_bytes:
            return None
        loaded = self._indexes.find(at.tenant)
        if loaded is None:
            return None if at.step is None else _not_in_memory
        if loaded.records.excluded or loaded.unread:
            return partial(self._holders, loaded)
        return self._holders_in(loaded.shared)

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See ``GraphReader``."""
        self._at.owns_keys = True
        found: dict[int, Facts] = {}
        peek = self.records()
        for number, (entity_type, entity_id, subject, wanted) in enumerate(reads):
            if (record := peek(f"{entity_type}:{entity_id}")) is not None:
                found[number] = facts_from_record(record, subject, wanted)
            if self._is_turn_over(_WORK_PER_READ):
                await give_way()
                # The index may have changed during the pause.
                peek = self.records()
        try:
            if len(found) < len(reads):
                await self._read_whole_entities(reads, found)
            if missing := [number for number in range(len(reads)) if number not in found]:
                facts = await self._store.read(tenant, snapshot, [reads[number] for number in missing])
                found.update(zip(missing, facts, strict=True))
        except Unavailable:
            # The store is unreachable, but the index may have fetched the missing changes and only need to apply them.
            if not await self._has_caught_up():
                raise
            return await self.read(tenant, snapshot, reads)
        return [found[number] for number in range(len(reads))]

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        """See ``GraphReader``.

        The reverse index has no versions, so the store lists at older snapshots.
        """
        found = [await self._list(one, beyond, about) if isinstance(one, IndexedListing) else None for one in listings]
        missing = [listing for listing, ids in zip(listings, found, strict=True) if ids is None]
        try:
            stored = (
                await self._store.list_ids(tenant, snapshot, missing, beyond=beyond, about=about) if missing else ()
            )
        except Unavailable:
            if not await self._has_caught_up():
                raise
            return await self.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)
        read = iter(stored)
        return [ids or next(read) for ids in found]

    async def _has_caught_up(self) -> bool:
        """After the store has failed, wait for pending changes, and return whether the index may answer now."""
        return self._at.tenant is not None and await self._indexes.catch_up_in_outage(self._at.tenant)

    async def _read_whole_entities(self, reads: Sequence[EntityRead], found: dict[int, Facts]) -> None:
        """Read the entities that are not found yet in full, and cache them as hot, except those with many rows."""
        tenant = self._at.tenant
        step = self._at.step
        hot = self._indexes.hot
        if tenant is None or step is None or not self._indexes.max_bytes:
            return
        numbers: dict[EntityRef, list[int]] = {}
        for number, read in enumerate(reads):
            if number not in found and not hot.is_wide(tenant.log, f"{read.entity_type}:{read.entity_id}"):
                numbers.setdefault(EntityRef(read.entity_type, read.entity_id), []).append(number)
        if not numbers:
            return
        rows = await self._store.read_versions(tenant.name, self._at.snapshot, list(numbers))
        for (entity, of_entity), versions in zip(numbers.items(), rows, strict=True):
            if (record := hot.keep(tenant.log, step, str(entity), versions)) is not None:
                for number in of_entity:
                    found[number] = facts_from_record(record, reads[number].subject, reads[number].wanted)
            self._indexes.shrink_hot()
            if self._is_turn_over(2 * _WORK_PER_READ):
                await give_way()

    async def _list(self, listing: IndexedListing, beyond: str, about: int) -> IdRange | None:
        """Merge the runs of a listing, keeping about the smallest keys; None if the index can't answer."""
        part = self._current(listing.entity_type)
        if part is None or (part.journal.pending and any(map(part.journal.touches, _keys_read_by(listing)))):
            return None
        prefix = f"{listing.subject_type if isinstance(listing, SubjectsHeld) else listing.entity_type}:"
        index = part.index
        about = max(1, about)
        smallest: Smallest[str] = Smallest(about + 1)
        for run in index.runs(listing, prefix + beyond, about + 1):
            if run:
                smallest.add(run)
            if self._is_turn_over(3 + len(run) // 4):
                await give_way()
                # If the index has changed during the pause, the remaining runs would show another state.
                if self._current(listing.entity_type) is not part or part.index is not index:
                    return None
        ids = [key[len(prefix) :] for key in smallest.sorted()]
        # One id more than ``about`` was kept, to tell whether the list goes on.
        return IdRange(ids[:about], ids[about - 1]) if len(ids) > about else IdRange(ids, None)

    def _record(self, loaded: LoadedTenant, peeks: dict[str, Peek], entity: EntityKey) -> Record | None:
        """Return an entity's record from the part that has its type.

        Args:
            peeks: The reader for each entity type that was asked about since the last await.
        """
        entity_type = entity.partition(":")[0]
        peek = peeks.get(entity_type)
        if peek is None:
            peek = peeks[entity_type] = self._records_in(loaded.part_of(entity_type, self._at.snapshot))
        return peek(entity)

    def _records_in(self, part: Part | None) -> Peek:
        at = self._at
        if part is None or at.tenant is None:
            return self._hot_records()
        peek: Peek = part.index.record
        # The index is newer than the request's snapshot, so read through its row versions.
        if at.step != at.tenant.log.step:
            peek = partial(part.index.record_at, at.snapshot) if self._has_versions(part) else _not_in_memory
        if type(part.index) is PackedIndex:  # its records are decoded, with new keys
            at.owns_keys = True
        # The part is out of date for the entities that its pending changes touch.
        return partial(_untouched_record, part.journal, peek, self._hot_records()) if part.journal.pending else peek

    def _hot_records(self) -> Peek:
        at = self._at
        at.owns_keys = True
        if at.tenant is None or at.step is None:
            return _not_in_memory
        return partial(self._indexes.hot.record, at.tenant.log, at.step)

    def _holders(
        self, loaded: LoadedTenant, entity_type: str, slot: str, subject: EntityKey, limit: int
    ) -> Sequence[EntityKey] | None:
        holders = self._holders_in(loaded.part_of(entity_type, self._at.snapshot))
        return None if holders is None else holders(entity_type, slot, subject, limit)

    def _holders_in(self, part: Part | None) -> PeekHolders | None:
        at = self._at
        if part is None or at.tenant is None:
            return None
        holders: PeekHolders = part.index.holders
        if at.step != at.tenant.log.step:
            if not self._has_versions(part):
                return None
            holders = partial(part.index.holders_since, at.snapshot)
        return partial(_untouched_holders, part.journal, holders) if part.journal.pending else holders

    def _has_versions(self, part: Part) -> bool:
        """Return whether a part has all row versions that the request's snapshot needs.

        A part that was loaded or merged while the request waited may lack collected or erased rows.
        """
        snapshot = self._at.snapshot
        tenant = self._at.tenant
        return bool(tenant and part.horizon and snapshot.covers(part.horizon) and snapshot.sees(tenant.deleted_by))

    def _current(self, entity_type: str) -> Part | None:
        """Return the part of a type if its current rows are those of the request's snapshot."""
        at = self._at
        if at.tenant is None or at.snapshot.time:
            return None
        if at.step == at.tenant.log.step:
            loaded = self._indexes.find(at.tenant)
            return None if loaded is None else loaded.part_of(entity_type, at.snapshot)
        # The request is at an earlier step. A part still shows that step if the later changes are held behind a gap.
        loaded = self._indexes.find(at.tenant) if self._indexes.gaps_of(at.tenant) else None
        return None if loaded is None else loaded.part_before_gap(entity_type, at.snapshot)

    def _is_turn_over(self, work: int) -> bool:
        """Count some work, and return whether it is time to yield to the event loop."""
        turns, self._work = divmod(self._work + work, _WORK_PER_TURN)
        return turns > 0


def _untouched_record(journal: Journal, peek: Peek, otherwise: Peek, entity: EntityKey) -> Record | None:
    return (otherwise if journal.touches(entity) else peek)(entity)


def _untouched_holders(
    journal: Journal, holders: PeekHolders, entity_type: str, slot: str, subject: EntityKey, limit: int
) -> Sequence[EntityKey] | None:
    return None if journal.touches(AS_SUBJECT + subject) else holders(entity_type, slot, subject, limit)


def _keys_read_by(listing: IndexedListing) -> Iterable[str]:
    if isinstance(listing, EntitiesHolding):
        return map(f"{AS_SUBJECT}{listing.subject_type}:".__add__, listing.subject_ids)
    return [f"{listing.entity_type}:{listing.entity_id}" if isinstance(listing, SubjectsHeld) else f"{AS_SUBJECT}:"]


def _not_in_memory(*_: object) -> None:
    return None

"""Reads facts for one request: from the part of the tenant index that has their entity type, else from the store.

Only a part answers "absent". For a type that no part has, or that a gap may touch, the answer is None, "unknown".
The index may change while a request awaits. So after each await, the reader decides again what the index can answer at
the request's snapshot.

Due starts and ends are applied to what is read. An entity with an uncertain one counts as not in memory, so that the
engine calls ``read``. That names the subject and the relations, and so waits only if they are concerned.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence, Set
from functools import partial

from ringward.cluster.tenants.heads.schedule_window import DueChanges
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.heads.view import TenantView, clock_wait_s
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.cluster.tenants.index.journal import AS_SUBJECT, Journal
from ringward.cluster.tenants.index.listings import ListingTest
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.part import Part
from ringward.cluster.tenants.index.tenant_index import IndexedListing, NewerKeys, Smallest, TenantIndex
from ringward.engine.decisions import holders_key
from ringward.engine.records import EntityKey, Peek, PeekHolders, Record, facts_from_record
from ringward.model.current_call import current_call
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.storage.reads import EntitiesHolding, EntityRead, Facts, IdRange, Listing, SubjectsHeld
from ringward.storage.versions import IndexedStore

_WORK_PER_SLICE = 300  # in units of about a microsecond
_WORK_PER_READ = 5
_KEYS_PER_SLICE = 200
_TIMER_RESOLUTION_S = 0.001
_MAX_SLEEP_S = 0.5

_Index = TenantIndex | PackedIndex


class IndexReader:
    """Implements ``GraphReader`` for the tenant and snapshot of a view."""

    __slots__ = ("_at", "_indexes", "_store", "_work")

    def __init__(self, store: IndexedStore, indexes: Indexes, at: TenantView) -> None:
        self._store = store
        self._indexes = indexes
        self._at = at
        self._work = 0

    def records(self) -> Peek:
        """See ``CheckMemory``."""
        due = self._at.due
        return self._stored_records() if due is None else partial(_certain_record, due, self._stored_records())

    def holders(self) -> PeekHolders | None:
        """See ``CheckMemory``."""
        due = self._at.due
        stored = self._stored_holders()
        return partial(_with_started_holders, due, stored) if due and stored else stored

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See ``GraphReader``."""
        self._at.owns_keys = True
        self._at.has_read = True
        if self._at.uncertainty is not None:
            due = self._at.due
            await self._wait_until(max(map(due.last_uncertain, reads), default=0) if due else snapshot.time)
        found: dict[int, Facts] = {}
        peek = self._stored_records()
        for number, (entity_type, entity_id, subject, wanted) in enumerate(reads):
            entity = f"{entity_type}:{entity_id}"
            if (record := peek(entity)) is not None:
                found[number] = facts_from_record(self._at_time(entity, record), subject, wanted)
            if self._is_slice_over(_WORK_PER_READ):
                await give_way()
                # The index may have changed during the pause.
                peek = self._stored_records()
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
        """See ``GraphReader``."""
        if self._at.uncertainty is not None:
            await self._wait_until(max(map(self._last_uncertain, listings), default=0))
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

    def _last_uncertain(self, listing: Listing) -> int:
        at = self._at
        # Without the due rows, or for a list of all ids, any start or end may matter.
        if at.due is None or not isinstance(listing, IndexedListing):
            return at.snapshot.time
        return ListingTest(listing, at.due).last_uncertain

    async def _wait_until(self, second: int) -> None:
        """Wait until the database's clock has certainly reached a second; raises as ``clock_wait_s``."""
        tenant = self._at.tenant
        uncertainty = self._at.uncertainty
        while tenant and uncertainty:
            now = self._indexes.now()
            wait_s = clock_wait_s(
                uncertainty, tenant.reading, second=second, now=now, left_s=current_call().time_left_s()
            )
            if not wait_s:
                return
            # Timers may fire early, and a new head read may shorten the wait.
            await asyncio.sleep(min(wait_s + _TIMER_RESOLUTION_S, _MAX_SLEEP_S))

    def _at_time(self, entity: EntityKey, record: Record) -> Record:
        return record if self._at.due is None else self._at.due.applied_to(entity, record)

    async def _has_caught_up(self) -> bool:
        """After the store has failed, wait for pending changes, and return whether the index may answer now."""
        return self._at.tenant is not None and await self._indexes.catch_up_in_outage(self._at.tenant)

    async def _read_whole_entities(self, reads: Sequence[EntityRead], found: dict[int, Facts]) -> None:
        """Read the entities that are not found yet in full, and cache them, except those with many rows."""
        tenant = self._at.tenant
        step = self._at.step
        entities = self._indexes.budget.entities
        if tenant is None or step is None or not self._indexes.budget.max_bytes:
            return
        numbers: dict[EntityRef, list[int]] = {}
        for number, read in enumerate(reads):
            if number not in found and not entities.is_wide(tenant.log, f"{read.entity_type}:{read.entity_id}"):
                numbers.setdefault(EntityRef(read.entity_type, read.entity_id), []).append(number)
        if not numbers:
            return
        rows = await self._store.read_versions(tenant.name, self._at.snapshot._replace(time=0), list(numbers))
        for (entity, of_entity), versions in zip(numbers.items(), rows, strict=True):
            if (record := entities.keep(tenant.log, step, str(entity), versions)) is not None:
                record = self._at_time(str(entity), record)
                for number in of_entity:
                    found[number] = facts_from_record(record, reads[number].subject, reads[number].wanted)
            self._indexes.budget.shrink_entities()
            if self._is_slice_over(2 * _WORK_PER_READ):
                await give_way()

    async def _list(self, listing: IndexedListing, beyond: str, about: int) -> IdRange | None:
        """Return the next ids of a listing; None if the index can't answer."""
        prefix = f"{listing.subject_type if isinstance(listing, SubjectsHeld) else listing.entity_type}:"
        about = max(1, about)
        keys: list[EntityKey] = []
        after: EntityKey | None = prefix + beyond
        # One id more than ``about`` tells whether the list goes on.
        while after is not None and len(keys) <= about:
            found = await self._keys(listing, after, about + 1)
            if found is None:
                return None
            keys += found.ids
            after = found.through
            # Another round would cost as much as the first, so a few ids less will do.
            if after is not None and about / 2 < len(keys) <= about:
                return IdRange([key[len(prefix) :] for key in keys], after[len(prefix) :])
        ids = [key[len(prefix) :] for key in keys[:about]]
        return IdRange(ids, ids[-1] if len(keys) > about else None)

    async def _keys(self, listing: IndexedListing, after: EntityKey, limit: int) -> IdRange | None:
        """Return the keys of a listing among its next ``limit`` candidates; see ``listings.py``."""
        at = self._at
        index = self._index_for(listing)
        if index is None:
            return None
        smallest: Smallest[str] = Smallest(limit)
        doubtful: set[EntityKey] = set()
        for run in index.runs(listing, after, limit, None if self._is_current() else NewerKeys(at.snapshot, doubtful)):
            if run:
                smallest.add(run)
            if self._is_slice_over(3 + len(run) // 4) and not await self._pause(listing, index):
                return None
        # Ask again, since a change may have arrived during a pause.
        is_current = self._is_current()
        if is_current and at.due is None:
            return _range_of(smallest.sorted(), limit)
        added = set() if is_current else await self._former_keys(listing, index)
        if added is None:
            return None
        test = ListingTest(listing, at.due)
        added.update(test.started)
        smallest.add(sorted(key for key in added if key > after))
        candidates = _range_of(smallest.sorted(), limit)
        kept = await self._passing(candidates.ids, listing, test, index=index, doubtful=doubtful | added)
        return None if kept is None else IdRange(kept, candidates.through)

    async def _former_keys(self, listing: IndexedListing, index: _Index) -> set[EntityKey] | None:
        """Return the keys that may have left a listing since the request's snapshot; None if that is unknown."""
        part = self._part_of(listing.entity_type)
        if part is None or not self._has_versions(part):
            return None
        keys: set[EntityKey] = set()
        for run in index.former_runs(self._at.snapshot, listing):
            if run is None or (self._is_slice_over(2) and not await self._pause(listing, index)):
                return None
            keys.update(run)
        return keys

    async def _passing(
        self,
        keys: Sequence[EntityKey],
        listing: IndexedListing,
        test: ListingTest,
        *,
        index: _Index,
        doubtful: Set[EntityKey],
    ) -> Sequence[EntityKey] | None:
        """Return the candidates that are in a listing; None if a record is not in memory.

        Args:
            doubtful: Candidates that must be tested, beside those that ``newer_among`` finds.
        """
        failed = set()
        for start in range(0, len(keys), _KEYS_PER_SLICE):
            # A key that left the index during a pause has a changed record, so ``newer_among`` still finds it.
            if start and not await self._pause(listing, index):
                return None
            some = keys[start : start + _KEYS_PER_SLICE]
            newer = index.newer_among(some, self._at.snapshot, listing)
            tested = some if test.has_due else {*newer, *filter(doubtful.__contains__, some)}
            if not tested:
                continue
            peek = self._stored_records()
            own = peek(test.entity) if test.entity else None
            for key in tested:
                entity = test.entity or key
                record = own or peek(entity)
                if record is None:
                    return None
                if not test.passes(key, self._at_time(entity, record)):
                    failed.add(key)
        return [key for key in keys if key not in failed] if failed else keys

    async def _pause(self, listing: IndexedListing, index: _Index) -> bool:
        """Yield to the event loop, and return whether the index still has the listing's type."""
        await give_way()
        part = self._part_of(listing.entity_type)
        return part is not None and part.index is index

    def _index_for(self, listing: IndexedListing) -> _Index | None:
        """Return the index that has applied all changes of a listing up to the request's snapshot."""
        part = self._part_of(listing.entity_type)
        if part is None or (part.journal.pending and any(map(part.journal.touches, _keys_read_by(listing)))):
            return None
        return part.index

    def _stored_records(self) -> Peek:
        at = self._at
        # The index cannot answer at an unconfirmed snapshot, or without the starts and ends that are due.
        if at.tenant is None or (at.snapshot.time and at.due is None):
            return _not_in_memory
        loaded = self._loaded(at.tenant)
        if loaded is None:
            return self._cached_records()
        # Look up each entity's part only if some type is outside the shared part, or behind a gap.
        if loaded.records.excluded or loaded.unread:
            return partial(self._record, loaded, {})
        return self._records_in(loaded.shared)

    def _stored_holders(self) -> PeekHolders | None:
        at = self._at
        at.owns_keys = True
        if at.tenant is None or (at.snapshot.time and at.due is None) or not self._indexes.budget.max_bytes:
            return None
        loaded = self._loaded(at.tenant)
        if loaded is None:
            return None if at.step is None else _not_in_memory
        if loaded.records.excluded or loaded.unread:
            return partial(self._holders, loaded)
        return self._holders_in(loaded.shared)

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
            return self._cached_records()
        peek: Peek = part.index.record
        # The index is newer than the request's snapshot, so read through its row versions.
        if at.step != at.tenant.log.step:
            peek = partial(part.index.record_at, at.snapshot) if self._has_versions(part) else _not_in_memory
        if type(part.index) is PackedIndex:  # its records are decoded, with new keys
            at.owns_keys = True
        # The part is out of date for the entities that its pending changes touch.
        return partial(_untouched_record, part.journal, peek, self._cached_records()) if part.journal.pending else peek

    def _cached_records(self) -> Peek:
        at = self._at
        at.owns_keys = True
        if at.tenant is None or at.step is None:
            return _not_in_memory
        return partial(self._indexes.budget.entities.record, at.tenant.log, at.step)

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

        A part that was loaded or merged while the request waited may lack collected or erased rows. And a load leaves
        out the oldest versions, if there are many.
        """
        snapshot = self._at.snapshot
        tenant = self._at.tenant
        if tenant is None or part.horizon is None:
            return False
        return snapshot.covers(part.horizon) and snapshot.covers(part.loaded_since) and snapshot.sees(tenant.deleted_by)

    def _is_current(self) -> bool:
        """Return whether the tenant has not changed since the request's snapshot."""
        at = self._at
        return at.tenant is not None and at.step == at.tenant.log.step

    def _part_of(self, entity_type: str) -> Part | None:
        at = self._at
        if at.tenant is None or (at.snapshot.time and at.due is None):
            return None
        loaded = self._loaded(at.tenant)
        return None if loaded is None else loaded.part_of(entity_type, at.snapshot)

    def _loaded(self, tenant: TenantHead) -> LoadedTenant | None:
        """Return what memory has of the tenant, and start loading the rest."""
        loaded = self._indexes.find(tenant)
        if loaded is None or loaded.missing:
            self._indexes.want(tenant)
        return loaded

    def _is_slice_over(self, work: int) -> bool:
        """Count some work, and return whether it is time to yield to the event loop."""
        slices, self._work = divmod(self._work + work, _WORK_PER_SLICE)
        return slices > 0


def _range_of(keys: Sequence[EntityKey], limit: int) -> IdRange:
    return IdRange(keys, keys[-1] if len(keys) == limit else None)


def _certain_record(due: DueChanges, peek: Peek, entity: EntityKey) -> Record | None:
    record = peek(entity)
    return None if record is None or due.of(entity).uncertain else due.applied_to(entity, record)


def _with_started_holders(
    due: DueChanges, holders: PeekHolders, entity_type: str, slot: str, subject: EntityKey, limit: int
) -> Sequence[EntityKey] | None:
    stored = holders(entity_type, slot, subject, limit)
    rows = due.of(holders_key(entity_type, slot, subject))
    if stored is None or not rows.slots:
        return stored
    # An uncertain one may have started and ended by the snapshot's time, and still hold.
    return [*(f"{entity_type}:{row.entity_id}" for row in (*rows.started, *rows.uncertain)), *stored]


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

"""Builds the parts of a tenant within the budget: by scanning the store, or by merging changes into packed rows.

A part is scanned at the head of the moment; changes that arrive meanwhile wait in its journal. The tenant, or the part,
may be dropped at any await.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, aclosing
from functools import partial

from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.index import building, part
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.cluster.tenants.index.estimates import PACKED, MemoryEstimate
from ringward.cluster.tenants.index.journal import Journal
from ringward.cluster.tenants.index.lanes import Chores
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.cluster.tenants.index.old_versions import cut_at, first_loaded_expiry
from ringward.cluster.tenants.index.pacing import LoadPacing
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.part import Part
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.cluster.tenants.index.versioned_records import MAX_EXPIRED
from ringward.model.errors import Unavailable
from ringward.model.pacer import paced_step
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.storage.versions import TypeRange, VersionReader

_MIN_PAGE_ROWS = 1_000
_MAX_PAGE_ROWS = 20_000
_PAGES_PER_SCAN = 250  # so that a page takes a small share of the memory
_MAX_WAITING_PAGES = 100


class PartBuilder:
    """Scans and merges the parts of tenants.

    Its methods raise as the store and ``building.on_thread``.

    Args:
        loads_old_versions: See ``Indexes``.
        on_change: Called for a tenant that has a new index.
    """

    def __init__(
        self,
        store: VersionReader,
        heads: HeadTracker,
        *,
        budget: IndexBudget,
        chores: Chores,
        pacing: LoadPacing,
        loads_old_versions: bool,
        on_change: Callable[[LoadedTenant], None],
    ) -> None:
        self._store = store
        self._heads = heads
        self._budget = budget
        self._chores = chores
        self._pacing = pacing
        self._loads_old_versions = loads_old_versions
        self._on_change = on_change

    async def fill_shared(self, loaded: LoadedTenant) -> None:
        """Scan the shared part.

        Whenever it runs out of room, it drops its largest type and ignores the further rows of that type.
        """
        name = loaded.head.name
        snapshot = loaded.head.reading.head.snapshot
        ranges = TypeRange.all_but(loaded.missing)
        expired_from = await self._choose_versions(loaded.shared, name, snapshot, ranges, per_entity=MAX_EXPIRED)
        for types in ranges:
            async with aclosing(
                self._store.scan_versions(name, snapshot, types=types, expired_from=expired_from)
            ) as pages:
                async for page in pages:
                    for versions in page.versions().parts(part.ROWS_PER_SLICE):
                        if loaded not in self._budget:
                            return
                        async with paced_step():
                            loaded.records.apply(versions)
                            self._budget.update(loaded)
                        await give_way()
        # This read drops the tenant if the pages may be of another timeline.
        await self._heads.read([name])
        # Garbage collection may have run during the scan, so take the horizon from after it.
        loaded.shared.horizon = loaded.head.reading.head.horizon
        self._on_change(loaded)

    async def pack(self, loaded: LoadedTenant, entity_type: str, rows: int) -> bool:
        """Scan a type into a packed part, and return whether there was room for it.

        If the shared part has the type, it is moved.
        """
        name = loaded.head.name
        head = loaded.head.reading.head
        # The scan shows all changes so far, including those that are still unread, so the part must not get them.
        journal = Journal(keeps_applied=True)
        packed = Part(TenantIndex(0), rows, journal, build_bytes=0, scanned_sequence=loaded.sequence)
        journal.make_room(rows)
        # Register the part before the scan, with an empty index, so that its journal gets all later changes.
        loaded.types.begin_packing(entity_type, packed)
        try:
            size = min(max(rows // _PAGES_PER_SCAN, _MIN_PAGE_ROWS), _MAX_PAGE_ROWS)
            types = TypeRange.only(entity_type)
            reserve = partial(self._reserve, loaded, packed)
            with self._pacing.scan(name):
                expired_from = await self._choose_versions(packed, name, head.snapshot, [types], per_entity=sys.maxsize)
                scan = self._store.scan_versions(name, head.snapshot, size, types, expired_from=expired_from)
                async with aclosing(scan) as pages:
                    index = await building.pack_scan(pages, expected_rows=rows, reserve=reserve)
            # Only a head read after the scan proves that all pages were of one timeline.
            if (await self._heads.read([name]))[0].database.timeline != head.timeline:
                raise Unavailable("the database was restarted or replaced meanwhile")
            if isinstance(index, building.Overflow):
                size_bytes, live, expired = index
                estimate = MemoryEstimate.of(PACKED, size_bytes, live=live, expired=expired, horizon=head.horizon)
                loaded.note_overflow(entity_type, estimate, scanned_rows=live)
            elif self.holds(loaded, packed):
                packed.index = index
                packed.horizon = loaded.head.reading.head.horizon
                loaded.finish_packing(entity_type)
        finally:
            packed.build_bytes = None
            loaded.types.cancel_packing(entity_type)
            self._on_change(loaded)
        return packed.horizon is not None

    async def merge(self, loaded: LoadedTenant, packed: Part) -> None:
        """Pack a part again together with its changes, if there is room.

        Its old index answers meanwhile.
        """
        old = packed.index
        journal = packed.journal
        assert isinstance(old, PackedIndex)
        journal.make_room(packed.rows)
        packed.build_bytes = 0
        changes = journal.pages
        horizon = loaded.head.reading.head.horizon
        # A failover that loses a garbage collection moves the horizon back, but the part's rows don't come back.
        if packed.horizon is not None and not horizon.covers(packed.horizon):
            horizon = packed.horizon
        try:
            if self._reserve(loaded, packed, building.merge_bytes(old, journal.page_bytes)):
                with self._paced_merge(loaded, old, journal):
                    index = await building.merged(old, changes, horizon=horizon.xmin)
                if self.holds(loaded, packed):
                    packed.index = index
                    packed.horizon = horizon
                    journal.rebase(len(changes))
                    self._chores.free(old)
                    loaded.divide_cache()
        finally:
            packed.build_bytes = None

    async def _choose_versions(
        self, new: Part, name: str, snapshot: Snapshot, ranges: Sequence[TypeRange], *, per_entity: int
    ) -> int:
        """Decide which expired rows a part's scan includes, record that in the part, and return ``expired_from``.

        Args:
            per_entity: How many expired rows of one entity the part's index keeps.
        """
        expired_from = snapshot.xmax
        if self._loads_old_versions:
            scans = (self._store.scan_expiries(name, types, per_entity=per_entity) for types in ranges)
            expired_from = await first_loaded_expiry(scans, live_rows=new.counted_rows)
        new.loaded_since = cut_at(snapshot, expired_from)
        return expired_from

    def _paced_merge(self, loaded: LoadedTenant, old: PackedIndex, journal: Journal) -> AbstractContextManager[None]:
        """Return a context in which a merge pauses, as long as the changes that arrive meanwhile allow it."""
        first_bytes = old.changed_bytes + journal.page_bytes
        free_bytes = self._budget.room_bytes(loaded.head.name, 0)
        max_bytes = first_bytes + min(first_bytes, free_bytes // 2)

        def is_overdue() -> bool:
            try:
                changed_bytes = old.changed_bytes + journal.page_bytes
            except AttributeError:
                # The part was dropped, and another thread has freed its rows. Pauses would only hold memory longer.
                return True
            # Pending pages wait for the new index, and until then checks read what they touch from the store.
            return len(journal.pending) > _MAX_WAITING_PAGES or changed_bytes > max_bytes

        return self._pacing.merge(is_overdue)

    def _reserve(self, loaded: LoadedTenant, packed: Part, size_bytes: int) -> bool:
        """Increase the memory reserved for building an index; False if there is no room, or the part was dropped."""
        more_bytes = size_bytes - (packed.build_bytes or 0)
        if not (self.holds(loaded, packed) and self._budget.make_room(more_bytes, loaded.head.name)):
            return False
        packed.build_bytes = size_bytes
        self._budget.update(loaded)
        # The update may have dropped this very part.
        return self.holds(loaded, packed)

    def holds(self, loaded: LoadedTenant, packed: Part) -> bool:
        """Return whether a packed part still belongs to a tenant that is in the budget."""
        return loaded in self._budget and packed in loaded.packed.values()

"""Loads the entity types of a tenant that fit, smallest first, and merges changes into those that are packed.

A part is scanned at the head of the moment; changes that arrive meanwhile wait in its journal. Types that don't fit are
counted again after a pause, and loaded if there is room by then.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import aclosing, suppress
from functools import partial
from itertools import accumulate
from math import ceil, inf

import structlog
from cachetools import LRUCache

from ringward.cluster.invoker.head_tracker import MAX_TENANTS, HeadTracker, UnreadGap
from ringward.cluster.invoker.index import building, loaded_tenant, part
from ringward.cluster.invoker.index.budget import IndexBudget
from ringward.cluster.invoker.index.journal import Journal
from ringward.cluster.invoker.index.lanes import Chores, Lane
from ringward.cluster.invoker.index.loaded_tenant import PACKED, RECORDS, LoadedTenant
from ringward.cluster.invoker.index.packed_index import PackedIndex
from ringward.cluster.invoker.index.part import Part
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.model.errors import AuthzError, Unavailable
from ringward.model.turns import give_way
from ringward.storage.versions import TypeRange, VersionReader
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

NO_ROOM_S = 60.0
"""The shortest pause after an attempt that found no room."""

_NO_ROOM_PAUSE = 100  # times the duration of that attempt, so that attempts take 1 % of the time
_RETRY_S = 1.0
_REPACK_PAUSE_S = 60.0  # after a merge has failed, or found no room
_GAP_WAIT_S = 10.0
_MAX_NAMED_TYPES = 20  # in a warning
_MAX_COUNTED_ROWS, _MAX_REPORTED_ROWS = 10_000_000, 100_000_000  # seconds of work for the database
_MIN_PAGE_ROWS, _MAX_PAGE_ROWS, _PAGES_PER_SCAN = 1_000, 20_000, 250  # a page takes a small share of the memory
_WARNING_INTERVAL_S = 3_600.0


class Loader:
    """Builds parts in its two lanes. wanted: the tenants that are being loaded, or wait for that.

    fills_room: see ``Indexes``. on_change: called for a tenant that has a new index. loads: how often a tenant has
    become complete. merges: how often a type that was in memory has been packed.
    """

    def __init__(
        self,
        store: VersionReader,
        heads: HeadTracker,
        *,
        budget: IndexBudget,
        chores: Chores,
        fills_room: bool,
        on_change: Callable[[LoadedTenant], None],
    ) -> None:
        self.loading, self.packing = Lane(), Lane()
        self.wanted: set[str] = set()
        self.loads = self.merges = 0
        self._store = store
        self._heads = heads
        self._budget = budget
        self._chores = chores
        self._fills_room = fills_room
        self._on_change = on_change
        self._retry_at: LRUCache[str, float] = LRUCache(MAX_TENANTS)
        self._next_warning_at = -inf

    def want(self, name: str) -> None:
        """Start loading what is missing of a tenant, unless that was tried recently, or it is placed elsewhere."""
        budget = self._budget
        if budget.max_bytes and name not in self.wanted and self._retry_at.get(name, 0) <= self._heads.now():
            self._retry_at[name] = self._heads.now() + _RETRY_S
            if budget.is_placed_here(name) or (self._fills_room and budget.has_spare_room):
                self.wanted.add(name)
                self.loading.add(name, partial(self._load_shared, name))

    def queue_packing(self, loaded: LoadedTenant) -> None:
        """Queue the packing that a tenant needs after its changes."""
        now = self._heads.now
        if loaded.unread:
            return
        if loaded.outgrown_type is not None and loaded.shared.next_packing_at <= now():
            self.packing.add(loaded.shared, partial(self._repack, loaded, loaded.shared))
        for packed in loaded.packed.values():
            if packed.needs_merge and packed.next_packing_at <= now():
                self.packing.add(packed, partial(self._repack, loaded, packed))

    # --- choosing what to load ---

    async def _load_shared(self, name: str) -> None:
        """The first step of an attempt. A large tenant goes on in the other lane."""
        began_at, loaded = self._heads.now(), self._budget.tenants.get(name)
        try:
            if loaded is None or loaded.form is RECORDS:
                counts = await self._store.count_versions(name, loaded_tenant.MIN_PACKED_ROWS + 1)
                loaded = await self._load_smallest(name, counts)
        except AuthzError as error:
            self._end(name, began_at, None, error)
            return
        if loaded is not None and loaded in self._budget and loaded.missing and loaded.form is PACKED:
            self.packing.add(name, partial(self._load_packed, loaded))
        else:
            self._end(name, began_at, loaded)

    async def _load_smallest(self, name: str, counts: Mapping[str, int]) -> LoadedTenant | None:
        """Load the types that stay in records. Returns the tenant, also if it found no room; None if it is gone."""
        budget, rows = self._budget, sum(counts.values())
        if (head := self._heads.known(name)) is None:
            return None
        if (loaded := budget.tenants.get(name)) is not None:  # a small one with missing types
            loaded.recount(counts)
            least_bytes = sum(missing.least_bytes(RECORDS) for missing in loaded.missing.values())
            if loaded.form is PACKED or least_bytes > budget.room_bytes(name, least_bytes, is_lasting=True):
                return loaded
            budget.drop(loaded)  # excluded types return only with a new shared part
        form = PACKED if rows >= loaded_tenant.MIN_PACKED_ROWS else RECORDS
        room_bytes = budget.room_bytes(name, rows * form.least_bytes, is_lasting=True)
        max_rows: float = room_bytes // RECORDS.least_bytes
        if form is PACKED:
            max_rows = min(max_rows, loaded_tenant.SHARED_SHARE * loaded_tenant.MIN_PACKED_ROWS)
        missing = _beyond(counts, max_rows)
        loaded = LoadedTenant(head, rows - sum(missing.values()), missing, chores=self._chores, now=self._heads.now())
        holds_some = form is PACKED or len(missing) < len(counts)
        if rows * form.least_bytes <= room_bytes or (holds_some and budget.is_placed_here(name)):
            budget.add(loaded)
            try:
                await self._fill(loaded)
            except AuthzError:
                budget.drop(loaded)
                raise
            loaded.recount(counts)
        return loaded

    async def _load_packed(self, loaded: LoadedTenant) -> None:
        """The second step of an attempt: count the missing types, and pack those that fit."""
        name, began_at = loaded.head.name, self._heads.now()
        try:
            types = dict(loaded.missing)
            for entity_type, missing in types.items():
                missing.rows = await self._count(name, entity_type, _MAX_COUNTED_ROWS)
            for entity_type, missing in sorted(types.items(), key=lambda each: each[1].rows):
                if missing.rows == _MAX_COUNTED_ROWS:  # only now, so that the smaller ones don't wait for this
                    with suppress(AuthzError):
                        missing.rows = await self._count(name, entity_type, _MAX_REPORTED_ROWS)
                if loaded in self._budget and self._budget.make_room(missing.least_bytes(PACKED), name):
                    await self._pack(loaded, entity_type, missing.rows)
        except AuthzError as error:
            self._end(name, began_at, None, error)
        else:
            self._end(name, began_at, loaded)

    async def _count(self, name: str, entity_type: str, limit: int) -> int:
        return sum((await self._store.count_versions(name, limit, TypeRange.only(entity_type))).values())

    def _end(self, name: str, began_at: float, loaded: LoadedTenant | None, error: AuthzError | None = None) -> None:
        """End an attempt, and decide when the next one may begin."""
        taken_s = self._heads.now() - began_at
        self._retry_at[name] = began_at + max(_RETRY_S, 2 * taken_s)
        self.wanted.discard(name)
        if error is not None:
            log.warning("a tenant could not be loaded into memory", tenant=name, reason=str(error))
        elif loaded is not None and loaded in self._budget and not loaded.missing:
            self.loads += 1
        elif loaded is not None and not loaded.head.log.is_closed:
            self._retry_at[name] = began_at + max(NO_ROOM_S, _NO_ROOM_PAUSE * taken_s)
            self._warn_of_size(loaded)

    def _warn_of_size(self, loaded: LoadedTenant) -> None:
        """Log the budget that a tenant needs beside the others in use, unless a warning was logged recently."""
        budget, name = self._budget, loaded.head.name
        if not (loaded.missing and budget.is_placed_here(name)) or self._heads.now() < self._next_warning_at:
            return
        if (needed_bytes := budget.needed_for(loaded.missing_bytes)) > budget.max_bytes:
            self._next_warning_at = self._heads.now() + _WARNING_INTERVAL_S
            types = loaded.report()
            log.warning(
                "a tenant does not fit into the index, so its checks read the database;"
                " raise service.permission.index.max_size or the memory limit",
                tenant=name,
                rows=sum(each.rows for each in types),
                needed=f"{ceil(needed_bytes / 2**20)}MiB",
                max_size=print_size(budget.max_bytes),
                held_types=[each.name for each in types if each.state == "held"][:_MAX_NAMED_TYPES],
                missing_types=sorted(loaded.missing)[:_MAX_NAMED_TYPES],
            )

    # --- building parts ---

    async def _fill(self, loaded: LoadedTenant) -> None:
        """Scan the shared part. Whenever it runs out of room it loses its largest type, and ignores that from then."""
        name, snapshot = loaded.head.name, loaded.head.reading.head.snapshot
        for types in TypeRange.all_but(loaded.missing):
            async with aclosing(self._store.scan_versions(name, snapshot, types=types)) as pages:
                async for page in pages:
                    for versions in page.versions().parts(part.ROWS_PER_TURN):
                        if loaded not in self._budget:
                            return
                        loaded.records.apply(versions)
                        self._budget.update(loaded)
                        await give_way()
        await self._heads.read([name])  # drops the tenant if the pages may be of another timeline
        loaded.shared.horizon = loaded.head.reading.head.horizon
        self._on_change(loaded)

    async def _pack(self, loaded: LoadedTenant, entity_type: str, rows: int) -> None:
        """Scan a type into a packed part, if there is room for building it. If the shared part has it, it moves."""
        await _without_unread(loaded)
        # No await from here to the new part: it must get exactly the changes that this head does not show.
        name, head = loaded.head.name, loaded.head.reading.head
        packed = loaded.packed[entity_type] = Part(TenantIndex(0), rows, Journal(keeps_applied=True), build_bytes=0)
        packed.journal.make_room(rows)

        def reserve(size_bytes: int, row_bytes: float) -> bool:
            if (missing := loaded.missing.get(entity_type)) is not None:
                missing.row_bytes[PACKED] = row_bytes
            return self._reserve(loaded, packed, size_bytes)

        try:
            size = min(max(rows // _PAGES_PER_SCAN, _MIN_PAGE_ROWS), _MAX_PAGE_ROWS)
            scan = self._store.scan_versions(name, head.snapshot, size, TypeRange.only(entity_type))
            async with aclosing(scan) as pages:
                index = await building.pack_scan(pages, expected_rows=rows, reserve=reserve)
            if (await self._heads.read([name]))[0].database.timeline != head.timeline:
                raise Unavailable("the database was restarted or replaced meanwhile")
            if index is not None and self._holds(loaded, packed):
                packed.index, packed.horizon = index, loaded.head.reading.head.horizon
                loaded.missing.pop(entity_type, None)
                loaded.exclude(entity_type)
                loaded.divide_cache()
        finally:
            packed.build_bytes = None
            if packed.horizon is None:
                loaded.packed.pop(entity_type, None)
            self._on_change(loaded)

    async def _merge(self, loaded: LoadedTenant, packed: Part) -> None:
        """Pack a part again with its changes, if there is room. Its old index answers meanwhile."""
        old, journal = packed.index, packed.journal
        assert isinstance(old, PackedIndex)
        journal.make_room(packed.rows)
        packed.build_bytes, changes = 0, journal.pages
        try:
            if self._reserve(loaded, packed, building.merge_bytes(old, journal.page_bytes)):
                index = await building.merged(old, changes, horizon=loaded.head.reading.head.horizon.xmin)
                if self._holds(loaded, packed):
                    packed.index, packed.horizon = index, loaded.head.reading.head.horizon
                    journal.rebase(len(changes))
                    self._chores.free(old)
                    loaded.divide_cache()
        finally:
            packed.build_bytes = None

    async def _repack(self, loaded: LoadedTenant, changed: Part) -> None:
        """Merge a packed part, or move a type out of the shared one. If that fails, records stay while they fit."""
        old, is_done = changed.index, False
        if changed.next_packing_at > self._heads.now():  # queued again during an attempt that then failed
            return
        try:
            if self._holds(loaded, changed) and changed.needs_merge:
                await self._merge(loaded, changed)
                is_done = changed.index is not old
            elif changed is loaded.shared and loaded in self._budget and (moved := loaded.outgrown_type) is not None:
                await self._pack(loaded, moved, loaded.records.types[moved].rows)
                is_done = moved in loaded.packed
            else:
                return
        except AuthzError as error:
            log.warning("the changes of a tenant could not be merged", tenant=loaded.head.name, reason=str(error))
        self.merges += is_done
        changed.next_packing_at = 0.0 if is_done else self._heads.now() + _REPACK_PAUSE_S
        self._on_change(loaded)

    def _reserve(self, loaded: LoadedTenant, packed: Part, size_bytes: int) -> bool:
        """Raise the memory for building a part's index; False if there is no room, or the part was dropped."""
        more_bytes = size_bytes - (packed.build_bytes or 0)
        if not (self._holds(loaded, packed) and self._budget.make_room(more_bytes, loaded.head.name)):
            return False
        packed.build_bytes = size_bytes
        return self._budget.update(loaded)

    def _holds(self, loaded: LoadedTenant, packed: Part) -> bool:
        return loaded in self._budget and packed in loaded.packed.values()


def _beyond(counts: Mapping[str, int], max_rows: float) -> dict[str, int]:
    """The types that are left when the smallest are taken, up to so many rows in all."""
    ordered = sorted(counts, key=counts.__getitem__)
    totals = accumulate(map(counts.__getitem__, ordered))
    return {name: counts[name] for name, total in zip(ordered, totals, strict=True) if total > max_rows}


async def _without_unread(loaded: LoadedTenant) -> None:
    """Wait until the parts have all changes up to the head. A new part would get older ones after its scan has them."""
    while loaded.unread:
        gap = next((each for each in loaded.unread if isinstance(each, UnreadGap)), loaded.head.last_gap)
        if gap is None or not gap.left_s(_GAP_WAIT_S):
            raise Unavailable("a large change of the tenant is still being read")
        await gap.wait(_GAP_WAIT_S)

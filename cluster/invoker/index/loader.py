"""Decides which entity types of a tenant are loaded, smallest first, and when changes are merged into packed ones.

Types that don't fit are counted again after a pause, and loaded if there is room by then (``estimates.py``). If only
the tenant's own parts are in the way, it is loaded anew. So a node comes to hold what it would hold after a restart.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import ceil, inf

import structlog

from ringward.cluster.invoker.index import estimates, loaded_tenant
from ringward.cluster.invoker.index.budget import IndexBudget
from ringward.cluster.invoker.index.estimates import PACKED, RECORDS, MissingType
from ringward.cluster.invoker.index.lanes import Chores, Lane
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.cluster.invoker.index.part import Part
from ringward.cluster.invoker.index.part_builder import PartBuilder
from ringward.cluster.invoker.state.head_tracker import HeadTracker, TenantHead
from ringward.model.errors import AuthzError
from ringward.storage.versions import TypeRange, VersionReader
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

NO_ROOM_S = 60.0
"""The shortest pause after an attempt that found no room."""

_NO_ROOM_PAUSE = 100  # times what attempts spend in vain, so that such work takes 1 % of the time
_MAX_PAUSE_S = 3_600.0  # an attempt can also be slow because the database was
_RETRY_S = 1.0
_REPACK_PAUSE_S = 60.0  # after a merge has failed, or found no room
_MIN_RECLAIMED_SHARE = 1 / 10  # of the budget; for less, a tenant is not loaded anew
_MAX_NAMED_TYPES = 20  # in a warning
_MAX_COUNTED_ROWS = 10_000_000  # counting so many is seconds of work for the database
_MAX_REPORTED_ROWS = 100_000_000
_WARNING_INTERVAL_S = 3_600.0


@dataclass(slots=True)
class _Attempt:
    """An attempt to load what is missing of a tenant. useful_s: the time of its scans that found room."""

    name: str
    began_at: float
    useful_s: float = 0.0


class Loader:
    """Decides which parts are built, in its two lanes. wanted: the tenants that are being loaded, or wait for that.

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
        self.loading = Lane()
        self.packing = Lane()
        self.wanted: set[str] = set()
        self.loads = self.merges = 0
        self._store = store
        self._heads = heads
        self._budget = budget
        self._chores = chores
        self._fills_room = fills_room
        self._on_change = on_change
        self._builder = PartBuilder(store, heads, budget=budget, chores=chores, on_change=on_change)
        self._next_warning_at = -inf

    def want(self, tenant: TenantHead) -> None:
        """Start loading what is missing of a tenant, unless that was tried recently, or it is placed elsewhere."""
        budget = self._budget
        name = tenant.name
        if budget.max_bytes and name not in self.wanted and tenant.next_load_at <= self._heads.now():
            tenant.next_load_at = self._heads.now() + _RETRY_S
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
            if packed.needs_merge(self._budget.unmerged_bytes) and packed.next_packing_at <= now():
                self.packing.add(packed, partial(self._repack, loaded, packed))

    # --- choosing what to load ---

    async def _load_shared(self, name: str) -> None:
        """The first step of an attempt. A large tenant goes on in the other lane."""
        attempt = _Attempt(name, self._heads.now())
        loaded = self._budget.tenants.get(name)
        if loaded is not None:
            for missing in loaded.missing.values():
                missing.review(horizon=loaded.head.reading.head.horizon, now=attempt.began_at)
        try:
            if loaded is None or loaded.form is RECORDS:
                counts = await self._store.count_versions(name, loaded_tenant.MIN_PACKED_ROWS + 1)
                loaded = await self._load_smallest(attempt, counts)
        except AuthzError as error:
            self._end(attempt, None, error)
            return
        if loaded is not None and loaded in self._budget and loaded.missing and loaded.form is PACKED:
            self.packing.add(name, partial(self._load_packed, loaded))
        else:
            self._end(attempt, loaded)

    async def _load_smallest(self, attempt: _Attempt, counts: Mapping[str, int]) -> LoadedTenant | None:
        """Load the types that stay in records. Returns the tenant, also if it found no room; None if it is gone."""
        budget = self._budget
        name = attempt.name
        if (head := self._heads.known(name)) is None:
            return None
        types = {entity_type: MissingType(rows) for entity_type, rows in counts.items()}
        if (loaded := budget.tenants.get(name)) is not None:  # a small one with missing types
            loaded.recount(counts)
            if loaded.form is PACKED:
                return loaded
            if self._has_room_for_one(loaded):
                types.update(loaded.missing)  # their estimates keep those out that still don't fit
            elif not self._is_in_its_own_way(loaded):
                return loaded
            budget.drop(loaded)  # excluded types return only with a new shared part
        rows = sum(counts.values())
        form = PACKED if rows >= loaded_tenant.MIN_PACKED_ROWS else RECORDS
        room_bytes = budget.room_bytes(name, rows * form.min_bytes, is_lasting=True)
        shared_bytes: float = room_bytes
        if form is PACKED:
            shared_rows = loaded_tenant.SHARED_SHARE * loaded_tenant.MIN_PACKED_ROWS
            shared_bytes = min(room_bytes, shared_rows * RECORDS.min_bytes)
        missing = _beyond(types, shared_bytes)
        missing_rows = sum(each.rows for each in missing.values())
        loaded = LoadedTenant(head, rows - missing_rows, missing, chores=self._chores, now=self._heads.now())
        holds_some = form is PACKED or len(missing) < len(types)
        may_fit_whole = not missing or rows * form.min_bytes <= room_bytes
        # A tenant that is placed elsewhere only fills spare room, and is not loaded in part.
        if may_fit_whole or (holds_some and budget.is_placed_here(name)):
            await self._fill(attempt, loaded)
            loaded.recount(counts)
        return loaded

    async def _fill(self, attempt: _Attempt, loaded: LoadedTenant) -> None:
        missing_types = len(loaded.missing)
        self._budget.add(loaded)
        try:
            await self._builder.fill_shared(loaded)
        except AuthzError:
            self._budget.drop(loaded)
            raise
        if len(loaded.missing) == missing_types:
            attempt.useful_s += self._heads.now() - loaded.loaded_at

    async def _load_packed(self, loaded: LoadedTenant) -> None:
        """The second step of an attempt: count the missing types, and pack those that fit."""
        name = loaded.head.name
        now = self._heads.now
        attempt = _Attempt(name, now())
        try:
            types = dict(loaded.missing)
            for entity_type, missing in types.items():
                missing.lacks_room = True
                missing.rows = await self._count(name, entity_type, _MAX_COUNTED_ROWS)
            for entity_type, missing in sorted(types.items(), key=lambda each: each[1].rows):
                if missing.rows == _MAX_COUNTED_ROWS:  # only now, so that the smaller ones don't wait for this
                    with suppress(AuthzError):
                        missing.rows = await self._count(name, entity_type, _MAX_REPORTED_ROWS)
                if loaded in self._budget and self._budget.make_room(missing.min_bytes(PACKED), name):
                    began_at = now()
                    if await self._builder.pack(loaded, entity_type, missing.rows):
                        attempt.useful_s += now() - began_at
        except AuthzError as error:
            self._end(attempt, None, error)
            return
        if loaded in self._budget and self._is_in_its_own_way(loaded):
            self._budget.drop(loaded)
            self.loading.add(name, partial(self._load_shared, name))
        else:
            self._end(attempt, loaded)

    async def _count(self, name: str, entity_type: str, limit: int) -> int:
        return sum((await self._store.count_versions(name, limit, TypeRange.only(entity_type))).values())

    def _has_room_for_one(self, loaded: LoadedTenant) -> bool:
        min_bytes = min((missing.min_bytes(loaded.form) for missing in loaded.missing.values()), default=0)
        return min_bytes <= self._budget.room_bytes(loaded.head.name, min_bytes, is_lasting=True)

    def _is_in_its_own_way(self, loaded: LoadedTenant) -> bool:
        """Whether a missing type may fit after loading the tenant anew. That disturbs its checks, so it is rare."""
        budget = self._budget
        if self._heads.now() - loaded.loaded_at < estimates.LIFETIME_S:
            return False
        for missing in loaded.missing.values():
            # Not its estimate, which rests on the few rows that found room beside the other parts.
            min_bytes = missing.rows * loaded.form.min_bytes
            reclaimable_bytes = loaded.reclaimable_bytes(missing.rows)
            room_bytes = budget.room_bytes(loaded.head.name, min_bytes, is_lasting=True)
            is_much = reclaimable_bytes >= budget.max_bytes * _MIN_RECLAIMED_SHARE
            if is_much and min_bytes <= room_bytes + reclaimable_bytes:
                return True
        return False

    def _end(self, attempt: _Attempt, loaded: LoadedTenant | None, error: AuthzError | None = None) -> None:
        """End an attempt, and decide when the next one may begin."""
        name = attempt.name
        now = self._heads.now()
        wasted_s = now - attempt.began_at - attempt.useful_s
        pause_s = max(_RETRY_S, wasted_s)
        tenant = self._heads.known(name)
        self.wanted.discard(name)
        if error is not None:
            log.warning("a tenant could not be loaded into memory", tenant=name, reason=str(error))
        elif loaded is not None and loaded in self._budget and not loaded.missing:
            self.loads += 1
            pause_s = 0.0
        elif loaded is not None and loaded.lacks_room and not loaded.head.log.is_closed:
            # One slow attempt says little of the next: the database may have stalled, or it made a first scan.
            usually_wasted_s = min(wasted_s, tenant.wasted_load_s) if tenant else 0.0
            pause_s = max(NO_ROOM_S, _NO_ROOM_PAUSE * usually_wasted_s)
            self._warn_of_size(loaded)
            for other in self._budget.tenants.values():  # their unmerged changes may take the room
                self.queue_packing(other)
        if tenant is not None:
            tenant.next_load_at = now + min(pause_s, _MAX_PAUSE_S)
            tenant.wasted_load_s = wasted_s

    def _warn_of_size(self, loaded: LoadedTenant) -> None:
        """Log the budget that a tenant needs beside the others in use, unless a warning was logged recently."""
        budget = self._budget
        name = loaded.head.name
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

    # --- packing what is in memory ---

    async def _repack(self, loaded: LoadedTenant, changed: Part) -> None:
        """Merge a packed part, or move a type out of the shared one. If that fails, records stay while they fit."""
        old = changed.index
        is_done = False
        if changed.next_packing_at > self._heads.now():  # queued again during an attempt that then failed
            return
        try:
            if self._builder.holds(loaded, changed) and changed.needs_merge(self._budget.unmerged_bytes):
                await self._builder.merge(loaded, changed)
                is_done = changed.index is not old
            elif changed is loaded.shared and loaded in self._budget:
                moved = loaded.outgrown_type
                if moved is None:
                    return
                is_done = await self._builder.pack(loaded, moved, loaded.records.types[moved].rows)
            else:
                return
        except AuthzError as error:
            log.warning("the changes of a tenant could not be merged", tenant=loaded.head.name, reason=str(error))
        self.merges += is_done
        changed.next_packing_at = 0.0 if is_done else self._heads.now() + _REPACK_PAUSE_S
        self._on_change(loaded)


def _beyond(types: Mapping[str, MissingType], room_bytes: float) -> dict[str, MissingType]:
    """Return the types that are left when the smallest are taken into records, as long as they fit."""
    left = {}
    for entity_type, each in sorted(types.items(), key=lambda item: item[1].rows):
        if each.min_bytes(RECORDS) <= room_bytes:
            room_bytes -= each.min_bytes(RECORDS)
        else:
            left[entity_type] = each
    return left

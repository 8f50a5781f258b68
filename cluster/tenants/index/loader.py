"""Decides which entity types of a tenant are loaded, smallest first, and when changes are merged into packed ones.

A load *attempt* has two steps. The ``loading`` lane counts the tenant's rows and scans its shared part, which is all
that a small tenant has. For a large tenant, the ``packing`` lane then packs each other type that fits.

Types that don't fit are counted again after a pause, and loaded if there is room by then (``estimates.py``). If only
the tenant's own parts take up that room, it is reloaded. So a node eventually holds what it would hold after a restart.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import islice
from math import ceil, inf
from operator import attrgetter

import structlog

from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.index import estimates, loaded_tenant
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.cluster.tenants.index.estimates import PACKED, RECORDS, MissingType
from ringward.cluster.tenants.index.lanes import Chores, Lane
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.cluster.tenants.index.pacing import LoadPacing
from ringward.cluster.tenants.index.part import Part
from ringward.cluster.tenants.index.part_builder import PartBuilder
from ringward.model.errors import AuthzError
from ringward.storage.versions import TypeRange, VersionReader
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

NO_ROOM_S = 60.0
"""The shortest pause after an attempt that found no room."""

_NO_ROOM_PAUSE = 100  # the pause is this many times what an attempt wasted, so that such attempts take 1 % of the time
_MAX_PAUSE_S = 3_600.0  # an attempt can also be slow because the database was
_RETRY_S = 1.0
_MAX_RETRIED = 100  # tenants that are queued without a call; one that a call needs waits behind them
_REPACK_PAUSE_S = 60.0  # after a merge has failed, or found no room
_MIN_RECLAIMED_SHARE = 1 / 10  # of the budget; a reload that frees less is not worth it
_MAX_NAMED_TYPES = 20  # in a warning
_MAX_COUNTED_ROWS = 10_000_000  # in a type's first count; counting so many is seconds of work for the database
_MAX_REPORTED_ROWS = 100_000_000  # in the second count, of a type that has reached the first limit
_WARNING_INTERVAL_S = 3_600.0


@dataclass(slots=True)
class _Attempt:
    """An attempt to load what is missing of a tenant.

    Attributes:
        useful_s: The time spent in scans that found room. The rest counts as wasted.
    """

    name: str
    began_at: float
    useful_s: float = 0.0


class Loader:
    """Decides which parts are built, and runs that work in its two lanes.

    Args:
        fills_room: See ``Indexes``.
        loads_old_versions: See ``Indexes``.
        on_change: Called for a tenant that has a new index.

    Attributes:
        wanted: The tenants that are being loaded, or are queued for that.
        loads: How often a tenant has become complete.
        merges: How often a type that was in memory has been packed.
    """

    def __init__(  # noqa: PLR0913 - the settings of its parts
        self,
        store: VersionReader,
        heads: HeadTracker,
        *,
        budget: IndexBudget,
        chores: Chores,
        fills_room: bool,
        loads_old_versions: bool,
        pacing: LoadPacing,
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
        self._pacing = pacing
        self._on_change = on_change
        self._builder = PartBuilder(
            store,
            heads,
            budget=budget,
            chores=chores,
            pacing=pacing,
            loads_old_versions=loads_old_versions,
            on_change=on_change,
        )
        self._next_warning_at = -inf
        self._next_attempt_at: dict[str, float] = {}
        self._interrupted: dict[str, None] = {}  # see ``note_interruption``
        self._wasted_s: dict[str, float] = {}  # in each tenant's last attempt

    def want(self, tenant: TenantHead) -> None:
        """Start loading what is missing of a tenant, unless that was tried recently, or it is placed elsewhere."""
        budget = self._budget
        name = tenant.name
        # A load ends with a head read, so it cannot succeed without the writer.
        if self._heads.outage.is_lost:
            return
        if name in self.wanted:
            self._pacing.note_demand()
        elif budget.max_bytes and self._next_attempt_at.get(name, -inf) <= self._heads.now():
            # Every request for an incomplete tenant gets here, so look up its placement at most once a second.
            self._next_attempt_at[name] = self._heads.now() + _RETRY_S
            self._interrupted.pop(name, None)
            if budget.is_placed_here(name) or (self._fills_room and budget.has_spare_room):
                self.wanted.add(name)
                self.loading.add(name, partial(self._load_shared, name))

    async def preload(self, name: str) -> None:
        """Start loading a tracked tenant, and wait until its shared part is done."""
        tenant = self._heads.known(name)
        if tenant is not None and name not in self.wanted:
            self.end_pause(name)
            self.want(tenant)
        await self.loading.reached()

    def was_interrupted(self, name: str) -> bool:
        """Return whether a tenant is incomplete for another reason than room."""
        return name in self._interrupted or self._heads.known(name) is None or self._heads.outage.is_lost

    def end_pause(self, name: str) -> None:
        """Let the next attempt to load a tenant begin at once."""
        self._next_attempt_at.pop(name, None)

    def note_interruption(self, name: str) -> None:
        """Record that a tenant has lost rows in memory for another reason than room, so that it can be loaded again."""
        self.end_pause(name)
        self._interrupted[name] = None

    def retry_interrupted(self) -> None:
        """Start loading some of the interrupted tenants, without waiting for their next calls."""
        room = max(0, _MAX_RETRIED - self.loading.jobs.qsize())
        known = filter(None, map(self._heads.known, self._interrupted))
        for tenant in [*islice(known, room)]:
            if tenant.schema_version:
                self.want(tenant)
            else:
                # It was deleted.
                self.forget(tenant.name)

    def forget(self, name: str) -> None:
        """Forget the attempts to load a tenant."""
        self.end_pause(name)
        self._pacing.forget(name)
        self._wasted_s.pop(name, None)
        self._interrupted.pop(name, None)

    def queue_packing(self, loaded: LoadedTenant) -> None:
        """Queue the packing that a tenant needs after its changes."""
        now = self._heads.now
        # Packing waits for the gaps. The gap reader calls ``on_change`` afterwards, which leads here again.
        if loaded.unread:
            return
        if loaded.outgrown_type is not None and loaded.shared.next_packing_at <= now():
            self.packing.add(loaded.shared, partial(self._repack, loaded, loaded.shared))
        for packed in loaded.packed.values():
            if packed.needs_merge(self._budget.unmerged_bytes) and packed.next_packing_at <= now():
                self.packing.add(packed, partial(self._repack, loaded, packed))

    # --- choosing what to load ---

    async def _load_shared(self, name: str) -> None:
        """Run the first step of an attempt: count the tenant's rows, and load its shared part."""
        attempt = _Attempt(name, self._heads.now())
        loaded = self._budget.tenants.get(name)
        if loaded is not None:
            loaded.types.begin_attempt()
            # Estimates expire, so that a wrong one cannot keep a type out for ever.
            for missing in loaded.missing.values():
                missing.review(horizon=loaded.head.reading.head.horizon, now=attempt.began_at)
        try:
            # A large tenant keeps its shared part: its missing types are counted and packed in the second step.
            if loaded is None or loaded.form is RECORDS:
                # Counting this far is enough to tell a small tenant from a large one.
                counts = await self._store.count_versions(name, loaded_tenant.MIN_PACKED_ROWS + 1)
                loaded = await self._load_smallest(attempt, counts)
        except AuthzError as error:
            self._end(attempt, None, error)
            return
        if loaded is not None and loaded in self._budget and loaded.missing and loaded.form is PACKED:
            # Packing can take minutes, so it has a lane of its own, where it delays no small tenant.
            self.packing.add(name, partial(self._load_packed, loaded))
        else:
            self._end(attempt, loaded)

    async def _load_smallest(self, attempt: _Attempt, counts: Mapping[str, int]) -> LoadedTenant | None:
        """Load the types that stay in records, and return the tenant.

        The tenant is returned even if it found no room, so it may not be in the budget. Returns None if it is no longer
        tracked.
        """
        budget = self._budget
        name = attempt.name
        if (head := self._heads.known(name)) is None:
            return None
        types = {entity_type: MissingType(rows) for entity_type, rows in counts.items()}
        if (loaded := budget.tenants.get(name)) is not None:
            # A small tenant that lacks some types.
            loaded.recount(counts)
            # It has grown large, so the missing types can be packed without reloading the others.
            if loaded.form is PACKED:
                return loaded
            if self._has_room_for_one(loaded):
                # Keep the estimates, so that the types that still don't fit are not scanned again.
                types.update(loaded.missing)
            elif not self._reload_may_make_room(loaded):
                return loaded
            # A shared part cannot take back a type that it has excluded, so start over with a new one.
            budget.drop(loaded)
        rows = sum(counts.values())
        form = PACKED if rows >= loaded_tenant.MIN_PACKED_ROWS else RECORDS
        fixed_bytes = loaded_tenant.TENANT_BYTES
        wanted_bytes = fixed_bytes + sum(each.min_bytes(form) for each in types.values())
        room_bytes = budget.room_bytes(name, wanted_bytes, is_lasting=True) - fixed_bytes
        shared_bytes: float = room_bytes
        if form is PACKED:
            # Records take much more memory than packed rows, so a large tenant has only its smallest types in them.
            shared_rows = loaded_tenant.SHARED_SHARE * loaded_tenant.MIN_PACKED_ROWS
            shared_bytes = min(room_bytes, shared_rows * RECORDS.min_bytes)
        missing = _types_left_out(types, shared_bytes)
        missing_rows = sum(each.rows for each in missing.values())
        loaded = LoadedTenant(head, rows - missing_rows, missing, chores=self._chores, now=self._heads.now())
        holds_some = form is PACKED or len(missing) < len(types)
        may_fit_whole = not missing or rows * form.min_bytes <= room_bytes
        # A tenant that is placed elsewhere only fills spare room, and is not loaded in part.
        if may_fit_whole or (holds_some and budget.is_placed_here(name)):
            await self._fill(attempt, loaded)
            # A type that was dropped during the scan is noted with only the rows scanned until then.
            loaded.recount(counts)
        return loaded

    async def _fill(self, attempt: _Attempt, loaded: LoadedTenant) -> None:
        """Add a tenant to the budget, and scan its shared part."""
        missing_types = len(loaded.missing)
        self._budget.add(loaded)
        try:
            with self._pacing.scan(attempt.name):
                await self._builder.fill_shared(loaded)
        except AuthzError:
            self._budget.drop(loaded)
            raise
        # A scan that had to drop a type counts as wasted, which lengthens the pause before the next attempt.
        if len(loaded.missing) == missing_types:
            attempt.useful_s += self._heads.now() - loaded.loaded_at

    async def _load_packed(self, loaded: LoadedTenant) -> None:
        """Run the second step of an attempt: count the missing types, and pack those that fit, smallest first."""
        name = loaded.head.name
        now = self._heads.now
        attempt = _Attempt(name, now())
        loaded.types.begin_attempt()
        try:
            # A copy, since packing removes types from ``missing``.
            types = dict(loaded.missing)
            # These expire with their estimates, since the rows may have been deleted.
            measured_rows = {entity_type: each.rows for entity_type, each in types.items() if each.estimate}
            for entity_type, missing in types.items():
                missing.rows = await self._count(name, entity_type, _MAX_COUNTED_ROWS)
            for entity_type, missing in sorted(types.items(), key=lambda each: each[1].rows):
                # Finish the count of a huge type only now, so that the smaller ones don't wait for it.
                if missing.rows == _MAX_COUNTED_ROWS:
                    try:
                        missing.rows = await self._count(name, entity_type, _MAX_REPORTED_ROWS)
                    except AuthzError:
                        # The count can take longer than a statement may. The type may fit all the same.
                        missing.rows = max(missing.rows, measured_rows.get(entity_type, 0))
                # The tenant may have been dropped at any await.
                if loaded in self._budget and self._budget.make_room(missing.min_bytes(PACKED), name):
                    began_at = now()
                    if await self._builder.pack(loaded, entity_type, missing.rows):
                        attempt.useful_s += now() - began_at
        except AuthzError as error:
            self._end(attempt, None, error)
            return
        if loaded in self._budget and self._reload_may_make_room(loaded):
            # Start over at once. The tenant stays in ``wanted``, so it counts as loading throughout.
            self._budget.drop(loaded)
            self.loading.add(name, partial(self._load_shared, name))
        else:
            self._end(attempt, loaded)

    async def _count(self, name: str, entity_type: str, limit: int) -> int:
        return sum((await self._store.count_versions(name, limit, TypeRange.only(entity_type))).values())

    def _has_room_for_one(self, loaded: LoadedTenant) -> bool:
        """Return whether the smallest missing type may fit now."""
        min_bytes = min((missing.min_bytes(loaded.form) for missing in loaded.missing.values()), default=0)
        return min_bytes <= self._budget.room_bytes(loaded.head.name, min_bytes, is_lasting=True)

    def _reload_may_make_room(self, loaded: LoadedTenant) -> bool:
        """Return whether a missing type may fit if the tenant were reloaded."""
        budget = self._budget
        # A reload sends the tenant's checks to the database for a while, so it must be rare.
        if self._heads.now() - loaded.loaded_at < estimates.LIFETIME_S:
            return False
        for missing in loaded.missing.values():
            # Ignore the type's estimate, which rests on the few rows that found room beside the other parts.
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
        # By default, as after an error, retry soon, but spend at most half of the time on failed attempts.
        pause_s = max(_RETRY_S, wasted_s)
        self.wanted.discard(name)
        # The attempt has failed, or a failover has suspended the tenant.
        if loaded is None:
            self._interrupted[name] = None
        if error is not None:
            log.warning("a tenant could not be loaded into memory", tenant=name, reason=str(error))
        elif loaded is not None and loaded in self._budget and not loaded.missing:
            self.loads += 1
            self._interrupted.pop(name, None)
            pause_s = 0.0
        elif loaded is not None and loaded.head.used_at == -inf:
            # A preloaded tenant has found no free room. Its first call may evict idle ones, so that must not pause.
            pause_s = 0.0
        elif loaded is not None and not loaded.types.has_outdated and not loaded.head.log.is_closed:
            # Take the faster of the last two attempts. A single slow one says little about the next: the database
            # may have stalled, or it was the first scan.
            usually_wasted_s = min(wasted_s, self._wasted_s.get(name, 0.0))
            pause_s = max(NO_ROOM_S, _NO_ROOM_PAUSE * usually_wasted_s)
            self._warn_of_size(loaded)
            # Unmerged changes of any tenant may be taking up the room.
            for other in filter(attrgetter("packed"), self._budget.tenants.values()):
                self.queue_packing(other)
        if self._heads.known(name) is not None:
            self._next_attempt_at[name] = now + min(pause_s, _MAX_PAUSE_S)
            self._wasted_s[name] = wasted_s

    def _warn_of_size(self, loaded: LoadedTenant) -> None:
        """Log the budget that a tenant needs beside the others in use, unless a warning was logged recently."""
        budget = self._budget
        name = loaded.head.name
        if not (loaded.missing and budget.is_placed_here(name)) or self._heads.now() < self._next_warning_at:
            return
        if (needed_bytes := budget.needed_for(loaded_tenant.TENANT_BYTES + loaded.missing_bytes)) > budget.max_bytes:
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
        """Merge a packed part, or move a type out of the shared part.

        If that fails, the records stay for as long as they fit.
        """
        old = changed.index
        is_done = False
        # The job may have been queued again during an attempt that then failed.
        if changed.next_packing_at > self._heads.now():
            return
        try:
            # Test again what ``queue_packing`` tested, since the job may have waited for minutes.
            if self._builder.holds(loaded, changed) and changed.needs_merge(self._budget.unmerged_bytes):
                await self._builder.merge(loaded, changed)
                # A merge that finds no room leaves the old index in place.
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


def _types_left_out(types: Mapping[str, MissingType], room_bytes: float) -> dict[str, MissingType]:
    """Return the types that don't fit into the room as records, if the smallest are loaded first."""
    left = {}
    for entity_type, each in sorted(types.items(), key=lambda item: item[1].rows):
        if each.min_bytes(RECORDS) <= room_bytes:
            room_bytes -= each.min_bytes(RECORDS)
        else:
            left[entity_type] = each
    return left

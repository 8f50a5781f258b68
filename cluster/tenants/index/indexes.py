"""Finds the tenants that a node has in memory for requests, and keeps them at the newest head.

A tenant is loaded after its first use, with as many of its entity types as fit (``loaded_tenant.py``, ``loader.py``).
Background work runs in five lanes, each with one or two statements at a time, so that a rollout doesn't overload
the database, and minutes of packing delay no small tenant:

    loading    counts a tenant's rows, and loads a small tenant, or the smallest types of a large one
    packing    loads the other types, packs one that has grown, or merges changes; the old index answers meanwhile
    gaps       reads the changes that a head read did not bring (``gaps.py``)
    schedules  reads the next starts and ends (``read_ahead.py``)
    chores     applies pending changes, and frees old versions and indexes
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import partial
from math import inf

from ringward.cluster.tenants.heads.events import (
    AllBehind,
    DatabaseChanged,
    GapFound,
    HeadDropped,
    HeadEvent,
    HeadResumed,
    HeadStarted,
    HeadSuspended,
    RowsChanged,
    TimesChanged,
)
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.cluster.tenants.index.gaps import GapReader
from ringward.cluster.tenants.index.lanes import Chores
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.cluster.tenants.index.loader import Loader
from ringward.cluster.tenants.index.pacing import LoadPacing
from ringward.cluster.tenants.index.part import Part
from ringward.cluster.tenants.index.read_ahead import ScheduleReader
from ringward.cluster.tenants.index.unread import UnreadGap
from ringward.model.pacer import Pacer
from ringward.model.turns import give_way
from ringward.storage.versions import VersionReader

IDLE_S = 60.0
"""How long a tenant must have been unused before it is evicted for another one."""

_STEPS_PER_CHORE = 20
_POLL_S = 0.02


class Residency(IntEnum):
    """How much of a tenant is in memory. Each value includes those before it."""

    NONE = 0
    SOME_TYPES = 1
    ALL_TYPES = 2
    CURRENT = 3  # and no gap is unread, so that memory can answer everything at the tenant's head


class Indexes:
    """The indexes of a node, within one memory budget.

    Tenants are loaded only while ``run`` is running.

    Args:
        is_placed_here: Returns whether a tenant should be loaded on this node.
        fills_room: Whether to load other tenants in use too, as long as there is free room.
        pacer: Paces loads and merges.
        snapshot_lifetime_s: How long garbage collection keeps a snapshot readable, as far as this node knows.
        loads_old_versions: Whether loads include the expired rows that snap tokens may need (``old_versions.py``).
        max_age_s: See ``ScheduleReader``.

    Attributes:
        budget: Has the loaded tenants, and the cache of entities whose types are not loaded.
    """

    def __init__(  # noqa: PLR0913 - the settings of its parts
        self,
        store: VersionReader,
        heads: HeadTracker,
        max_bytes: int,
        *,
        is_placed_here: Callable[[str], bool],
        fills_room: bool,
        pacer: Pacer,
        snapshot_lifetime_s: float,
        loads_old_versions: bool,
        max_age_s: float,
    ) -> None:
        self._heads = heads
        self._pinned_until: dict[str, float] = {}
        self._chores = chores = Chores()
        self.budget = budget = IndexBudget(
            max_bytes,
            is_placed_here=lambda name: is_placed_here(name) or self._is_pinned(name),
            is_idle=self._is_idle,
            was_used=self._was_used,
            on_drop=self._on_drop,
            clock=heads.now,
        )
        self.loader = loader = Loader(
            store,
            heads,
            budget=budget,
            chores=chores,
            fills_room=fills_room,
            loads_old_versions=loads_old_versions,
            pacing=LoadPacing(pacer, snapshot_lifetime_s),
            on_change=self._update,
        )
        self._gaps = GapReader(
            store, heads, budget=budget, chores=chores, on_change=self._update, on_outdated=loader.note_interruption
        )
        self.schedules = ScheduleReader(heads, budget, max_age_s)
        self._lanes = loader.loading, loader.packing, self._gaps.lane, self.schedules.lane, chores
        heads.subscribe(self._on_event)

    @property
    def size_bytes(self) -> int:
        """About how much memory is used, or reserved for packing."""
        return self.budget.used_bytes + self.budget.entities.size_bytes

    @property
    def needed_bytes(self) -> int:
        """The approximate budget that would hold all loaded tenants in use completely; 0 if none lacks a type."""
        missing_bytes = sum(
            one.missing_bytes for one in self.budget.tenants.values() if one.missing and not self._is_idle(one)
        )
        return round(self.budget.needed_for(missing_bytes)) if missing_bytes else 0

    @property
    def tenants(self) -> dict[str, int]:
        """The number of tenants in each state: "loading", "complete" and "partial".

        A partial tenant lacks some types, or has nothing in memory but cached entities.
        """
        # Cached entities know their tenant only by its invalidation log.
        logs = {log for log in self.budget.entities.tenants if not log.is_closed}
        logs.difference_update(loaded.head.log for loaded in self.budget.tenants.values())
        logs.difference_update(head.log for head in map(self._heads.known, self.loader.wanted) if head)
        only_cached = len(logs)
        lacking = [
            bool(loaded.missing) for name, loaded in self.budget.tenants.items() if name not in self.loader.wanted
        ]
        return {
            "loading": len(self.loader.wanted),
            "complete": lacking.count(False),
            "partial": sum(lacking) + only_cached,
        }

    @property
    def loaded(self) -> list[tuple[str, LoadedTenant]]:
        """The tenants that are loaded or loading, with their ids."""
        return list(self.budget.tenants.items())

    @property
    def loading(self) -> list[str]:
        """The tenants that are being loaded, or are queued for that."""
        return list(self.loader.wanted)

    @property
    def active(self) -> list[str]:
        """The loaded tenants that are not idle, the most recently used first."""
        heads = [loaded.head for loaded in self.budget.tenants.values() if not self._is_idle(loaded)]
        return [head.name for head in sorted(heads, key=lambda head: -head.used_at)]

    def now(self) -> float:
        """Return the time by the clock of head reads."""
        return self._heads.now()

    def find(self, tenant: TenantHead) -> LoadedTenant | None:
        """Return a tenant if it is loaded and follows this head.

        It may still have changes in its journals, or unread ones.
        """
        loaded = self.budget.tenants.get(tenant.name)
        if loaded is None or loaded.head is not tenant or loaded.shared.horizon is None:
            return None
        return loaded

    def want(self, tenant: TenantHead) -> None:
        """Start loading whatever a tenant lacks; see ``Loader.want``."""
        loaded = self.budget.tenants.get(tenant.name)
        if loaded is None or loaded.missing:
            self.loader.want(tenant)

    def residency(self, name: str) -> Residency:
        """Return how much of a tenant is in memory."""
        loaded = self.budget.tenants.get(name)
        if loaded is None or loaded.shared.horizon is None:
            return Residency.NONE
        if loaded.missing:
            return Residency.SOME_TYPES
        is_behind = loaded.unread or loaded.head is not self._heads.known(name)
        return Residency.ALL_TYPES if is_behind else Residency.CURRENT

    def before_gap(self, tenant: TenantHead) -> HeadReading | None:
        """Return the last reading before a loaded tenant's oldest unread gap; None if there is no such gap.

        Memory has the tenant's data up to that reading.
        """
        loaded = self.find(tenant)
        gap = loaded.unread.first_gap if loaded is not None and loaded.unread else None
        return None if gap is None else gap.before

    def gaps_of(self, tenant: TenantHead) -> Sequence[UnreadGap]:
        """Return the gaps whose rows have not all reached the parts of a loaded or loading tenant, oldest first."""
        loaded = self.budget.tenants.get(tenant.name)
        if loaded is None or loaded.unread is None or loaded.head is not tenant:
            return ()
        return [change.gap for change in loaded.unread.changes if change.gap]

    def is_loading(self, name: str) -> bool:
        """Return whether a tenant is being loaded, or is queued for that."""
        return name in self.loader.wanted

    def pin(self, name: str, for_s: float = IDLE_S) -> None:
        """Treat a tenant as in use and placed on this node for some time, while its calls still go to peers."""
        self._pinned_until[name] = max(self._heads.now() + for_s, self._pinned_until.get(name, -inf))

    async def catch_up_in_outage(self, tenant: TenantHead) -> bool:
        """While the writer is lost, wait until a tenant's fetched changes are applied; return whether it waited."""
        has_waited = False
        while self._heads.outage.is_lost:
            loaded = self.budget.tenants.get(tenant.name)
            if loaded is None or not loaded.is_catching_up:
                break
            has_waited = True
            await asyncio.sleep(_POLL_S)
        return has_waited

    async def settled(self) -> None:
        """Wait until the background work that is queued now, and what follows from it, is done."""
        # Twice, since a job can queue work in a lane that has been joined already.
        for lane in (*self._lanes, *self._lanes):
            await lane.jobs.join()

    async def run(self) -> None:
        """Do the background work until cancelled."""
        async with asyncio.TaskGroup() as group:
            for lane in self._lanes:
                lane.start(group)
            await self.schedules.run()

    def _is_pinned(self, name: str) -> bool:
        return name in self._pinned_until and self._heads.now() < self._pinned_until[name]

    def _was_used(self, name: str) -> bool:
        tenant = self._heads.known(name)
        return tenant is None or tenant.used_at > -inf or self._is_pinned(name)

    def _is_idle(self, loaded: LoadedTenant) -> bool:
        """Return whether a tenant has been unused for ``IDLE_S``."""
        # A long load counts as use, since other nodes may answer the tenant's calls meanwhile.
        if loaded.head.name in self.loader.wanted or self._is_pinned(loaded.head.name):
            return False
        return loaded.head.used_at <= self._heads.now() - IDLE_S

    # --- following changes ---

    def _on_event(self, event: HeadEvent) -> None:
        if not isinstance(event, AllBehind | DatabaseChanged):
            self._on_tenant_event(event, event.tenant)

    def _on_tenant_event(self, event: HeadEvent, tenant: TenantHead) -> None:
        loaded = self.budget.tenants.get(tenant.name)
        match event:
            case RowsChanged() if loaded:
                loaded.follow(event.changes)
                self._update(loaded)
            case GapFound() if loaded:
                self._gaps.start(event, loaded.follow_gap(event.gap, event.before))
                self._update(loaded)
            case GapFound():
                self._gaps.start(event, None)
            case TimesChanged() if loaded:
                self._update(loaded)
            case HeadSuspended():
                self._release_entities(tenant)
                self.loader.end_pause(tenant.name)
            case HeadResumed() if loaded:
                self._resume(loaded, tenant)
            case HeadStarted() if loaded:
                self._drop_for_reload(loaded)
            case HeadDropped():
                self.loader.forget(tenant.name)
                self._pinned_until.pop(tenant.name, None)
                if loaded:
                    self.budget.drop(loaded)

    def _resume(self, loaded: LoadedTenant, tenant: TenantHead) -> None:
        if not loaded.resume(tenant):
            self._drop_for_reload(loaded)
            return
        for unread in loaded.unread.gaps if loaded.unread else ():
            self._gaps.restart(tenant, unread)

    def _drop_for_reload(self, loaded: LoadedTenant) -> None:
        self.budget.drop(loaded)
        self.loader.note_interruption(loaded.head.name)

    def _on_drop(self, name: str) -> None:
        self.loader.end_pause(name)

    def _update(self, loaded: LoadedTenant) -> None:
        """Count a tenant's memory, and queue the work that it needs."""
        if not self.budget.update(loaded):
            return
        self.loader.queue_packing(loaded)
        self.schedules.follow(loaded.head)
        is_current = not (loaded.missing or loaded.unread)
        for part in loaded.parts:
            is_current = is_current and part.horizon is not None and not part.journal.pending
            if part.can_catch_up:
                self._chores.add(part, partial(self._catch_up, loaded, part))
        if loaded.forgetting or loaded.records.has_too_many_expired:
            self._chores.add(loaded, partial(self._forget_oldest, loaded))
        # The index now answers for every entity, so the tenant's cached entities only take up memory.
        if is_current:
            self._release_entities(loaded.head)

    def _release_entities(self, tenant: TenantHead) -> None:
        if self.budget.entities.has_many_of(tenant.log):
            self._chores.add_steps(tenant.log, self.budget.entities.forget(tenant.log))

    async def _catch_up(self, loaded: LoadedTenant, part: Part) -> None:
        for _ in range(_STEPS_PER_CHORE):
            # Test again for each page: the tenant or the part may have been dropped during the pause.
            if loaded in self.budget and part in loaded.parts and part.can_catch_up:
                part.index.apply(part.journal.take().versions())
                self._update(loaded)
                await give_way()

    async def _forget_oldest(self, loaded: LoadedTenant) -> None:
        """Do a few steps, so that pending changes don't wait for all of them; ``_update`` queues the next."""
        if loaded not in self.budget or not (loaded.forgetting or loaded.records.has_too_many_expired):
            return
        steps = loaded.forgetting = loaded.forgetting or loaded.records.forget_oldest()
        for done, _ in enumerate(steps, 1):
            await give_way()
            if done == _STEPS_PER_CHORE:
                break
        else:
            loaded.forgetting = None
        self._update(loaded)

"""The tenants that a node has in memory: finds them for requests, and keeps them at the newest head.

A tenant is loaded after its first use, with as many of its entity types as fit (``loaded_tenant.py``, ``loader.py``).
Background work runs in four lanes, each with one or two statements at a time, so that a rollout doesn't overload
the database, and minutes of packing delay no small tenant:

    loading    counts a tenant's rows, and loads a small tenant, or the smallest types of a large one
    packing    loads the other types, packs one that has grown, or merges changes; the old index answers meanwhile
    gaps       reads the changes that a head read did not bring (``gaps.py``)
    chores     applies pending changes, and frees indexes
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from ringward.cluster.invoker.index.budget import IndexBudget
from ringward.cluster.invoker.index.gaps import GapReader
from ringward.cluster.invoker.index.lanes import Chores
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.cluster.invoker.index.loader import Loader
from ringward.cluster.invoker.index.part import Part
from ringward.cluster.invoker.state.head_tracker import HeadReading, HeadTracker, TenantHead, UnreadGap
from ringward.model.turns import give_way
from ringward.storage.versions import VersionReader, Versions

IDLE_S = 60.0
"""How long a tenant must have been unused before it is evicted for another one."""

MIN_RESUMED_ROWS = 1_000
"""A smaller tenant is dropped with its head, since loading it costs no more than reading a gap."""

_PAGES_PER_CHORE = 20
_POLL_S = 0.02
_RELOAD_S = 3_600.0  # for an index that is full of expired rows, once garbage collection has removed some


class Indexes:
    """The indexes of a node within one memory budget. Tenants are loaded while ``run`` is running.

    is_placed_here: whether a tenant should be loaded on this node. fills_room: other tenants in use are loaded too, as
    long as there is free room. hot: entities of the types that are not loaded.
    """

    def __init__(
        self,
        store: VersionReader,
        heads: HeadTracker,
        max_bytes: int,
        *,
        is_placed_here: Callable[[str], bool],
        fills_room: bool,
    ) -> None:
        self._heads = heads
        self._chores = chores = Chores()
        self._budget = budget = IndexBudget(max_bytes, is_placed_here=is_placed_here, is_idle=self._is_idle)
        self._loader = loader = Loader(
            store, heads, budget=budget, chores=chores, fills_room=fills_room, on_change=self._update
        )
        self._gaps = GapReader(store, heads, budget=budget, chores=chores, on_change=self._update)
        self._lanes = loader.loading, loader.packing, self._gaps.lane, chores
        self.hot = budget.hot
        self.shrink_hot = budget.shrink_hot
        self._loaded = budget.tenants
        self._wanted = loader.wanted

    @property
    def max_bytes(self) -> int:
        """The budget; 0 turns the index off."""
        return self._budget.max_bytes

    @property
    def size_bytes(self) -> int:
        """About how much memory is used, or reserved for packing."""
        return self._budget.used_bytes + self.hot.size_bytes

    @property
    def needed_bytes(self) -> int:
        """About the budget that would hold the loaded tenants in use completely; 0 if none of them lacks a type."""
        missing_bytes = sum(one.missing_bytes for one in self._loaded.values() if not self._is_idle(one))
        return missing_bytes and round(self._budget.needed_for(missing_bytes))

    @property
    def loads(self) -> int:
        """See ``Loader``."""
        return self._loader.loads

    @property
    def merges(self) -> int:
        """See ``Loader``."""
        return self._loader.merges

    @property
    def evictions(self) -> int:
        """See ``IndexBudget``."""
        return self._budget.evictions

    @property
    def relationships(self) -> int:
        """The relationships in memory, of all tenants that are loaded or loading."""
        return sum(loaded.relationships for loaded in self._loaded.values())

    @property
    def tenants(self) -> dict[str, int]:
        """The number of tenants that are loading, complete, and held in part: only some types, or hot entities."""
        names = self._wanted.union(self._loaded)
        logs = {head.log for head in map(self._heads.known, names) if head}
        only_hot = sum(not (one.is_closed or one in logs) for one in self.hot.tenants)
        lacking = [bool(loaded.missing) for name, loaded in self._loaded.items() if name not in self._wanted]
        return {"loading": len(self._wanted), "complete": lacking.count(False), "partial": sum(lacking) + only_hot}

    @property
    def loaded(self) -> list[tuple[str, LoadedTenant]]:
        """The tenants that are loaded or loading, with their ids."""
        return list(self._loaded.items())

    @property
    def busy(self) -> list[str]:
        """The loaded tenants that are not idle, the most recently used first."""
        heads = [loaded.head for loaded in self._loaded.values() if not self._is_idle(loaded)]
        return [head.name for head in sorted(heads, key=lambda head: -head.used_at)]

    def find(self, tenant: TenantHead) -> LoadedTenant | None:
        """The tenant, if its parts with their journals and unread changes are at its head. Loads what is missing."""
        loaded = self._loaded.get(tenant.name)
        if loaded is None or loaded.missing:
            self._loader.want(tenant)
        if loaded is None or loaded.head is not tenant or loaded.shared.horizon is None:
            return None
        return loaded

    def is_complete(self, tenant: TenantHead) -> bool:
        """Whether memory can answer for all types of the tenant, at its head."""
        loaded = self.find(tenant)
        return loaded is not None and not loaded.missing and not loaded.unread

    def before_gap(self, tenant: TenantHead) -> HeadReading | None:
        """If the tenant is loaded but has unread gaps, the reading before the oldest, up to which memory has it."""
        loaded = self.find(tenant)
        gap = loaded.unread.first_gap if loaded is not None and loaded.unread else None
        return None if gap is None else gap.before

    def is_behind(self, tenant: TenantHead) -> bool:
        """Whether the tenant is loaded, but has a gap that is not read yet."""
        loaded = self._loaded.get(tenant.name)
        return loaded is not None and loaded.shared.horizon is not None and bool(loaded.unread)

    def is_loading(self, name: str) -> bool:
        """Whether a tenant is being loaded, or waits for that."""
        return name in self._wanted

    async def catch_up_in_outage(self, tenant: TenantHead) -> bool:
        """While the writer is lost, wait until the fetched changes of a tenant are applied. False if there are none."""
        has_waited = False
        while self._heads.outage.is_lost:
            loaded = self._loaded.get(tenant.name)
            if loaded is None or not loaded.is_catching_up:
                break
            has_waited = True
            await asyncio.sleep(_POLL_S)
        return has_waited

    async def settled(self) -> None:
        """Wait until the background work that is queued now, and what follows from it, is done."""
        for lane in (*self._lanes, *self._lanes):
            await lane.jobs.join()

    async def run(self) -> None:
        """Do the background work. Never ends."""
        async with asyncio.TaskGroup() as group:
            for lane in self._lanes:
                lane.start(group)

    def _is_idle(self, loaded: LoadedTenant) -> bool:
        """A long load counts as use, since other nodes may answer the tenant's calls meanwhile."""
        return loaded.head.name not in self._wanted and loaded.head.used_at <= self._heads.now() - IDLE_S

    # --- following ---

    def follow(self, tenant: TenantHead, changes: Versions | UnreadGap | None) -> None:
        """Take what a head read has found; see ``on_change`` of ``HeadTracker``."""
        if tenant.log.is_closed:
            self._release_hot(tenant)
        if (loaded := self._loaded.get(tenant.name)) is not None:
            if changes is not None:
                loaded.follow(changes)
                is_kept = not self._needs_reload(loaded)
            elif tenant.log.is_closed:
                is_kept = loaded.rows >= MIN_RESUMED_ROWS
            else:
                is_kept = loaded.resume(tenant)
                for unread in tenant.unread_gaps:
                    self._gaps.start(tenant, unread)
            if is_kept:
                self._update(loaded)
            else:
                self._budget.drop(loaded)
        if isinstance(changes, UnreadGap):
            self._gaps.start(tenant, changes)

    def _needs_reload(self, loaded: LoadedTenant) -> bool:
        is_full = loaded.records.dropped and not loaded.packed
        is_collected = is_full and loaded.shared.horizon not in (None, loaded.head.reading.head.horizon)
        return bool(is_collected) and self._heads.now() - loaded.loaded_at > _RELOAD_S

    def _update(self, loaded: LoadedTenant) -> None:
        """Count a tenant's memory, and queue the work that it needs."""
        if not self._budget.update(loaded):
            return
        self._loader.queue_packing(loaded)
        is_current = not (loaded.missing or loaded.unread)
        for part in loaded.parts:
            is_current = is_current and part.horizon is not None and not part.journal.pending
            if part.can_catch_up:
                self._chores.add(part, partial(self._catch_up, loaded, part))
        if is_current:
            self._release_hot(loaded.head)

    def _release_hot(self, tenant: TenantHead) -> None:
        if self.hot.has_many_of(tenant.log):
            self._chores.add_steps(tenant.log, self.hot.forget(tenant.log))

    async def _catch_up(self, loaded: LoadedTenant, part: Part) -> None:
        for _ in range(_PAGES_PER_CHORE):
            if loaded in self._budget and part in loaded.parts and part.can_catch_up:
                part.index.apply(part.journal.take().versions())
                self._update(loaded)
                await give_way()

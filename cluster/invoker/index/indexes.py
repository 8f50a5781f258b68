"""Decides which tenants are in memory, loads them in the background, and keeps them at the newest head.

A tenant is loaded after its first use, at the head of that moment; changes that arrive meanwhile wait in its journal.
Background work runs in four lanes, each with one or two statements at a time, so that a rollout doesn't overload
the database, and minutes of packing delay no small tenant:

    loading    counts a tenant's rows, and loads a small one
    packing    loads a large tenant, packs one that has grown, or merges changes; the old index answers meanwhile
    gaps       reads the changes that a head read did not bring (``gaps.py``)
    chores     applies pending changes, and frees indexes
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import aclosing, suppress
from functools import partial
from math import ceil, inf

import structlog
from cachetools import LRUCache

from ringward.cluster.invoker.head_tracker import MAX_TENANTS, HeadTracker, TenantHead, UnreadGap
from ringward.cluster.invoker.index import building, loaded_tenant
from ringward.cluster.invoker.index.budget import IndexBudget
from ringward.cluster.invoker.index.gaps import GapReader
from ringward.cluster.invoker.index.lanes import Lane
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.cluster.invoker.index.packed_index import PackedIndex
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.model.errors import AuthzError, Unavailable
from ringward.model.turns import give_way
from ringward.storage.versions import VersionReader, Versions
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

IDLE_S = 60.0
"""How long a tenant must have been unused before it is evicted for another one."""

MIN_RESUMED_ROWS = 1_000
"""A smaller tenant is dropped with its head, since loading it costs no more than reading a gap."""

_MIN_ROW_BYTES, _MIN_PACKING_BYTES = 150, 50  # a tenant that does not fit at this size is not tried
_USUAL_ROW_BYTES, _USUAL_PACKING_BYTES = 300, 130  # with UUIDs; for the warning about a tenant that is not tried
_HEADROOM = 1.1  # of the size that the warning names
_MAX_COUNTED_ROWS, _MAX_REPORTED_ROWS = 10_000_000, 100_000_000  # seconds of work for the database
_MIN_PAGE_ROWS, _MAX_PAGE_ROWS, _PAGES_PER_SCAN = 1_000, 20_000, 250  # a page takes a small share of the memory
_PAGES_PER_CHORE = 20
_WARNING_INTERVAL_S = 3_600.0
_RETRY_S = 1.0
_NO_ROOM_PAUSE = 100  # times the duration of an attempt that found no room, so that attempts take 1 % of the time
_RELOAD_S = 3_600.0  # for an index that is full of expired rows, once garbage collection has removed some


class Indexes:
    """The indexes of a node within one memory budget. Tenants are loaded while ``run`` is running.

    is_placed_here: whether a tenant should be loaded on this node. fills_room: other tenants in use are loaded too, as
    long as there is free room. hot: entities of the tenants that are not loaded.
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
        self.max_bytes = max_bytes
        self._is_placed_here = is_placed_here
        self._fills_room = fills_room
        self.loads = self.merges = 0
        self._store = store
        self._heads = heads
        self._budget = budget = IndexBudget(
            max_bytes,
            is_placed_here=is_placed_here,
            is_idle=self._is_idle,
            on_drop=lambda loaded: self._free_later(loaded.index),
        )
        self.hot, self.shrink_hot, self._loaded = budget.hot, budget.shrink_hot, budget.tenants
        self._wanted: set[str] = set()
        self._loading, self._packing, self._chores = Lane(), Lane(), Lane()
        self._gaps = GapReader(store, heads, budget=budget, chores=self._chores, on_change=self._update)
        self._lanes = self._loading, self._packing, self._gaps.lane, self._chores
        self._retry_at: LRUCache[str, float] = LRUCache(MAX_TENANTS)
        self._next_warning_at = -inf

    @property
    def size_bytes(self) -> int:
        """About how much memory is used, or reserved for packing."""
        return self._budget.complete_bytes + self.hot.size_bytes

    @property
    def evictions(self) -> int:
        """How many tenants were dropped for lack of room."""
        return self._budget.evictions

    @property
    def relationships(self) -> int:
        """The relationships of all tenants that are loaded or loading."""
        return sum(loaded.index.relationships for loaded in self._loaded.values())

    @property
    def tenants(self) -> dict[str, int]:
        """The number of tenants that are loading, complete, and held entity by entity."""
        whole = self._wanted.union(self._loaded)
        logs = {head.log for head in map(self._heads.known, whole) if head}
        in_parts = sum(not (one.is_closed or one in logs) for one in self.hot.tenants)
        return {"loading": len(self._wanted), "complete": len(whole) - len(self._wanted), "partial": in_parts}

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
        """The tenant, if its index and journal together are at its head. Starts loading one that is missing."""
        loaded = self._loaded.get(name := tenant.name)
        if loaded is not None:
            return loaded if loaded.head is tenant and loaded.horizon is not None and not loaded.unread else None
        if self.max_bytes and name not in self._wanted and self._retry_at.get(name, 0) <= self._heads.now():
            self._retry_at[name] = self._heads.now() + _RETRY_S
            if self._is_placed_here(name) or (self._fills_room and self._budget.has_spare_room):
                self._wanted.add(name)
                self._loading.add(name, partial(self._try_to_load, name))
        return None

    def is_behind(self, tenant: TenantHead) -> bool:
        """Whether the tenant is loaded, but has a gap that is not read yet."""
        loaded = self._loaded.get(tenant.name)
        return loaded is not None and loaded.horizon is not None and bool(loaded.unread)

    def is_loading(self, name: str) -> bool:
        """Whether a tenant is being loaded, or waits for that."""
        return name in self._wanted

    async def settled(self) -> None:
        """Wait until the background work that is queued now, and what follows from it, is done."""
        for lane in (*self._lanes, self._packing, self._chores):
            await lane.jobs.join()

    async def run(self) -> None:
        """Do the background work. Never ends."""
        async with asyncio.TaskGroup() as group:
            for lane in self._lanes:
                lane.start(group)

    def _is_idle(self, loaded: LoadedTenant) -> bool:
        """A long load counts as use, since other nodes may answer the tenant's calls meanwhile."""
        return loaded.horizon is not None and loaded.head.used_at <= self._heads.now() - IDLE_S

    # --- loading ---

    async def _try_to_load(self, name: str, rows: int | None = None) -> None:
        began_at, fits = self._heads.now(), True
        try:
            if rows is None:
                limit = min(self.max_bytes // _MIN_PACKING_BYTES + 1, _MAX_COUNTED_ROWS)
                if (rows := await self._store.count_versions(name, limit)) >= loaded_tenant.MIN_PACKED_ROWS:
                    self._packing.add(name, partial(self._try_to_load, name, rows))
                    return
            fits = await self._load(name, rows)
        except AuthzError as error:
            if name in self._loaded:
                self._budget.drop(self._loaded[name])
            log.warning("a tenant could not be loaded into memory", tenant=name, reason=str(error))
        taken_s = self._heads.now() - began_at
        pause_s = max(_RETRY_S, 2 * taken_s) if fits else max(IDLE_S, _NO_ROOM_PAUSE * taken_s)
        self._retry_at[name] = began_at + pause_s
        self._wanted.discard(name)

    async def _load(self, name: str, rows: int) -> bool:
        """Load a tenant, unless it is dropped meanwhile; False if there is no room."""
        is_packed = rows >= loaded_tenant.MIN_PACKED_ROWS
        if (head := self._heads.known(name)) is None:
            return True
        if not self._budget.make_room(rows * (_MIN_PACKING_BYTES if is_packed else _MIN_ROW_BYTES), name):
            await self._warn_of_size(name, rows)
            return False
        loaded = LoadedTenant(head, TenantIndex(0 if is_packed else rows), rows, self._heads.now())
        self._budget.add(loaded)
        row_bytes = await (self._pack(loaded) if is_packed else self._fill(loaded))
        if loaded.horizon is None or loaded not in self._budget:
            self._budget.drop(loaded)
            if not loaded.head.log.is_closed:
                await self._warn_of_size(name, rows, row_bytes)
            return loaded.head.log.is_closed
        self.loads += 1
        return True

    async def _fill(self, loaded: LoadedTenant) -> float:
        """Scan a tenant into its records, as far as there is room. Returns the memory for each row."""
        name, index = loaded.head.name, loaded.index
        async with aclosing(self._store.scan_versions(name, loaded.head.reading.head.snapshot)) as pages:
            async for page in pages:
                for part in page.versions().parts(loaded_tenant.ROWS_PER_TURN):
                    if loaded not in self._budget:
                        return index.size_bytes / max(1, index.relationships + index.attributes)
                    index.apply(part)
                    self._budget.update(loaded)
                    await give_way()
        await self._heads.read([name])  # drops the tenant if the pages may be of another timeline
        loaded.horizon = loaded.head.reading.head.horizon
        self._update(loaded)
        return index.size_bytes / max(1, loaded.rows)

    async def _pack(self, loaded: LoadedTenant) -> float:
        """Give a tenant a new packed index, if there is room for building it. Returns that room for each row."""
        name, head, journal, old = loaded.head.name, loaded.head.reading.head, loaded.journal, loaded.index
        row_bytes = 0.0

        def reserve(size_bytes: int, rows: int) -> bool:
            nonlocal row_bytes
            row_bytes = (size_bytes + journal.size_bytes) / max(1, rows)
            if loaded not in self._budget or not self._budget.make_room(size_bytes - (loaded.build_bytes or 0), name):
                return False
            loaded.build_bytes = size_bytes
            return self._budget.update(loaded)

        journal.make_room(loaded.rows)
        journal.keeps_applied, loaded.build_bytes, changes, new = True, 0, journal.pages, None
        try:
            if isinstance(old, TenantIndex):
                size = min(max(loaded.rows // _PAGES_PER_SCAN, _MIN_PAGE_ROWS), _MAX_PAGE_ROWS)
                async with aclosing(self._store.scan_versions(name, head.snapshot, size)) as pages:
                    new = await building.pack_scan(pages, expected_rows=loaded.rows, reserve=reserve)
                if (await self._heads.read([name]))[0].database.timeline != head.timeline:
                    raise Unavailable("the database was restarted or replaced meanwhile")
            elif reserve(building.merge_bytes(old, journal.page_bytes), loaded.rows):
                new = await building.merged(old, changes, horizon=head.horizon.xmin)
            if new is not None and loaded in self._budget:
                loaded.index, loaded.horizon = new, loaded.head.reading.head.horizon
                journal.rebase(len(changes))
                self._free_later(old)
        finally:
            loaded.build_bytes = None
            if isinstance(loaded.index, TenantIndex):
                journal.forget_applied()
            if loaded.index is old:
                loaded.next_packing_at = self._heads.now() + IDLE_S
            self._update(loaded)
        return row_bytes

    async def _warn_of_size(self, name: str, rows: int, row_bytes: float = 0.0) -> None:
        """Log the budget that a tenant needs beside the others in use, unless a warning was logged recently."""
        if not self._is_placed_here(name) or self._heads.now() < self._next_warning_at:
            return
        with suppress(AuthzError):  # the first count may have stopped at its limit
            rows = await self._store.count_versions(name, _MAX_REPORTED_ROWS)
        is_packed = rows >= loaded_tenant.MIN_PACKED_ROWS
        needed = self._budget.needed_for(
            rows * (row_bytes or (_USUAL_PACKING_BYTES if is_packed else _USUAL_ROW_BYTES))
        )
        if needed > self.max_bytes:
            self._next_warning_at = self._heads.now() + _WARNING_INTERVAL_S
            log.warning(
                "a tenant does not fit into the index, so its checks read the database;"
                " raise service.permission.index.max_size or the memory limit",
                tenant=name,
                rows=rows,
                needed=f"{ceil(needed * _HEADROOM / 2**20)}MiB",
                max_size=print_size(self.max_bytes),
            )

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
                is_kept = (changes := loaded.resume(tenant)) is not None
            (self._update if is_kept else self._budget.drop)(loaded)
        if isinstance(changes, UnreadGap):
            self._gaps.start(tenant, changes)

    def _needs_reload(self, loaded: LoadedTenant) -> bool:
        is_full = isinstance(loaded.index, TenantIndex) and loaded.index.dropped
        is_collected = is_full and loaded.horizon not in (None, loaded.head.reading.head.horizon)
        return bool(is_collected) and self._heads.now() - loaded.loaded_at > _RELOAD_S

    def _update(self, loaded: LoadedTenant) -> None:
        """Count a tenant's memory, and queue the work that it needs."""
        if not self._budget.update(loaded):
            return
        if loaded.needs_packing and loaded.next_packing_at <= self._heads.now():
            self._packing.add(loaded, partial(self._repack, loaded))
        if loaded.can_catch_up:
            self._chores.add(loaded, partial(self._catch_up, loaded))
        elif loaded.horizon and not (loaded.unread or loaded.journal.pending):
            self._release_hot(loaded.head)

    def _release_hot(self, tenant: TenantHead) -> None:
        if self.hot.has_many_of(tenant.log):
            self._chores.add(tenant.log, partial(_in_turns, self.hot.forget(tenant.log)))

    async def _catch_up(self, loaded: LoadedTenant) -> None:
        for _ in range(_PAGES_PER_CHORE):
            if loaded in self._budget and loaded.can_catch_up:
                loaded.index.apply(loaded.journal.take().versions())
                self._update(loaded)
                await give_way()

    async def _repack(self, loaded: LoadedTenant) -> None:
        """If this fails, the changes stay in records for as long as they fit."""
        old = loaded.index
        try:
            if loaded in self._budget and loaded.needs_packing:
                await self._pack(loaded)
        except AuthzError as error:
            log.warning("the changes of a tenant could not be merged", tenant=loaded.head.name, reason=str(error))
        self.merges += loaded.index is not old

    def _free_later(self, index: TenantIndex | PackedIndex) -> None:
        async def free() -> None:
            await _in_turns(index.clear())
            if isinstance(index, PackedIndex):  # returning a gigabyte to the system takes a tenth of a second
                await building.on_thread(partial(delattr, index, "rows"))

        self._chores.add(index, free)


async def _in_turns(steps: Iterator[None]) -> None:
    for _ in steps:
        await give_way()

"""Decides which tenants are in memory, loads them in the background, and keeps them at the newest head.

A tenant is loaded after its first use, at the head of that moment. Changes that arrive meanwhile, and large ones later,
wait in a backlog, and the index is not used until that is empty. Tenants are loaded one at a time, with one statement
at a time, so that a rollout doesn't overload the database. A tenant in use is never evicted to load another one.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from math import ceil, inf

import structlog
from cachetools import LRUCache

from ringward.cluster.invoker.head_tracker import MAX_TENANTS, HeadTracker, TenantHead
from ringward.cluster.invoker.index.hot_entities import HotEntities
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.model.errors import AuthzError
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.storage.versions import VersionReader, Versions
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

IDLE_S = 60.0
"""How long a tenant must have been unused before it is evicted for another one."""

ROWS_PER_TURN = 100  # applied in less than a millisecond

_COMPLETE_SHARE = 0.9  # of the budget; the rest is left for hot entities of other tenants
_SPARE_SHARE = 0.8  # of that; a fuller index takes no tenant that is placed elsewhere
_MIN_ROW_BYTES = 150  # a tenant that does not fit at this size is not tried
_USUAL_ROW_BYTES = 300  # with UUIDs; for the warning about a tenant that is not tried
_HEADROOM = 1.1  # of the size that the warning names
_MAX_COUNTED_ROWS = 25_000_000  # some seconds of work for the database
_WARNING_INTERVAL_S = 3_600.0
_RETRY_S = 1.0
_NO_ROOM_PAUSE = 100  # times the duration of an attempt that found no room, so that attempts take 1 % of the time
_RELOAD_S = 3_600.0  # for an index that is full of expired rows, once garbage collection has removed some


@dataclass(slots=True, eq=False)
class LoadedTenant:
    """An index and its state. horizon: versions that expired behind it may be missing; None while loading."""

    index: TenantIndex
    loaded_at: float
    horizon: Snapshot | None = None
    backlog: deque[Versions] = field(default_factory=deque)
    backlog_rows: int = 0


class Indexes:
    """The indexes of a node within one memory budget. Tenants are loaded while ``run`` is running.

    is_placed_here: whether a tenant should be loaded on this node. fills_room: other tenants in use are loaded too, as
    long as there is free room. hot: entities of the tenants that are not loaded.
    """

    def __init__(self, store: VersionReader, heads: HeadTracker, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.hot = HotEntities()
        self.is_placed_here: Callable[[str], bool] = lambda _: True
        self.fills_room = False
        self.loads = self.evictions = 0
        self._store = store
        self._heads = heads
        self._max_complete_bytes = int(max_bytes * _COMPLETE_SHARE)
        self._complete_bytes = 0
        self._loaded: dict[TenantHead, LoadedTenant] = {}
        self._wanted: set[TenantHead] = set()
        self._queue: asyncio.Queue[TenantHead] = asyncio.Queue()
        self._chores: asyncio.Queue[Iterator[None]] = asyncio.Queue()
        self._retry_at: LRUCache[str, float] = LRUCache(MAX_TENANTS)
        self._next_warning_at = -inf
        heads.on_change = self._follow

    @property
    def size_bytes(self) -> int:
        """About how much memory is used."""
        return self._complete_bytes + self.hot.size_bytes

    @property
    def relationships(self) -> int:
        """The relationships of all tenants that are loaded or loading."""
        return sum(loaded.index.relationships for loaded in self._loaded.values())

    @property
    def tenants(self) -> dict[str, int]:
        """The number of tenants that are loading, complete, and held entity by entity."""
        whole = {tenant.log for tenant in (*self._loaded, *self._wanted)}
        partial = sum(not (one.is_closed or one in whole) for one in self.hot.tenants)
        return {"loading": len(self._wanted), "complete": len(whole) - len(self._wanted), "partial": partial}

    @property
    def loaded(self) -> list[tuple[str, LoadedTenant]]:
        """The tenants that are loaded or loading, with their ids."""
        return [(tenant.name, loaded) for tenant, loaded in self._loaded.items()]

    @property
    def busy(self) -> list[str]:
        """The loaded tenants that are not idle, the most recently used first."""
        idle_since = self._heads.now() - IDLE_S
        return [one.name for one in sorted(self._loaded, key=lambda one: -one.used_at) if one.used_at > idle_since]

    def find(self, tenant: TenantHead) -> LoadedTenant | None:
        """The index of a tenant if it is at the tenant's head. Starts loading one that is missing."""
        loaded = self._loaded.get(tenant)
        if loaded is not None:
            return loaded if loaded.horizon is not None and not loaded.backlog else None
        if self.max_bytes and tenant not in self._wanted and self._retry_at.get(tenant.name, 0) <= self._heads.now():
            self._retry_at[tenant.name] = self._heads.now() + _RETRY_S
            if self.is_placed_here(tenant.name) or (
                self.fills_room and self._complete_bytes < self._max_complete_bytes * _SPARE_SHARE
            ):
                self._wanted.add(tenant)
                self._queue.put_nowait(tenant)
        return None

    def is_loading(self, name: str) -> bool:
        """Whether a tenant is being loaded, or waits for that."""
        return self._heads.known(name) in self._wanted

    def shrink_hot(self) -> None:
        """Evict the hot entities that exceed the budget."""
        self.hot.shrink(self.max_bytes - self._complete_bytes)

    async def settled(self) -> None:
        """Wait until no tenant is loading or catching up."""
        await self._queue.join()
        await self._chores.join()

    async def run(self) -> None:
        """Load tenants, apply backlogs and free dropped indexes. Never ends."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._do_chores())
            while True:
                tenant = await self._queue.get()
                await self._try_to_load(tenant)
                self._wanted.discard(tenant)
                self._queue.task_done()

    async def _do_chores(self) -> None:
        while True:
            for _ in await self._chores.get():
                await give_way()
            self._chores.task_done()

    async def _try_to_load(self, tenant: TenantHead) -> None:
        began_at, fits = self._heads.now(), True
        try:
            fits = tenant.log.is_closed or await self._load(tenant) or tenant.log.is_closed
        except AuthzError as error:
            self._drop(tenant)
            log.warning("a tenant could not be loaded into memory", tenant=tenant.name, reason=str(error))
        taken_s = self._heads.now() - began_at
        pause_s = max(_RETRY_S, 2 * taken_s) if fits else max(IDLE_S, _NO_ROOM_PAUSE * taken_s)
        self._retry_at[tenant.name] = began_at + pause_s

    async def _load(self, tenant: TenantHead) -> bool:
        """Load a tenant; False if there is no room, or it was dropped meanwhile."""
        rows = await self._store.count_versions(tenant.name, self.max_bytes // _MIN_ROW_BYTES + 1)
        if tenant.log.is_closed or not self._make_room(rows * _MIN_ROW_BYTES, tenant):
            await self._warn_of_size(tenant, rows, _USUAL_ROW_BYTES)
            return False
        loaded = self._loaded[tenant] = LoadedTenant(TenantIndex(rows), self._heads.now())
        live_rows = 0
        async with aclosing(self._store.scan_versions(tenant.name, tenant.reading.head.snapshot)) as pages:
            async for page in pages:
                for part in _parts(page):
                    live_rows += sum(not row[-1] for row in part.tuples or part.attributes)
                    if not self._apply(tenant, loaded, part):
                        await self._warn_of_size(tenant, rows, loaded.index.size_bytes / max(1, live_rows))
                        return False
                    await give_way()
        await self._heads.read([tenant.name])  # drops the tenant if the pages may be of another timeline
        for _ in self._catch_up(tenant, loaded):
            await give_way()
        loaded.horizon = tenant.reading.head.horizon
        self.loads += tenant in self._loaded
        return tenant in self._loaded

    async def _warn_of_size(self, tenant: TenantHead, rows: int, row_bytes: float) -> None:
        """Log the budget that a tenant needs beside the others in use, unless a warning was logged recently."""
        if tenant.log.is_closed or not self.is_placed_here(tenant.name) or self._heads.now() < self._next_warning_at:
            return
        if rows * _MIN_ROW_BYTES > self.max_bytes:  # the count stopped at its limit
            with suppress(AuthzError):
                rows = await self._store.count_versions(tenant.name, max(rows, _MAX_COUNTED_ROWS))
        in_use = self._complete_bytes - sum(self._loaded[one].index.size_bytes for one in self._evictable())
        needed = (in_use + rows * row_bytes) / _COMPLETE_SHARE
        if needed > self.max_bytes:
            self._next_warning_at = self._heads.now() + _WARNING_INTERVAL_S
            log.warning(
                "a tenant does not fit into the index, so its checks read the database;"
                " raise service.permission.index.max_size or the memory limit",
                tenant=tenant.name,
                rows=rows,
                needed=f"{ceil(needed * _HEADROOM / 2**20)}MiB",
                max_size=print_size(self.max_bytes),
            )

    def _follow(self, tenant: TenantHead, changes: Versions | None) -> None:
        loaded = self._loaded.get(tenant)
        if loaded is None:
            return
        is_collected = loaded.index.dropped and loaded.horizon not in (None, tenant.reading.head.horizon)
        if changes is None or (is_collected and self._heads.now() - loaded.loaded_at > _RELOAD_S):
            self._drop(tenant)
            return
        is_current = loaded.horizon is not None and not loaded.backlog
        if is_current and len(changes.tuples) + len(changes.attributes) <= ROWS_PER_TURN:
            self._apply(tenant, loaded, changes)
            return
        loaded.backlog += _parts(changes)
        loaded.backlog_rows += len(changes.tuples) + len(changes.attributes)
        if loaded.backlog_rows * _MIN_ROW_BYTES > self.max_bytes:  # writes outrun a slow load
            self.evictions += 1
            self._drop(tenant)
            loaded.backlog.clear()
        elif is_current:
            self._chores.put_nowait(self._catch_up(tenant, loaded))

    def _catch_up(self, tenant: TenantHead, loaded: LoadedTenant) -> Iterator[None]:
        while loaded.backlog and self._apply(tenant, loaded, part := loaded.backlog.popleft()):
            loaded.backlog_rows -= len(part.tuples) + len(part.attributes)
            yield

    def _apply(self, tenant: TenantHead, loaded: LoadedTenant, versions: Versions) -> bool:
        """Apply versions within the budget; False if the index is dropped."""
        if self._loaded.get(tenant) is not loaded:
            return False
        before = loaded.index.size_bytes
        loaded.index.apply(versions)
        self._complete_bytes += loaded.index.size_bytes - before
        if not self._make_room(0, tenant):
            self.evictions += 1
            self._drop(tenant)
        self.shrink_hot()
        return tenant in self._loaded

    def _make_room(self, size_bytes: int, wanted: TenantHead) -> bool:
        """Evict idle tenants, least recently used first, if that makes enough room for one that is placed here."""
        missing = self._complete_bytes + size_bytes - self._max_complete_bytes
        if missing <= 0:
            return True
        if not self.is_placed_here(wanted.name):
            return False
        idle = self._evictable()
        if sum(self._loaded[one].index.size_bytes for one in idle) < missing:
            return False
        for tenant in sorted(idle, key=lambda one: one.used_at):
            if self._complete_bytes + size_bytes > self._max_complete_bytes:
                self.evictions += 1
                self._drop(tenant)
        return True

    def _evictable(self) -> list[TenantHead]:
        idle_since = self._heads.now() - IDLE_S
        return [one for one in self._loaded if one.used_at <= idle_since or not self.is_placed_here(one.name)]

    def _drop(self, tenant: TenantHead) -> None:
        if (loaded := self._loaded.pop(tenant, None)) is not None:
            self._complete_bytes -= loaded.index.size_bytes
            self._chores.put_nowait(loaded.index.clear())


def _parts(versions: Versions) -> Iterator[Versions]:
    for start in range(0, len(versions.tuples), ROWS_PER_TURN):
        yield Versions(tuples=versions.tuples[start : start + ROWS_PER_TURN])
    for start in range(0, len(versions.attributes), ROWS_PER_TURN):
        yield Versions(attributes=versions.attributes[start : start + ROWS_PER_TURN])

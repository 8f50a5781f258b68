"""Holds the indexes of a node within its memory budget. A tenant in use is never evicted for another one."""

from __future__ import annotations

from collections.abc import Callable

from ringward.cluster.invoker.index.hot_entities import HotEntities
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant

_COMPLETE_SHARE = 0.9  # of the budget; the rest is left for hot entities of other tenants
_SPARE_SHARE = 0.8  # of that; a fuller index takes no tenant that is placed elsewhere


class IndexBudget:
    """The loaded tenants by id, and the hot entities of the others. on_drop: frees the index of a dropped tenant."""

    def __init__(
        self,
        max_bytes: int,
        *,
        is_placed_here: Callable[[str], bool],
        is_idle: Callable[[LoadedTenant], bool],
        on_drop: Callable[[LoadedTenant], None],
    ) -> None:
        self.tenants: dict[str, LoadedTenant] = {}
        self.hot = HotEntities()
        self.complete_bytes = self.evictions = 0
        self._max_bytes = max_bytes
        self._max_complete_bytes = int(max_bytes * _COMPLETE_SHARE)
        self._sizes: dict[LoadedTenant, int] = {}
        self._is_placed_here = is_placed_here
        self._is_idle = is_idle
        self._on_drop = on_drop

    def __contains__(self, loaded: LoadedTenant) -> bool:
        return loaded in self._sizes

    @property
    def has_spare_room(self) -> bool:
        """Whether tenants that are placed elsewhere may be loaded."""
        return self.complete_bytes < self._max_complete_bytes * _SPARE_SHARE

    def needed_for(self, size_bytes: float) -> float:
        """Return the budget that has room for so much beside the tenants in use."""
        return (self.complete_bytes - sum(self._sizes[one] for one in self._evictable()) + size_bytes) / _COMPLETE_SHARE

    def room_bytes(self, loaded: LoadedTenant) -> int:
        """Return by how much a tenant can grow, if idle ones are evicted."""
        idle = sum(self._sizes[one] for one in self._evictable() if one is not loaded)
        return self._max_complete_bytes - self.complete_bytes + idle

    def add(self, loaded: LoadedTenant) -> None:
        """Add a tenant that is still empty."""
        self.tenants[loaded.head.name], self._sizes[loaded] = loaded, 0

    def update(self, loaded: LoadedTenant) -> bool:
        """Count the present size of a tenant, and drop it if there is no room. Returns whether it is still held."""
        if loaded in self._sizes:
            self.complete_bytes += (size := loaded.size_bytes) - self._sizes[loaded]
            self._sizes[loaded] = size
            if not self.make_room(0, loaded.head.name):
                self.evictions += 1
                self.drop(loaded)
            self.shrink_hot()
        return loaded in self._sizes

    def make_room(self, size_bytes: int, name: str) -> bool:
        """Evict idle tenants, least recently used first, if that makes enough room for one that is placed here."""
        missing = self.complete_bytes + size_bytes - self._max_complete_bytes
        if missing <= 0:
            return True
        idle = [one for one in self._evictable() if one.head.name != name] if self._is_placed_here(name) else []
        if sum(self._sizes[one] for one in idle) < missing:
            return False
        for loaded in sorted(idle, key=lambda one: one.head.used_at):
            if self.complete_bytes + size_bytes > self._max_complete_bytes:
                self.evictions += 1
                self.drop(loaded)
        return True

    def drop(self, loaded: LoadedTenant) -> None:
        """Remove a tenant, if it is held."""
        if loaded in self._sizes:
            self.complete_bytes -= self._sizes.pop(loaded)
            self._on_drop(self.tenants.pop(loaded.head.name))

    def shrink_hot(self) -> None:
        """Evict the hot entities that exceed the budget."""
        self.hot.shrink(self._max_bytes - self.complete_bytes)

    def _evictable(self) -> list[LoadedTenant]:
        return [one for one in self._sizes if self._is_idle(one) or not self._is_placed_here(one.head.name)]

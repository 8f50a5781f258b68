"""Holds the indexes of a node within its memory budget.

A tenant in use is never evicted for another one. If it grows and no idle one can make room, it loses its largest type.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf
from typing import NamedTuple

from ringward.cluster.tenants.index.entity_cache import EntityCache
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant

_INDEX_SHARE = 0.9  # of the budget; cached entities have the rest, except while changes or packing need it
_SPARE_SHARE = 0.8  # of the index's share; a fuller index takes no tenant that is placed elsewhere
_ROOMY_SHARE = 1 / 3  # of the budget; with no more in use, even the largest type has room for its merge
_UNMERGED_SHARE = 1 / 32  # of the budget; up to _ROOMY_SHARE in use, a part's changes may take this much unmerged
_TENANTS_PER_S = 10_000  # among so many tenants, the search for evictable ones takes 10 ms and is reused for a second
_MIN_REUSED = 100  # among fewer tenants, it is always repeated
_HEADROOM = 1.1  # the margin in the budget that is recommended to operators


class _Size(NamedTuple):
    """The memory of a tenant.

    Attributes:
        used_bytes: All of it, including journals, unread changes, and what is reserved for packing.
        index_bytes: That of its indexes alone.
        relationships: How many it has in memory.
    """

    used_bytes: int = 0
    index_bytes: int = 0
    relationships: int = 0


class IndexBudget:
    """Accounts for the memory of loaded tenants and cached entities, and evicts what exceeds the budget.

    Args:
        was_used: Returns whether any call has used a tenant. If not, it evicts only those that are placed elsewhere.
        on_drop: Called with the id of a tenant that was removed.

    Attributes:
        tenants: The loaded tenants by id.
        entities: Recently used entities of the types that are not loaded.
        used_bytes: The memory of the loaded tenants, without the cached entities.
        relationships: Those of all loaded tenants.
        evictions: How often a tenant was dropped, or ceased to be complete, for lack of room.
    """

    def __init__(
        self,
        max_bytes: int,
        *,
        is_placed_here: Callable[[str], bool],
        is_idle: Callable[[LoadedTenant], bool],
        was_used: Callable[[str], bool],
        on_drop: Callable[[str], None],
        clock: Callable[[], float],
    ) -> None:
        self.tenants: dict[str, LoadedTenant] = {}
        self.entities = EntityCache()
        self.max_bytes = max_bytes
        self.is_placed_here = is_placed_here
        self.used_bytes = self.relationships = self.evictions = self._index_bytes = 0
        self._sizes: dict[LoadedTenant, _Size] = {}
        self._is_idle = is_idle
        self._was_used = was_used
        self._on_drop = on_drop
        self._clock = clock
        self._found: dict[LoadedTenant, int] = {}  # see ``_evictable``
        self._misplaced: set[LoadedTenant] = set()  # those of them that are placed elsewhere
        self._found_at = -inf

    def __contains__(self, loaded: LoadedTenant) -> bool:
        return loaded in self._sizes

    @property
    def has_spare_room(self) -> bool:
        """Whether tenants that are placed elsewhere may be loaded."""
        return self.used_bytes < self.max_bytes * _INDEX_SHARE * _SPARE_SHARE

    @property
    def unmerged_bytes(self) -> int:
        """The memory that the changes of a part may take without being merged, since nothing else needs it."""
        return int(self.max_bytes * _UNMERGED_SHARE) if self.used_bytes < self.max_bytes * _ROOMY_SHARE else 0

    def needed_for(self, size_bytes: float) -> float:
        """Return the budget that would have room for ``size_bytes`` beside the tenants in use."""
        idle_bytes = sum(self._sizes[one].used_bytes for one in self._evictable())
        return (self.used_bytes - idle_bytes + size_bytes) / _INDEX_SHARE * _HEADROOM

    def room_bytes(self, name: str, wanted_bytes: int, *, is_lasting: bool = False) -> int:
        """Return by how many bytes a tenant can grow.

        Args:
            wanted_bytes: If less than this is free, the memory of evictable tenants counts as room too.
            is_lasting: Whether the memory is for the index itself, which must leave the cached entities their share.
        """
        free_bytes = self.max_bytes - self.used_bytes
        if is_lasting:
            free_bytes = min(free_bytes, self._free_index_bytes)
        if free_bytes >= wanted_bytes:
            return free_bytes
        return free_bytes + self._evictable_bytes(name)

    def add(self, loaded: LoadedTenant) -> None:
        """Add a tenant that is still empty."""
        self.tenants[loaded.head.name] = loaded
        self._sizes[loaded] = _Size()

    def update(self, loaded: LoadedTenant) -> bool:
        """Account for a tenant's current size, drop types of it until it fits, and return whether it is still held."""
        while loaded in self._sizes:
            self._count(loaded, _Size(loaded.size_bytes, loaded.index_bytes, loaded.relationships))
            if self.make_room(0, loaded.head.name):
                break
            # Without its window, only the checks just after a start or an end read the store.
            if loaded.head.schedule is not None:
                loaded.head.schedule = None
                continue
            # Losing further types of an incomplete tenant is not another eviction.
            if not loaded.missing:
                self.evictions += 1
            if (largest := loaded.largest_type) is None:
                self.drop(loaded)
            else:
                loaded.drop_type(largest)
        self.shrink_entities()
        return loaded in self._sizes

    def make_room(self, size_bytes: int, name: str) -> bool:
        """Return whether a tenant can grow by ``size_bytes``, evicting idle tenants if that is enough.

        The least recently used are evicted first, and only for a tenant that is placed on this node.
        """
        if (excess_bytes := self._excess_bytes(size_bytes)) <= 0:
            return True
        if self._evictable_bytes(name) < excess_bytes:
            return False
        for loaded in [*self._found]:
            if not self._is_evictable(loaded):
                # It was used since the search.
                del self._found[loaded]
            elif loaded.head.name != name and (self._was_used(name) or loaded in self._misplaced):
                self.evictions += 1
                self.drop(loaded)
                if self._excess_bytes(size_bytes) <= 0:
                    return True
        return False

    def drop(self, loaded: LoadedTenant) -> None:
        """Remove a tenant, if it is held."""
        if loaded in self._sizes:
            self._count(loaded, _Size())
            del self._sizes[loaded], self.tenants[loaded.head.name]
            self._found.pop(loaded, None)
            self._misplaced.discard(loaded)
            loaded.free()
            self._on_drop(loaded.head.name)

    def shrink_entities(self) -> None:
        """Evict the cached entities that exceed the budget."""
        self.entities.shrink(self.max_bytes - self.used_bytes)

    @property
    def _free_index_bytes(self) -> int:
        return int(self.max_bytes * _INDEX_SHARE) - self._index_bytes

    def _excess_bytes(self, more_bytes: int) -> int:
        """Return how many bytes must be freed before ``more_bytes`` can be added; 0 or less if none.

        There are two limits: all memory must fit into the budget, and the indexes alone into ``_INDEX_SHARE`` of it.
        """
        return max(self.used_bytes + more_bytes - self.max_bytes, -self._free_index_bytes)

    def _count(self, loaded: LoadedTenant, size: _Size) -> None:
        before = self._sizes[loaded]
        self._sizes[loaded] = size
        self.used_bytes += size.used_bytes - before.used_bytes
        self._index_bytes += size.index_bytes - before.index_bytes
        self.relationships += size.relationships - before.relationships

    def _evictable_bytes(self, name: str) -> int:
        """Return the memory of the tenants that may be evicted for this one; 0 unless it is placed on this node."""
        if not self.is_placed_here(name):
            return 0
        evictable = self._evictable()
        if not self._was_used(name):
            return sum(evictable.get(each, 0) for each in self._misplaced)
        own_bytes = evictable.get(self.tenants[name], 0) if name in self.tenants else 0
        return sum(evictable.values()) - own_bytes

    def _evictable(self) -> Mapping[LoadedTenant, int]:
        """Return the evictable tenants with the memory of their indexes, the least recently used first.

        A full index asks for each load and each write, so the result is reused for a time that grows with its cost.
        """
        now = self._clock()
        if len(self._sizes) < _MIN_REUSED or now - self._found_at > len(self._sizes) / _TENANTS_PER_S:
            found = sorted(filter(self._is_evictable, self._sizes), key=lambda one: one.head.used_at)
            self._found = {one: self._sizes[one].index_bytes for one in found}
            self._misplaced = {one for one in found if not self.is_placed_here(one.head.name)}
            self._found_at = now
        return self._found

    def _is_evictable(self, loaded: LoadedTenant) -> bool:
        return self._is_idle(loaded) or not self.is_placed_here(loaded.head.name)

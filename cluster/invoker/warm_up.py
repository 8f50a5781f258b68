"""Copies hot answers to a node that joins: those for the keys it will own, from the nodes that own them now.

Answers are sent with their validity, so they stay exact on the new node, however old they are by then.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from heapq import nlargest

from ringward.cluster.invoker.cache import AnswerCache, CacheEntry, CacheKey, tenant_of
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.results import KeptAnswer

_KEYS_PER_TURN = 100  # looked at between two turns of the loop; some 5 µs each


class WarmUp:
    """Gives and takes answers of one node's cache. given and taken: how many so far."""

    def __init__(self, cache: AnswerCache, heads: HeadTracker) -> None:
        self.given = self.taken = 0
        self._cache = cache
        self._heads = heads

    async def hottest(self, is_wanted: Callable[[CacheKey], bool], most: int) -> Sequence[KeptAnswer]:
        """Of the answers that still hold, those to wanted keys that were given most often, at most so many."""
        found: list[tuple[CacheKey, CacheEntry]] = []
        keys = self._cache.keys()
        for start in range(0, len(keys), _KEYS_PER_TURN):
            wanted = (key for key in keys[start : start + _KEYS_PER_TURN] if is_wanted(key))
            found += [(key, entry) for key in wanted if (entry := self._cache.look_at(key)) and entry.holds_now()]
            await asyncio.sleep(0)
        hottest = nlargest(most, found, key=lambda item: item[1].times_given)
        self.given += len(hottest)
        return [entry.for_peer(key) for key, entry in hottest]

    async def take_over(self, answers: Sequence[KeptAnswer]) -> None:
        """Keep the answers of another node. Raises as ``HeadTracker.latest``."""
        self.taken += len(answers)
        invalidation_logs: dict[str, InvalidationLog] = {}
        for answer in answers:
            tenant = tenant_of(answer.key)
            if (invalidations := invalidation_logs.get(tenant)) is None:
                invalidations = invalidation_logs[tenant] = await self._heads.latest(tenant)
            self._cache.adopt(answer, invalidations)

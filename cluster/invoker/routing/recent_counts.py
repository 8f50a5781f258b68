"""Counts how often keys occur among the most recent requests."""

from __future__ import annotations

from collections.abc import Hashable

WINDOW = 20_000
"""The number of requests that are remembered.

It bounds the memory: about 8 MB if each request has a key of its own.
"""


class RecentCounts[K: Hashable]:
    """Estimates how often each key was counted among the last ``window`` keys.

    Keys are counted in blocks of ``window``. The estimate is the count in the current block, plus the part of the count
    in the previous block that the window still reaches. Time plays no role: equal sequences give equal counts.
    """

    def __init__(self, window: int = WINDOW) -> None:
        self._window = window
        self._counted = 0  # in the current block
        self._current: dict[K, int] = {}
        self._previous: dict[K, int] = {}

    def __len__(self) -> int:
        """Return the number of remembered keys, counting twice those in both blocks; at most two windows."""
        return len(self._current) + len(self._previous)

    def count(self, key: K) -> float:
        """Count a key once more, and return how often it occurred recently, this time included."""
        if self._counted == self._window:
            self._previous = self._current
            self._current = {}
            self._counted = 0
        self._counted += 1
        count = self._current[key] = self._current.get(key, 0) + 1
        return self.recent(key) if key in self._previous else count

    def recent(self, key: K) -> float:
        """Return how often a key occurred recently."""
        before = self._previous.get(key, 0)
        return self._current.get(key, 0) + before * (1 - self._counted / self._window)

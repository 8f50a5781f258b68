"""Computes the pauses between retries, by exponential backoff with jitter, and tracks whether retries keep failing."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from dataclasses import dataclass

_MAX_DOUBLINGS = 60  # an outage may last for any number of attempts, and a float overflows after 1023
_MIN_FAILURES = 2  # one pass of a job may fall into a failover, and the next is minutes away


@dataclass(frozen=True, slots=True)
class Backoff:
    """Pauses that start at ``first_s`` and double up to ``longest_s``.

    Attributes:
        jitter: The range of a random factor, applied after the cap, so that nodes do not all retry at the same moment.
    """

    first_s: float
    longest_s: float = math.inf
    jitter: tuple[float, float] = (1.0, 1.0)

    def pause_s(self, retries: int, chance: Callable[[], float] = random.random) -> float:
        """Return the next pause, in seconds.

        Args:
            retries: The number of earlier pauses.
            chance: Returns a random number from 0 to 1.
        """
        low, high = self.jitter
        factor = low if low == high else low + (high - low) * chance()
        return min(self.first_s * 2.0 ** min(retries, _MAX_DOUBLINGS), self.longest_s) * factor


class FailureStreak:
    """The passes of a job that have failed since the last that succeeded."""

    def __init__(self) -> None:
        self._failures = 0
        self._error = ""

    @property
    def lasting_error(self) -> str:
        """The latest error if several passes in a row have failed; else empty."""
        return self._error if self._failures >= _MIN_FAILURES else ""

    def add(self, error: str) -> None:
        """Count a pass that failed."""
        self._failures += 1
        self._error = error

    def reset(self) -> None:
        """End the streak, because a pass has succeeded."""
        self._failures = 0

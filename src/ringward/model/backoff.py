"""Computes the pauses between retries: exponential backoff with a cap and jitter."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from dataclasses import dataclass

_MAX_DOUBLINGS = 60  # an outage may last for any number of attempts, and a float overflows after 1023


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

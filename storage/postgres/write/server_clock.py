"""Estimates the server's clock, which may differ from the node's by any amount."""

from __future__ import annotations

from math import inf
from time import monotonic

_SLOWEST_RATE = 0.9999  # of the server's clock, relative to ours


class ServerClock:
    """Gives the earliest Unix time that the server can have, so that a deadline is never late there."""

    def __init__(self) -> None:
        self._time = -inf
        self._noted_s = 0.0

    def note(self, time: float) -> None:
        """Record a time that the server has reached."""
        self._time = time
        self._noted_s = monotonic()

    def now(self) -> float:
        """Return the time; minus infinity if none was noted yet."""
        return self._time + _SLOWEST_RATE * (monotonic() - self._noted_s)

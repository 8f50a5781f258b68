"""Provides a histogram that is cheap enough for every call, since it is summed only when it is read."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

SECONDS = (0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Bucket bounds for latencies, from a cached check to a call that has long timed out."""


class Exemplar(NamedTuple):
    """One observed value, and the trace that it came from.

    Attributes:
        time_s: When it was observed, in Unix time.
    """

    trace_id: str
    value: float
    time_s: float


class Histogram:
    """Counts each value in the bucket of the lowest bound that it does not exceed.

    Use it from one event loop only.

    Attributes:
        bounds: The upper bounds, ascending. One more bucket takes the values above all of them.
        exemplars: The newest exemplar of each bucket, by its index.
    """

    __slots__ = ("_counts", "bounds", "exemplars", "sum")

    def __init__(self, bounds: Sequence[float] = SECONDS) -> None:
        self.bounds = tuple(bounds)
        self.sum = 0.0
        self.exemplars: dict[int, Exemplar] = {}
        self._counts = [0] * (len(self.bounds) + 1)

    def __repr__(self) -> str:
        return f"<Histogram of {self.count} values>"

    @property
    def count(self) -> int:
        """The number of observed values."""
        return sum(self._counts)

    @property
    def up_to(self) -> Sequence[int]:
        """The cumulative count at each bound, followed by the total."""
        return tuple(accumulate(self._counts))

    def observe(self, value: float, times: int = 1) -> None:
        """Count a value, once or several times."""
        self._counts[bisect_left(self.bounds, value)] += times
        self.sum += value * times

    def add_exemplar(self, exemplar: Exemplar) -> None:
        """Keep an exemplar for the bucket of a value that was observed."""
        self.exemplars[bisect_left(self.bounds, exemplar.value)] = exemplar

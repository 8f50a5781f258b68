"""Records when this process had no CPU time to spare.

A saturated load generator may still start its calls on time, while they and their answers queue in the threads of the
gRPC library. That would look like a slow server. So the meter adds up how long all threads ran or waited for a core.
"""

from __future__ import annotations

import asyncio
import os
import time
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

_INTERVAL_S = 0.1
_MAX_CORES = 0.9  # Python can use one


class SaturationMeter:
    """Divides time into short intervals, each of which was saturated or not."""

    def __init__(self) -> None:
        self._times_s: list[float] = []
        self._totals_s: list[float] = []  # the saturated time until each of these
        self._demand_s = 0.0

    @contextmanager
    def running(self) -> Iterator[None]:
        """Take readings on the running event loop while the context lasts."""
        loop = asyncio.get_running_loop()
        timer: asyncio.Handle

        def read() -> None:
            nonlocal timer
            self.record(time.monotonic(), _demand_s(descriptors))
            timer = loop.call_later(_INTERVAL_S, read)

        with ExitStack() as stack:
            descriptors = []
            for thread in Path("/proc/self/task").iterdir():
                # The thread may have ended, and some kernels keep no such statistics.
                with suppress(OSError):
                    descriptors.append(stack.enter_context((thread / "schedstat").open("rb")).fileno())
            timer = loop.call_soon(read)
            try:
                yield
            finally:
                timer.cancel()
                self.record(time.monotonic(), _demand_s(descriptors))

    def record(self, now_s: float, demand_s: float) -> None:
        """Add a reading of the total time for which threads have run or waited for a core."""
        total_s = 0.0
        if self._times_s:
            elapsed_s = now_s - self._times_s[-1]
            is_saturated = demand_s - self._demand_s > elapsed_s * _MAX_CORES
            total_s = self._totals_s[-1] + (elapsed_s if is_saturated else 0.0)
        self._times_s.append(now_s)
        self._totals_s.append(total_s)
        self._demand_s = demand_s

    def saturated_s(self, start_s: float, end_s: float) -> float:
        """Return the length of the saturated intervals that touch a period, given by ``time.monotonic``."""
        first = max(bisect_right(self._times_s, start_s) - 1, 0)
        last = min(bisect_right(self._times_s, end_s), len(self._times_s) - 1)
        return self._totals_s[last] - self._totals_s[first]


def _demand_s(descriptors: Sequence[int]) -> float:
    waited_ns = 0
    for descriptor in descriptors:
        with suppress(ProcessLookupError):
            waited_ns += int(os.pread(descriptor, 128, 0).split()[1])
    return time.process_time() + waited_ns / 1e9

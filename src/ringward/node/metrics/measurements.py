"""Measures what no component counts by itself: calls, the lag of the event loop, the lag of the replica."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

from ringward.api.health import Health
from ringward.cluster.task_group import kept_running
from ringward.model.errors import AuthzError
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.histogram import Histogram
from ringward.telemetry.metrics import Metrics
from ringward.telemetry.spans import current_span

ReadLag = Callable[[], Awaitable[float | None]]

POLL_EVERY_S = 5.0
LAG_BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
_LAG_EVERY_S = 0.1


class Measurements:
    """The measurements of a node, and the registry of its metrics.

    Args:
        is_traced: Whether calls are traced.

    Attributes:
        lags_s: The lag of the event loop.
        replica_lag_s: The lag of the replica at the last poll; None if unknown.
    """

    def __init__(self, *, is_traced: bool) -> None:
        self.metrics = Metrics()
        self.calls = CallMetrics(current_span if is_traced else None)
        self.lags_s = Histogram(LAG_BOUNDS_S)
        self.replica_lag_s: float | None = None

    def __repr__(self) -> str:
        return f"<Measurements {self.calls} {self.metrics}>"

    @asynccontextmanager
    async def running(self, health: Health, read_lag: ReadLag | None) -> AsyncIterator[None]:
        """Measure while the context lasts.

        Args:
            read_lag: Reads the lag of the replica, if there can be one.
        """
        async with kept_running(partial(measure_lags, self.lags_s), partial(self._poll, health, read_lag)):
            yield

    async def _poll(self, health: Health, read_lag: ReadLag | None) -> None:
        """Poll the health and the replica's lag, so that their metrics stay current even if nothing probes the node."""
        while True:
            await health.standing()
            if read_lag is not None:
                self.replica_lag_s = await _lag_or_none(read_lag)
            await asyncio.sleep(POLL_EVERY_S)


async def measure_lags(lags_s: Histogram) -> None:
    """Measure ten times a second how late a timer of the event loop fires, until cancelled."""
    while True:
        due_s = time.perf_counter() + _LAG_EVERY_S
        await asyncio.sleep(_LAG_EVERY_S)  # uvloop rounds it to whole milliseconds
        lags_s.observe(max(0.0, time.perf_counter() - due_s))


async def _lag_or_none(read_lag: ReadLag) -> float | None:
    """Return the replica's lag, or None if reading it fails; the health check reports outages."""
    try:
        return await read_lag()
    except AuthzError:
        return None

"""Measures the lag of a blocked event loop."""

from __future__ import annotations

import asyncio
import time

import pytest

from ringward.node.metrics.measurements import LAG_BOUNDS_S, measure_lags
from ringward.telemetry.histogram import Histogram
from tests.support.eventually import eventually


@pytest.mark.slow
async def test_blocked_event_loop_is_measured_as_lag() -> None:
    lags_s = Histogram(LAG_BOUNDS_S)

    async def has_looked() -> bool:
        return lags_s.count > 0

    async with asyncio.TaskGroup() as group:
        noting = group.create_task(measure_lags(lags_s))
        await eventually(has_looked)
        before = lags_s.sum
        time.sleep(0.3)  # noqa: ASYNC251 - holding up the loop is what is tried
        looked = lags_s.count

        async def has_looked_again() -> bool:
            return lags_s.count > looked

        await eventually(has_looked_again)
        noting.cancel()
    assert lags_s.sum - before > 0.1

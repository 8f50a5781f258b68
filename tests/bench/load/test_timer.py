"""PreciseTimer wakes tasks on time."""

from __future__ import annotations

import asyncio
import os
import time

import pytest

from ringward.bench.load.timer import PreciseTimer
from tests.support.patience import PATIENCE_S


async def test_it_is_never_early_and_finer_than_a_millisecond() -> None:
    async with asyncio.timeout(PATIENCE_S):
        with PreciseTimer.open() as timer:
            on_time = 0
            while on_time < 20:  # a busy machine may be late, but not always; the loop's own timers would be
                at_s = time.monotonic() + 0.0021
                await timer.wait_until(at_s)
                late_s = time.monotonic() - at_s
                assert late_s >= 0
                on_time += late_s < 0.0008


async def test_a_past_deadline_returns_immediately() -> None:
    with PreciseTimer.open() as timer, pytest.raises(StopIteration):  # it ends without giving way to the loop
        timer.wait_until(time.monotonic() - 1).send(None)


async def test_a_wait_that_was_cancelled_does_not_disturb_the_next() -> None:
    with PreciseTimer.open() as timer:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.02):
                await timer.wait_until(time.monotonic() + 60)
        at_s = time.monotonic() + 0.02
        await timer.wait_until(at_s)
        assert 0 <= time.monotonic() - at_s < 30  # not the minute of the first


async def test_it_closes_its_descriptor() -> None:
    before = len(os.listdir("/proc/self/fd"))
    for _ in range(5):
        with PreciseTimer.open() as timer:
            await timer.wait_until(time.monotonic() + 0.001)
    assert len(os.listdir("/proc/self/fd")) == before

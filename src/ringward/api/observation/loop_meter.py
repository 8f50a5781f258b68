"""Measures when the event loop has no time to spare, and when it waits for the database.

A clock around a query cannot tell the two apart: a node without CPU notices a quick reply late. So the meter divides
time into samples of about 0.1 s, and judges each by two independent tests:

    saturated   The loop's thread ran or waited for a core nearly all the time, or the sample's timer fired very late.
                The wait for a core includes throttling by a CPU limit. The timer also notices what the kernel does not
                report, such as a paused virtual machine.
    database    One head read was in progress throughout, and then outlasted several more iterations of the loop. Each
                iteration polls the socket, so the reply had not arrived, however slowly the loop runs.

Calls pay nothing for this. Only a slow or failed call looks up the samples of its duration.
"""

from __future__ import annotations

import asyncio
import os
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from math import inf
from pathlib import Path
from typing import NamedTuple

from ringward.model.current_call import Phase, current_call

SAMPLE_S = 0.1

_MIN_SATURATED_SHARE = 0.8
_MAX_SAMPLES = 600
_REUSED_FOR_S = 0.01  # how long lookups share one reading of the present
_POLLS = 8  # more than the iterations of a head read that has to prepare its statement
_POLL_S = 0.001  # so that a healthy database has time to reply in between
_SCHEDULER_STATISTICS = Path("/proc/thread-self/schedstat")


class LoopTimes(NamedTuple):
    """The length of the saturated samples, and of those that waited for the database; a sample can be both."""

    saturated_s: float = 0.0
    database_s: float = 0.0


class _LoopSample(NamedTuple):
    """The totals at the end of a sample.

    Attributes:
        demand_s: The time for which the thread has run or waited for a core.
    """

    at_s: float
    demand_s: float
    times: LoopTimes


class LoopMeter:
    """Samples the event loop while ``run`` is running. Use it only on that loop's thread.

    Args:
        head_read: Returns an object that identifies the head read in progress; None if there is none.
        cpu_s: Returns the CPU time of this thread.
    """

    def __init__(
        self,
        head_read: Callable[[], object | None] = lambda: None,
        *,
        clock: Callable[[], float] = time.perf_counter,
        cpu_s: Callable[[], float] = time.thread_time,
        statistics: Path = _SCHEDULER_STATISTICS,
    ) -> None:
        self._head_read = head_read
        self._clock = clock
        self._cpu_s = cpu_s
        self._statistics = statistics
        self._descriptor: int | None = None
        self._samples: deque[_LoopSample] = deque(maxlen=_MAX_SAMPLES)
        self._present = _LoopSample(-inf, 0.0, LoopTimes())
        self._is_database_late = False

    async def run(self) -> None:
        """Take samples until cancelled."""
        with ExitStack() as stack:
            with suppress(OSError):  # only Linux has the file, and not in every sandbox
                self._descriptor = stack.enter_context(self._statistics.open("rb")).fileno()
            stack.callback(self._forget_descriptor)
            self._samples.append(_LoopSample(self._clock(), self._demand_s(), LoopTimes()))
            while True:
                read = self._head_read()
                await asyncio.sleep(SAMPLE_S)
                self._is_database_late = read is not None and await self._outlasts_polls(read)
                self._samples.append(self._sample_now())

    def cpu_wait_s(self) -> float | None:
        """Return for how long the thread has waited for a core so far; None if the system does not report it."""
        if self._descriptor is not None:
            with suppress(OSError, ValueError, IndexError):
                return int(os.pread(self._descriptor, 100, 0).split()[1]) / 1e9
        return None

    def totals(self) -> LoopTimes:
        """Return the times of all complete samples."""
        return self._samples[-1].times if self._samples else LoopTimes()

    def during_last(self, length_s: float) -> LoopTimes:
        """Return the times of a period that ends now, as far as the last minute's samples cover it."""
        if not self._samples:
            return LoopTimes()
        now = self._recent_sample()
        since_s = max(now.at_s - length_s, self._samples[0].at_s)
        position = bisect_right(self._samples, since_s, key=lambda sample: sample.at_s)
        before = self._samples[position - 1]
        after = self._samples[position] if position < len(self._samples) else now
        # The period begins within this sample, so leave out the part before it.
        share = (since_s - before.at_s) / (after.at_s - before.at_s) if after.at_s > before.at_s else 0.0
        totals = zip(before.times, after.times, now.times, strict=True)
        return LoopTimes(*(total_s - start_s - share * (end_s - start_s) for start_s, end_s, total_s in totals))

    def waits_of_call_s(self, taken_s: float) -> Mapping[Phase, float]:
        """Return ``attributed_waits_s`` for the current call, which has taken this long."""
        return attributed_waits_s(current_call().waits_s(), self.during_last(taken_s))

    async def _outlasts_polls(self, read: object) -> bool:
        for _ in range(_POLLS):
            if self._head_read() is not read:
                return False
            await asyncio.sleep(_POLL_S)
        return self._head_read() is read

    def _recent_sample(self) -> _LoopSample:
        """Return the totals up to about now.

        A reading takes two system calls, and releases the GIL. On an overloaded node, thousands of calls time out each
        second, and a reading for each of them would keep the node from catching up.
        """
        is_outdated = self._clock() - self._present.at_s >= _REUSED_FOR_S
        # A reading from before the last sample only estimated the times that this sample has since measured.
        is_before_last_sample = self._present.at_s < self._samples[-1].at_s
        if is_outdated or is_before_last_sample:
            self._present = self._sample_now()
        return self._present

    def _sample_now(self) -> _LoopSample:
        last = self._samples[-1]
        now_s = self._clock()
        demand_s = self._demand_s()
        length_s = now_s - last.at_s
        is_saturated = max(demand_s - last.demand_s, length_s - SAMPLE_S) >= _MIN_SATURATED_SHARE * length_s
        times = LoopTimes(
            last.times.saturated_s + (length_s if is_saturated else 0.0),
            last.times.database_s + (length_s if self._is_database_late else 0.0),
        )
        return _LoopSample(now_s, demand_s, times)

    def _demand_s(self) -> float:
        return self._cpu_s() + (self.cpu_wait_s() or 0.0)

    def _forget_descriptor(self) -> None:
        self._descriptor = None


def attributed_waits_s(waits_s: Mapping[Phase, float], times: LoopTimes) -> Mapping[Phase, float]:
    """Return a call's waits, with the part of its head read that the node itself has delayed counted as queueing.

    Args:
        times: Those of the call's duration.
    """
    head_s = waits_s.get("head", 0.0)
    queue_s = waits_s.get("queue", 0.0)
    delayed_s = min(head_s - times.database_s, times.saturated_s - queue_s)
    if delayed_s <= 0:
        return waits_s
    return {**waits_s, "head": head_s - delayed_s, "queue": queue_s + delayed_s}

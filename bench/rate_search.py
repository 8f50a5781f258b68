"""Searches for the highest rate of requests at which a system meets its latency targets.

A closed loop gives the highest rate of all, but its latency is mostly queueing. So the search tries open loops at
lower rates. It begins at half of the closed loop's rate, and halves its step after each trial.

A cluster that has other users should not be saturated first. There the search doubles a given rate until one fails.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from itertools import count

from ringward.bench.generator import LoadGenerator
from ringward.bench.load.load import WRONG, Schedule
from ringward.bench.operations import RequestFailed

_TRIALS = 4  # they narrow a range of rates to a sixteenth
_MAX_HALVINGS = 4  # of a first rate that fails
_MAX_SLOW_SHARE = 0.01

type _Passes = Callable[[float], Awaitable[bool]]


async def highest_rate(generator: LoadGenerator, schedule: Schedule, *, ceiling_per_s: float, p99_ms: float) -> float:
    """Return the highest tried rate that kept the p99 under the limit, or 0 if none did.

    Args:
        schedule: Gives each trial its duration, its least number of requests, its arrivals and its seed.
        ceiling_per_s: The rate of a closed loop.

    Raises:
        RequestFailed: An answer was wrong.
        GeneratorFailed: The workload ran out of operations.
    """

    async def passes(rate_per_s: float) -> bool:
        return await _keeps_p99(generator, schedule, rate_per_s=rate_per_s, p99_ms=p99_ms)

    return await _bisect(passes, passed_per_s=0.0, failed_per_s=ceiling_per_s)


async def search_from(passes: _Passes, *, first_per_s: float, max_per_s: float) -> float:
    """Return the highest tried rate that passes, or 0 if even a sixteenth of the first one fails."""
    passed_per_s = 0.0
    rate_per_s = first_per_s
    while await passes(rate_per_s):
        if rate_per_s >= max_per_s:
            return rate_per_s
        passed_per_s = rate_per_s
        rate_per_s = min(2 * rate_per_s, max_per_s)
    if passed_per_s:
        return await _bisect(passes, passed_per_s=passed_per_s, failed_per_s=rate_per_s, rounded=_rounded)
    for _ in range(_MAX_HALVINGS):
        rate_per_s /= 2
        if await passes(rate_per_s):
            return await _bisect(passes, passed_per_s=rate_per_s, failed_per_s=2 * rate_per_s, rounded=_rounded)
    return 0.0


def _rounded(rate_per_s: float) -> float:
    return float(f"{rate_per_s:.3g}")


async def _bisect(
    passes: _Passes, *, passed_per_s: float, failed_per_s: float, rounded: Callable[[float], float] = float
) -> float:
    for _ in range(_TRIALS):
        rate_per_s = rounded((passed_per_s + failed_per_s) / 2)
        # Rounding has left no rate in between.
        if not passed_per_s < rate_per_s < failed_per_s:
            break
        if await passes(rate_per_s):
            passed_per_s = rate_per_s
        else:
            failed_per_s = rate_per_s
    return passed_per_s


async def _keeps_p99(generator: LoadGenerator, schedule: Schedule, *, rate_per_s: float, p99_ms: float) -> bool:
    """Return whether 99 % of the requests at this rate are answered in time; failed and dropped ones are not.

    At a low rate, enough requests take minutes. So they are sent in parts, until the result is certain.
    """
    planned = max(schedule.min_requests, rate_per_s * schedule.duration_s)
    seeds = count(schedule.seed)
    sent = 0
    slow = 0
    while True:
        await generator.warm_up(replace(schedule, rate_per_s=rate_per_s, min_requests=0, seed=next(seeds)), 0.0)
        result = await generator.measure()
        if result.errors[WRONG]:
            raise RequestFailed(WRONG, f"{result.errors[WRONG]} answers at {rate_per_s:.0f} a second were wrong")
        sent += result.sent
        slow += result.sent - sum(latency_s * 1e3 < p99_ms for latency_s in result.latencies_s)
        if slow > max(planned, sent) * _MAX_SLOW_SHARE:
            return False
        if sent >= schedule.min_requests:
            return True

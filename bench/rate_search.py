"""Searches for the highest rate of requests at which a system keeps its p99 latency under a limit.

A closed loop gives the highest rate of all, but its latency is mostly queueing. So the search tries open loops at
lower rates. It begins at half of the closed loop's rate, and halves its step after each trial.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import count

from ringward.bench.generator import LoadGenerator
from ringward.bench.load.load import WRONG, Schedule
from ringward.bench.operations import RequestFailed

_TRIALS = 4  # the result is a multiple of a sixteenth of the closed loop's rate
_MAX_SLOW_SHARE = 0.01


async def highest_rate(generator: LoadGenerator, schedule: Schedule, *, ceiling_per_s: float, p99_ms: float) -> float:
    """Return the highest tried rate that kept the p99 under the limit, or 0 if none did.

    Args:
        schedule: Gives each trial its duration, its least number of requests, its arrivals and its seed.
        ceiling_per_s: The rate of a closed loop.

    Raises:
        RequestFailed: An answer was wrong.
        GeneratorFailed: The workload ran out of operations.
    """
    passed_per_s = 0.0
    failed_per_s = ceiling_per_s
    for _ in range(_TRIALS):
        rate_per_s = (passed_per_s + failed_per_s) / 2
        if await _keeps_p99(generator, schedule, rate_per_s=rate_per_s, p99_ms=p99_ms):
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

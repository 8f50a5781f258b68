"""Sends the checks of ``--jobs``, chooses their rate, and measures their latency beside a job.

New checks go to a large tenant, and at a fifth of that rate to a small one that no job touches.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from itertools import count, islice, takewhile
from statistics import median

from ringward.bench.load.load import WRONG, Arrivals, Call, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.operations import BenchEndpoint, Check, RequestFailed
from ringward.bench.suites.jobs import Work, timed
from ringward.bench.suites.large_database import TENANT
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.system import RunningSystem
from ringward.bench.tenant_index import require_complete, wait_until_loaded
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.large import LargeData
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import all_results
from ringward.tools.local.processes import cpu_s

P99 = "p99, ms"

_UNTOUCHED = DriveData(20_000)
_UNTOUCHED_SHARE = 0.2
_AFTER_S = 2.0  # for the nodes to catch up with a job
_WARM_UP_CHECKS = 300
# The nodes count as idle once they use at most ``_IDLE_SHARE`` of a core during ``_IDLE_S``.
_IDLE_S = 0.3
_IDLE_SHARE = 0.1
_SETTLE_S = 20.0  # the longest wait for that

_WANTED_CORES = 0.5
_FIRST_RATE_PER_S = 500.0
_TRIALS = 7
_TRIAL_S = 1.0


async def rate_for_half_a_core(cores_at: Callable[[float], Awaitable[float]]) -> float:
    """Return the rate of checks that takes half of a core, given a function that measures the cores at a rate.

    A check costs less at a higher rate, since more of them share a batch. So each trial corrects the one before it.
    """
    rates = [_FIRST_RATE_PER_S]
    for _ in range(_TRIALS):
        cores = await cores_at(rates[-1])
        rates.append(rates[-1] * _WANTED_CORES / cores)
    # One disturbed trial at the end must not decide the rate of the whole benchmark.
    return max(1, round(median(rates[-3:])))


class JobCallers:
    """Sends new checks to the large tenant and to the untouched one.

    Args:
        streams: The endpoint and the checks of each of these two tenants, in this order.
    """

    def __init__(
        self, running: RunningSystem, streams: Sequence[tuple[BenchEndpoint, Iterator[Check]]], *, arrivals: Arrivals
    ) -> None:
        self._running = running
        self._streams = streams
        self._arrivals = arrivals
        self._seeds = count()

    @classmethod
    async def start(cls, running: RunningSystem, data: LargeData, *, arrivals: Arrivals) -> JobCallers:
        """Create the untouched tenant, and have the nodes load both.

        All callers send the same checks, so these are new only to nodes that have just started.
        """
        checks = (Check(each, _UNTOUCHED.is_allowed(each)) for each in _UNTOUCHED.questions())
        large = PermifyEndpoint(running.addresses, TENANT), data.checks()
        callers = cls(running, [large, (await running.load(_UNTOUCHED), checks)], arrivals=arrivals)
        await callers._settle()
        await wait_until_loaded(running)
        await require_complete(running)
        return callers

    async def cores_at(self, rate_per_s: float) -> float:
        """Send checks for a moment, and return how many cores all nodes together have used."""
        end_s = time.monotonic() + _TRIAL_S
        _, cores = await self._send_until(lambda: time.monotonic() > end_s, rate_per_s)
        return cores

    async def beside(self, work: Work, rate_per_s: float) -> Mapping[str, float]:
        """Run the work, and return its figures, and those of the checks from its start until shortly after its end."""

        async def run() -> Mapping[str, float]:
            figures = await timed(work)
            await asyncio.sleep(_AFTER_S)
            return figures

        await self._settle()
        job = asyncio.create_task(run())
        try:
            (own, untouched), cores = await self._send_until(job.done, rate_per_s)
            of_job = await job
        finally:
            job.cancel()
            await asyncio.wait([job])
        both = LoadResult.merge([own, untouched])
        return {
            P99: percentile_ms(own.latencies_s, 99),
            **of_job,
            "p50, ms": percentile_ms(own.latencies_s, 50),
            "p99 of an untouched tenant, ms": percentile_ms(untouched.latencies_s, 99),
            "failed checks, %": 100 * (1 - both.completed / both.sent),
            "p99 of the load generator's delay, ms": percentile_ms(both.delays_s, 99),
            "CPU of the nodes, cores": cores,
        }

    async def _send_until(self, is_done: Callable[[], bool], rate_per_s: float) -> tuple[Sequence[LoadResult], float]:
        """Send checks to both tenants; return the result of each, and the cores that the nodes used meanwhile."""
        schedules = [
            Schedule(MAX_S, rate_per_s=rate, arrivals=self._arrivals, seed=next(self._seeds))
            for rate in (rate_per_s, rate_per_s * _UNTOUCHED_SHARE)
        ]
        before_s = cpu_s(self._running.server_pids)
        results = await all_results(
            _send(endpoint, takewhile(lambda _: not is_done(), checks), schedule)
            for (endpoint, checks), schedule in zip(self._streams, schedules, strict=True)
        )
        used_s = cpu_s(self._running.server_pids) - before_s
        # A load also ends when its checks do, and would then cover only a part of the job.
        if any(next(checks, None) is None for _, checks in self._streams):
            raise RequestFailed("NOT_SENT", "no new checks are left; raise --tuples or lower --rate")
        both = LoadResult.merge(results)
        return results, used_s / (both.ended_s - both.began_s)

    async def _settle(self) -> None:
        """Send checks so that the nodes catch up with the job's preparation, and wait until they are idle."""
        for endpoint, checks in self._streams:
            await _send(endpoint, islice(checks, _WARM_UP_CHECKS), Schedule(MAX_S, callers=4))
        nodes = self._running.server_pids
        used_s = 0.0
        for _ in range(round(_SETTLE_S / _IDLE_S)):
            now_s = cpu_s(nodes)
            if now_s - used_s <= _IDLE_S * _IDLE_SHARE:
                return
            used_s = now_s
            await asyncio.sleep(_IDLE_S)


async def _send(endpoint: BenchEndpoint, checks: Iterator[Check], schedule: Schedule) -> LoadResult:
    calls: Iterator[Call] = ((each, endpoint.request(each)) for each in checks)
    async with endpoint.connect(1) as connection:
        result = await generate_load(endpoint, connection, calls, schedule)
    if result.errors[WRONG] or not result.completed:
        failed = f"{result.sent - result.completed} of {result.sent} checks failed"
        raise RequestFailed(", ".join(result.errors) or "NOT_SENT", failed)
    return result

"""Measures the latency of checks beside each job of ``jobs.py``, and the rates of import and export, for ``--jobs``.

New checks go at a fixed rate to a large tenant, and at a fifth of that rate to a small one that no job touches.

The measured nodes and this process, which sends the checks, get a raised CPU priority. A job's own command or
additional node gets the lowest, as if it ran on another machine. PostgreSQL keeps its usual priority, because the same
backends serve both the checks and the job.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from itertools import islice, product, takewhile
from pathlib import Path
from statistics import median

from ringward.bench.load.load import WRONG, Call, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.operations import BenchEndpoint, Check, RequestFailed
from ringward.bench.options import BenchOptions, select_parts
from ringward.bench.priorities import preferred
from ringward.bench.results import BenchRun
from ringward.bench.runner import RunProgress
from ringward.bench.suites.jobs import JOBS, Jobs, Work
from ringward.bench.suites.large_database import TENANT, LargeDatabase, large_database
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem
from ringward.bench.tenant_index import require_complete, wait_until_loaded
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.large import LargeData
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import all_results
from ringward.local.postgres_server import server_folder
from ringward.local.processes import cpu_s

RATES = "rates"
"""The part that times an import and an export without checks."""

_RATE_PER_S = 500.0
_UNTOUCHED = DriveData(20_000)
_UNTOUCHED_SHARE = 0.2
_AFTER_S = 2.0  # for the nodes to catch up with a job
_WARM_UP_CHECKS = 300
# The nodes count as idle once they use at most ``_IDLE_SHARE`` of a core during ``_IDLE_S``.
_IDLE_S = 0.3
_IDLE_SHARE = 0.1
_SETTLE_S = 20.0  # the longest wait for that


class JobsRunner:
    """Measures the selected jobs on the systems in turns.

    The constructor raises ValueError for options that it cannot run.

    Attributes:
        listed: The names of the selected parts, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        patterns = options.workloads or ("*",)
        self.listed = select_parts((*JOBS, RATES), patterns, suite="--jobs")
        if len(options.tuples) > 1:
            raise ValueError(f"--jobs takes one size, got {len(options.tuples)}: give --tuples once")
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or not system.has_postgres or system.database_delay_ms:
                raise ValueError(f"--jobs measures Ringward over a local PostgreSQL, got {system.name}")
            # The job delete-watched needs Watch. The user's options come last, so that they override this one.
            self._systems.append(replace(system, options=("--service-watch-enabled", *system.options)))

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Run the jobs, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """

        def record(system: RingwardSystem, figures: Mapping[str, float]) -> None:
            nodes = f" nodes={system.cluster_size}" if system.cluster_size else ""
            for figure, value in figures.items():
                name = f"{system.name}{nodes}: {figure}"
                results.measures[name] = value
                progress.print(f"{name} {value:.2f}")

        jobs = [part for part in self.listed if part != RATES]
        progress.set_total(len(jobs) * len(self._systems))
        try:
            async with AsyncExitStack() as stack:
                started = {}
                pids = [os.getpid()]
                for system in self._systems if jobs else ():
                    # Jobs change the data, so each system gets a database of its own.
                    progress.describe(f"filling the database of {system.name}")
                    database = await stack.enter_async_context(self._database())
                    running = await stack.enter_async_context(system.start_on(database.server, folder))
                    callers = await _Callers.start(running, database)
                    started[system] = callers, Jobs(system, running, database, folder)
                    pids += running.server_pids
                if jobs:
                    results.conditions["priority"] = stack.enter_context(preferred(pids))
                for job, (system, (callers, on_system)) in product(jobs, started.items()):
                    progress.describe(f"{job} on {system.name}")
                    async with JOBS[job](on_system) as work:
                        figures = await callers.beside(work, self._options.rate or _RATE_PER_S)
                    record(system, {f"{job}: {name}": value for name, value in figures.items()})
                    progress.advance()
            # By now the nodes of the jobs have stopped, and all priorities are back to normal.
            if RATES in self.listed:
                progress.describe("import and export without checks")
                for system, figures in (await self._rates(folder)).items():
                    record(system, figures)
        except FAILURES as error:
            problems.append(str(error))
        results.complete = True

    @asynccontextmanager
    async def _database(self) -> AsyncIterator[LargeDatabase]:
        with server_folder() as parent:
            async with large_database(parent, LargeData(self._options.tuples[0])) as database:
                yield database

    async def _rates(self, folder: Path) -> Mapping[RingwardSystem, Mapping[str, float]]:
        """Return the rates of import and export without checks, for each system that is a single node.

        The nodes take turns to import into a new tenant, and to export it.
        """
        async with AsyncExitStack() as stack:
            database = await stack.enter_async_context(self._database())
            jobs = {}
            for system in (each for each in self._systems if not each.cluster_size):
                running = await stack.enter_async_context(system.start_on(database.server, folder))
                jobs[system] = Jobs(system, running, database, folder)
            rates: dict[tuple[RingwardSystem, str], list[float]] = {}
            for turn in range(self._options.runs):
                # Reverse the order in every other turn, so that no system always goes first.
                for system, on_system in list(jobs.items())[:: -1 if turn % 2 else 1]:
                    tenant = await on_system.new_tenant()
                    for name, job in (("import", on_system.importing), ("export", on_system.exporting)):
                        async with job(tenant) as work:
                            began_s = time.monotonic()
                            await work()
                            rate = on_system.imported_rows / (time.monotonic() - began_s)
                        rates.setdefault((system, name), []).append(rate)
        figures: dict[RingwardSystem, dict[str, float]] = {system: {} for system in jobs}
        for (system, name), own in rates.items():
            figures[system][f"{name} alone: rows a second"] = median(own)
            for baseline in (each for each in jobs if each.baseline and not system.baseline):
                # The ratio of the times is the inverse of the ratio of the rates.
                ratios = [other / rate for rate, other in zip(own, rates[baseline, name], strict=True)]
                figures[system][f"{name} alone: time, relative to the baseline"] = median(ratios)
        return figures


class _Callers:
    """Sends new checks to the large tenant and to the untouched one.

    Args:
        streams: The endpoint and the checks of each of these two tenants, in this order.
    """

    def __init__(self, running: RunningSystem, streams: Sequence[tuple[BenchEndpoint, Iterator[Check]]]) -> None:
        self._running = running
        self._streams = streams

    @classmethod
    async def start(cls, running: RunningSystem, database: LargeDatabase) -> _Callers:
        """Create the untouched tenant, and have the nodes load both."""
        checks = (Check(each, _UNTOUCHED.is_allowed(each)) for each in _UNTOUCHED.questions())
        large = PermifyEndpoint(running.addresses, TENANT), database.data.checks()
        callers = cls(running, [large, (await running.load(_UNTOUCHED), checks)])
        await callers._settle()
        await wait_until_loaded(running)
        await require_complete(running)
        return callers

    async def beside(self, work: Work, rate_per_s: float) -> Mapping[str, float]:
        """Run the work, and return the figures of the checks from its start until shortly after its end."""

        async def run() -> float:
            began_s = time.monotonic()
            await work()
            took_s = time.monotonic() - began_s
            await asyncio.sleep(_AFTER_S)
            return took_s

        await self._settle()
        job = asyncio.create_task(run())
        try:
            rates = (rate_per_s, rate_per_s * _UNTOUCHED_SHARE)
            own, untouched = await all_results(
                _send(endpoint, takewhile(lambda _: not job.done(), checks), Schedule(MAX_S, rate_per_s=rate))
                for (endpoint, checks), rate in zip(self._streams, rates, strict=True)
            )
            took_s = await job
        finally:
            job.cancel()
            await asyncio.wait([job])
        both = LoadResult.merge([own, untouched])
        return {
            "duration, s": took_s,
            "p50, ms": percentile_ms(own.latencies_s, 50),
            "p99, ms": percentile_ms(own.latencies_s, 99),
            "p99 of an untouched tenant, ms": percentile_ms(untouched.latencies_s, 99),
            "failed checks, %": 100 * (1 - both.completed / both.sent),
            "p99 of the load generator's delay, ms": percentile_ms(both.delays_s, 99),
        }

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

"""Measures the latency of checks beside each job of ``jobs.py``, and the rates of jobs without checks, for ``--jobs``.

Each run goes through all jobs, and begins with new nodes and a large tenant of the same size.

The measured nodes and this process, which sends the checks, get a raised CPU priority. A job's own command or
additional node gets the lowest, as if it ran on another machine. PostgreSQL keeps its usual priority, because the same
backends serve both the checks and the job.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from statistics import median

from ringward.bench.options import BenchOptions, select_parts
from ringward.bench.priorities import preferred
from ringward.bench.results import BenchRun
from ringward.bench.runner import RunProgress
from ringward.bench.suites.job_callers import P99, JobCallers, rate_for_half_a_core
from ringward.bench.suites.jobs import JOBS, Jobs
from ringward.bench.suites.large_database import LargeDatabase, large_database
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.workloads.large import LargeData
from ringward.tools.local.postgres_server import server_folder

RATES = "rates"
"""The part that times an import, an export and a load without checks."""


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
        self._data = LargeData(options.tuples[0])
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
        samples = JobSamples(results.measures)
        try:
            if jobs := [part for part in self.listed if part != RATES]:
                await self._beside(jobs, samples=samples, results=results, progress=progress, folder=folder)
            # By now the nodes of the jobs have stopped, and all priorities are back to normal.
            if RATES in self.listed:
                await self._rates(samples, progress=progress, folder=folder)
        except FAILURES as error:
            problems.append(str(error))
        for line in samples.summary():
            progress.print(line)
        results.complete = True

    async def _beside(
        self, jobs: Sequence[str], *, samples: JobSamples, results: BenchRun, progress: RunProgress, folder: Path
    ) -> None:
        """Measure the checks beside each job, on each system, once in each run."""
        options = self._options
        progress.set_total(options.runs * len(jobs) * len(self._systems))
        async with AsyncExitStack() as stack:
            nodes = {}
            jobs_on = {}
            for system in self._systems:
                # Jobs change the data, so each system gets a database of its own.
                progress.describe(f"filling the database of {system.name}")
                database = await stack.enter_async_context(self._database(system))
                nodes[system] = await stack.enter_async_context(system.start_on(database.server, folder))
                jobs_on[system] = Jobs(system, nodes[system], database, folder)
            rate_per_s = 0.0
            for run in range(1, options.runs + 1):
                callers = {}
                pids = [os.getpid()]
                for system, running in nodes.items():
                    progress.describe(f"loading the tenants of {system.name}")
                    if run > 1:
                        await jobs_on[system].reset()
                    callers[system] = await JobCallers.start(running, self._data, arrivals=options.arrivals)
                    pids += running.server_pids
                with preferred(pids) as priority:
                    results.conditions["priority"] = priority
                    # All systems and runs get the same rate, or their latencies could not be compared.
                    if run == 1:
                        rate_per_s = options.rate or await rate_for_half_a_core(callers[self._systems[0]].cores_at)
                        results.conditions["checks"] = self._checks_text(rate_per_s)
                        progress.print(f"checks: {results.conditions['checks']}")
                    for job in jobs:
                        measured = {}
                        for system in self._systems:
                            progress.describe(f"{job} on {system.name}")
                            async with JOBS[job](jobs_on[system]) as work:
                                measured[system] = await callers[system].beside(work, rate_per_s)
                            progress.print(_run_text(run, title=_title(system, job), figures=measured[system]))
                            progress.advance()
                        samples.add_turn(job, measured)

    async def _rates(self, samples: JobSamples, *, progress: RunProgress, folder: Path) -> None:
        """Measure the rates of import, export and load without checks, in turns on each single node."""
        progress.describe("import, export and load without checks")
        async with AsyncExitStack() as stack:
            jobs_on = {}
            for system in (each for each in self._systems if not each.cluster_size):
                database = await stack.enter_async_context(self._database(system))
                running = await stack.enter_async_context(system.start_on(database.server, folder))
                jobs_on[system] = Jobs(system, running, database, folder)
            baseline = next((each for each in jobs_on if each.baseline), None)
            for run in range(1, self._options.runs + 1):
                # Reverse the order in every other run, so that no system always goes first.
                order = list(jobs_on)[:: 1 if run % 2 else -1]
                rates = {system: await jobs_on[system].rates_alone() for system in order}
                for system in jobs_on:
                    for job, rate in rates[system].items():
                        figures = {"rows a second": rate}
                        if baseline and not system.baseline:
                            # The ratio of the times is the inverse of the ratio of the rates.
                            figures["time, relative to the baseline"] = rates[baseline][job] / rate
                        title = _title(system, f"{job} alone")
                        samples.add(title, figures)
                        progress.print(_run_text(run, title=title, figures=figures))

    def _checks_text(self, rate_per_s: float) -> str:
        text = f"{rate_per_s:g} a second, and a fifth as many to an untouched tenant, {self._options.arrivals}"
        return text if self._options.rate else f"{text}; chosen to take half of a core of {self._systems[0].name}"

    @asynccontextmanager
    async def _database(self, system: RingwardSystem) -> AsyncIterator[LargeDatabase]:
        with server_folder() as parent:
            async with large_database(parent, self._data, baseline=system.baseline) as database:
                yield database


class JobSamples:
    """Collects the figures of all runs.

    Args:
        measures: Gets the median of each figure under its name, and its extremes as ``NAME (lowest)`` and
            ``NAME (highest)``. It is always up to date, so that an interrupted benchmark has a report.
    """

    def __init__(self, measures: dict[str, float]) -> None:
        self._measures = measures
        self._values: dict[str, list[float]] = {}

    def add(self, title: str, figures: Mapping[str, float]) -> None:
        """Add the figures of one run of a job."""
        for figure, value in figures.items():
            name = f"{title}: {figure}"
            values = self._values.setdefault(name, [])
            values.append(value)
            self._measures[name] = median(values)
            self._measures[f"{name} (lowest)"] = min(values)
            self._measures[f"{name} (highest)"] = max(values)

    def add_turn(self, job: str, measured: Mapping[RingwardSystem, Mapping[str, float]]) -> None:
        """Add the figures of each system beside one run of a job, with its p99 relative to that of its baseline."""
        baselines = {replace(system, baseline=None): each for system, each in measured.items() if system.baseline}
        for system, figures in measured.items():
            self.add(_title(system, job), figures)
            if baseline := baselines.get(system):
                self.add(_title(system, job), {"p99, relative to the baseline": figures[P99] / baseline[P99]})

    def summary(self) -> Iterator[str]:
        """Yield a line for each figure, with its median and its range."""
        for name, values in self._values.items():
            spread = f" ({min(values):.2f} to {max(values):.2f})" if len(values) > 1 else ""
            yield f"{name} {median(values):.2f}{spread}"


def _title(system: RingwardSystem, job: str) -> str:
    nodes = f" nodes={system.cluster_size}" if system.cluster_size else ""
    return f"{system.name}{nodes}: {job}"


def _run_text(run: int, *, title: str, figures: Mapping[str, float]) -> str:
    """Format the p99 and the job's rate in one run."""
    shown = [f"{name} {value:.1f}" for name, value in figures.items() if name == P99 or name.endswith(" a second")]
    return f"run {run}: {title}: {'; '.join(shown)}"

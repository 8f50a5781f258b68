"""Runs a benchmark: starts the systems, loads the data, and measures each workload on all systems in turns.

Taking turns spreads a busy moment of the machine over all systems. Workloads that are compared with each other form a
series, and take turns too. Results are added as soon as they are measured, so that an interrupted run has a report.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from itertools import groupby, product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

from ringward.bench.cpu_limit import CpuLimitUnavailable, limited_cpu
from ringward.bench.generator import GeneratorFailed, LoadGenerator
from ringward.bench.load.h2load import H2load, H2loadFailed, h2load_version
from ringward.bench.load.latency import encode_latencies
from ringward.bench.load.load import WRONG, CallResult, LoadResult, Schedule, percentile_ms
from ringward.bench.machine import CpuMeter, idle_s
from ringward.bench.node_metrics import MetricsUnavailable, read_ring_counts
from ringward.bench.operations import BenchEndpoint, RequestFailed
from ringward.bench.options import CURVE_RATES, BenchOptions
from ringward.bench.rate_search import highest_rate
from ringward.bench.report.figures import is_overloaded, row_text
from ringward.bench.report.overload import CAPACITY_S, overload_sample, overload_schedule
from ringward.bench.report.scale_out import add_carried
from ringward.bench.results import BenchRun, ResultRow, Sample, SystemRecord
from ringward.bench.systems.shared_server import shared_server
from ringward.bench.systems.system import BenchSystem, RunningSystem, system_label
from ringward.bench.tenant_index import (
    IndexNotLoaded,
    limited_index,
    measure_loading,
    wait_until_loaded,
    warm_up_tenants,
)
from ringward.bench.workloads.answers import compare_answers, styled_endpoint
from ringward.bench.workloads.workload import Workload
from ringward.bench.write_loads import ImportLoad, NeighbourLoad, count_round_trips
from ringward.cluster.task_group import all_results
from ringward.tools.local.postgres_server import PostgresMissing
from ringward.tools.local.programs import NotStarted

_MAX_DIFFERENCES = 5  # shown for each workload
_CALLERS_BESIDE = 4  # for the unmeasured operations of ``Workload.beside``
type _Endpoints = Mapping[BenchSystem, BenchEndpoint]
# A track is one workload on one system, and gives one row. The number is the position of the workload in its series.
type _Track = tuple[BenchSystem, int]
type _Tracks = Mapping[_Track, Workload]
type _Generator = LoadGenerator | H2load | NeighbourLoad
_FAILURES = (RequestFailed, GeneratorFailed, H2loadFailed, MetricsUnavailable, IndexNotLoaded, CpuLimitUnavailable)


class RunProgress(Protocol):
    """Shows the progress of a run."""

    def set_total(self, rows: int) -> None:
        """Set the number of rows that will be measured."""

    def advance(self) -> None:
        """Count a row that was measured or skipped."""

    def describe(self, text: str) -> None:
        """Show what is running now."""

    def print(self, text: str) -> None:
        """Print a result."""


class Runner:
    """Measures workloads on systems.

    Args:
        results: Receives the results as they are measured.
        problems: Receives a line for everything that could not be measured.
        folder: An empty folder for files.
    """

    def __init__(
        self, options: BenchOptions, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path
    ) -> None:
        self._results = results
        self._problems = problems
        self._options = options
        self._progress = progress
        self._folder = folder
        self._running: dict[BenchSystem, RunningSystem] = {}
        self._generators: dict[_Track, LoadGenerator] = {}  # kept, so that later series reuse their processes
        self._overhead: Mapping[str, int] = {}  # processes whose CPU time counts for no system
        self._stack = AsyncExitStack()  # systems and load generators

    async def run(self, workloads: Sequence[Workload], systems: Sequence[BenchSystem]) -> None:
        """Measure the workloads on the systems, and add failures to the problems."""
        try:
            async with shared_server(self._options, self._folder) as postgres, self._stack as stack:
                self._overhead = postgres.overhead
                for system in systems:
                    self._show_status(f"starting {system_label(system)}")
                    started = system.start(self._new_folder(system_label(system)), postgres.start)
                    self._add_system(system, await stack.enter_async_context(started))
                self._results.conditions.update(postgres.conditions())
                rows = sum(len(self._systems_for(each)) for each in workloads if not each.measures_loading)
                rates = len(CURVE_RATES) if self._options.curve else 1
                self._progress.set_total(self._options.runs * rows * rates)
                for _, group in groupby(workloads, key=lambda workload: workload.dataset):
                    await self._measure_group(list(group))
                self._results.complete = True
        except (NotStarted, PostgresMissing) as error:
            self._problems.append(str(error))

    def _add_system(self, system: BenchSystem, running: RunningSystem) -> None:
        """Record a running system; of a cluster that runs in several sizes, the results describe only the first."""
        self._running[system] = running
        if all(record.name != system.name for record in self._results.systems):
            self._results.systems.append(SystemRecord(system.name, running.version, running.note))
        self._results.measures.update({f"{system.name}: {name}": value for name, value in running.measures.items()})

    def _systems_for(self, *workloads: Workload) -> Sequence[BenchSystem]:
        """Return the systems that can run at least one of the workloads."""
        return [
            system
            for system, running in self._running.items()
            if any(each.needs <= running.features and each.nodes in (None, _nodes(system)) for each in workloads)
        ]

    async def _measure_group(self, workloads: Sequence[Workload]) -> None:
        """Load the dataset that the workloads share, and measure them."""
        self._show_status(f"loading the data for {workloads[0]}")
        async with asyncio.TaskGroup() as group:
            loads = {each: group.create_task(self._load(each, workloads[0])) for each in self._systems_for(*workloads)}
        # Consecutive alternating workloads of the same name form a series. Any other workload is a series of one.
        for _, (workload, *others) in groupby(workloads, lambda each: each.name if each.alternates else id(each)):
            endpoints = {
                system: endpoint
                for system in self._systems_for(workload)
                if (endpoint := loads[system].result()) is not None
            }
            try:
                if workload.measures_loading:
                    await self._measure_loading(workload, endpoints)
                elif workload.is_import:
                    await self._measure_imports(workload, list(endpoints))
                elif endpoints:
                    await self._compare_and_measure((workload, *others), endpoints)
            except _FAILURES as error:
                self._problems.append(f"{workload}: {error}")

    async def _load(self, system: BenchSystem, workload: Workload) -> BenchEndpoint | None:
        running = self._running[system]
        try:
            endpoint = await running.load(workload.dataset)
            if not workload.measures_loading:
                await warm_up_tenants(running, endpoint, workload)
        except (*_FAILURES, ValueError) as error:
            self._problems.append(f"{system_label(system)} could not be loaded for {workload.name}: {error}")
            return None
        return endpoint

    async def _measure_loading(self, workload: Workload, endpoints: _Endpoints) -> None:
        for system, endpoint in endpoints.items():
            self._show_status(f"{workload} on {system_label(system)}")
            for figure, value in (await measure_loading(self._running[system], endpoint, workload)).items():
                name = f"{system_label(system)}: {workload}: {figure}"
                self._results.measures[name] = value
                self._progress.print(f"{name} {value:.1f}")

    async def _measure_imports(self, workload: Workload, systems: Sequence[BenchSystem]) -> None:
        """Take all samples of an import, rotating the order of the systems with each turn."""
        files = self._new_folder(str(workload))
        rows = {system: self._row(workload, system) for system in systems}
        for turn in range(self._options.runs):
            for system in _rotated(rows, turn):
                where = f"{workload} on {system_label(system)}"
                self._show_status(f"{where}, {turn + 1} of {self._options.runs}")
                try:
                    self._add_sample(rows[system], await self._import_sample(system, workload, files))
                except (*_FAILURES, NotStarted) as error:
                    self._problems.append(f"{where}: {error}")
                    del rows[system]

    async def _import_sample(self, system: BenchSystem, workload: Workload, files: Path) -> Sample:
        """Start the system over a new server, import, and verify the number of rows.

        On a shared server, an import would inherit the dirty pages and the recycled WAL files of the previous one.
        """
        async with AsyncExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory(dir=self._folder)))
            postgres = await stack.enter_async_context(shared_server(self._options, folder))
            running = await stack.enter_async_context(system.start(folder, postgres.start))
            load = await ImportLoad.prepare(workload, running=running, folder=files)
            sample, _ = await self._send_load(running, load, postgres.overhead)
            await load.verify()
        return replace(sample, figures={**sample.figures, **load.figures})

    async def _compare_and_measure(self, series: Sequence[Workload], endpoints: _Endpoints) -> None:
        """Apply the limits that a series sets for the nodes, and measure the workloads on which all systems agree."""
        workload = series[0]
        async with AsyncExitStack() as stack:
            if workload.index_share is not None:
                for system, endpoint in endpoints.items():
                    await stack.enter_async_context(limited_index(self._running[system], endpoint, workload))
            # This limit is not lifted afterwards, so such workloads come last.
            if workload.cached_answers is not None:
                for system, endpoint in endpoints.items():
                    restart = self._running[system].restart
                    assert restart is not None
                    await restart(None, workload.cached_answers)
                    await warm_up_tenants(self._running[system], endpoint, workload)
            agreed = [each for each in series if await self._answers_agree(each, endpoints)]
            await self._measure(agreed, endpoints)

    async def _answers_agree(self, workload: Workload, endpoints: _Endpoints) -> bool:
        self._show_status(f"{workload}: comparing answers")
        styled = {system: styled_endpoint(endpoint, workload) for system, endpoint in endpoints.items()}
        differences = await compare_answers(styled, workload)
        self._problems += [f"{workload}: {difference}" for difference in differences[:_MAX_DIFFERENCES]]
        return not differences

    async def _measure(self, series: Sequence[Workload], endpoints: _Endpoints) -> None:
        """Take all samples of a series."""
        tracks = {
            (system, place): workload
            for system in endpoints
            for place, workload in enumerate(series)
            if system in self._systems_for(workload)
        }
        generators = {track: await self._generator(track, each, endpoints[track[0]]) for track, each in tracks.items()}
        if self._options.curve:
            await self._measure_curve(tracks, generators, endpoints)
        else:
            await self._take_turns(tracks, generators, endpoints)

    async def _measure_curve(
        self, tracks: _Tracks, generators: dict[_Track, _Generator], endpoints: _Endpoints
    ) -> None:
        """Measure at rising rates, each system up to the first rate that overloads it.

        All rates share the generators, since a new one would ask the same new checks again.
        """
        for rate_per_s in CURVE_RATES:
            at_rate = {track: replace(workload, rate_per_s=rate_per_s) for track, workload in tracks.items()}
            rows = await self._take_turns(at_rate, generators, endpoints)
            generators = {track: each for track, each in generators.items() if not is_overloaded(rows[track])}

    async def _take_turns(
        self, tracks: _Tracks, generators: dict[_Track, _Generator], endpoints: _Endpoints
    ) -> Mapping[_Track, ResultRow]:
        """Sample each track, rotating the order with each turn; remove a track that fails from ``generators``."""
        rows = {track: self._row(workload, track[0]) for track, workload in tracks.items()}
        places = sorted({place for _, place in tracks})
        for turn in range(self._options.runs):
            order = product(_rotated(endpoints, turn), _rotated(places, turn))
            for track in order:
                if track not in tracks:  # the system cannot run this workload
                    continue
                if track not in generators:  # it has failed in an earlier turn, or is overloaded
                    self._progress.advance()
                    continue
                system = track[0]
                workload = tracks[track]
                where = f"{workload} on {system_label(system)}"
                self._show_status(f"{where}, {turn + 1} of {self._options.runs}")
                try:
                    async with _load_beside(workload, endpoints[system]):
                        sample = await self._sample(system, generators[track], workload=workload, turn=turn)
                except _FAILURES as error:
                    self._problems.append(f"{where}: {error}")
                    del generators[track]
                    # Its processes may be in the middle of a measurement, so they cannot be reused.
                    if failed := self._generators.pop(track, None):
                        failed.kill()
                else:
                    self._add_sample(rows[track], sample)
            add_carried(list(rows.values()), turn)
        return rows

    async def _generator(self, track: _Track, workload: Workload, endpoint: BenchEndpoint) -> _Generator:
        system, _ = track
        endpoint = styled_endpoint(endpoint, workload)
        folder_name = f"{workload} {system_label(system)}"
        if workload.uses_h2load:
            return H2load(endpoint, next(workload.source.warm_up()), self._new_folder(folder_name))
        running = self._running[system]
        if track in self._generators:
            self._generators[track].assign(workload.source, endpoint)
        else:
            started = LoadGenerator.start(workload.source, endpoint, self._options.generators)
            self._generators[track] = await self._stack.enter_async_context(started)
        if workload.neighbour:
            # An empty load waits for the processes, whose start would otherwise slow down the first quiet sample.
            await self._generators[track].warm_up(Schedule(0.0, callers=1), 0.0)
            await self._generators[track].measure()
            return NeighbourLoad(workload, running=running, endpoint=endpoint, flood=self._generators[track])
        return self._generators[track]

    async def _sample(self, system: BenchSystem, generator: _Generator, *, workload: Workload, turn: int) -> Sample:
        """Warm up, and take one sample.

        For an overload, the first load only measures the capacity, and a second one gives the sample.
        """
        options = self._options
        schedule = schedule_of(workload, options, turn, nodes=_nodes(system))
        # An overload is relative to the capacity. Measure that anew for each sample: the speed of a machine drifts.
        if workload.offered:
            schedule = replace(schedule, duration_s=min(options.duration, CAPACITY_S))
        counts = {}
        # Unlike a time, a count needs only one turn. A local database has no proxy.
        if workload.counts_round_trips and not turn and self._overhead and self._running[system].database:
            assert isinstance(generator, LoadGenerator)
            counts["write_round_trips"] = await count_round_trips(generator, self._overhead["proxy"])
        await generator.warm_up(schedule, options.warm_up)
        sample, _ = await self._send_load(self._running[system], generator, self._overhead)
        sample = replace(sample, figures={**sample.figures, **counts})
        if options.p99 and workload.has_rate_search and sample.completed:
            assert isinstance(generator, LoadGenerator)
            trial = Schedule(options.duration, arrivals=options.arrivals, seed=turn, min_requests=options.min_requests)
            ceiling_per_s = sample.completed / sample.elapsed_s
            rate_per_s = await highest_rate(generator, trial, ceiling_per_s=ceiling_per_s, p99_ms=options.p99)
            return replace(sample, figures={**sample.figures, "within_p99_per_s": rate_per_s})
        if not workload.offered:
            return sample
        # A capacity that is too low would flatter the system.
        if sample.errors or not sample.completed:
            raise RequestFailed(", ".join(sample.errors), "checks failed while the capacity was measured")
        capacity_per_s = sample.completed / sample.elapsed_s
        schedule = Schedule(options.duration, arrivals=options.arrivals, seed=turn)
        schedule = overload_schedule(schedule, offered=workload.offered, capacity_per_s=capacity_per_s)
        await generator.warm_up(schedule, 0.0)
        sample, calls = await self._send_load(self._running[system], generator, self._overhead)
        return overload_sample(sample, calls, schedule=schedule, capacity_per_s=capacity_per_s)

    async def _send_load(
        self, running: RunningSystem, generator: _Generator | ImportLoad, overhead_pids: Mapping[str, int]
    ) -> tuple[Sample, Sequence[CallResult]]:
        """Measure the load that the generator has prepared, with the CPU limit applied only during the load."""
        servers = running.server_pids
        # A system that was not started here has no processes to limit.
        cpu_limit = self._options.cpu_limit if servers else 0.0
        # The CPU time for loading a tenant must not count for the requests.
        await wait_until_loaded(running)
        before = await running.check_counts()
        ring_before = await read_ring_counts(running.metrics) if cpu_limit else {}
        with limited_cpu(servers, cpu_limit):
            meter = CpuMeter(running.processes)
            overhead = CpuMeter(overhead_pids)
            idle_before_s = idle_s()
            began_s = time.monotonic()
            result = await generator.measure()
            processes = meter.read()
            took_s = time.monotonic() - began_s
            cores = {"idle_cores": (idle_s() - idle_before_s) / took_s}
            cores |= {f"{use.name}_cores": use.cpu_s / took_s for use in overhead.read()}
        ring = await read_ring_counts(running.metrics) if cpu_limit else {}
        after = await running.check_counts()
        sample = replace(
            sample_of(result),
            processes=processes,
            checks=after.since(before) if before and after else None,
            cpu_limit=cpu_limit,
            figures=cores if cpu_limit or self._options.delays_all_systems else {},
            ring={name: count - ring_before[name] for name, count in ring.items()},
        )
        return sample, result.calls

    def _row(self, workload: Workload, system: BenchSystem) -> ResultRow:
        schedule = schedule_of(workload, self._options, nodes=_nodes(system))
        return ResultRow(
            workload=workload.name,
            system=system.name,
            parameters={**workload.parameters, **system.parameters},
            loop="closed" if schedule.rate_per_s is None and not workload.offered else "open",
            rate_per_s=schedule.rate_per_s,
            callers=schedule.callers,
            items=workload.items,
            generator=h2load_version() if workload.uses_h2load else "ringward bench",
        )

    def _add_sample(self, row: ResultRow, sample: Sample) -> None:
        if not row.samples:
            self._results.rows.append(row)
        row.samples.append(sample)
        if wrong := sample.errors.get(WRONG):
            self._problems.append(f"{row.workload} on {row.system}: {wrong} of the verified answers were wrong")
        self._progress.advance()
        if len(row.samples) == self._options.runs:
            self._progress.print(row_text(row))

    def _show_status(self, text: str) -> None:
        self._progress.describe(text)

    def _new_folder(self, name: str) -> Path:
        folder = self._folder / name.replace(" ", "-")
        folder.mkdir()
        return folder


def sample_of(result: LoadResult) -> Sample:
    """Return a sample with what the load generator knows, and nothing about the servers."""
    return Sample(
        sent=result.sent,
        completed=result.completed,
        errors=dict(result.errors),
        dropped=result.dropped,
        elapsed_s=result.ended_s - result.began_s,
        latency=encode_latencies(result.latencies_s),
        lateness_p99_ms=percentile_ms(result.delays_s, 99) if result.delays_s else 0.0,
        processes=(),
    )


def schedule_of(workload: Workload, options: BenchOptions, turn: int = 0, *, nodes: int = 1) -> Schedule:
    """Return the schedule of a workload in one turn; each turn has other arrival times."""
    rate_per_s = None if workload.uses_h2load else options.rate or workload.rate_per_s
    if rate_per_s is not None:
        return Schedule(options.duration, rate_per_s=rate_per_s, arrivals=options.arrivals, seed=turn)
    requests = None if workload.uses_h2load else workload.requests
    # The samples share nine tenths of the supply, and the rest is left for their warm-ups.
    max_requests = None if workload.supply is None else max(1, int(workload.supply * 0.9) // options.runs)
    callers = options.callers or workload.callers_per_node * nodes or workload.callers
    return Schedule(
        options.duration,
        callers=callers,
        requests=requests,
        max_requests=max_requests,
        pins_callers=bool(options.cpu_limit),
        min_requests=options.min_requests,
    )


@asynccontextmanager
async def _load_beside(workload: Workload, endpoint: BenchEndpoint) -> AsyncIterator[None]:
    """Send the workload's ``beside`` operations while the context lasts; raise RequestFailed if one fails."""
    if workload.beside is None:
        yield
        return
    requests = map(endpoint.request, workload.beside.operations(0, 1))
    is_over = False

    async def keep_sending() -> None:
        while not is_over:
            await connection.call(next(requests))

    async with endpoint.connect(1) as connection:
        callers = [asyncio.create_task(keep_sending()) for _ in range(_CALLERS_BESIDE)]
        try:
            yield
        finally:
            is_over = True
            await all_results(callers)


def _rotated[T](items: Iterable[T], places: int) -> Sequence[T]:
    rotated = deque(items)
    rotated.rotate(-places)
    return rotated


def _nodes(system: BenchSystem) -> int:
    return int(system.parameters.get("nodes", 1))

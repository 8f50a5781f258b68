"""Measures one large tenant for ``--large``: its memory, its load, and checks beside large changes."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import islice, takewhile
from pathlib import Path
from statistics import median

from ringward.bench.large_database import TENANT, LargeDatabase, large_database
from ringward.bench.load import WRONG, Call, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.node_metrics import MetricsUnavailable, read_metric
from ringward.bench.operations import Operation, RequestFailed
from ringward.bench.options import BenchOptions
from ringward.bench.postgres_server import PostgresMissing, server_folder
from ringward.bench.processes import CpuMeter, peak_bytes, reset_peak, resident_bytes
from ringward.bench.results import BenchRun
from ringward.bench.runner import RunProgress
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import NotStarted, RunningSystem, run_program
from ringward.bench.tenant_index import IndexNotLoaded, require_complete, wait_until_loaded
from ringward.bench.workloads.large import LargeData
from ringward.bench.write_loads import LONGEST_S, write_csv

_PARTS = ("load", "check", "lookup", "delete", "merge", "import")  # in order: the last three change the data
_MEDIUM_SIZE = 5_000_000  # the largest for the baseline, deletes and imports
_IMPORTED = 1_000_000
_RATE_PER_S = 500.0
_CLOSED_LOOP = Schedule(LONGEST_S, callers=16)
_LOAD_TIME = "time to load, s"
FAILURES = (RequestFailed, MetricsUnavailable, IndexNotLoaded, NotStarted, PostgresMissing, OSError)


class LargeTenantRunner:
    """Measures the selected parts of each size. The smallest size is only the reference for checks and lookups.

    Raises ValueError for options that select nothing, or another system than one node over PostgreSQL.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        self._smallest, *sizes = sorted(set(options.tuples))
        if not sizes:
            raise ValueError(f"--large compares sizes, got only {self._smallest}: give --tuples at least twice")
        self.parts = _choose_parts(sizes, options.workloads or ("*",))
        self.listed = [f"{part} tuples={size}" for size, parts in self.parts.items() for part in parts]
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or system.name.removesuffix("-baseline") != "ringward-postgres":
                raise ValueError(f"--large measures ringward-postgres and its baseline, got {system.name}")
            self._systems.append(system)

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Add measures to the results, and failures to the problems. folder: empty, for files."""
        progress.set_total(len(self.parts))
        for size in self.parts:
            progress.describe(f"filling and measuring {size} tuples")
            try:
                async with aclosing(self._measure(size, folder)) as measured:
                    async for system, figures in measured:
                        for figure, value in figures.items():
                            results.measures[name := f"{system.name}: tuples={size}: {figure}"] = value
                            progress.print(f"{name} {value:.2f}")
            except FAILURES as error:
                problems.append(f"tuples={size}: {error}")
            progress.advance()
        results.complete = True

    async def _measure(
        self, size: int, folder: Path
    ) -> AsyncGenerator[tuple[RingwardSystem, Mapping[str, float]], None]:
        options, parts, (system, *others) = self._options, self.parts[size], self._systems
        async with AsyncExitStack() as stack:
            parent = options.keep or stack.enter_context(server_folder())
            database = await stack.enter_async_context(large_database(parent, LargeData(size)))
            baseline: Mapping[str, float] = {}
            for other in others if "load" in parts and size <= _MEDIUM_SIZE else ():
                async with _MeasuredNode.start(other, database, folder) as node:
                    yield other, (baseline := await node.load())
            node = await stack.enter_async_context(_MeasuredNode.start(system, database, folder))
            yield system, (loaded := await node.load())
            if baseline:
                yield system, {"time to load, relative to the baseline": loaded[_LOAD_TIME] / baseline[_LOAD_TIME]}
            if kinds := [part for part in parts if part in ("check", "lookup")]:
                async with (
                    large_database(parent, LargeData(self._smallest)) as small,
                    _MeasuredNode.start(system, small, folder) as reference,
                ):
                    await reference.load()
                    for kind in kinds:
                        yield system, await node.compare(reference, kind=kind, runs=options.runs)
            if "delete" in parts:
                yield system, await node.after_delete(options.runs)
            if "merge" in parts:
                yield system, await node.merge()
            if "import" in parts:
                yield system, await node.beside_import(folder / "import.csv", options.rate or _RATE_PER_S)


def _choose_parts(sizes: Sequence[int], patterns: Sequence[str]) -> Mapping[int, Sequence[str]]:
    def fits(size: int, part: str, pattern: str) -> bool:
        exists = size <= _MEDIUM_SIZE or part not in ("delete", "import")
        return exists and (fnmatchcase(part, pattern) or fnmatchcase(f"{part} tuples={size}", pattern))

    for pattern in patterns:
        if not any(fits(size, part, pattern) for size in sizes for part in _PARTS):
            raise ValueError(f"no workload fits {pattern!r}; ringward bench --large --list shows them")
    chosen = {size: [part for part in _PARTS if any(fits(size, part, each) for each in patterns)] for size in sizes}
    return {size: parts for size, parts in chosen.items() if parts}


class _MeasuredNode:
    """A node over a filled database. Each measurement returns its figures by name; ``load`` comes first."""

    def __init__(self, running: RunningSystem, database: LargeDatabase) -> None:
        self._running = running
        self._database = database
        self._data = database.data
        self._endpoint = PermifyEndpoint(running.addresses, TENANT)
        self._pid = running.processes["server"]
        self._idle_bytes = resident_bytes([self._pid])
        self._checks = self._data.checks()
        self._lookups = self._data.lookups()
        self._batch = self._data.drive.size // 10  # 10 000, or fewer below the size of a full copy

    @classmethod
    @asynccontextmanager
    async def start(cls, system: RingwardSystem, database: LargeDatabase, folder: Path) -> AsyncIterator[_MeasuredNode]:
        budget = (300 if system.baseline else 200) * (database.data.size + _IMPORTED)
        system = replace(system, options=(f"--service-permission-index-max-size={budget // 1024}KiB", *system.options))
        async with system.start_on(database.server, folder) as running:
            yield cls(running, database)

    async def load(self) -> Mapping[str, float]:
        first, began_s = self._next_checks(1), time.monotonic()
        await self._send(first)
        await wait_until_loaded(self._running)
        took_s = time.monotonic() - began_s
        peak = await self._per_relationship(peak_bytes([self._pid]))
        await self._send(self._next_checks(self._batch))
        return {
            _LOAD_TIME: took_s,
            "peak bytes a relationship in a load": peak,
            "resident bytes a relationship": await self._per_relationship(resident_bytes([self._pid])),
        }

    async def compare(self, reference: _MeasuredNode, *, kind: str, runs: int) -> Mapping[str, float]:
        """Send the same questions to both nodes in turns. The first turn is a warm-up."""
        count = reference._batch // 4 if kind == "check" else max(1, reference._batch // max(100, runs + 1))
        turns = []
        for turn in range(runs + 1):
            order = (self, reference) if turn % 2 else (reference, self)
            cpu_us = {node: await node.sample(kind, count) for node in order}
            turns.append((cpu_us[self], cpu_us[reference]))
        return _cpu_figures(f"CPU of a {kind}", turns[1:], against="the smallest size")

    async def sample(self, kind: str, count: int) -> float:
        """The CPU time for each of the next checks or lookups, in microseconds."""
        return await self._cpu_us(list(self._calls(islice(self._checks if kind == "check" else self._lookups, count))))

    async def after_delete(self, runs: int) -> Mapping[str, float]:
        self._checks = (replace(check, expected=None) for check in self._checks)  # the deletes change answers
        turns = []
        for turn in range(runs):
            usual_us = await self.sample("check", self._batch)
            calls = self._next_checks(self._batch)  # encoded first, or the node could catch up unmeasured
            await self._database.delete(3 * self._batch, offset=turn)
            turns.append((await self._cpu_us(calls), usual_us))
            await wait_until_loaded(self._running)
        return _cpu_figures("CPU of a check after a delete", turns, against="usual")

    async def merge(self) -> Mapping[str, float]:
        """Add up to a tenth of the tenant until a merge has ended. Without a merge there is no peak."""
        before, added = await self._metric("merges_total"), 0
        reset_peak(self._pid)
        deadline_s = math.inf
        while not (merges := await self._metric("merges_total") - before) and time.monotonic() < deadline_s:
            if added < self._data.size // 10:
                await self._database.insert(self._batch, offset=added)
                added += self._batch
                deadline_s = time.monotonic() + self._data.size / 50_000  # several times the length of a merge
            else:
                await asyncio.sleep(0.2)
            await self._send(self._next_checks(1))  # a node follows changes when it reads the head
        peak = await self._per_relationship(peak_bytes([self._pid]))
        return {"merges": merges, **({"peak bytes a relationship in a merge": peak} if merges else {})}

    async def beside_import(self, file: Path, rate_per_s: float) -> Mapping[str, float]:
        assert self._running.program is not None
        write_csv(file, islice(self._data.new_tuples(), min(_IMPORTED, self._data.size // 5)))
        options = (f"--address={self._endpoint.addresses[0]}", f"--tenant={TENANT}")
        command = (self._running.program, "import", file, *options)
        importing = asyncio.create_task(run_program(command, log=file.with_suffix(".log"), within_s=LONGEST_S))
        try:
            calls = takewhile(lambda _: not importing.done(), self._calls(self._checks))
            result = await self._send(calls, Schedule(LONGEST_S, rate_per_s=rate_per_s))
            await importing
        finally:
            importing.cancel()
            await asyncio.wait([importing])
        return {
            "time to import, s": result.ended_s - result.began_s,
            "p99 beside an import, ms": percentile_ms(result.latencies_s, 99),
            "checks that failed beside an import, %": 100 * (1 - result.completed / result.sent),
            "p99 of the load generator's delay, ms": percentile_ms(result.delays_s, 99),
        }

    def _calls(self, operations: Iterable[Operation]) -> Iterator[Call]:
        return ((each, self._endpoint.request(each)) for each in operations)

    def _next_checks(self, count: int) -> Sequence[Call]:
        return list(self._calls(islice(self._checks, count)))

    async def _send(self, calls: Iterable[Call], schedule: Schedule = _CLOSED_LOOP) -> LoadResult:
        async with self._endpoint.connect(1) as connection:
            result = await generate_load(self._endpoint, connection, iter(calls), schedule)
        if not result.sent:
            raise RequestFailed("NOT_SENT", "no new requests are left; raise --tuples or lower --runs")
        failed = result.sent - result.completed  # an open loop can overload a node, which is a result
        if failed and (schedule.rate_per_s is None or result.errors[WRONG] or not result.completed):
            raise RequestFailed(", ".join(result.errors) or "NOT_SENT", f"{failed} of {result.sent} requests failed")
        return result

    async def _cpu_us(self, calls: Sequence[Call]) -> float:
        meter = CpuMeter(self._running.processes)
        await self._send(calls)
        return sum(use.cpu_s for use in meter.read()) * 1e6 / len(calls)

    async def _per_relationship(self, size_bytes: int) -> float:
        await wait_until_loaded(self._running)
        await require_complete(self._running)
        return (size_bytes - self._idle_bytes) / await self._metric("relationships")

    async def _metric(self, name: str) -> float:
        return await read_metric(self._running.metrics[0], f"ringward_index_{name}")


def _cpu_figures(name: str, turns: Sequence[tuple[float, float]], *, against: str) -> Mapping[str, float]:
    return {
        f"{name}, µs": median(own for own, _ in turns),
        f"{name}, relative to {against}": median(own / other for own, other in turns),
    }

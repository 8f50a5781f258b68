"""Measures one node over a large tenant: its memory, its time to load the tenant, and the CPU of its requests."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import islice, takewhile
from pathlib import Path
from statistics import median

from ringward.bench.load.load import WRONG, Call, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.machine import CpuMeter
from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import Operation, RequestFailed
from ringward.bench.suites.large_database import TENANT, LargeDatabase
from ringward.bench.systems.import_command import write_csv
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, run_program
from ringward.bench.tenant_index import IndexNotLoaded, wait_until_loaded
from ringward.bench.write_loads import MAX_S
from ringward.tools.local.processes import peak_bytes, reset_peak, resident_bytes

LOAD_TIME = "time to load, s"

_CLOSED_LOOP = Schedule(MAX_S, callers=16)


class MeasuredNode:
    """A node over a filled database.

    Each measurement returns its figures by name. Call ``load`` before the others.
    """

    def __init__(self, running: RunningSystem, database: LargeDatabase) -> None:
        self._running = running
        self._database = database
        self._data = data = database.data
        self._endpoint = PermifyEndpoint(running.addresses, TENANT)
        self._pid = running.processes["server"]
        self._idle_bytes = resident_bytes([self._pid])
        self._checks = data.checks()
        self._others: Mapping[str, Iterator[Operation]] = {"bulk check": data.bulk_checks(), "lookup": data.lookups()}
        # The unit for numbers of rows and checks: 10 000, or fewer if the tenant is smaller than one full copy.
        self._batch = data.drive.size // 10

    @classmethod
    @asynccontextmanager
    async def start(
        cls, system: RingwardSystem, database: LargeDatabase, *, options: Sequence[str], folder: Path
    ) -> AsyncIterator[MeasuredNode]:
        """Run a node while the context lasts.

        Args:
            options: Options of ``ringward serve``; the system's own options override them.
        """
        async with replace(system, options=(*options, *system.options)).start_on(database.server, folder) as running:
            yield cls(running, database)

    @property
    def peak_bytes(self) -> int:
        """The highest resident memory since the start."""
        return peak_bytes([self._pid])

    async def load(self) -> Mapping[str, float]:
        """Make the node load the tenant, wait until it has finished, and warm up.

        Time and memory are reported only if the node holds the whole tenant.
        """
        first = self._next_checks(1)
        began_s = time.monotonic()
        await self._send(first)
        await wait_until_loaded(self._running)
        took_s = time.monotonic() - began_s
        peak = self.peak_bytes
        await self._send(self._next_checks(self._batch))
        figures = await self._completeness("a load")
        if not await self._is_complete():
            return figures
        return {
            LOAD_TIME: took_s,
            "peak bytes a relationship in a load": await self._per_relationship(peak),
            "resident bytes a relationship": await self._per_relationship(resident_bytes([self._pid])),
            **figures,
        }

    async def require_complete(self) -> None:
        """Raise IndexNotLoaded unless the node holds the whole tenant."""
        if not await self._is_complete():
            budget = await self._metric("limit_bytes") / self._data.relationships
            raise IndexNotLoaded(f"the node does not hold the whole tenant with {budget:.0f} bytes a relationship")

    async def compare(self, reference: MeasuredNode, *, kind: str, runs: int, against: str) -> Mapping[str, float]:
        """Send the same requests to this node and the reference in turns, and compare their CPU time.

        The first turn is a warm-up. Each turn has the order A, B, B, A, because the node that goes second finds the
        rows in the cache of a shared database.

        Args:
            kind: ``check``, ``bulk check`` or ``lookup``.
            against: What the names of the figures call the reference.
        """
        # Send fewer bulk checks and lookups than checks, and few enough that no node runs out of them.
        count = reference._batch // 8 if kind == "check" else reference._batch // max(200, 2 * (runs + 1))
        turns = []
        for _ in range(runs + 1):
            cpu_us = {self: 0.0, reference: 0.0}
            for running in (self._running, reference._running):
                await wait_until_loaded(running)  # the database's work for a load would count for both nodes
            for node in (self, reference, reference, self):
                cpu_us[node] += await node.sample(kind, max(1, count)) / 2
            turns.append((cpu_us[self], cpu_us[reference]))
        return _cpu_figures(f"CPU of a {kind}", turns[1:], against=against)

    async def sample(self, kind: str, count: int) -> float:
        """Send the next ``count`` requests of a kind, and return their mean CPU time in microseconds."""
        operations = self._checks if kind == "check" else self._others[kind]
        return await self._cpu_us(list(self._calls(islice(operations, count))))

    async def after_delete(self, runs: int) -> Mapping[str, float]:
        """Compare the checks that follow a large delete with those before it."""
        self._checks = (replace(check, expected=None) for check in self._checks)  # the deletes change answers
        turns = []
        for turn in range(runs):
            usual_us = await self.sample("check", self._batch)
            # Encode the checks before the delete, or the node could catch up with it unmeasured.
            calls = self._next_checks(self._batch)
            await self._database.delete(3 * self._batch, offset=turn)
            turns.append((await self._cpu_us(calls), usual_us))
            await wait_until_loaded(self._running)
        return _cpu_figures("CPU of a check after a delete", turns, against="usual")

    async def merge(self, rows: int) -> Mapping[str, float]:
        """Add the rows, and wait until the node has merged its index.

        If no merge happens, only the count of merges and any failures are reported.
        """
        before = await self._metric("merges_total")
        added = 0
        reset_peak(self._pid)
        deadline_s = math.inf
        merges = 0.0
        # After the last rows, wait for a merge only until the deadline: there may never be one.
        while await self._is_complete() and (added < rows or (not merges and time.monotonic() < deadline_s)):
            if batch := min(self._batch, rows - added):
                await self._database.insert(batch, offset=added)
                added += batch
                deadline_s = time.monotonic() + self._data.size / 50_000  # several times the length of a merge
            else:
                await asyncio.sleep(0.2)
            await self._send(self._next_checks(1))  # a node follows changes when it reads the head
            merges = await self._metric("merges_total") - before
        await self._send(self._next_checks(self._batch))  # time to follow the last rows
        merges = await self._metric("merges_total") - before
        failures = await self._completeness("a merge")
        peak: dict[str, float] = {}
        # Read the peak only now, not after the first merge: the small types merge first.
        if merges and await self._is_complete():
            peak["peak bytes a relationship in a merge"] = await self._per_relationship(self.peak_bytes)
        figures = {"merges": merges, **peak}
        if merges or any(failures.values()):
            figures.update(failures)
        return figures

    async def beside_import(self, rows: int, *, file: Path, rate_per_s: float) -> Mapping[str, float]:
        """Send checks at a fixed rate while ``ringward import`` adds the rows."""
        assert self._running.program is not None
        write_csv(file, islice(self._data.new_tuples(), rows))
        options = (f"--address={self._endpoint.addresses[0]}", f"--tenant={TENANT}")
        command = (self._running.program, "import", file, *options)
        importing = asyncio.create_task(run_program(command, log=file.with_suffix(".log"), within_s=MAX_S))
        try:
            calls = takewhile(lambda _: not importing.done(), self._calls(self._checks))
            result = await self._send(calls, Schedule(MAX_S, rate_per_s=rate_per_s))
            await importing
        finally:
            importing.cancel()
            await asyncio.wait([importing])
        return {
            "time to import, s": result.ended_s - result.began_s,
            "p99 beside an import, ms": percentile_ms(result.latencies_s, 99),
            "checks that failed beside an import, %": 100 * (1 - result.completed / result.sent),
            "p99 of the load generator's delay, ms": percentile_ms(result.delays_s, 99),
            **await self._completeness("an import"),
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
        failed = result.sent - result.completed
        # An open loop can overload a node, so its failures are a result, unless answers were wrong or none came.
        if failed and (schedule.rate_per_s is None or result.errors[WRONG] or not result.completed):
            raise RequestFailed(", ".join(result.errors) or "NOT_SENT", f"{failed} of {result.sent} requests failed")
        return result

    async def _cpu_us(self, calls: Sequence[Call]) -> float:
        meter = CpuMeter(self._running.processes)
        await self._send(calls)
        return sum(use.cpu_s for use in meter.read()) * 1e6 / len(calls)

    async def _completeness(self, event: str) -> Mapping[str, float]:
        """Return figures that are 0 as long as the node holds the whole tenant and has evicted nothing."""
        return {
            f"incomplete tenants after {event}": float(not await self._is_complete()),
            f"evictions until the end of {event}": await self._metric("evictions_total"),
        }

    async def _is_complete(self) -> bool:
        await wait_until_loaded(self._running)
        return await self._metric("tenants", state="complete") > 0

    async def _per_relationship(self, size_bytes: int) -> float:
        return (size_bytes - self._idle_bytes) / await self._metric("relationships")

    async def _metric(self, name: str, **labels: str) -> float:
        return await read_metric(self._running.metrics[0], f"ringward_index_{name}", **labels)


def _cpu_figures(name: str, turns: Sequence[tuple[float, float]], *, against: str) -> Mapping[str, float]:
    return {
        f"{name}, µs": median(own for own, _ in turns),
        f"{name}, relative to {against}": median(own / other for own, other in turns),
    }

"""Generates the special loads of ``--writes``: a count of round trips, a busy neighbour, and an import.

The last two need a new tenant for each sample. As with ``LoadGenerator``, only their ``measure`` is timed.
"""

from __future__ import annotations

import asyncio
import os
import resource
import signal
import time
from array import array
from contextlib import nullcontext
from dataclasses import replace
from itertools import islice, takewhile
from pathlib import Path

from ringward.bench.generator import GeneratorFailed, LoadGenerator
from ringward.bench.growth import growth_figures, record_growth
from ringward.bench.load.load import WRONG, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.operations import BenchEndpoint, RequestFailed, Write
from ringward.bench.systems.delay_proxy import LONG_DELAY_S
from ringward.bench.systems.system import BulkImport, RunningSystem
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.drive_operations import DriveWrites
from ringward.bench.workloads.workload import Workload
from ringward.cluster.task_group import all_results

MAX_S = 1_800.0  # the time limit for a delete, or for each million rows of an import

_FLOOD_CALLERS = 32
_NEW_TENANT = DriveData(100)
# Enough for the median to leave out the first write on each connection, which also prepares its statements.
_COUNTED_WRITES = Schedule(MAX_S, callers=1, requests=15)


async def count_round_trips(generator: LoadGenerator, proxy_pid: int) -> int:
    """Return how many round trips to the database a lone write waits for; raise RequestFailed or GeneratorFailed.

    The proxy's delay is made far longer than all other work of a write, so the latency holds it once for each round
    trip. Counting messages would include those that no caller waits for, such as a NOTIFY after the reply.
    """
    await generator.warm_up(_COUNTED_WRITES, 0.0)
    os.kill(proxy_pid, signal.SIGUSR1)
    try:
        result = await generator.measure()
    finally:
        os.kill(proxy_pid, signal.SIGUSR2)
    if result.errors:
        raise RequestFailed(", ".join(result.errors), "writes failed while their round trips were counted")
    return int(percentile_ms(result.latencies_s, 50) / 1e3 / LONG_DELAY_S)


class NeighbourLoad:
    """Sends a workload while another tenant is quiet, floods the system with writes, or also deletes all documents.

    With a delete, the sample lasts exactly as long as the delete, so that all its latencies are affected. The flood of
    writes continues during the delete, because writes that wait for it can hold resources that other tenants need.
    """

    def __init__(
        self, workload: Workload, *, running: RunningSystem, endpoint: BenchEndpoint, flood: LoadGenerator
    ) -> None:
        self._workload = workload
        self._running = running
        self._endpoint = endpoint
        self._flood = flood
        self._calls = ((each, endpoint.request(each)) for each in workload.source.operations(0, 1))

    async def warm_up(self, schedule: Schedule, warm_up_s: float) -> None:
        """Load the other tenant and warm up both, or raise RequestFailed or GeneratorFailed."""
        self._schedule = schedule
        if (activity := self._workload.neighbour) != "quiet":
            self._neighbour = await self._running.load(self._workload.dataset if activity == "delete" else _NEW_TENANT)
            self._flood.assign(DriveWrites(_NEW_TENANT, 1), self._neighbour)
            await self._flood.warm_up(Schedule(schedule.duration_s, callers=_FLOOD_CALLERS), warm_up_s)
        await self._send(warm_up_s)

    async def measure(self) -> LoadResult:
        """Return the result of the workload alone; raise RequestFailed or GeneratorFailed if the neighbour fails."""
        if self._workload.neighbour == "quiet":
            return await self._send(self._schedule.duration_s)
        is_delete = self._workload.neighbour == "delete"
        sending = self._send_during_delete() if is_delete else self._send(self._schedule.duration_s)
        result, flood = await all_results((sending, self._flood.measure()))
        # Writes that wait for a delete may time out, which is not a failure of the benchmark.
        if flood.errors and not is_delete:
            raise GeneratorFailed(f"writes of the flood failed: {', '.join(flood.errors)}")
        return result

    async def _send_during_delete(self) -> LoadResult:
        async def delete() -> None:
            async with self._neighbour.connect(1) as connection:
                await connection.call(self._neighbour.request(Write((), deletes_type="document")))

        deleting = asyncio.create_task(delete())
        try:
            result = await self._send(MAX_S, until=deleting)
            await deleting
        finally:
            deleting.cancel()
        return result

    async def _send(self, duration_s: float, until: asyncio.Task[None] | None = None) -> LoadResult:
        calls = takewhile(lambda _: not (until and until.done()), self._calls)
        schedule = replace(self._schedule, duration_s=duration_s)
        async with self._endpoint.connect(1) as connection:
            return await generate_load(self._endpoint, connection, calls, schedule)


class ImportLoad:
    """Imports the workload's tuples in the system's own way, counted as one request.

    Attributes:
        figures: After ``measure``, the client's CPU time for a row and, over PostgreSQL, those of ``growth_figures``.
    """

    def __init__(self, workload: Workload, *, running: RunningSystem, bulk_import: BulkImport) -> None:
        self._rows = workload.items
        self._database = running.database
        self._import = bulk_import
        self._within_s = MAX_S * max(1.0, self._rows / 1e6)
        self.figures: dict[str, float] = {}

    @classmethod
    async def prepare(cls, workload: Workload, *, running: RunningSystem, folder: Path) -> ImportLoad:
        """Prepare an import into a system that has no data, or raise RequestFailed.

        Args:
            folder: A folder for files, which all samples of the workload share.
        """
        assert running.prepare_import is not None
        rows = (row for each in workload.source.operations(0, 1) if isinstance(each, Write) for row in each.tuples)
        bulk_import = await running.prepare_import(workload.dataset, islice(rows, workload.items), folder)
        return cls(workload, running=running, bulk_import=bulk_import)

    async def measure(self) -> LoadResult:
        """Run the import and time it, or raise RequestFailed or NotStarted."""
        async with record_growth(self._database.uri) if self._database else nullcontext(()) as readings:
            before_s = _client_cpu_s()
            began_s = time.monotonic()
            await self._import.run(self._within_s)
            ended_s = time.monotonic()
            self.figures["client_cpu_us"] = (_client_cpu_s() - before_s) * 1e6 / self._rows
        if readings:
            self.figures |= growth_figures(readings, self._rows)
        return LoadResult(began_s, ended_s, sent=1, latencies_s=array("d", [ended_s - began_s]))

    async def verify(self) -> None:
        """Raise RequestFailed unless the system has exactly the imported rows, or NotStarted if it cannot count."""
        if self._database:
            # Without statistics, SpiceDB's count takes several times as long as its import.
            await asyncio.to_thread(self._database.server.execute, "ANALYZE", self._database.name)
        stored = await self._import.count(self._within_s)
        if stored != self._rows:
            raise RequestFailed(WRONG, f"{self._rows} rows were imported, but {stored} are stored")


def _client_cpu_s() -> float:
    """Return the CPU time of this process, which is SpiceDB's client, and of its ended children, such as Ringward's."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)

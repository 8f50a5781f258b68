"""Generates the loads of ``--writes`` that need a new tenant for each sample: a busy neighbour, and an import.

Both have the interface of ``LoadGenerator``: ``warm_up`` prepares a sample, and only ``measure`` is timed.
"""

from __future__ import annotations

import asyncio
import time
from array import array
from collections.abc import Iterable
from dataclasses import replace
from itertools import islice, takewhile
from pathlib import Path

from ringward.bench.generator import GeneratorFailed, LoadGenerator
from ringward.bench.load.load import LoadResult, Schedule, generate_load
from ringward.bench.operations import BenchEndpoint, Write
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.system import NotStarted, RunningSystem, run_program
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.drive_operations import DriveWrites
from ringward.bench.workloads.workload import Workload
from ringward.cluster.task_group import all_results
from ringward.model.tuples import RelationTuple

MAX_S = 1_800.0  # the time limit for an import or a delete

_FLOOD_CALLERS = 32
_NEW_TENANT = DriveData(100)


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
    """Runs the system's own ``ringward import`` on a CSV file of the workload's tuples, counted as one request."""

    def __init__(self, workload: Workload, *, running: RunningSystem, folder: Path) -> None:
        self._running = running
        self._file = folder / "relationships.csv"
        rows = (row for each in workload.source.operations(0, 1) if isinstance(each, Write) for row in each.tuples)
        write_csv(self._file, islice(rows, workload.items))

    async def warm_up(self, schedule: Schedule, warm_up_s: float) -> None:  # noqa: ARG002
        """Create a tenant that has none of the tuples, or raise RequestFailed."""
        endpoint = await self._running.load(_NEW_TENANT)
        assert isinstance(endpoint, PermifyEndpoint)
        self._options = (f"--address={endpoint.addresses[0]}", f"--tenant={endpoint.tenant}")

    async def measure(self) -> LoadResult:
        """Run the import and time it; raise GeneratorFailed unless all rows are imported."""
        assert self._running.program is not None
        command = (self._running.program, "import", self._file, *self._options)
        began_s = time.monotonic()
        try:
            await run_program(command, log=self._file.with_suffix(".log"), within_s=MAX_S)
        except NotStarted as error:
            raise GeneratorFailed(str(error)) from error
        ended_s = time.monotonic()
        return LoadResult(began_s, ended_s, sent=1, latencies_s=array("d", [ended_s - began_s]))


def write_csv(path: Path, rows: Iterable[RelationTuple]) -> None:
    """Write a file for ``ringward import``."""
    with path.open("w", encoding="utf-8") as file:
        file.write("entity,relation,subject\n")
        file.writelines(f"{row.entity},{row.relation},{row.subject}\n" for row in rows)

"""Prepares and runs the large jobs of ``--jobs``: imports, exports, deletes, schema writes, merges, loads and more.

Each job is a context manager: entering it prepares the job, and it yields the function that does the measured work.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from functools import partial
from itertools import count, islice
from pathlib import Path

from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import Request
from ringward.bench.priorities import LOWEST_PRIORITY, give_lowest_priority
from ringward.bench.suites.large_database import TENANT, USER_RELATIONS, LargeDatabase
from ringward.bench.systems.import_command import write_csv
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import NotStarted, RunningSystem, run_program
from ringward.bench.tenant_index import IndexNotLoaded, wait_until_loaded
from ringward.bench.workloads.drive import DriveData
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import kept_running
from ringward.proto.base.v1.service_pb2 import SchemaWriteRequest

Work = Callable[[], Awaitable[None]]

# The numbers of rows and writes below apply to a tenant of this size, and scale with the actual size.
_USUAL_SIZE = 1_100_000
_IMPORTED_ROWS = 200_000
_DELETED_ROWS = 60_000
_INSERTED_AT_ONCE = 10_000
_LOADED_ROWS = 500_000
_SCHEMA_WRITES = 60
_SCHEMA_TYPES = 100
_QUIET_S = 8.0
_POLL_S = 0.2
_BUSY_LOOP = ("sh", "-c", "while :; do :; done")
_GARBAGE_COLLECTION_OPTIONS = tuple(
    f"--database-garbage-collection-{each}" for each in ("enabled", "window=1s", "interval=2s")
)


class Jobs:
    """The jobs on one running system.

    They raise NotStarted, RequestFailed, IndexNotLoaded and MetricsUnavailable.
    """

    def __init__(self, system: RingwardSystem, running: RunningSystem, database: LargeDatabase, folder: Path) -> None:
        self._system = system
        self._running = running
        self._database = database
        self._folder = folder
        self._new_tuples = database.data.new_tuples()
        self._numbers = count()
        self._inserted = 0

    @asynccontextmanager
    async def nothing(self) -> AsyncIterator[Work]:
        """Only wait, which shows the latency without a job."""
        yield partial(asyncio.sleep, min(_QUIET_S, _QUIET_S * self._scale))

    @asynccontextmanager
    async def busy_loops(self) -> AsyncIterator[Work]:
        """Keep each core busy with an unrelated process, which shows the latency that the scheduler alone adds.

        The processes have the usual priority, like the backends of PostgreSQL that work for a job.
        """
        loop = partial(run_program, _BUSY_LOOP, log=self._folder / "job.log", within_s=MAX_S)

        async def work() -> None:
            async with kept_running(*[loop] * (os.cpu_count() or 1)):
                await wait()

        async with self.nothing() as wait:
            yield work

    @asynccontextmanager
    async def importing(self, tenant: str = TENANT, address: str = "") -> AsyncIterator[Work]:
        """Import new rows, by default through the first node."""
        file = self._folder / "import.csv"
        write_csv(file, islice(self._new_tuples, self.imported_rows))
        yield partial(self._command, "import", file, tenant=tenant, address=address)

    @asynccontextmanager
    async def importing_elsewhere(self) -> AsyncIterator[Work]:
        """Import through an additional node that gets no checks."""
        async with self._extra_node() as other, self.importing(address=other.addresses[0]) as work:
            yield work

    @asynccontextmanager
    async def importing_other_tenant(self) -> AsyncIterator[Work]:
        """Import into a new tenant."""
        async with self.importing(await self.new_tenant()) as work:
            yield work

    @asynccontextmanager
    async def exporting(self, tenant: str = TENANT) -> AsyncIterator[Work]:
        """Export a whole tenant."""
        yield partial(self._command, "export", self._folder / "export.jsonl", tenant=tenant)

    @asynccontextmanager
    async def deleting(self) -> AsyncIterator[Work]:
        """Delete all viewer relationships of one user, in one transaction."""
        user = f"leaver{next(self._numbers)}"
        await self._database.add_viewer(user, rows=round(_DELETED_ROWS * self._scale))
        yield partial(self._command, "data", "delete", "--yes", f"document#viewer@user:{user}")

    @asynccontextmanager
    async def deleting_all_types(self) -> AsyncIterator[Work]:
        """Delete one user's relationships to entities of every type, in one transaction."""
        user = f"leaver{next(self._numbers)}"
        await self._database.add_to_all_types(user, rows=round(_DELETED_ROWS * self._scale))
        patterns = [f"{entity_type}#{relation}@user:{user}" for entity_type, relation in USER_RELATIONS.items()]
        yield partial(self._command, "data", "delete", "--yes", *patterns)

    @asynccontextmanager
    async def deleting_watched(self) -> AsyncIterator[Work]:
        """Delete as ``deleting`` does, and wait until a watcher has printed all changes."""
        log = self._folder / "watch.log"

        async def work() -> None:
            await delete()
            async with asyncio.timeout(MAX_S):
                while log.read_bytes().count(b"leaver") < round(_DELETED_ROWS * self._scale):  # noqa: ASYNC110 - a file
                    await asyncio.sleep(_POLL_S)

        async with self.deleting() as delete, kept_running(partial(self._command, "data", "watch", log=log)):
            while not await self._running.metric_total("ringward_watchers"):  # noqa: ASYNC110 - the node knows
                await asyncio.sleep(_POLL_S)
            yield work

    @asynccontextmanager
    async def writing_schemas(self) -> AsyncIterator[Work]:
        """Write versions of a large schema to a new tenant, one after the other."""
        endpoint = PermifyEndpoint(self._running.addresses[:1], await self.new_tenant())
        # Enlarge the drive's schema with ``_SCHEMA_TYPES`` copies of its document type, each under another name.
        document = DriveData().schema.partition("entity document")[2]
        schema = DriveData().schema + "".join(f"entity kind{'x' * n}{document}" for n in range(_SCHEMA_TYPES // 2))
        schema += "".join(f"entity sort{'x' * n}{document}" for n in range(_SCHEMA_TYPES // 2))

        async def work() -> None:
            for number in range(max(1, round(_SCHEMA_WRITES * self._scale))):
                request = SchemaWriteRequest(tenant_id=endpoint.tenant, schema=f"// {number}\n{schema}")
                await connection.call(Request("/base.v1.Schema/Write", request.SerializeToString()))

        async with endpoint.connect(1) as connection:
            yield work

    @asynccontextmanager
    async def merging(self) -> AsyncIterator[Work]:
        """Add rows until the node has merged its index.

        The index of a small tenant is never merged, so the job also ends after ``imported_rows`` rows.
        """
        merges = partial(self._running.metric_total, "ringward_index_merges_total")

        async def work() -> None:
            before = await merges()
            limit = self._inserted + self.imported_rows
            while self._inserted < limit and await merges() == before:
                rows = round(_INSERTED_AT_ONCE * self._scale)
                await self._database.insert(rows, offset=self._inserted)
                self._inserted += rows
                await asyncio.sleep(min(1.0, self._scale))

        yield work

    @asynccontextmanager
    async def collecting(self) -> AsyncIterator[Work]:
        """Have an additional node garbage-collect deleted rows."""

        async def work() -> None:
            async with asyncio.timeout(MAX_S):
                while not await read_metric(other.metrics[0], "ringward_garbage_collection_rows_total"):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S)

        async with self.deleting() as delete:
            await delete()
        async with self._extra_node(*_GARBAGE_COLLECTION_OPTIONS) as other:
            yield work

    @asynccontextmanager
    async def loading_other_tenant(self) -> AsyncIterator[Work]:
        """Send the first check to another tenant, and wait until it is completely in the index."""
        endpoint = PermifyEndpoint(self._running.addresses[:1], f"other{next(self._numbers)}")
        await self._database.add_tenant(endpoint.tenant, rows=round(_LOADED_ROWS * self._scale))
        first_check = endpoint.request(next(self._database.data.checks()))
        loads = partial(self._running.metric_total, "ringward_index_loads_total")

        async def work() -> None:
            before = await loads()
            await connection.call(first_check)
            await wait_until_loaded(self._running)
            if await loads() == before:
                raise IndexNotLoaded("the other tenant was not loaded whole; raise --service-permission-index-max-size")

        async with endpoint.connect(1) as connection:
            yield work

    @property
    def imported_rows(self) -> int:
        """The size of each import."""
        return round(_IMPORTED_ROWS * self._scale)

    async def new_tenant(self) -> str:
        """Create a tenant with the schema and few rows."""
        endpoint = await self._running.load(DriveData(100))
        assert isinstance(endpoint, PermifyEndpoint)
        return endpoint.tenant

    @property
    def _scale(self) -> float:
        return self._database.data.size / _USUAL_SIZE

    @asynccontextmanager
    async def _extra_node(self, *options: str) -> AsyncIterator[RunningSystem]:
        system = replace(self._system, cluster_size=0, options=(*self._system.options, *options))
        async with system.start_on(self._database.server, self._folder) as running:
            give_lowest_priority(running.processes["server"])
            yield running

    async def _command(
        self, *words: str | Path, tenant: str = TENANT, address: str = "", log: Path | None = None
    ) -> None:
        if self._running.program is None:
            raise NotStarted("the system has no ringward command")
        options = (f"--address={address or self._running.addresses[0]}", f"--tenant={tenant}")
        command = (*LOWEST_PRIORITY, self._running.program, *words, *options)
        await run_program(command, log=log or self._folder / "job.log", within_s=MAX_S)


JOBS: Mapping[str, Callable[[Jobs], AbstractAsyncContextManager[Work]]] = {
    "nothing": Jobs.nothing,
    "busy-loops": Jobs.busy_loops,
    "export": Jobs.exporting,
    "schema-writes": Jobs.writing_schemas,
    "import-other-tenant": Jobs.importing_other_tenant,
    "delete": Jobs.deleting,
    "delete-watched": Jobs.deleting_watched,
    "delete-all-types": Jobs.deleting_all_types,
    "merge": Jobs.merging,
    "import": Jobs.importing,
    "import-other-node": Jobs.importing_elsewhere,
    "garbage-collection": Jobs.collecting,
    "load-other-tenant": Jobs.loading_other_tenant,  # last, because its rows stay in the database and in the index
}
"""The jobs by name, in the order in which they run."""

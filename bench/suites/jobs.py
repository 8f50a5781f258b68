"""Prepares and runs the large jobs of ``--jobs``: imports, exports, deletes, schema writes, merges, loads and more.

Each job is a context manager: entering it prepares the job, and it yields the function that does the measured work.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from functools import partial
from itertools import count, islice
from pathlib import Path

from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import Request, Write
from ringward.bench.priorities import LOWEST_PRIORITY, give_lowest_priority
from ringward.bench.suites.large_database import TENANT, USER_RELATIONS, LargeDatabase
from ringward.bench.systems.import_command import write_csv
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, run_program
from ringward.bench.tenant_index import IndexNotLoaded, wait_until_loaded
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.large import customer
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import kept_running
from ringward.proto.base.v1.service_pb2 import SchemaWriteRequest
from ringward.tools.local.programs import NotStarted

Work = Callable[[], Awaitable[Mapping[str, float]]]
"""Does a job, and returns how much it has done by unit, such as ``{"rows": 60_000}``.

It may also return ``LONGEST_WRITE``.
"""

LONGEST_WRITE = "longest write of another customer, s"

# The numbers of rows and writes below apply to a tenant of this size, and scale with the actual size.
_USUAL_SIZE = 1_100_000
# Beside checks an import or export is up to twenty times slower, so it gets fewer rows than when it runs alone.
_IMPORTED_ROWS = 40_000
_EXPORTED_ROWS = 100_000
_ROWS_ALONE = 200_000
_MAX_INSERTED_ROWS = 200_000
_MAX_MERGE_S = 60.0
_DELETED_ROWS = 60_000
_FIRST_CUSTOMER = 10**6  # the number of a copy that nothing else uses
_INSERTED_AT_ONCE = 10_000
_LOADED_ROWS = 500_000
_SCHEMA_WRITES = 60
_SCHEMA_TYPES = 100
_QUIET_S = 8.0
_POLL_S = 0.2
_IMPORT_RATE = "--rate=1500"
_BUSY_LOOP = ("sh", "-c", "while :; do :; done")
_GARBAGE_COLLECTION_OPTIONS = tuple(
    f"--database-garbage-collection-{each}" for each in ("enabled", "window=1s", "interval=2s")
)


async def timed(work: Work) -> Mapping[str, float]:
    """Do the work, and return its rate, if it has one, and its duration."""
    began_s = time.monotonic()
    done = dict(await work())
    took_s = time.monotonic() - began_s
    waits = {LONGEST_WRITE: done.pop(LONGEST_WRITE)} if LONGEST_WRITE in done else {}
    rates = {f"{unit} a second": amount / took_s for unit, amount in done.items()}
    return {**rates, **waits, "duration, s": took_s}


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
        self._copied_tenants: set[str] = set()

    async def reset(self) -> None:
        """Give the large tenant its first size again, and restart the nodes, which empties their index and caches."""
        assert self._running.restart is not None
        await self._database.remove_added_rows()
        await self._running.restart(None)

    @asynccontextmanager
    async def nothing(self) -> AsyncIterator[Work]:
        """Only wait, which shows the latency without a job."""

        async def work() -> Mapping[str, float]:
            await asyncio.sleep(min(_QUIET_S, _QUIET_S * self._scale))
            return {}

        yield work

    @asynccontextmanager
    async def busy_loops(self) -> AsyncIterator[Work]:
        """Keep each core busy with an unrelated process, which shows the latency that the scheduler alone adds.

        The processes have the usual priority, like the backends of PostgreSQL that work for a job.
        """
        loop = partial(run_program, _BUSY_LOOP, log=self._folder / "job.log", within_s=MAX_S)

        async def work() -> Mapping[str, float]:
            async with kept_running(*[loop] * (os.cpu_count() or 1)):
                await wait()
            return {}

        async with self.nothing() as wait:
            yield work

    @asynccontextmanager
    async def importing(self, tenant: str = TENANT) -> AsyncIterator[Work]:
        """Import new rows through the first node."""
        yield self._import(self._scaled(_IMPORTED_ROWS), tenant=tenant)

    @asynccontextmanager
    async def importing_elsewhere(self) -> AsyncIterator[Work]:
        """Import through an additional node that gets no checks, and so cannot pace the import by itself."""
        async with self._extra_node() as other:
            yield self._import(self._scaled(_IMPORTED_ROWS), _IMPORT_RATE, address=other.addresses[0])

    @asynccontextmanager
    async def importing_other_tenant(self) -> AsyncIterator[Work]:
        """Import into a new tenant."""
        async with self.importing(await self._new_tenant()) as work:
            yield work

    @asynccontextmanager
    async def exporting(self) -> AsyncIterator[Work]:
        """Export a tenant that has a part of the large tenant's rows."""
        rows = self._scaled(_EXPORTED_ROWS)
        yield self._export(rows, tenant=await self._copied_tenant(rows))

    @asynccontextmanager
    async def deleting(self) -> AsyncIterator[Work]:
        """Delete all viewer relationships of one user, in one transaction."""
        user = f"leaver{next(self._numbers)}"
        rows = self._scaled(_DELETED_ROWS)
        await self._database.add_viewer(user, rows=rows)
        yield self._command_work(rows, "data", "delete", "--yes", f"document#viewer@user:{user}")

    @asynccontextmanager
    async def deleting_all_types(self) -> AsyncIterator[Work]:
        """Delete one user's relationships to entities of every type, in one transaction."""
        user = f"leaver{next(self._numbers)}"
        rows = self._scaled(_DELETED_ROWS)
        await self._database.add_to_all_types(user, rows=rows)
        patterns = [f"{entity_type}#{relation}@user:{user}" for entity_type, relation in USER_RELATIONS.items()]
        yield self._command_work(rows, "data", "delete", "--yes", *patterns)

    @asynccontextmanager
    async def cascading(self) -> AsyncIterator[Work]:
        """Remove a customer with its groups, folders and documents, while another one writes."""
        copy = _FIRST_CUSTOMER + next(self._numbers)
        roots, rows = customer(copy, size=self._scaled(_DELETED_ROWS))
        await self._database.add_rows(rows)
        relations = ("--cascade=folder#parent", "--cascade=document#parent")
        remove = self._command_work(len(rows), "data", "delete", *map(str, roots), *relations)
        endpoint = PermifyEndpoint(self._running.addresses[:1], TENANT)

        async def work() -> Mapping[str, float]:
            waits_s = [0.0]

            async def keep_writing() -> None:
                for row in self._new_tuples:
                    began_s = time.monotonic()
                    await connection.call(endpoint.request(Write((row,))))
                    waits_s.append(time.monotonic() - began_s)
                    await asyncio.sleep(_POLL_S)

            async with kept_running(keep_writing):
                removed = await remove()
                # The write that has waited for the cascade ends a moment after it.
                await connection.call(endpoint.request(Write((next(self._new_tuples),))))
            return {**removed, LONGEST_WRITE: max(waits_s)}

        async with endpoint.connect(1) as connection:
            yield work

    @asynccontextmanager
    async def deleting_watched(self) -> AsyncIterator[Work]:
        """Delete as ``deleting`` does, and wait until a watcher has printed all changes."""
        log = self._folder / "watch.log"

        async def work() -> Mapping[str, float]:
            deleted = await delete()
            async with asyncio.timeout(MAX_S):
                while log.read_bytes().count(b"leaver") < deleted["rows"]:  # noqa: ASYNC110 - a file
                    await asyncio.sleep(_POLL_S)
            return deleted

        async with self.deleting() as delete, kept_running(partial(self._command, "data", "watch", log=log)):
            while not await self._running.metric_total("ringward_watchers"):  # noqa: ASYNC110 - the node knows
                await asyncio.sleep(_POLL_S)
            yield work

    @asynccontextmanager
    async def writing_schemas(self) -> AsyncIterator[Work]:
        """Write versions of a large schema to a new tenant, one after the other."""
        endpoint = PermifyEndpoint(self._running.addresses[:1], await self._new_tenant())
        # Enlarge the drive's schema with ``_SCHEMA_TYPES`` copies of its document type, each under another name.
        document = DriveData().schema.partition("entity document")[2]
        schema = DriveData().schema + "".join(f"entity kind{'x' * n}{document}" for n in range(_SCHEMA_TYPES // 2))
        schema += "".join(f"entity sort{'x' * n}{document}" for n in range(_SCHEMA_TYPES // 2))

        async def work() -> Mapping[str, float]:
            writes = self._scaled(_SCHEMA_WRITES)
            for number in range(writes):
                request = SchemaWriteRequest(tenant_id=endpoint.tenant, schema=f"// {number}\n{schema}")
                await connection.call(Request("/base.v1.Schema/Write", request.SerializeToString()))
            return {"writes": writes}

        async with endpoint.connect(1) as connection:
            yield work

    @asynccontextmanager
    async def merging(self) -> AsyncIterator[Work]:
        """Add rows until the node has merged its index.

        The index of a small tenant is never merged, so both the rows and the wait after the last ones are limited.
        """
        merges = partial(self._running.metric_total, "ringward_index_merges_total")

        async def work() -> Mapping[str, float]:
            before = await merges()
            rows = self._scaled(_INSERTED_AT_ONCE)
            added = 0
            while added < self._scaled(_MAX_INSERTED_ROWS) and await merges() == before:
                await self._database.insert(rows, offset=self._inserted)
                self._inserted += rows
                added += rows
                await asyncio.sleep(min(1.0, self._scale))
            # A merge that gives way to checks can outlast the inserts.
            deadline_s = time.monotonic() + _MAX_MERGE_S * self._scale
            while time.monotonic() < deadline_s and await merges() == before:  # noqa: ASYNC110 - the node knows
                await asyncio.sleep(_POLL_S)
            return {"rows": added}

        yield work

    @asynccontextmanager
    async def collecting(self) -> AsyncIterator[Work]:
        """Have an additional node garbage-collect deleted rows."""

        async def work() -> Mapping[str, float]:
            collected = partial(read_metric, other.metrics[0], "ringward_garbage_collection_rows_total")
            async with asyncio.timeout(MAX_S):
                while not await collected():  # noqa: ASYNC110 - the node knows
                    await asyncio.sleep(_POLL_S)
            return {"rows": await collected()}

        async with self.deleting() as delete:
            await delete()
        async with self._extra_node(*_GARBAGE_COLLECTION_OPTIONS) as other:
            yield work

    @asynccontextmanager
    async def loading_other_tenant(self) -> AsyncIterator[Work]:
        """Send the first check to another tenant, and wait until it is completely in the index."""
        rows = self._scaled(_LOADED_ROWS)
        async with self._loading(rows, tenant=await self._copied_tenant(rows)) as work:
            yield work

    async def rates_alone(self) -> Mapping[str, float]:
        """Import into a new tenant, export it, and load the large tenant; return the rows a second of each.

        The nodes are restarted afterwards, so that they can load it again.
        """
        assert self._running.restart is not None
        rows = self._scaled(_ROWS_ALONE)
        tenant = await self._new_tenant()
        figures = {}
        figures["import"] = await timed(self._import(rows, tenant=tenant))
        figures["export"] = await timed(self._export(rows, tenant=tenant))
        async with self._loading(self._database.data.relationships, tenant=TENANT) as work:
            figures["load"] = await timed(work)
        await self._running.restart(None)
        return {job: each["rows a second"] for job, each in figures.items()}

    @asynccontextmanager
    async def _loading(self, rows: int, *, tenant: str) -> AsyncIterator[Work]:
        endpoint = PermifyEndpoint(self._running.addresses[:1], tenant)
        first_check = endpoint.request(next(self._database.data.checks()))
        loads = partial(self._running.metric_total, "ringward_index_loads_total")

        async def work() -> Mapping[str, float]:
            before = await loads()
            await connection.call(first_check)
            await wait_until_loaded(self._running)
            if await loads() == before:
                raise IndexNotLoaded(f"tenant {tenant} was not loaded whole; raise --service-permission-index-max-size")
            return {"rows": rows}

        async with endpoint.connect(1) as connection:
            yield work

    def _import(self, rows: int, *options: str, tenant: str = TENANT, address: str = "") -> Work:
        file = self._folder / "import.csv"
        write_csv(file, islice(self._new_tuples, rows))
        return self._command_work(rows, "import", file, *options, tenant=tenant, address=address)

    def _export(self, rows: int, *, tenant: str) -> Work:
        return self._command_work(rows, "export", self._folder / "export.jsonl", tenant=tenant)

    def _command_work(self, rows: int, *words: str | Path, tenant: str = TENANT, address: str = "") -> Work:
        """Return the work of a command that handles this many rows."""

        async def work() -> Mapping[str, float]:
            await self._command(*words, tenant=tenant, address=address)
            return {"rows": rows}

        return work

    async def _copied_tenant(self, rows: int) -> str:
        """Return a tenant with the first rows of the large one, which is created on first use."""
        tenant = f"first{rows}"
        if tenant not in self._copied_tenants:
            await self._database.add_tenant(tenant, rows=rows)
            self._copied_tenants.add(tenant)
        return tenant

    async def _new_tenant(self) -> str:
        """Create a tenant with the schema and few rows."""
        endpoint = await self._running.load(DriveData(100))
        assert isinstance(endpoint, PermifyEndpoint)
        return endpoint.tenant

    def _scaled(self, amount: int) -> int:
        return max(1, round(amount * self._scale))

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
    "cascade": Jobs.cascading,
    "merge": Jobs.merging,
    "import": Jobs.importing,
    "import-other-node": Jobs.importing_elsewhere,
    "garbage-collection": Jobs.collecting,
    "load-other-tenant": Jobs.loading_other_tenant,  # last, because its rows stay in the index
}
"""The jobs by name, in the order in which they run."""

"""Compares the cost of operations on a young database and on one with a long past, for ``--aged``.

Each database has its own node, and its own PostgreSQL server. They take turns, and the nodes are restarted for each
turn, so that every operation is the first of its kind. The removals come last, since they end the past.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from statistics import median
from typing import Any

from ringward.bench.machine import CpuMeter
from ringward.bench.operations import RequestFailed
from ringward.bench.options import BenchOptions
from ringward.bench.results import BenchRun, SystemRecord
from ringward.bench.runner import RunProgress
from ringward.bench.suites.aged_calls import AgedCalls, Operation
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, durable_server
from ringward.bench.tenant_index import wait_until_loaded
from ringward.bench.workloads.aged import SMALL_TENANT, AgedData, RecentState, fill
from ringward.model.errors import AuthzError
from ringward.model.snapshot import encode_snap_token
from ringward.sdk.errors import CallFailed
from ringward.storage.base import Storage
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from ringward.tools.local.postgres_server import PostgresServer, migrate

_BLOCKS = "SELECT sum(shared_blks_hit + shared_blks_read)::bigint FROM pg_stat_statements"
_ROWS_READ = """
SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)
"""
_STATISTICS_S = 1.0  # until the server shows the counts of a session that has ended
_TIMEOUT_S = 3_600.0

Figures = Mapping[str, float]


class AgedRunner:
    """Measures the selected systems, one after the other.

    The constructor raises ValueError for options that it cannot run.

    Attributes:
        listed: The names of the systems, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        (size,) = options.tuples
        usual = AgedData()
        self._data = AgedData(size, rewrites=size * usual.rewrites // usual.size)
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or system.name not in {"ringward", "ringward-postgres"}:
                raise ValueError(f"--aged measures ringward and ringward-postgres, got {system.name}")
            self._systems.append(system)
        self.listed = [system.name for system in self._systems]

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Measure, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """
        progress.set_total(len(self._systems) * self._options.runs)
        for system in self._systems:
            progress.describe(f"filling the databases of {system.name}")
            try:
                async with (
                    _FilledDatabase.filled(system, self._options, self._data, folder, has_past=False) as young,
                    _FilledDatabase.filled(system, self._options, self._data, folder, has_past=True) as aged,
                ):
                    async with young.node() as young_node, aged.node() as aged_node:
                        results.systems.append(SystemRecord(system.name, young_node.version, young_node.note))
                        progress.describe(f"operations on {system.name}")
                        figures = await self._compare({young: young_node, aged: aged_node}, progress)
                    progress.describe(f"removals on {system.name}")
                    figures |= await aged.removals()
            except (*FAILURES, AuthzError, CallFailed) as error:
                problems.append(f"{system.name}: {error}")
                continue
            for name, value in figures.items():
                results.measures[f"{system.name}: {name}"] = value
                progress.print(f"{system.name}: {name} {value:.2f}")
        results.complete = True

    async def _compare(self, nodes: Mapping[_FilledDatabase, RunningSystem], progress: RunProgress) -> dict[str, float]:
        """Return the median of each figure on each database, and the median of their ratios."""
        young, aged = nodes
        samples: dict[_FilledDatabase, list[Figures]] = defaultdict(list)
        for turn in range(self._options.runs):
            for database in (young, aged) if turn % 2 else (aged, young):
                samples[database].append(await database.sample(nodes[database]))
            progress.advance()
        figures = {}
        for name in samples[young][0]:
            pairs = [(one[name], other[name]) for one, other in zip(samples[young], samples[aged], strict=True)]
            figures[f"young: {name}"] = median(one for one, _ in pairs)
            figures[f"aged: {name}"] = median(other for _, other in pairs)
            # An answer from memory may need no block at all.
            figures[f"aged relative to young: {name}"] = median((other or 1) / (one or 1) for one, other in pairs)
        return figures


class _FilledDatabase:
    """A filled database: a file in the folder, or that of a server."""

    def __init__(self, system: RingwardSystem, data: AgedData, folder: Path, server: PostgresServer | None) -> None:
        self._system = system
        self._data = data
        self._folder = folder
        self._server = server
        self._recent: RecentState
        self._token = ""

    @classmethod
    @asynccontextmanager
    async def filled(
        cls, system: RingwardSystem, options: BenchOptions, data: AgedData, parent: Path, *, has_past: bool
    ) -> AsyncIterator[_FilledDatabase]:
        folder = parent / f"{system.name}-{'aged' if has_past else 'young'}"
        folder.mkdir()
        async with AsyncExitStack() as stack:
            server = None
            if system.has_postgres:
                settings = {"shared_preload_libraries": "pg_stat_statements", **options.postgres_settings}
                server = stack.enter_context(durable_server(settings))
                await asyncio.to_thread(migrate, server.uri())
            database = cls(system, data, folder, server)
            async with database._store() as store:
                database._recent = await fill(store, data, has_past=has_past)
                database._token = encode_snap_token(database._recent.snapshot, store.mark)
            for statement in ("CREATE EXTENSION pg_stat_statements", "VACUUM ANALYZE", "CHECKPOINT") if server else ():
                await database._query(statement)
            yield database

    @asynccontextmanager
    async def node(self) -> AsyncIterator[RunningSystem]:
        system = self._system
        server = self._server
        async with system.start_on(server, self._folder) if server else system.start_on_file(self._folder) as running:
            yield running

    async def sample(self, running: RunningSystem) -> Figures:
        """Run each operation once, on a new node."""
        assert running.restart is not None
        await running.restart(None)
        async with AgedCalls.to(running.addresses[0], self._data, self._recent.time, self._token) as calls:

            async def load() -> None:
                await calls.check()
                await wait_until_loaded(running)

            figures = await self._cost("loading the tenant", load, running)
            figures["loading the tenant, MB"] = await running.metric_total("ringward_index_bytes") / 1e6
            for name, operation in calls.operations.items():
                figures |= await self._cost(name, operation, running)
        await running.restart(0)
        async with AgedCalls.to(running.addresses[0], self._data, self._recent.time, self._token) as calls:
            await calls.check()
            return figures | await self._cost("a lookup without the index", calls.lookup, running)

    async def removals(self) -> Figures:
        """Remove a tenant, the history and the garbage, and return what PostgreSQL has read or SQLite has freed."""
        steps = {"deleting a small tenant": _delete_tenant, "retention": _remove_history, "collection": _collect}
        figures: dict[str, float] = {}
        file = self._folder / "ringward.db"
        if self._server is None:
            figures["aged: file before the removals, MB"] = file.stat().st_size / 1e6
        for name, remove in steps.items():
            # Opening the store reads some rows too, which are left out.
            first = await self._rows_read()
            async with self._store():
                pass
            before = await self._rows_read()
            async with self._store() as store:
                removed = await remove(store)
                await store.release_space()
            if not removed:
                raise RequestFailed("WRONG", f"{name} has removed nothing")
            if self._server is not None:
                read = await self._rows_read() - before - (before - first)
                figures[f"aged: {name}, rows removed"] = removed
                figures[f"aged: {name}, rows read"] = read
                figures[f"aged: {name}, rows read for each removed"] = read / removed
        if self._server is None:
            figures["aged: file after the removals, MB"] = file.stat().st_size / 1e6
        return figures

    async def _cost(self, name: str, operation: Operation, running: RunningSystem) -> dict[str, float]:
        blocks = await self._query(_BLOCKS) if self._server else 0
        meter = CpuMeter(running.processes)
        await operation()
        figures = {f"{name}, CPU in ms": 1e3 * sum(use.cpu_s for use in meter.read())}
        if self._server:
            figures[f"{name}, blocks"] = await self._query(_BLOCKS) - blocks
        return figures

    async def _rows_read(self) -> int:
        if self._server is None:
            return 0
        await asyncio.sleep(_STATISTICS_S)
        return int(await self._query(_ROWS_READ))

    async def _query(self, statement: str) -> Any:
        assert self._server is not None
        connection = await open_connection(PostgresSettings(self._server.uri(), statement_timeout_s=_TIMEOUT_S))
        try:
            return await connection.fetchval(statement)
        finally:
            await connection.close()

    @asynccontextmanager
    async def _store(self) -> AsyncIterator[Storage]:
        """Open the store in this process, while no node runs."""
        if self._server is None:
            store: Storage = await SqliteStorage.open(self._folder / "ringward.db")
        else:
            store = await PostgresStorage.open(PostgresSettings(self._server.uri()))
        try:
            yield store
        finally:
            await store.close()


async def _delete_tenant(store: Storage) -> int:
    rows = sum((await store.count_versions(SMALL_TENANT, 10**9)).values())
    await store.tenants.delete(SMALL_TENANT)
    return rows


async def _remove_history(store: Storage) -> int:
    return await store.history.remove(0)


async def _collect(store: Storage) -> int:
    report = await store.collect_garbage(0)
    return report.tuples_removed + report.attributes_removed

"""Defines the interface of a measured system, and runs the programs and databases that systems consist of."""

from __future__ import annotations

import asyncio
import mmap
import os
import re
import shutil
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Protocol

from ringward.bench.node_metrics import read_cache_counts, read_check_counts, read_metric
from ringward.bench.operations import (
    BATCH,
    BenchConnection,
    BenchEndpoint,
    Dataset,
    Feature,
    Request,
    Write,
)
from ringward.bench.priorities import usual_priority
from ringward.bench.results import CheckCounts, Parameter
from ringward.config.sources import TARGET_VARIABLES
from ringward.model.tuples import RelationTuple
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import PostgresServer, postgres_server
from ringward.tools.local.programs import ChildProcess, Command, NotStarted, last_lines, running

DURABLE_SETTINGS: Mapping[str, str] = {
    "shared_buffers": "1GB",
    "max_wal_size": "4GB",
    "fsync": "on",
    "synchronous_commit": "on",
    "full_page_writes": "on",
    "autovacuum": "off",  # it would add its CPU time to whichever sample it falls into
    "max_connections": "600",
    "track_commit_timestamp": "on",  # for SpiceDB's schema cache
}
"""The settings of the benchmark's PostgreSQL server; all others have PostgreSQL's defaults."""

_CALLERS = 4
_BATCHES_BEFORE_ANALYSIS = 4
_START_TIMEOUT_S = 60.0

type Load = Callable[[Dataset], Awaitable[BenchEndpoint]]
type StartPostgres = Callable[[], PostgresServer]
"""Starts the PostgreSQL server of the run with the first call, and returns it."""


class Restart(Protocol):
    """Restarts the nodes at the same addresses, with limits for their index and their cache if given."""

    async def __call__(self, index_bytes: int | None, /, cached_answers: int | None = None) -> None: ...  # noqa: D102


class BulkImport(Protocol):
    """A prepared import. Its methods raise RequestFailed or NotStarted, also when their time is up."""

    async def run(self, within_s: float) -> None:
        """Import all rows."""

    async def count(self, within_s: float) -> int:
        """Return the number of stored relationships."""


type PrepareImport = Callable[[Dataset, Iterable[RelationTuple], Path], Awaitable[BulkImport]]
"""Stores a dataset, and prepares the import of more rows.

It writes them to a file in the folder, unless an earlier call has. So a folder must always get the same rows.
"""


@dataclass(frozen=True, slots=True)
class RunningSystem:
    """A system that accepts requests.

    Attributes:
        note: Its consistency, caches and other settings that matter for a comparison.
        load: Stores a dataset, which may replace the previous one, and returns its endpoint. Raises RequestFailed.
        processes: The process ids of servers and database, by name; empty if they run elsewhere.
        measures: Figures about its start.
        metrics: The addresses of Ringward's metrics.
        restart: Restarts the nodes, and updates ``processes``.
        peer_counts: Reads the cache counters of a peer.
        program: The ``ringward`` command of its build.
        addresses: The addresses of Ringward's gRPC ports.
        prepare_import: Set if it has the feature ``import``.
        database: Its database, if the benchmark has created one in PostgreSQL.
    """

    version: str
    note: str
    load: Load
    processes: Mapping[str, int] = field(default_factory=dict)
    measures: Mapping[str, float] = field(default_factory=dict)
    metrics: Sequence[str] = ()
    features: frozenset[Feature] = frozenset()
    restart: Restart | None = None
    peer_counts: Callable[[], Awaitable[CheckCounts]] | None = None
    program: Path | None = None
    addresses: Sequence[str] = ()
    prepare_import: PrepareImport | None = None
    database: BenchDatabase | None = None

    @property
    def server_pids(self) -> Sequence[int]:
        """The ids of its processes, without the database."""
        return [pid for name, pid in self.processes.items() if name != "database"]

    async def metric_total(self, name: str, **labels: str) -> float:
        """Return the sum of a metric over all nodes, or raise MetricsUnavailable."""
        return sum([await read_metric(address, name, **labels) for address in self.metrics])

    async def check_counts(self) -> CheckCounts | None:
        """Return the current check counters, or None if the system has none.

        Raises:
            MetricsUnavailable: The counters could not be read.
        """
        if self.peer_counts:
            return await self.peer_counts()
        return await read_check_counts(self.metrics) if self.metrics else None


class BenchSystem(Protocol):
    """A system that can be started.

    Attributes:
        parameters: Its size, if it has one.
    """

    @property
    def name(self) -> str: ...  # noqa: D102

    @property
    def parameters(self) -> Mapping[str, Parameter]: ...  # noqa: D102

    def start(self, folder: Path, start_postgres: StartPostgres) -> AbstractAsyncContextManager[RunningSystem]:
        """Run the system while the context lasts, or raise NotStarted.

        Args:
            folder: An empty folder for its files.
        """


@dataclass(frozen=True, slots=True)
class BenchDatabase:
    """A database of one system."""

    server: PostgresServer
    name: str

    @property
    def uri(self) -> str:
        """Its connection URI."""
        return self.server.uri(self.name)

    async def analyse(self) -> None:
        """Vacuum, analyse and checkpoint after loading, so that none of it happens during a measurement."""
        for statement in ("VACUUM ANALYZE", "CHECKPOINT"):
            await asyncio.to_thread(self.server.execute, statement, self.name)


@contextmanager
def durable_server(settings: Mapping[str, str] | None = None) -> Iterator[PostgresServer]:
    """Run a PostgreSQL server with the durability and memory of one in production.

    Args:
        settings: The user's settings, which override ``DURABLE_SETTINGS``. Their names must be plain identifiers.

    Raises:
        NotStarted: PostgreSQL refuses one of these settings.
    """
    with postgres_server(log_at=None, through=(), environment=(), **DURABLE_SETTINGS) as server:
        if settings:
            _restart_with(server, settings)
        yield server


def _restart_with(server: PostgresServer, settings: Mapping[str, str]) -> None:
    for name, value in settings.items():
        quoted = value.replace("'", "''")
        try:
            # Unlike a line in the file of settings, this statement validates the name and the value at once.
            server.execute(f"ALTER SYSTEM SET {name} = '{quoted}'")
        except RuntimeError as error:
            reason = " ".join(str(error).rpartition("ERROR:")[2].split())
            raise NotStarted(f"PostgreSQL refuses the setting {name}={value}: {reason}") from error
    server.stop()
    try:
        server.start()
    except RuntimeError as error:
        reason = last_lines(server.folder / "log")
        # The context of the server stops it at its end, which fails unless it runs.
        (server.folder / "data" / "postgresql.auto.conf").unlink()
        server.start()
        raise NotStarted(f"PostgreSQL does not start with the given {', '.join(settings)}: {reason}") from error


@asynccontextmanager
async def delayed_server(
    server: PostgresServer, delay_ms: float, *, folder: Path
) -> AsyncIterator[tuple[PostgresServer, int]]:
    """Run a proxy that delays each round trip, and yield the server at the proxy's port and the proxy's process id.

    Raises:
        NotStarted: The proxy failed to start.
    """
    port = free_port()
    command = (sys.executable, "-m", "ringward.bench.systems.delay_proxy", *map(str, (port, server.port, delay_ms)))
    async with run_server(command, port=port, log=folder / f"delay-proxy-{port}.log") as pid:
        yield replace(server, port=port), pid


@contextmanager
def new_database(server: PostgresServer, name: str) -> Iterator[BenchDatabase]:
    """Create a database, and drop it at the end."""
    drop = f'DROP DATABASE IF EXISTS "{name}" WITH (FORCE)'
    server.execute(drop)
    server.execute(f'CREATE DATABASE "{name}"')
    try:
        yield BenchDatabase(server, name)
    finally:
        server.execute(drop)


async def store(
    endpoint: BenchEndpoint, connection: BenchConnection, dataset: Dataset, database: BenchDatabase | None
) -> None:
    """Write the tuples of a dataset, or raise RequestFailed."""
    await send_writes(connection, (endpoint.request(Write(batch)) for batch in batches(dataset.tuples())), database)


async def send_writes(connection: BenchConnection, requests: Iterator[Request], database: BenchDatabase | None) -> None:
    """Send the writes that load a dataset, several at a time, or raise RequestFailed.

    The database is analysed after the first few writes, and again at the end. Peers prepare their statements while the
    tables are empty. Without the early statistics, PostgreSQL would keep the plans for empty tables, and each batch
    would take longer than the one before.

    One write of each phase is held back and sent alone at its end. Permify answers as of its newest write, and may
    miss those that ran beside that one.
    """
    for some in (islice(requests, _BATCHES_BEFORE_ANALYSIS), requests):
        held_back = next(some, None)
        await send_all(connection, some)
        if held_back is not None:
            await connection.call(held_back)
        if database is not None:
            await database.analyse()


def batches[T](items: Iterable[T]) -> Iterator[tuple[T, ...]]:
    """Yield the items in order, ``BATCH`` at a time."""
    remaining = iter(items)
    while batch := tuple(islice(remaining, BATCH)):
        yield batch


async def send_all(connection: BenchConnection, requests: Iterator[Request]) -> None:
    """Send the requests, several at a time, or raise RequestFailed."""

    async def send_some() -> None:
        for request in requests:
            await connection.call(request)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(_CALLERS):
                group.create_task(send_some())
    except ExceptionGroup as failed:
        # Callers catch a plain RequestFailed.
        raise failed.exceptions[0] from None


@asynccontextmanager
async def run_server(
    command: Command, *, port: int, log: Path, environment: Mapping[str, str] | None = None
) -> AsyncIterator[int]:
    """Run a program while the context lasts, and yield its process id once it listens on the port.

    Args:
        log: A file for its output.
        environment: Variables in addition to those of this process.

    Raises:
        NotStarted: The program is missing, has ended, or did not listen in time.
    """
    async with _running(command, log, environment) as server:
        await server.wait_until_listening(port, within_s=_START_TIMEOUT_S)
        yield server.process.pid


async def run_program(
    command: Command, *, log: Path, environment: Mapping[str, str] | None = None, within_s: float = _START_TIMEOUT_S
) -> None:
    """Run a program to its end; raise NotStarted if it fails or times out."""
    async with _running(command, log, environment) as program:
        await program.wait_for_success(within_s=within_s)


def _running(
    command: Command, log: Path, environment: Mapping[str, str] | None
) -> AbstractAsyncContextManager[ChildProcess]:
    if not (program := shutil.which(os.fspath(command[0]))):
        raise NotStarted(f"{command[0]} is not an executable program")
    # Drop the variables that point the command line at a node: they name none of the benchmark's nodes.
    inherited = {name: text for name, text in os.environ.items() if name not in TARGET_VARIABLES.values()}
    wrapped = (*usual_priority(), program, *command[1:])
    return running(str(command[0]), wrapped, log=log, environment={**inherited, **(environment or {})})


@dataclass(frozen=True, slots=True, eq=False)
class PeerProgram:
    """A peer written in Go: either a program to start over PostgreSQL, or a server that is already running.

    In ``serve``, ``migrate`` and ``environment``, ``{uri}`` stands for the database, ``{port}`` for the port of the
    API, and ``{metrics_port}`` for that of the metrics.

    Attributes:
        where: The path of the program, or the ``host:port`` of the server.
        module: The Go module whose version is embedded in the program.
        serve: The arguments that start the server.
        connect: Given an address and the database, returns a context that yields the function that loads datasets.
        migrate: The arguments that create its tables, if that is a separate step.
        environment: Environment variables for both commands.
        cache_metrics: The names of its counters of cache lookups and of hits.
        importer: Given the function that loads datasets, returns the one that prepares an import.
    """

    name: str
    where: Path | str
    note: str
    module: str
    serve: Sequence[str]
    connect: Callable[[str, BenchDatabase | None], AbstractAsyncContextManager[Load]]
    migrate: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    parameters: Mapping[str, Parameter] = field(default_factory=dict)
    features: frozenset[Feature] = frozenset()
    cache_metrics: tuple[str, str] | None = None
    importer: Callable[[Load], PrepareImport] | None = None

    @asynccontextmanager
    async def start(self, folder: Path, start_postgres: StartPostgres) -> AsyncIterator[RunningSystem]:
        """Run the program over a new database, or use the server at the address.

        Raises:
            NotStarted: The program failed to migrate or to start.
        """
        if isinstance(self.where, str):
            async with self.connect(self.where, None) as load:
                yield self._running("unknown", f"at {self.where}, with unknown settings", load)
            return
        server = start_postgres()
        port = free_port()
        metrics_port = free_port()
        with new_database(server, self.name) as database:

            def fill(template: str) -> str:
                return template.format(uri=f"{database.uri}?sslmode=disable", port=port, metrics_port=metrics_port)

            environment = {name: fill(value) for name, value in self.environment.items()}
            if self.migrate:
                migrate: Command = (self.where, *map(fill, self.migrate))
                await run_program(migrate, log=folder / f"{self.name}-migrate.log", environment=environment)
            serve: Command = (self.where, *map(fill, self.serve))
            async with (
                run_server(serve, port=port, log=folder / f"{self.name}.log", environment=environment) as pid,
                self.connect(f"127.0.0.1:{port}", database) as load,
            ):
                processes = {"server": pid, "database": server.pid}
                version = _go_version(self.where, self.module)
                counts = None
                if self.cache_metrics:
                    lookups, hits = self.cache_metrics
                    counts = partial(read_cache_counts, f"127.0.0.1:{metrics_port}", lookups=lookups, hits=hits)
                running = self._running(version, self.note, load)
                yield replace(running, processes=processes, peer_counts=counts, database=database)

    def _running(self, version: str, note: str, load: Load) -> RunningSystem:
        prepare_import = self.importer(load) if self.importer else None
        return RunningSystem(version, note, load, features=self.features, prepare_import=prepare_import)


def _go_version(program: Path, module: str) -> str:
    """Return the version of a module that is embedded in a Go program, or ``unknown``."""
    pattern = rb"\n(?:mod|dep)\t" + re.escape(module.encode()) + rb"\t(v[0-9][^\t\n]*)"
    with program.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        found = re.search(pattern, content)
        return found[1].decode() if found else "unknown"


def system_label(system: BenchSystem) -> str:
    """Return a system's name with its size, such as ``ringward-cluster nodes=3``."""
    return " ".join((system.name, *(f"{name}={value}" for name, value in system.parameters.items())))

"""Runs Ringward as a user does: one node over a file or PostgreSQL, or a cluster."""

from __future__ import annotations

import asyncio
import itertools
import math
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Literal

from ringward.bench.node_metrics import MetricsUnavailable, read_metric
from ringward.bench.operations import Dataset, Feature
from ringward.bench.results import Parameter
from ringward.bench.systems.import_command import CommandImport
from ringward.bench.systems.permify import CACHE_OPTIONS, PermifyEndpoint, load_tenant
from ringward.bench.systems.system import (
    BenchDatabase,
    RunningSystem,
    StartPostgres,
    delayed_server,
    new_database,
    run_program,
    run_server,
)
from ringward.tools.local.ports import free_ports
from ringward.tools.local.postgres_server import PostgresServer
from ringward.tools.local.processes import process_tree, resident_bytes
from ringward.tools.local.programs import Command, NotStarted
from ringward.version import installed_version

RingKind = Literal["default", "all", "auto", "costly", "none"]

_CLUSTER_KEY = "the key of a benchmark"
_CLUSTER_START_S = 60.0
_LEASE = "50ms"
_FEATURES: frozenset[Feature] = frozenset(
    {"permify-api", "rest", "authzen", "restart", "index", "times", "changes", "import"}
)
# Loading ten million tuples outlasts the default age of a connection, and the loader does not reconnect.
_NO_MAX_AGE = "--server-max-connection-age=0s"
_INDEX_SIZE = "--service-permission-index-max-size"
_CACHED_ANSWERS = "--service-permission-cache-number-of-counters"
_RINGS = {
    "default": "-cluster",
    "all": "-cluster-all",
    "auto": "-cluster-auto",
    "costly": "-cluster-costly",
    "none": "-no-ring",
}
_AMPLE_INDEX = f"{_INDEX_SIZE}=8GiB"  # holds all datasets of a run, also one of ten million tuples


@dataclass(frozen=True, slots=True)
class RingwardSystem:
    """One configuration of Ringward.

    Attributes:
        cluster_size: The number of nodes that form a cluster; 0 for a single node.
        database_delay_ms: The time that is added to each round trip to PostgreSQL.
        baseline: The program of another build, to run instead of this one.
        options: Additional options for ``ringward serve``.
        ring: Which checks the nodes of a cluster forward. With ``none`` they form no ring.
    """

    has_postgres: bool = False
    cluster_size: int = 0
    database_delay_ms: float = 0.0
    baseline: Path | None = None
    options: tuple[str, ...] = ()
    ring: RingKind = "default"
    has_lease: bool = False
    uses_grpcio: bool = False

    @property
    def name(self) -> str:
        """The system's name, such as ``ringward-postgres-away-baseline``."""
        store = "-postgres" if self.has_postgres else ""
        kind = _RINGS[self.ring] if self.cluster_size else store
        away = "-away" if self.database_delay_ms else ""
        baseline = "-baseline" if self.baseline else ""
        lease = "-lease" if self.has_lease else ""
        grpcio = "-grpcio" if self.uses_grpcio else ""
        return f"ringward{kind}{lease}{grpcio}{away}{baseline}"

    @property
    def parameters(self) -> Mapping[str, Parameter]:
        """The size of a cluster."""
        return {"nodes": self.cluster_size} if self.cluster_size else {}

    @asynccontextmanager
    async def start(self, folder: Path, start_postgres: StartPostgres) -> AsyncIterator[RunningSystem]:
        """Run the nodes with an empty store, or raise NotStarted."""
        async with AsyncExitStack() as stack:
            processes: dict[str, int] = {}
            database = None
            store = f"--database-uri={folder / 'ringward.db'}"
            if self.has_postgres:
                server = start_postgres()
                database = stack.enter_context(new_database(server, "-".join(map(str, (self.name, self.cluster_size)))))
                await self.migrate(database.uri, folder)
                if self.database_delay_ms:
                    delayed = delayed_server(server, self.database_delay_ms, folder=folder)
                    server, _ = await stack.enter_async_context(delayed)
                store = f"--database-uri={server.uri(database.name)}"
                processes["database"] = server.pid
            yield await stack.enter_async_context(self._nodes(folder, store, database, processes))

    async def migrate(self, uri: str, folder: Path) -> None:
        """Give a database the tables of this build, with a log in the folder; raise NotStarted."""
        await run_program((self._program, "migrate", "up", f"--database-uri={uri}"), log=folder / "migrate.log")

    def start_on(self, server: PostgresServer, folder: Path) -> AbstractAsyncContextManager[RunningSystem]:
        """Run the nodes over the existing tables of a server, or raise NotStarted."""
        return self._nodes(folder, f"--database-uri={server.uri()}", None, {"database": server.pid})

    def start_on_file(self, folder: Path) -> AbstractAsyncContextManager[RunningSystem]:
        """Run a node over the existing file ``ringward.db`` in a folder, or raise NotStarted."""
        return self._nodes(folder, f"--database-uri={folder / 'ringward.db'}", None, {})

    @asynccontextmanager
    async def _nodes(
        self, folder: Path, store: str, database: BenchDatabase | None, processes: dict[str, int]
    ) -> AsyncIterator[RunningSystem]:
        """Run the nodes over a store, and add their ids to ``processes``."""
        version = await self._version(folder)
        count = self.cluster_size or 1
        # Each node gets four consecutive ports of the list: for gRPC, REST, metrics, and calls from other nodes.
        ports = free_ports(4 * count)
        grpc, rest, metrics, peers = ([f"127.0.0.1:{port}" for port in ports[kind::4]] for kind in range(4))

        async def restart(index_bytes: int | None, cached_answers: int | None = None) -> None:
            await nodes.aclose()
            for number in range(count):
                port, rest_port, metrics_port, _ = ports[4 * number : 4 * number + 4]
                # Later options override earlier ones: the user's override the defaults, and a workload's limits
                # override both.
                options = (
                    *(store, f"--http-port={rest_port}", f"--metrics-port={metrics_port}"),
                    *self._peer_options(peers, number),
                    *(_AMPLE_INDEX, _NO_MAX_AGE),
                    *(("--grpc-transport=grpcio",) if self.uses_grpcio else ()),
                    *self.options,
                    *(() if index_bytes is None else (f"{_INDEX_SIZE}={math.ceil(index_bytes / 1024)}KiB",)),
                    *(() if cached_answers is None else (f"{_CACHED_ANSWERS}={cached_answers}",)),
                )
                pid = await nodes.enter_async_context(self._node(folder, port, *options))
                processes["server" if count == 1 else f"server-{number + 1}"] = pid
            if self.cluster_size and self.ring != "none":
                await _wait_for_cluster(metrics)

        async def load(dataset: Dataset) -> PermifyEndpoint:
            endpoint = await load_tenant(grpc, dataset, None)  # Ringward needs no statistics while it is loaded
            if database is not None:
                await database.analyse()
            return replace(endpoint, rest_addresses=rest)

        async with AsyncExitStack() as nodes:
            measures = {}
            began_s = time.monotonic()
            await restart(None)  # the first start: there is nothing to stop yet
            if not self.cluster_size:
                measures["start to ready, s"] = time.monotonic() - began_s
                measures["memory when idle, MB"] = resident_bytes(process_tree(processes["server"])) / 1e6
            if self.has_lease:
                command = (self._program, "lease", "set", _LEASE, f"--address={grpc[0]}")
                await run_program(command, log=folder / "lease.log")
            yield RunningSystem(
                version,
                self._note(),
                load,
                processes,
                measures,
                metrics,
                _FEATURES,
                restart,
                program=self._program,
                addresses=grpc,
                prepare_import=partial(
                    CommandImport.prepare, program=self._program, address=grpc[0], numbers=itertools.count(1)
                ),
                database=database,
            )

    async def _version(self, folder: Path) -> str:
        """Return the version of the build that is measured."""
        if self.baseline is None:
            return installed_version()
        await run_program((self.baseline, "version"), log=folder / "version.log")
        return (folder / "version.log").read_text(encoding="utf-8").strip().removeprefix("v")

    @property
    def _program(self) -> Path:
        return self.baseline or Path(sys.executable).with_name("ringward")

    @asynccontextmanager
    async def _node(self, folder: Path, port: int, *options: str) -> AsyncIterator[int]:
        command: Command = (
            *(self._program, "serve", "--server-host=127.0.0.1", f"--grpc-port={port}"),
            f"--database-engine={'postgres' if self.has_postgres else 'sqlite'}",
            *("--metrics-enabled", "--log-level=error", "--server-rate-limit=0"),
            *(*CACHE_OPTIONS, *options),
        )
        async with run_server(command, port=port, log=folder / f"ringward-{port}.log") as pid:
            yield pid

    def _peer_options(self, peers: list[str], number: int) -> tuple[str, ...]:
        if not self.cluster_size or self.ring == "none":
            return ()
        return (
            *("--distributed-enabled", f"--distributed-address=static://{','.join(peers)}"),
            *(f"--distributed-port={peers[number].partition(':')[2]}", f"--distributed-advertise={peers[number]}"),
            f"--distributed-cluster-key={_CLUSTER_KEY}",
            *(() if self.ring == "default" else (f"--distributed-forward={self.ring}",)),
        )

    def _note(self) -> str:
        nodes = f"{self.cluster_size} nodes over one " if self.cluster_size else ""
        store = f"{nodes}PostgreSQL, 20 connections a node" if self.has_postgres else "embedded store, durable"
        delay = f"database {self.database_delay_ms:g} ms away" if self.database_delay_ms else ""
        lease = f"a read lease of {_LEASE}" if self.has_lease else ""
        program = f"the program {self.baseline}" if self.baseline else ""
        return "; ".join(filter(None, ("every answer fully consistent", store, delay, lease, program, *self.options)))


async def _wait_for_cluster(metrics: list[str]) -> None:
    """Wait until each node has all nodes in its ring, or raise NotStarted."""
    try:
        async with asyncio.timeout(_CLUSTER_START_S):
            for address in metrics:
                while await _ring_size(address) < len(metrics):  # noqa: ASYNC110 - the nodes know, not this process
                    await asyncio.sleep(0.05)
    except TimeoutError:
        raise NotStarted(f"{len(metrics)} nodes did not form a cluster within {_CLUSTER_START_S:g} s") from None


async def _ring_size(address: str) -> float:
    try:
        return await read_metric(address, "ringward_ring_members")
    except MetricsUnavailable:
        return 0

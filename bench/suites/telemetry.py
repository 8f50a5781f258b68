"""Compares the CPU of a check on a bare node and on nodes with telemetry, for ``--telemetry``.

The nodes share one database, and take turns. This process is the caller and the collector of traces.
"""

from __future__ import annotations

import random
import secrets
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from importlib.util import find_spec
from itertools import chain, cycle, islice
from pathlib import Path
from statistics import median

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ringward.bench.load.load import Call, LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.machine import CpuMeter
from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import BenchConnection, RequestFailed
from ringward.bench.options import BenchOptions
from ringward.bench.results import BenchRun, SystemRecord
from ringward.bench.runner import RunProgress
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.connections import connect_native
from ringward.bench.systems.permify import PermifyEndpoint, load_tenant
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, durable_server
from ringward.bench.workloads.applications import DriveApplication
from ringward.bench.workloads.requests import NewRequests
from ringward.tools.local.ports import free_port

_CALLERS = 64
_CONNECTIONS = 4
_REPEATED = 500  # questions
_NEW_PER_S = 6_000  # so many new checks are encoded before a sample, since encoding would slow the callers down
_CPU = "CPU of the node, µs"
_BARE = "bare"
_PRODUCTION = "production"
_TRACE_FLAGS = {"unsampled": "00", _PRODUCTION: "01"}  # of the nodes whose calls have a traceparent


class TelemetryRunner:
    """Measures repeated and new checks on each node.

    The constructor raises ValueError for options that it cannot run.

    Attributes:
        listed: The names of the nodes, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        system, *others = systems = choose_systems(options)
        if others or not isinstance(system, RingwardSystem) or system.name != "ringward-postgres":
            names = ", ".join(each.name for each in systems)
            raise ValueError(f"--telemetry measures only ringward-postgres, got {names}")
        if len(options.tuples) > 1:
            raise ValueError(f"--telemetry takes one size, got {len(options.tuples)}: give --tuples once")
        if find_spec("ringward._native") is None:
            raise ValueError("--telemetry needs the native transport: with grpcio, the callers cannot saturate a node")
        self._options = options
        self._system = system
        self._data = DriveApplication(options.tuples[0])
        self.listed = [_BARE, "unsampled", "traced", _PRODUCTION]

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Measure, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """
        progress.set_total(2 * self._options.runs)
        progress.describe("starting the nodes")
        try:
            async with AsyncExitStack() as stack:
                nodes = await self._start(stack, folder)
                bare = nodes[0].running
                results.systems.append(SystemRecord(self._system.name, bare.version, bare.note))
                for kind in ("repeated", "new"):
                    progress.describe(f"{kind} checks")
                    for name, value in (await self._compare(nodes, kind, progress)).items():
                        results.measures[name] = value
                        progress.print(f"{name} {value:.2f}")
                await nodes[-1].verify_decisions()
        except FAILURES as error:
            problems.append(str(error))
        results.complete = True

    async def _start(self, stack: AsyncExitStack, folder: Path) -> list[_ComparedNode]:
        from ringward._native import CallerTls  # noqa: PLC0415 - it may not be built

        server = stack.enter_context(durable_server(self._options.postgres_settings))
        async with self._system.start_on(server, folder) as writer:
            endpoint = await load_tenant(writer.addresses, self._data, None)
        server.execute("VACUUM ANALYZE")
        certificate, private_key = _self_signed()
        (folder / "cert.pem").write_bytes(certificate)
        (folder / "key.pem").write_bytes(private_key)
        key = secrets.token_hex()
        collector = await stack.enter_async_context(_collector())
        tracer = ("--tracer-enabled", "--tracer-exporter=otlp", f"--tracer-endpoint={collector}")
        options_of = {
            _BARE: ("--metrics-enabled=false",),
            _PRODUCTION: (
                *tracer,
                *("--grpc-tls-enabled", f"--grpc-tls-cert-path={folder}/cert.pem"),
                f"--grpc-tls-key-path={folder}/key.pem",
                *("--authn-enabled", "--authn-method=preshared", f"--authn-preshared-keys={key}"),
                *("--decisions-enabled", f"--decisions-path={folder}/decisions.jsonl", "--decisions-sample-allowed=1"),
            ),
        }
        nodes = []
        for name in self.listed:
            options = ("--service-preload=*", *options_of.get(name, tracer), *self._system.options)
            running = await stack.enter_async_context(replace(self._system, options=options).start_on(server, folder))
            headers = {"authorization": f"Bearer {key}"} if name == _PRODUCTION else {}
            tls = CallerTls(certificate, certificate, private_key, "localhost") if name == _PRODUCTION else None
            connecting = connect_native([*running.addresses] * _CONNECTIONS, headers, tls)
            nodes.append(_ComparedNode(name, running, endpoint, await stack.enter_async_context(connecting)))
        return nodes

    async def _compare(self, nodes: Sequence[_ComparedNode], kind: str, progress: RunProgress) -> Mapping[str, float]:
        """Return the median of each figure for one kind of check."""
        options = self._options
        schedule = Schedule(
            options.duration, callers=options.callers or _CALLERS, rate_per_s=options.rate, arrivals=options.arrivals
        )
        calls = {node.name: self._calls(node.endpoint, kind) for node in nodes}
        prepared = round((options.rate or _NEW_PER_S) * (options.warm_up + options.duration))
        figures: dict[str, list[float]] = defaultdict(list)
        for turn in range(options.runs):
            samples = {}
            for node in nodes[:: -1 if turn % 2 else 1]:
                own = chain([*islice(calls[node.name], prepared)], calls[node.name])
                await node.send(own, replace(schedule, duration_s=options.warm_up))
                samples[node.name] = await node.sample(own, replace(schedule, seed=turn))
            for name, sample in samples.items():
                sample["CPU, relative to a bare node"] = sample[_CPU] / samples[_BARE][_CPU]
                for figure, value in sample.items():
                    figures[f"{name}: {kind} check: {figure}"].append(value)
            progress.advance()
        return {name: median(values) for name, values in figures.items()}

    def _calls(self, endpoint: PermifyEndpoint, kind: str) -> Iterator[Call]:
        checks = NewRequests(self._data, part=1 if kind == "new" else 2).operations(0, 1)
        calls = ((check, endpoint.request(check)) for check in checks)
        return calls if kind == "new" else cycle(islice(calls, _REPEATED))


@dataclass(frozen=True, slots=True)
class _ComparedNode:
    name: str
    running: RunningSystem
    endpoint: PermifyEndpoint
    connection: BenchConnection

    async def sample(self, calls: Iterator[Call], schedule: Schedule) -> dict[str, float]:
        """Send calls, and return the figures by name."""
        left_out_before = await self._left_out()
        meter = CpuMeter({"server": self.running.processes["server"]})
        result = await self.send(calls, schedule)
        (use,) = meter.read()
        if not result.completed or not use.cpu_s:
            raise RequestFailed("NOT_SENT", "a sample had too few checks; raise --tuples or --duration")
        return {
            _CPU: use.cpu_s * 1e6 / result.completed,
            "checks a second": result.completed / (result.ended_s - result.began_s),
            "p99, ms": percentile_ms(result.latencies_s, 99),
            "traces left out, %": 100 * (await self._left_out() - left_out_before) / result.completed,
        }

    async def send(self, calls: Iterator[Call], schedule: Schedule) -> LoadResult:
        """Send calls; raise RequestFailed if any fails."""
        if self.name in _TRACE_FLAGS:
            calls = _with_traceparents(calls, _TRACE_FLAGS[self.name])
        result = await generate_load(self.endpoint, self.connection, calls, schedule)
        if result.errors:
            raise RequestFailed(", ".join(result.errors), f"checks failed on the node {self.name}")
        return result

    async def verify_decisions(self) -> None:
        """Raise RequestFailed if the node has dropped decisions, which would make its checks look cheap."""
        (address,) = self.running.metrics
        if lost := await read_metric(address, "ringward_telemetry_items_total", signal="decisions", outcome="lost"):
            raise RequestFailed("DATA_LOSS", f"the node {self.name} has lost {lost:.0f} decisions")

    async def _left_out(self) -> float:
        return 0.0 if self.name == _BARE else await self.running.metric_total("ringward_traces_left_out_total")


def _with_traceparents(calls: Iterable[Call], flags: str) -> Iterator[Call]:
    """Give each call a trace of its own, as an instrumented client does."""
    for check, request in calls:
        traceparent = f"00-{random.getrandbits(128):032x}-{random.getrandbits(64):016x}-{flags}"
        yield check, request._replace(headers=(("traceparent", traceparent),))


@asynccontextmanager
async def _collector() -> AsyncIterator[str]:
    """Accept and discard OTLP over HTTP while the context lasts, and yield the URL."""

    async def discard(request: web.BaseRequest) -> web.Response:
        await request.release()
        return web.Response(content_type="application/x-protobuf")

    runner = web.ServerRunner(web.Server(discard))
    await runner.setup()
    try:
        port = free_port()
        await web.TCPSite(runner, "127.0.0.1", port).start()
        yield f"http://127.0.0.1:{port}"
    finally:
        await runner.cleanup()


def _self_signed() -> tuple[bytes, bytes]:
    """Return a new certificate for localhost and its key, as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=localhost")
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now + timedelta(days=90))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
    certificate = builder.sign(key, hashes.SHA256())
    return certificate.public_bytes(Encoding.PEM), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

"""Creates the parts of a node and connects them, and starts and stops them in order."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from ringward.api.context import ApiContext
from ringward.api.grpc_host import GrpcHost
from ringward.api.health import Health, NodeStatus
from ringward.api.limits.admission import AdmissionControl
from ringward.api.limits.cluster_limit import ClusterLimit
from ringward.api.observation.loop_meter import LoopMeter
from ringward.api.observation.observation import CallObserver, Observation
from ringward.api.observation.slow_calls import SlowCalls, SlowCheckKeeper
from ringward.api.observation.traces import CallTraces
from ringward.api.rest.console.routes import CommandPort
from ringward.api.rest.host import RestHost
from ringward.api.rpc.inspect import InspectService
from ringward.api.rpc.playground import PlaygroundService
from ringward.api.services import Services, StreamEndpoint
from ringward.api.tls import ListenerTls
from ringward.auth.authenticator import Authenticator
from ringward.auth.keys import is_token_subject
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.preload import Preloader
from ringward.corrections.erasure import ErasureService
from ringward.node.activity import PeerTraffic
from ringward.node.check_stack import CheckStack
from ringward.node.cluster import Cluster, RingView
from ringward.node.decision_log import DecisionLog
from ringward.node.erasure import NodeLogEraser
from ringward.node.exporting import ExportQueues
from ringward.node.faults.database import warning_about
from ringward.node.faults.monitor import FaultMonitor
from ringward.node.housekeeping import CollectionCounts, garbage_collected, release_free_space, remove_old_history
from ringward.node.load import LoadReporter
from ringward.node.memory import ShortCollections
from ringward.node.metrics.parts import MeasuredParts
from ringward.node.operating import measuring
from ringward.node.overview.description import describe_single_node
from ringward.node.services import services_of, tails_of
from ringward.node.settings import NodeSettings
from ringward.node.stores import unacknowledged_commits
from ringward.node.transports import Transports
from ringward.storage.base import Storage

if TYPE_CHECKING:
    from ringward.node.metrics.measurements import Measurements
    from ringward.telemetry.tracing import Tracer


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeResources:
    """What a node opens before its other parts are created.

    Attributes:
        name: Identifies this run of the node to an erasure.
        tls: The encrypted listeners, by protocol.
    """

    name: str
    tls: Mapping[str, ListenerTls]
    health: Health
    measured: Measurements | None
    export_queues: ExportQueues
    tracer: Tracer | None
    operations_url: str
    profiler_url: str
    storage: Storage
    authenticator: Authenticator
    cluster_limit: ClusterLimit | None
    decisions: DecisionLog

    @property
    def slow_checks(self) -> SlowCheckKeeper | None:
        """Records slow checks, if ``decisions.keep_slow`` is on."""
        return self.decisions.recorder.slow if self.decisions.recorder else None


class NodeAssembly:
    """The connected parts of a node, which do nothing before ``running``.

    Attributes:
        drained: Set when an operator tells the node to leave the cluster.
    """

    def __init__(self, settings: NodeSettings, resources: NodeResources) -> None:
        self._settings = settings
        self._resources = resources
        self.drained = asyncio.Event()

        transports = Transports(settings.grpc_transport)
        view = RingView(settings, transports, resources.tls.get("peer")) if settings.cluster else None
        self._checks = self._new_check_stack(view)
        self._meter = LoopMeter(lambda: self._checks.heads.read_in_progress)
        self._load = self._new_load_reporter()
        self._cluster = self._new_cluster(view) if view else None
        invoker = self._checks.invoker(self._cluster.router if self._cluster else None)

        self._tails = tails_of(settings, resources.storage, invoker)
        self._playground = PlaygroundService(is_enabled=bool(settings.http and settings.http.console))
        services = self._new_services(invoker)
        admission = AdmissionControl(
            resources.authenticator, settings.limits, resources.cluster_limit, settings.staleness
        )
        observation = _observation(settings, services, resources, self._meter)
        api_context = ApiContext(services, resources.health, admission, observation)
        self.grpc_host = transports.clients(settings, api_context, resources.tls.get("grpc"))
        grpc = partial(_command_port_of, self.grpc_host, tls="grpc" in resources.tls)
        self.rest_host = _rest_host(settings, api_context, resources.tls.get("http"), grpc)

        self._collections = CollectionCounts()
        self.collector = ShortCollections(self._checks.size_bytes)
        self._parts = self._measured_parts(admission)
        self._faults = FaultMonitor(
            self._parts,
            database=settings.database,
            decisions=resources.decisions,
            replica_lag_s=lambda: resources.measured.replica_lag_s if resources.measured else None,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve while the context lasts."""
        settings = self._settings
        checks = self._checks
        health = self._resources.health
        storage = self._resources.storage
        hosts = (self.grpc_host, self.rest_host) if self.rest_host else (self.grpc_host,)
        # The order matters. The node joins and warms up before it listens for clients. At the end, in reverse, it
        # announces its leave and drains, ends the streams, stops the listeners, and only then closes the peer port.
        async with (
            measuring(self._resources.measured, self._parts, settings),
            kept_running(*self._background_jobs()),
            self._cluster.running() if self._cluster else _preloaded(checks.preloader, health, settings),
            _listening(hosts, health, settings.grace_s),
            garbage_collected(storage, settings.database.garbage_collection, self._collections, checks.tenants.pacer),
            self._tails.running(),  # ends before the listeners, which would otherwise wait for the watchers
            self._resources.decisions.streams.running(),
            _leaving(self._cluster, health, settings.drain_s),
        ):
            health.serve(
                storage.ping,
                partial(checks.heads.age_within, settings.staleness.outage_s),
                partial(warning_about, storage, settings.database),
            )
            yield

    def _new_check_stack(self, view: RingView | None) -> CheckStack:
        tracer = self._resources.tracer
        is_placed_here = view.is_placed_here if view else lambda _: True
        checks = CheckStack.over(
            self._resources.storage, self._settings, is_placed_here=is_placed_here, is_traced=tracer is not None
        )
        if tracer is not None:
            tracer.sampling.limit.is_busy = lambda: checks.tenants.pacer.is_busy
        return checks

    def _new_load_reporter(self) -> LoadReporter:
        resources = self._resources
        calls = resources.measured.calls if resources.measured else None
        count_commits = partial(unacknowledged_commits, resources.storage, self._settings.database)
        if calls:
            calls.outcomes.unacknowledged_commits = count_commits
            calls.outcomes.attributed_waits_s = self._meter.waits_of_call_s
        # The cluster and the fault monitor need the reporter too, so the lambdas look them up only when called.
        return LoadReporter(
            self._checks,
            resources.health,
            calls,
            lambda: self._cluster.traffic() if self._cluster else PeerTraffic(),
            meter=self._meter,
            unacknowledged_commits=count_commits,
            own_findings=lambda: self._faults.findings(),  # noqa: PLW0108 - see above
        )

    def _new_cluster(self, view: RingView) -> Cluster:
        health = self._resources.health
        tracer = self._resources.tracer
        return Cluster(
            view,
            self._checks,
            storage=self._resources.storage,
            load=self._load,
            reach=health.reach,
            stop=self.drained.set,
            tracer=tracer,
        )

    def _new_services(self, invoker: Invoker) -> Services:
        settings = self._settings
        resources = self._resources
        cluster = self._cluster
        inspect = InspectService(
            resources.storage,
            invoker,
            describe=cluster.admin.describe_cluster if cluster else partial(describe_single_node, self._load.report),
            cluster=cluster.admin if cluster else None,
            decision_sink=settings.decisions.sink if settings.decisions else None,
        )
        logs = NodeLogEraser(resources.name, resources.decisions, resources.storage, settings.database.engine, cluster)
        is_person = partial(is_token_subject, resources.authenticator, settings.auth)
        return services_of(
            settings,
            resources.storage,
            invoker,
            self._tails,
            inspect=inspect,
            erasure=ErasureService(resources.storage, invoker, logs=logs, is_person=is_person),
            decisions=resources.decisions,
            cluster=cluster,
            playground=self._playground,
            bulks=resources.measured.calls.bulks if resources.measured else None,
        )

    def _measured_parts(self, admission: AdmissionControl) -> MeasuredParts:
        resources = self._resources
        return MeasuredParts(
            storage=resources.storage,
            check_stack=self._checks,
            admission=admission,
            tails=self._tails,
            collections=self._collections,
            health=resources.health,
            host=self.grpc_host,
            tls=resources.tls,
            cluster=self._cluster,
            export_queues=resources.export_queues,
            collector=self.collector,
            load=self._load,
            meter=self._meter,
            slow_checks=resources.slow_checks,
            trace_limit=resources.tracer.sampling.limit if resources.tracer else None,
        )

    def _background_jobs(self) -> list[Callable[[], Awaitable[None]]]:
        resources = self._resources
        checks = self._checks
        jobs: list[Callable[[], Awaitable[None]]] = [
            resources.authenticator.keep_current,
            self._playground.serve,
            self._meter.run,  # first, so that the first reading of the load has its figures
            self._load.activity.run,
            self._faults.run,
            partial(release_free_space, resources.storage, checks.tenants.pacer),
            partial(checks.tenants.run, resources.storage.schedule, is_in_ring=self._cluster is not None),
            *(listener.follow_files for listener in resources.tls.values()),
        ]
        if resources.cluster_limit is not None:
            jobs.append(resources.cluster_limit.keep_filled)
        if retention_s := self._settings.database.history_retention_s:
            failures = self._collections.history_failures
            jobs.append(partial(remove_old_history, resources.storage, retention_s, checks.tenants.pacer, failures))
        return jobs


def _observation(settings: NodeSettings, services: Services, resources: NodeResources, meter: LoopMeter) -> Observation:
    """Return the observers of calls, with metrics last so that they find the call's span."""
    observers: list[CallObserver] = []
    if resources.tracer is not None:
        observers.append(CallTraces(resources.tracer))
    if settings.slow_call_s:
        # Streams and the playground's validations are expected to take long, so they are not logged as slow.
        streams = {name for name, endpoint in services.endpoints.items() if isinstance(endpoint, StreamEndpoint)}
        unlogged = {*streams, "/ringward.v1.Playground/Validate"}
        observers.append(SlowCalls(settings.slow_call_s, unlogged, meter=meter, keeper=resources.slow_checks))
    if resources.measured is not None:
        observers.append(resources.measured.calls)
    return Observation(*observers)


def _command_port_of(host: GrpcHost, *, tls: bool) -> CommandPort:
    return CommandPort(int(host.address.rpartition(":")[2]), tls)


def _rest_host(
    settings: NodeSettings, api_context: ApiContext, tls: ListenerTls | None, grpc: Callable[[], CommandPort]
) -> RestHost | None:
    if settings.http is None:
        return None
    return RestHost(
        api_context,
        settings.http,
        host=settings.host,
        max_message_bytes=settings.max_message_bytes,
        ssl_context=tls.http_context() if tls else None,
        connection_age_s=settings.connection_age_s,
        asks_for_tokens=settings.auth is not None,
        grpc=grpc,
    )


@asynccontextmanager
async def _preloaded(preloader: Preloader, health: Health, settings: NodeSettings) -> AsyncIterator[None]:
    """Begin the context once a single node has loaded the tenants of ``service.preload``, or run out of time."""
    if settings.preload:
        health.reach(NodeStatus.WARMING_UP)
        await preloader.load(settings.warm_up_s)
    yield


@asynccontextmanager
async def _leaving(cluster: Cluster | None, health: Health, drain_s: float) -> AsyncIterator[None]:
    """At the end of the context, announce the shutdown and keep serving for ``drain_s`` so that balancers notice."""
    try:
        yield
    finally:
        health.leave()
        if cluster:
            cluster.leave()
        await asyncio.sleep(drain_s)


@asynccontextmanager
async def _listening(hosts: Sequence[GrpcHost | RestHost], health: Health, grace_s: float) -> AsyncIterator[None]:
    """Listen on all hosts while the context lasts, then stop them concurrently so that they share one grace period."""
    started: list[GrpcHost | RestHost] = []
    try:
        for host in hosts:
            await host.start()
            started.append(host)
        yield
    finally:
        health.leave()
        async with asyncio.TaskGroup() as stopping:
            for host in started:
                stopping.create_task(host.stop(grace_s))

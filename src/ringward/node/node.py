"""Assembles a node from its store, invoker, services and listeners.

Start at ``open_node``.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from ringward.api.auth.keys import is_token_subject, opened_authenticator
from ringward.api.context import ApiContext
from ringward.api.grpc_host import GrpcHost
from ringward.api.health import Health, NodeStatus
from ringward.api.limits.admission import AdmissionControl
from ringward.api.limits.background import BackgroundCalls
from ringward.api.limits.cluster_limit import opened_cluster_limit
from ringward.api.limits.send_budget import SendBudget
from ringward.api.observation.observation import CallIds, CallObserver, Observation
from ringward.api.observation.slow_calls import SlowCalls
from ringward.api.observation.traces import CallTraces
from ringward.api.rest.host import RestHost
from ringward.api.rpc.backup import BackupService
from ringward.api.rpc.bundle import BundleListService, BundleService
from ringward.api.rpc.commit_messages import CommitEncoder, CommitMessages
from ringward.api.rpc.data import ChangesService, DataService
from ringward.api.rpc.feed_options import FeedOptions
from ringward.api.rpc.inspect import InspectService
from ringward.api.rpc.lease import LeaseService
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.api.rpc.playground import PlaygroundService
from ringward.api.rpc.relationships import RelationshipService
from ringward.api.rpc.schema import SchemaService
from ringward.api.rpc.tenancy import TenancyService
from ringward.api.rpc.watch import WatchService
from ringward.api.services import Services, StreamEndpoint
from ringward.api.tls import ListenerTls
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.preload import Preloader
from ringward.cluster.task_group import kept_running
from ringward.cluster.watch.tails import Tails
from ringward.insight.erasure import ErasureService
from ringward.insight.explain.explainer import Explainer
from ringward.insight.impact.comparer import SchemaComparer
from ringward.insight.moments import Moments
from ringward.insight.past import PastService, PresentServices
from ringward.insight.replay.replayer import Replayer
from ringward.insight.service import InsightService
from ringward.insight.undo import UndoService
from ringward.node.activity import PeerTraffic
from ringward.node.check_stack import CheckStack
from ringward.node.cluster import Cluster, RingView
from ringward.node.decision_log import NO_DECISION_LOG, DecisionLog, opened_decision_log
from ringward.node.erasure import NodeLogEraser, announcing_log, new_node_name
from ringward.node.exporting import ExportQueues, logs_sent, opened_tracer
from ringward.node.faults.database import warning_about
from ringward.node.faults.monitor import FaultMonitor
from ringward.node.housekeeping import CollectionCounts, garbage_collected, remove_old_history
from ringward.node.load import LoadReporter
from ringward.node.memory import ShortCollections
from ringward.node.metrics.parts import MeasuredParts
from ringward.node.operating import measurements_of, measuring, operations_served, profiles_served
from ringward.node.overview.description import describe_single_node
from ringward.node.settings import NodeSettings
from ringward.node.stores import opened_storage, storage_place, unacknowledged_commits
from ringward.node.transports import Transports
from ringward.proto.ringward.v1.inspect_pb2 import DescribeClusterRequest
from ringward.storage.base import Storage
from ringward.telemetry.call_metrics import BulkCounts
from ringward.telemetry.logs import LogTap

if TYPE_CHECKING:
    from ringward.node.metrics.measurements import Measurements
    from ringward.telemetry.tracing import Tracer


@dataclass(frozen=True, slots=True)
class Node:
    """A running node.

    A URL is empty if the node does not serve it.

    Attributes:
        grpc_address: ``host:port`` for clients on this machine.
        storage_place: Where the data is, for messages.
        asks_for_tokens: Whether clients must authenticate.
        drained: Set when an operator tells the node to leave the cluster.
        operations_url: Where metrics and health are served.
        reopen_decision_log: See ``DecisionFile.reopen``; None unless the log is a file.
        host: What the listeners are bound to; empty for every interface.
        collector: Takes over Python's garbage collector if it is entered, which only the owner of the process may do.
    """

    grpc_address: str
    storage_place: str
    health: Health
    rest_url: str = ""
    is_grpc_encrypted: bool = False
    asks_for_tokens: bool = False
    drained: asyncio.Event = field(default_factory=asyncio.Event)
    operations_url: str = ""
    profiler_url: str = ""
    reopen_decision_log: Callable[[], None] | None = None
    console_url: str = ""
    host: str = ""
    collector: ShortCollections = field(default_factory=ShortCollections)

    async def serve_until(self, stop: asyncio.Event) -> None:
        """Wait until the event is set or the node is drained, then report NOT_SERVING so that no new calls come."""
        async with asyncio.TaskGroup() as group:
            ends = [group.create_task(event.wait()) for event in (stop, self.drained)]
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            for end in ends:
                end.cancel()
        self.health.leave()


@asynccontextmanager
async def open_services(settings: NodeSettings) -> AsyncIterator[Services]:
    """Yield the services of a node without any transport, over a store of their own."""
    async with opened_storage(settings.database) as storage:
        checks = CheckStack.over(storage, settings)
        invoker = checks.invoker()
        describe = partial(describe_single_node, LoadReporter(checks, Health(), None).report)
        inspect = InspectService(storage, invoker, describe=describe, cluster=None)
        logs = NodeLogEraser(new_node_name(), NO_DECISION_LOG, storage, settings.database.engine, None)
        erasure = ErasureService(storage, invoker, logs=logs, is_person=lambda _caller: False)
        tails = _tails(settings, storage, invoker)
        yield _services(settings, storage, invoker, tails, inspect=inspect, erasure=erasure)


@asynccontextmanager
async def open_node(settings: NodeSettings, log_tap: LogTap | None = None) -> AsyncIterator[Node]:
    """Run a node while the context lasts; at its end, running calls get ``grace_s`` to finish.

    Args:
        log_tap: The source of log events, if they are to be sent to a collector.

    Raises:
        StorageFailed, Misconfigured, Unavailable: The node cannot start. The message says why.
    """
    tls = _tls_of_listeners(settings)
    health = Health()
    measured = measurements_of(settings)
    export_queues: ExportQueues = {}
    name = new_node_name()
    # Telemetry and the operations port open first, so that a node that waits for its database can be observed.
    async with (
        logs_sent(settings.telemetry, log_tap, export_queues),
        opened_tracer(settings.telemetry, export_queues) as tracer,
        operations_served(settings, health, measured) as operations_url,
        profiles_served(settings) as profiler_url,
        opened_storage(announcing_log(settings, name)) as storage,
        opened_authenticator(settings.auth, settings.insight) as authenticator,
        opened_cluster_limit(settings.limits) as cluster_limit,
        opened_decision_log(settings, storage, export_queues) as decisions,
    ):
        transports = Transports(settings.grpc_transport)
        view = RingView(settings, transports, tls.get("peer")) if settings.cluster else None
        is_placed_here = view.is_placed_here if view else lambda _: True
        check_stack = CheckStack.over(storage, settings, is_placed_here=is_placed_here, is_traced=tracer is not None)
        if tracer is not None:
            tracer.sampling.limit.is_busy = lambda: check_stack.room.is_busy
        drained = asyncio.Event()
        calls = measured.calls if measured else None
        count_commits = partial(unacknowledged_commits, storage, settings.database)
        if calls:
            calls.outcomes.unacknowledged_commits = count_commits
        # ``cluster`` and ``faults`` need the reporter too, so the lambdas look them up only when they are called.
        load = LoadReporter(
            check_stack,
            health,
            calls,
            lambda: cluster.traffic() if cluster else PeerTraffic(),
            unacknowledged_commits=count_commits,
            own_findings=lambda: faults.findings(),  # noqa: PLW0108 - see above
        )
        cluster: Cluster | None = (
            Cluster(view, check_stack, load=load, reach=health.reach, stop=drained.set, tracer=tracer) if view else None
        )
        invoker = check_stack.invoker(cluster.router if cluster else None)
        tails = _tails(settings, storage, invoker)
        inspect = InspectService(
            storage,
            invoker,
            describe=cluster.admin.describe_cluster if cluster else partial(describe_single_node, load.report),
            cluster=cluster.admin if cluster else None,
            decision_sink=settings.decisions.sink if settings.decisions else None,
        )
        logs = NodeLogEraser(name, decisions, storage, settings.database.engine, cluster)
        erasure = ErasureService(
            storage, invoker, logs=logs, is_person=partial(is_token_subject, authenticator, settings.auth)
        )
        playground = PlaygroundService(is_enabled=bool(settings.http and settings.http.console))
        services = _services(
            settings,
            storage,
            invoker,
            tails,
            inspect=inspect,
            erasure=erasure,
            decisions=decisions,
            cluster=cluster,
            playground=playground,
            bulks=calls.bulks if calls else None,
        )
        admission = AdmissionControl(authenticator, settings.limits, cluster_limit, settings.staleness)
        api_context = ApiContext(services, health, admission, _observation(settings, services, tracer, measured))
        host = transports.clients(settings, api_context, tls.get("grpc"))
        rest_host = _rest_host(settings, api_context, tls.get("http"))
        hosts = (host, rest_host) if rest_host else (host,)
        background = [
            check_stack.heads.watch_writer,
            check_stack.follower.keep_renewing,
            check_stack.indexes.run,
            check_stack.preloader.run,
            *(some.follow_files for some in tls.values()),
        ]
        background.append(partial(check_stack.heads.transitions.run, storage.schedule))
        # A member of a ring that only answers peers from memory would otherwise miss an outage or a new timeline.
        if cluster or check_stack.follower.follows_tenants:
            background.append(check_stack.follower.run)
        if cluster_limit is not None:
            background.append(cluster_limit.keep_filled)
        collections = CollectionCounts()
        if retention_s := settings.database.history_retention_s:
            background.append(
                partial(remove_old_history, storage, retention_s, check_stack.room, collections.history_failures)
            )
        collector = ShortCollections(check_stack.size_bytes)
        parts = MeasuredParts(
            storage,
            check_stack,
            admission,
            tails,
            collections,
            health,
            host,
            tls,
            cluster,
            export_queues,
            collector,
            load,
            tracer.sampling.limit if tracer else None,
        )
        faults: FaultMonitor = FaultMonitor(
            parts,
            database=settings.database,
            decisions=decisions,
            replica_lag_s=lambda: measured.replica_lag_s if measured else None,
        )
        # The order matters. The node joins and warms up before it listens for clients. At the end, in reverse, it
        # announces its leave and drains, ends the streams, stops the listeners, and only then closes the peer port.
        async with (
            measuring(measured, parts, settings),
            kept_running(authenticator.keep_current, playground.serve, load.activity.run, faults.run, *background),
            cluster.running() if cluster else _preloaded(check_stack.preloader, health, settings),
            _listening(hosts, health, settings.grace_s),
            garbage_collected(storage, settings.database.garbage_collection, collections, check_stack.room),
            tails.running(),  # ends before the listeners, which would otherwise wait for the watchers
            decisions.streams.running(),
            _leaving(cluster, health, settings.drain_s),
        ):
            health.serve(
                storage.ping,
                partial(check_stack.heads.age_within, settings.staleness.outage_s),
                partial(warning_about, storage, settings.database),
            )
            yield Node(
                host.address,
                storage_place(settings.database),
                health,
                rest_url=rest_host.url if rest_host else "",
                is_grpc_encrypted="grpc" in tls,
                asks_for_tokens=settings.auth is not None,
                drained=drained,
                operations_url=operations_url,
                profiler_url=profiler_url,
                reopen_decision_log=decisions.file.reopen if decisions.file else None,
                console_url=f"{rest_host.url}/console" if rest_host and settings.http and settings.http.console else "",
                host=settings.host,
                collector=collector,
            )


def _tls_of_listeners(settings: NodeSettings) -> Mapping[str, ListenerTls]:
    """Return the TLS state of each encrypted listener, by protocol.

    Raises:
        Misconfigured: A certificate or key cannot be used.
    """
    given = {
        "grpc": settings.grpc_tls,
        "http": settings.http_tls if settings.http else None,
        "peer": settings.cluster.tls if settings.cluster else None,
    }
    return {name: ListenerTls(tls) for name, tls in given.items() if tls}


def _observation(
    settings: NodeSettings, services: Services, tracer: Tracer | None, measured: Measurements | None
) -> Observation:
    """Return the observers of calls, with metrics last so that they find the call's span."""
    observers: list[CallObserver] = [CallIds()]
    if tracer is not None:
        observers.append(CallTraces(tracer))
    if settings.slow_call_s:
        # Streams and the playground's validations are expected to take long, so they are not logged as slow.
        streams = {name for name, endpoint in services.endpoints.items() if isinstance(endpoint, StreamEndpoint)}
        observers.append(SlowCalls(settings.slow_call_s, {*streams, "/ringward.v1.Playground/Validate"}))
    if measured is not None:
        observers.append(measured.calls)
    return Observation(*observers)


def _rest_host(settings: NodeSettings, api_context: ApiContext, tls: ListenerTls | None) -> RestHost | None:
    if settings.http is None:
        return None
    return RestHost(
        api_context,
        settings.http,
        host=settings.host,
        max_message_bytes=settings.max_message_bytes,
        ssl_context=tls.http_context() if tls else None,
        connection_age_s=settings.connection_age_s,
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


def _tails(settings: NodeSettings, storage: Storage, invoker: Invoker) -> Tails[CommitMessages]:
    return Tails(
        storage,
        CommitEncoder(storage.mark).messages_of,
        commit_wait=invoker.commit_wait,
        kept_commits=settings.database.watch_buffer_size,
        refresh_s=settings.watch.heartbeat_interval_s,
        size_of=CommitMessages.size_bytes,
    )


def _services(  # noqa: PLR0913 - the composition root
    settings: NodeSettings,
    storage: Storage,
    invoker: Invoker,
    tails: Tails[CommitMessages],
    *,
    inspect: InspectService,
    erasure: ErasureService,
    decisions: DecisionLog = NO_DECISION_LOG,
    cluster: Cluster | None = None,
    playground: PlaygroundService | None = None,
    bulks: BulkCounts | None = None,
) -> Services:
    forwarder = cluster.forwarder if cluster else None
    data = DataService(storage, invoker, settings.database.max_data_per_write)
    permission = PermissionService(invoker, decisions.recorder, forwarder, bulks)
    lookup = LookupService(invoker, forwarder)
    relationships = RelationshipService(storage, invoker)
    explainer = Explainer(storage, invoker)
    present = PresentServices(permission, lookup, data, relationships, explainer)
    describe = partial(inspect.describe_cluster, DescribeClusterRequest())
    budget = SendBudget()
    return Services.of(
        {
            "Permission": permission,
            "Checks": permission,
            "Lookup": lookup,
            "Schema": SchemaService(storage, invoker),
            "Data": data,
            "Changes": ChangesService(data),
            "Relationships": relationships,
            "Bundle": BundleService(storage.bundles),
            "Bundles": BundleListService(storage.bundles),
            "Backup": BackupService(storage, invoker),
            "Inspect": inspect,
            "Lease": LeaseService(storage.lease, invoker.commit_wait, describe=describe),
            "Erasure": erasure,
            "Past": PastService(Moments(storage, invoker), invoker, present),
            "Undo": UndoService(storage, invoker, retention_s=settings.database.history_retention_s),
            "Playground": playground or PlaygroundService(is_enabled=False),
            "Tenancy": TenancyService(storage.tenants, invoker),
            "Watch": WatchService(tails, settings.watch, storage.mark, budget),
            "Feed": WatchService(tails, settings.watch, storage.mark, budget, partial(FeedOptions, storage, invoker)),
            "Insight": InsightService(
                explainer,
                Replayer(invoker, mark=storage.mark),
                SchemaComparer(storage, invoker),
                decisions.streams,
                storage,
            ),
        },
        invoker.commit_wait,
        BackgroundCalls(invoker.room, settings.limits),
    )

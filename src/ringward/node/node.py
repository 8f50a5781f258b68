"""Opens the store and the other resources of a node, and runs the parts that ``assembly.py`` builds on them.

Start at ``open_node``.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

from ringward.api.health import Health
from ringward.api.limits.cluster_limit import opened_cluster_limit
from ringward.api.rpc.inspect import InspectService
from ringward.api.services import Services
from ringward.auth.keys import opened_authenticator
from ringward.corrections.erasure import ErasureService
from ringward.node.assembly import NodeAssembly, NodeResources
from ringward.node.check_stack import CheckStack
from ringward.node.decision_log import NO_DECISION_LOG, opened_decision_log
from ringward.node.erasure import NodeLogEraser, announcing_log, new_node_name
from ringward.node.exporting import ExportQueues, logs_sent, opened_tracer
from ringward.node.load import LoadReporter
from ringward.node.memory import ShortCollections
from ringward.node.operating import measurements_of, operations_served, profiles_served
from ringward.node.overview.description import describe_single_node
from ringward.node.services import services_of, tails_of
from ringward.node.settings import NodeSettings
from ringward.node.start_checks import ensure_node_can_start, tls_of_listeners
from ringward.node.stores import opened_storage, storage_place
from ringward.telemetry.logs import LogTap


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
        tails = tails_of(settings, storage, invoker)
        yield services_of(settings, storage, invoker, tails, inspect=inspect, erasure=erasure)


@asynccontextmanager
async def open_node(settings: NodeSettings, log_tap: LogTap | None = None) -> AsyncIterator[Node]:
    """Run a node while the context lasts; at its end, running calls get ``grace_s`` to finish.

    Args:
        log_tap: The source of log events, if they are to be sent to a collector.

    Raises:
        StorageFailed, Misconfigured, Unavailable: The node cannot start. The message says why.
    """
    async with _opened_resources(settings, log_tap) as resources:
        assembly = NodeAssembly(settings, resources)
        async with assembly.running():
            rest_url = assembly.rest_host.url if assembly.rest_host else ""
            log_file = resources.decisions.file
            yield Node(
                assembly.grpc_host.address,
                storage_place(settings.database),
                resources.health,
                rest_url=rest_url,
                is_grpc_encrypted="grpc" in resources.tls,
                asks_for_tokens=settings.auth is not None,
                drained=assembly.drained,
                operations_url=resources.operations_url,
                profiler_url=resources.profiler_url,
                reopen_decision_log=log_file.reopen if log_file else None,
                console_url=f"{rest_url}/console" if settings.http and settings.http.console else "",
                host=settings.host,
                collector=assembly.collector,
            )


@asynccontextmanager
async def _opened_resources(settings: NodeSettings, log_tap: LogTap | None) -> AsyncIterator[NodeResources]:
    tls = tls_of_listeners(settings)
    health = Health()
    measured = measurements_of(settings, health)
    export_queues: ExportQueues = {}
    name = new_node_name()
    # Telemetry and the operations port open first, so that a node that waits for its database can be observed. The
    # store opens as late as it can, since it may migrate the database.
    async with (
        logs_sent(settings.telemetry, log_tap, export_queues),
        opened_tracer(settings.telemetry, export_queues) as tracer,
        operations_served(settings, health, measured) as operations_url,
        profiles_served(settings) as profiler_url,
        opened_authenticator(settings.auth, settings.insight) as authenticator,
        opened_cluster_limit(settings.limits) as cluster_limit,
        opened_storage(announcing_log(settings, name), partial(ensure_node_can_start, settings)) as storage,
        opened_decision_log(settings, storage, export_queues) as decisions,
    ):
        yield NodeResources(
            name=name,
            tls=tls,
            health=health,
            measured=measured,
            export_queues=export_queues,
            tracer=tracer,
            operations_url=operations_url,
            profiler_url=profiler_url,
            storage=storage,
            authenticator=authenticator,
            cluster_limit=cluster_limit,
            decisions=decisions,
        )

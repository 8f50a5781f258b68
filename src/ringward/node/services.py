"""Creates the services of the API over a store and an invoker."""

from __future__ import annotations

from functools import partial

from ringward.api.limits.background import BackgroundCalls
from ringward.api.limits.send_budget import SendBudget
from ringward.api.rpc.backup import BackupService
from ringward.api.rpc.bundle import BundleListService, BundleService
from ringward.api.rpc.cluster import ClusterService
from ringward.api.rpc.commit_messages import CommitEncoder, CommitMessages
from ringward.api.rpc.data import ChangesService, DataService
from ringward.api.rpc.feed_options import FeedOptions
from ringward.api.rpc.grants import GrantService
from ringward.api.rpc.inspect import InspectService
from ringward.api.rpc.lease import LeaseService
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.api.rpc.playground import PlaygroundService
from ringward.api.rpc.relationships import RelationshipService
from ringward.api.rpc.schema import SchemaService
from ringward.api.rpc.tenancy import TenancyService
from ringward.api.rpc.watch import WatchService
from ringward.api.services import Services
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.watch.tails import Tails
from ringward.corrections.cascade.plain_delete import RestrictionsService
from ringward.corrections.cascade.service import CascadeService
from ringward.corrections.erasure import ErasureService
from ringward.corrections.undo import UndoService
from ringward.explain.explainer import Explainer
from ringward.explain.impact.comparer import SchemaComparer
from ringward.explain.impact.previewer import PreviewService
from ringward.explain.replay.replayer import Replayer
from ringward.history.moments import Moments
from ringward.insight.past import PastService, PresentServices
from ringward.insight.service import InsightService
from ringward.node.cluster import Cluster
from ringward.node.decision_log import NO_DECISION_LOG, DecisionLog
from ringward.node.settings import NodeSettings
from ringward.storage.base import Storage
from ringward.telemetry.call_metrics import BulkCounts


def tails_of(settings: NodeSettings, storage: Storage, invoker: Invoker) -> Tails[CommitMessages]:
    """Create the tails from which Watch is served."""
    return Tails(
        storage,
        CommitEncoder(storage.mark).messages_of,
        commit_wait=invoker.tenants.commit_wait,
        kept_commits=settings.database.watch_buffer_size,
        refresh_s=settings.watch.heartbeat_interval_s,
        size_of=CommitMessages.size_bytes,
    )


def services_of(  # noqa: PLR0913 - the composition root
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
    """Create the services of the API, given those that depend on how the node runs."""
    forwarder = cluster.forwarder if cluster else None
    data = DataService(storage, invoker, settings.database.max_data_per_write)
    permission = PermissionService(invoker, decisions.recorder, forwarder, bulks)
    lookup = LookupService(invoker, forwarder)
    relationships = RelationshipService(storage, invoker)
    explainer = Explainer(storage, invoker)
    present = PresentServices(permission, lookup, data, relationships, explainer)
    budget = SendBudget()
    return Services.of(
        {
            "Permission": permission,
            "Checks": permission,
            "Lookup": lookup,
            "Grants": GrantService(storage, invoker, forwarder),
            "Schema": SchemaService(storage, invoker),
            "Data": data,
            "Changes": ChangesService(data),
            "Relationships": relationships,
            "Bundle": BundleService(storage, invoker),
            "Bundles": BundleListService(storage.bundles),
            "Backup": BackupService(storage, invoker),
            "Inspect": inspect,
            "Cluster": ClusterService(cluster.admin if cluster else None),
            "Lease": LeaseService(storage.lease, invoker.tenants.commit_wait),
            "Erasure": erasure,
            "Past": PastService(Moments(storage, invoker), invoker, present),
            "Undo": UndoService(storage, invoker, retention_s=settings.database.history_retention_s),
            "Cascade": CascadeService(storage, invoker),
            "Restrictions": RestrictionsService(storage, invoker, data),
            "Preview": PreviewService(storage, invoker, data),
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
        invoker.tenants.commit_wait,
        BackgroundCalls(invoker.tenants.pacer, settings.limits),
    )

"""Lists the parts of a node that metrics read.

Unlike the other modules here, it does not import the Prometheus client, so a node without metrics can use it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ringward.api.grpc_host import GrpcHost
from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.loop_meter import LoopMeter
from ringward.api.observation.slow_calls import SlowCheckKeeper
from ringward.api.tls import ListenerTls
from ringward.cluster.peers.node_info import NodeState
from ringward.cluster.watch.tails import Tails
from ringward.node.check_stack import CheckStack
from ringward.node.cluster import Cluster
from ringward.node.exporting import ExportQueues
from ringward.node.housekeeping import CollectionCounts
from ringward.node.load import LoadReporter
from ringward.node.memory import ShortCollections
from ringward.node.overview.verdict import verdict_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, ClusterVerdict
from ringward.storage.base import Storage
from ringward.telemetry.sampling import BusyLimit


@dataclass(frozen=True, slots=True)
class MeasuredParts:
    """The parts of a node that metrics read.

    Attributes:
        tls: The encrypted listeners, by protocol.
    """

    storage: Storage
    check_stack: CheckStack
    admission: AdmissionControl
    tails: Tails[Any]
    collections: CollectionCounts
    health: Health
    host: GrpcHost
    tls: Mapping[str, ListenerTls]
    cluster: Cluster | None
    export_queues: ExportQueues
    collector: ShortCollections
    load: LoadReporter
    meter: LoopMeter
    slow_checks: SlowCheckKeeper | None
    trace_limit: BusyLimit | None

    def own_verdict(self) -> ClusterVerdict:
        """Return the verdict on this node and those that it misses, without calling a peer or the database."""
        # If the node is joining or leaving, the health in its load says so.
        own = ClusterNode(state=NodeState.SERVING.value, load=self.load.summary(with_causes=False))
        missing = self.cluster.admin.missing_nodes() if self.cluster else ()
        return verdict_of([own, *missing], with_causes=False)

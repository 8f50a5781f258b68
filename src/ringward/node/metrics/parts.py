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
from ringward.api.tls import ListenerTls
from ringward.cluster.watch.tails import Tails
from ringward.node.check_stack import CheckStack
from ringward.node.cluster import Cluster
from ringward.node.exporting import ExportQueues
from ringward.node.housekeeping import CollectionCounts
from ringward.node.memory import ShortCollections
from ringward.storage.base import Storage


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

"""Lists the files whose services a node offers to clients."""

from __future__ import annotations

from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import (
    backup_pb2,
    bundles_pb2,
    cascade_pb2,
    changes_pb2,
    checks_pb2,
    cluster_pb2,
    erasure_pb2,
    feed_pb2,
    grants_pb2,
    insight_pb2,
    inspect_pb2,
    lease_pb2,
    lookup_pb2,
    past_pb2,
    playground_pb2,
    preview_pb2,
    relationships_pb2,
    undo_pb2,
)

SERVICE_FILES = (
    service_pb2.DESCRIPTOR,
    checks_pb2.DESCRIPTOR,
    lookup_pb2.DESCRIPTOR,
    grants_pb2.DESCRIPTOR,
    insight_pb2.DESCRIPTOR,
    bundles_pb2.DESCRIPTOR,
    backup_pb2.DESCRIPTOR,
    changes_pb2.DESCRIPTOR,
    feed_pb2.DESCRIPTOR,
    relationships_pb2.DESCRIPTOR,
    inspect_pb2.DESCRIPTOR,
    erasure_pb2.DESCRIPTOR,
    playground_pb2.DESCRIPTOR,
    past_pb2.DESCRIPTOR,
    undo_pb2.DESCRIPTOR,
    cascade_pb2.DESCRIPTOR,
    preview_pb2.DESCRIPTOR,
    lease_pb2.DESCRIPTOR,
    cluster_pb2.DESCRIPTOR,
)

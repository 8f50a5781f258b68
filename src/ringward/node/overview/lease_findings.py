"""Finds problems with the read lease in the reports of a cluster's nodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.node import activity
from ringward.node.overview.wording import names_of, percent
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode
from ringward.proto.ringward.v1.lease_pb2 import StoredLease
from ringward.storage.lease import MAX_LEASE_MS

MIN_WAITING_SHARE = 0.01


def lease_findings(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the findings about the read lease."""
    # All nodes of a ring have the same database, so any reading will do.
    stored = next((node.load.lease.stored for node in nodes if node.load.lease.HasField("stored")), None)
    if stored is None or not stored.wait_ms:
        return
    if stored.wait_ms > stored.lease_ms:
        yield _unfinished(stored)
    if distant := [node for node in nodes if _is_too_distant(node)]:
        yield _too_short(stored, distant)


def _unfinished(stored: StoredLease) -> ClusterFinding:
    value = f"{stored.lease_ms}ms" if stored.lease_ms else "0"
    return ClusterFinding(
        severity="degraded",
        kind="lease_unfinished",
        text=(
            f"A change of the read lease to {stored.lease_ms} ms is unfinished, "
            f"so writes still wait {stored.wait_ms} ms."
        ),
        advice=f"A change takes up to about a second. If it was interrupted, run: ringward lease set {value}",
    )


def _is_too_distant(node: ClusterNode) -> bool:
    waits, calls = _recent_counts([node])
    return node.load.lease.needed_ms > 0 and waits > MIN_WAITING_SHARE * calls


def _too_short(stored: StoredLease, nodes: Sequence[ClusterNode]) -> ClusterFinding:
    addresses = [node.address for node in nodes]
    needed_ms = max(node.load.lease.needed_ms for node in nodes)
    if needed_ms > MAX_LEASE_MS:
        advice = f"No lease up to the limit of {MAX_LEASE_MS} ms would do. Move the node closer to the database."
    else:
        advice = f"{needed_ms} ms would do. If writes may take that much longer, run: ringward lease set {needed_ms}ms"
    return ClusterFinding(
        severity="degraded",
        kind="lease_too_short",
        text=(
            f"{names_of(addresses)}: the read lease of {stored.lease_ms} ms is too short for the round trip to the "
            f"database, so {percent(*_recent_counts(nodes))} of checks and lookups still wait for it."
        ),
        advice=advice,
        nodes=addresses,
    )


def _recent_counts(nodes: Sequence[ClusterNode]) -> tuple[int, int]:
    """Return how many recent calls waited despite the lease, and how many there were in all."""
    recent = [each for node in nodes for each in node.load.intervals[-activity.RECENT_STEPS :]]
    return sum(each.lease_waits for each in recent), sum(each.lease_calls for each in recent)

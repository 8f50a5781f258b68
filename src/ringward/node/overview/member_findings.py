"""Finds the nodes that are missing from a cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.node.overview.wording import about
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode


def member_findings(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the findings about nodes that gave no report."""
    yield from about(
        [node for node in nodes if node.state == "unreachable"],
        severity="failing",
        kind="node_unreachable",
        text="the node is unreachable, so its own clients may get no answers",
        advice="See whether it runs, and whether the other nodes can reach its peer port.",
    )
    yield from about(
        [node for node in nodes if node.state == "refused"],
        severity="failing",
        kind="node_refused",
        text="the node is kept out of the ring, but may still serve its own clients",
        advice="Compare its database, cluster key and release with those of the other nodes.",
    )

"""Finds the nodes that are missing from a cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.cluster.member import AbsenceKind
from ringward.cluster.membership.absences import GRACE_S
from ringward.node.overview.wording import about, duration
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode

HELD_OUT = "held_out"
"""The ``absence`` of a refused node that has only restarted too often."""

_LOOK = "See whether it runs, and whether the other nodes can reach its peer port."
_DRAIN = "If it is gone for good, run `ringward cluster drain --force` with its address."


def member_findings(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the findings about nodes that gave no report."""
    unreachable = [node for node in nodes if node.state == "unreachable"]
    yield from about(
        [node for node in unreachable if node.absence in (AbsenceKind.OVERDUE, "")],
        severity="failing",
        kind="node_unreachable",
        text="the node is unreachable, so its own clients may get no answers",
        advice=f"{_LOOK} {_DRAIN}",
    )
    yield from about(
        [node for node in unreachable if node.absence == AbsenceKind.RECENT],
        severity="degraded",
        kind="node_unreachable",
        text="the node is unreachable, so its own clients may get no answers",
        advice=f"This is normal for up to {duration(GRACE_S)} while a node starts or is replaced. {_LOOK}",
    )
    yield from about(
        [node for node in unreachable if node.absence == AbsenceKind.STOPPED],
        severity="degraded",
        kind="node_left",
        text="the node has shut down and not returned, but the membership backend still lists it",
        advice=f"Start it again. {_DRAIN}",
    )
    yield from about(
        [node for node in unreachable if node.absence == AbsenceKind.LEFT],
        severity="note",
        kind="node_left",
        text="the node has shut down or was drained",
    )
    refused = [node for node in nodes if node.state == "refused"]
    yield from about(
        [node for node in refused if node.absence == HELD_OUT],
        severity="degraded",
        kind="node_refused",
        text="the node has restarted or vanished repeatedly, so it is kept out of the ring for a short while",
        advice="If nobody restarted it, look at its log and at the network.",
    )
    yield from about(
        [node for node in refused if node.absence != HELD_OUT],
        severity="failing",
        kind="node_refused",
        text="the node is kept out of the ring, but may still serve its own clients",
        advice="Compare its database, cluster key and release with those of the other nodes.",
    )

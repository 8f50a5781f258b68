"""Finds out whether a cluster rejects all checks and writes for their callers' keys or tokens.

Anyone can send a bad key, so unknown keys mean nothing while others are accepted. If none is accepted, the
applications may be locked out, or a stranger may be calling an idle cluster. A node can tell these apart only if it
recognizes a key that it has recently revoked, so only that is failing.

Other calls don't count: an operator's key often still works, and would hide the fault from the one who looks for it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.node import activity
from ringward.node.overview.wording import about
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode
from ringward.telemetry.call_outcomes import REJECTIONS

MIN_REJECTED_CALLS = 3
"""In the last minute. Fewer may be a mistyped key."""


def lockout_findings(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the findings about callers that are locked out, given the nodes that have sent a report."""
    if sum(map(_rejected_calls, nodes)) < MIN_REJECTED_CALLS:
        return
    without_callers = [node for node in nodes if _accepts_none(node, steps=activity.RECENT_STEPS)]
    rejecting = [node for node in without_callers if _rejected_calls(node)]
    with_revoked_keys = filter(_has_seen_revoked_key, nodes)
    if locked := [node for node in with_revoked_keys if node in rejecting or _rejects_most(node)]:
        yield from about(
            locked,
            severity="failing" if len(without_callers) == len(nodes) else "degraded",
            kind="callers_locked_out",
            text="most or all checks and writes are rejected, and callers use recently removed or restricted keys",
            advice="Restore the keys in authn.keys_file, or give the applications their new keys.",
        )
    elif all(_accepts_none(node, steps=activity.STEPS) for node in nodes):
        yield from about(
            rejecting,
            severity="degraded",
            kind="all_calls_rejected",
            text="all checks and writes are rejected, since their keys or tokens are invalid or lack the role",
            advice=(
                "If applications should be calling, they are locked out: see their errors, and compare their keys or "
                "tokens with the nodes' authn settings."
            ),
        )


def _rejected_calls(node: ClusterNode, *, steps: int = activity.STEPS) -> int:
    return sum(
        each.rejected_writes + sum(each.refusals.get(status, 0) for status in REJECTIONS)
        for each in node.load.intervals[-steps:]
    )


def _rejects_most(node: ClusterNode) -> bool:
    """Return whether a node has lately rejected more checks and writes than it has answered."""
    intervals = node.load.intervals[-activity.RECENT_STEPS :]
    answered = sum(counts.ok for each in intervals for kind, counts in each.outcomes.items() if kind != "other")
    return _rejected_calls(node, steps=activity.RECENT_STEPS) > answered


def _accepts_none(node: ClusterNode, *, steps: int) -> bool:
    """Return whether a node is known to have accepted no check or write in its newest ``steps`` intervals."""
    intervals = node.load.intervals[-steps:]
    if not intervals or not intervals[-1].outcomes:
        return False
    outcomes = (counts for each in intervals for kind, counts in each.outcomes.items() if kind != "other")
    return not any(counts.ok or counts.failed or counts.refused for counts in outcomes)


def _has_seen_revoked_key(node: ClusterNode) -> bool:
    return any(finding.kind == "revoked_key_used" for finding in node.load.own_findings.findings)

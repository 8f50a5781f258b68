"""Judges from the reports of a cluster's nodes whether it is well, and says why not.

kinds.py lists the kinds of findings.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy

from ringward.api.health import NodeStatus
from ringward.node import activity
from ringward.node.overview.bottlenecks import with_bottlenecks
from ringward.node.overview.call_findings import call_findings
from ringward.node.overview.kinds import SEVERITIES
from ringward.node.overview.lease_findings import lease_findings
from ringward.node.overview.lockout_findings import lockout_findings
from ringward.node.overview.member_findings import member_findings
from ringward.node.overview.wording import about, duration, names_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode, ClusterVerdict, NodeLoad
from ringward.telemetry.call_outcomes import HANGING_COMMITS, SLOW_S

MAX_SLOW_SHARE = 0.01
MIN_HIGH_USAGE = 0.9

_SERVING = NodeStatus.SERVING.value


def verdict_of(nodes: Sequence[ClusterNode], *, with_causes: bool) -> ClusterVerdict:
    """Return the verdict on a cluster.

    Args:
        with_causes: Whether findings may quote errors, which can name any tenant.
    """
    reporting = [node for node in nodes if node.state not in ("unreachable", "refused")]
    findings = [
        *member_findings(nodes),
        *_of_health(reporting),
        *_of_commits(reporting),
        *lockout_findings(reporting),
        *_reported_by(reporting),
        *call_findings(nodes),
        *lease_findings(reporting),
        *_of_outage_bounds(reporting),
        *_of_load(reporting),
        *_of_unknowns(reporting),
    ]
    findings = with_bottlenecks(findings, reporting)
    findings.sort(key=lambda finding: SEVERITIES.index(finding.severity))
    if not with_causes:
        for finding in findings:
            finding.cause = ""
    worst = findings[0].severity if findings else "note"
    return ClusterVerdict(state="healthy" if worst == "note" else worst, findings=findings)


def _of_health(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    by_status: dict[str, list[ClusterNode]] = {}
    by_warning: dict[str, list[ClusterNode]] = {}
    for node in nodes:
        status = node.load.health if node.state == _SERVING and node.HasField("load") else node.state
        if status != _SERVING:
            by_status.setdefault(status, []).append(node)
        if node.load.warning:
            by_warning.setdefault(node.load.warning, []).append(node)
    for status, found in by_status.items():
        if status.startswith("the store"):
            advice = "Look at the database. The node's log has the reason."
            yield from about(found, severity="failing", kind="store_failing", text=status, advice=advice)
        else:
            text = f"the node is {status}"
            advice = "This is normal during a rollout."
            yield from about(found, severity="degraded", kind="node_not_serving", text=text, advice=advice)
    for warning, found in by_warning.items():
        yield from about(found, severity="degraded", kind="node_warning", text=warning)


def _reported_by(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    """Yield the nodes' own findings, each once for all nodes that report it, with the cause of the first."""
    merged: dict[tuple[str, str, str], ClusterFinding] = {}
    for node in nodes:
        for own in node.load.own_findings.findings:
            finding = merged.setdefault((own.kind, own.severity, own.text), deepcopy(own))
            finding.nodes.append(node.address)
    for finding in merged.values():
        finding.text = f"{names_of(finding.nodes)}: {finding.text}."
        # A node of a later release may have more severities.
        if finding.severity not in SEVERITIES:
            finding.severity = "unknown"
        yield finding


def _of_commits(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    if addresses := [node.address for node in nodes if node.load.unacknowledged_commits]:
        yield ClusterFinding(
            severity="failing",
            kind="commits_unacknowledged",
            text=f"{names_of(addresses)}: commits have been waiting for the database for over a second.",
            cause=HANGING_COMMITS,
            advice="If a synchronous standby is missing, bring it back or remove it from synchronous_standby_names.",
            nodes=addresses,
        )


def _of_outage_bounds(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    by_bound: dict[float, list[str]] = {}
    for node in nodes:
        if node.load.HasField("max_outage_staleness_s"):
            by_bound.setdefault(node.load.max_outage_staleness_s, []).append(node.address)
    if len(by_bound) > 1:
        bounds = "; ".join(f"{bound_s:g} s on {names_of(by_bound[bound_s])}" for bound_s in sorted(by_bound))
        yield ClusterFinding(
            severity="degraded",
            kind="outage_bounds_differ",
            text=f"The nodes differ in service.max_outage_staleness: {bounds}.",
            advice="Give all nodes the same value. In an outage, nodes can miss the last writes of one that has 0.",
            nodes=[address for addresses in by_bound.values() for address in addresses],
        )


def _of_load(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    yield from about(
        [node for node in nodes if _is_slow(node.load)],
        severity="degraded",
        kind="checks_slow",
        text="more than one check or lookup in a hundred takes over a second",
        advice="The slow calls in the node's log show where the time went.",
    )
    yield from about(
        [node for node in nodes if _is_cpu_high(node.load)],
        severity="degraded",
        kind="cpu_high",
        text="CPU is near a full core, which is about all that a node can use",
        advice="See which tenants are busiest, or add nodes.",
    )
    yield from about(
        [node for node in nodes if _is_memory_high(node.load)],
        severity="degraded",
        kind="memory_high",
        text="memory is near its limit",
        advice="Raise the limit, or lower service.permission.index.max_size.",
    )
    yield from about(
        [node for node in nodes if _has_silent_owner(node.load)],
        severity="degraded",
        kind="owner_silent",
        text="forwarded checks got no answer from their owner, and were answered here",
        advice="Look at the other nodes, and at the network between them.",
    )


def _is_slow(load: NodeLoad) -> bool:
    if SLOW_S not in load.bounds_s:
        return False
    bucket = list(load.bounds_s).index(SLOW_S)
    recent = load.intervals[-activity.RECENT_STEPS :]
    slow = sum(each.calls[-1] - each.calls[bucket] - each.slow_invalid_calls for each in recent)
    return slow > MAX_SLOW_SHARE * sum(each.calls[-1] for each in recent)


def _has_silent_owner(load: NodeLoad) -> bool:
    return any(each.unanswered > each.unanswered_rushed for each in load.intervals[-activity.RECENT_STEPS :])


def _is_cpu_high(load: NodeLoad) -> bool:
    recent = load.intervals[-activity.RECENT_STEPS :]
    # Every node uses a full core while it starts.
    if len(recent) < activity.RECENT_STEPS:
        return False
    return sum(each.cpu_s for each in recent) >= MIN_HIGH_USAGE * sum(each.length_s for each in recent)


def _is_memory_high(load: NodeLoad) -> bool:
    if not load.intervals or not load.memory_limit_bytes:
        return False
    return load.intervals[-1].memory_bytes >= MIN_HIGH_USAGE * load.memory_limit_bytes


def _of_unknowns(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    yield from about(
        [node for node in nodes if not node.load.bounds_s],
        severity="unknown",
        kind="calls_unknown",
        text="calls and errors are unknown, since neither metrics nor the console are on",
        advice="Set metrics.enabled or server.http.console to true.",
    )
    yield from about(
        [node for node in nodes if len(node.load.intervals) < activity.STEPS],
        severity="note",
        kind="node_started",
        text=f"started less than {duration(activity.STEPS * activity.STEP_S)} ago, so the figures cover less time",
    )

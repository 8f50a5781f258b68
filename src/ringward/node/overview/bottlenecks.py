"""Finds out whether slow, failing or refused checks lack CPU, wait for the database, or both.

A busy node and a distant database are no faults in themselves. So a bottleneck is named only on a node that has one of
the findings in ``_SYMPTOMS``. ``api/observation/loop_meter.py`` takes the measurements.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ringward.node import activity
from ringward.node.overview.wording import about, names_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode
from ringward.telemetry.call_outcomes import SLOW_S

MIN_SATURATED_S = SLOW_S
"""Enough to make a check slow."""

MIN_DATABASE_WAIT_S = SLOW_S / 2
"""Less than that, since the meter misses the start and the end of each wait."""

_MIN_OWN_WORK_SHARE = 0.7  # of the saturated time
_DOUBTFUL_SHARE = 0.1  # likewise
_SYMPTOMS = ("checks_slow", "checks_failing", "checks_refused", "store_failing")
_LOG_ADVICE = "The node's log has the details."


class _Bottlenecks(NamedTuple):
    """The addresses of the nodes, by what holds them up.

    Attributes:
        database: The nodes that were measured to wait for it.
        storeless: The nodes whose store fails.
    """

    cpu: set[str]
    database: set[str]
    storeless: set[str]


def with_bottlenecks(findings: Sequence[ClusterFinding], nodes: Sequence[ClusterNode]) -> list[ClusterFinding]:
    """Return the findings followed by those about bottlenecks, and rewrite the advice that would only be a guess."""
    affected = {address for finding in findings if finding.kind in _SYMPTOMS for address in finding.nodes}
    storeless = {address for finding in findings if finding.kind == "store_failing" for address in finding.nodes}
    nodes = [node for node in nodes if node.address in affected]
    short = [node for node in nodes if _lacks_cpu(node)]
    waiting = [node for node in nodes if _waits_for_database(node)]
    bottlenecks = _Bottlenecks(
        cpu={node.address for node in short},
        database={node.address for node in waiting},
        storeless=storeless,
    )
    for finding in findings:
        if finding.kind in ("checks_slow", "checks_failing", "store_failing"):
            finding.advice = _advice_for(finding, bottlenecks)
    slow_database = about(
        # A store that fails is more than slow, and has its own finding.
        [node for node in waiting if node.address not in storeless],
        severity="degraded",
        kind="database_slow",
        text="the database is slow to return its newest snapshot",
        advice="Look at the database's CPU, disks and locks, and at the pooler and the network in front of it.",
    )
    return [*findings, *_of_cpu(short), *slow_database]


def _of_cpu(nodes: Sequence[ClusterNode]) -> Iterator[ClusterFinding]:
    yield from about(
        [node for node in nodes if not _is_busy_with_own_work(node)],
        severity="degraded",
        kind="cpu_shortage",
        text="the node does not get the CPU time that it needs",
        advice="Raise its CPU limit to a full core, or move other programs off its machine.",
    )
    yield from about(
        [node for node in nodes if _is_busy_with_own_work(node)],
        severity="degraded",
        kind="cpu_shortage",
        text="the node has more work than its one core can do",
        advice="See which tenants are busiest, or add nodes.",
    )


def _advice_for(finding: ClusterFinding, bottlenecks: _Bottlenecks) -> str:
    addresses = list(finding.nodes)

    def among(group: set[str]) -> str:
        return names_of([address for address in addresses if address in group])

    sentences = []
    if names := among(bottlenecks.cpu):
        sentences.append(f"CPU is short on {names}, which delays every call there.")
    # A ping that timed out proves nothing on a node without CPU. But a database that is down causes no waits either.
    doubtful = (bottlenecks.storeless & bottlenecks.cpu) - bottlenecks.database
    if among(doubtful):
        sentences.append("That alone can make the database seem unreachable, so test it from another machine.")
    if names := among(bottlenecks.database - bottlenecks.storeless):
        sentences.append(f"The database is slow, as seen from {names}.")
    explained = (bottlenecks.cpu | bottlenecks.database) - bottlenecks.storeless
    if (explained | doubtful).issuperset(addresses):
        return " ".join([*sentences, _LOG_ADVICE])
    return " ".join([finding.advice, *sentences])


def _lacks_cpu(node: ClusterNode) -> bool:
    # Every node uses a full core while it starts.
    has_started = len(node.load.intervals) >= activity.RECENT_STEPS
    return has_started and _recent_s(node, "saturated_s") >= MIN_SATURATED_S


def _waits_for_database(node: ClusterNode) -> bool:
    # A saturated node has long samples, so one late reply can count for much more than it took.
    doubt_s = _DOUBTFUL_SHARE * _recent_s(node, "saturated_s")
    return _recent_s(node, "database_wait_s") >= MIN_DATABASE_WAIT_S + doubt_s


def _is_busy_with_own_work(node: ClusterNode) -> bool:
    """Return whether a saturated node was running, rather than waiting for a core or paused."""
    cpu_s = _recent_s(node, "cpu_s")
    demand_s = max(_recent_s(node, "saturated_s"), cpu_s + _recent_s(node, "cpu_wait_s"))
    return cpu_s >= _MIN_OWN_WORK_SHARE * demand_s


def _recent_s(node: ClusterNode, field: str) -> float:
    return float(sum(getattr(each, field) for each in node.load.intervals[-activity.RECENT_STEPS :]))

"""Collects the findings of a node about its own components."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime

from ringward.api.health import NodeStatus
from ringward.cluster.membership.base import FailedJoin
from ringward.node import activity
from ringward.node.decision_log import DecisionLog
from ringward.node.faults.credentials import certificate_findings, key_findings
from ringward.node.faults.database import database_findings
from ringward.node.metrics.parts import MeasuredParts
from ringward.node.settings import DatabaseSettings
from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding
from ringward.telemetry.log_writer import stderr_lines_lost

MAX_LAG_S = 10.0
MAX_CLOCK_SKEW_S = 5.0

_LOG_LINES = "log lines"


class FaultMonitor:
    """Reads the state of a node's components, and keeps the minute of history that some findings need.

    Args:
        replica_lag_s: Returns the replica's lag at the last poll; None if it is unknown.
    """

    def __init__(
        self,
        parts: MeasuredParts,
        *,
        database: DatabaseSettings,
        decisions: DecisionLog,
        replica_lag_s: Callable[[], float | None],
    ) -> None:
        self._parts = parts
        self._database = database
        self._decisions = decisions
        self._replica_lag_s = replica_lag_s
        self._earlier_losses = deque([Counter[str]()], maxlen=activity.STEPS)
        self._steps_behind = 0

    async def run(self) -> None:
        """Sample the losses and the follower at each step, until cancelled."""
        follower = self._parts.check_stack.follower
        while True:
            await asyncio.sleep(activity.STEP_S)
            self._earlier_losses.append(self._losses())
            is_behind = self._is_serving() and (follower.lag_s > MAX_LAG_S or follower.missing_schemas > 0)
            self._steps_behind = self._steps_behind + 1 if is_behind else 0

    def findings(self) -> Sequence[ClusterFinding]:
        """Return the findings that hold now, with their causes."""
        parts = self._parts
        findings = [
            *key_findings(parts.admission.authenticator),
            *database_findings(parts.storage, self._database),
            *self._of_clocks(),
            *self._of_housekeeping(),
            *self._of_losses(),
        ]
        for listener, tls in parts.tls.items():
            findings += certificate_findings(listener, tls, now=datetime.now(UTC))
        # A node that starts has not connected yet, and one without its database lags for that reason.
        if self._is_serving():
            findings += self._of_backends()
            findings += self._of_lags()
        return findings

    def _is_serving(self) -> bool:
        return self._parts.health.last_seen is NodeStatus.SERVING

    def _of_backends(self) -> Iterator[ClusterFinding]:
        cluster = self._parts.cluster
        if cluster and not cluster.member_tracker.is_engine_connected:
            yield ClusterFinding(
                severity="degraded",
                kind="membership_backend_lost",
                text="the membership backend cannot be reached, so new nodes are not noticed",
                advice="Look at the backend in distributed.address. The node's log has the reason.",
            )
        if cluster:
            yield from _of_failed_joins(cluster.member_tracker.failed_joins())
        limit = self._parts.admission.cluster_limit
        if limit and limit.is_unreachable:
            yield ClusterFinding(
                severity="degraded",
                kind="rate_limit_not_shared",
                text="Redis cannot be reached, so the node applies the cluster's rate limit alone",
                advice="Look at Redis. The node's log has the reason.",
            )

    def _of_lags(self) -> Iterator[ClusterFinding]:
        if (self._replica_lag_s() or 0.0) > MAX_LAG_S:
            yield ClusterFinding(
                severity="degraded",
                kind="replica_lagging",
                text=f"the replica is over {MAX_LAG_S:g} s behind, so the writer answers its reads",
                advice="Look at the replication of the database.",
            )
        if self._parts.tails.lag_s > MAX_LAG_S:
            yield ClusterFinding(
                severity="degraded",
                kind="watch_lagging",
                text=f"Watch streams get changes over {MAX_LAG_S:g} s late",
                advice="Look at the database, and for very large writes.",
            )
        # The follower lacks each new schema for a moment.
        if self._steps_behind >= activity.STEPS:
            yield ClusterFinding(
                severity="degraded",
                kind="not_ready_for_outage",
                text="some tenants are not current in memory, so their checks would fail in an outage of the database",
                advice="Look at the node's load, and at the size of its schema cache.",
            )

    def _of_clocks(self) -> Iterator[ClusterFinding]:
        skew_s = self._parts.check_stack.heads.clock_skew_s or 0.0
        if abs(skew_s) <= MAX_CLOCK_SKEW_S:
            return
        if skew_s < 0:
            text = "the database's clock is behind, so temporary relationships end late, and ended ones can return"
            cause = f"it is {-skew_s:.0f} s behind the clock of this node, or of the former primary"
        else:
            text = "the database's clock is ahead, so temporary relationships start and end early"
            cause = f"it is {skew_s:.0f} s ahead of the clock of this node"
        advice = "Synchronize the clocks of the database's servers and of the nodes."
        yield ClusterFinding(severity="degraded", kind="clock_skew", text=text, cause=cause, advice=advice)

    def _of_housekeeping(self) -> Iterator[ClusterFinding]:
        collections = self._parts.collections
        if collections.failures.lasting_error:
            yield ClusterFinding(
                severity="degraded",
                kind="garbage_collection_failing",
                text="garbage collection keeps failing, so old rows pile up",
                cause=collections.failures.lasting_error,
                advice="Look at the database, or raise database.garbage_collection.timeout.",
            )
        removals = {"history": collections.history_failures, "decisions": self._decisions.removal_failures}
        for records, failures in removals.items():
            if failures.lasting_error:
                yield ClusterFinding(
                    severity="degraded",
                    kind="retention_failing",
                    text=f"removing old {records} keeps failing, so records are kept for longer than configured",
                    cause=failures.lasting_error,
                    advice="Look at the database.",
                )

    def _of_losses(self) -> Iterator[ClusterFinding]:
        for signal in self._losses() - self._earlier_losses[0]:
            text = f"{signal} were lost in the last minute"
            if signal == "decisions":
                advice = "Look at the sink of the decision log. The node's log has the reason."
                yield ClusterFinding(severity="degraded", kind="decisions_lost", text=text, advice=advice)
            elif signal == _LOG_LINES:
                advice = "Look at the program that reads the node's standard error."
                yield ClusterFinding(severity="degraded", kind="log_lines_lost", text=text, advice=advice)
            else:
                advice = "Look at the collector. The node's log has the reason."
                yield ClusterFinding(severity="degraded", kind="telemetry_lost", text=text, advice=advice)

    def _losses(self) -> Counter[str]:
        """Return how many items of each signal were lost since the node started."""
        losses = Counter({signal: queue.counts.lost for signal, queue in self._parts.export_queues.items()})
        losses[_LOG_LINES] = stderr_lines_lost()
        return losses


def _of_failed_joins(failed: Mapping[str, FailedJoin]) -> Iterator[ClusterFinding]:
    if reasons := sorted(join.reason for join in failed.values() if join.is_rejected):
        yield ClusterFinding(
            severity="degraded",
            kind="join_failing",
            text="a serf agent rejects this node, so the cluster is split",
            cause="; ".join(reasons),
            advice="Give all nodes the same gossip key.",
        )
    elif failed:
        # Only a note, since the list may name a machine that is gone for good.
        yield ClusterFinding(
            severity="note",
            kind="join_failing",
            text="an address to join was never reached, so the cluster may be split",
            cause="; ".join(sorted(join.reason for join in failed.values())),
            advice="Look at join= in distributed.address, and at the firewall.",
        )

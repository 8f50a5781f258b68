"""Declares the metrics of a node in a cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.peer import PeerState
from ringward.node.cluster import Cluster
from ringward.telemetry.metrics import Metrics, Numbers


def declare_cluster(metrics: Metrics, cluster: Cluster) -> None:
    """Declare the metrics of routing, membership and peers."""
    _declare_routing(metrics, cluster)
    _declare_membership(metrics, cluster)
    _declare_peers(metrics, cluster)


def _declare_routing(metrics: Metrics, cluster: Cluster) -> None:
    def routed() -> Numbers:
        counts = cluster.router.counts
        return {("own",): counts.owned, ("near",): counts.near, ("passed_on",): counts.passed_on}

    metrics.counters("ringward_checks_routed_total", "Checks of clients, by route.", ("route",), routed)
    metrics.counters(
        "ringward_routing_decisions_total",
        "Checks and lookups of clients, by where they were sent and why.",
        ("to", "reason"),
        lambda: {(to, reason): count for (to, reason), count in cluster.router.reasons.items()},
    )
    metrics.counter(
        "ringward_checks_fallen_back_total",
        "Checks answered locally because their owner did not answer.",
        lambda: cluster.router.counts.unanswered,
    )


def _declare_membership(metrics: Metrics, cluster: Cluster) -> None:
    member_tracker = cluster.member_tracker

    def lost() -> Numbers:
        counts = Counter(member.zone for member in member_tracker.lost)
        # The zeros let alerts and dashboards tell a cluster without losses from one that does not report.
        zones = {*counts, *(member.zone for member in member_tracker.members)}
        return {(zone,): counts[zone] for zone in zones}

    metrics.gauge(
        "ringward_ring_members", "Nodes in this node's ring, including itself.", lambda: len(member_tracker.ring)
    )
    metrics.gauge(
        "ringward_ring_own_share_ratio", "The part of the keys this node owns.", lambda: cluster.own_share_ratio
    )
    metrics.gauges(
        "ringward_cluster_members",
        "Nodes that serve.",
        ("zone",),
        lambda: {(zone,): count for zone, count in Counter(member.zone for member in member_tracker.members).items()},
    )
    metrics.gauges(
        "ringward_cluster_lost_members",
        "Members that stopped answering without leaving, and were not replaced or drained.",
        ("zone",),
        lost,
    )
    metrics.counters(
        "ringward_membership_changes_total",
        "Members that joined or left.",
        ("change",),
        lambda: {("joined",): member_tracker.counts.joined, ("left",): member_tracker.counts.left},
    )
    metrics.counter(
        "ringward_membership_engine_losses_total",
        "Lost connections to the membership backend.",
        lambda: member_tracker.counts.engine_losses,
    )
    metrics.gauge(
        "ringward_membership_engine_connected",
        "1 while the membership backend is reachable.",
        lambda: member_tracker.is_engine_connected,
    )
    metrics.gauge(
        "ringward_membership_refused", "Nodes that are refused as members.", lambda: len(member_tracker.refused)
    )


def _declare_peers(metrics: Metrics, cluster: Cluster) -> None:
    peers = cluster.peers

    def of_each(read: Callable[[PeerState], float]) -> Callable[[], Numbers]:
        return lambda: {(peer.address,): read(peer) for peer in peers.states}

    def asks() -> Numbers:
        outcomes = {
            peer.address: {"answered": peer.answered, "failed": peer.failed, "given_up": peer.given_up}
            for peer in peers.states
        }
        return {(peer, outcome): count for peer, found in outcomes.items() for outcome, count in found.items()}

    metrics.counters("ringward_peer_asks_total", "Checks forwarded to a peer.", ("peer", "outcome"), asks)
    metrics.histograms(
        "ringward_peer_ask_duration_seconds",
        "Time from forwarding to the answer or the timeout.",
        ("peer",),
        lambda: {(address,): durations_s for address, durations_s in peers.durations_s.items()},
    )
    metrics.gauges(
        "ringward_peer_asks_in_flight",
        "Forwarded checks that are not answered yet.",
        ("peer",),
        of_each(lambda peer: peer.in_flight),
    )
    metrics.gauges(
        "ringward_peer_connected",
        "1 while the stream to the peer is connected.",
        ("peer",),
        of_each(lambda peer: peer.is_connected),
    )
    metrics.gauges(
        "ringward_peer_breaker_open",
        "1 while the circuit breaker of the peer is open.",
        ("peer",),
        of_each(lambda peer: peer.breaker is BreakerState.OPEN),
    )
    metrics.counter(
        "ringward_peer_answered_total",
        "Forwarded checks that this node answered.",
        lambda: cluster.counts().answered_for_peers,
    )

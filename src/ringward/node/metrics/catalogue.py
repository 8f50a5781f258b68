"""Declares all metrics of a node, which docs/reference/metrics.md describes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from ringward.api.grpc_host import GrpcHost
from ringward.api.health import Health, NodeStatus
from ringward.api.observation.loop_meter import LoopMeter
from ringward.api.tls import ListenerTls
from ringward.cluster.watch.tails import Tails
from ringward.node.cluster import zone_of
from ringward.node.exporting import ExportQueues
from ringward.node.memory import ShortCollections
from ringward.node.metrics.calls import declare_admission, declare_calls, declare_checks
from ringward.node.metrics.cluster import declare_cluster
from ringward.node.metrics.measurements import Measurements, ReadLag
from ringward.node.metrics.parts import MeasuredParts
from ringward.node.metrics.store import (
    declare_collection,
    declare_lease,
    declare_pacer,
    declare_postgres,
    declare_sizes,
    declare_store,
)
from ringward.node.overview.kinds import FINDING_KINDS
from ringward.node.settings import NodeSettings
from ringward.node.stores import as_postgres
from ringward.node.transports import chosen
from ringward.proto.ringward.v1.inspect_pb2 import ClusterVerdict
from ringward.storage.base import Storage
from ringward.telemetry.histogram import Histogram
from ringward.telemetry.log_writer import stderr_lines_lost
from ringward.telemetry.metrics import Labels, Metrics, Numbers


def declare_all(measured: Measurements, parts: MeasuredParts, settings: NodeSettings) -> None:
    """Declare the metrics of all parts that the node has, except those of ``declare_health``."""
    metrics = measured.metrics
    declare_calls(metrics, measured.calls)
    declare_admission(metrics, parts.admission)
    declare_checks(metrics, parts.check_stack)
    if parts.cluster is not None:
        declare_cluster(metrics, parts.cluster)
    collects_garbage = settings.database.garbage_collection is not None
    declare_store(metrics, parts.health, collects_garbage=collects_garbage)
    if collects_garbage:
        declare_collection(metrics, parts.collections)
    # A node that measures only for its console has no reader for the sizes.
    if settings.operations is not None or settings.telemetry.metrics is not None:
        declare_sizes(metrics, parts.collections.tables)
    if store := as_postgres(parts.storage, settings.database):
        declare_postgres(metrics, store, lambda: measured.replica_lag_s)
        declare_lease(metrics, parts.check_stack.heads.lease)
    declare_pacer(metrics, parts.check_stack.tenants.pacer)
    declare_watching(metrics, parts.tails)
    declare_findings(metrics, parts.own_verdict)
    declare_loop(metrics, measured.lags_s, parts.meter)
    declare_memory(metrics, parts.collector)
    declare_listeners(metrics, parts.host, parts.tls)
    declare_telemetry(metrics, parts.export_queues, stderr_lines_lost)
    metrics.counter(
        "ringward_traces_left_out_total",
        "Sampled calls that were not traced because the node was busy.",
        lambda: parts.trace_limit.left_out if parts.trace_limit else 0,
    )
    metrics.counter(
        "ringward_slow_checks_left_out_total",
        "Slow checks that decisions.keep_slow did not record because of its limits.",
        lambda: parts.slow_checks.left_out if parts.slow_checks else 0,
    )
    declare_build(
        metrics,
        version=settings.telemetry.release,
        transport=chosen(settings.grpc_transport).value,
        zone=zone_of(settings),
    )


def lag_of(storage: Storage, settings: NodeSettings) -> ReadLag | None:
    """Return the function that reads the replica's lag, or None if the store is not PostgreSQL."""
    store = as_postgres(storage, settings.database)
    return store.replica_lag_s if store else None


def declare_findings(metrics: Metrics, judge: Callable[[], ClusterVerdict]) -> None:
    """Declare the metric of the findings that the node knows of without asking others."""

    def findings() -> Numbers:
        # With zeros, since a backend of OTLP keeps the last value of a series that disappears.
        series: dict[Labels, float] = {
            (kind, severity): 0 for kind, severities in FINDING_KINDS.items() for severity in severities
        }
        for finding in judge().findings:
            series[finding.kind, finding.severity] = 1
        return series

    meaning = "1 while a finding of the verdict holds, as far as this node knows."
    metrics.gauges("ringward_finding", meaning, ("kind", "severity"), findings)


def declare_watching(metrics: Metrics, tails: Tails[Any]) -> None:
    """Declare the metrics of Watch streams."""
    metrics.gauge("ringward_watchers", "Streams that follow changes.", lambda: tails.followers)
    metrics.gauge("ringward_watch_tails", "Tenants that are being watched.", lambda: len(tails))
    metrics.counter("ringward_watch_commits_total", "Commits read for watchers.", lambda: tails.commits)
    metrics.gauge(
        "ringward_watch_tail_lag_seconds",
        "The longest time for which a watched tenant has had unread commits.",
        lambda: tails.lag_s,
    )


def declare_health(metrics: Metrics, health: Health) -> None:
    """Declare the metrics of the node's health."""
    metrics.gauge(
        "ringward_ready",
        "1 if the node was ready at its last health check.",
        lambda: health.last_seen.is_ready,
    )
    metrics.gauges(
        "ringward_standing",
        "1 for the present state of the node, 0 for the others.",
        ("standing",),
        lambda: {(standing.name.lower(),): health.last_seen is standing for standing in NodeStatus},
    )
    metrics.gauge(
        "ringward_degraded_staleness_seconds",
        "How old the newest answers are while the node is degraded, else 0.",
        lambda: health.staleness_s or 0.0,
    )


def declare_loop(metrics: Metrics, lags_s: Histogram, meter: LoopMeter) -> None:
    """Declare the metrics of the event loop."""
    metrics.histogram("ringward_event_loop_lag_seconds", "Delay of the event loop.", lambda: lags_s)
    metrics.counter(
        "ringward_event_loop_saturated_seconds_total",
        "Time in which the event loop had none to spare, because it worked, waited for a core or was paused.",
        lambda: meter.totals().saturated_s,
    )
    metrics.gauge("ringward_event_loop_tasks", "Tasks of the event loop.", lambda: len(asyncio.all_tasks()))


def declare_memory(metrics: Metrics, collector: ShortCollections) -> None:
    """Declare the metrics of Python's garbage collector."""
    metrics.counter(
        "ringward_memory_collections_total",
        "Full collections of Python's garbage, each of which pauses the node.",
        lambda: collector.full_collections,
    )
    metrics.counter(
        "ringward_memory_freed_bytes_total",
        "Estimated memory that full collections freed.",
        lambda: collector.freed_bytes,
    )


def declare_build(metrics: Metrics, *, version: str, transport: str, zone: str) -> None:
    """Declare the metric whose labels give the version, the transport and the zone."""
    metrics.gauges(
        "ringward_build_info",
        "Always 1; the labels name the version, the transport and the zone.",
        ("version", "transport", "zone"),
        lambda: {(version, transport, zone): 1},
    )


def declare_listeners(metrics: Metrics, host: GrpcHost, tls: Mapping[str, ListenerTls]) -> None:
    """Declare the metrics of connections and certificates.

    Args:
        tls: The encrypted listeners, by protocol.
    """
    metrics.gauge("ringward_grpc_connections", "Connections of gRPC clients.", lambda: host.connections)
    metrics.counters(
        "ringward_grpc_refused_total",
        "Connections and calls that the gRPC transport refused.",
        ("reason",),
        lambda: {(reason,): count for reason, count in host.refused.items()},
    )
    metrics.gauges(
        "ringward_certificate_expiry_timestamp_seconds",
        "When the certificate expires, in Unix time.",
        ("listener",),
        lambda: {(name,): listener.expires.timestamp() for name, listener in tls.items()},
    )


def declare_telemetry(metrics: Metrics, export_queues: ExportQueues, lines_lost: Callable[[], int]) -> None:
    """Declare the metrics of the log and of the export queues."""
    metrics.counter("ringward_log_lines_lost_total", "Lines that could not be written.", lines_lost)

    def items() -> Numbers:
        counts = {signal: export_queue.counts for signal, export_queue in export_queues.items()}
        outcomes = {signal: {"sent": found.sent, "lost": found.lost} for signal, found in counts.items()}
        return {(signal, outcome): count for signal, found in outcomes.items() for outcome, count in found.items()}

    metrics.counters(
        "ringward_telemetry_items_total",
        "Telemetry items and decisions that were sent or lost.",
        ("signal", "outcome"),
        items,
    )
    metrics.gauges(
        "ringward_telemetry_items_waiting",
        "Telemetry items and decisions that wait to be sent.",
        ("signal",),
        lambda: {(signal,): queue.counts.waiting + queue.counts.sending for signal, queue in export_queues.items()},
    )

"""Declares the metrics of the store: latency, size, writes, connections, the replica and garbage collection."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from ringward.api.health import Health
from ringward.cluster.tenants.heads.lease import LeaseTracker
from ringward.model.pacer import Pacer
from ringward.node.housekeeping import CollectionCounts, TableSampler
from ringward.telemetry.metrics import Metrics, Numbers

if TYPE_CHECKING:  # the PostgreSQL driver is imported only by nodes that use it
    from ringward.storage.postgres.pool.pools import PoolCounts
    from ringward.storage.postgres.store import PostgresStorage

ReadLatest = Callable[[], float | None]


def declare_store(metrics: Metrics, health: Health, *, collects_garbage: bool) -> None:
    """Declare the metrics that every store has."""
    metrics.gauge(
        "ringward_store_ping_seconds",
        "Duration of the last health check of the store.",
        lambda: health.ping_s,
    )
    metrics.gauge("ringward_garbage_collection_enabled", "1 if this node collects garbage.", lambda: collects_garbage)


def declare_sizes(metrics: Metrics, sampler: TableSampler) -> None:
    """Declare the metrics of the tables' sizes, and ask for the samples that they read."""
    sampler.is_wanted = True
    metrics.gauges(
        "ringward_store_table_bytes",
        "Disk space of a table with its indexes.",
        ("table",),
        lambda: _by_table(sampler.latest.size_bytes),
    )
    metrics.gauges(
        "ringward_store_table_rows",
        "Estimated rows of a table.",
        ("table",),
        lambda: _by_table(sampler.latest.rows),
    )
    metrics.gauges(
        "ringward_store_collectable_rows",
        "Estimated rows that garbage collection would remove; all expired rows if it is off.",
        ("table",),
        lambda: _by_table(sampler.latest.collectable_rows),
    )


def declare_collection(metrics: Metrics, counts: CollectionCounts) -> None:
    """Declare the metrics of garbage collection."""
    metrics.counters(
        "ringward_garbage_collection_passes_total",
        "Passes of garbage collection.",
        ("outcome",),
        lambda: {("completed",): counts.completed, ("failed",): counts.failed},
    )
    metrics.counter(
        "ringward_garbage_collection_seconds_total", "Time spent in garbage collection.", lambda: counts.taken_s
    )
    metrics.counters(
        "ringward_garbage_collection_rows_total",
        "Rows removed by garbage collection.",
        ("kind",),
        lambda: {("tuples",): counts.tuples, ("attributes",): counts.attributes},
    )
    metrics.gauge(
        "ringward_garbage_collection_last_success_timestamp_seconds",
        "When garbage collection last succeeded, in Unix time; the start of the node if it has not.",
        lambda: counts.succeeded_at_s,
    )


def declare_postgres(metrics: Metrics, store: PostgresStorage, lag_s: ReadLatest) -> None:
    """Declare the metrics that only the PostgreSQL store has.

    Args:
        lag_s: Returns the replica's lag at the last poll.
    """
    metrics.counter(
        "ringward_head_reads_total",
        "Statements that read or confirmed the newest snapshot.",
        lambda: store.counts.head_reads,
    )
    metrics.counter(
        "ringward_head_read_seconds_total", "Time spent reading the newest snapshot.", lambda: store.counts.head_reads_s
    )
    queue = store.write_queue
    metrics.gauge("ringward_writes_waiting", "Writes in the queues of their tenants.", lambda: queue.waiting)
    metrics.counter("ringward_writes_total", "Writes of data that were committed.", lambda: queue.writes)
    metrics.counter("ringward_write_groups_total", "Transactions in which they were committed.", lambda: queue.commits)
    metrics.counter(
        "ringward_write_fallbacks_total",
        "Groups of writes that needed an open transaction instead of one call.",
        lambda: store.counts.write_fallbacks,
    )
    _declare_pools(metrics, store)
    if "reader" in store.counts.pools:
        _declare_replica(metrics, store, lag_s)


def declare_lease(metrics: Metrics, lease: LeaseTracker) -> None:
    """Declare the metrics of the read lease."""
    metrics.gauge(
        "ringward_read_lease_seconds", "The read lease at the last head read.", lambda: lease.stored.lease_ms / 1000
    )
    metrics.gauge(
        "ringward_read_lease_write_wait_seconds",
        "How long writes wait for the read lease, at the last head read.",
        lambda: lease.stored.wait_ms / 1000,
    )
    metrics.counter(
        "ringward_read_lease_calls_total", "Checks and lookups while the node had a read lease.", lambda: lease.calls
    )
    metrics.counter(
        "ringward_read_lease_waits_total",
        "Checks and lookups that waited for a head read despite the read lease.",
        lambda: lease.waited,
    )


def declare_pacer(metrics: Metrics, pacer: Pacer) -> None:
    """Declare the metrics of background and optional work."""
    metrics.gauge("ringward_busy", "1 while the node leaves out optional work.", lambda: pacer.is_busy)
    metrics.gauge(
        "ringward_background_share_ratio", "The part of the time in which a job may work.", lambda: pacer.share
    )
    metrics.counter(
        "ringward_background_paused_seconds_total", "How long jobs have paused for checks.", lambda: pacer.paused_s
    )


def _by_table(figures: Mapping[str, int]) -> Numbers:
    return {(table,): figure for table, figure in figures.items()}


def _declare_pools(metrics: Metrics, store: PostgresStorage) -> None:
    def of_each(read: Callable[[PoolCounts], float]) -> Callable[[], Numbers]:
        return lambda: {(name,): read(pool) for name, pool in store.counts.pools.items()}

    def connections() -> Numbers:
        pools = store.counts.pools.items()
        return {
            (name, state): count for name, pool in pools for state, count in (("used", pool.used), ("idle", pool.idle))
        }

    metrics.gauges("ringward_pool_connections", "Open connections.", ("pool", "state"), connections)
    for name, meaning, read in (
        ("ringward_pool_connections_limit", "The most there may be.", lambda pool: pool.max_connections),
        ("ringward_pool_waiting", "Requests that wait for a free connection.", lambda pool: pool.waiting),
    ):
        metrics.gauges(name, meaning, ("pool",), of_each(read))
    for name, meaning, read in (
        ("ringward_pool_connections_opened_total", "Connections opened.", lambda pool: pool.opened),
        ("ringward_pool_uses_total", "Times a connection was given out.", lambda pool: pool.uses),
        ("ringward_pool_waits_total", "Requests that had to wait for one.", lambda pool: pool.waits),
        ("ringward_pool_wait_seconds_total", "How long they waited.", lambda pool: pool.waited_s),
        ("ringward_pool_refusals_total", "Requests that got none.", lambda pool: pool.refused),
    ):
        metrics.counters(name, meaning, ("pool",), of_each(read))


def _declare_replica(metrics: Metrics, store: PostgresStorage, lag_s: ReadLatest) -> None:
    def reads() -> Numbers:
        return {(outcome,): count for outcome, count in store.counts.replica_reads.items()}

    metrics.counters("ringward_replica_reads_total", "Statements tried on the replica.", ("outcome",), reads)
    metrics.gauge(
        "ringward_replica_lag_seconds",
        "Age of the oldest snapshot that the replica does not show yet.",
        lag_s,
    )

"""Declares the metrics of calls, admission, evaluations, the tenant index and the cache."""

from __future__ import annotations

from collections import Counter

from ringward.api.limits.admission import AdmissionControl
from ringward.api.limits.cluster_limit import ClusterLimit
from ringward.auth.keys import Keys
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.node.check_stack import CheckStack
from ringward.node.load import partial_tenants
from ringward.telemetry.call_metrics import CallMetrics
from ringward.telemetry.metrics import Labels, Metrics, Numbers

_RPC = ("transport", "rpc")
_MAX_TYPE_SERIES = 100
_OTHER_TYPES = "(other)"

_FIRST_ZEROS = dict.fromkeys(("OK", "CANCELLED", "DEADLINE_EXCEEDED", "INTERNAL", "UNAVAILABLE"), 0)
"""The statuses that have a series before they occur, since ``rate`` misses what a series counted before it appeared."""


def declare_calls(metrics: Metrics, calls: CallMetrics) -> None:
    """Declare the metrics of requests, by RPC."""

    def by_status() -> Numbers:
        return {
            (*place, code): count
            for place, rpc in calls.exported.items()
            for code, count in {**_FIRST_ZEROS, **rpc.codes}.items()
        }

    metrics.counters("ringward_requests_total", "Calls that have ended.", (*_RPC, "code"), by_status)
    metrics.counters(
        "ringward_call_outcomes_total",
        "Calls that have ended, and failed items of bulk calls, by kind and by whose fault an error was.",
        ("kind", "outcome"),
        lambda: {(*labels,): count for labels, count in calls.count_outcomes().items()},
    )
    metrics.histograms(
        "ringward_request_duration_seconds",
        "From the arrival of calls to the end of their answers.",
        _RPC,
        lambda: {place: rpc.durations_s for place, rpc in calls.exported.items()},
    )
    metrics.gauges(
        "ringward_requests_in_progress",
        "Calls that have not ended yet.",
        _RPC,
        lambda: {place: rpc.in_progress for place, rpc in calls.exported.items()},
    )


def declare_admission(metrics: Metrics, admission: AdmissionControl) -> None:
    """Declare the metrics of admission control: rejected calls and calls in progress."""
    metrics.counters(
        "ringward_requests_refused_total",
        "Calls refused before they were read.",
        ("reason",),
        lambda: {
            ("unauthenticated",): admission.unauthenticated,
            ("overload",): admission.overload.refused,
            ("rate_limit",): admission.bucket.refused,
            ("cluster_rate_limit",): admission.cluster_limit.refused if admission.cluster_limit else 0,
            ("calls_at_once",): admission.calls.refused,
            ("streams_at_once",): admission.streams.refused,
            ("request_memory",): admission.memory.refused,
        },
    )
    metrics.histogram(
        "ringward_queue_wait_seconds",
        "How long checks and lookups have waited for their turns on this node.",
        lambda: admission.overload.waits_s,
    )
    metrics.gauge(
        "ringward_key_file_invalid",
        "1 while the file of named keys cannot be used, so that new keys and roles don't apply.",
        lambda: isinstance(admission.authenticator, Keys) and admission.authenticator.is_file_invalid,
    )
    metrics.gauge(
        "ringward_rate_limit_calls_per_second",
        "The rate limit of this node; 0 for no limit.",
        lambda: max(0, admission.bucket.per_s),
    )
    limits = {("calls",): admission.calls, ("streams",): admission.streams}
    metrics.gauges(
        "ringward_concurrency_in_use",
        "Calls and streams in progress.",
        ("kind",),
        lambda: {kind: slots.taken for kind, slots in limits.items()},
    )
    metrics.gauges(
        "ringward_concurrency_limit",
        "The limit of calls and streams in progress; 0 for no limit.",
        ("kind",),
        lambda: {kind: max(0, slots.max_calls) for kind, slots in limits.items()},
    )
    if admission.cluster_limit is not None:
        _declare_cluster_limit(metrics, admission.cluster_limit)


def _declare_cluster_limit(metrics: Metrics, limit: ClusterLimit) -> None:
    metrics.gauge(
        "ringward_cluster_rate_limit_kept",
        "1 while the rate limit is shared through Redis, 0 while Redis is unreachable.",
        lambda: not limit.is_unreachable,
    )


def declare_checks(metrics: Metrics, check_stack: CheckStack) -> None:
    """Declare the metrics of evaluations, the tenant index, the cache and shared work."""
    _declare_evaluations(metrics, check_stack)
    _declare_index(metrics, check_stack)
    _declare_cache(metrics, check_stack)
    _declare_sharing(metrics, check_stack)
    _declare_follower(metrics, check_stack)
    metrics.gauge(
        "ringward_clock_skew_seconds",
        "How far the database's clock is ahead of the node's; negative if it is behind that, or the former primary's.",
        lambda: check_stack.heads.clock_skew_s,
    )


def _declare_evaluations(metrics: Metrics, check_stack: CheckStack) -> None:
    evaluator = check_stack.evaluator
    metrics.histogram("ringward_check_rounds", "Rounds of an evaluation.", lambda: evaluator.rounds)
    metrics.histogram("ringward_check_reads", "Batches of reads of an evaluation.", lambda: evaluator.reads)
    metrics.histogram(
        "ringward_check_entities_read", "Entities an evaluation read facts of.", lambda: evaluator.entities_read
    )


def _declare_index(metrics: Metrics, check_stack: CheckStack) -> None:
    indexes = check_stack.indexes
    metrics.gauge("ringward_index_bytes", "Estimated memory of the tenant index.", lambda: indexes.size_bytes)
    metrics.gauge(
        "ringward_index_limit_bytes", "The memory budget of the tenant index.", lambda: indexes.budget.max_bytes
    )
    metrics.gauge(
        "ringward_index_needed_bytes",
        "Estimated budget that would hold the tenants in use completely; 0 if none lacks an entity type.",
        lambda: indexes.needed_bytes,
    )
    metrics.gauges(
        "ringward_index_type_bytes",
        "Estimated memory that the entity types of partly held tenants take, or would need.",
        ("entity_type", "state"),
        lambda: _type_bytes(indexes),
    )
    metrics.gauge(
        "ringward_index_relationships", "Relationships of loaded tenants.", lambda: indexes.budget.relationships
    )
    metrics.gauges(
        "ringward_index_tenants",
        "Tenants in memory.",
        ("state",),
        lambda: {(state,): count for state, count in indexes.tenants.items()},
    )
    metrics.counter("ringward_index_loads_total", "Tenants loaded completely.", lambda: indexes.loader.loads)
    metrics.counter(
        "ringward_index_merges_total", "Merges of changes into packed tenants.", lambda: indexes.loader.merges
    )
    metrics.counter(
        "ringward_index_evictions_total", "Tenants dropped for lack of memory.", lambda: indexes.budget.evictions
    )


def _type_bytes(indexes: Indexes) -> Numbers:
    """Return the size of each entity type of the partly held tenants, by state.

    Sizes are summed over tenants, since no label names one. To bound the number of series, all but the largest are
    added up as ``(other)``.
    """
    sizes: Counter[Labels] = Counter()
    for loaded in partial_tenants(indexes).values():
        for each in loaded.report():
            sizes[each.name, each.state] += each.size_bytes
    series: dict[Labels, float] = {(_OTHER_TYPES, state): 0 for state in ("held", "loading", "missing")}
    for rank, ((name, state), size_bytes) in enumerate(sizes.most_common()):
        labels = (name if rank < _MAX_TYPE_SERIES else _OTHER_TYPES, state)
        series[labels] = series.get(labels, 0) + size_bytes
    return series


def _declare_cache(metrics: Metrics, check_stack: CheckStack) -> None:
    cache = check_stack.cache

    def lookups() -> dict[tuple[str, ...], float]:
        counts = cache.counts
        missed = counts.asked - counts.given - counts.closed
        return {("hit",): counts.given, ("closed",): counts.closed, ("miss",): missed}

    metrics.counters("ringward_cache_lookups_total", "Lookups of checks in the cache, by result.", ("result",), lookups)
    metrics.counter("ringward_cache_evictions_total", "Answers evicted from the cache.", lambda: cache.counts.evicted)
    metrics.gauge("ringward_cache_entries", "Answers in the cache.", lambda: cache.counts.answers)
    metrics.gauge("ringward_cache_sub_checks", "Answers to sub-checks in the cache.", lambda: cache.counts.sub_checks)
    metrics.counters(
        "ringward_sub_check_lookups_total",
        "Lookups of sub-checks in the cache, by result.",
        ("result",),
        lambda: {("hit",): cache.counts.sub_checks_given, ("miss",): cache.counts.sub_checks_missed},
    )
    metrics.gauge("ringward_cache_bytes", "Estimated memory of the cache.", lambda: cache.counts.size_bytes)
    metrics.gauge(
        "ringward_cache_limit_entries", "The maximum number of answers in the cache.", lambda: cache.max_entries
    )
    metrics.gauge("ringward_cache_limit_bytes", "The memory budget of the cache.", lambda: cache.max_bytes)


def _declare_sharing(metrics: Metrics, check_stack: CheckStack) -> None:
    flights = check_stack.flights
    resolver = check_stack.resolver
    catalog = check_stack.tenants.catalog
    metrics.counter("ringward_flights_total", "Single-flight evaluations started.", lambda: flights.evaluations)
    metrics.counter(
        "ringward_flights_joined_total", "Checks that joined an evaluation in progress.", lambda: flights.joined
    )
    metrics.gauge("ringward_flights_in_progress", "Single-flight evaluations in progress.", lambda: len(flights))
    metrics.counter(
        "ringward_head_requests_total", "Requests that needed the newest snapshot.", lambda: resolver.requests
    )
    metrics.counters(
        "ringward_stale_head_requests_total",
        "Requests answered at an older snapshot, by reason.",
        ("reason",),
        lambda: {("allowed",): resolver.reused, ("outage",): resolver.reused_in_outage},
    )
    metrics.gauge("ringward_schema_cache_entries", "Compiled schema versions held.", lambda: len(catalog))
    metrics.gauge("ringward_schema_cache_bytes", "Estimated memory of compiled schemas.", lambda: catalog.size_bytes)
    metrics.counter("ringward_schema_compilations_total", "Schema versions compiled.", lambda: catalog.compiled)


def _declare_follower(metrics: Metrics, check_stack: CheckStack) -> None:
    follower = check_stack.follower
    metrics.gauge(
        "ringward_follower_lag_seconds",
        "The age of the oldest tenant that is kept current for outages; 0 unless the node accepts staleness.",
        lambda: follower.lag_s,
    )
    metrics.gauge(
        "ringward_follower_missing_schemas",
        "Tenants that are kept current for outages, but whose latest schema is not cached.",
        lambda: follower.missing_schemas,
    )

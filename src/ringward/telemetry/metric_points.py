"""Converts the metrics of ``/metrics`` to OpenTelemetry's data points, under the same names.

Counters become cumulative sums. Prometheus' buckets are cumulative, so each OTLP bucket is the difference of two.
Source: OpenTelemetry, "Prometheus and OpenMetrics Compatibility".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Any, NamedTuple

from opentelemetry.sdk.metrics import Exemplar
from opentelemetry.sdk.metrics.export import (
    AggregationTemporality,
    Gauge,
    Histogram,
    HistogramDataPoint,
    Metric,
    MetricsData,
    NumberDataPoint,
    ResourceMetrics,
    ScopeMetrics,
    Sum,
)
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.util.instrumentation import InstrumentationScope
from prometheus_client.core import Exemplar as SeenExemplar
from prometheus_client.core import Metric as Family
from prometheus_client.core import Sample

_CUMULATIVE = AggregationTemporality.CUMULATIVE
_UNITS = {"seconds": "s", "bytes": "By", "ratio": "1"}
_IDS = ("trace_id", "span_id")
_UNKNOWN: Any = None  # optional in OTLP, though not in the SDK's types


def metrics_data(
    families: Iterable[Family], *, resource: Resource, version: str, since_ns: int, now_ns: int
) -> MetricsData:
    """Return the state of all metrics in OpenTelemetry's form.

    Args:
        since_ns: When counting began, in Unix time.
        now_ns: When the metrics were read, in Unix time.
    """
    times = _Times(since_ns, now_ns)
    metrics = [metric for family in families for metric in _metrics(family, times)]
    scope = ScopeMetrics(InstrumentationScope("ringward", version), metrics, "")
    return MetricsData([ResourceMetrics(resource, [scope], "")])


class _Times(NamedTuple):
    since_ns: int
    now_ns: int


def _metrics(family: Family, times: _Times) -> Iterator[Metric]:
    """Yield a metric for each sample name of a family, or a single one for a histogram."""
    if family.type in ("histogram", "gaugehistogram"):
        shapes = [_histogram_point(labels, samples, times) for labels, samples in _by_labels(family.samples)]
        if shapes:
            yield _metric(family, family.name, Histogram(shapes, _CUMULATIVE))
        return
    for name in dict.fromkeys(sample.name for sample in family.samples if not sample.name.endswith("_created")):
        points = [
            NumberDataPoint(
                sample.labels, times.since_ns, times.now_ns, float(sample.value), _exemplars([sample], times)
            )
            for sample in family.samples
            if sample.name == name
        ]
        # A summary's _count and _sum only grow. Its quantiles, which have the family's own name, are gauges.
        is_counted = family.type == "counter" or (family.type == "summary" and name != family.name)
        yield _metric(family, name, Sum(points, _CUMULATIVE, is_monotonic=True) if is_counted else Gauge(points))


def _metric(family: Family, name: str, data: Sum | Gauge | Histogram) -> Metric:
    unit = family.unit or next((word for word in _UNITS if family.name.endswith(f"_{word}")), "")
    return Metric(name, family.documentation, _UNITS.get(unit, unit), data)


def _by_labels(samples: Iterable[Sample]) -> Iterator[tuple[dict[str, str], list[Sample]]]:
    """Return the samples of each histogram of a family, with its labels other than ``le``."""
    found: dict[tuple[tuple[str, str], ...], list[Sample]] = {}
    for sample in samples:
        labels = tuple((name, value) for name, value in sample.labels.items() if name != "le")
        found.setdefault(labels, []).append(sample)
    return ((dict(labels), own) for labels, own in found.items())


def _histogram_point(labels: Mapping[str, str], samples: list[Sample], times: _Times) -> HistogramDataPoint:
    buckets = sorted((float(sample.labels["le"]), sample.value) for sample in samples if "le" in sample.labels)
    totals = [0, *(int(value) for _, value in buckets)]
    return HistogramDataPoint(
        attributes=labels,
        start_time_unix_nano=times.since_ns,
        time_unix_nano=times.now_ns,
        count=totals[-1],
        sum=next((sample.value for sample in samples if sample.name.endswith("_sum")), _UNKNOWN),
        bucket_counts=[upper - lower for lower, upper in pairwise(totals)],
        explicit_bounds=[bound for bound, _ in buckets[:-1]],  # the last is infinity, which is left out
        min=_UNKNOWN,
        max=_UNKNOWN,
        exemplars=_exemplars(samples, times),
    )


def _exemplars(samples: Iterable[Sample], times: _Times) -> list[Exemplar]:
    return [_exemplar(sample.exemplar, times) for sample in samples if sample.exemplar]


def _exemplar(seen: SeenExemplar, times: _Times) -> Exemplar:
    trace_id, span_id = (int(seen.labels.get(name, "0"), 16) for name in _IDS)
    return Exemplar(
        filtered_attributes={key: value for key, value in seen.labels.items() if key not in _IDS},
        value=float(seen.value),
        time_unix_nano=int(float(seen.timestamp) * 1e9) if seen.timestamp else times.now_ns,
        span_id=span_id if trace_id else None,
        trace_id=trace_id or None,
    )

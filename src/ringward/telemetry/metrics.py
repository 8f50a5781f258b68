"""Holds the registry of metrics, and renders it in Prometheus' format.

Components need not know the client library. A metric is a name, a description and a function that reads its current
value, so it costs nothing until it is read, and cannot differ from its component's own count.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from prometheus_client import CollectorRegistry, GCCollector, PlatformCollector, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from prometheus_client.samples import Exemplar as ShownExemplar
from prometheus_client.utils import floatToGoString

from ringward.telemetry.histogram import Exemplar, Histogram

type Labels = tuple[str, ...]
type Numbers = Mapping[Labels, float]
"""A number for each series, by the values of its labels."""


class Metrics:
    """A node's metrics in the order of their declaration, beside the standard ones of a Python process."""

    def __init__(self) -> None:
        self._registry = CollectorRegistry(auto_describe=False)
        ProcessCollector(registry=self._registry)
        PlatformCollector(registry=self._registry)
        GCCollector(registry=self._registry)
        self._own = _DeclaredMetrics()
        self._registry.register(self._own)

    def __repr__(self) -> str:
        return f"<Metrics {len(self._own.families)} declared>"

    def counter(self, name: str, meaning: str, read: Callable[[], float]) -> None:
        """Declare a counter, whose name ends in ``_total``."""
        self.counters(name, meaning, (), lambda: {(): read()})

    def gauge(self, name: str, meaning: str, read: Callable[[], float | None]) -> None:
        """Declare a gauge, which is left out while ``read`` returns None."""

        def series() -> Numbers:
            value = read()
            return {} if value is None else {(): value}

        self.gauges(name, meaning, (), series)

    def histogram(self, name: str, meaning: str, read: Callable[[], Histogram]) -> None:
        """Declare a distribution of values."""
        self.histograms(name, meaning, (), lambda: {(): read()})

    def counters(self, name: str, meaning: str, labels: Sequence[str], read: Callable[[], Numbers]) -> None:
        """Declare counters with labels, whose values must come from small closed sets."""
        self._declare(name, meaning, labels, read, CounterMetricFamily)

    def gauges(self, name: str, meaning: str, labels: Sequence[str], read: Callable[[], Numbers]) -> None:
        """Declare gauges with labels, as ``counters`` does."""
        self._declare(name, meaning, labels, read, GaugeMetricFamily)

    def histograms(
        self, name: str, meaning: str, labels: Sequence[str], read: Callable[[], Mapping[Labels, Histogram]]
    ) -> None:
        """Declare histograms with labels, as ``counters`` does."""

        def family() -> Metric:
            found = HistogramMetricFamily(name, meaning, labels=labels)
            for values, histogram in read().items():
                found.add_metric(values, _buckets(histogram), histogram.sum)
            return found

        self._own.families.append(family)

    async def text(self, accept: str) -> tuple[bytes, str]:
        """Return the current metrics in the best accepted format, and that format's media type.

        Args:
            accept: The ``Accept`` header. The default format is Prometheus' text.
        """
        encode, media_type = choose_encoder(accept)
        read = _MetricReading()
        # A thousand lines take some 10 ms, so yield between families and encode on a thread. The reading itself stays
        # on the event loop, because the counters have no locks.
        for family in self._registry.collect():
            read.families.append(family)
            await asyncio.sleep(0)
        return await asyncio.to_thread(encode, read), media_type

    def families(self) -> Iterable[Metric]:
        """Return the current values of all metrics."""
        return self._registry.collect()

    def _declare(
        self,
        name: str,
        meaning: str,
        labels: Sequence[str],
        read: Callable[[], Numbers],
        kind: type[CounterMetricFamily | GaugeMetricFamily],
    ) -> None:
        def family() -> Metric:
            found = kind(name, meaning, labels=labels)
            for values, number in read().items():
                found.add_metric(values, number)
            return found

        self._own.families.append(family)


class _MetricReading(Collector):
    """Holds families that were already read, for the encoder."""

    def __init__(self) -> None:
        self.families: list[Metric] = []

    def collect(self) -> Iterable[Metric]:
        return self.families


class _DeclaredMetrics(Collector):
    def __init__(self) -> None:
        self.families: list[Callable[[], Metric]] = []

    def collect(self) -> Iterator[Metric]:
        for family in self.families:
            yield family()


def _buckets(histogram: Histogram) -> Sequence[tuple[str, float] | tuple[str, float, ShownExemplar]]:
    bounds = [*map(floatToGoString, histogram.bounds), "+Inf"]
    return [
        (bound, count, _shown(histogram.exemplars[place])) if place in histogram.exemplars else (bound, count)
        for place, (bound, count) in enumerate(zip(bounds, histogram.up_to, strict=True))
    ]


def _shown(exemplar: Exemplar) -> ShownExemplar:
    return ShownExemplar({"trace_id": exemplar.trace_id}, exemplar.value, exemplar.time_s)

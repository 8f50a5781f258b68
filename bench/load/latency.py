"""Encodes latencies as HDR histograms, and decodes their percentiles."""

from __future__ import annotations

from collections.abc import Iterable

from hdrh.histogram import HdrHistogram


def encode_latencies(latencies_s: Iterable[float]) -> str:
    """Encode latencies as an HDR histogram with three digits; those above a minute count as a minute."""
    histogram = _histogram()
    for latency_s in latencies_s:
        histogram.record_value(int(min(max(latency_s, 0.0), 60.0) * 1e6))
    encoded: bytes = histogram.encode()
    return encoded.decode("ascii")


def percentiles_ms(latency: str, percentiles: Iterable[float]) -> list[float]:
    """Return percentiles of an encoded histogram, in milliseconds."""
    histogram = _histogram()
    histogram.decode_and_add(latency.encode("ascii"))
    return [float(histogram.get_value_at_percentile(percentile)) / 1e3 for percentile in percentiles]


def _histogram() -> HdrHistogram:
    return HdrHistogram(1, 60_000_000, 3)

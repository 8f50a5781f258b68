"""Reads the Prometheus metrics of Ringward's nodes, and of the peers: the products that it is compared with."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection, HTTPException

from prometheus_client.parser import text_string_to_metric_families

from ringward.bench.results import CheckCounts

RING_COUNTS = {
    "forwards": ("ringward_peer_asks_total", {}),
    "failed": ("ringward_peer_asks_total", {"outcome": "failed"}),
    "given up": ("ringward_peer_asks_total", {"outcome": "given_up"}),
    "breakers": ("ringward_peer_breaker_open", {}),
    "index loads": ("ringward_index_loads_total", {}),
    "still loading": ("ringward_index_tenants", {"state": "loading"}),
    "head reads": ("ringward_head_reads_total", {}),
}
"""Metrics and their labels that can explain a slow sample of a cluster."""

_TIMEOUT_S = 10.0


class MetricsUnavailable(Exception):
    """A node did not return its metrics."""


async def read_metric(address: str, name: str, **labels: str) -> float:
    """Return the sum of a metric over all series with these labels, or raise MetricsUnavailable."""
    return _sum(await _read(address), name, labels)


async def read_check_counts(addresses: Sequence[str]) -> CheckCounts:
    """Return the check counters, summed over all nodes, or raise MetricsUnavailable."""
    texts = [await _read(address) for address in addresses]
    # A refused check is not evaluated, so counting it would make it look like a cache hit.
    answered = {"rpc": "base.v1.Permission/Check", "code": "OK"}
    return CheckCounts(
        asked=round(sum(_sum(text, "ringward_requests_total", answered) for text in texts)),
        evaluated=round(sum(_sum(text, "ringward_check_rounds_count", {}) for text in texts)),
        rounds=round(sum(_sum(text, "ringward_check_rounds_sum", {}) for text in texts)),
    )


async def read_ring_counts(addresses: Sequence[str]) -> Mapping[str, int]:
    """Return the counters of ``RING_COUNTS``, summed over all nodes, or raise MetricsUnavailable."""
    texts = [await _read(address) for address in addresses]
    return {name: round(sum(_sum(text, *metric) for text in texts)) for name, metric in RING_COUNTS.items()}


async def read_cache_counts(address: str, *, lookups: str, hits: str) -> CheckCounts:
    """Return the counters of a peer's cache.

    Args:
        lookups: The name of the metric that counts cache lookups.
        hits: The name of the metric that counts cache hits.

    Raises:
        MetricsUnavailable: The metrics could not be read, or lack one of the two.
    """
    text = await _read(address)
    # Each line is "name value"; the slice drops the separator.
    values = dict(line.rpartition(" ")[::2] for line in text.splitlines() if line.startswith((lookups, hits)))
    if missing := {lookups, hits} - values.keys():
        raise MetricsUnavailable(f"the metrics at {address} lack {min(missing)}, so cache hits cannot be confirmed")
    asked = round(float(values[lookups]))
    return CheckCounts(asked, asked - round(float(values[hits])))


async def _read(address: str) -> str:
    def get() -> str:
        connection = HTTPConnection(address, timeout=_TIMEOUT_S)
        try:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()
        finally:
            connection.close()

    try:
        return await asyncio.to_thread(get)
    except (OSError, HTTPException) as error:
        raise MetricsUnavailable(f"the metrics at {address} could not be read: {error!r}") from error


def _sum(text: str, name: str, labels: dict[str, str]) -> float:
    # Parse only this metric's lines: parsing all of them takes milliseconds.
    lines = "\n".join(line for line in text.splitlines() if line.startswith(name))
    samples = (sample for family in text_string_to_metric_families(lines) for sample in family.samples)
    return sum(sample.value for sample in samples if sample.name == name and labels.items() <= sample.labels.items())

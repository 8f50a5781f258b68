"""Metrics are evaluated at scrape time and rendered in the negotiated format."""

from __future__ import annotations

import asyncio

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as openmetrics
from prometheus_client.parser import text_string_to_metric_families as prometheus

from ringward.telemetry.histogram import Exemplar, Histogram
from ringward.telemetry.metrics import Metrics

OPENMETRICS = "application/openmetrics-text; version=1.0.0"


async def sample_of(metrics: Metrics, name: str, **labels: str) -> float | None:
    text, _ = await metrics.text("")
    samples = [sample for family in prometheus(text.decode()) for sample in family.samples]
    return next((found.value for found in samples if found.name == name and found.labels == labels), None)


async def test_a_metric_is_evaluated_at_scrape_time() -> None:
    metrics, counted = Metrics(), [1]
    metrics.counter("ringward_things_total", "Things.", lambda: counted[0])
    assert await sample_of(metrics, "ringward_things_total") == 1
    counted[0] = 5
    assert await sample_of(metrics, "ringward_things_total") == 5


async def test_a_series_disappears_with_its_source() -> None:
    metrics = Metrics()
    peers: dict[tuple[str, ...], float] = {("a:1",): 1.0}
    metrics.gauges("ringward_peer_connected", "Peers.", ("peer",), lambda: peers)
    assert await sample_of(metrics, "ringward_peer_connected", peer="a:1") == 1
    peers.clear()
    assert await sample_of(metrics, "ringward_peer_connected", peer="a:1") is None


async def test_a_gauge_of_none_is_omitted() -> None:
    metrics = Metrics()
    metrics.gauge("ringward_lag_seconds", "Lag.", lambda: None)
    assert await sample_of(metrics, "ringward_lag_seconds") is None


async def test_histogram_buckets_are_cumulative() -> None:
    metrics, histogram = Metrics(), Histogram((0.5, 2))
    metrics.histogram("ringward_wait_seconds", "Wait.", lambda: histogram)
    for value in (0.1, 1.0, 9.0):
        histogram.observe(value)
    buckets = [await sample_of(metrics, "ringward_wait_seconds_bucket", le=bound) for bound in ("0.5", "2.0", "+Inf")]
    assert buckets == [1, 2, 3]
    assert await sample_of(metrics, "ringward_wait_seconds_count") == 3
    assert await sample_of(metrics, "ringward_wait_seconds_sum") == pytest.approx(10.1)


async def test_openmetrics_exemplars_are_attached_to_their_bucket() -> None:
    metrics, histogram = Metrics(), Histogram((0.5, 2))
    metrics.histogram("ringward_wait_seconds", "Wait.", lambda: histogram)
    histogram.observe(1.0)
    histogram.add_exemplar(Exemplar("4bf92f3577b34da6a3ce929d0e0e4736", 1.0, 1234.5))
    text, media_type = await metrics.text(OPENMETRICS)
    assert media_type.startswith("application/openmetrics-text")
    families = openmetrics(text.decode())  # type: ignore[no-untyped-call]  # as it comes
    samples = [sample for family in families for sample in family.samples]
    shown = {sample.labels["le"]: sample.exemplar for sample in samples if sample.exemplar}
    assert list(shown) == ["2.0"]
    assert shown["2.0"].labels == {"trace_id": "4bf92f3577b34da6a3ce929d0e0e4736"}
    assert (shown["2.0"].value, float(shown["2.0"].timestamp)) == (1.0, 1234.5)


@pytest.mark.parametrize("accept", ["", "*/*", "text/html", "text/plain; version=0.0.4"])
async def test_plain_text_is_the_default_format(accept: str) -> None:
    text, media_type = await Metrics().text(accept)
    assert media_type.startswith("text/plain")
    assert list(prometheus(text.decode()))


@pytest.mark.parametrize("name", ["process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds"])
async def test_process_metrics_are_exported(name: str) -> None:
    value = await sample_of(Metrics(), name)
    assert value is not None
    assert value > 0


async def test_a_large_scrape_yields_to_other_tasks() -> None:
    metrics, histogram = Metrics(), Histogram()
    turns = 0

    async def take_turns() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    for number in range(50):
        metrics.histogram(f"ringward_wait{number}_seconds", "Wait.", lambda: histogram)
    async with asyncio.TaskGroup() as group:
        others = group.create_task(take_turns())
        await asyncio.sleep(0)
        text, _ = await metrics.text("")
        others.cancel()
    assert len(text.splitlines()) > 50 * len(histogram.bounds)
    assert turns > 50

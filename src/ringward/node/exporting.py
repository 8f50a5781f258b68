"""Starts sending traces, metrics and logs to collectors.

OpenTelemetry is imported only if something is sent.
"""
# ruff: noqa: PLC0415 - see above

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import structlog

from ringward.cluster.task_group import task_group
from ringward.telemetry.destinations import Destination
from ringward.telemetry.export_queue import CountedQueue, ExportQueue
from ringward.telemetry.logs import LogTap
from ringward.telemetry.settings import TelemetrySettings

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from ringward.telemetry.tracing import Tracer

log = structlog.get_logger(__name__)


ExportQueues = dict[str, CountedQueue]
"""The queue of each signal that is sent, by the signal's name; metrics read their counts."""


@asynccontextmanager
async def opened_tracer(settings: TelemetrySettings, export_queues: ExportQueues) -> AsyncIterator[Tracer | None]:
    """Yield a tracer whose spans are sent while the context lasts, or None if tracing is off."""
    if (traces := settings.traces) is None:
        yield None
        return
    from ringward.telemetry.pipelines import trace_pipeline

    async with trace_pipeline(traces, settings.release) as (tracer, export_queues["traces"]):
        _log_start("traces are sent", traces.destination, sampler=traces.sampler.value, ratio=traces.sample_ratio)
        yield tracer


@asynccontextmanager
async def logs_sent(
    settings: TelemetrySettings, tap: LogTap | None, export_queues: ExportQueues
) -> AsyncIterator[None]:
    """Send the events of the tap while the context lasts."""
    if settings.logs is None or tap is None:
        yield
        return
    from ringward.telemetry.pipelines import log_pipeline

    async with log_pipeline(settings.logs, settings.release, tap) as export_queues["logs"]:
        _log_start("logs are sent", settings.logs.destination)
        yield


@asynccontextmanager
async def metrics_sent(
    settings: TelemetrySettings, collect: Callable[[], Iterable[Metric]], export_queues: ExportQueues
) -> AsyncIterator[None]:
    """Send the collected metrics at each interval and at the end of the context."""
    if (metrics := settings.metrics) is None:
        yield
        return
    from ringward.telemetry.pipelines import metric_pipeline

    async with metric_pipeline(metrics, settings.release, collect) as export_queues["metrics"]:
        _log_start("metrics are sent", metrics.destination, every_s=metrics.interval_s)
        yield


@asynccontextmanager
async def export_running[T](export_queue: ExportQueue[T]) -> AsyncIterator[None]:
    """Run a queue while the context lasts, and flush it for a bounded time at the end."""
    async with task_group() as group:
        sending = group.create_task(export_queue.run())
        try:
            yield
        finally:
            await export_queue.finish()
            sending.cancel()


def _log_start(event: str, destination: Destination, **facts: object) -> None:
    log.info(event, to=destination.address, by=destination.wire.value, **facts)

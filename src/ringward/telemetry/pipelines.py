"""Runs the pipelines that send traces, metrics, logs and decisions, built from OpenTelemetry's SDK.

Exports run in daemon threads, so a collector delays neither calls nor, beyond ``_FLUSH_S``, the end of the process.
"""
# ruff: noqa: PLC0415 - a node loads only what its signals need

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

import structlog
from opentelemetry.sdk.logs import LogRecordLimits, ReadableLogRecord, ReadWriteLogRecord
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.resources import OTELResourceDetector, Resource
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.util.instrumentation import InstrumentationScope

from ringward.telemetry.counted_exporter import CountedExporter
from ringward.telemetry.destinations import Signal, Wire
from ringward.telemetry.export_queue import RejectedItems
from ringward.telemetry.exporters import Exporter, in_daemon_thread
from ringward.telemetry.log_records import log_record
from ringward.telemetry.logs import LogTap
from ringward.telemetry.otel_environment import OtelEnvironment
from ringward.telemetry.sampling import Sampling
from ringward.telemetry.settings import LogSettings, MeterSettings, TraceSettings
from ringward.telemetry.tracing import Tracer

if TYPE_CHECKING:
    from prometheus_client.core import Metric

log = structlog.get_logger(__name__)


_QUEUE_SIZE = 4_096
_BATCH_SIZE = 512
_DELAY_MS = 1_000
_NO_DELAY_MS = 10  # the processor refuses 0, and wakes up after each delay even if it has nothing to send
_FLUSH_S = 1.0
_DECISION_TIMEOUT_S = 9.0  # below ExportQueueSettings.send_timeout_s


@asynccontextmanager
async def trace_pipeline(settings: TraceSettings, release: str) -> AsyncIterator[tuple[Tracer, CountedExporter]]:
    """Yield a tracer whose spans are sent while the context lasts, and its exporter.

    Raises:
        Misconfigured: The exporter cannot be created.
    """
    resource = resource_of(settings.service_name, release)
    auth = None
    if settings.destination.wire is Wire.GOOGLE:
        from ringward.telemetry.google_cloud import GoogleCredentials

        auth = await asyncio.to_thread(GoogleCredentials.load, settings.destination)
        resource = resource.merge(Resource({"gcp.project_id": auth.project}))
    bounds = _batch_bounds("OTEL_BSP")
    counted: Any = CountedExporter(Exporter(Signal.TRACES, settings.destination, auth=auth), bounds["max_queue_size"])
    processor = BatchSpanProcessor(counted, **bounds)

    def export(span: ReadableSpan) -> None:
        if counted.admit():
            processor.on_end(span)

    async with _flushed_at_exit(counted, partial(in_daemon_thread, processor.shutdown)):
        sampling = Sampling(settings.sampler, settings.sample_ratio, busy_limit=settings.busy_limit)
        yield Tracer(sampling, resource.attributes, release, export), counted


@asynccontextmanager
async def log_pipeline(settings: LogSettings, release: str, tap: LogTap) -> AsyncIterator[CountedExporter]:
    """Send the events of the tap while the context lasts.

    Raises:
        Misconfigured: The exporter cannot be created.
    """
    resource = resource_of(settings.service_name, release)
    scope = InstrumentationScope("ringward", release)
    bounds = _batch_bounds("OTEL_BLRP")
    limits = LogRecordLimits()
    counted: Any = CountedExporter(Exporter(Signal.LOGS, settings.destination), bounds["max_queue_size"])
    processor = BatchLogRecordProcessor(counted, **bounds)

    def export(event: Mapping[str, object]) -> None:
        record = ReadWriteLogRecord(log_record(event), resource, scope, limits)
        if counted.admit():
            processor.on_emit(record)

    async with _flushed_at_exit(counted, partial(in_daemon_thread, processor.shutdown)):
        tap.connect(export)
        try:
            yield counted
        finally:
            tap.disconnect()


@asynccontextmanager
async def metric_pipeline(
    settings: MeterSettings, release: str, collect: Callable[[], Iterable[Metric]]
) -> AsyncIterator[CountedExporter]:
    """Send the metrics at each interval and at the end of the context.

    The SDK's periodic reader is not used: it reads only its own instruments, and from another thread.

    Raises:
        Misconfigured: The exporter cannot be created.
    """
    from ringward.telemetry.metric_points import metrics_data

    resource = resource_of(settings.service_name, release)
    read = partial(metrics_data, resource=resource, version=release, since_ns=time.time_ns())
    counted = CountedExporter(Exporter(Signal.METRICS, settings.destination), capacity=1)
    is_stopping = asyncio.Event()

    async def send_periodically() -> None:
        is_last = False
        while not is_last:
            with suppress(TimeoutError):
                await asyncio.wait_for(is_stopping.wait(), settings.interval_s)
            is_last = is_stopping.is_set()
            try:
                data = read(collect(), now_ns=time.time_ns())
                if counted.admit():
                    await in_daemon_thread(partial(counted.export, data))
            except Exception as error:  # one failure must not end the later exports
                log.exception("metrics could not be exported", exc_info=error)

    async def flush() -> None:
        is_stopping.set()
        await sending  # if the flush times out, this cancels the task too

    sending = asyncio.create_task(send_periodically())
    async with _flushed_at_exit(counted, flush):
        yield counted


@asynccontextmanager
async def decision_sender[T](
    settings: LogSettings, release: str, event_of: Callable[[T], Mapping[str, object]]
) -> AsyncIterator[Callable[[Sequence[T]], Awaitable[RejectedItems | None]]]:
    """Yield a function that sends a batch as log records, once, and raises ExportFailed if that fails.

    The decision log queues and retries by its own rules, and ``OTEL_*`` limits do not cut its records.
    """
    resource = resource_of(settings.service_name, release)
    scope = InstrumentationScope("ringward", release)
    with closing(Exporter(Signal.LOGS, settings.destination, retries=False, timeout_s=_DECISION_TIMEOUT_S)) as exporter:

        def send(batch: Sequence[T]) -> RejectedItems | None:
            return exporter.send([ReadableLogRecord(log_record(event_of(item)), resource, scope) for item in batch])

        yield lambda batch: in_daemon_thread(partial(send, batch))


def resource_of(service_name: str, release: str) -> Resource:
    """Return the resource attributes of this process, including those of ``OTEL_RESOURCE_ATTRIBUTES``."""
    host = socket.gethostname()
    defaults = {"service.version": release, "service.instance.id": f"{host}:{os.getpid()}", "host.name": host}
    return Resource.create({**defaults, **OTELResourceDetector().detect().attributes, "service.name": service_name})


def _batch_bounds(prefix: str) -> dict[str, Any]:
    """Return the arguments of a batch processor.

    They are read here, and not left to the SDK, because admission needs the size of the queue.
    """
    variables = OtelEnvironment(os.environ)

    def number(name: str, default: int) -> int:
        return int(variables.text(f"{prefix}_{name}") or default)

    queue_size = number("MAX_QUEUE_SIZE", _QUEUE_SIZE)
    return {
        "max_queue_size": queue_size,
        "max_export_batch_size": min(number("MAX_EXPORT_BATCH_SIZE", _BATCH_SIZE), queue_size),
        "schedule_delay_millis": number("SCHEDULE_DELAY", _DELAY_MS) or _NO_DELAY_MS,
    }


@asynccontextmanager
async def _flushed_at_exit(counted: CountedExporter, flush: Callable[[], Awaitable[object]]) -> AsyncIterator[None]:
    try:
        yield
    finally:
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(_FLUSH_S):
                    await flush()
        finally:
            counted.shutdown()

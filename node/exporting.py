"""Sends traces, metrics and events of the log to collectors. Libraries are loaded only for what is sent.

Each goes its own way, and none is waited for by anything else; at the end all together get a few seconds.
"""
# ruff: noqa: PLC0415 - what only those pay for who send

from __future__ import annotations

import asyncio
import os
import random
import socket
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Literal, TypeVar

import structlog

from ringward.cluster.task_group import task_group
from ringward.telemetry.destinations import Destination, Signal, Wire
from ringward.telemetry.export_queue import CountedQueue, ExportQueue, ExportQueueSettings
from ringward.telemetry.logs import LogTap
from ringward.telemetry.sampling import Sampling
from ringward.telemetry.settings import TelemetrySettings, TraceSettings

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import ReadableSpan
    from prometheus_client.core import Metric

    from ringward.telemetry.otlp_sending import Post, Sender
    from ringward.telemetry.tracing import Tracer

log = structlog.get_logger(__name__)

T = TypeVar("T")

Due = Literal["due"]
"""The state of all metrics is to be sent."""

ExportQueues = dict[str, CountedQueue]
"""What is sent, by its name; whoever begins to send adds to it."""


@asynccontextmanager
async def opened_tracer(settings: TelemetrySettings, export_queues: ExportQueues) -> AsyncIterator[Tracer | None]:
    """What begins traces, and sends them while the context lasts; None if there are to be none."""
    if settings.traces is None:
        yield None
        return
    from ringward.telemetry.tracing import Tracer

    traces = settings.traces
    resource = resource_of(traces.service_name, settings.release)
    async with _opened_post(traces.destination, resource) as post:
        export_queue = ExportQueue(
            "traces", traces.destination.address, _span_sender(traces, post, resource, settings.release)
        )
        export_queues["traces"] = export_queue
        sampling = Sampling(traces.sampler, traces.sample_ratio, random.random)
        _say("traces are sent", traces.destination, sampler=traces.sampler.value, ratio=traces.sample_ratio)
        async with export_running(export_queue):
            yield Tracer(sampling, resource, settings.release, export_queue.put)


@asynccontextmanager
async def logs_sent(
    settings: TelemetrySettings, tap: LogTap | None, export_queues: ExportQueues
) -> AsyncIterator[None]:
    """While the context lasts, send what comes by the tap."""
    if settings.logs is None or tap is None:
        yield
        return
    from ringward.telemetry.otlp_logs import otlp_logs
    from ringward.telemetry.otlp_sending import Sender, post_to

    logs = settings.logs
    encode = otlp_logs(resource_of(logs.service_name, settings.release), settings.release)
    async with post_to(Signal.LOGS, logs.destination) as post:
        export_queue = ExportQueue("logs", logs.destination.address, Sender(Signal.LOGS, post, encode))
        export_queues["logs"] = export_queue
        _say("logs are sent", logs.destination)
        tap.flow_into(export_queue.put)
        try:
            async with export_running(export_queue):
                yield
        finally:
            tap.dry_up()


@asynccontextmanager
async def metrics_sent(
    settings: TelemetrySettings, collect: Callable[[], Iterable[Metric]], export_queues: ExportQueues
) -> AsyncIterator[None]:
    """While the context lasts, send what is collected, every ``interval_s`` and at the end."""
    if settings.metrics is None:
        yield
        return
    from ringward.telemetry.otlp_metrics import otlp_metrics
    from ringward.telemetry.otlp_sending import Sender, post_to

    metrics = settings.metrics
    resource = resource_of(metrics.service_name, settings.release)
    encode = partial(otlp_metrics, resource=resource, version=settings.release, since_ns=time.time_ns())
    async with post_to(Signal.METRICS, metrics.destination) as post:

        def state(_: Sequence[Due]) -> bytes:
            return encode(collect(), now_ns=time.time_ns())

        # What is sent is the whole state, so it is looked at when it is sent, and is due once however often it was.
        bounds = ExportQueueSettings(most_waiting=1, most_per_batch=1)
        export_queue = ExportQueue(
            "metrics", metrics.destination.address, Sender[Due](Signal.METRICS, post, state), bounds
        )
        export_queues["metrics"] = export_queue
        _say("metrics are sent", metrics.destination, every_s=metrics.interval_s)
        async with export_running(export_queue), _repeated_every_interval(export_queue, metrics.interval_s):
            yield


def resource_of(service_name: str, release: str) -> dict[str, str]:
    """What names this process in all it sends. Source: OpenTelemetry semantic conventions, "Resource"."""
    host = socket.gethostname()
    return {
        "service.name": service_name,
        "service.version": release,
        "service.instance.id": f"{host}:{os.getpid()}",
        "host.name": host,
    }


@asynccontextmanager
async def _opened_post(destination: Destination, resource: dict[str, str]) -> AsyncIterator[Post]:
    """The connection for traces. Google Cloud also wants the project among the attributes of the resource."""
    if destination.wire is Wire.GOOGLE:
        from ringward.telemetry.google_cloud import GoogleCredentials
        from ringward.telemetry.otlp_http import http_post

        credentials = await asyncio.to_thread(GoogleCredentials.load, destination)
        resource["gcp.project_id"] = credentials.project
        async with http_post(destination, credentials.headers) as post:
            yield post
    else:
        from ringward.telemetry.otlp_sending import post_to

        async with post_to(Signal.TRACES, destination) as post:
            yield post


def _span_sender(
    settings: TraceSettings, post: Post, resource: Mapping[str, str], release: str
) -> Sender[ReadableSpan]:
    from ringward.telemetry.otlp_sending import Sender
    from ringward.telemetry.otlp_spans import joined_arrays, otlp_spans, zipkin_spans

    if settings.destination.wire is Wire.ZIPKIN:
        return Sender(Signal.TRACES, post, zipkin_spans(settings.service_name), joined_arrays)
    return Sender(Signal.TRACES, post, otlp_spans(resource, release))


@asynccontextmanager
async def export_running(export_queue: ExportQueue[T]) -> AsyncIterator[None]:
    """While the context lasts, send what is put into a queue; at its end what is left, but not for long."""
    async with task_group() as group:
        sending = group.create_task(export_queue.run())
        try:
            yield
        finally:
            await export_queue.finish()
            sending.cancel()


@asynccontextmanager
async def _repeated_every_interval(export_queue: ExportQueue[Due], interval_s: float) -> AsyncIterator[None]:
    async def again_and_again() -> None:
        while True:
            await asyncio.sleep(interval_s)
            export_queue.put("due")

    async with task_group() as group:
        telling = group.create_task(again_and_again())
        try:
            yield
        finally:
            telling.cancel()
            export_queue.put("due")


def _say(event: str, destination: Destination, **facts: object) -> None:
    log.info(event, to=destination.address, by=destination.wire.value, **facts)

"""Creates OpenTelemetry's exporter for a destination, and reports what the collector made of each batch.

The exporters encode, send and retry, and read the ``OTEL_EXPORTER_*`` variables for headers, certificates, compression
and timeouts. They return only success or failure, so ``replies.py`` reads the collector's reply for the rest.
"""
# ruff: noqa: PLC0415 - a node loads only the exporters that it uses

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from importlib import import_module
from typing import Any, TypeVar

from ringward.model.errors import Misconfigured
from ringward.telemetry.destinations import Destination, Signal, Wire
from ringward.telemetry.export_queue import NotTaken, RejectedItems
from ringward.telemetry.replies import CollectorSession, LastReply, read_grpc_replies

T = TypeVar("T")

_OTLP_EXPORTERS = {
    Signal.TRACES: ("trace_exporter", "OTLPSpanExporter"),
    Signal.METRICS: ("metric_exporter", "OTLPMetricExporter"),
    Signal.LOGS: ("_log_exporter", "OTLPLogExporter"),
}


class Exporter:
    """Sends batches of one signal to one destination. Raises Misconfigured for an invalid ``OTEL_*`` variable.

    retries: False if the caller retries. timeout_s: for a batch; None for that of the environment. auth: signs HTTP
    requests, as in ``requests``.
    """

    def __init__(
        self,
        signal: Signal,
        destination: Destination,
        *,
        retries: bool = True,
        timeout_s: float | None = None,
        auth: Callable[[Any], Any] | None = None,
    ) -> None:
        self.signal = signal
        self.address = destination.address
        self._reply = LastReply(signal, allows_retries=retries)
        self._is_closed = False
        try:
            self._exporter = _official_exporter(signal, destination, self._reply, timeout_s, auth)
        except Exception as error:  # the library raises plain exceptions for what it finds in the environment
            raise Misconfigured(
                f"cannot export {signal.value}: {error}; check the OTEL_EXPORTER_* variables"
            ) from error
        logging.getLogger("opentelemetry.exporter").setLevel(logging.CRITICAL)  # it logs each try; we, each outage

    def send(self, batch: Any) -> RejectedItems | None:
        """Send a batch, and return the part that the collector rejected. Blocks. Raises NotTaken."""
        if self._is_closed:
            raise NotTaken("the node has stopped", may_come_again=False)
        self._reply.clear()
        try:
            is_sent = self._exporter.export(batch).name == "SUCCESS"
        except (NotTaken, OSError, ValueError) as error:  # Zipkin's exporter raises; so does a closed gRPC channel
            raise self._reply.failure or NotTaken(str(error), may_come_again=False) from error
        if not is_sent:
            raise self._reply.failure or NotTaken("it could not be encoded", may_come_again=False)
        return self._reply.rejected

    def close(self) -> None:
        """Abort retries and close the connection."""
        if not self._is_closed:
            self._is_closed = True
            self._exporter.shutdown()


async def in_daemon_thread(function: Callable[[], T]) -> T:
    """The result of a blocking function. Unlike with ``asyncio.to_thread``, the process can exit while it blocks."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, name="export", daemon=True).start()
    return await asyncio.wrap_future(future)


def _official_exporter(
    signal: Signal, to: Destination, reply: LastReply, timeout_s: float | None, auth: Callable[[Any], Any] | None
) -> Any:
    module, name = _OTLP_EXPORTERS[signal]
    if to.wire is Wire.OTLP_GRPC:
        kind = getattr(import_module(f"opentelemetry.exporter.otlp.proto.grpc.{module}"), name)
        url = f"{'https' if to.is_encrypted else 'http'}://{to.address}"
        exporter = kind(endpoint=url, insecure=not to.is_encrypted, headers=dict(to.headers), timeout=timeout_s)
        read_grpc_replies(exporter, reply)
        return exporter
    session = CollectorSession(reply)
    session.auth = auth
    if to.wire is Wire.ZIPKIN:
        from opentelemetry.exporter.zipkin.json import ZipkinExporter

        session.headers.update(to.headers)
        return ZipkinExporter(endpoint=to.address, session=session)
    kind = getattr(import_module(f"opentelemetry.exporter.otlp.proto.http.{module}"), name)
    return kind(endpoint=to.address, headers=to.headers, timeout=timeout_s, session=session)

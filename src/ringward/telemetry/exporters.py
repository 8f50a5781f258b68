"""Creates OpenTelemetry's exporter for a destination, and reports the outcome of each batch.

The exporters encode, send and retry, and read the ``OTEL_EXPORTER_*`` variables for headers and, over HTTP, for
certificates. They return only success or failure, so ``replies.py`` reads the collector's reply for the rest.
"""
# ruff: noqa: PLC0415 - a node loads only the exporters that it uses

from __future__ import annotations

import asyncio
import logging
import math
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from importlib import import_module
from pathlib import Path
from typing import Any

import grpc

from ringward.model.errors import Misconfigured
from ringward.telemetry.destinations import Destination, Signal, Wire
from ringward.telemetry.export_queue import ExportFailed, RejectedItems
from ringward.telemetry.otel_environment import OtelEnvironment
from ringward.telemetry.replies import CollectorSession, LastReply, read_grpc_replies

_GRPC_COMPRESSIONS = {
    "none": grpc.Compression.NoCompression,
    "gzip": grpc.Compression.Gzip,
    "deflate": grpc.Compression.Deflate,
}
_OTLP_EXPORTERS = {
    Signal.TRACES: ("trace_exporter", "OTLPSpanExporter"),
    Signal.METRICS: ("metric_exporter", "OTLPMetricExporter"),
    Signal.LOGS: ("log_exporter", "OTLPLogExporter"),
}


class Exporter:
    """Sends batches of one signal to one destination.

    Args:
        retries: Whether the exporter retries. False if the caller does.
        timeout_s: The timeout of a batch; None to take it from the environment.
        auth: Signs HTTP requests, as in ``requests``.

    Raises:
        Misconfigured: OpenTelemetry's exporter cannot be created.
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
        # The library logs every failed attempt; we log once for each outage.
        logging.getLogger("opentelemetry.exporter").setLevel(logging.CRITICAL)

    def send(self, batch: Any) -> RejectedItems | None:
        """Send a batch, blocking, and return the part that the collector rejected.

        Raises:
            ExportFailed: The batch was not accepted.
        """
        if self._is_closed:
            raise ExportFailed("the node has stopped", can_retry=False)
        self._reply.clear()
        try:
            is_sent = self._exporter.export(batch).name == "SUCCESS"
        except (ExportFailed, OSError, ValueError) as error:  # Zipkin's exporter raises; so does a closed gRPC channel
            raise self._reply.failure or ExportFailed(str(error), can_retry=False) from error
        if not is_sent:
            raise self._reply.failure or ExportFailed("it could not be encoded", can_retry=False)
        return self._reply.rejected

    def close(self) -> None:
        """Abort retries and close the connection."""
        if not self._is_closed:
            self._is_closed = True
            self._exporter.shutdown()


async def in_daemon_thread[T](function: Callable[[], T]) -> T:
    """Run a blocking function in a daemon thread, and return its result.

    Unlike with ``asyncio.to_thread``, the process can exit while the function blocks.
    """
    future: Future[T] = Future()
    # A running future cannot be cancelled, so the thread can still set its result after the caller was cancelled.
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
    variables = OtelEnvironment(os.environ)
    if to.wire is Wire.ZIPKIN:
        from opentelemetry.exporter.zipkin.json import ZipkinExporter

        session = CollectorSession(reply)
        session.headers.update(to.headers)
        timeout = math.ceil(variables.timeout_s("OTEL_EXPORTER_ZIPKIN_TIMEOUT"))
        return ZipkinExporter(endpoint=to.address, session=session, timeout=timeout)
    module, name = _OTLP_EXPORTERS[signal]
    timeout_s = timeout_s or variables.timeout_s(variables.otlp_name(signal.name, "TIMEOUT"))
    compression = variables.text(variables.otlp_name(signal.name, "COMPRESSION")) or "none"
    if to.wire is Wire.OTLP_GRPC:
        exporter = getattr(import_module(f"opentelemetry.exporter.otlp.proto.grpc.{module}"), name)(
            endpoint=f"{'https' if to.is_encrypted else 'http'}://{to.address}",
            insecure=not to.is_encrypted,
            credentials=_grpc_credentials(signal, variables) if to.is_encrypted else None,
            headers=dict(to.headers),
            timeout=timeout_s,
            compression=_GRPC_COMPRESSIONS[compression],
        )
        read_grpc_replies(exporter, reply)
        return exporter
    from opentelemetry.exporter.otlp.proto.http import Compression

    session = CollectorSession(reply)
    session.auth = auth
    return getattr(import_module(f"opentelemetry.exporter.otlp.proto.http.{module}"), name)(
        endpoint=to.address,
        headers=to.headers,
        timeout=timeout_s,
        compression=Compression(compression),
        session=session,
    )


def _grpc_credentials(signal: Signal, variables: OtelEnvironment) -> grpc.ChannelCredentials | None:
    """Return TLS credentials from the files that the variables name, or None if they name none.

    Left to itself, the exporter ignores a client certificate unless a CA is given too, and all three variables are
    either those of the signal or those for all signals.

    Raises:
        ValueError: A file is unreadable or empty.
    """

    def read(option: str) -> bytes | None:
        name = variables.otlp_name(signal.name, option)
        path = variables.text(name)
        if not path:
            return None
        try:
            content = Path(path).read_bytes()
        except OSError as error:
            raise ValueError(f"cannot read {path}, which {name} names: {error.strerror}") from error
        if not content:  # gRPC would trust the system's CAs
            raise ValueError(f"{path}, which {name} names, is empty")
        return content

    authority = read("CERTIFICATE")
    key = read("CLIENT_KEY")
    chain = read("CLIENT_CERTIFICATE")
    if key and chain:
        return grpc.ssl_channel_credentials(authority, key, chain)
    return grpc.ssl_channel_credentials(authority) if authority else None

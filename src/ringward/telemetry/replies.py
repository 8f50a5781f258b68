"""Reads a collector's replies, which OpenTelemetry's exporters discard.

A reply says how many items were rejected, and whether a refused batch may be sent again. Counted losses and the
decision log depend on both. Source: OTLP specification, "OTLP/gRPC Response" and "OTLP/HTTP Response".
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any

import grpc
import requests
from google.protobuf.message import DecodeError
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceResponse
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceResponse
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from urllib3.exceptions import InvalidHeader
from urllib3.util import Retry

from ringward.model.client_tls.session import HttpsSession
from ringward.telemetry.destinations import Signal
from ringward.telemetry.export_queue import ExportFailed, RejectedItems

_MAX_BYTES = 64 * 1024  # of a reply over HTTP
_RETRYABLE_HTTP = frozenset({429, 502, 503, 504})
_RETRYABLE_GRPC = frozenset({"CANCELLED", "DEADLINE_EXCEEDED", "ABORTED", "OUT_OF_RANGE", "UNAVAILABLE", "DATA_LOSS"})
_RESPONSES: dict[Signal, tuple[type[Any], str]] = {
    Signal.TRACES: (ExportTraceServiceResponse, "rejected_spans"),
    Signal.METRICS: (ExportMetricsServiceResponse, "rejected_data_points"),
    Signal.LOGS: (ExportLogsServiceResponse, "rejected_log_records"),
}


class LastReply:
    """The outcome of an exporter's last request.

    Args:
        allows_retries: Whether the exporter may send a batch again.
    """

    def __init__(self, signal: Signal, *, allows_retries: bool) -> None:
        self.response_type, self._rejected_field = _RESPONSES[signal]
        self._allows_retries = allows_retries
        self.failure: ExportFailed | None = None
        self.rejected: RejectedItems | None = None

    def clear(self) -> None:
        """Forget the outcome."""
        self.failure = self.rejected = None

    def accept(self, response: Any) -> None:
        """Record an OTLP response."""
        if (items := getattr(response.partial_success, self._rejected_field)) > 0:
            self.rejected = RejectedItems(items, response.partial_success.error_message[:200])

    def fail(self, reason: str, *, is_retryable: bool, retry_after_s: float | None = None) -> None:
        """Record a failure, and end the export by raising it as ExportFailed unless the exporter is to retry."""
        self.failure = ExportFailed(reason, can_retry=is_retryable, retry_after_s=retry_after_s)
        if not (is_retryable and self._allows_retries):
            raise self.failure


class CollectorSession(HttpsSession):
    """An HTTP session that records replies.

    It trusts the system's certificates, uses no proxy, and follows no redirect.
    """

    def __init__(self, reply: LastReply) -> None:
        super().__init__()
        self.trust_env = False
        self._reply = reply

    def request(self, *args: Any, **options: Any) -> requests.Response:
        """Send a request, and record the reply."""
        if self.verify is True:
            system = ssl.get_default_verify_paths()
            options["verify"] = system.cafile or system.capath or True
        try:
            # Stream the body, so that no more than _MAX_BYTES of it are read.
            with super().request(*args, **{**options, "allow_redirects": False, "stream": True}) as response:
                body = next(response.iter_content(_MAX_BYTES), b"")
        except OSError as error:  # the base class of the library's errors
            self._reply.fail(str(error), is_retryable=True)
            raise
        self._record(response, body)
        return response

    def _record(self, response: requests.Response, body: bytes) -> None:
        status = response.status_code
        content_type = response.headers.get("content-type", "")
        if not 200 <= status < 300:
            wait_s = None
            with suppress(InvalidHeader, OverflowError, ValueError):
                wait_s = Retry().parse_retry_after(response.headers.get("retry-after", ""))
            self._reply.fail(
                f"answered with status {status}", is_retryable=status in _RETRYABLE_HTTP, retry_after_s=wait_s
            )
        elif content_type.startswith("text/html"):
            self._reply.fail("answered with a web page: this is no collector", is_retryable=False)
        elif content_type.startswith("application/x-protobuf"):
            try:
                self._reply.accept(self._reply.response_type.FromString(body))
            except DecodeError:
                self._reply.fail("answered with an invalid OTLP message", is_retryable=False)


def read_grpc_replies(exporter: Any, reply: LastReply) -> None:
    """Make a gRPC exporter record its replies, by wrapping its stub since it has no public hook."""
    new_stub = exporter._stub  # noqa: SLF001

    def recording(stub: Any) -> Any:
        return SimpleNamespace(Export=partial(_export, stub.Export, reply))

    exporter._client = recording(exporter._client)  # noqa: SLF001
    exporter._stub = lambda channel: recording(new_stub(channel))  # noqa: SLF001 - called when it reconnects


def _export(export: Any, reply: LastReply, **arguments: Any) -> None:
    try:
        reply.accept(export(**arguments))
    except grpc.RpcError as error:
        code = error.code().name
        wait_s = _retry_after_s(error)
        # Without RetryInfo, RESOURCE_EXHAUSTED may mean that the batch is too large.
        is_retryable = code in _RETRYABLE_GRPC or (code == "RESOURCE_EXHAUSTED" and wait_s is not None)
        reply.fail(f"{code}, {error.details()}", is_retryable=is_retryable, retry_after_s=wait_s)
        raise


def _retry_after_s(error: Any) -> float | None:
    """Return the delay of the RetryInfo among an error's status details, or None if there is none."""
    info = RetryInfo()
    with suppress(DecodeError):
        details = Status.FromString(dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")).details
        if any(detail.Unpack(info) for detail in details):
            return float(max(0.0, info.retry_delay.ToNanoseconds() / 1e9))
    return None

"""Converts events of the log to OpenTelemetry's log records."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime

from opentelemetry.logs import LogRecord, SeverityNumber
from opentelemetry.trace import NonRecordingSpan, SpanContext, TraceFlags, set_span_in_context

_SEVERITIES = {
    "debug": SeverityNumber.DEBUG,
    "info": SeverityNumber.INFO,
    "warning": SeverityNumber.WARN,
    "error": SeverityNumber.ERROR,
    "critical": SeverityNumber.FATAL,
}
_OWN_FIELDS = frozenset({"event", "level", "timestamp", "trace_id", "span_id"})
_OTHER_NAMES = {"exception": "exception.stacktrace"}  # Source: OpenTelemetry semantic conventions, "Exceptions in logs"
_SAMPLED = TraceFlags(TraceFlags.SAMPLED)


def log_record(event: Mapping[str, object]) -> LogRecord:
    """Return the log record of an event, linked to its trace if it has one."""
    level = str(event.get("level", ""))
    timestamp = str(event.get("timestamp", ""))
    at_ns = int(datetime.fromisoformat(timestamp).timestamp() * 1e6) * 1000 if timestamp else 0
    context = None
    if trace_id := event.get("trace_id"):
        span = SpanContext(int(str(trace_id), 16), int(str(event.get("span_id", 0)), 16), False, _SAMPLED)
        context = set_span_in_context(NonRecordingSpan(span))
    return LogRecord(
        timestamp=at_ns,
        observed_timestamp=at_ns,
        context=context,
        severity_number=_SEVERITIES.get(level, SeverityNumber.UNSPECIFIED),
        severity_text=level,
        body=_value(str(event.get("event", ""))),
        attributes={
            _OTHER_NAMES.get(name, name): _value(value) for name, value in event.items() if name not in _OWN_FIELDS
        },
    )


def _value(value: object) -> str | int | float:
    """Return a value that OTLP can encode: a float, a 64-bit integer, or valid Unicode, by ``repr`` if need be."""
    if isinstance(value, float) or (isinstance(value, int) and -(2**63) <= value < 2**63):
        return value
    text = value if isinstance(value, str) else repr(value)
    return text if text.isascii() else text.encode("utf-8", "replace").decode()

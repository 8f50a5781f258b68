"""Records the spans of sampled calls with OpenTelemetry's SDK.

Only nodes that send telemetry load this module.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider
from opentelemetry.sdk.trace.sampling import ALWAYS_ON

from ringward.telemetry.sampling import Sampled, Sampling, TraceParent
from ringward.telemetry.spans import Span, SpanAttribute, SpanKind

MAX_SPANS = 500
"""The most spans of one trace in this process; further ones are dropped."""

_KINDS = {kind: trace.SpanKind[kind.name] for kind in SpanKind}
_MAX_CHARACTERS = 1_000  # of an attribute or an error's description
_NO_PARENT = Context()


class Tracer:
    """Starts traces.

    Args:
        resource: The attributes of this process.
        export: Called with each span that has ended.
    """

    def __init__(
        self, sampling: Sampling, resource: Mapping[str, Any], version: str, export: Callable[[ReadableSpan], None]
    ) -> None:
        provider = TracerProvider(ALWAYS_ON, Resource(resource), shutdown_on_exit=False)  # ``sampling`` has decided
        provider._disabled = False  # noqa: SLF001 - tracer.enabled wins over OTEL_SDK_DISABLED
        provider.add_span_processor(_OnEnd(export))
        self._tracer = provider.get_tracer("ringward", version)
        self.sampling = sampling

    def __repr__(self) -> str:
        return f"<Tracer {self.sampling}>"

    def begin(self, name: str, sampled: Sampled, *, tracestate: str = "") -> Span:
        """Start the first span of a trace in this process."""
        return _RecordedSpan(_Trace(self._tracer), name, SpanKind.SERVER, _context_of(sampled.parent, tracestate))

    def resume(self, name: str, traceparent: str, *, tracestate: str = "") -> Span | None:
        """Start the first span here of a trace that a peer records.

        Returns None if its ``traceparent`` is invalid, or this node is too busy.
        """
        parent = TraceParent.parse(traceparent)
        if parent is None or not self.sampling.limit.admits(is_forwarded=True):
            return None
        return self.begin(name, Sampled(parent), tracestate=tracestate)


def _context_of(parent: TraceParent | None, tracestate: str = "") -> Context:
    if parent is None:
        return _NO_PARENT
    state = trace.TraceState.from_header([tracestate]) if tracestate else trace.DEFAULT_TRACE_STATE
    flags = trace.TraceFlags(parent.is_sampled)
    remote = trace.SpanContext(int(parent.trace_id, 16), int(parent.span_id, 16), True, flags, state)
    return trace.set_span_in_context(trace.NonRecordingSpan(remote), _NO_PARENT)


class _OnEnd(SpanProcessor):
    def __init__(self, export: Callable[[ReadableSpan], None]) -> None:
        self._export = export

    def on_end(self, span: ReadableSpan) -> None:
        self._export(span)


@dataclass(slots=True)
class _Trace:
    """The state that the spans of one trace share in this process.

    Attributes:
        room: How many more spans may be recorded.
    """

    tracer: trace.Tracer
    room: int = MAX_SPANS


class _RecordedSpan:
    """Implements ``Span`` with a span of the SDK.

    Attributes are passed on together at the end, since each call to the SDK's span takes a lock.
    """

    __slots__ = ("_attributes", "_error", "_span", "_trace")

    def __init__(self, shared: _Trace, name: str, kind: SpanKind, parent: Context) -> None:
        self._trace = shared
        self._span = shared.tracer.start_span(name, parent, _KINDS[kind])
        self._attributes: dict[str, SpanAttribute] = {}
        self._error: str | None = None

    def __repr__(self) -> str:
        return f"<span {self.traceparent}>"

    @property
    def trace_id(self) -> str:
        return trace.format_trace_id(self._span.get_span_context().trace_id)

    @property
    def span_id(self) -> str:
        return trace.format_span_id(self._span.get_span_context().span_id)

    @property
    def traceparent(self) -> str:
        return f"00-{self.trace_id}-{self.span_id}-01"

    @property
    def tracestate(self) -> str:
        return self._span.get_span_context().trace_state.to_header()

    def set_attribute(self, name: str, value: SpanAttribute) -> None:
        self._attributes[name] = value[:_MAX_CHARACTERS] if isinstance(value, str) else value

    def set_error(self, description: str) -> None:
        if self._error is None:
            self._error = description[:_MAX_CHARACTERS]

    def child(self, name: str, kind: SpanKind) -> Span:
        self._trace.room -= 1
        if self._trace.room <= 0:
            self.set_attribute("ringward.spans_left_out", True)
            return _DroppedSpan(self)
        return _RecordedSpan(self._trace, name, kind, trace.set_span_in_context(self._span, _NO_PARENT))

    def end(self) -> None:
        if self._attributes:
            self._span.set_attributes(self._attributes)
        if self._error is not None:
            self._span.set_status(trace.StatusCode.ERROR, self._error)
        self._span.end()


class _DroppedSpan:
    """Implements ``Span`` without recording anything, using the ids of its nearest recorded ancestor."""

    __slots__ = ("_recorded",)

    def __init__(self, recorded: Span) -> None:
        self._recorded = recorded

    @property
    def trace_id(self) -> str:
        return self._recorded.trace_id

    @property
    def span_id(self) -> str:
        return self._recorded.span_id

    @property
    def traceparent(self) -> str:
        return self._recorded.traceparent

    @property
    def tracestate(self) -> str:
        return self._recorded.tracestate

    def set_attribute(self, name: str, value: SpanAttribute) -> None:
        pass

    def set_error(self, description: str) -> None:
        pass

    def child(self, name: str, kind: SpanKind) -> Span:  # noqa: ARG002 - required by Span
        return self

    def end(self) -> None:
        pass

"""Begins a trace for each call that is to be traced. Spans name the entity, permission and subject of a request."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Protocol

from grpc import StatusCode

from ringward.api.observation.observation import CallHead, EdgeTransport, Ended
from ringward.model.check import CheckRequest
from ringward.model.current_call import CurrentCall, current_call
from ringward.model.lookup import PageOf
from ringward.telemetry.sampling import Sampled
from ringward.telemetry.spans import Span, error_text, set_span

if TYPE_CHECKING:
    from ringward.telemetry.tracing import Sampling

OUR_FAULT = frozenset({"UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"})
"""Statuses by which a span counts as failed; others are the client's. Source: OpenTelemetry conventions for gRPC."""


class Traces(Protocol):
    """Begins traces."""

    @property
    def sampling(self) -> Sampling:
        """Which calls are traced."""

    def begin(self, name: str, sampled: Sampled, *, tracestate: str) -> Span:
        """The first span of a trace in this process."""


class CallTraces:
    """Begins a span for each call that is to be traced; fulfils ``CallObserver``."""

    def __init__(self, traces: Traces) -> None:
        self._traces = traces

    def of(self, transport: EdgeTransport, rpc: str) -> RpcTraces:
        """See ``CallObserver``."""
        return RpcTraces(self._traces, transport, rpc)


class RpcTraces:
    """The calls of one RPC; fulfils ``RpcObserver`` and ``GroupObserver``."""

    tells_apart = "traceparent"

    def __init__(self, traces: Traces, transport: EdgeTransport, rpc: str) -> None:
        self._traces = traces
        self._decide = traces.sampling.decide
        self._decided: list[Sampled | None] = []  # for the calls that begin next
        self._name = rpc.removeprefix("/")
        service, _, method = self._name.rpartition("/")
        self._notes = {
            "rpc.system": "grpc",
            "rpc.service": service,
            "rpc.method": method,
            "ringward.transport": transport.value,
        }

    def began(self, call: CallHead) -> Ended | None:
        """See ``RpcObserver``."""
        sampled = self._decided.pop() if self._decided else self._decide(call.header("traceparent"))
        return None if sampled is None else self._traced(call, sampled)

    def wants_each(self, call: CallHead, calls: int) -> bool:
        """See ``GroupObserver``. True if one of them is traced."""
        traceparent = call.header("traceparent")
        self._decided = [self._decide(traceparent) for _ in range(calls)]
        return any(sampled is not None for sampled in self._decided)

    def began_together(self, _calls: int) -> None:
        """See ``GroupObserver``. None of them is traced."""
        self._decided.clear()

    def answered_together(self, _calls: int, _taken_s: float) -> None:
        """See ``GroupObserver``."""

    def _traced(self, call: CallHead, sampled: Sampled) -> Ended:
        tracestate = (call.header("tracestate") or "") if sampled.parent else ""
        span = self._traces.begin(self._name, sampled, tracestate=tracestate)
        for name, value in self._notes.items():
            span.set_attribute(name, value)
        if given := _given_id(current_call()):
            span.set_attribute("ringward.request_id", given)
        set_span(span)
        return partial(_ended, span)


def _ended(span: Span, code: str, error: Exception | None, _taken_s: float) -> None:
    number: int = StatusCode[code].value[0]
    span.set_attribute("rpc.grpc.status_code", number)
    if error is not None and code not in OUR_FAULT:
        span.set_attribute("ringward.refusal", error_text(error))
    if code in OUR_FAULT:
        span.set_error(code if error is None else f"{code}: {error_text(error)}")
    set_span(None)
    span.end()


def _given_id(call: CurrentCall | None) -> str:
    return call.given_id if call else ""


def describe(span: Span, request: object) -> None:
    """Note what a request is about; a field it does not have, or leaves empty, is left out.

    request: a message, or what its handler takes.
    """
    if isinstance(request, PageOf):
        request = request.of
    if tenant := getattr(request, "tenant_id", "") or getattr(request, "tenant", ""):
        span.set_attribute("ringward.tenant", tenant)
    if isinstance(request, CheckRequest):
        _describe_check(span, request)
        return
    for name in ("entity_type", "permission"):
        if text := getattr(request, name, ""):
            span.set_attribute(f"ringward.{name}", text)


def _describe_check(span: Span, request: CheckRequest) -> None:
    if len(request.questions) > 1:
        span.set_attribute("ringward.questions", len(request.questions))
        return
    question = request.questions[0]
    span.set_attribute("ringward.entity", str(question.entity))
    span.set_attribute("ringward.permission", question.permission)
    span.set_attribute("ringward.subject", str(question.subject))

"""Starts a trace for each sampled call.

Spans name the entity, permission and subject of a request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Protocol

from grpc import StatusCode

from ringward.api.observation.observation import CallsByTenant, EdgeTransport, Ended
from ringward.model.check import CheckRequest
from ringward.model.current_call import CallHeaders, current_call
from ringward.model.lookup import PageOf
from ringward.telemetry.sampling import Sampled, Sampling
from ringward.telemetry.spans import Span, error_text, set_span

SERVER_ERRORS = frozenset({"UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"})
"""Statuses that mark a span as failed; others are client errors. Source: OpenTelemetry conventions for gRPC."""


class Traces(Protocol):
    """Begins traces."""

    @property
    def sampling(self) -> Sampling:
        """Which calls are traced."""

    def begin(self, name: str, sampled: Sampled, *, tracestate: str) -> Span:
        """Start the first span of a trace in this process."""


class CallTraces:
    """A ``CallObserver`` that starts a span for each sampled call."""

    def __init__(self, traces: Traces) -> None:
        self._traces = traces

    def of(self, transport: EdgeTransport, rpc: str) -> RpcTraces:
        """See ``CallObserver``."""
        return RpcTraces(self._traces, transport, rpc)


class RpcTraces:
    """Traces the calls of one RPC; implements ``RpcObserver``, ``GroupObserver`` and ``CallSampler``."""

    def __init__(self, traces: Traces, transport: EdgeTransport, rpc: str) -> None:
        self._traces = traces
        self._decide: Callable[[str | None], Sampled | None] = traces.sampling.decide
        self._name = rpc.removeprefix("/")
        service, _, method = self._name.rpartition("/")
        self._attributes = {
            "rpc.system": "grpc",
            "rpc.service": service,
            "rpc.method": method,
            "ringward.transport": transport.value,
        }

    def began(self, call: CallHeaders) -> Ended | None:
        """See ``RpcObserver``."""
        sampled = self._decide(call.header("traceparent"))
        return None if sampled is None else self._traced(call, sampled)

    def sample(self, traceparents: Sequence[str | None]) -> Mapping[int, Sampled]:
        """See ``CallSampler``."""
        return {position: sampled for position, sampled in enumerate(map(self._decide, traceparents)) if sampled}

    @contextmanager
    def decided(self, sampled: Sampled | None) -> Iterator[None]:
        """See ``CallSampler``."""
        self._decide = lambda _: sampled
        try:
            yield
        finally:
            self._decide = self._traces.sampling.decide

    def began_together(self, _calls: int) -> None:
        """Do nothing, since no call of a group is traced; see ``GroupObserver``."""

    def answered_together(self, _calls: int, _taken_s: float, _by_tenant: CallsByTenant) -> None:
        """See ``GroupObserver``."""

    def failed_together(self, _calls: int, _code: str, _taken_s: float) -> None:
        """See ``GroupObserver``."""

    def _traced(self, call: CallHeaders, sampled: Sampled) -> Ended:
        tracestate = (call.header("tracestate") or "") if sampled.parent else ""
        span = self._traces.begin(self._name, sampled, tracestate=tracestate)
        for name, value in self._attributes.items():
            span.set_attribute(name, value)
        if given := current_call().given_id:
            span.set_attribute("ringward.request_id", given)
        set_span(span)
        return partial(_ended, span)


def _ended(span: Span, code: str, error: Exception | None, _taken_s: float) -> None:
    number: int = StatusCode[code].value[0]
    span.set_attribute("rpc.grpc.status_code", number)
    if error is not None and code not in SERVER_ERRORS:
        span.set_attribute("ringward.refusal", error_text(error))
    if code in SERVER_ERRORS:
        span.set_error(code if error is None else f"{code}: {error_text(error)}")
    set_span(None)
    span.end()


def describe(span: Span, request: object) -> None:
    """Add a request's tenant, entity, permission and subject to a span, as far as it has them.

    Args:
        request: A message, or the argument of its handler.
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

"""Records checks between nodes as spans, so that one trace shows every node that a check reaches."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Protocol

from ringward.cluster.invoker.results import CheckResults, NoAnswer, PeerChecker
from ringward.model.check import CheckRequest
from ringward.storage.versions import StoreHead
from ringward.telemetry.spans import Span, SpanKind, child_span, current_span


class Resuming(Protocol):
    """Continues the traces of other nodes."""

    def resume(self, name: str, traceparent: str, *, tracestate: str) -> Span | None:
        """Start a child of another node's span; None if the traceparent is invalid."""


class TracedPeerChecker:
    """A ``PeerChecker`` that records the peer and the outcome of each traced check."""

    def __init__(self, owners: PeerChecker) -> None:
        self._owners = owners

    def __repr__(self) -> str:
        return f"<TracedPeerChecker of {self._owners!r}>"

    def ask(
        self, address: str, request: CheckRequest, *, timeout_s: float, head: StoreHead | None = None
    ) -> Awaitable[CheckResults]:
        """See ``PeerChecker``."""
        if current_span() is None:
            return self._owners.ask(address, request, timeout_s=timeout_s, head=head)
        return self._ask(address, request, timeout_s, head)

    async def _ask(self, address: str, request: CheckRequest, timeout_s: float, head: StoreHead | None) -> CheckResults:
        with child_span("peer.ask", SpanKind.CLIENT) as span:
            assert span, "only what is traced comes here"
            span.set_attribute("network.peer.address", address)
            span.set_attribute("ringward.questions", len(request.questions))
            try:
                answered = await self._owners.ask(address, request, timeout_s=timeout_s, head=head)
            except NoAnswer as reason:
                span.set_attribute("ringward.outcome", "no answer")
                span.set_error(str(reason))
                raise
            span.set_attribute("ringward.outcome", "answered")
            return answered


def answer_span(traces: Resuming, me: str, traceparent: str, tracestate: str) -> Span | None:
    """Start the span in which this node answers a peer's traced check. me: the address of this node."""
    span = traces.resume("peer.answer", traceparent, tracestate=tracestate)
    if span is not None:
        span.set_attribute("ringward.node", me)
    return span

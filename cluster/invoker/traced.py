"""Records checks between nodes as spans, so that one trace shows every node that a check reaches.

Both classes wrap an interface by which nodes exchange answers (``results.py``).
"""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any, Protocol

from ringward.cluster.invoker.results import CheckResults, NoAnswer, OwnChecker, PeerChecker
from ringward.model.check import CheckRequest
from ringward.model.current_call import current_call
from ringward.telemetry.spans import Span, SpanKind, child_span, current_span, use_span


class Resuming(Protocol):
    """Goes on with traces."""

    def resume(self, name: str, traceparent: str, *, tracestate: str) -> Span | None:
        """The first span here of what another node has decided to trace; None if its word cannot be read."""


class TracedPeerChecker:
    """Fulfils ``PeerChecker``: whom a check is passed on to, and what came of it."""

    def __init__(self, owners: PeerChecker) -> None:
        self._owners = owners

    def __repr__(self) -> str:
        return f"<TracedPeerChecker of {self._owners!r}>"

    def ask(self, address: str, request: CheckRequest, *, timeout_s: float) -> Coroutine[Any, Any, CheckResults]:
        """See ``PeerChecker``."""
        if current_span() is None:
            return self._owners.ask(address, request, timeout_s=timeout_s)
        return self._ask(address, request, timeout_s)

    async def _ask(self, address: str, request: CheckRequest, timeout_s: float) -> CheckResults:
        with child_span("peer.ask", SpanKind.CLIENT) as span:
            assert span, "only what is traced comes here"
            span.set_attribute("network.peer.address", address)
            span.set_attribute("ringward.questions", len(request.questions))
            try:
                answered = await self._owners.ask(address, request, timeout_s=timeout_s)
            except NoAnswer as reason:
                span.set_attribute("ringward.outcome", "no answer")
                span.set_error(str(reason))
                raise
            span.set_attribute("ringward.outcome", "answered")
            return answered


class TracedOwnChecker:
    """Fulfils ``OwnChecker``: what this node answers its peers. me: its own address."""

    def __init__(self, own: OwnChecker, traces: Resuming, me: str) -> None:
        self._own = own
        self._traces = traces
        self._me = me

    def __repr__(self) -> str:
        return f"<TracedOwnChecker of {self._own!r}>"

    def check(self, request: CheckRequest) -> Coroutine[Any, Any, CheckResults]:
        """See ``OwnChecker``."""
        call = current_call()
        answer = self._own.check(request)
        if call is None or not call.traceparent:
            return answer
        return self._answer(answer, self._traces.resume("peer.answer", call.traceparent, tracestate=call.tracestate))

    async def _answer(self, answer: Coroutine[Any, Any, CheckResults], resumed: Span | None) -> CheckResults:
        with use_span(resumed) as span:
            if span:
                span.set_attribute("ringward.node", self._me)
            return await answer

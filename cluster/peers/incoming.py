"""Takes one check of a peer through this node's pipeline, without a task unless it needs I/O.

    begin ──▸ wait in a batch for the head ──▸ submit ──▸ outcome
      └─ the peer's head is ours ──────────────┘  └─ needs I/O ──▸ a task awaits the results ──▸ outcome

The peer may name a head that it read after its client's call arrived. If this node knows the tenant at the same head,
its state shows every write acknowledged before that call, so the answer is exact without another read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import Context
from dataclasses import dataclass
from math import inf
from typing import Any, Protocol

import structlog

from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.peers.wire_requests import request_from_proto
from ringward.model.check import CheckRequest
from ringward.model.current_call import (
    EXACT,
    CallStaleness,
    CurrentCall,
    StalenessBound,
    answer_age_s,
    is_token_replaced,
    set_call,
    set_wants_reasons,
)
from ringward.model.errors import AuthzError, SnapshotExpired, Unavailable
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.telemetry.spans import Span, error_text, set_span

log = structlog.get_logger(__name__)


class JoinedBatch(Protocol):
    """Checks that wait for the same head read."""

    def discard(self, member: IncomingCheck) -> None:
        """Remove a check that may still wait."""


@dataclass(frozen=True, slots=True)
class OwnPipeline:
    """The pipeline for the checks of peers, which never forwards them.

    join: adds a check of a tenant to the next batch, which reads the head and calls ``run``. submit: see ``Invoker``.
    is_at_head: see ``HeadTracker``. count_received: see ``Placement``. resume: starts a span from the peer's
    traceparent and tracestate, if this node traces.
    """

    join: Callable[[IncomingCheck, tuple[str], StalenessBound], JoinedBatch]
    submit: Callable[[CheckRequest, float], CheckResults | Coroutine[Any, Any, CheckResults]]
    is_at_head: Callable[[str, str, str], bool]
    count_received: Callable[[str], None]
    resume: Callable[[str, str], Span | None] | None = None


class IncomingCheck:
    """One check of a peer; every step runs in its own ``Context``.

    on_end: called once, unless the check is cancelled, with its id, its outcome and the age of a reused head.
    """

    __slots__ = ("_ask", "_batch", "_context", "_group", "_on_end", "_own", "_request", "_span", "_task", "is_open")

    def __init__(
        self,
        ask: pb.Ask,
        own: OwnPipeline,
        group: asyncio.TaskGroup,
        on_end: Callable[[int, CheckResults | AuthzError, float | None], None],
    ) -> None:
        self.is_open = True
        self._ask = ask
        self._own = own
        self._group = group
        self._on_end = on_end
        self._context = Context()
        self._batch: JoinedBatch | None = None
        self._span: Span | None = None
        self._task: asyncio.Task[None] | None = None

    def begin(self, *, may_run: bool) -> None:
        """Parse the check and join a batch. may_run: submit it right away instead, if it needs no head read."""
        self._context.run(self._begin, may_run=may_run)

    def run(self, arrived: float) -> None:
        """Continue after the head read of the batch. arrived: see ``Invoker.submit``."""
        self._context.run(self._submit, arrived)

    def cancel(self) -> None:
        """End an open check without an outcome."""
        self.is_open = False
        if self._batch is not None:
            self._batch.discard(self)
        if self._task is not None:
            self._task.cancel()
            self._task = None
        if self._span is not None:
            self._span.set_attribute("ringward.cancelled", True)
            self._span.end()

    def _begin(self, *, may_run: bool) -> None:
        ask, own = self._ask, self._own
        set_call(CurrentCall.from_peer(ask.request_id, ask.traceparent, ask.tracestate))
        if own.resume is not None and ask.traceparent:
            self._span = own.resume(ask.traceparent, ask.tracestate)
            set_span(self._span)
        if ask.wants_reason:
            set_wants_reasons(True)
        bound = EXACT
        if ask.max_staleness_s or ask.max_outage_staleness_s:
            bound = StalenessBound(ask.max_staleness_s, ask.max_outage_staleness_s)
            CallStaleness(bound).set_current()
        try:
            self._request = request_from_proto(ask)
        except Exception as error:
            self._end(_reportable(error))
            return
        tenant = self._request.tenant
        own.count_received(tenant)
        if may_run and own.is_at_head(tenant, ask.head_history, ask.head_position):
            self._submit(-inf)  # the known head counts as read after the call arrived
        else:
            self._batch = own.join(self, (tenant,), bound)

    def _submit(self, arrived: float) -> None:
        try:
            results = self._own.submit(self._request, arrived)
        except Exception as error:
            self._end(_reportable(error))
            return
        if isinstance(results, CheckResults):
            self._end(results)
        else:
            self._task = self._group.create_task(self._end_later(results))
            self._task.add_done_callback(lambda _: results.close())  # the task may be cancelled before it starts

    async def _end_later(self, pending: Awaitable[CheckResults]) -> None:
        try:
            self._end(await pending)
        except Exception as error:
            self._end(_reportable(error))

    def _end(self, outcome: CheckResults | AuthzError) -> None:
        if not self.is_open:
            return
        self.is_open = False
        if is_token_replaced():  # the peer must replace it itself, so that its client is told
            outcome = SnapshotExpired("the snap token is too old, or was given by another database")
        if self._span is not None:
            if isinstance(outcome, AuthzError):
                self._span.set_error(error_text(outcome))
            self._span.end()
        self._on_end(self._ask.id, outcome, answer_age_s())


def _reportable(error: Exception) -> AuthzError:
    """The error for the peer. Bugs are logged here and not disclosed."""
    if isinstance(error, AuthzError):
        return error
    log.exception("an ask failed", exc_info=error)
    return Unavailable("internal error")

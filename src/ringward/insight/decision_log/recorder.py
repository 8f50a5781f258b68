"""Records the answers of checks, whichever RPC or transport they came by.

This module samples, and ``records.py`` encodes. With ``when_full: wait``, a check waits for room in the queue. In a
durable log, it waits for the commit of its records.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterator
from functools import lru_cache
from json.encoder import encode_basestring_ascii as quoted

from ringward.api.settings import DecisionLogSettings, WhenFull
from ringward.cluster.invoker.results import CheckResults
from ringward.insight.decision_log.group_commit import GroupCommit
from ringward.insight.decision_log.records import DecisionEncoder, context_text, is_masked_text
from ringward.model.caller import Caller
from ringward.model.check import NO_CONTEXT, CheckRequest, Verdict
from ringward.model.current_call import REQUEST_ID, CallHeaders, current_call, usable_id
from ringward.model.errors import AuthzError
from ringward.telemetry.export_queue import ExportQueue
from ringward.telemetry.sampling import TraceParent
from ringward.telemetry.spans import current_span

_MAX_AGENT = 200
_ALLOWED = Verdict.ALLOWED  # looking up an enum member is slow


class DecisionRecorder:
    """Decides which checks are recorded, and hands their records to a queue."""

    def __init__(
        self,
        settings: DecisionLogSettings,
        encoder: DecisionEncoder,
        queue: ExportQueue[str] | GroupCommit,
        *,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self._encoder = encoder
        self._mask = settings.mask
        self._rules = settings.rules
        self._sample_allowed = settings.sample_allowed
        self._sample_denied = settings.sample_denied
        self._queue = queue
        self._waits = settings.when_full is WhenFull.WAIT
        self._chance = chance

    def has_room_for(self, checks: int) -> bool:
        """Return whether so many checks can be recorded without waiting, which is never so in a durable log."""
        return self._ready_queue(checks) is not None

    async def record(
        self, method: str, request: CheckRequest, outcome: CheckResults | AuthzError, began_s: float
    ) -> None:
        """Record the sampled answers to a request of the current call.

        Args:
            began_s: When the request began, by ``perf_counter``.

        Raises:
            Unavailable: A durable log cannot commit the records.
        """
        records = self._records(method, request, outcome, began_s)
        if isinstance(self._queue, GroupCommit):
            await self._queue.commit(list(records))
            return
        for record in records:
            if self._waits:
                await self._queue.room()
            self._queue.put(record)

    def try_record(self, method: str, request: CheckRequest, results: CheckResults, began_s: float) -> bool:
        """Record like ``record`` if that needs no waiting, and return whether it did."""
        queue = self._ready_queue(len(request.questions))
        if queue is None:
            return False
        for record in self._records(method, request, results, began_s):
            queue.put(record)
        return True

    def record_cached(
        self, request: CheckRequest, results: CheckResults, *, call: CallHeaders, caller: Caller, began_s: float
    ) -> bool:
        """Record a Check that was answered with a cached response, if it is sampled.

        Returns:
            False if it would have to wait for the log. Nothing is recorded then.
        """
        rate = self._rate(request.tenant, request.questions[0].permission, results.answers[0].outcome)
        if rate < 1 and self._chance() >= rate:
            return True
        queue = self._ready_queue(1)
        if queue is None:
            return False
        encoder = self._encoder
        answer = encoder.cached_answer(request, results, rate)
        rest = self._call_text(call, caller)
        if request.context is not NO_CONTEXT:
            rest += context_text(request.context, self._mask)
        queue.put(encoder.record(answer, rest, began_s))
        return True

    def _ready_queue(self, checks: int) -> ExportQueue[str] | None:
        """Return the queue if so many checks can put their records into it without waiting, else None."""
        queue = self._queue
        return None if isinstance(queue, GroupCommit) or (self._waits and queue.room_now < checks) else queue

    def _records(
        self, method: str, request: CheckRequest, outcome: CheckResults | AuthzError, began_s: float
    ) -> Iterator[str]:
        rest = context = ""
        for number, question in enumerate(request.questions):
            verdict = outcome if isinstance(outcome, AuthzError) else outcome.answers[number].outcome
            rate = self._rate(request.tenant, question.permission, verdict)
            if rate < 1 and self._chance() >= rate:
                continue
            # All records of a request share this text. It is built only once a question is sampled.
            if not rest:
                context = "" if request.context is NO_CONTEXT else context_text(request.context, self._mask)
                rest = self._current_call_text() + context
            is_masked = bool(self._mask) and is_masked_text(context)
            answer = self._encoder.answer(method, request, number, outcome, rate, is_masked=is_masked)
            yield self._encoder.record(answer, rest, began_s)

    def _rate(self, tenant: str, permission: str, outcome: Verdict | AuthzError) -> float:
        for rule in self._rules:
            if rule.tenant in ("", tenant) and rule.permission in ("", permission):
                return rule.sample
        return self._sample_allowed if outcome is _ALLOWED else self._sample_denied

    def _current_call_text(self) -> str:
        call = current_call()
        span = current_span()
        return self._call_text(
            call.headers or _NO_HEADERS,
            call.caller,
            request_id=call.request_id,
            trace_id=span.trace_id if span else "",
        )

    def _call_text(self, call: CallHeaders, caller: Caller, *, request_id: str = "", trace_id: str = "") -> str:
        """Return the fields of a record that describe the call.

        An id that is not given is taken from the call's headers.
        """
        header = call.header
        text = _caller_text(caller.name, getattr(call, "peer", ""), (header("user-agent") or "")[:_MAX_AGENT])
        if not request_id:
            request_id = usable_id(header(REQUEST_ID))
        if request_id:
            text += f',"request_id":{quoted(request_id)}'
        if not trace_id:
            trace_id = _trace_id(header("traceparent"))
        if trace_id:
            text += f',"trace_id":"{trace_id}"'
        return text


@lru_cache(1_000)
def _caller_text(name: str, address: str, agent: str) -> str:
    known = {"key_id": name, "address": address, "agent": agent}
    return f',"caller":{json.dumps({key: value for key, value in known.items() if value}, separators=(",", ":"))}'


class _NoHeaders:
    """Stands in for the headers of a call that did not come from a client."""

    def header(self, name: str) -> None:
        """Return None for every header."""


_NO_HEADERS = _NoHeaders()


def _trace_id(traceparent: str | None) -> str:
    """Return the trace id of a ``traceparent`` header, sampled or not; empty if there is none."""
    parent = TraceParent.parse(traceparent) if traceparent else None
    return parent.trace_id if parent else ""

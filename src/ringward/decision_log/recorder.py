"""Records the answers of checks, whichever RPC or transport they came by.

This module samples, and ``records.py`` encodes. With ``when_full: wait``, a check waits for room in the queue. In a
durable log, it waits for the commit of its records.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from time import perf_counter

from ringward.api.observation.slow_calls import SlowCheckKeeper, is_slow
from ringward.api.settings import DecisionLogSettings, WhenFull
from ringward.cluster.invoker.results import CheckResults
from ringward.decision_log.group_commit import GroupCommit
from ringward.decision_log.records import (
    DecisionEncoder,
    call_text,
    context_text,
    current_call_text,
    is_masked_text,
)
from ringward.model.caller import Caller
from ringward.model.check import NO_CONTEXT, CheckRequest, Verdict
from ringward.model.current_call import CallHeaders, current_call
from ringward.model.decision_log import SLOW_MARK
from ringward.model.errors import AuthzError
from ringward.telemetry.export_queue import ExportQueue

_ALLOWED = Verdict.ALLOWED  # looking up an enum member is slow


class DecisionRecorder:
    """Decides which checks are recorded, and hands their records to a queue.

    Attributes:
        samples: False if all shares are 0, so that no check has to pass through here.
        slow: Records the slow checks that are not sampled; None unless ``decisions.keep_slow`` is on.
    """

    def __init__(
        self,
        settings: DecisionLogSettings,
        encoder: DecisionEncoder,
        queue: ExportQueue[str] | GroupCommit,
        *,
        slow: SlowCheckKeeper | None = None,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self.samples = any((settings.sample_allowed, settings.sample_denied, *(rule.sample for rule in settings.rules)))
        self.slow = slow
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
        rest = call_text(call, caller)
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
        asked = None
        for number, question in enumerate(request.questions):
            verdict = outcome if isinstance(outcome, AuthzError) else outcome.answers[number].outcome
            rate = self._rate(request.tenant, question.permission, verdict)
            if rate < 1 and self._chance() >= rate:
                continue
            # All records of a request share this text. It is built only once a question is sampled.
            if not rest:
                context = "" if request.context is NO_CONTEXT else context_text(request.context, self._mask)
                rest = self._slow_mark(began_s) + current_call_text() + context
                asked = (current_call().checks or {}).get(id(request))
            is_masked = bool(self._mask) and is_masked_text(context)
            answer = self._encoder.answer(method, request, number, outcome, rate, is_masked=is_masked)
            if asked is not None:
                asked.recorded += (number,)
            yield self._encoder.record(answer, rest, began_s)

    def _slow_mark(self, began_s: float) -> str:
        """Return the mark if slow checks are kept, and the current call is slow already."""
        if self.slow is None:
            return ""
        # A client's call may have waited in the transport before its request began.
        taken_s = perf_counter() - getattr(current_call(), "began_s", began_s)
        return SLOW_MARK if is_slow(taken_s, self.slow.slow_s) else ""

    def _rate(self, tenant: str, permission: str, outcome: Verdict | AuthzError) -> float:
        for rule in self._rules:
            if rule.tenant in ("", tenant) and rule.permission in ("", permission):
                return rule.sample
        return self._sample_allowed if outcome is _ALLOWED else self._sample_denied

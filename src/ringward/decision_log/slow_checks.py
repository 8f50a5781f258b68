"""Records the checks of slow calls, whatever the sampling (``decisions.keep_slow``).

Whether a call is slow is known only at its end. So handlers note on the call what it has asked, and the log of slow
calls passes it here. The call has ended by then, so nothing waits for these records, even in a durable log.

On an overloaded node every call is slow. A call that has a line in the log is recorded, since those lines are limited
already. The others share a budget. Slow checks use only half of the queue, so that they displace no sampled record.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import inf
from time import monotonic, perf_counter

from ringward.api.observation.slow_calls import WINDOW_S
from ringward.api.settings import DecisionLogSettings
from ringward.decision_log.group_commit import GroupCommit
from ringward.decision_log.records import (
    DecisionEncoder,
    context_text,
    current_call_text,
    failure_of,
    is_masked_text,
)
from ringward.model.check import NO_CONTEXT
from ringward.model.current_call import current_call
from ringward.model.decision_log import SLOW_MARK, AskedChecks
from ringward.model.errors import AuthzError
from ringward.telemetry.export_queue import ExportQueue

RECORDS_PER_WINDOW = 100
"""The budget of the calls that have no line in the log."""

RECORDS_PER_CALL = 100
"""All items of a BulkCheck. Only a batch of AuthZEN can have more."""


class SlowCheckRecorder:
    """Implements ``SlowCheckKeeper``.

    Attributes:
        left_out: How many slow checks were not recorded because of a limit.
    """

    def __init__(
        self,
        settings: DecisionLogSettings,
        encoder: DecisionEncoder,
        queue: ExportQueue[str] | GroupCommit,
        *,
        slow_s: float,
        clock: Callable[[], float] = monotonic,
    ) -> None:
        self.slow_s = slow_s
        self.left_out = 0
        self._mask = settings.mask
        self._reserved = settings.queue_size // 2
        self._encoder = encoder
        self._queue = queue
        self._clock = clock
        self._window_ends_s = -inf
        self._budget = 0

    def has_budget(self) -> bool:
        """Return whether a call without a line in the log would be recorded now."""
        if (now_s := self._clock()) >= self._window_ends_s:
            self._window_ends_s = now_s + WINDOW_S
            self._budget = RECORDS_PER_WINDOW
        return self._budget > 0

    def keep(self, code: str, error: Exception | None, taken_s: float, *, is_logged: bool) -> None:
        """Record the checks of the current call that sampling has not recorded; see ``SlowCheckKeeper``."""
        call = current_call()
        is_wanted = is_logged or self.has_budget()
        if call.checks is None and call.read_checks is not None:
            if not is_wanted:
                self.left_out += 1  # counting the items of a bulk call would mean parsing it
                return
            call.read_checks()
        # A successful batch of AuthZEN may have stopped early, and has not asked the rest.
        asked = [each for each in (call.checks or {}).values() if each.results is not None or code != "OK"]
        missing = sum(len(each.request.questions) - len(each.recorded) for each in asked)
        room = min(RECORDS_PER_CALL, self._queue.room_now - self._reserved) if is_wanted else 0
        kept = max(0, min(missing, room))
        self.left_out += missing - kept
        if not kept:
            return
        if not is_logged:
            self._budget -= kept
        failure = failure_of(code, error)
        began_s = perf_counter() - taken_s
        records = (record for each in asked for record in self._records(each, failure, began_s))
        for _ in range(kept):
            self._queue.put(next(records))

    def _records(self, asked: AskedChecks, failure: AuthzError | str, began_s: float) -> Iterator[str]:
        request = asked.request
        context = "" if request.context is NO_CONTEXT else context_text(request.context, self._mask)
        is_masked = bool(self._mask) and is_masked_text(context)
        rest = SLOW_MARK + current_call_text() + context
        outcome = failure if asked.results is None else asked.results
        for number in range(len(request.questions)):
            if number not in asked.recorded:
                answer = self._encoder.answer(asked.method, request, number, outcome, 0, is_masked=is_masked)
                yield self._encoder.record(answer, rest, began_s)

"""Recognizes an overload from the waits of one flow's calls, and decides how many of them may be in progress.

A ``QueueLimit`` learns from each call that ends how long it has waited:

    no limit ── the queue keeps growing, or calls keep missing their deadlines ──▸ a limit of calls in progress
        ▴                                                                              │
        └────────────────────────── no refusal for a second ───────────────────────────┘

Long queues also come from a burst, a pause of the node, or *closed-loop* callers, which send their next call only after
an answer. None of these meets either condition. But once a limit exists, closed-loop callers that retry at once would
keep it alive for ever. So the limit is raised for a few seconds now and then, to see whether the refusals stop.

A queue cannot be seen to grow once it has taken all streams of an HTTP/2 connection. It then grows at the client, where
the calls of other tenants wait in it too. So a connection that stays full counts as a growing queue, and the limit
leaves streams free.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

TARGET_S = 0.16
"""How long admitted calls take under a limit, waiting included.

The queue must outlast a period of a CPU quota. If it runs empty, the rest of the quota goes to small, costly batches.
"""

NOTED_WAIT_S = 0.01
"""Shorter waits count as none."""

TIGHT_DEADLINE_S = 3.0
"""A timeout below this is tight.

A flow with tight deadlines gets a limit once its queue has grown for half of the timeout, and a call has waited for a
third of it. Other flows get one once the queue has grown for _MAX_GROWING_S, and a call has waited for LONG_WAIT_S.
"""

CALM_S = 1.0
"""A limit ends after this long without a refusal."""

LONG_WAIT_S = 1.0
"""A wait that is long even for a call without a deadline."""

_WINDOW_S = 0.25  # the limit is estimated anew from the calls that have ended within this time
_MAX_GROWING_S = 5.0  # longer than a client takes to send a burst
_RAISED_EVERY_S = 30.0
_RAISED_FOR_S = 3.0  # calls may then wait for half their timeout, which shows whether the limit is still needed
_LONG_QUEUE_CALLS = 64  # a shorter queue grows and shrinks by chance
_FILLING_CALLS = 256  # a quarter of a connection's streams; a flow with fewer in progress is not what fills it


@dataclass(slots=True)
class _LoadWindow:
    """Sums over the calls that have ended since ``from_s``.

    Attributes:
        first_length: The length of the queue at that time.
        missed_s: The waits of the calls that missed their deadlines, or nearly did.
        wanted_s: How long the answered calls would have taken under the right limit.
        has_old_call: Whether one of the calls was admitted before the limit began.
    """

    from_s: float
    first_length: int = 0
    calls: int = 0
    took_s: float = 0.0
    waited_s: float = 0.0
    missed_s: float = 0.0
    wanted_s: float = 0.0
    has_late_call: bool = False
    has_old_call: bool = False


class QueueLimit:
    """Decides how many calls of a flow may be in progress, while its calls queue.

    Args:
        min_calls: The lowest limit.

    Attributes:
        max_calls: The limit; infinite without overload.
        since_s: When the limit began; infinite without overload.
        queued: How many of the flow's calls wait in the transport, and are not in progress yet.
        life_s: For how much longer its observations describe the present. Its owner counts this down.
    """

    def __init__(self, now_s: float, *, min_calls: int) -> None:
        self.max_calls = self.since_s = inf
        self.queued = 0
        self.life_s = CALM_S
        self._timeout_s = inf  # of the latest answered call
        self._min_calls = min_calls
        self._estimate = float(min_calls)  # estimated all the time, but used as the limit only under overload
        self._window = _LoadWindow(now_s)
        self._calls_per_s = 0.0  # that have ended in the last window
        self._late_since_s = inf
        self.last_arrival_s = self._growing_since_s = self._grown_at_s = now_s
        self._first_peak = self._peak = self._full_peak = 0
        self._full_since_s = self._full_at_s = -inf
        self._ceiling = inf  # keeps streams of the connections free

    def note_full_connection(self, now_s: float, *, in_progress: int) -> None:
        """Record that a call of the flow took one of the last streams of its connection."""
        if in_progress < _FILLING_CALLS:
            return
        if now_s - self._full_at_s > _WINDOW_S:
            self._full_since_s = now_s
            self._full_peak = 0
        self._full_at_s = now_s
        self._full_peak = max(self._full_peak, in_progress)
        # The connection is full although the flow keeps to its limit, so the limit is too high.
        if in_progress <= self.max_calls + 1 < inf:
            self.max_calls = self._ceiling = in_progress / 2

    def observe(self, now_s: float, *, took_s: float, waited_s: float, left_s: float, in_progress: int) -> None:
        """Record a call that has ended, and set or adjust the limit.

        Args:
            took_s: The whole duration of the call.
            waited_s: The part of that which it spent queueing.
            left_s: The time that was left until its deadline; 0 if it was abandoned.
            in_progress: The number of the flow's calls in progress.
        """
        length = in_progress + self.queued
        # A window that is to show how a long queue grows must begin with that queue.
        if self._window.first_length < _LONG_QUEUE_CALLS <= length and self.since_s == inf:
            self._window = _LoadWindow(now_s, length)
        window = self._window
        window.calls += 1
        window.took_s += took_s
        window.waited_s += waited_s
        if left_s:
            self._timeout_s = took_s + left_s
            # Allow a call that is slow by itself its own duration and a margin: no limit would shorten that.
            window.wanted_s += max(1.25 * (took_s - waited_s), self._target_s(now_s))
        window.has_old_call |= now_s - took_s < self.since_s < inf
        is_overloaded = False
        if self.max_calls == inf and waited_s >= NOTED_WAIT_S:
            self.life_s = max(CALM_S, 2 * took_s)
            self._note_lateness(now_s, took_s=took_s, waited_s=waited_s, left_s=left_s)
            is_overloaded = self._keeps_growing(now_s, waited_s=waited_s, length=length)
        if now_s - window.from_s >= _WINDOW_S:
            if window.waited_s > window.calls * NOTED_WAIT_S:
                is_overloaded |= self._outruns_answers(now_s, length)
                # The last sign: much of the waiting is spent on calls that miss their deadlines.
                is_overloaded |= window.missed_s > window.waited_s / 4
            self._end_window(now_s, length)
        if is_overloaded and self.since_s == inf:
            self.since_s = now_s
            self.life_s = CALM_S
            if now_s - self._full_at_s <= _WINDOW_S:
                self._ceiling = self._full_peak / 2
        if self.since_s < inf:
            self.max_calls = min(self._estimate, self._ceiling)

    def _keeps_growing(self, now_s: float, *, waited_s: float, length: int) -> bool:
        """Return whether the queue has grown for too long, here or at the client."""
        growing_s = self._growing_s(now_s, length)
        timeout_s = self._timeout_s
        patience_s = max(_WINDOW_S, timeout_s / 2)
        if now_s - self._full_at_s <= _WINDOW_S and self._full_at_s - self._full_since_s >= patience_s:
            return True
        if timeout_s >= TIGHT_DEADLINE_S:
            # A burst also grows while it is being read, so count only the time in which calls kept arriving.
            arriving_s = self.last_arrival_s - self._growing_since_s
            return min(growing_s, arriving_s) >= _MAX_GROWING_S and waited_s >= LONG_WAIT_S
        return growing_s >= patience_s and waited_s >= timeout_s / 3

    def _outruns_answers(self, now_s: float, length: int) -> bool:
        """Return whether the queue has grown steeply in this window, beyond what can be answered within a timeout.

        Such an overload cannot wait for the other signs: a call that is admitted in vain costs as much as an answer.
        """
        window = self._window
        # The window before counts too, in case this one has had a pause of the node.
        calls_per_s = max(self._calls_per_s, window.calls / (now_s - window.from_s))
        has_grown = window.first_length >= _LONG_QUEUE_CALLS and length >= 1.5 * window.first_length
        return has_grown and self._timeout_s < TIGHT_DEADLINE_S and length > calls_per_s * self._timeout_s

    def _end_window(self, now_s: float, length: int) -> None:
        """Estimate the limit from the calls of the window, and begin the next one."""
        window = self._window
        self._window = _LoadWindow(now_s, length)
        self._calls_per_s = window.calls / (now_s - window.from_s)
        if not window.has_late_call:
            self._late_since_s = inf
        # Little's law: calls in progress = throughput * latency.
        estimate = max(self._min_calls, window.wanted_s / (now_s - window.from_s))
        if estimate > self._estimate or self.since_s == inf:
            self._estimate = estimate
        # Lower the estimate only if calls were too slow. Otherwise there were just fewer of them. And while the node
        # clears away the calls from before the limit, it answers far fewer than it will afterwards.
        elif window.took_s > window.wanted_s and not window.has_old_call:
            self._estimate = (self._estimate + estimate) / 2
        if self._is_raised(now_s) and now_s - self._full_at_s > _RAISED_FOR_S:
            self._ceiling = inf

    def _target_s(self, now_s: float) -> float:
        """Return the latency to aim for."""
        return min(self._timeout_s / 2, 2 * LONG_WAIT_S if self._is_raised(now_s) else TARGET_S)

    def _is_raised(self, now_s: float) -> bool:
        """Return whether the limit is raised now, to test whether it is still needed."""
        return now_s > self.since_s and (now_s - self.since_s) % _RAISED_EVERY_S > _RAISED_EVERY_S - _RAISED_FOR_S

    def _note_lateness(self, now_s: float, *, took_s: float, waited_s: float, left_s: float) -> None:
        """Record whether a call was late, or missed its deadline.

        A call is late if it has waited for half of its time, and counts as missed at two thirds.
        """
        if left_s < (margin_s := min(waited_s, LONG_WAIT_S)):
            self._window.has_late_call = True
            self._late_since_s = min(self._late_since_s, now_s)
            # After a pause of the node only the calls that arrived before its end are late.
            if left_s < margin_s / 2 and now_s - took_s > self._late_since_s:
                self._window.missed_s += waited_s

    def _growing_s(self, now_s: float, length: int) -> float:
        """Return for how long the queue has grown without a break.

        Returns 0 unless it has just grown by a tenth, and has doubled in all.
        """
        # Start over if the queue has not grown for two windows, and for half as long as it had been growing.
        max_break_s = max(2 * _WINDOW_S, (self._grown_at_s - self._growing_since_s) / 2)
        if now_s - self._grown_at_s > max_break_s:
            self._growing_since_s = self._grown_at_s = now_s
            self._first_peak = self._peak = length
        if length <= 1.1 * self._peak:
            return 0.0
        self._peak = length
        self._grown_at_s = now_s
        if now_s - self._growing_since_s < _WINDOW_S / 2:  # the queue may have been between two batches
            self._first_peak = length
        return now_s - self._growing_since_s if length >= 2 * self._first_peak else 0.0

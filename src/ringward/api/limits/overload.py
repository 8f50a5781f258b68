"""Refuses calls early while they would wait too long for their turn, and only those of the tenants that cause it.

A *flow* is the calls of one tenant to one method, either with tight deadlines or without. Tenants take turns on the
event loop (``model/turns.py``), so only a flow that asks for more than its share waits long. Its ``QueueLimit`` learns
from each call that ends how long it has waited:

    no limit ── calls keep missing their deadlines, or the queue keeps growing ──▸ a limit of calls in progress
        ▴                                                                              │
        └────────────────────────── no refusal for a second ───────────────────────────┘

Long queues also come from a burst, a pause of the node, or *closed-loop* callers, which send their next call only after
an answer. None of these meets either condition. But once a limit exists, closed-loop callers that retry at once would
keep it alive for ever. So the limit is raised for a few seconds now and then, to see whether the refusals stop.

Flows with few calls in progress share one limit, since thousands of them can overload a node together.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from time import perf_counter

import structlog

from ringward.api.errors import LimitRefusal
from ringward.model.current_call import current_call
from ringward.telemetry.histogram import SECONDS, Histogram

log = structlog.get_logger(__name__)

TARGET_S = 0.16
"""How long admitted calls take under a limit, waiting included.

The queue must outlast a period of a CPU quota. If it runs empty, the rest of the quota goes to small, costly batches.
"""

NOTED_WAIT_S = 0.01
"""Shorter waits count as none."""

TIGHT_DEADLINE_S = 3.0
"""A timeout below this is tight.

A flow with tight deadlines gets a limit once its queue has grown for half of the timeout, and a call has waited for a
third of it. Other flows get one once the queue has grown for _MAX_GROWING_S, and a call has waited for _LONG_WAIT_S.
"""

OVERLOADED = LimitRefusal("this node is overloaded; the call had no effect, please retry later", retry_after_ms=250)

_WINDOW_S = 0.25  # the limit is estimated anew from the calls that have ended within this time
_MAX_GROWING_S = 5.0  # longer than a client takes to send a burst
_LONG_WAIT_S = 1.0
_CALM_S = 1.0  # a limit ends after this long without a refusal
_RAISED_EVERY_S = 30.0
_RAISED_FOR_S = 3.0  # calls may then wait for half their timeout, which shows whether the limit is still needed
_SHARING_CALLS = 4  # a flow with more in progress gets its own limit
_LOG_EVERY_S = 10.0

FlowKey = tuple[str, str, bool]
"""A tenant, the full name of an RPC, and whether deadlines are tight."""


def flow_key(tenant: str, rpc: str, left_s: float | None) -> FlowKey:
    """Return the flow of a call.

    Args:
        left_s: The time until the call's deadline; None if it has none.
    """
    return tenant, rpc, left_s is not None and left_s < TIGHT_DEADLINE_S


@dataclass(slots=True)
class _LoadWindow:
    """Sums over the calls that have ended since ``from_s``.

    Attributes:
        missed_s: The waits of the calls that missed their deadlines, or nearly did.
        wanted_s: How long the answered calls would have taken under the right limit.
    """

    from_s: float
    calls: int = 0
    took_s: float = 0.0
    waited_s: float = 0.0
    missed_s: float = 0.0
    wanted_s: float = 0.0
    has_late_call: bool = False


class QueueLimit:
    """Decides how many calls of a flow may be in progress, while its calls queue.

    Args:
        min_calls: The lowest limit.

    Attributes:
        max_calls: The limit; infinite without overload.
        since_s: When the limit began; infinite without overload.
        until_s: When this object expires, since its observations no longer describe the present.
    """

    def __init__(self, now_s: float, *, min_calls: int) -> None:
        self.max_calls = self.since_s = self.until_s = inf
        self._min_calls = min_calls
        self._estimate = float(min_calls)  # estimated all the time, but used as the limit only under overload
        self._window = _LoadWindow(now_s)
        self._late_since_s = inf
        self.last_arrival_s = self._growing_since_s = self._grown_at_s = now_s
        self._first_peak = self._peak = 0

    def refuses(self, now_s: float) -> bool:
        """Return whether a call beyond the limit is refused; each refusal extends the limit's life."""
        if now_s > self.until_s:
            return False
        self.until_s = now_s + _CALM_S
        return True

    def observe(self, now_s: float, *, took_s: float, waited_s: float, left_s: float, in_progress: int) -> None:
        """Record a call that has ended, and set or adjust the limit.

        Args:
            took_s: The whole duration of the call.
            waited_s: The part of that which it spent queueing.
            left_s: The time that was left until its deadline; 0 if it was abandoned.
            in_progress: The number of the flow's calls in progress.
        """
        window = self._window
        window.calls += 1
        window.took_s += took_s
        window.waited_s += waited_s
        if left_s:
            # Allow a call that is slow by itself its own duration and a margin: no limit would shorten that.
            window.wanted_s += max(1.25 * (took_s - waited_s), self._target_s(now_s, timeout_s=took_s + left_s))
        is_overloaded = False
        # The first sign of overload: the queue keeps growing.
        if self.max_calls == inf and waited_s >= NOTED_WAIT_S:
            self.until_s = now_s + max(_CALM_S, 2 * took_s)
            self._note_lateness(now_s, took_s=took_s, waited_s=waited_s, left_s=left_s)
            growing_s = self._growing_s(now_s, in_progress)
            timeout_s = took_s + left_s
            if timeout_s < TIGHT_DEADLINE_S and left_s:
                is_overloaded = growing_s >= max(_WINDOW_S, timeout_s / 2) and waited_s >= timeout_s / 3
            else:
                # A burst also grows while it is being read, so count only the time in which calls kept arriving.
                arriving_s = self.last_arrival_s - self._growing_since_s
                is_overloaded = min(growing_s, arriving_s) >= _MAX_GROWING_S and waited_s >= _LONG_WAIT_S
        if now_s - window.from_s >= _WINDOW_S:
            self._window = _LoadWindow(now_s)
            # Little's law: calls in progress = throughput * latency.
            estimate = max(self._min_calls, window.wanted_s / (now_s - window.from_s))
            # Lower the estimate only if calls were too slow. Otherwise there were just fewer of them.
            if estimate > self._estimate or window.took_s > window.wanted_s:
                self._estimate = (self._estimate + estimate) / 2
            # The second sign of overload: much of the waiting is spent on calls that miss their deadlines.
            is_overloaded |= window.waited_s > window.calls * NOTED_WAIT_S and window.missed_s > window.waited_s / 4
            if not window.has_late_call:
                self._late_since_s = inf
        if self.max_calls < inf:
            self.max_calls = self._estimate
        elif is_overloaded:
            self.max_calls = self._estimate
            self.until_s = now_s + _CALM_S
            self.since_s = now_s

    def _target_s(self, now_s: float, *, timeout_s: float) -> float:
        """Return the latency to aim for, which is raised periodically to test whether the limit is still needed."""
        is_raised = now_s > self.since_s and (now_s - self.since_s) % _RAISED_EVERY_S > _RAISED_EVERY_S - _RAISED_FOR_S
        return min(timeout_s / 2, 2 * _LONG_WAIT_S if is_raised else TARGET_S)

    def _note_lateness(self, now_s: float, *, took_s: float, waited_s: float, left_s: float) -> None:
        """Record whether a call was late, or missed its deadline.

        A call is late if it has waited for half of its time, and counts as missed at two thirds.
        """
        if left_s < (margin_s := min(waited_s, _LONG_WAIT_S)):
            self._window.has_late_call = True
            self._late_since_s = min(self._late_since_s, now_s)
            # After a pause of the node only the calls that arrived before its end are late.
            if left_s < margin_s / 2 and now_s - took_s > self._late_since_s:
                self._window.missed_s += waited_s

    def _growing_s(self, now_s: float, in_progress: int) -> float:
        """Return for how long the queue has grown without a break.

        Returns 0 unless it has just grown by a tenth, and has doubled in all.
        """
        # Start over if the queue has not grown for two windows, and for half as long as it had been growing.
        max_break_s = max(2 * _WINDOW_S, (self._grown_at_s - self._growing_since_s) / 2)
        if now_s - self._grown_at_s > max_break_s:
            self._growing_since_s = self._grown_at_s = now_s
            self._first_peak = self._peak = in_progress
        if in_progress <= 1.1 * self._peak:
            return 0.0
        self._peak = in_progress
        self._grown_at_s = now_s
        if now_s - self._growing_since_s < _WINDOW_S / 2:  # the queue may have been between two batches
            self._first_peak = in_progress
        return now_s - self._growing_since_s if in_progress >= 2 * self._first_peak else 0.0


class Flow:
    """The calls of one tenant to one method.

    Attributes:
        calls: How many are in progress.
        shared: The flow that also counts and limits them while they are few; None once this flow has its own limit.
        limit: None while no call waits.
    """

    __slots__ = ("calls", "key", "limit", "shared")

    def __init__(self, key: FlowKey, shared: Flow | None) -> None:
        self.key = key
        self.shared = shared
        self.calls = 0
        self.limit: QueueLimit | None = None


class OverloadControl:
    """Tracks the flows of a node, and refuses the calls of those that overload it.

    Attributes:
        refused: How many calls were refused.
        is_contended: Whether calls have recently waited or hit a limit. Otherwise a check need not ``enter`` until it
            waits itself, which saves a twentieth of its cost.
        unentered: How many checks have ended without entering, and are not in ``waits_s`` yet.
    """

    def __init__(self) -> None:
        self.refused = self.unentered = 0
        self.is_contended = False
        self._waits_s = Histogram([bound for bound in SECONDS if bound >= NOTED_WAIT_S])
        self._flows: dict[FlowKey, Flow] = {}
        self._shared = Flow(("", "", False), None)
        self._contended_until_s = self._swept_at_s = self._logged_at_s = -inf

    def __repr__(self) -> str:
        return f"<OverloadControl {len(self._flows)} flows>"

    @property
    def waits_s(self) -> Histogram:
        """How long calls have waited for their turns."""
        self._waits_s.observe(0.0, self.unentered)
        self.unentered = 0
        return self._waits_s

    def note_contention(self) -> None:
        """Set ``is_contended`` for a while."""
        self.is_contended = True
        self._contended_until_s = perf_counter() + 2 * _CALM_S

    def refuses(self, key: FlowKey) -> bool:
        """Return whether an arriving call must be refused with ``OVERLOADED``, and count it if so."""
        flow = self._flows.get(key)
        # A flow that is unknown or has few calls is judged by the shared limit.
        flow = self._shared if flow is None else flow.shared or flow
        if flow.limit is None or flow.calls < flow.limit.max_calls or not flow.limit.refuses(perf_counter()):
            return False
        self.refused += 1
        return True

    def enter(self, key: FlowKey, began_s: float) -> Flow:
        """Count an admitted call in its flow until ``leave``.

        Args:
            began_s: When the call arrived in the transport.
        """
        flow = self._flows.get(key)
        if flow is None:
            flow = self._flows[key] = Flow(key, self._shared)
        if flow.shared is not None:
            if flow.calls < _SHARING_CALLS:
                flow.shared.calls += 1
            else:
                # The flow has outgrown the shared limit, and takes its calls out of the shared count.
                flow.shared.calls -= flow.calls
                flow.shared = None
        flow.calls += 1
        if limit := (flow.shared or flow).limit:
            limit.last_arrival_s = began_s
        return flow

    def drops(self, flow: Flow, began_s: float, deadline_s: float) -> bool:
        """Return whether to refuse a call whose turn has come: it is late, and was admitted before the limit began."""
        limit = (flow.shared or flow).limit
        now_s = perf_counter()
        is_from_before_limit = limit is not None and began_s < limit.since_s < inf
        if is_from_before_limit and now_s - began_s > min(_LONG_WAIT_S, deadline_s - now_s):
            self.refused += 1
            return True
        return False

    def leave(self, flow: Flow, began_s: float, deadline_s: float) -> None:
        """Remove the current call from its flow, and record how long it waited.

        Times are by ``perf_counter``. The deadline of an abandoned call is 0.
        """
        limited = flow.shared or flow
        now_s = perf_counter()
        self.is_contended = now_s < self._contended_until_s
        if limited.limit is None and now_s - began_s < NOTED_WAIT_S:
            self._waits_s.observe(0.0)
        else:
            self._observe(limited, now_s, took_s=now_s - began_s, left_s=max(0.0, deadline_s - now_s))
        flow.calls -= 1
        if limited is not flow:
            limited.calls -= 1
        if not flow.calls and flow.limit is None:
            del self._flows[flow.key]

    def _observe(self, flow: Flow, now_s: float, *, took_s: float, left_s: float) -> None:
        # Waits for the database and for peers do not count, since refusing calls would not shorten them.
        waited_s = current_call().waits_s().get("queue", 0.0) if took_s >= NOTED_WAIT_S else 0.0
        self._waits_s.observe(waited_s)
        if flow.limit is None or now_s > flow.limit.until_s:
            if waited_s < NOTED_WAIT_S:
                flow.limit = None
                return
            flow.limit = QueueLimit(now_s, min_calls=2 * _SHARING_CALLS if flow is self._shared else 1)
            self._sweep(now_s)
        self.note_contention()
        was_unlimited = flow.limit.max_calls == inf
        flow.limit.observe(now_s, took_s=took_s, waited_s=waited_s, left_s=left_s, in_progress=flow.calls)
        if was_unlimited and flow.limit.max_calls < inf and now_s - self._logged_at_s >= _LOG_EVERY_S:
            self._logged_at_s = now_s
            tenant, rpc, _ = flow.key
            log.warning("the node is overloaded and refuses calls", tenant=tenant or "*", method=rpc[1:] or "*")

    def _sweep(self, now_s: float) -> None:
        """Forget the flows that were kept only for a limit that has ended."""
        if now_s - self._swept_at_s >= _CALM_S:
            self._swept_at_s = now_s
            for flow in tuple(self._flows.values()):
                if not flow.calls and flow.limit is not None and now_s > flow.limit.until_s:
                    del self._flows[flow.key]

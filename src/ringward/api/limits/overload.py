"""Refuses calls early while they would wait too long for their turn, and only those of the tenants that cause it.

A *flow* is the calls of one tenant to one method, either with tight deadlines or without. Tenants take turns on the
event loop (``model/turns.py``), so only a flow that asks for more than its share waits long. While it does, it has a
``QueueLimit``, which recognizes an overload. Flows with few calls in progress share one limit, since thousands of them
can overload a node together.

Limits age by the ticks of a timer, not by the clock. An event loop that stalls cannot refuse calls, and that must not
count as the end of the overload.
"""

from __future__ import annotations

from asyncio import get_running_loop
from contextvars import Context
from math import inf
from time import perf_counter

import structlog

from ringward.api.errors import LimitRefusal
from ringward.api.limits.queue_limit import CALM_S, LONG_WAIT_S, NOTED_WAIT_S, TIGHT_DEADLINE_S, QueueLimit
from ringward.model.current_call import current_call
from ringward.telemetry.histogram import SECONDS, Histogram

log = structlog.get_logger(__name__)

OVERLOADED = LimitRefusal("this node is overloaded; the call had no effect, please retry later", retry_after_ms=250)

TICK_S = 0.25
"""How often limits age."""

_SHARING_CALLS = 4  # a flow with more in progress gets its own limit
_LOG_EVERY_S = 10.0

FlowKey = tuple[str, str, bool]
"""A tenant, the full name of an RPC, and whether deadlines are tight."""


def flow_key(tenant: str, rpc: str, left_s: float | None) -> FlowKey:
    """Return the flow of a call.

    Args:
        left_s: The time until the call's deadline; None if it has none.
    """
    return tenant, rpc, is_tight(left_s)


def is_tight(left_s: float | None) -> bool:
    """Return whether a call with this much time left has a tight deadline."""
    return left_s is not None and left_s < TIGHT_DEADLINE_S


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
        self._queueing: set[Flow] = set()  # the flows that have a ``limit``
        self._contention_life_s = 0.0
        self._logged_at_s = -inf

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
        self._contention_life_s = 2 * CALM_S
        if not self.is_contended:
            self.is_contended = True
            self._tick_later()

    def note_upstream(self, key: FlowKey, *, queued: int, fills_connection: bool) -> None:
        """Record what waits behind an arriving call, and has not entered its flow yet.

        Args:
            queued: How many calls of its flow wait in the transport.
            fills_connection: Whether it took one of the last streams of its connection.
        """
        flow = self._flows.get(key)
        if flow is not None and flow.limit is not None:
            flow.limit.queued = queued
            if fills_connection:
                flow.limit.note_full_connection(perf_counter(), in_progress=flow.calls + queued)

    def limit_of(self, key: FlowKey) -> QueueLimit | None:
        """Return the limit that applies to the calls of a flow; None without overload."""
        limit = self._limited_flow(key).limit
        return limit if limit is not None and limit.max_calls < inf else None

    def refuses(self, key: FlowKey) -> bool:
        """Return whether an arriving call must be refused with ``OVERLOADED``, and count it if so."""
        flow = self._limited_flow(key)
        if flow.limit is None or flow.calls < flow.limit.max_calls:
            return False
        self.count_refused(flow.limit, 1)
        return True

    def count_refused(self, limit: QueueLimit, calls: int) -> None:
        """Count calls that were refused by a limit, which extends its life."""
        self.refused += calls
        limit.life_s = CALM_S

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
        if is_from_before_limit and now_s - began_s > min(LONG_WAIT_S, deadline_s - now_s):
            self.refused += 1
            return True
        return False

    def leave(self, flow: Flow, began_s: float, deadline_s: float) -> None:
        """Remove the current call from its flow, and record how long it waited.

        Times are by ``perf_counter``. The deadline of an abandoned call is 0.
        """
        limited = flow.shared or flow
        now_s = perf_counter()
        if limited.limit is None and now_s - began_s < NOTED_WAIT_S:
            self._waits_s.observe(0.0)
        else:
            self._observe(limited, now_s, took_s=now_s - began_s, left_s=max(0.0, deadline_s - now_s))
        flow.calls -= 1
        if limited is not flow:
            limited.calls -= 1
        if not flow.calls and flow.limit is None:
            del self._flows[flow.key]

    def _limited_flow(self, key: FlowKey) -> Flow:
        """Return the flow whose limit judges a call: the shared one, if its own is unknown or has few calls."""
        flow = self._flows.get(key)
        return self._shared if flow is None else flow.shared or flow

    def _observe(self, flow: Flow, now_s: float, *, took_s: float, left_s: float) -> None:
        # Waits for the database and for peers do not count, since refusing calls would not shorten them.
        waited_s = current_call().waits_s().get("queue", 0.0) if took_s >= NOTED_WAIT_S else 0.0
        self._waits_s.observe(waited_s)
        if flow.limit is None:
            if waited_s < NOTED_WAIT_S:
                return
            flow.limit = QueueLimit(now_s, min_calls=2 * _SHARING_CALLS if flow is self._shared else 1)
            self._queueing.add(flow)
        self.note_contention()
        was_unlimited = flow.limit.max_calls == inf
        flow.limit.observe(now_s, took_s=took_s, waited_s=waited_s, left_s=left_s, in_progress=flow.calls)
        if was_unlimited and flow.limit.max_calls < inf and now_s - self._logged_at_s >= _LOG_EVERY_S:
            self._logged_at_s = now_s
            tenant, rpc, _ = flow.key
            log.warning("the node is overloaded and refuses calls", tenant=tenant or "*", method=rpc[1:] or "*")

    def _tick_later(self) -> None:
        # In a context of its own, or the timer would keep the current call alive.
        get_running_loop().call_later(TICK_S, self._tick, context=Context())

    def _tick(self) -> None:
        """Age the limits, and forget those that have ended. Ticks go on for as long as ``is_contended`` is set."""
        for flow in tuple(self._queueing):
            assert flow.limit is not None
            flow.limit.life_s -= TICK_S
            if flow.limit.life_s <= 0:
                flow.limit = None
                self._queueing.remove(flow)
                if not flow.calls and flow is not self._shared:
                    del self._flows[flow.key]
        self._contention_life_s -= TICK_S
        self.is_contended = bool(self._queueing) or self._contention_life_s > 0
        if self.is_contended:
            self._tick_later()

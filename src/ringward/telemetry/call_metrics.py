"""Counts the calls of each RPC by status, and measures how long they take."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum

from ringward.telemetry.histogram import Exemplar, Histogram
from ringward.telemetry.spans import Span

_OK = "OK"

GetCurrentSpan = Callable[[], Span | None]
"""Returns the span of the current call, or None if it is not traced."""


class RpcCalls:
    """Counts the calls of one RPC over one transport.

    It implements ``RpcObserver`` and ``GroupObserver`` of api/observation/observation.py. To keep calls cheap, the
    numbers of successes and of calls in progress are not counted, but derived when they are read.
    """

    __slots__ = ("_begun", "_end", "_failures", "_span", "durations_s")

    tells_apart = None  # no request header affects how a call is counted

    def __init__(self, span: GetCurrentSpan | None = None) -> None:
        self._span = span
        self._begun = 0
        self._failures: dict[str, int] = {}
        self.durations_s = Histogram()
        self._end = self._ended  # bound once, and not for each call

    @property
    def begun(self) -> int:
        """The number of calls that have begun."""
        return self._begun

    @property
    def in_progress(self) -> int:
        """The number of calls that have begun but not ended."""
        return self._begun - self.durations_s.count

    @property
    def codes(self) -> Mapping[str, int]:
        """The number of ended calls by status, for the statuses that occurred."""
        good = self.durations_s.count - sum(self._failures.values())
        return {_OK: good, **self._failures} if good else dict(self._failures)

    def began(self, _call: object) -> Callable[[str, Exception | None, float], None]:
        """Count a new call, and return the callback for its end, which takes the status, error and duration."""
        self._begun += 1
        return self._end

    def wants_each(self, _call: object, _calls: int) -> bool:
        """Return False, since calls need not be seen one by one to be counted."""
        return False

    def began_together(self, calls: int) -> Callable[[str, Exception | None, float], None]:
        """Count several new calls, and return the callback for each that does not end by ``answered_together``."""
        self._begun += calls
        return self._end

    def answered_together(self, calls: int, taken_s: float) -> None:
        """Record ``calls`` successful calls that began together and each took ``taken_s``."""
        self.durations_s.observe(taken_s, calls)

    def _ended(self, code: str, _error: Exception | None, taken_s: float) -> None:
        self.durations_s.observe(taken_s)
        if code != _OK:
            self._failures[code] = self._failures.get(code, 0) + 1
        if self._span is not None:
            span = self._span()
            if span is not None:
                self.durations_s.add_exemplar(Exemplar(span.trace_id, taken_s, time.time()))


@dataclass(slots=True)
class BulkCounts:
    """Counts the answered bulk calls, their items, and by status the items that failed."""

    calls: int = 0
    items: int = 0
    failures: Counter[str] = field(default_factory=Counter)


class CallMetrics:
    """Holds the counters of all RPCs, by transport and full name without the leading slash.

    Args:
        span: Returns the current span, for exemplars. None to keep no exemplars.
    """

    def __init__(self, span: GetCurrentSpan | None = None) -> None:
        self._span = span
        self._calls: dict[tuple[str, str], RpcCalls] = {}
        self.bulks = BulkCounts()

    def __repr__(self) -> str:
        return f"<CallMetrics of {len(self._calls)} RPCs>"

    def of(self, transport: Enum, rpc: str) -> RpcCalls:
        """Return the counters of an RPC, given its full name, such as ``/base.v1.Permission/Check``."""
        place = str(transport.value), rpc.removeprefix("/")
        return self._calls.setdefault(place, RpcCalls(self._span))

    @property
    def seen(self) -> Mapping[tuple[str, str], RpcCalls]:
        """The counters of the RPCs that have been called, by transport and name."""
        return {place: calls for place, calls in self._calls.items() if calls.begun}

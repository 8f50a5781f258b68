"""Counts the calls of each RPC by status, outcome and tenant, and measures how long they take."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from enum import Enum

from ringward.model.caller import is_tenant_pattern
from ringward.model.current_call import current_call
from ringward.telemetry.call_outcomes import (
    KINDS,
    OPEN_ENDED_RPCS,
    OUTCOMES,
    REJECTIONS,
    CallKind,
    CallOutcome,
    OutcomeLog,
    kind_of,
)
from ringward.telemetry.histogram import Exemplar, Histogram
from ringward.telemetry.spans import Span
from ringward.telemetry.tenant_tally import TenantTally

_OK = "OK"
_NOT_OF_A_TENANT = REJECTIONS  # such a caller can name any tenant
_SINGLE_CHECKS = frozenset({"base.v1.Permission/Check", "access/v1/evaluation"})  # those of the latency objective

GetCurrentSpan = Callable[[], Span | None]
"""Returns the span of the current call, or None if it is not traced."""


class RpcCalls:
    """Counts the calls of one RPC over one transport.

    It implements ``RpcObserver`` and ``GroupObserver`` of api/observation/observation.py. To keep calls cheap, the
    numbers of successes and of calls in progress are not counted, but derived when they are read.
    """

    __slots__ = ("_begun", "_end", "_failures", "_is_timed", "_outcomes", "_rpc", "_span", "_tenants", "durations_s")

    def __init__(self, rpc: str, *, outcomes: OutcomeLog, tenants: TenantTally, span: GetCurrentSpan | None) -> None:
        self._rpc = rpc
        self._outcomes = outcomes
        self._tenants = tenants
        self._is_timed = rpc not in OPEN_ENDED_RPCS
        self._span = span
        self._begun = 0
        self._failures: dict[str, int] = {}
        self.durations_s = Histogram()
        # Bound once, and not for each call.
        self._end = self._write_ended if kind_of(rpc) == "write" else self._ended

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

    def began_together(self, calls: int) -> Callable[[str, Exception | None, float], None]:
        """Count several new calls, and return the callback for each that does not end by ``answered_together``."""
        self._begun += calls
        return self._end

    def answered_together(self, calls: int, taken_s: float, by_tenant: Iterable[tuple[str, int]]) -> None:
        """Record ``calls`` successful calls that began together and each took ``taken_s``."""
        self.durations_s.observe(taken_s, calls)
        for tenant, its_calls in by_tenant:
            counts = self._tenants.counts_of(tenant)
            counts.calls += its_calls
            counts.time_s += its_calls * taken_s

    def failed_together(self, calls: int, code: str, taken_s: float) -> None:
        """Count calls that have begun and failed like the current call."""
        self._begun += calls
        self.durations_s.observe(taken_s, calls)
        self._count_error(current_call().tenant, code, None, taken_s, calls=calls)

    def _write_ended(self, code: str, error: Exception | None, taken_s: float) -> None:
        if code == _OK:
            self._outcomes.note_successful_write()
        self._ended(code, error, taken_s)

    def _ended(self, code: str, error: Exception | None, taken_s: float) -> None:
        self.durations_s.observe(taken_s)
        tenant = current_call().tenant
        if code != _OK:
            self._count_error(tenant, code, error, taken_s)
        elif tenant:
            # Every check passes here, so this avoids a call of TenantCounts.add.
            counts = self._tenants.counts_of(tenant)
            counts.calls += 1
            if self._is_timed:
                counts.time_s += taken_s
        if self._span is not None:
            span = self._span()
            if span is not None:
                self.durations_s.add_exemplar(Exemplar(span.trace_id, taken_s, time.time()))

    def _count_error(self, tenant: str, code: str, error: Exception | None, taken_s: float, *, calls: int = 1) -> None:
        self._failures[code] = self._failures.get(code, 0) + calls
        outcome = self._outcomes.add(self._rpc, code, error, taken_s, calls=calls)
        # The call may have ended before its tenant was validated.
        if code not in _NOT_OF_A_TENANT and is_tenant_pattern(tenant):
            errors = 0 if outcome == "ok" else calls
            self._tenants.counts_of(tenant).add(calls, errors, calls * taken_s if self._is_timed else 0.0)


class BulkCounts:
    """Counts the answered bulk calls, their items, and by status the items that failed."""

    def __init__(self, outcomes: OutcomeLog) -> None:
        self._outcomes = outcomes
        self.calls = 0
        self.items = 0
        self.failures: Counter[str] = Counter()

    def add_failure(self, code: str, error: Exception) -> None:
        """Count an item that failed, given the name of its gRPC status."""
        self.failures[code] += 1
        self._outcomes.add("base.v1.Permission/BulkCheck", code, error, 0.0)


class CallMetrics:
    """Holds the counters of all RPCs, by transport and full name without the leading slash.

    Args:
        span: Returns the current span, for exemplars. None to keep no exemplars.
    """

    def __init__(self, span: GetCurrentSpan | None = None) -> None:
        self._span = span
        self._calls: dict[tuple[str, str], RpcCalls] = {}
        self.outcomes = OutcomeLog()
        self.tenants = TenantTally()
        self.bulks = BulkCounts(self.outcomes)

    def __repr__(self) -> str:
        return f"<CallMetrics of {len(self._calls)} RPCs>"

    def of(self, transport: Enum, rpc: str) -> RpcCalls:
        """Return the counters of an RPC, given its full name, such as ``/base.v1.Permission/Check``."""
        name = rpc.removeprefix("/")
        calls = RpcCalls(name, outcomes=self.outcomes, tenants=self.tenants, span=self._span)
        return self._calls.setdefault((str(transport.value), name), calls)

    def count_outcomes(self) -> Mapping[tuple[CallKind, CallOutcome], int]:
        """Return the number of ended calls for every kind and outcome.

        A bulk call counts once, and once more for each item that failed.
        """
        counts = {(kind, outcome): self.outcomes.counts[kind, outcome] for kind in KINDS for outcome in OUTCOMES}
        for (_, name), calls in self.seen.items():
            if kind := kind_of(name):
                counts[kind, "ok"] += calls.codes.get(_OK, 0)
        return counts

    @property
    def seen(self) -> Mapping[tuple[str, str], RpcCalls]:
        """The counters of the RPCs that have been called, by transport and name."""
        return {place: calls for place, calls in self._calls.items() if calls.begun}

    @property
    def exported(self) -> Mapping[tuple[str, str], RpcCalls]:
        """The counters that have series: ``seen``, and those of single checks even before their first call.

        All RPCs together would have thousands of series.
        """
        return {place: calls for place, calls in self._calls.items() if calls.begun or place[1] in _SINGLE_CHECKS}

"""Decides whether the calls of a load met latency targets, and whether a miss is the cluster's.

Each target is tested twice. It is *met* if few enough calls were slow or failed, counted from their intended start.
That includes all delays of the load generator. It is *missed* if too many such calls remain after excusing those that
the generator or the input may have caused. In between there is no verdict.

The generator's *lag* is how late it starts calls. A stalled server causes none, since an open loop does not wait for
answers. It may cause some afterwards, when all answers arrive at once. So lag excuses a call only if it began before
that call's target had passed. Calls can also queue inside a generator that starts them on time, so the time in which it
had no CPU to spare is excused too.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from fractions import Fraction
from itertools import accumulate

from ringward.bench.load.load import NOT_SENT, REFUSED, TIMED_OUT, CallResult
from ringward.bench.operations import NO_SOCKET
from ringward.bench.results import LatencyTarget, LoadVerdict, TargetVerdict

BAD_QUESTION = frozenset({"INVALID_ARGUMENT", "NOT_FOUND", "HTTP_400", "HTTP_404"})
"""The errors of a question that does not fit the schema, or lacks the context for a rule."""

GENERATOR_BEHIND = "the load generator fell behind; add --generators, or run it on an idle machine"

_CALLER_ERRORS = BAD_QUESTION | {"UNAUTHENTICATED", "PERMISSION_DENIED", "HTTP_401", "HTTP_403", NO_SOCKET}
_BURST_ERRORS = frozenset({NOT_SENT, REFUSED, TIMED_OUT, "HTTP_429"})
_MIN_CALLS_ABOVE = 10  # a percentile
_MIN_BURST_S = 0.01  # a shorter lag excuses no failure
# A generator catches up with a burst, behind which later calls queue. A cluster at 90 % of its capacity works off that
# queue by a tenth of a second each second.
_LAG_DECAY = 0.1
# A generator that was ever later than both of these has not offered the rate, however generous the targets are.
_MAX_LAG_SHARE = 0.05  # of the duration
_MAX_LAG_S = 0.1


def min_calls(target: LatencyTarget) -> int:
    """Return how many calls a verdict needs: 20 for a p50, and 1000 for a p99."""
    share = _share_above(target.percentile)
    return math.ceil(_MIN_CALLS_ABOVE / share) if share else 1


def latencies_ms(calls: Sequence[CallResult], percentiles: Iterable[float]) -> list[float | None]:
    """Return percentiles of at least one call, by nearest rank; None where that falls on a failed or unsent call."""
    answered_s = sorted(call.latency_s for call in calls if not call.error)
    ranks = (len(calls) - _tolerated(len(calls), each) for each in percentiles)
    return [answered_s[rank - 1] * 1e3 if rank <= len(answered_s) else None for rank in ranks]


def judge(calls: Sequence[CallResult], target: LatencyTarget, *, duration_s: float) -> TargetVerdict:
    """Compare all calls of a load, in the order of their intended starts, with a target."""
    if len(calls) < min_calls(target):
        reason = f"too few samples: {len(calls)} calls, but it needs {min_calls(target)}; raise --duration"
        return TargetVerdict(target, "no verdict", reason)
    limit_s = target.limit_ms / 1e3
    tolerated = _tolerated(len(calls), target.percentile)
    misses = [call for call in calls if call.error or call.latency_s > limit_s]
    if len(misses) <= tolerated:
        if max(call.delay_s for call in calls) > max(_MAX_LAG_S, duration_s * _MAX_LAG_SHARE):
            return TargetVerdict(target, "no verdict", GENERATOR_BEHIND)
        # Writes are so few that a percentile would tolerate the failure of all of them.
        if failed_writes := sum(call.is_write for call in calls if call.error):
            return TargetVerdict(target, "missed", f"failed writes: {failed_writes}")
        return TargetVerdict(target, "met")
    lag = _GeneratorLag(calls)
    unexcused = [call for call in misses if not lag.excuses(call, limit_s)]
    if len(unexcused) <= tolerated:
        return TargetVerdict(target, "no verdict", GENERATOR_BEHIND)
    own_errors = [call.error for call in unexcused if call.error in _CALLER_ERRORS]
    if len(unexcused) - len(own_errors) <= tolerated:
        statuses = ", ".join(sorted(set(own_errors)))
        reason = f"{len(own_errors)} calls failed because of their question, the key or this machine ({statuses})"
        return TargetVerdict(target, "no verdict", reason)
    failed = sum(bool(call.error) for call in misses)
    reason = f"of {len(calls)} calls, {len(misses) - failed} were slower, and {failed} failed or were not sent"
    return TargetVerdict(target, "missed", reason)


def combined(verdicts: Iterable[LoadVerdict]) -> LoadVerdict:
    """Return the verdict on several parts: one miss decides it, and all must be met for it to be met."""
    found = set(verdicts)
    if "missed" in found:
        return "missed"
    return "met" if found == {"met"} else "no verdict"


class _GeneratorLag:
    """The generator's lag over time: the longest delay of a start so far, decayed since that start."""

    def __init__(self, calls: Sequence[CallResult]) -> None:
        self._starts_s = [call.start_s for call in calls]
        # All delays decay at the same speed, so they can be compared by their values extrapolated to time 0.
        at_zero_s = (call.delay_s + _LAG_DECAY * (call.start_s + call.delay_s) for call in calls)
        self._peaks_s = list(accumulate(at_zero_s, max))

    def excuses(self, call: CallResult, limit_s: float) -> bool:
        """Return whether a slow or failed call might have been answered in time with a faster generator."""
        # The lag counts twice: a generator that sends late also reads the answer late.
        own_s = 2 * self._at(call.start_s + limit_s) + call.saturated_s
        if call.latency_s - own_s > limit_s:
            return False
        if not call.error:
            return True
        return call.error in _BURST_ERRORS and self._at(call.start_s) + call.saturated_s > _MIN_BURST_S

    def _at(self, time_s: float) -> float:
        return max(0.0, self._peaks_s[bisect_right(self._starts_s, time_s) - 1] - _LAG_DECAY * time_s)


def _tolerated(calls: int, percentile: float) -> int:
    """Return how many of so many calls may lie above a percentile."""
    return math.floor(calls * _share_above(percentile))


def _share_above(percentile: float) -> Fraction:
    # As floats, 100 - 99.9 is less than 0.1.
    return 1 - Fraction(str(percentile)) / 100

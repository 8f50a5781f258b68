"""Logs calls that took long, with their tenant, their caller and where the time went."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from math import inf
from time import monotonic
from typing import Protocol

import structlog

from ringward.api.observation.loop_meter import LoopMeter, attributed_waits_s
from ringward.api.observation.observation import CallsByTenant, EdgeTransport, Ended
from ringward.model.current_call import INTENDED_PHASES, CallHeaders, current_call

log = structlog.get_logger(__name__)

LINES_PER_WINDOW = 5
"""For each method, so that a flood of slow checks hides no slow write."""

WINDOW_S = 10.0


class SlowCheckKeeper(Protocol):
    """Records the checks of slow calls in the decision log.

    Attributes:
        slow_s: The duration from which a call is slow.
        left_out: How many slow checks were not recorded because of a limit.
    """

    slow_s: float
    left_out: int

    def has_budget(self) -> bool:
        """Return whether a call without a line in the log would be recorded now."""

    def keep(self, code: str, error: Exception | None, taken_s: float, *, is_logged: bool) -> None:
        """Record the checks of the current call, if it has any, without waiting; see ``Ended`` for the arguments.

        Args:
            is_logged: Whether the call has a line in the log.
        """


def is_slow(taken_s: float, slow_s: float) -> bool:
    """Return whether the current call is slow if it has taken this long, not counting its intended waits."""
    if taken_s < slow_s:
        return False
    waits_s = current_call().waits_s()
    return taken_s - sum(waits_s.get(phase, 0.0) for phase in INTENDED_PHASES) >= slow_s


class SlowCalls:
    """A ``CallObserver`` that logs slow calls.

    Args:
        slow_s: The duration from which a call is logged, not counting its wait for the read lease.
        streams: The RPCs that are never logged, since their clients set the pace.
        keeper: Gets every slow call, if slow checks are recorded.
    """

    def __init__(
        self,
        slow_s: float,
        streams: Container[str],
        clock: Callable[[], float] = monotonic,
        *,
        meter: LoopMeter | None = None,
        keeper: SlowCheckKeeper | None = None,
    ) -> None:
        self._meter = meter or LoopMeter()
        self._keeper = keeper
        self._slow_s = slow_s
        self._streams = streams
        self._clock = clock

    def of(self, transport: EdgeTransport, rpc: str) -> _SlowCallsOfRpc:
        """See ``CallObserver``."""
        is_stream = rpc in self._streams or rpc.startswith("/grpc.")  # health and reflection
        fields = {"method": rpc.removeprefix("/"), "transport": transport.value}
        slow_s = inf if is_stream else self._slow_s
        return _SlowCallsOfRpc(slow_s, fields, clock=self._clock, meter=self._meter, keeper=self._keeper)


class _SlowCallsOfRpc:
    """Implements ``RpcObserver`` and ``GroupObserver``."""

    def __init__(
        self,
        slow_s: float,
        fields: Mapping[str, str],
        *,
        clock: Callable[[], float],
        meter: LoopMeter,
        keeper: SlowCheckKeeper | None,
    ) -> None:
        self._slow_s = slow_s
        self._fields = fields
        self._meter = meter
        self._keeper = keeper
        self._clock = clock
        self._window_ends_s = -inf
        self._lines = self._skipped = 0
        self._on_end: Ended = self._ended

    def began(self, _call: CallHeaders) -> Ended:
        return self._on_end

    def began_together(self, _calls: int) -> Ended:
        return self._on_end

    def answered_together(self, calls: int, taken_s: float, _by_tenant: CallsByTenant) -> None:
        if taken_s >= self._slow_s:
            self._report("OK", None, taken_s)
            self._skipped += calls - 1

    def failed_together(self, calls: int, _code: str, taken_s: float) -> None:
        if taken_s >= self._slow_s:
            self._skipped += calls
            if self._keeper and current_call().read_checks:
                self._keeper.left_out += calls

    def _ended(self, code: str, error: Exception | None, taken_s: float) -> None:
        # The first test spares quick calls a function call.
        if taken_s >= self._slow_s and is_slow(taken_s, self._slow_s):
            self._report(code, error, taken_s)

    def _report(self, code: str, error: Exception | None, taken_s: float) -> None:
        if (now_s := self._clock()) >= self._window_ends_s:
            self._window_ends_s = now_s + WINDOW_S
            self._lines = 0
        is_logged = self._lines < LINES_PER_WINDOW
        left_out = 0
        # Before the line is written, since this may be the first to read the request, and with it the tenant.
        if keeper := self._keeper:
            before = keeper.left_out
            keeper.keep(code, error, taken_s, is_logged=is_logged)
            left_out = keeper.left_out - before
        if is_logged:
            self._log(code, taken_s, unrecorded=left_out)
            self._lines += 1
            self._skipped = 0
        else:
            self._skipped += 1

    def _log(self, code: str, taken_s: float, *, unrecorded: int) -> None:
        call = current_call()
        loop_times = self._meter.during_last(taken_s)
        waits_s = attributed_waits_s(call.waits_s(), loop_times)
        stages_s = [*waits_s.items(), ("engine", taken_s - sum(waits_s.values()))]
        times_s = [("took", taken_s), *stages_s, ("saturated", loop_times.saturated_s)]
        log.warning(
            "a call was slow",
            **self._fields,
            tenant=call.tenant,
            caller=call.caller.name,
            code=code,
            **({"peer": call.peer} if call.peer else {}),
            **{f"{name}_ms": round(each_s * 1000) for name, each_s in times_s if each_s >= 0.0005},
            **({"unrecorded": unrecorded} if unrecorded else {}),
            skipped=self._skipped,
        )

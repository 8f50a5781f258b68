"""Logs calls that took long, with their tenant, their caller and where the time went."""

from __future__ import annotations

from collections.abc import Callable, Container
from math import inf
from time import monotonic

import structlog

from ringward.api.observation.observation import CallsByTenant, EdgeTransport, Ended
from ringward.model.current_call import INTENDED_PHASES, CallHeaders, current_call

log = structlog.get_logger(__name__)

LINES_PER_WINDOW = 5
"""For each method, so that a flood of slow checks hides no slow write."""

WINDOW_S = 10.0


class SlowCalls:
    """A ``CallObserver`` that logs slow calls.

    Args:
        slow_s: The duration from which a call is logged, not counting its wait for the read lease.
        streams: The RPCs that are never logged, since their clients set the pace.
    """

    def __init__(self, slow_s: float, streams: Container[str], clock: Callable[[], float] = monotonic) -> None:
        self._slow_s = slow_s
        self._streams = streams
        self._clock = clock

    def of(self, transport: EdgeTransport, rpc: str) -> _SlowCallsOfRpc:
        """See ``CallObserver``."""
        is_stream = rpc in self._streams or rpc.startswith("/grpc.")  # health and reflection
        return _SlowCallsOfRpc(inf if is_stream else self._slow_s, rpc.removeprefix("/"), transport, self._clock)


class _SlowCallsOfRpc:
    """Implements ``RpcObserver`` and ``GroupObserver``."""

    def __init__(self, slow_s: float, method: str, transport: EdgeTransport, clock: Callable[[], float]) -> None:
        self._slow_s = slow_s
        self._fields = {"method": method, "transport": transport.value}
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
            self._log("OK", taken_s)
            self._skipped += calls - 1

    def _ended(self, code: str, _error: Exception | None, taken_s: float) -> None:
        if taken_s < self._slow_s:
            return
        waits_s = current_call().waits_s()
        intended_s = sum(waits_s.get(phase, 0.0) for phase in INTENDED_PHASES)
        if taken_s - intended_s >= self._slow_s:
            self._log(code, taken_s)

    def _log(self, code: str, taken_s: float) -> None:
        if (now_s := self._clock()) >= self._window_ends_s:
            self._window_ends_s = now_s + WINDOW_S
            self._lines = 0
        if self._lines == LINES_PER_WINDOW:
            self._skipped += 1
            return
        call = current_call()
        waits_s = call.waits_s()
        times_s = [("took", taken_s), *waits_s.items(), ("engine", taken_s - sum(waits_s.values()))]
        log.warning(
            "a call was slow",
            **self._fields,
            tenant=call.tenant,
            caller=call.caller.name,
            code=code,
            **({"peer": call.peer} if call.peer else {}),
            **{f"{name}_ms": round(each_s * 1000) for name, each_s in times_s if each_s >= 0.0005},
            skipped=self._skipped,
        )
        self._lines = self._lines + 1
        self._skipped = 0

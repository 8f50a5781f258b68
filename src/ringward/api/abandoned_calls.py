"""Records the gRPC calls whose callers gave up before the node began them.

A node that has fallen behind finds thousands of these. A record for each would take so long that the calls behind them
expire too, and the node would never catch up. So only the first few get a record, and the others are counted together.
"""

from __future__ import annotations

from asyncio import get_running_loop
from collections.abc import Callable
from contextvars import Context
from functools import partial

from ringward.api.limits.time_limits import known_timeout_s
from ringward.api.observation.observation import RpcRecords
from ringward.model.current_call import CurrentCall, set_call
from ringward.transport.calls import ServerCall

RECORDS_PER_WINDOW = 100
WINDOW_S = 0.5

NoteUnread = Callable[[ServerCall, bytes], None]
"""Notes the checks of an unparsed request on the current call."""


class AbandonedCalls:
    """The abandoned calls of one RPC.

    Args:
        note_unread: Given for checks, if slow ones are recorded.
    """

    def __init__(self, records: RpcRecords, note_unread: NoteUnread | None = None) -> None:
        self._records = records
        self._note_unread = note_unread
        self._in_window = 0
        # The call that stands for all without a record, and how long its caller has waited.
        self._example: tuple[CurrentCall, float] | None = None

    def __call__(self, call: ServerCall) -> None:
        """Record a call now, or count it at the end of the window."""
        if not self._in_window:
            get_running_loop().call_later(WINDOW_S, self._end_window, context=Context())
        self._in_window += 1
        if self._in_window <= RECORDS_PER_WINDOW:
            Context().run(self._record, call)
        elif self._example is None:
            example = CurrentCall()
            self._example = example, self._describe(example, call)

    def _record(self, call: ServerCall) -> None:
        record = self._records.begin(call)
        record.began_s -= self._describe(record, call)
        record.end("CANCELLED")

    def _describe(self, described: CurrentCall, call: ServerCall) -> float:
        """Fill in what is known of a call, and return how long its caller has waited."""
        described.timeout_s = known_timeout_s(call.header("grpc-timeout"))
        # The node is late, so the caller may have stopped waiting long ago.
        waited_s = min(call.waited_s(), described.timeout_s)
        described.add_wait("queue", waited_s)
        if self._note_unread is not None:
            described.read_checks = partial(self._note_unread, call, call.take_message() or b"")
        return waited_s

    def _end_window(self) -> None:
        unrecorded = self._in_window - RECORDS_PER_WINDOW
        self._in_window = 0
        if self._example is not None:
            example, waited_s = self._example
            self._example = None
            set_call(example)
            self._records.count_failed(unrecorded, "CANCELLED", waited_s)

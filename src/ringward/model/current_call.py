"""Defines the call that is being served: all of its state that is not part of its request.

A transport creates one ``CurrentCall`` for each call, and puts it into a context variable. So it reaches everything
that runs for the call, in a task or in a callback. Requests can't carry this state, as calls share them.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from itertools import count
from math import inf
from time import perf_counter
from typing import Literal, NamedTuple, Protocol

from ringward.model.caller import ANONYMOUS, Caller
from ringward.model.decision_log import AskedChecks

REQUEST_ID = "x-request-id"
"""The name of the header, and of the gRPC metadata."""

MAX_CHARACTERS = 128
"""The longest request id that is accepted from a client."""


_PROCESS_ID = secrets.token_hex(5)
_call_numbers = count(1)


class CallHeaders(Protocol):
    """The headers of a call."""

    def header(self, name: str) -> str | None:
        """Return the value of a header or of gRPC metadata, given its name in lower case."""


class _NoHeaders:
    def header(self, name: str) -> None:
        """Return None for every header."""


NO_HEADERS: CallHeaders = _NoHeaders()
"""Stands in for headers that are unknown, or for those of a call that did not come from a client."""

Phase = Literal["queue", "head", "peer", "store", "lock", "lease", "room"]
"""What a call waits for.

That is its turn, a head read, another node, other work of the store, a lock there, the read lease, or the permit
for background work. The log of slow calls shows these names.
"""

INTENDED_PHASES: tuple[Phase, ...] = ("lease", "room")
"""The waits that the operator or the client has asked for, which don't make a call slow."""


class StalenessBound(NamedTuple):
    """The greatest age of a head that a call accepts, in seconds; 0 requires a head read for the call.

    A head is the newest state of a tenant, and its age counts from the start of its read. So with a bound of 2 seconds,
    an answer shows every write that was acknowledged more than 2 seconds ago.

    Attributes:
        usual_s: The bound at any time.
        outage_s: The bound while no head can be read, because the server that takes writes is unreachable.
    """

    usual_s: float = 0.0
    outage_s: float = 0.0

    def limit_s(self, is_writer_lost: bool) -> float:
        """Return the greatest age that is accepted now."""
        return max(self.usual_s, self.outage_s) if is_writer_lost else self.usual_s


EXACT = StalenessBound()


class CurrentCall:
    """A call of a client or a peer, or a job whose waits are counted.

    Most calls leave most attributes at their defaults, which the class holds.

    Attributes:
        headers: Those of the request; None unless the call is a client's.
        caller: Set once the call is authenticated.
        tenant: Empty until it is known.
        bound: How stale an answer the call accepts.
        asks_for_snapshot: Whether the client wants the data of its snap token, whatever the node's setting.
        asks_for_reason: Whether the client wants the reason of its answer in a header.
        wants_reasons: Whether anyone needs the reasons: the client, the decision log or the called node.
        response_headers: See ``set_header``.
        age_s: The age of the oldest head that answered the call; None if all were exact.
        peer: The node that the call was last forwarded to.
        phase: What the call is waiting for now, if anything.
        timeout_s: How long its caller allowed it to take. Set only when it ends early; infinite if unknown.
        outcome_of_leaving: How the call counts if its caller gives up; None to decide by its times. Those say nothing
            while the caller sets the pace, by sending a body or by reading a stream.
        checks: What the call has asked, by the ``id`` of each request. None unless slow checks are recorded.
        read_checks: Sets ``checks`` for a call that ends before its request is parsed, if it has a valid one.
    """

    headers: CallHeaders | None = None
    caller: Caller = ANONYMOUS
    tenant = peer = ""
    bound = EXACT
    asks_for_snapshot = asks_for_reason = wants_reasons = False
    response_headers: tuple[tuple[str, str], ...] = ()
    age_s: float | None = None
    phase: Phase | None = None
    timeout_s = inf
    outcome_of_leaving: Literal["ok", "invalid"] | None = None
    checks: dict[int, AskedChecks] | None = None
    read_checks: Callable[[], None] | None = None
    _id = ""
    _deadline: float | None = None
    _since_s = 0.0
    _waited_s: dict[Phase, float] | None = None

    def __init__(self, headers: CallHeaders | None = None, request_id: str = "") -> None:
        self.headers = headers
        self._id = request_id

    @property
    def given_id(self) -> str:
        """The id that the client gave; empty if there is none, or it is too long or not printable ASCII."""
        return usable_id(self.headers.header(REQUEST_ID)) if self.headers else ""

    @property
    def request_id(self) -> str:
        """The client's id, or else one that is generated on first use.

        A peer's call has the id that the called node has sent, if any.
        """
        if not self._id and self.headers is not None:
            self._id = self.given_id or f"{_PROCESS_ID}-{next(_call_numbers)}"
        return self._id

    def set_header(self, name: str, value: str) -> None:
        """Add a header to the response, or replace its value."""
        self.response_headers = (*(each for each in self.response_headers if each[0] != name), (name, value))

    def set_deadline(self, left_s: float | None) -> None:
        """Set the deadline to some seconds from now; None for no deadline."""
        self._deadline = None if left_s is None else asyncio.get_running_loop().time() + left_s

    def time_left_s(self) -> float | None:
        """Return the seconds until the deadline, at least 0; None if there is none.

        Only code that divides up the remaining time needs this. Other work is simply cancelled at the deadline.
        """
        return None if self._deadline is None else max(0.0, self._deadline - asyncio.get_running_loop().time())

    def wait_for(self, phase: Phase | None) -> Phase | None:
        """Start counting time for a phase, or for none, and return the previous phase."""
        before = self.phase
        now_s = perf_counter()
        if before is not None:
            self.add_wait(before, now_s - self._since_s)
        self.phase = phase
        self._since_s = now_s
        return before

    def add_wait(self, phase: Phase, waited_s: float) -> None:
        """Add a finished wait to the total of its phase."""
        if self._waited_s is None:
            self._waited_s = {}
        self._waited_s[phase] = self._waited_s.get(phase, 0.0) + waited_s

    def waits_s(self) -> Mapping[Phase, float]:
        """Return how long the call has waited so far, by phase."""
        self.wait_for(self.phase)
        return self._waited_s or {}


def usable_id(given: str | None) -> str:
    """Return the id that a client gave; empty if there is none, or it is too long or not printable ASCII."""
    return given if given and len(given) <= MAX_CHARACTERS and given.isascii() and given.isprintable() else ""


class _NoCall(CurrentCall):
    """Stands in for the call in background work, and records nothing."""

    def __setattr__(self, name: str, value: object) -> None:
        # Without its own caller, a call would have all roles.
        if name == "caller":
            raise RuntimeError("a caller was authenticated outside of a call")

    def wait_for(self, phase: Phase | None) -> None:
        pass

    def add_wait(self, phase: Phase, waited_s: float) -> None:
        pass


_NO_CALL = _NoCall()
_call: ContextVar[CurrentCall] = ContextVar("call", default=_NO_CALL)

current_call: Callable[[], CurrentCall] = _call.get
"""The call that is being served. In background work it has the defaults, and ignores changes."""

set_call = _call.set
"""Set the current call in this context."""


class waiting_for:  # noqa: N801 - used like a function
    """A context manager that counts its time as a phase of the current call.

    A "store" phase inside another phase counts as that other phase.
    """

    __slots__ = ("_before", "_call", "_phase")

    def __init__(self, phase: Phase) -> None:
        call = _call.get()
        self._call = None if call is _NO_CALL or (call.phase and phase == "store") else call
        self._phase = phase

    def __enter__(self) -> None:
        if self._call is not None:
            self._before = self._call.wait_for(self._phase)

    def __exit__(self, *_: object) -> None:
        if self._call is not None:
            self._call.wait_for(self._before)


_is_writer_lost: ContextVar[bool] = ContextVar("is_writer_lost", default=False)

is_writer_lost: Callable[[], bool] = _is_writer_lost.get
"""Whether the store should not wait for the writer. Like a deadline, it changes no result.

It belongs to one attempt of a call, and an evaluation that other calls share outlives that attempt.
"""

set_writer_lost = _is_writer_lost.set
"""Set ``is_writer_lost`` for the current context."""

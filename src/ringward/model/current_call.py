"""Holds the state of the current call that is not part of its request.

That is its id, its waiting times, its deadline, and whether the reasons of its answer are wanted. Context variables
carry this state, so that it reaches everything that runs for the call. Requests can't carry it, as calls share them.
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

REQUEST_ID = "x-request-id"
"""The name of the header, and of the gRPC metadata."""

MAX_CHARACTERS = 128
"""The longest request id that is accepted from a client."""


class RequestIds:
    """Generates request ids: a random part for the process, then a number."""

    def __init__(self) -> None:
        self._process = secrets.token_hex(5)
        self._numbers = count(1)

    def __call__(self) -> str:
        """Return the next id."""
        return f"{self._process}-{next(self._numbers)}"


class CallHeaders(Protocol):
    """The headers of a call."""

    def header(self, name: str) -> str | None:
        """Return the value of a header or of gRPC metadata, given its name in lower case."""


Phase = Literal["queue", "head", "peer", "store", "lock", "lease", "room"]
"""What a call waits for.

That is its turn, a head read, another node, other work of the store, a lock there, the read lease, or room for
background work.
"""

INTENDED_PHASES: tuple[Phase, ...] = ("lease", "room")
"""The waits that the operator or the client has asked for, which don't make a call slow."""


class CurrentCall:
    """The call that is being served.

    Args:
        new_id: Generates a request id if the client gave none.

    Attributes:
        traceparent: Set, like ``tracestate``, for a call from a peer that traces it; otherwise empty.
        tenant: Empty until it is known.
        caller: Empty until it is known.
        peer: The node that the call was last forwarded to.
        phase: What the call is waiting for now, if anything.
        timeout_s: How long its caller allowed it to take. Set only when it ends early; infinite if unknown.
    """

    traceparent = tracestate = tenant = caller = peer = ""
    phase: Phase | None = None
    timeout_s = inf
    _since_s = 0.0
    _waited_s: dict[Phase, float] | None = None

    def __init__(self, headers: CallHeaders | None, new_id: Callable[[], str] | None) -> None:
        self._headers = headers
        self._new_id = new_id
        self._id = ""

    @staticmethod
    def from_peer(request_id: str, traceparent: str, tracestate: str) -> CurrentCall:
        """Create the call for work that another node has forwarded here.

        Args:
            request_id: The id of the call on that node, if it has one.
        """
        return _CallFromPeer(request_id, traceparent, tracestate)

    @property
    def headers(self) -> CallHeaders | None:
        """The headers of the call; None for a call from a peer."""
        return self._headers

    @property
    def given_id(self) -> str:
        """The id that the client gave; empty if there is none, or it is too long or not printable ASCII."""
        return usable_id(self._headers.header(REQUEST_ID)) if self._headers else ""

    @property
    def request_id(self) -> str:
        """The client's id, or else one that is generated on first use.

        It is empty only for a call from a peer that has no id.
        """
        if not self._id and self._new_id:
            self._id = self.given_id or self._new_id()
        return self._id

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


class _CallFromPeer(CurrentCall):
    def __init__(self, request_id: str, traceparent: str, tracestate: str) -> None:
        self._headers = None
        self._new_id = None
        self._id = request_id
        self.traceparent = traceparent
        self.tracestate = tracestate


_call: ContextVar[CurrentCall | None] = ContextVar("call", default=None)

current_call: Callable[[], CurrentCall | None] = _call.get
"""The call that is being served; None in background tasks."""

set_call = _call.set
"""Set the current call in this context."""


def note_origin(tenant: str, caller: str) -> None:
    """Record the tenant and the caller of the current call."""
    if (call := _call.get()) is not None:
        call.tenant = tenant
        call.caller = caller


def note_queue_wait(waited_s: float) -> None:
    """Record how long the current call has waited in its transport."""
    if not waited_s:
        return
    if (call := _call.get()) is not None:
        call.add_wait("queue", waited_s)


def note_timeout(timeout_s: float) -> None:
    """Record how long the caller allowed the current call to take."""
    if (call := _call.get()) is not None:
        call.timeout_s = timeout_s


class waiting_for:  # noqa: N801 - used like a function
    """A context manager that counts its time as a phase of the current call.

    A "store" phase inside another phase counts as that other phase.
    """

    __slots__ = ("_before", "_call", "_phase")

    def __init__(self, phase: Phase) -> None:
        call = _call.get()
        self._call = None if call is None or (call.phase and phase == "store") else call
        self._phase = phase

    def __enter__(self) -> None:
        if self._call is not None:
            self._before = self._call.wait_for(self._phase)

    def __exit__(self, *_: object) -> None:
        if self._call is not None:
            self._call.wait_for(self._before)


_deadline: ContextVar[float | None] = ContextVar("deadline", default=None)


class time_limited:  # noqa: N801 - used like the function it would be as a generator, at a third of the cost
    """A context manager that sets the deadline of the work inside it to ``left_s`` seconds from now; None for none."""

    __slots__ = ("_left_s", "_token")

    def __init__(self, left_s: float | None) -> None:
        self._left_s = left_s

    def __enter__(self) -> None:
        left_s = self._left_s
        self._token = _deadline.set(None if left_s is None else asyncio.get_running_loop().time() + left_s)

    def __exit__(self, *_: object) -> None:
        _deadline.reset(self._token)


def time_left_s() -> float | None:
    """Return the seconds until the call's deadline, at least 0; None if it has none.

    Only code that divides up the remaining time needs this. Other work is simply cancelled at the deadline.
    """
    deadline = _deadline.get()
    return None if deadline is None else max(0.0, deadline - asyncio.get_running_loop().time())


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


_is_writer_lost: ContextVar[bool] = ContextVar("is_writer_lost", default=False)

is_writer_lost: Callable[[], bool] = _is_writer_lost.get
"""Whether the store should not wait for the writer in the current call. Like a deadline, it changes no result."""

set_writer_lost = _is_writer_lost.set
"""Set ``is_writer_lost`` for the current context."""

_wants: ContextVar[bool] = ContextVar("wants_reasons", default=False)

wants_reasons: Callable[[], bool] = _wants.get
"""Whether the current call wants the reasons of its answers."""

set_wants_reasons = _wants.set
"""Set ``wants_reasons`` for the current context."""

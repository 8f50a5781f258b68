"""Notifies observers of the start and the end of every call, whatever its transport and its outcome.

Metrics and traces hook in here, so they also see refused calls, streams, and calls whose client has left.
"""

from __future__ import annotations

from asyncio import CancelledError, get_running_loop
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import Context
from enum import Enum
from functools import partial
from time import perf_counter
from types import TracebackType
from typing import Protocol, Self, cast, runtime_checkable

from grpc import StatusCode

from ringward.model.current_call import CallHeaders, CurrentCall, set_call
from ringward.model.errors import drop_tracebacks
from ringward.telemetry.sampling import Sampled

Ended = Callable[[str, Exception | None, float], None]
"""Called once at the end of a call, with the name of its gRPC status (``OK`` too), its error, and its seconds.

A call whose client has left, or that was cut off when the node stopped, ends as ``CANCELLED`` and without an error.
"""

CallsByTenant = Sequence[tuple[str, int]]
"""Tenants, each with a number of calls."""


class EdgeTransport(Enum):
    """The transport over which a call arrived."""

    GRPC = "grpc"
    HTTP = "http"


class RpcObserver(Protocol):
    """Observes the calls of one RPC on one transport.

    Its methods must not raise, and each call waits for them.
    """

    def began(self, call: CallHeaders) -> Ended | None:
        """Observe the start of a call, before any processing, and return a callback for its end, if one is needed.

        Context variables that this sets hold for all work on the call. The callback runs in that context too.
        """


class GroupObserver(Protocol):
    """An optional extension of ``RpcObserver`` that lets many calls be observed as one group."""

    def began_together(self, calls: int) -> Ended | None:
        """Observe the start of a group of calls.

        Returns a callback for the end of each call that is not reported to ``answered_together``.
        """

    def answered_together(self, calls: int, taken_s: float, by_tenant: CallsByTenant) -> None:
        """Record that this many calls of the group were answered at once, each after ``taken_s``."""

    def failed_together(self, calls: int, code: str, taken_s: float) -> None:
        """Record the start and the end of calls that no handler has seen. The current call stands for each of them."""


@runtime_checkable
class CallSampler(Protocol):
    """A ``GroupObserver`` that must see some calls separately: those that it traces."""

    def sample(self, traceparents: Sequence[str | None]) -> Mapping[int, Sampled]:
        """Return the calls to trace, by their positions in ascending order."""

    def decided(self, sampled: Sampled | None) -> AbstractContextManager[None]:
        """Return a context in which calls begin with this decision, instead of being sampled a second time."""


class CallObserver(Protocol):
    """Creates the observer of each RPC."""

    def of(self, transport: EdgeTransport, rpc: str) -> RpcObserver:
        """Return the observer of an RPC; called once for each.

        Args:
            rpc: The full name, such as ``/base.v1.Permission/Check``.
        """


class Observation:
    """All observers of a node, the outermost first: the first to see a call's start is the last to see its end."""

    def __init__(self, *observers: CallObserver) -> None:
        self._observers = observers

    def __repr__(self) -> str:
        return f"<Observation by {len(self._observers)}>"

    def of(self, transport: EdgeTransport, rpc: str) -> Callable[[CallHeaders], RecordedCall]:
        """Return a function that starts the record of a call to this RPC."""
        return partial(RecordedCall, tuple(observer.of(transport, rpc).began for observer in self._observers))

    def records_of(self, transport: EdgeTransport, rpc: str) -> RpcRecords:
        """Return the record factory of an RPC whose calls may also begin in groups."""
        return RpcRecords([observer.of(transport, rpc) for observer in self._observers])


class RpcRecords:
    """Creates the records of an RPC's calls, singly or in groups.

    Attributes:
        begin: Starts the record of a single call.
        sampler: None unless calls are traced.
    """

    def __init__(self, observers: Sequence[RpcObserver]) -> None:
        self.begin = partial(RecordedCall, tuple(observer.began for observer in observers))
        self._group_observers = cast("Sequence[GroupObserver]", observers)
        self.may_begin_together = all(hasattr(each, "began_together") for each in observers)
        """False if an observer has to see each call."""
        self.sampler = next((each for each in observers if isinstance(each, CallSampler)), None)
        self._refused: dict[str, int] = {}  # by tenant, and not reported yet

    def begin_together(self, calls: int) -> GroupRecord:
        """Start the record of a group of calls."""
        return GroupRecord(self._group_observers, calls)

    def count_refused(self, tenant: str, calls: int = 1) -> None:
        """Count calls that were refused for overload, together with the others of this iteration of the event loop.

        They get no records, which would cost more than the refusals.
        """
        if not self._refused:
            get_running_loop().call_soon(self._report_refused, context=Context())
        self._refused[tenant] = self._refused.get(tenant, 0) + calls

    def count_failed(self, calls: int, code: str, taken_s: float) -> None:
        """Count calls without a record for each; see ``GroupObserver.failed_together``."""
        for observer in self._group_observers if self.may_begin_together else ():
            observer.failed_together(calls, code, taken_s)

    def _report_refused(self) -> None:
        call = CurrentCall()
        set_call(call)
        while self._refused:
            call.tenant, calls = self._refused.popitem()
            self.count_failed(calls, "RESOURCE_EXHAUSTED", 0.0)


class GroupRecord:
    """The record of calls that began together, most of which are also answered together.

    Attributes:
        began_s: When the record was created, by ``perf_counter``.
    """

    __slots__ = ("_endings", "_observers", "began_s")

    def __init__(self, observers: Sequence[GroupObserver], calls: int) -> None:
        self.began_s = perf_counter()
        self._observers = observers
        self._endings = [observer.began_together(calls) for observer in observers]

    def answered(self, calls: int, by_tenant: CallsByTenant, taken_s: float) -> None:
        """Record this many successful calls, which took this long."""
        for observer in self._observers:
            observer.answered_together(calls, taken_s, by_tenant)

    def of_one(self, call: CallHeaders) -> RecordedCall:
        """Return the record of a call that continues alone."""
        # The observers have already seen this call begin, so only hand their callbacks to the new record.
        begins = [lambda _call, ended=ended: ended for ended in self._endings]
        return RecordedCall(begins, call, self.began_s)


class RecordedCall(CurrentCall):
    """The call of a client, which becomes the current call, and notifies the observers of its start and its end.

    As a context manager, it ends with its block. It chains tuples rather than filling a list, which costs 0.5 µs.

    Attributes:
        began_s: When the call began, by ``perf_counter``; by default when this object was created.
    """

    headers: CallHeaders
    _code = ""
    _error: Exception | None = None

    def __init__(
        self, begins: Sequence[Callable[[CallHeaders], Ended | None]], call: CallHeaders, began_s: float | None = None
    ) -> None:
        self.headers = call
        self.began_s = perf_counter() if began_s is None else began_s
        set_call(self)
        observers_left: _ObserversLeft | None = None
        for begin in begins:
            if (ended := begin(call)) is not None:
                observers_left = ended, observers_left
        self._observers_left = observers_left

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.end("OK" if kind is None else "CANCELLED")
        # A cancelled task keeps this error, and a timeout or a task group in its frames keeps the task.
        if isinstance(error, CancelledError):
            drop_tracebacks(error)

    def end(self, code: str) -> None:
        """Report the end of the call with this status, unless ``failed`` has set another.

        Call it once for each call.
        """
        left = self._observers_left
        error = self._error
        self._error = None
        code = self._code or code
        taken_s = perf_counter() - self.began_s
        while left is not None:
            ended, left = left
            ended(code, error, taken_s)
        # Both can refer back to this call.
        if self.checks or self.read_checks:
            self.checks = self.read_checks = None
        if error is not None:
            drop_tracebacks(error)

    def failed(self, code: StatusCode, error: Exception | None = None) -> None:
        """Record the status that the client gets instead of OK."""
        self._code = code.name
        self._error = error


_ObserversLeft = tuple[Ended, "_ObserversLeft | None"]
"""A linked list of the callbacks for the end of a call."""

"""Notifies observers of the start and the end of every call, whatever its transport and its outcome.

Metrics and traces hook in here, so they also see refused calls, streams, and calls whose client has left.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import Context
from enum import Enum
from functools import partial
from time import perf_counter
from types import TracebackType
from typing import Protocol, Self, cast, runtime_checkable

from grpc import StatusCode

from ringward.model.current_call import CurrentCall, RequestIds, set_call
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


class CallHead(Protocol):
    """What is known of a call when it begins."""

    def header(self, name: str) -> str | None:
        """Return a header or a metadata value, by its name in lower case."""


class RpcObserver(Protocol):
    """Observes the calls of one RPC on one transport.

    Its methods must not raise, and each call waits for them. An observer whose ``began`` only sets context variables
    declares that with ``only_sets_context = True``.
    """

    def began(self, call: CallHead) -> Ended | None:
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


class CallIds:
    """Makes the request id available to all work on a call.

    Implements ``CallObserver`` and ``RpcObserver``.
    """

    only_sets_context = True

    def __init__(self) -> None:
        self._request_ids = RequestIds()

    def of(self, transport: EdgeTransport, rpc: str) -> CallIds:  # noqa: ARG002 - a port
        """See ``CallObserver``."""
        return self

    def began(self, call: CallHead) -> None:
        """Set the current call in the context; nothing needs undoing at its end."""
        set_call(CurrentCall(call, self._request_ids))


class Observation:
    """All observers of a node, the outermost first: the first to see a call's start is the last to see its end."""

    def __init__(self, *observers: CallObserver) -> None:
        self._observers = observers

    def __repr__(self) -> str:
        return f"<Observation by {len(self._observers)}>"

    def of(self, transport: EdgeTransport, rpc: str) -> Callable[[CallHead], CallRecord]:
        """Return a function that starts the record of a call to this RPC."""
        return partial(CallRecord, tuple(observer.of(transport, rpc).began for observer in self._observers))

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
        self.begin = partial(CallRecord, tuple(observer.began for observer in observers))
        # Observers that only set context variables take no part in groups; split() runs them for a call that leaves
        # one.
        self._only_context = tuple(each.began for each in observers if getattr(each, "only_sets_context", False))
        others = [each for each in observers if each.began not in self._only_context]
        self._group_observers = cast("Sequence[GroupObserver]", others)
        self.may_begin_together = all(hasattr(each, "began_together") for each in others)
        """False if an observer has to see each call."""
        self.sampler = next((each for each in others if isinstance(each, CallSampler)), None)
        # All refused calls are reported in one context, since a new one for each would be costly.
        self._refused_call = CurrentCall(None, None)
        self._refused_context = Context()
        self._refused_context.run(set_call, self._refused_call)

    def begin_together(self, calls: int) -> GroupRecord:
        """Start the record of a group of calls."""
        return GroupRecord(self._group_observers, calls)

    def count_refused(self, tenant: str) -> None:
        """Count a call that was refused for overload.

        It gets no record, which would cost more than the refusal.
        """
        self._refused_call.tenant = tenant
        for observer in self._group_observers if self.may_begin_together else ():
            if ended := observer.began_together(1):
                self._refused_context.run(ended, "RESOURCE_EXHAUSTED", None, 0.0)

    def split(self, group: GroupRecord, call: CallHead) -> CallRecord:
        """Return the record of a call that leaves its group and continues in the current context."""
        for begin in self._only_context:
            begin(call)
        return group.of_one(call)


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

    def answered(self, calls: int, by_tenant: CallsByTenant) -> None:
        """Record this many successful calls."""
        taken_s = perf_counter() - self.began_s
        for observer in self._observers:
            observer.answered_together(calls, taken_s, by_tenant)

    def of_one(self, call: CallHead) -> CallRecord:
        """Return the record of a call that continues alone."""
        # The observers have already seen this call begin, so only hand their callbacks to the new record.
        begins = [lambda _call, ended=ended: ended for ended in self._endings]
        return CallRecord(begins, call, self.began_s)


class CallRecord:
    """The record of one call: a context manager that notifies the observers of its start and its end.

    It is a class rather than a generator, and chains tuples rather than filling a list: each of those costs 0.5 µs.

    Attributes:
        began_s: When the call began, by ``perf_counter``; by default when the record was created.
    """

    __slots__ = ("_code", "_error", "_observers_left", "began_s")

    def __init__(
        self, begins: Sequence[Callable[[CallHead], Ended | None]], call: CallHead, began_s: float | None = None
    ) -> None:
        self.began_s = perf_counter() if began_s is None else began_s
        self._code = ""
        self._error: Exception | None = None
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
        if error is not None:
            drop_tracebacks(error)

    def failed(self, code: StatusCode, error: Exception | None = None) -> None:
        """Record the status that the client gets instead of OK."""
        self._code = code.name
        self._error = error


_ObserversLeft = tuple[Ended, "_ObserversLeft | None"]
"""A linked list of the callbacks for the end of a call."""

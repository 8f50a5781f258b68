"""The one place that every call passes from its beginning to its end, whatever brought it and however it ends.

Metrics and traces look on from here: they see calls that were turned away, streams, and calls whose client has left.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum
from functools import partial
from time import perf_counter
from types import TracebackType
from typing import Protocol, Self, cast

from grpc import StatusCode

from ringward.model.current_call import CurrentCall, RequestIds, set_call

Ended = Callable[[str, Exception | None, float], None]
"""Called once when a call has ended: the name of its gRPC status, ``OK`` too, what it failed with, the seconds it took.

A call whose client has left, or that was cut off when the node stopped, ends as ``CANCELLED`` and without an error.
"""


class EdgeTransport(Enum):
    """What brought a call."""

    GRPC = "grpc"
    HTTP = "http"


class CallHead(Protocol):
    """What is known of a call when it begins."""

    def header(self, name: str) -> str | None:
        """A header or value of metadata, by its name in small letters."""


class RpcObserver(Protocol):
    """Looks on at the calls of one RPC that come by one transport. Must not raise; each call waits for it.

    An observer whose ``began`` only sets context variables says so with ``only_sets_context = True``.
    """

    def began(self, call: CallHead) -> Ended | None:
        """A call has come, and nothing of it was looked at yet; gives what is to be called at its end, if anything.

        What this sets in the context holds for all that is done for the call. The end is reported in that context too.
        """


class GroupObserver(Protocol):
    """What an ``RpcObserver`` may also be, so that many calls can be answered as one.

    tells_apart: the header by which it treats calls differently, if there is one.
    """

    @property
    def tells_apart(self) -> str | None: ...  # noqa: D102

    def wants_each(self, call: CallHead, calls: int) -> bool:
        """True if it has to see each of so many calls. Then each ``began``, else they ``began_together``, at once."""

    def began_together(self, calls: int) -> Ended | None:
        """So many calls have come. What this gives is called at the end of each that is not ``answered_together``."""

    def answered_together(self, calls: int, taken_s: float) -> None:
        """So many of them were answered at once, each after this time."""


class CallObserver(Protocol):
    """Looks on at calls."""

    def of(self, transport: EdgeTransport, rpc: str) -> RpcObserver:
        """Who looks on at an RPC, given by its full name, ``/base.v1.Permission/Check``; asked once for each."""


class CallIds:
    """Lets all that is done for a call know its id. Fulfils ``CallObserver`` and ``RpcObserver``."""

    only_sets_context = True

    def __init__(self) -> None:
        self._makes = RequestIds()

    def of(self, transport: EdgeTransport, rpc: str) -> CallIds:  # noqa: ARG002 - a port
        """See ``CallObserver``."""
        return self

    def began(self, call: CallHead) -> None:
        """See ``RpcObserver``; a call that has ended needs its id no longer, and its task neither."""
        set_call(CurrentCall(call, self._makes))


class Observation:
    """Everybody who looks on, the outermost first: who is told first of a beginning is told last of the end."""

    def __init__(self, *observers: CallObserver) -> None:
        self._observers = observers

    def __repr__(self) -> str:
        return f"<Observation by {len(self._observers)}>"

    def of(self, transport: EdgeTransport, rpc: str) -> Callable[[CallHead], CallRecord]:
        """What makes a record of each call of an RPC, when it begins."""
        return partial(CallRecord, tuple(observer.of(transport, rpc).began for observer in self._observers))

    def records_of(self, transport: EdgeTransport, rpc: str) -> RpcRecords:
        """The same for an RPC whose calls may also begin in groups."""
        return RpcRecords([observer.of(transport, rpc) for observer in self._observers])


class RpcRecords:
    """Makes the records of an RPC's calls. begin: makes the record of a single call."""

    def __init__(self, observers: Sequence[RpcObserver]) -> None:
        self.begin = partial(CallRecord, tuple(observer.began for observer in observers))
        self._only_context = tuple(each.began for each in observers if getattr(each, "only_sets_context", False))
        others = [each for each in observers if each.began not in self._only_context]
        self._groups = cast("Sequence[GroupObserver]", others)
        self.may_begin_together = all(hasattr(each, "began_together") for each in others)
        """False if an observer has to see each call."""
        self.tell_apart = tuple(name for each in others if (name := getattr(each, "tells_apart", None)))
        """Headers by which calls that begin together must not differ."""

    def must_see_each(self, call: CallHead, calls: int) -> bool:
        """True if each of so many calls, alike in their headers, has to ``begin`` by itself, at once."""
        return any(observer.wants_each(call, calls) for observer in self._groups)

    def begin_together(self, calls: int) -> GroupRecord:
        """The record of so many calls that have come together."""
        return GroupRecord(self._groups, calls)

    def count_refused(self) -> None:
        """Count a call that was refused for overload. It has no record, which would cost more than the refusal."""
        for observer in self._groups if self.may_begin_together else ():
            if ended := observer.began_together(1):
                ended("RESOURCE_EXHAUSTED", None, 0.0)

    def split(self, group: GroupRecord, call: CallHead) -> CallRecord:
        """The record of a call that leaves its group and continues in the current context."""
        for begin in self._only_context:
            begin(call)
        return group.of_one(call)


class GroupRecord:
    """Calls that came together, and of which most are answered together. began_s: when made."""

    __slots__ = ("_endings", "_observers", "began_s")

    def __init__(self, observers: Sequence[GroupObserver], calls: int) -> None:
        self.began_s = perf_counter()
        self._observers = observers
        self._endings = [observer.began_together(calls) for observer in observers]

    def answered(self, calls: int) -> None:
        """So many of the calls were answered."""
        taken_s = perf_counter() - self.began_s
        for observer in self._observers:
            observer.answered_together(calls, taken_s)

    def of_one(self, call: CallHead) -> CallRecord:
        """The record of one of the calls that goes on by itself."""
        begins = [lambda _call, ended=ended: ended for ended in self._endings]
        return CallRecord(begins, call, self.began_s)


class CallRecord:
    """One call, as a context that lasts as long as it. A class, and no list: each takes 0.5 µs. began_s: when made."""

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

    def end(self, code: str) -> None:
        """The call has ended with this status, unless it ``failed`` with another one. Once for a call."""
        left = self._observers_left
        error = self._error
        self._error = None  # the error's frames refer to this record: together they would stay in memory
        if left is None:
            return
        code = self._code or code
        taken_s = perf_counter() - self.began_s
        while left is not None:
            ended, left = left
            ended(code, error, taken_s)

    def failed(self, code: StatusCode, error: Exception | None = None) -> None:
        """Record the status that the client gets instead of OK."""
        self._code = code.name
        self._error = error


_ObserversLeft = tuple[Ended, "_ObserversLeft | None"]
"""Who is to be told of the end, and who after that."""

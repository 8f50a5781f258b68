"""The results of checks, results that are still pending, and the port to other nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Generator, Sequence
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

from ringward.cluster.invoker.state.state import Offer, State
from ringward.engine.check.reads import Tally
from ringward.engine.decisions import Decision, Reason
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.current_call import time_left_s
from ringward.model.errors import AuthzError, InvalidRequest, NotFound

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class CheckResults(NamedTuple):
    """Answers in the order of a request's questions, and the state that all of them are given at.

    reasons: what decided each answer, None where that is not known; empty if it was not wanted. cached: which answers
    were; empty for none. tally: what the evaluation of the others took on this node. decisions: the answers with what
    they depend on; empty for those of a peer. A peer tells a later snapshot only with the reasons.
    """

    answers: Sequence[CheckAnswer]
    state: State
    reasons: Sequence[Reason | None] = ()
    cached: Sequence[bool] = ()
    tally: Tally | None = None
    decisions: Sequence[Decision | AuthzError] = ()

    def reason(self, number: int = 0) -> Reason | None:
        """What decided the answer to a question; None if that is not known."""
        return self.reasons[number] if self.reasons else None


class PeerCall(Protocol[T_co]):
    """A call for another node. Its methods run in the context of the client's call."""

    def send(self, on_end: Callable[[], object], left_s: float | None, message: bytes | None) -> None:
        """on_end: called in a later turn of the event loop. message: the request in its wire form, if at hand."""

    def result(self) -> T_co | None:
        """The result of a call that has ended; None if this node must answer."""

    def cancel(self) -> None:
        """Tell the peer to stop, unless the call has ended."""


class PendingResult(Generic[T]):
    """A result that takes I/O: that of a peer, if there is one and it answers, or else that of ``here``.

    It holds nothing until it is awaited. A call without a task may send ``peer`` itself, then take ``after_peer``.
    """

    __slots__ = ("here", "peer")

    def __init__(self, here: Callable[[], Awaitable[T]], peer: PeerCall[T] | None = None) -> None:
        self.here: Final = here
        self.peer: Final = peer

    def after_peer(self) -> T | PendingResult[T]:
        """The result of the peer's call, which has ended, or what remains to do."""
        return (self.peer.result() if self.peer else None) or PendingResult(self.here)

    def __await__(self) -> Generator[Any, None, T]:
        return (self.here() if self.peer is None else self._ask(self.peer)).__await__()

    async def _ask(self, peer: PeerCall[T]) -> T:
        has_ended = asyncio.Event()
        peer.send(has_ended.set, time_left_s(), None)
        try:
            await has_ended.wait()
        except BaseException:
            peer.cancel()
            raise
        return await completed(self.after_peer())


async def completed(result: T | PendingResult[T]) -> T:
    """Wait for a result if necessary."""
    return await result if isinstance(result, PendingResult) else result


Checked = CheckResults | PendingResult[CheckResults]


class PeerChecks(Protocol):
    """Reaches the other nodes of a ring, by address."""

    def check(self, address: str, request: CheckRequest, offer: Offer | None) -> PeerCall[CheckResults]:
        """Make a call, which is not sent yet. Without an offer, it ends without an answer."""

    def is_avoided(self, address: str) -> bool:
        """Whether a node is too slow to be asked."""


class NoAnswer(Exception):
    """A peer gave no answer: it is gone, refuses this node, is overloaded or too slow."""


OF_THE_REQUEST = (InvalidRequest, NotFound)
"""Errors that any node would raise. All others say that this node could not answer, and another one may."""

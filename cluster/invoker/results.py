"""Defines the results of checks, pending results, and the port to other nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Generator, Sequence
from typing import Any, Final, NamedTuple, Protocol

from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.state import State
from ringward.engine.check.reads import Tally
from ringward.engine.decisions import Decision, Reason
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.current_call import current_call
from ringward.model.errors import AuthzError


class CheckResults(NamedTuple):
    """The answers to a request, in the order of its questions.

    Attributes:
        state: The state of all answers. A peer reports a later snapshot only together with the reasons.
        reasons: What decided each answer, or None where that is unknown. Empty if the call wants no reasons.
        cached: Whether each answer came from the cache. Empty if none did.
        tally: What evaluating the other answers cost on this node.
        decisions: The answers with their dependencies. Empty if a peer answered.
    """

    answers: Sequence[CheckAnswer]
    state: State
    reasons: Sequence[Reason | None] = ()
    cached: Sequence[bool] = ()
    tally: Tally | None = None
    decisions: Sequence[Decision | AuthzError] = ()

    def reason(self, number: int = 0) -> Reason | None:
        """Return what decided the answer to a question; None if that is unknown."""
        return self.reasons[number] if self.reasons else None


class ReadResult[T](NamedTuple):
    """The response to a lookup or an expansion, with its state."""

    response: T
    state: State


class WriterStatus(NamedTuple):
    """Whether a peer reaches the writer, and how long ago it last read the head of this node's database."""

    is_connected: bool
    head_age_s: float


class PeerCall[T](Protocol):
    """A call to another node.

    Its methods run in the context of the client's call.
    """

    def send(self, on_end: Callable[[], object], left_s: float | None, message: bytes | None) -> None:
        """Send the call.

        Args:
            on_end: Called when the call has ended, in a later iteration of the event loop.
            left_s: The time until the deadline of the client's call, if it has one.
            message: The serialized request, if the caller has it already.
        """

    def result(self) -> T | None:
        """Return the result of a call that has ended; None if this node must answer.

        Raises the error of a peer if this node cannot answer instead: its ClockUncertain, or under ``exact_offer`` any
        error of the request.
        """

    def cancel(self) -> None:
        """Tell the peer to stop, unless the call has ended."""


class PendingResult[T]:
    """An awaitable result that needs I/O.

    It is the answer of ``peer``, if there is a peer and it answers, and otherwise the result of ``here``. Nothing
    starts until it is awaited. A caller without a task may instead send ``peer`` itself, and then call ``after_peer``.
    """

    __slots__ = ("here", "peer")

    def __init__(self, here: Callable[[], Awaitable[T]], peer: PeerCall[T] | None = None) -> None:
        self.here: Final = here
        self.peer: Final = peer

    def after_peer(self) -> T | PendingResult[T]:
        """Return the result of the peer's call, which must have ended, or the pending fallback if it has none."""
        return (self.peer.result() if self.peer else None) or PendingResult(self.here)

    def __await__(self) -> Generator[Any, None, T]:
        return (self.here() if self.peer is None else self._ask(self.peer)).__await__()

    async def _ask(self, peer: PeerCall[T]) -> T:
        return await peer_answer(peer) or await self.here()


async def peer_answer[T](call: PeerCall[T], left_s: float | None = None) -> T | None:
    """Send a call, and return its result; None if the peer gives no answer.

    Args:
        left_s: Replaces the time until the deadline of the client's call.
    """
    has_ended = asyncio.Event()
    call.send(has_ended.set, current_call().time_left_s() if left_s is None else left_s, None)
    try:
        await has_ended.wait()
    except BaseException:
        call.cancel()
        raise
    return call.result()


async def completed[T](result: T | PendingResult[T]) -> T:
    """Return a result, awaiting it if it is pending."""
    return await result if isinstance(result, PendingResult) else result


Checked = CheckResults | PendingResult[CheckResults]


class PeerChecks(Protocol):
    """Reaches the other nodes of a ring, by address."""

    def check(self, address: str, request: CheckRequest, offer: Offer | None) -> PeerCall[CheckResults]:
        """Create a call without sending it.

        Without an offer, the call ends without an answer.
        """

    def read_back(self, address: str, tenant: str, offer: Offer) -> PeerCall[State]:
        """Create a call that makes a node read a tenant's latest changes into memory, if it tracks the tenant."""

    def writer_status(self, address: str, offer: Offer) -> PeerCall[WriterStatus]:
        """Create a call that asks a node whether it can answer under an ``exact_offer``."""

    def is_avoided(self, address: str) -> bool:
        """Return whether a node is too slow to be asked."""


class NoAnswer(Exception):
    """A peer gave no answer: it is gone, refuses this node, is overloaded or too slow."""

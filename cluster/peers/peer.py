"""Sends calls to one peer over a stream, which is opened with the first call and again when it breaks or is old.

    idle ── a call ───▸ opening ──▸ open ── the peer leaves and ends the stream ──▸ idle
                         ▴  │         │
             a pause ────┘  └─────────┴── it fails, or the breaker opens: calls that wait end

Calls are accepted while the stream is being opened, unless the attempt before has failed: then the breaker is open and
refuses them. So only the first calls sent to a dead peer wait, at most until the first of them has timed out.

An old stream is replaced by a new one. Calls that were sent on the old one are still answered there.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import structlog
from google.protobuf.message import DecodeError

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.breaker import Avoidance, Breaker, BreakerState
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import HandshakeResult
from ringward.cluster.peers.node_info import PeerRefused
from ringward.cluster.peers.settings import KEEP_ALIVE_S, PeerSettings
from ringward.cluster.peers.stream import Ask, PeerStream
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.telemetry.histogram import Histogram

log = structlog.get_logger(__name__)

# A healthy peer may miss a shorter timeout, such as that of a call that has spent its deadline in a queue here.
_MIN_TIMEOUT_S = 0.01


@dataclass(frozen=True, slots=True)
class PeerState:
    """The state of a peer, and the counts of calls to it.

    Attributes:
        asked: The calls that were accepted for sending.
        protocol: The version spoken on the stream; 0 without a stream.
        trouble: Why the stream has failed; empty while it is open.
        given_up: The calls that their callers cancelled.
    """

    address: str
    is_connected: bool
    breaker: BreakerState
    in_flight: int
    asked: int
    answered: int
    failed: int
    protocol: int
    trouble: str
    given_up: int = 0


class Peer:
    """Sends calls to the peer at one address while ``run`` is running.

    See ``Peers`` for the callbacks.

    Attributes:
        durations_s: How long calls waited for their answers, or until they were cancelled.
    """

    def __init__(
        self,
        address: str,
        client: PeerClient,
        settings: PeerSettings,
        *,
        clock: Callable[[], float],
        on_leave: Callable[[str], None],
        on_suspect: Callable[[str], None],
    ) -> None:
        self._address = address
        self._client = client
        self._settings = settings
        self._clock = clock
        self._on_leave = on_leave
        self._on_suspect = on_suspect
        self._breaker = Breaker(settings.breaker)
        self._avoidance = Avoidance()
        self._stream: PeerStream | None = None
        self._attempt: asyncio.Task[None] | None = None
        self._is_wanted = asyncio.Event()
        self._protocol = 0
        self._trouble = ""
        self._is_refused = False
        self._asked = self._answered = self._failed = self._given_up = 0
        self.durations_s = Histogram()

    def __repr__(self) -> str:
        return f"<Peer {self._address} {self._breaker.state.value}>"

    @property
    def state(self) -> PeerState:
        """The state now."""
        return PeerState(
            address=self._address,
            is_connected=self._protocol > 0,
            breaker=self._breaker.state,
            in_flight=self._stream.in_flight if self._stream else 0,
            asked=self._asked,
            answered=self._answered,
            failed=self._failed,
            protocol=self._protocol,
            trouble=self._trouble,
            given_up=self._given_up,
        )

    @property
    def is_avoided(self) -> bool:
        """Whether the peer is so slow that this node should answer calls itself."""
        now_s = self._clock()
        avoidance = self._avoidance
        # The usual case: the peer has not been slow recently.
        if now_s >= avoidance.trial_until_s:
            return False
        return avoidance.avoids(now_s, self._stream.in_flight if self._stream else 0)

    def ask(self, ask: Ask) -> None:
        """Send a call.

        Raises NoAnswer while the breaker is open, if the call is too large, or if too many are in flight.
        """
        if not self._breaker.admit():
            raise NoAnswer(f"{self._address} is not asked now: {self._trouble}")
        if self._stream is None:
            self._stream = self._new_stream()
            self._is_wanted.set()
        try:
            self._stream.ask(ask)
        except NoAnswer:
            # The call may have been the half-open breaker's trial, whose place must be freed.
            self._breaker.release()
            raise
        self._asked += 1

    def give_up(self, ask: Ask) -> None:
        """Cancel a call, unless it has ended."""
        if (stream := ask.stream) is not None:
            stream.give_up(ask)
            self._given_up += 1
            self.durations_s.observe(self._clock() - ask.began_s)
            if self._is_current(stream):
                self._breaker.release()

    def announce_leave(self) -> None:
        """Tell the peer that this node leaves, if it is connected."""
        if self._stream is not None and self._protocol:
            self._stream.announce_leave()

    def end(self) -> None:
        """End all waiting calls without an answer; ``run`` must have been cancelled."""
        self._end_stream(f"{self._address} is asked no longer")

    async def run(self) -> None:
        """Open the stream when it is needed, and again when it breaks or is old, until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._is_wanted.wait()
                attempt = self._attempt = group.create_task(self._run_stream())
                if await self._is_to_be_replaced(attempt):
                    # New calls go to a new stream, while the old one stays until its calls have ended.
                    old = self._stream
                    self._stream = None
                    assert old, "a stream is open, so there is one"
                    group.create_task(_end_once_settled(old, attempt))
                elif self._breaker.state is BreakerState.OPEN:
                    await asyncio.sleep(self._pause_s() * random.uniform(0.75, 1.25))  # noqa: S311 - jitter

    async def _is_to_be_replaced(self, attempt: asyncio.Task[None]) -> bool:
        """Wait until a stream ends or gets old, and return whether it is old and its peer healthy."""
        while not attempt.done():
            age_s = self._settings.stream_age_s * random.uniform(0.9, 1.1)  # noqa: S311 - jitter
            await asyncio.wait((attempt,), timeout=age_s)
            if not attempt.done() and self._protocol and self._breaker.state is BreakerState.CLOSED:
                return True
        return False

    def _new_stream(self) -> PeerStream:
        return PeerStream(
            self._settings,
            self._clock,
            on_end=self._call_ended,
            on_leave=self._peer_leaves,
            on_stall=partial(self._was_slow, "it stands still"),
        )

    def _was_slow(self, reason: str) -> None:
        if self._avoidance.was_slow(self._clock()):
            log.warning("a peer is slow, and is avoided until it recovers", peer=self._address, reason=reason)

    def _call_ended(self, stream: PeerStream, ask: Ask) -> None:
        self.durations_s.observe(self._clock() - ask.began_s)
        # A peer that refuses a bad request has worked correctly.
        if ask.failure and ask.cause != pb.AnswerDetails.CAUSE_REQUEST:
            self._call_failed(stream, ask)
        else:
            self._answered += 1
            if stream is self._stream:
                self._breaker.answered()
        try:
            ask.on_end()
        except Exception:  # a bug must not leave the other calls of the frame waiting
            log.exception("a forwarded call failed")

    def _call_failed(self, stream: PeerStream, ask: Ask) -> None:
        """Report a call without an answer to the breaker, and abandon the stream if that opens it."""
        self._failed += 1
        # A refusal counts for the breaker only if the peer itself has failed, and not if it is busy or leaving.
        has_failed = ask.cause == pb.AnswerDetails.CAUSE_FAILURE and not stream.is_leaving
        if not self._is_current(stream):
            return
        if ask.cause == pb.AnswerDetails.CAUSE_OVERLOAD:
            self._was_slow(ask.failure)
        # A very short timeout counts only if the peer is silent too; see _MIN_TIMEOUT_S.
        had_time = ask.timeout_s >= _MIN_TIMEOUT_S or stream.silent_s >= self._settings.breaker.silence_s
        if not (has_failed or (ask.is_late and had_time and not ask.is_optional)):
            self._breaker.release()
        elif self._breaker.failed(silent_s=stream.silent_s):
            self._abandon_stream(f"{self._address} fails: {ask.failure}")

    def _is_current(self, stream: PeerStream) -> bool:
        """Return whether a stream is the current one, whose calls count for the breaker.

        Many calls time out at one moment. The first abandons the stream, and the others must not count as failures of
        the next one.
        """
        return stream is self._stream

    def _abandon_stream(self, reason: str) -> None:
        """Abandon the stream: its calls end without an answer, and the peer stops working on them."""
        self._end_stream(reason)
        if self._attempt is not None:
            self._attempt.cancel()
        self._log_trouble(reason)
        self._on_suspect(self._address)

    def _broke(self, stream: PeerStream, reason: str, *, is_refused: bool = False) -> None:
        """Record that a stream broke or could not be opened."""
        if not self._is_current(stream):
            return
        self._is_refused = is_refused
        was_breaker_open = self._breaker.state is BreakerState.OPEN
        self._breaker.broke()
        self._log_trouble(reason)
        # Report the peer once, and not after every failed reconnect.
        if not was_breaker_open:
            self._on_suspect(self._address)

    def _end_stream(self, reason: str) -> None:
        if (stream := self._stream) is not None:
            self._stream = None
            self._protocol = 0
            stream.end(reason)

    async def _run_stream(self) -> None:
        """Open the stream, and run it until it ends."""
        stream = self._stream or self._new_stream()
        self._stream = stream
        try:
            async with self._client.open_stream(self._address) as (frames, peer):
                self._opened(peer)
                await stream.run(frames)
            self._ended(stream)
        except NoAnswer as failure:
            self._broke(stream, str(failure), is_refused=isinstance(failure, PeerRefused))
        except DecodeError:
            self._broke(stream, f"{self._address} has sent what is no frame")
        except Exception as error:  # a bug must not end ``run``: the next attempt may succeed
            log.exception("a stream to a peer failed", peer=self._address, exc_info=error)
            self._broke(stream, f"the stream to {self._address} failed")
        finally:
            stream.end(self._trouble or f"{self._address} has left")
            if self._is_current(stream):
                self._stream = None
                self._protocol = 0

    def _opened(self, peer: HandshakeResult) -> None:
        if not self._protocol:  # else this stream replaces an old one
            log.info("a peer can be asked", peer=self._address, protocol=peer.protocol)
        self._protocol = peer.protocol
        self._trouble = ""
        self._is_refused = False
        self._breaker.reopened()

    def _ended(self, stream: PeerStream) -> None:
        """Handle a stream that the peer has ended with status OK.

        If the peer has announced its leave, no new stream is opened until the next call.
        """
        if stream.is_leaving and self._is_current(stream):
            self._is_wanted.clear()
        else:
            self._broke(stream, f"{self._address} has ended the stream")

    def _peer_leaves(self) -> None:
        log.info("a peer leaves", peer=self._address)
        self._on_leave(self._address)

    def _log_trouble(self, trouble: str) -> None:
        """Log why the stream has failed, once for each reason."""
        if trouble != self._trouble:
            log.warning("a peer cannot be asked", peer=self._address, reason=trouble)
        self._trouble = trouble

    def _pause_s(self) -> float:
        return self._settings.refused_pause_s if self._is_refused else self._breaker.pause_s


async def _end_once_settled(stream: PeerStream, attempt: asyncio.Task[None]) -> None:
    """End a replaced stream once all of its calls have ended."""
    while stream.in_flight:  # noqa: ASYNC110 - an event would add a cost to every call
        await asyncio.sleep(KEEP_ALIVE_S)
    attempt.cancel()

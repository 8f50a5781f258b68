"""Sends checks to one peer over a stream, which is opened with the first check and again when it breaks or is old.

    idle ── a check ──▸ opening ──▸ open ── the peer leaves and ends the stream ──▸ idle
                         ▴  │         │
             a pause ────┘  └─────────┴── it fails, or the breaker opens: checks that wait get NoAnswer

Checks are accepted while the stream is being opened, unless the attempt before has failed: then the breaker is open and
refuses them. So only the first checks sent to a dead peer wait, at most until the first of them has timed out.

An old stream is replaced by a new one. Checks that were sent on the old one are still answered there.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass

import structlog
from google.protobuf.message import DecodeError

from ringward.cluster.invoker.results import OF_THE_REQUEST, CheckResults, NoAnswer
from ringward.cluster.peers.breaker import Breaker, BreakerState
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.handshake import HandshakeResult
from ringward.cluster.peers.node_info import PeerRefused
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.peers.stream import PeerStream, TooLate
from ringward.cluster.peers.wire_answers import outcome_from_proto
from ringward.cluster.peers.wire_requests import ask_to_proto
from ringward.model.check import CheckRequest
from ringward.model.current_call import EXACT, current_call, note_staleness, staleness_bound, wants_reasons
from ringward.model.errors import AuthzError, LimitExceeded
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.storage.versions import StoreHead
from ringward.telemetry.histogram import Histogram
from ringward.telemetry.spans import current_span

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class PeerState:
    """The state of a peer. protocol: the version spoken on the stream, 0 without one.

    asked, answered, failed, given_up: counts of checks; those given up were cancelled by their callers. trouble:
    why the stream has failed, empty while it is open.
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
    """Sends checks to the peer at one address while ``run`` is running.

    durations_s: how long checks have waited for their answers, or until they were given up.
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

    async def ask(self, request: CheckRequest, *, timeout_s: float, head: StoreHead | None = None) -> CheckResults:
        """See ``PeerChecker.ask``."""
        stream = self._admitted()
        try:
            pending = stream.ask(_message_of(request, head), timeout_s)
        except (NoAnswer, ValueError) as error:
            self._breaker.left()
            raise NoAnswer(f"{self._address} is not asked this: {error}") from error
        self._asked += 1
        asked_at_s = self._clock()
        try:
            outcome = await pending.outcome
        except asyncio.CancelledError:
            self._given_up += 1
            stream.give_up(pending)
            if self._counts(stream):
                self._breaker.left()
            raise
        finally:
            self.durations_s.observe(self._clock() - asked_at_s)
        if isinstance(outcome, TooLate):
            stream.give_up(pending)
            raise self._timed_out(stream, timeout_s)
        return self._accepted(stream, request, outcome)

    def announce_leave(self) -> None:
        """Tell the peer that this node leaves, if it is connected."""
        if self._stream is not None and self._protocol:
            self._stream.announce_leave()

    def end(self) -> None:
        """End checks that wait; ``run`` must have been cancelled."""
        self._release(f"{self._address} is asked no longer")

    async def run(self) -> None:
        """Open the stream when it is needed, and again when it breaks or is old, until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._is_wanted.wait()
                attempt = self._attempt = group.create_task(self._run_stream())
                if await self._is_to_be_replaced(attempt):
                    old, self._stream = self._stream, None
                    assert old, "a stream is open, so there is one"
                    group.create_task(_end_once_settled(old, attempt))
                elif self._breaker.state is BreakerState.OPEN:
                    await asyncio.sleep(self._pause_s() * random.uniform(0.75, 1.25))  # noqa: S311 - so that not all come at once

    async def _is_to_be_replaced(self, attempt: asyncio.Task[None]) -> bool:
        """Wait until a stream has ended (False), or is old while its peer works (True)."""
        while not attempt.done():
            age_s = self._settings.stream_age_s * random.uniform(0.9, 1.1)  # noqa: S311 - so that not all come at once
            await asyncio.wait((attempt,), timeout=age_s)
            if not attempt.done() and self._protocol and self._breaker.state is BreakerState.CLOSED:
                return True
        return False

    def _admitted(self) -> PeerStream:
        """The stream for a check. Raises NoAnswer while the breaker is open."""
        if not self._breaker.admit():
            raise NoAnswer(f"{self._address} is not asked now: {self._trouble}")
        if self._stream is None:
            self._stream = PeerStream(self._settings, self._clock, self._peer_leaves)
            self._is_wanted.set()
        return self._stream

    def _accepted(self, stream: PeerStream, request: CheckRequest, outcome: pb.Answer | NoAnswer) -> CheckResults:
        """The results if they are for the caller. Else raises as ``PeerChecker.ask``."""
        if isinstance(outcome, NoAnswer):
            self._failed += 1
            raise outcome
        results = _results_of(request, outcome)
        failure = _failure(results)
        if failure is not None and not isinstance(failure, OF_THE_REQUEST):
            self._failed_to_answer(stream, failure)
            raise NoAnswer(f"{self._address} could not answer: {failure}") from failure
        self._answered += 1
        if self._counts(stream):
            self._breaker.answered()
        if isinstance(results, AuthzError):
            raise results
        if outcome.HasField("staleness_s"):
            note_staleness(outcome.staleness_s)
        return results

    def _failed_to_answer(self, stream: PeerStream, failure: AuthzError) -> None:
        self._failed += 1
        if not self._counts(stream):
            return
        if isinstance(failure, LimitExceeded) or stream.is_leaving:
            # It is busy or about to leave, and still answers other checks: sending it more costs no time.
            self._breaker.left()
        elif self._breaker.failed(silent_s=0.0):
            self._break_off(f"{self._address} could not answer several times: {failure}")

    def _timed_out(self, stream: PeerStream, timeout_s: float) -> NoAnswer:
        self._failed += 1
        reason = f"{self._address} has given no answer within {timeout_s:.3g} s"
        if self._counts(stream) and self._breaker.failed(silent_s=stream.silent_s):
            self._break_off(reason)
        return NoAnswer(reason)

    def _counts(self, stream: PeerStream) -> bool:
        """Whether the outcome of a check on this stream counts for the breaker: only while it is the present stream.

        Many checks time out at one moment. The first gives up the stream, and the others must not count as failures of
        the next one.
        """
        return stream is self._stream

    def _break_off(self, reason: str) -> None:
        """Give up the stream. Checks that wait are answered otherwise, and the peer stops working on them."""
        self._release(reason)
        if self._attempt is not None:
            self._attempt.cancel()
        self._note(reason)
        self._on_suspect(self._address)

    def _broke(self, stream: PeerStream, reason: str, *, is_refused: bool = False) -> None:
        """The stream has broken or could not be opened."""
        if not self._counts(stream):
            return
        self._is_refused = is_refused
        was_doubted = self._breaker.state is BreakerState.OPEN
        self._breaker.broke()
        self._note(reason)
        if not was_doubted:
            self._on_suspect(self._address)

    def _release(self, reason: str) -> None:
        if self._stream is not None:
            self._stream.end(reason)
            self._stream = None
            self._protocol = 0

    async def _run_stream(self) -> None:
        """Open the stream, and run it until it ends."""
        stream = self._stream or PeerStream(self._settings, self._clock, self._peer_leaves)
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
        except Exception as error:  # the supervisor: the next attempt may go better
            log.exception("a stream to a peer failed", peer=self._address, exc_info=error)
            self._broke(stream, f"the stream to {self._address} failed")
        finally:
            stream.end(self._trouble or f"{self._address} has left")
            if self._counts(stream):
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
        """The peer has ended the stream with status OK. If it has announced its leave, no new stream is opened."""
        if stream.is_leaving and self._counts(stream):
            self._is_wanted.clear()
        else:
            self._broke(stream, f"{self._address} has ended the stream")

    def _peer_leaves(self) -> None:
        log.info("a peer leaves", peer=self._address)
        self._on_leave(self._address)

    def _note(self, trouble: str) -> None:
        """Log why the stream has failed, once for each reason."""
        if trouble != self._trouble:
            log.warning("a peer cannot be asked", peer=self._address, reason=trouble)
        self._trouble = trouble

    def _pause_s(self) -> float:
        return self._settings.refused_pause_s if self._is_refused else self._breaker.pause_s


async def _end_once_settled(stream: PeerStream, attempt: asyncio.Task[None]) -> None:
    """End a replaced stream once all of its checks have an outcome."""
    await stream.settled()
    attempt.cancel()


def _message_of(request: CheckRequest, head: StoreHead | None) -> pb.Ask:
    """The message of a request, with the ids for the peer's logs and traces, and how old the answer may be."""
    message = ask_to_proto(request)
    if head is not None:
        message.head_history, message.head_position = head.history, head.position
    if (call := current_call()) is not None:
        message.request_id = call.request_id
    if (span := current_span()) is not None:
        message.traceparent = span.traceparent
        message.tracestate = span.tracestate
    bound = staleness_bound()
    if bound != EXACT:
        message.max_staleness_s, message.max_outage_staleness_s = bound
    message.wants_reason = wants_reasons()
    return message


def _results_of(request: CheckRequest, answer: pb.Answer) -> CheckResults | AuthzError:
    try:
        results = outcome_from_proto(answer)
    except ValueError as error:
        return AuthzError(str(error))
    if isinstance(results, CheckResults) and len(results.answers) != len(request.questions):
        return AuthzError(f"{len(results.answers)} answers to {len(request.questions)} questions")
    return results


def _failure(results: CheckResults | AuthzError) -> AuthzError | None:
    """The first error that is the peer's, not the request's; None if there is none."""
    if isinstance(results, AuthzError):
        return results
    for answer in results.answers:
        if isinstance(answer.outcome, AuthzError) and not isinstance(answer.outcome, OF_THE_REQUEST):
            return answer.outcome
    return None

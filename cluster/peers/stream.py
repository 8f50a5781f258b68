"""Sends calls to a peer in frames, and matches its answers with them.

    ask ─▸ waiting ── the next frame ──▸ sent ── its answer ──▸ on_end

A frame is written after the current iteration of the event loop, and takes all calls that are waiting then. So a batch
sends one frame to each owner. Calls that are not sent yet are kept and counted here, so a peer that does not read
costs no more memory than ``PeerSettings`` allows.

A call has no task, future or timer: the stream has one timer, for the earliest deadline. Only ``run`` waits. Calls
are added and cancelled synchronously, even before the stream is open.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import Context
from math import inf

from google.protobuf.message import DecodeError

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.settings import KEEP_ALIVE_S, PeerSettings
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import BidiStream

_TIMER_STEP_S = 0.002  # so that calls that are due one after the other don't cause a search each
_SILENT_TICKS = 4  # of KEEP_ALIVE_S. Ticks, not time: a pause of this node must not count against the peer


class Ask:
    """One call to a peer, and its outcome.

    Args:
        request: A serialized public message.
        on_end: Called once when the call has ended, unless it is cancelled.
        terms: A serialized ``Terms`` message.
        is_patient: Whether the timeout restarts with each frame from the peer.
        is_optional: Whether a timeout must not open the breaker, since other calls may have only this peer left.

    Attributes:
        failure: Why there is no answer. If it is empty, ``response`` and ``details`` are the answer.
        is_late: Whether the failure is a timeout.
        id: Its number on the stream; 0 until it is sent.
        stream: The stream that has the call; None unless the call is in flight.
    """

    __slots__ = (
        *("request", "options", "terms", "timeout_s", "is_patient", "is_optional", "on_end"),
        *("response", "details", "failure", "is_late", "id", "began_s", "until_s", "stream"),
    )

    response: bytes
    began_s: float
    until_s: float

    def __init__(
        self,
        request: bytes,
        on_end: Callable[[], object],
        *,
        timeout_s: float,
        options: pb.AskOptions | None = None,
        terms: bytes = b"",
        is_patient: bool = False,
        is_optional: bool = False,
    ) -> None:
        self.request = request
        self.on_end = on_end
        self.timeout_s = timeout_s
        self.options = options
        self.terms = terms
        self.is_patient = is_patient
        self.is_optional = is_optional
        self.details: pb.AnswerDetails | None = None
        self.failure = ""
        self.is_late = False
        self.id = 0
        self.stream: PeerStream | None = None

    @property
    def cause(self) -> int:
        """The cause of the peer's refusal, if the peer gave one."""
        return pb.AnswerDetails.CAUSE_UNSPECIFIED if self.details is None else self.details.cause


class PeerStream:
    """A stream of calls to one peer.

    Args:
        on_end: Called with each call that has ended, also by a timeout.
        on_leave: Called when the peer announces its leave.
        on_stall: Called when the peer has been silent for ``_SILENT_TICKS`` while calls are in flight.
    """

    def __init__(
        self,
        settings: PeerSettings,
        clock: Callable[[], float],
        *,
        on_end: Callable[[PeerStream, Ask], None],
        on_leave: Callable[[], None],
        on_stall: Callable[[], None],
    ) -> None:
        self._settings = settings
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._context = Context()  # of the timer and the writing, which serve many calls
        self._on_end = on_end
        self._on_leave = on_leave
        self._on_stall = on_stall
        self._is_ticking = False
        self._waiting: dict[Ask, None] = {}
        self._sent: dict[int, Ask] = {}
        self._waiting_bytes = 0
        self._cancellations: list[int] = []
        self._owes_leave = False
        self._next_id = 1
        self._silent_since_s = clock()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at_s = inf
        self._frames: BidiStream | None = None
        self._has_room = True
        self._is_writing_soon = False
        self.is_leaving = False

    def __repr__(self) -> str:
        return f"<PeerStream {len(self._waiting)} waiting, {len(self._sent)} sent>"

    @property
    def in_flight(self) -> int:
        """How many calls have not ended yet."""
        return len(self._waiting) + len(self._sent)

    @property
    def silent_s(self) -> float:
        """Seconds since the last frame of the peer, or since the first of the calls in flight if that is later."""
        return self._clock() - self._silent_since_s

    def ask(self, ask: Ask) -> None:
        """Add a call to the next frame.

        Raises NoAnswer if it is too large, or if too many are in flight.
        """
        size_bytes = len(ask.request)
        in_flight = len(self._waiting) + len(self._sent)
        settings = self._settings
        if size_bytes > settings.max_message_bytes:
            raise NoAnswer(f"a request of {size_bytes} bytes is too large to travel")
        if in_flight >= settings.max_asks or self._waiting_bytes + size_bytes > settings.max_waiting_bytes:
            raise NoAnswer(f"{in_flight} calls are in flight already")
        ask.stream = self
        ask.began_s = self._clock()
        ask.until_s = ask.began_s + ask.timeout_s
        # An idle peer has no reason to send frames, so its silence counts only from now.
        if not in_flight:
            self._silent_since_s = ask.began_s
        self._waiting[ask] = None
        self._waiting_bytes += size_bytes
        if ask.until_s < self._timer_at_s:
            self._set_timer(ask.until_s)
        if not self._is_ticking:
            self._tick(0, self._silent_since_s)
        if not self._is_writing_soon:
            self._write_soon()

    def give_up(self, ask: Ask) -> None:
        """Remove a call that is in flight, and send a cancellation if it has been sent."""
        ask.stream = None
        if ask.id:
            del self._sent[ask.id]
            self._cancellations.append(ask.id)
            self._write_soon()
        else:
            del self._waiting[ask]
            self._waiting_bytes -= len(ask.request)

    def announce_leave(self) -> None:
        """Tell the peer that this node leaves."""
        self._owes_leave = True
        self._write_soon()

    def end(self, reason: str) -> None:
        """End all calls without an answer."""
        self._set_timer(inf)
        for ask in (*self._waiting, *self._sent.values()):
            self._fail(ask, reason)

    async def run(self, frames: BidiStream) -> None:
        """Send and receive frames until the peer ends the stream.

        Raises StatusError if the stream breaks, and DecodeError for an invalid frame.
        """
        self._frames = frames
        self._write_soon()
        try:
            await frames.run(self._receive, self._has_room_again)
        finally:
            self._frames = None

    def _fail(self, ask: Ask, reason: str, *, is_late: bool = False) -> None:
        # The callback of another call may have ended this one already.
        if ask.stream is self:
            self.give_up(ask)
            ask.failure = reason
            ask.is_late = is_late
            self._on_end(self, ask)

    def _tick(self, ticks: int, silent_since_s: float) -> None:
        """Count the ticks without a frame from the peer, while calls are in flight."""
        # Start over if a frame has arrived since the last tick, or if the stream is not open yet.
        if silent_since_s != self._silent_since_s or self._frames is None:
            ticks = 0
        self._is_ticking = self.in_flight > 0
        if self._is_ticking:
            self._loop.call_later(KEEP_ALIVE_S, self._tick, ticks + 1, self._silent_since_s, context=self._context)
            if ticks == _SILENT_TICKS:
                self._on_stall()

    def _set_timer(self, at_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._timer_at_s = at_s
        if at_s < inf:
            delay_s = max(_TIMER_STEP_S, at_s - self._clock())
            self._timer = self._loop.call_later(delay_s, self._end_late_calls, context=self._context)

    def _end_late_calls(self) -> None:
        now_s = self._clock()
        next_s = inf
        self._set_timer(inf)
        for ask in (*self._sent.values(), *self._waiting):
            if ask.is_patient:
                ask.until_s = max(ask.until_s, self._silent_since_s + ask.timeout_s)
            if ask.until_s <= now_s:
                self._fail(ask, f"no answer within {ask.timeout_s:.3g} s", is_late=True)
            else:
                next_s = min(next_s, ask.until_s)
        # The callbacks above may have added calls, and set an earlier timer.
        if self.in_flight and next_s < self._timer_at_s:
            self._set_timer(next_s)

    def _write_soon(self) -> None:
        if self._frames is not None and not self._is_writing_soon:
            self._is_writing_soon = True
            self._loop.call_soon(self._write, context=self._context)

    def _write(self) -> None:
        self._is_writing_soon = False
        while self._frames and self._has_room and (self._waiting or self._cancellations or self._owes_leave):
            self._has_room = self._frames.put(self._next_frame().SerializeToString())

    def _has_room_again(self) -> None:
        self._has_room = True
        self._write()

    def _next_frame(self) -> pb.Asks:
        """Build a frame with the pending cancellations, and as many of the oldest waiting calls as fit."""
        frame = pb.Asks(first_id=self._next_id)
        if self._cancellations or self._owes_leave:
            frame.cancellations.extend(self._cancellations)
            frame.farewell = self._owes_leave
            self._owes_leave = False
            self._cancellations.clear()
        asks: list[Ask] = []
        terms: dict[bytes, int] = {}
        size_bytes = 0
        terms_bytes = 0
        settings = self._settings
        for ask in self._waiting:
            # Calls with equal terms share one copy of them.
            if ask.terms not in terms:
                terms_bytes += len(ask.terms)
            # The first call is always taken, even if it alone exceeds the size of a frame.
            if asks and (
                len(asks) == settings.max_asks_per_frame
                or size_bytes + terms_bytes + len(ask.request) > settings.max_frame_bytes
            ):
                break
            asks.append(ask)
            terms.setdefault(ask.terms, len(terms))
            size_bytes += len(ask.request)
        for ask in asks:
            del self._waiting[ask]
            ask.id = self._next_id
            self._sent[self._next_id] = ask
            self._next_id += 1
            frame.requests.append(ask.request)
            if ask.options is not None:
                ask.options.id = ask.id
                frame.options.append(ask.options)
        self._waiting_bytes -= size_bytes
        frame.terms.extend(terms)
        frame.terms_of_requests.extend([terms[ask.terms] for ask in asks])
        return frame

    def _receive(self, raw: bytes) -> None:
        frame = pb.Answers.FromString(raw)
        ids = frame.ids[:]
        responses = frame.responses[:]
        sent = self._sent
        if len(ids) != len(responses):
            raise DecodeError(f"{len(responses)} responses for {len(ids)} calls")
        self._silent_since_s = self._clock()
        if frame.farewell:
            self.is_leaving = True
            self._on_leave()
        for details in frame.details[:]:
            if (ask := sent.get(details.id)) is not None:
                ask.details = details
                ask.failure = details.refusal
        for ask_id, response in zip(ids, responses, strict=True):
            if (ask := sent.pop(ask_id, None)) is not None:  # else it was given up meanwhile
                ask.response = response
                ask.stream = None
                self._on_end(self, ask)

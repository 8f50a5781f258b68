"""Takes the calls that a peer forwards on one stream, and sends their answers back in frames.

A frame carries all answers that are ready when it is written, so a slow call delays no other. The peer cancels the
calls that it no longer waits for, so calls have no timers here. While a peer does not read its answers, no more of its
calls are read.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Protocol

from google.protobuf.message import DecodeError

from ringward.cluster.peers.settings import KEEP_ALIVE_S, PeerSettings
from ringward.model.errors import drop_tracebacks
from ringward.model.turns import note_checks
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import BidiStream

_SLICE_S = 0.003  # of work on one frame; its other checks then join a batch, which lets other tasks run

Reply = Callable[[int, bytes, pb.AnswerDetails | None], None]
"""Sends the answer to the call with an id."""


class ForwardedCall(Protocol):
    """A call that this node answers itself for a peer; see ``api/rpc/peer_calls.py``."""

    def begin(self, request: bytes, options: pb.AskOptions | None, terms: bytes, *, must_wait: bool) -> None:
        """Start answering the call, which may finish at once or later.

        Args:
            terms: A serialized ``Terms`` message.
            must_wait: Whether the call must join a batch even if it needs no head read.
        """

    def cancel(self) -> None:
        """End without an answer."""


NewCall = Callable[[int, Reply], ForwardedCall]


class PeerRequestHandler:
    """Answers the calls of one peer.

    Args:
        frames: The peer's stream.
        on_leave: Called when the peer announces its leave.

    Attributes:
        answered: The number of calls that were answered or refused while the peer still waited.
    """

    def __init__(
        self, new_call: NewCall, frames: BidiStream, settings: PeerSettings, on_leave: Callable[[], None]
    ) -> None:
        self._new_call = new_call
        self._frames = frames
        self._settings = settings
        self._on_leave = on_leave
        self._loop = asyncio.get_running_loop()
        self._running: dict[int, ForwardedCall] = {}
        self._ready: deque[tuple[int, bytes, pb.AnswerDetails | None, int]] = deque()  # with their size
        self._keep_alive: asyncio.TimerHandle | None = None
        self._owes_frame = False  # a frame must be sent even without answers
        self._owes_leave = False  # the next frame announces that this node leaves
        self._is_leaving = False
        self._has_room = True
        self._is_paused = False  # reading is paused, since too many answers are unsent
        self._is_writing_soon = False
        self._is_over = asyncio.Event()
        self.answered = 0

    def __repr__(self) -> str:
        return f"<PeerRequestHandler {len(self._running)} running, {len(self._ready)} answers ready>"

    async def run(self) -> None:
        """Answer until the peer ends the stream, or until this node has left.

        Raises DecodeError for an invalid frame.
        """
        try:
            async with asyncio.TaskGroup() as group:
                receiving = group.create_task(self._frames.run(self._receive, self._has_room_again))
                receiving.add_done_callback(lambda _: self._is_over.set())
                await self._is_over.wait()
                receiving.cancel()
        except ExceptionGroup as broken:
            raise broken.exceptions[0] from None
        except asyncio.CancelledError as error:
            drop_tracebacks(error)  # the task keeps it, and the group in this frame keeps the task
            raise
        finally:
            self._is_over.set()
            while self._running:
                self._running.popitem()[1].cancel()

    def announce_leave(self) -> None:
        """Tell the peer that this node leaves, but go on answering its calls."""
        self._owes_frame = self._owes_leave = True
        self._write_soon()

    def leave(self) -> None:
        """Answer the calls that have arrived, then end the stream."""
        self._is_leaving = True
        self.announce_leave()

    def _receive(self, raw: bytes) -> None:
        if self._is_over.is_set():
            return
        note_checks()
        frame = pb.Asks.FromString(raw)
        running = self._running
        for ask_id in frame.cancellations[:]:
            if (call := running.pop(ask_id, None)) is not None:  # else it was answered meanwhile
                call.cancel()
                # A node that is leaving ends the stream in ``_write``, and this may have been its last call.
                self._write_soon()
        options = {each.id: each for each in frame.options[:]}
        terms = frame.terms[:]
        terms_indexes = frame.terms_of_requests[:]
        until_s = perf_counter() + _SLICE_S
        if len(terms_indexes) != len(frame.requests) or max(terms_indexes, default=-1) >= len(terms):
            raise DecodeError("a request of the frame has no terms")
        for ask_id, (request, index) in enumerate(zip(frame.requests[:], terms_indexes, strict=True), frame.first_id):
            # Unsent answers count too, so that a peer that does not read cannot make this node hold more.
            if self._is_leaving or len(running) + len(self._ready) >= self._settings.max_asks:
                refusal = "it is leaving the cluster" if self._is_leaving else "it has too many calls in flight"
                self._reply(ask_id, b"", pb.AnswerDetails(refusal=refusal))
            else:
                call = running[ask_id] = self._new_call(ask_id, self._reply)
                # After _SLICE_S, the frame's other calls join a batch, so that a large frame does not block the loop.
                call.begin(request, options.get(ask_id), terms[index], must_wait=perf_counter() >= until_s)
        if frame.farewell:
            self._on_leave()
        # Without frames, the peer could not tell a slow call from a stalled node.
        if running and self._keep_alive is None:
            self._keep_alive = self._loop.call_later(KEEP_ALIVE_S, self._send_keep_alive)

    def _reply(self, ask_id: int, response: bytes, details: pb.AnswerDetails | None) -> None:
        size_bytes = len(response) if details is None else len(response) + details.ByteSize()
        if size_bytes > self._settings.max_message_bytes:
            refusal = f"an answer of {size_bytes} bytes is too large to travel"
            response = b""
            details = pb.AnswerDetails(refusal=refusal)
            size_bytes = len(refusal)
        self._running.pop(ask_id, None)
        self.answered += 1
        self._ready.append((ask_id, response, details, size_bytes))
        # Backpressure: read no further calls until the peer has taken some answers.
        if len(self._ready) >= self._settings.max_asks:
            self._is_paused = True
            self._frames.pause()
        if not self._is_writing_soon:
            self._write_soon()

    def _send_keep_alive(self) -> None:
        """Send a keep-alive frame, and repeat that while calls are running."""
        self._keep_alive = None
        if self._running:
            self._owes_frame = True
            self._write_soon()
            self._keep_alive = self._loop.call_later(KEEP_ALIVE_S, self._send_keep_alive)

    def _write_soon(self) -> None:
        if not self._is_writing_soon:
            self._is_writing_soon = True
            self._loop.call_soon(self._write)

    def _write(self) -> None:
        self._is_writing_soon = False
        if self._is_over.is_set():
            return
        while self._has_room and (self._ready or self._owes_frame):
            self._has_room = self._frames.put(self._next_frame().SerializeToString())
        if self._is_paused and len(self._ready) < self._settings.max_asks:
            self._is_paused = False
            self._frames.resume()
        if self._is_leaving and self._has_room and not self._running and not self._ready:
            self._is_over.set()

    def _has_room_again(self) -> None:
        self._has_room = True
        self._write()

    def _next_frame(self) -> pb.Answers:
        frame = pb.Answers(farewell=self._owes_leave)
        ready = self._ready
        self._owes_frame = self._owes_leave = False
        ids = frame.ids
        responses = frame.responses
        room_bytes = self._settings.max_frame_bytes
        for number in range(min(len(ready), self._settings.max_asks_per_frame)):
            ask_id, response, details, size_bytes = ready[0]
            room_bytes -= size_bytes
            # The first answer is always taken, even if it alone exceeds the size of a frame.
            if room_bytes < 0 and number:
                break
            ready.popleft()
            ids.append(ask_id)
            responses.append(response)
            if details is not None:
                details.id = ask_id
                frame.details.append(details)
        return frame

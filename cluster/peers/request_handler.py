"""Answers the checks that a peer sends on one stream. This node answers them itself, and never asks another node.

Each check enters the pipeline through ``incoming.py``. A frame carries all answers that are ready when it is written.
The peer writes a limited number of unacknowledged frames, so frames are acknowledged within ``WORD_WITHIN_S``, even if
no answer is ready. While a peer does not read its answers, no more of its checks are read.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from time import perf_counter
from typing import NamedTuple

from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.peers.incoming import IncomingCheck, OwnPipeline
from ringward.cluster.peers.settings import WORD_WITHIN_S, PeerSettings
from ringward.cluster.peers.wire_answers import answer_to_proto
from ringward.model.errors import AuthzError, LimitExceeded, Unavailable
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.transport.calls import BidiStream

_SLICE_S = 0.001  # of work on one frame; its other checks then join a batch, which gives other tasks a turn


class _Running(NamedTuple):
    """A check that waits for the head or for I/O."""

    check: IncomingCheck
    timer: asyncio.TimerHandle


class _Ready(NamedTuple):
    message: pb.Answer
    size_bytes: int


class PeerRequestHandler:
    """Answers one peer. frames: of its stream. on_leave: called when the peer announces its leave.

    answered: how many checks were answered, also with an error, while the peer still waited.
    """

    def __init__(
        self,
        own: OwnPipeline,
        frames: BidiStream,
        settings: PeerSettings,
        on_leave: Callable[[], None],
    ) -> None:
        self._own = own
        self._frames = frames
        self._settings = settings
        self._on_leave = on_leave
        self._loop = asyncio.get_running_loop()
        self._running: dict[int, _Running] = {}
        self._ready: deque[_Ready] = deque()
        self._frames_taken = 0
        self._frames_acknowledged = 0
        self._acknowledgement_timer: asyncio.TimerHandle | None = None
        self._owes_acknowledgement = False
        self._owes_leave = False
        self._is_leaving = False
        self._has_room = True
        self._is_held = False
        self._is_writing_soon = False
        self._is_over = asyncio.Event()
        self.answered = 0

    def __repr__(self) -> str:
        return f"<PeerRequestHandler {len(self._running)} running, {len(self._ready)} answers ready>"

    async def run(self) -> None:
        """Answer until the peer ends the stream, or until this node has left. Raises DecodeError."""
        try:
            async with asyncio.TaskGroup() as group:
                receiving = group.create_task(self._receive_all(group))
                try:
                    await self._is_over.wait()
                finally:
                    self._close()
                receiving.cancel()
        except ExceptionGroup as broken:
            raise broken.exceptions[0] from None

    def announce_leave(self) -> None:
        """Tell the peer that this node leaves. Its checks are still answered."""
        self._owes_leave = True
        self._write_soon()

    def leave(self) -> None:
        """Answer the checks that have arrived, then end the stream."""
        self._is_leaving = True
        self.announce_leave()

    async def _receive_all(self, group: asyncio.TaskGroup) -> None:
        try:
            await self._frames.run(partial(self._receive, group), self._has_room_again)
        finally:
            self._close()

    def _close(self) -> None:
        """Cancel all checks, before the task group stops accepting their tasks."""
        self._is_over.set()
        for ask_id in tuple(self._running):
            self._drop(ask_id)

    def _receive(self, group: asyncio.TaskGroup, raw: bytes) -> None:
        if self._is_over.is_set():
            return
        frame = pb.Frame.FromString(raw)
        self._frames_taken += 1
        for ask_id in frame.cancellations:
            self._drop(ask_id)
        until_s, may_run = perf_counter() + _SLICE_S, True
        for ask in frame.asks:
            self._start(ask, group, may_run=may_run)
            may_run = perf_counter() < until_s
        if frame.farewell:
            self._on_leave()
        if self._acknowledgement_timer is None:
            self._acknowledgement_timer = self._loop.call_later(WORD_WITHIN_S, self._acknowledge)

    def _start(self, ask: pb.Ask, group: asyncio.TaskGroup, *, may_run: bool) -> None:
        if self._is_leaving:
            self._put(ask.id, Unavailable("this node is leaving the cluster"))
        elif len(self._running) + len(self._ready) >= self._settings.most_asks:
            self._put(ask.id, LimitExceeded(f"{self._settings.most_asks} asks are in flight already"))
        else:
            check = IncomingCheck(ask, self._own, group, self._end)
            check.begin(may_run=may_run)
            if check.is_open:
                timer = self._loop.call_later(ask.timeout_ms / 1000, self._drop, ask.id)
                self._running[ask.id] = _Running(check, timer)

    def _drop(self, ask_id: int) -> None:
        """Cancel a check that the peer has given up, or whose time is over."""
        if (running := self._running.pop(ask_id, None)) is not None:  # else it was answered meanwhile
            running.timer.cancel()
            running.check.cancel()
            self._write_soon()

    def _end(self, ask_id: int, outcome: CheckResults | AuthzError, age_s: float | None) -> None:
        if (running := self._running.pop(ask_id, None)) is not None:
            running.timer.cancel()
        self.answered += 1
        self._put(ask_id, outcome, age_s)

    def _put(self, ask_id: int, outcome: CheckResults | AuthzError, age_s: float | None = None) -> None:
        """Add an answer to the next frame."""
        try:
            message = answer_to_proto(ask_id, outcome, age_s)
            size_bytes = message.ByteSize()
            if size_bytes > self._settings.most_message_bytes:
                raise ValueError(f"an answer of {size_bytes} bytes is too large to travel")
        except ValueError as error:
            message = answer_to_proto(ask_id, Unavailable(str(error)))
            size_bytes = message.ByteSize()
        self._ready.append(_Ready(message, size_bytes))
        if len(self._ready) >= self._settings.most_asks:
            self._is_held = True
            self._frames.pause()
        self._write_soon()

    def _write_soon(self) -> None:
        """Write a turn of the event loop later, so that other answers go with it."""
        if not self._is_writing_soon:
            self._is_writing_soon = True
            self._loop.call_soon(self._loop.call_soon, self._write)

    def _write(self) -> None:
        self._is_writing_soon = False
        if self._is_over.is_set():
            return
        while self._has_room and (frame := self._next_frame()) is not None:
            self._has_room = self._frames.put(frame.SerializeToString())
        if self._is_held and len(self._ready) < self._settings.most_asks:
            self._is_held = False
            self._frames.resume()
        if self._is_leaving and self._has_room and not self._running and not self._ready:
            self._is_over.set()

    def _has_room_again(self) -> None:
        self._has_room = True
        self._write()

    def _acknowledge(self) -> None:
        self._acknowledgement_timer = None
        self._owes_acknowledgement = self._frames_taken > self._frames_acknowledged
        self._write_soon()

    def _next_frame(self) -> pb.Frame | None:
        """The next frame; None if there is nothing to send."""
        if not (self._ready or self._owes_acknowledgement or self._owes_leave):
            return None
        frame = pb.Frame(taken=self._frames_taken, farewell=self._owes_leave)
        self._frames_acknowledged = self._frames_taken
        self._owes_acknowledgement = self._owes_leave = False
        if self._acknowledgement_timer is not None:  # else it would acknowledge the next frame early, by itself
            self._acknowledgement_timer.cancel()
            self._acknowledgement_timer = None
        room_bytes = self._settings.most_frame_bytes
        while self._ready and len(frame.answers) < self._settings.most_asks_per_frame:
            room_bytes -= self._ready[0].size_bytes
            if room_bytes < 0 and frame.answers:
                break
            frame.answers.append(self._ready.popleft().message)
        return frame

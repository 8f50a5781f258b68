"""Implements the server's and the client's side of a call on the native transport, and their streams.

This module works without ``ringward._native``: ``transport/native.py`` reads the events, and calls these methods.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from grpc import StatusCode

from ringward.model.waiting import until_done
from ringward.transport.calls import Metadata, StatusError

if TYPE_CHECKING:
    from ringward import _native as native

_READ_AHEAD = 4  # messages read before they are wanted, so that the transport's thread is not woken for each

_CODES: dict[int, StatusCode] = {code.value[0]: code for code in StatusCode}


class ReceiveSide:
    """The incoming messages of a stream, which are either awaited one by one or delivered to a callback.

    Only a few wait here; the transport reads further ones as these are taken.
    """

    def __init__(self, call: native.Call) -> None:
        self._call = call
        self._messages: deque[bytes] = deque()
        self._waiter: asyncio.Future[None] | None = None
        self._receive: Callable[[bytes], None] | None = None
        self._ended: Callable[[], None] | None = None
        self._is_paused = False
        self._is_over = False
        call.ask(_READ_AHEAD)

    def put(self, message: bytes) -> None:
        """Add a message that has arrived."""
        if self._receive is not None and not self._is_paused:
            self._call.ask()
            self._receive(message)
        else:
            self._messages.append(message)
            self._wake()

    def end(self) -> None:
        """Add the end of the stream."""
        self._is_over = True
        if self._ended is not None and not self._messages:
            self._ended()
        self._wake()

    async def next(self) -> bytes | None:
        """Return the next message; None after the last.

        Only one task may wait at a time.
        """
        while not self._messages:
            if self._is_over:
                return None
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        self._call.ask()
        return self._messages.popleft()

    def deliver(self, receive: Callable[[bytes], None], ended: Callable[[], None]) -> None:
        """Call ``receive`` with each message, starting with those that wait here, and then call ``ended``.

        Use it once for a stream, and in place of ``next``.
        """
        self._receive = receive
        self._ended = ended
        self.resume()

    def stop_delivering(self) -> None:
        """Drop the callbacks of ``deliver``."""
        self._receive = self._ended = None

    def pause(self) -> None:
        """Stop delivering messages; a few wait here, and flow control holds back the others."""
        self._is_paused = True

    def resume(self) -> None:
        """Deliver messages again, starting with those that have waited."""
        self._is_paused = False
        # ``receive`` may pause the stream again.
        while self._messages and self._receive is not None and not self._is_paused:
            self._call.ask()
            self._receive(self._messages.popleft())
        if self._is_over and self._ended is not None and not self._messages:
            self._ended()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class SendSide:
    """Sends the messages of a stream as fast as the other end takes them."""

    def __init__(self, call: native.Call) -> None:
        self._call = call
        self._room: asyncio.Future[None] | None = None
        self.notify: Callable[[], None] | None = None
        """Called whenever there is room again."""

    async def send(self, message: bytes) -> None:
        """Send a message, and wait until there is room for more.

        The message is sent even if this is cancelled. Does nothing if the call has ended.
        """
        if not self._call.send(message):
            del message  # the transport has a copy, and the wait may be long
            self._room = asyncio.get_running_loop().create_future()
            await self._room

    def put(self, message: bytes) -> bool:
        """Send a message; False if the next should wait until ``notify`` is called."""
        return self._call.send(message)

    def has_room(self) -> None:
        """Wake the sender, since there is room again."""
        if self.notify is not None:
            self.notify()
        if self._room is not None and not self._room.done():
            self._room.set_result(None)


class NativeStream:
    """Implements ``BidiStream``.

    Args:
        failure: Returns the error with which an outgoing call has ended, if any.
    """

    def __init__(
        self, received: ReceiveSide, sent: SendSide, failure: Callable[[], StatusError | None] = lambda: None
    ) -> None:
        self._received = received
        self._sent = sent
        self._failure = failure
        self.put = sent.put
        self.pause = received.pause
        self.resume = received.resume

    async def run(self, receive: Callable[[bytes], None], has_room: Callable[[], None]) -> None:
        """See ``BidiStream``."""
        over: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def receive_guarded(message: bytes) -> None:
            try:
                receive(message)
            except Exception as error:  # must end this stream, and not the events of other calls
                self._received.pause()
                if not over.done():
                    over.set_exception(error)

        def end() -> None:
            if not over.done():
                over.set_result(None)

        self._sent.notify = has_room
        self._received.deliver(receive_guarded, end)
        try:
            await over
        finally:
            # The callbacks refer to this stream, so keeping them would leave a reference cycle.
            self._received.stop_delivering()
            self._sent.notify = None
        if failure := self._failure():
            try:
                raise failure
            finally:
                del failure  # its traceback refers to this frame


class NativeCall:
    """A call from a client; implements ``ServerCall``.

    Attributes:
        native: The transport's side of the call.
        task: Runs its handler.
        message: The first message, until it is taken.
        received: The incoming stream, if there is one.
        sent: The outgoing stream, if there is one.
    """

    __slots__ = ("message", "native", "received", "sent", "task")

    task: asyncio.Task[None]

    def __init__(self, call: native.Call, message: bytes | None, *, is_stream: bool = False) -> None:
        self.native = call
        self.message = message
        self.received = ReceiveSide(call) if is_stream else None
        self.sent: SendSide | None = None

    @property
    def peer(self) -> str:
        """See ``ServerCall``."""
        return self.native.peer

    def header(self, name: str) -> str | None:
        """See ``ServerCall``."""
        return self.native.header(name)

    def metadata(self) -> Mapping[str, str]:
        """See ``ServerCall``."""
        return dict(self.native.metadata())

    def time_left_s(self) -> float | None:
        """See ``ServerCall``."""
        return self.native.time_left_s()

    def waited_s(self) -> float:
        """See ``ServerCall``."""
        return self.native.waited_s()

    def take_message(self) -> bytes | None:
        """See ``ServerCall``."""
        message = self.message
        self.message = None
        return message

    async def next(self) -> bytes | None:
        """See ``ServerCall``."""
        return await self.received.next() if self.received else None

    def reply(self, message: bytes, metadata: Metadata = ()) -> None:
        """See ``ServerCall``.

        Raises as ``native.Call.reply``.
        """
        if not metadata:
            self.native.reply(message)
            return
        self.native.open(metadata)
        self.native.send(message)
        self.native.finish()

    async def open(self, metadata: Metadata = ()) -> None:
        """See ``ServerCall``."""
        self.native.open(metadata)

    async def send(self, message: bytes) -> None:
        """See ``ServerCall``."""
        sending = self._send_side().send(message)
        del message  # as in ``SendSide.send``
        await sending

    def stream(self) -> NativeStream:
        """See ``ServerCall``."""
        assert self.received, "only a method that streams both ways has a stream"
        return NativeStream(self.received, self._send_side())

    def fail(self, code: StatusCode, text: str, details: bytes = b"", pushback_ms: int | None = None) -> None:
        """See ``ServerCall``."""
        self.native.fail(code.value[0], text, details, pushback_ms)

    def has_room(self) -> None:
        """Wake the sender of a streaming response, since there is room again."""
        self._send_side().has_room()

    def cancel(self) -> None:
        """Cancel the handler, because the client has gone, the deadline has passed, or the node stops."""
        self.task.cancel()

    def _send_side(self) -> SendSide:
        if self.sent is None:
            self.sent = SendSide(self.native)
        return self.sent


class NativeClientCall:
    """A call to a server; implements ``ClientCall``."""

    def __init__(self, call: native.Call) -> None:
        loop = asyncio.get_running_loop()
        self.native = call
        self.received = ReceiveSide(call)
        self.sent = SendSide(call)
        self._opened: asyncio.Future[Mapping[str, str]] = loop.create_future()
        self._status: tuple[int, str] | None = None

    async def opened(self) -> Mapping[str, str]:
        """See ``ClientCall``."""
        await until_done(self._opened)
        if self._opened.cancelled():  # the call ended before its metadata arrived
            raise self.failure() or StatusError(StatusCode.INTERNAL, "the response has no metadata")
        return self._opened.result()

    async def next(self) -> bytes | None:
        """See ``ClientCall``."""
        message = await self.received.next()
        if message is None:
            failure = self.failure()
            if failure:
                raise failure
        return message

    def stream(self) -> NativeStream:
        """See ``ClientCall``."""
        return NativeStream(self.received, self.sent, self.failure)

    def failure(self) -> StatusError | None:
        """Return the error that the call has ended with; None while it runs, or if its status is OK."""
        code, text = self._status or (0, "")
        return StatusError(_CODES.get(code, StatusCode.UNKNOWN), text) if code else None

    def set_opened(self, metadata: Mapping[str, str]) -> None:
        """Record that the response has begun with this metadata."""
        if not self._opened.done():
            self._opened.set_result(metadata)

    def end(self, status: tuple[int, str]) -> None:
        """Record that the call has ended with this code and message, and wake all waiters."""
        self._status = status
        self._opened.cancel()
        self.received.end()
        self.sent.has_room()

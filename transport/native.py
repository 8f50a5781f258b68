"""The transport on our own HTTP/2 thread (``native/``): connects its events with the event loop.

Events lie in a queue whose descriptor becomes readable, and the loop empties it whole. All listeners and clients of a
node share one transport, so that its thread and this loop are woken less often, each time for more.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from contextvars import Context
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

import structlog
from grpc import StatusCode

from ringward import _native as native
from ringward.model.errors import Unavailable
from ringward.transport.calls import BatchHandler, Bounds, Handle, Metadata, Method, MethodKind, StatusError
from ringward.transport.native_calls import NativeCall, NativeClientCall
from ringward.transport.open_files import most_open_files

log = structlog.get_logger(__name__)

_CLOSING_S = 1.0  # for the last responses to leave, once no call is in progress

_TAKES = {
    MethodKind.UNARY: native.ONE,
    MethodKind.SERVER_STREAMING: native.ONE,
    MethodKind.BIDI_STREAMING: native.STREAM,
    MethodKind.BIDI_FROM_FIRST: native.STREAM_FROM_FIRST,
}


class _Served(NamedTuple):
    """What a call of a method needs."""

    handle: Handle
    receives_stream: bool
    sends_stream: bool


class WaitingCalls(Protocol):
    """Calls that are answered together, and wait for that. task: answers them; None if a callback does."""

    @property
    def calls(self) -> native.KnownCalls: ...  # noqa: D102
    @property
    def task(self) -> asyncio.Task[None] | None: ...  # noqa: D102

    def separate(self) -> None:
        """Track each of the calls by itself from now on, and these no longer."""


class NativeTransport:
    """Fulfils ``Transport``. Used from one event loop; its thread runs from the first ``use`` to the last ``leave``."""

    def __init__(self) -> None:
        self._native = native.Transport()
        self._users = 0
        self._is_holding = False
        self._methods: list[_Served] = []
        self._batched: dict[int, BatchHandler] = {}
        self._served: dict[int, NativeCall] = {}
        self._waiting: set[WaitingCalls] = set()
        self._made: dict[int, NativeClientCall] = {}
        self._listeners: dict[int, NativeListener] = {}

    def __repr__(self) -> str:
        return f"<NativeTransport {len(self._listeners)} listeners {len(self._served)} served {len(self._made)} made>"

    def listener(self, methods: Sequence[Method], bounds: Bounds) -> NativeListener:
        """See ``Transport``."""
        first = len(self._methods)
        numbers = range(first, first + len(methods))
        self._methods.extend(map(_served, methods))
        for number, method in zip(numbers, methods, strict=True):
            if method.batched is not None:
                handler = self._batched[number] = method.batched(self)
                if handler.answers is not None:
                    self._native.use_known(number, handler.answers)
        described = [
            (method.name, number, _TAKES[method.kind], method.max_message_bytes)
            for number, method in zip(numbers, methods, strict=True)
        ]
        bounded = replace(bounds, connections=min(bounds.connections, most_open_files() * 3 // 4))
        listener = NativeListener(self, self._native.listener(described, bounded), numbers)
        self._listeners[listener.native.id] = listener
        return listener

    def client(self, bounds: Bounds, server_name: str = "") -> NativeClient:
        """See ``Transport``."""
        return NativeClient(self, bounds, server_name)

    def channel(self, address: str, bounds: Bounds, tls: native.CallerTls | None = None) -> native.Channel:
        """A connection to ``host:port``, for as long as it is kept. Raises ValueError: see ``native.Transport``."""
        return self._native.channel(address, bounds, tls)

    def call(
        self, channel: native.Channel, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> NativeClientCall:
        """Make a call, see ``Client.call``. Raises ValueError for what is no metadata; other failures end the call."""
        made = NativeClientCall(channel.call(method, metadata))
        self._made[made.native.id] = made
        if message is not None:
            made.native.send(message)
            made.native.finish()
        return made

    def use(self) -> None:
        """Run the thread until ``leave``."""
        self._users += 1
        if self._users == 1:
            self._native.start()
            asyncio.get_running_loop().add_reader(self._native.fileno(), self._drain)

    async def leave(self) -> None:
        """Undo one ``use``; the last ends the thread, and with it all calls to servers."""
        self._users -= 1
        if self._users:
            return
        asyncio.get_running_loop().remove_reader(self._native.fileno())
        await asyncio.to_thread(self._native.close)
        self._drain()
        while self._made:
            _, made = self._made.popitem()
            made.end((StatusCode.CANCELLED.value[0], "the transport has ended"))

    def start(self, call: NativeCall, handle: Handle, context: Context | None = None, *, streams: bool = False) -> None:
        """Handle a call in a task of its own, in the context given or a copy of the present one.

        streams: its response is a stream, which ends when ``handle`` returns.
        """
        running = self._handle(call, handle, streams=streams)
        call.task = asyncio.get_running_loop().create_task(running, context=context)
        self._served[call.native.id] = call

    def track(self, calls: Sequence[NativeCall]) -> None:
        """Cancel these calls if their clients leave, until ``untrack`` or ``start``. Each names its task."""
        self._served.update([(call.native.id, call) for call in calls])

    def untrack(self, calls: Sequence[NativeCall]) -> None:
        """Forget calls that have ended."""
        for call in calls:
            self._served.pop(call.native.id, None)

    def known_answers(self, alike: Sequence[str], most: int) -> native.KnownAnswers:
        """A place for answers that may be given again, see there."""
        return native.KnownAnswers(alike, most)

    def track_waiting(self, calls: WaitingCalls) -> None:
        """Have the calls separated if a client of them leaves or the node stops, until ``untrack_waiting``."""
        self._waiting.add(calls)

    def untrack_waiting(self, calls: WaitingCalls) -> None:
        """Forget calls that were answered or separated."""
        self._waiting.discard(calls)

    def reply(self, responses: Sequence[tuple[native.Call, bytes]]) -> None:
        """End many unary calls at once. Raises as ``native.Call.reply``."""
        self._native.reply_all(responses)

    async def finished(self, methods: range) -> None:
        """Return once no call of these methods is in progress, including those that begin meanwhile."""
        while tasks := self._tasks_of(methods):
            await asyncio.wait(tasks)

    def end(self, methods: range) -> None:
        """Cancel all calls of these methods."""
        for waiting in tuple(self._waiting):
            if waiting.calls.method in methods:
                waiting.separate()
        for call_id, call in tuple(self._served.items()):
            if call.native.method in methods:
                self._cancel(call_id)
                call.fail(StatusCode.UNAVAILABLE, "the node is stopping")

    def _tasks_of(self, methods: range) -> set[asyncio.Task[None]]:
        """The tasks that handle calls of these methods. Calls that wait for a callback are separated, to have one."""
        self.release_known()
        for waiting in tuple(self._waiting):
            if waiting.task is None and waiting.calls.method in methods:
                waiting.separate()
        return {
            *(call.task for call in self._served.values() if call.native.method in methods),
            *(waiting.task for waiting in self._waiting if waiting.task and waiting.calls.method in methods),
        }

    def hold_known(self, calls: int) -> None:
        """Let further calls with known answers wait, without waking the event loop, until ``release_known``.

        calls: how many share the round trip that is waited for, which tells the transport of bursts.
        """
        self._is_holding = True
        self._native.hold(calls)

    def release_known(self) -> None:
        """Handle the calls that wait since ``hold_known``, if there was one."""
        if self._is_holding:
            self._is_holding = False
            self._handle_events(self._native.release())

    def _drain(self) -> None:
        self._handle_events(self._native.drain())

    def _handle_events(self, events: Sequence[tuple[int, Any, Any]]) -> None:
        arrived: dict[int, list[tuple[native.Call, bytes]]] = {}
        for kind, subject, value in events:
            try:
                if kind == native.BEGAN:
                    self._begin(subject, value, arrived)
                else:
                    self._dispatch(kind, subject, value)
            except Exception:  # a bug in the handling of one call; the events of others follow
                self._abort(subject)
        for number, calls in arrived.items():
            try:
                self._batched[number].handle(calls)
            except Exception:
                for call, _ in calls:
                    self._abort(call)

    def _begin(self, call: native.Call, message: bytes | None, arrived: dict[int, list[Any]]) -> None:
        """Start handling a call, or add it to those of its method that are handled in a batch."""
        number = call.method
        if number in arrived:
            arrived[number].append((call, message))
        elif number in self._batched:
            arrived[number] = [(call, message)]
        else:
            handle, receives_stream, sends_stream = self._methods[number]
            self.start(NativeCall(call, message, is_stream=receives_stream), handle, streams=sends_stream)

    def _dispatch(self, kind: int, subject: Any, value: Any) -> None:
        """Pass an event on to whom it concerns, who may be gone."""
        if kind == native.KNOWN:
            self._batched[subject.method].handle_known(subject)
        elif kind == native.GONE:
            self._cancel(subject)
        elif kind == native.CLOSED:
            self._listeners.pop(subject).is_closed.set()
        elif made := self._made.get(subject):
            self._dispatch_made(made, kind, value)
        elif served := self._served.get(subject):
            if kind == native.ROOM:
                served.has_room()
            elif served.received and kind == native.MESSAGE:
                served.received.put(value)
            elif served.received and kind == native.REQUEST_ENDED:
                served.received.end()

    def _dispatch_made(self, made: NativeClientCall, kind: int, value: Any) -> None:
        if kind == native.MESSAGE:
            made.received.put(value)
        elif kind == native.ROOM:
            made.sent.has_room()
        elif kind == native.OPENED:
            made.set_opened(dict(value))
        elif kind == native.ENDED:
            del self._made[made.native.id]
            made.end(value)

    def _abort(self, subject: native.Call | native.KnownCalls | int) -> None:
        """End a call, given by itself or its id, or several, after an exception that nothing else has handled."""
        log.exception("a call failed in the transport")
        if isinstance(subject, int):
            if made := self._made.get(subject):
                made.native.give_up()
                return
            if (served := self._served.get(subject)) is None:
                return
            subject = served.native
        elif not isinstance(subject, native.Call):
            for call, _ in subject.take():
                call.fail(StatusCode.INTERNAL.value[0], "internal error", b"")
            return
        subject.fail(StatusCode.INTERNAL.value[0], "internal error", b"")
        self._cancel(subject.id)

    async def _handle(self, call: NativeCall, handle: Handle, *, streams: bool) -> None:
        try:
            await handle(call)
            if streams:
                call.native.finish()
        except BaseException as error:
            # If the client has gone or has a status already, this one is dropped. Else the handler has waited for
            # something that another task has cancelled.
            code = StatusCode.UNAVAILABLE if isinstance(error, asyncio.CancelledError) else StatusCode.INTERNAL
            call.fail(code, "the call was broken off by the node")
            raise
        finally:
            self._served.pop(call.native.id, None)
            del call.task  # a cancelled task keeps its frames, this one too, so the two would keep each other in memory

    def _cancel(self, call_id: int) -> None:
        """Stop handling a call. A task that has not begun yet ends without running ``_handle``."""
        if call_id not in self._served and (waiting := next((w for w in self._waiting if w.calls.has(call_id)), None)):
            waiting.separate()
        if call := self._served.get(call_id):
            call.cancel()
            if call_id in self._served:
                call.task.add_done_callback(lambda _: self._served.pop(call_id, None))


class NativeListener:
    """Fulfils ``Listener``. methods: their numbers. native and is_closed are for the transport."""

    def __init__(self, transport: NativeTransport, listener: native.Listener, methods: range) -> None:
        self.native = listener
        self.is_closed = asyncio.Event()
        self.use_certificates = listener.use_tls
        self._transport = transport
        self._methods = methods
        self._listens = False

    def __repr__(self) -> str:
        return f"<NativeListener {self.connections} connections>"

    @property
    def connections(self) -> int:
        """See ``Listener``."""
        return self.native.connections

    @property
    def refused(self) -> dict[str, int]:
        """See ``Listener``."""
        return self.native.refused

    async def listen(self, address: str) -> int:
        """See ``Listener``."""
        self._transport.use()
        try:
            port = self.native.listen(address)
        except OSError as error:
            await self._transport.leave()
            raise Unavailable(f"cannot listen on {address}: the port is in use or not allowed") from error
        self._listens = True
        return port

    async def close(self, grace_s: float) -> None:
        """See ``Listener``. Does nothing if it does not listen."""
        if not self._listens:
            return
        self._listens = False
        self.native.refuse_new()
        with suppress(TimeoutError):
            async with asyncio.timeout(grace_s):
                await self._transport.finished(self._methods)
        self._transport.end(self._methods)
        await self._transport.finished(self._methods)
        with suppress(TimeoutError):  # of clients that do not read
            async with asyncio.timeout(_CLOSING_S):
                await self.is_closed.wait()
        self.native.close()
        await self.is_closed.wait()
        await self._transport.leave()


class NativeClient:
    """Fulfils ``Client``."""

    def __init__(self, transport: NativeTransport, bounds: Bounds, server_name: str) -> None:
        self._transport = transport
        self._bounds = bounds
        self._server_name = server_name
        self._tls: native.CallerTls | None = None

    def use_certificates(self, cert: bytes, key: bytes, ca: bytes | None) -> None:
        """See ``Client``."""
        if ca is None:
            raise ValueError("there is no CA to check servers' certificates with")
        self._tls = native.CallerTls(ca, cert, key, self._server_name)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """See ``Client``."""
        self._transport.use()
        try:
            yield
        finally:
            await self._transport.leave()

    @asynccontextmanager
    async def call(
        self, address: str, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> AsyncIterator[NativeClientCall]:
        """See ``Client``."""
        try:
            channel = self._transport.channel(address, self._bounds, self._tls)
            made = self._transport.call(channel, method, metadata, message)
        except ValueError as error:
            raise StatusError(StatusCode.INVALID_ARGUMENT, str(error)) from error
        try:
            yield made
        finally:
            made.native.give_up()


def _served(method: Method) -> _Served:
    receives_stream = method.kind in (MethodKind.BIDI_STREAMING, MethodKind.BIDI_FROM_FIRST)
    return _Served(method.handle, receives_stream, method.kind is not MethodKind.UNARY)

"""Implements the transport on our own HTTP/2 thread (``native/``), and dispatches its events on the event loop.

The thread queues events and makes a descriptor readable, and the loop then drains the whole queue. All listeners and
clients of a node share one transport, so that its thread and the loop wake up less often, for more events each time.

In each iteration of the loop, checks are begun for only a few milliseconds. The rest wait in queues that take turns.
So health checks, writes, the frames of peers and the checks of other tenants overtake a flood of checks.

A *known* call repeats a request whose response is remembered (``BatchHandler.answers``). Such calls arrive in groups.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Hashable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from time import perf_counter
from typing import Any, NamedTuple, Protocol

import structlog
from grpc import StatusCode

from ringward import _native as native
from ringward.model import turns
from ringward.model.errors import Unavailable
from ringward.transport.calls import BatchHandler, Handle, Metadata, Method, MethodKind, StatusError, TransportLimits
from ringward.transport.native_calls import NativeCall, NativeClientCall
from ringward.transport.open_files import max_open_files

log = structlog.get_logger(__name__)

_CLOSING_S = 1.0  # for the last responses to leave, once no call is in progress
_DRAIN_POLL_S = 0.005
_MAX_HOLD_S = 0.005  # a hanging head read must not delay calls that accept an older head

_REQUEST_KINDS = {
    MethodKind.UNARY: native.ONE,
    MethodKind.SERVER_STREAMING: native.ONE,
    MethodKind.BIDI_STREAMING: native.STREAM,
    MethodKind.BIDI_FROM_FIRST: native.STREAM_FROM_FIRST,
}

_Begin = Callable[[native.Call, bytes], None]


class _Served(NamedTuple):
    """The handler of a method, and which of its directions are streams."""

    handle: Handle
    receives_stream: bool
    sends_stream: bool
    abandoned: Callable[[NativeCall], None] | None


class TasklessCall(Protocol):
    """A call that a ``BatchHandler`` serves."""

    @property
    def native(self) -> native.Call: ...  # noqa: D102

    def cancel(self) -> None:
        """End the call: its client has left, its deadline has passed, or the node stops."""


class CallGroup(Protocol):
    """Calls that wait to be answered together."""

    @property
    def parts(self) -> Sequence[native.KnownCalls]: ...  # noqa: D102

    def split(self) -> None:
        """Replace the group with a ``TasklessCall`` for each call that still waits."""

    def release(self, calls: native.KnownCalls, position: int) -> None:
        """Do so for one call of one of the parts, and for as few others as possible."""


class NativeTransport:
    """Implements ``Transport``.

    Its thread runs from the first ``use`` to the last ``leave``. Use it from one event loop.

    Attributes:
        taskless: The calls of a ``BatchHandler`` by id. It keeps them here until they end, so that they can be
            cancelled or drained.
        groups: Its groups of calls, kept in the same way.
    """

    def __init__(self) -> None:
        self._native = native.Transport()
        self._users = 0
        self._hold: asyncio.TimerHandle | None = None
        self._replies: list[tuple[native.Call, bytes]] = []
        self._methods: list[_Served] = []
        self._batched: dict[int, BatchHandler] = {}
        self._queued: dict[int, tuple[native.Call, bytes, _Begin]] = {}
        self._queues: OrderedDict[Hashable, deque[int]] = OrderedDict()
        self._served: dict[int, NativeCall] = {}
        self.taskless: dict[int, TasklessCall] = {}
        self.groups: set[CallGroup] = set()
        self._outgoing: dict[int, NativeClientCall] = {}
        self._listeners: dict[int, NativeListener] = {}

    def __repr__(self) -> str:
        return (
            f"<NativeTransport {len(self._listeners)} listeners {len(self._served)} served {len(self._outgoing)} made>"
        )

    def listener(self, methods: Sequence[Method], bounds: TransportLimits) -> NativeListener:
        """See ``Transport``."""
        first = len(self._methods)
        numbers = range(first, first + len(methods))
        self._methods.extend(map(_served, methods))
        for number, method in zip(numbers, methods, strict=True):
            if method.batched is not None:
                handler = self._batched[number] = method.batched(self)
                self._native.use_turnstiles(number, handler.turnstiles)
                if handler.answers is not None:
                    self._native.use_known(number, handler.answers)
        described = [
            (method.name, number, _REQUEST_KINDS[method.kind], method.max_message_bytes)
            for number, method in zip(numbers, methods, strict=True)
        ]
        bounded = replace(bounds, connections=min(bounds.connections, max_open_files() * 3 // 4))
        listener = NativeListener(self, self._native.listener(described, bounded), numbers)
        self._listeners[listener.native.id] = listener
        return listener

    def client(self, bounds: TransportLimits, server_name: str = "") -> NativeClient:
        """See ``Transport``."""
        return NativeClient(self, bounds, server_name)

    def channel(self, address: str, bounds: TransportLimits, tls: native.CallerTls | None = None) -> native.Channel:
        """Return a connection to ``host:port``, which stays open for as long as it is referenced.

        Raises ValueError as ``native.Transport.channel``.
        """
        return self._native.channel(address, bounds, tls)

    def call(
        self, channel: native.Channel, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> NativeClientCall:
        """Make a call, as ``TransportClient.call`` does.

        Raises ValueError for invalid metadata. Other failures end the call.
        """
        outgoing = NativeClientCall(channel.call(method, metadata, message))
        self._outgoing[outgoing.native.id] = outgoing
        return outgoing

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
        while self._outgoing:
            _, outgoing = self._outgoing.popitem()
            outgoing.end((StatusCode.CANCELLED.value[0], "the transport has ended"))

    def start(self, call: native.Call, message: bytes | None) -> None:
        """Run the ``handle`` of the call's method in a task."""
        handle, receives_stream, sends_stream, _ = self._methods[call.method]
        served = self._served[call.id] = NativeCall(call, message, is_stream=receives_stream)
        served.task = asyncio.get_running_loop().create_task(self._handle(served, handle, streams=sends_stream))

    def begin_later(self, call: native.Call, message: bytes, handle: _Begin) -> None:
        """Pass a call to ``handle`` in a later iteration of the event loop, when its queue has its turn."""
        if not self._queues:
            asyncio.get_running_loop().call_soon(self._begin_some)
        self._queued[call.id] = call, message, handle
        self._queues.setdefault(self._batched[call.method].queue_of(call, message), deque()).append(call.id)

    def queued_behind(self, call: native.Call, message: bytes) -> int:
        """Return how many calls wait in the queue of a call that is being begun."""
        if not self._queued:
            return 0
        return len(self._queues.get(self._batched[call.method].queue_of(call, message), ()))

    def known_answers(self, alike: Sequence[str], limit: int) -> native.KnownAnswers:
        """Create a store for responses that may be resent; see ``native.KnownAnswers``."""
        return native.KnownAnswers(alike, limit)

    def turnstiles(self, tight_below_s: float) -> native.Turnstiles:
        """Create an empty table of turnstiles; see ``native.Turnstiles``."""
        return native.Turnstiles(tight_below_s)

    def turnstile(self, code: StatusCode, text: str, *, details: bytes, pushback_ms: int | None) -> native.Turnstile:
        """Create a turnstile that refuses calls with this status."""
        return native.Turnstile(code.value[0], text, details, pushback_ms)

    def reply_soon(self, call: native.Call, response: bytes) -> None:
        """End a unary call with its response, after this iteration of the event loop.

        All replies of an iteration wake the transport's thread only once.
        """
        if not self._replies:
            asyncio.get_running_loop().call_soon(self._send_replies)
        self._replies.append((call, response))

    async def finished(self, methods: range) -> None:
        """Wait until no call of these methods is in progress, including those that begin meanwhile."""
        while self._calls_of(methods):  # noqa: ASYNC110 - an event would add a cost to every call
            await asyncio.sleep(_DRAIN_POLL_S)

    def end(self, methods: range) -> None:
        """Cancel all calls of these methods."""
        for call in self._calls_of(methods):
            self._cancel(call.id)
            call.fail(StatusCode.UNAVAILABLE.value[0], "the node is stopping", b"")

    def hold_known(self, calls: int) -> None:
        """Hold back further known calls without waking the event loop, until ``release_known`` or for 5 ms.

        Args:
            calls: The number of calls that share the awaited round trip, from which the transport detects bursts.
        """
        if self._hold is None:
            self._hold = asyncio.get_running_loop().call_later(_MAX_HOLD_S, self.release_known)
        self._native.hold(calls)

    def release_known(self) -> None:
        """Handle the calls that ``hold_known`` has held back, if any."""
        if self._hold is not None:
            self._hold.cancel()
            self._hold = None
            self._handle_events(self._native.release())

    def _send_replies(self) -> None:
        replies = self._replies
        self._replies = []
        self._native.reply_all(replies)

    def _calls_of(self, methods: range) -> list[native.Call]:
        """Return the calls of these methods that are in progress, after splitting their groups."""
        self.release_known()
        for group in tuple(self.groups):
            if group.parts[0].method in methods:
                group.split()
        calls: list[TasklessCall] = [*self._served.values(), *self.taskless.values()]
        found = [*(call.native for call in calls), *(call for call, _, _ in self._queued.values())]
        return [call for call in found if call.method in methods]

    def _drain(self) -> None:
        self._handle_events(self._native.drain())

    def _handle_events(self, events: Sequence[tuple[int, Any, Any]]) -> None:
        """Handle the events of the transport's thread.

        Each has a kind, a target and a value. The target is a new call, a group of known calls, or the id of a call or
        a listener.
        """
        known: dict[int, list[native.KnownCalls]] = {}
        until_s = perf_counter() + self._beginning_s()
        for kind, target, value in events:
            try:
                if kind == native.KNOWN:
                    known.setdefault(target.method, []).append(target)
                elif kind != native.BEGAN:
                    self._dispatch(kind, target, value)
                elif (batched := self._batched.get(target.method)) is None:
                    self.start(target, value)
                elif self._queued or perf_counter() > until_s:
                    # This iteration's time is used up, or earlier checks are still queued and must not be overtaken.
                    self.begin_later(target, value, batched.handle)
                else:
                    batched.handle(target, value)
            except Exception:  # a bug in handling one call must not lose the events of the others
                self._abort(target)
        if known:
            self._handle_known(known)

    def _handle_known(self, known: dict[int, list[native.KnownCalls]]) -> None:
        for method, arrived in known.items():
            try:
                self._batched[method].handle_known(arrived)
            except Exception:
                for calls in arrived:
                    self._abort(calls)

    def _beginning_s(self) -> float:
        return turns.BEGINNING_S if len(self.taskless) <= turns.MANY_CHECKS else turns.CHECK_SLICE_S

    def _begin_some(self) -> None:
        """Begin queued calls, one of each queue in turn, until this iteration's time is used up."""
        queues = self._queues
        until_s = perf_counter() + self._beginning_s()
        while queues:
            key, ids = next(iter(queues.items()))
            if found := self._queued.pop(ids.popleft(), None):  # else it was cancelled
                call, message, handle = found
                try:
                    handle(call, message)
                except Exception:
                    self._abort(call)
            if ids:
                queues.move_to_end(key)
            else:
                del queues[key]
            if queues and perf_counter() > until_s:
                asyncio.get_running_loop().call_soon(self._begin_some)
                return

    def _dispatch(self, kind: int, target: Any, value: Any) -> None:
        """Pass an event to its call or listener; the call may have ended already."""
        if kind == native.GONE:
            self._cancel(target)
        elif kind == native.ABANDONED:
            self._report_abandoned(target, value)
        elif kind == native.BAD_AUTHORITY:
            advice = "send a host name; in Envoy, set grpc_health_check.authority"
            log.warning("a call was refused for its :authority", reason=value, advice=advice)
        elif kind == native.CLOSED:
            self._listeners.pop(target).is_closed.set()
        elif outgoing := self._outgoing.get(target):
            self._dispatch_outgoing(outgoing, kind, value)
        elif served := self._served.get(target):
            if kind == native.ROOM:
                served.has_room()
            elif served.received and kind == native.MESSAGE:
                served.received.put(value)
            elif served.received and kind == native.REQUEST_ENDED:
                served.received.end()

    def _dispatch_outgoing(self, outgoing: NativeClientCall, kind: int, value: Any) -> None:
        if kind == native.MESSAGE:
            outgoing.received.put(value)
        elif kind == native.ROOM:
            outgoing.sent.has_room()
        elif kind == native.OPENED:
            outgoing.set_opened(dict(value))
        elif kind == native.ENDED:
            del self._outgoing[outgoing.native.id]
            outgoing.end(value)

    def _abort(self, target: native.Call | native.KnownCalls | int) -> None:
        """Log an unhandled exception, and fail the call, the call with this id, or the known calls that it concerns."""
        log.exception("a call failed in the transport")
        if isinstance(target, int):
            if outgoing := self._outgoing.get(target):
                outgoing.native.give_up()
                return
            if (served := self._served.get(target)) is None:
                return
            target = served.native
        elif not isinstance(target, native.Call):
            for call, _ in target.take():
                call.fail(StatusCode.INTERNAL.value[0], "internal error", b"")
            return
        target.fail(StatusCode.INTERNAL.value[0], "internal error", b"")
        self._cancel(target.id)

    async def _handle(self, call: NativeCall, handle: Handle, *, streams: bool) -> None:
        try:
            await handle(call)
            if streams:
                call.native.finish()
        except BaseException as error:
            # The transport drops this status if the client has gone, or has one already. If it does reach the client
            # after a cancellation, the handler has awaited something that another task cancelled.
            code = StatusCode.UNAVAILABLE if isinstance(error, asyncio.CancelledError) else StatusCode.INTERNAL
            call.fail(code, "the call was broken off by the node")
            raise
        finally:
            self._served.pop(call.native.id, None)
            # A cancelled task keeps its frames alive, including this one. The reference would close a cycle.
            del call.task

    def _cancel(self, call_id: int) -> None:
        """Stop handling a call, whether it has a task, is queued, or belongs to a ``BatchHandler``."""
        if served := self._served.get(call_id):
            served.cancel()
            # A task that has not started yet ends without running ``_handle``, which would remove the call.
            served.task.add_done_callback(lambda _: self._served.pop(call_id, None))
            return
        if queued := self._queued.pop(call_id, None):
            call, message, _ = queued
            self._report_abandoned(call, message)
            return
        # The call may be waiting in a group. Releasing it from there puts it into ``taskless``.
        if call_id not in self.taskless:
            self._release_from_group(call_id)
        if taskless := self.taskless.pop(call_id, None):
            taskless.cancel()

    def _release_from_group(self, call_id: int) -> None:
        for group in self.groups:
            for calls in group.parts:
                if (position := calls.position_of(call_id)) is not None:
                    group.release(calls, position)
                    return

    def _report_abandoned(self, call: native.Call, message: bytes | None) -> None:
        if abandoned := self._methods[call.method].abandoned:
            abandoned(NativeCall(call, message))


class NativeListener:
    """Implements ``GrpcListener``.

    The attributes ``native`` and ``is_closed`` are for the transport.

    Args:
        methods: The numbers of its methods in the transport.
    """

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
        """See ``GrpcListener``."""
        return self.native.connections

    @property
    def refused(self) -> dict[str, int]:
        """See ``GrpcListener``."""
        return self.native.refused

    async def listen(self, address: str) -> int:
        """See ``GrpcListener``."""
        self._transport.use()
        try:
            port = self.native.listen(address)
        except OSError as error:
            await self._transport.leave()
            raise Unavailable(f"cannot listen on {address}: the port is in use or not allowed") from error
        self._listens = True
        return port

    async def close(self, grace_s: float) -> None:
        """See ``GrpcListener``.

        Does nothing if it is not listening.
        """
        if not self._listens:
            return
        self._listens = False
        self.native.refuse_new()
        with suppress(TimeoutError):
            async with asyncio.timeout(grace_s):
                await self._transport.finished(self._methods)
        self._transport.end(self._methods)
        await self._transport.finished(self._methods)
        # Let the last responses leave, but don't wait for clients that do not read.
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLOSING_S):
                await self.is_closed.wait()
        self.native.close()
        await self.is_closed.wait()
        await self._transport.leave()


class NativeClient:
    """Implements ``TransportClient``."""

    def __init__(self, transport: NativeTransport, bounds: TransportLimits, server_name: str) -> None:
        self._transport = transport
        self._bounds = bounds
        self._server_name = server_name
        self._tls: native.CallerTls | None = None

    def use_certificates(self, cert: bytes, key: bytes, ca: bytes | None) -> None:
        """See ``TransportClient``."""
        if ca is None:
            raise ValueError("there is no CA to check servers' certificates with")
        self._tls = native.CallerTls(ca, cert, key, self._server_name)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """See ``TransportClient``."""
        self._transport.use()
        try:
            yield
        finally:
            await self._transport.leave()

    @asynccontextmanager
    async def call(
        self, address: str, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> AsyncIterator[NativeClientCall]:
        """See ``TransportClient``."""
        try:
            channel = self._transport.channel(address, self._bounds, self._tls)
            outgoing = self._transport.call(channel, method, metadata, message)
        except ValueError as error:
            raise StatusError(StatusCode.INVALID_ARGUMENT, str(error)) from error
        try:
            yield outgoing
        finally:
            outgoing.native.give_up()


def _served(method: Method) -> _Served:
    receives_stream = method.kind in (MethodKind.BIDI_STREAMING, MethodKind.BIDI_FROM_FIRST)
    return _Served(method.handle, receives_stream, method.kind is not MethodKind.UNARY, method.abandoned)

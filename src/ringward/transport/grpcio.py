"""Implements the transport on grpc.aio, for installations where the native one was not built."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from contextvars import Context
from functools import partial
from time import perf_counter
from typing import Any

import grpc

from ringward.model.errors import LimitExceeded, Unavailable, drop_tracebacks
from ringward.transport.calls import BidiStream, Metadata, Method, MethodKind, StatusError, TransportLimits
from ringward.transport.grpcio_bursts import BurstGate


class GrpcioTransport:
    """Implements ``Transport``."""

    def listener(self, methods: Sequence[Method], bounds: TransportLimits) -> GrpcioListener:
        """See ``Transport``."""
        return GrpcioListener(methods, bounds)

    def client(self, bounds: TransportLimits, server_name: str = "") -> GrpcioClient:
        """See ``Transport``."""
        return GrpcioClient(bounds, server_name)


# --- serving ---


class GrpcioListener:
    """Implements ``GrpcListener``, but without a limit of connections, which the library lacks."""

    connections = None
    refused: Mapping[str, int] = {}

    def __init__(self, methods: Sequence[Method], bounds: TransportLimits) -> None:
        self._server = grpc.aio.server(options=_server_options(bounds))
        self._server.add_generic_rpc_handlers([_MethodTable(methods)])
        self._certificates: grpc.ServerCertificateConfiguration | None = None
        self._asks_clients = False

    def __repr__(self) -> str:
        return f"<GrpcioListener {'encrypted' if self._certificates else 'plain'}>"

    def use_certificates(self, cert: bytes, key: bytes, client_ca: bytes | None) -> None:
        """See ``GrpcListener``."""
        self._certificates = grpc.ssl_server_certificate_configuration([(key, cert)], client_ca)
        self._asks_clients = client_ca is not None

    async def listen(self, address: str) -> int:
        """See ``GrpcListener``."""
        try:
            port = self._bind(address)
        except RuntimeError as error:
            raise Unavailable(f"cannot listen on {address}: the port is in use or not allowed") from error
        await self._server.start()
        return port

    async def close(self, grace_s: float) -> None:
        """See ``GrpcListener``."""
        await self._server.stop(grace_s)

    def _bind(self, address: str) -> int:
        if (served := self._certificates) is None:
            return self._server.add_insecure_port(address)

        # gRPC's threads call this for the certificates. None means that they are unchanged.
        def newer() -> grpc.ServerCertificateConfiguration | None:
            nonlocal served
            if self._certificates is served:
                return None
            served = self._certificates
            return served

        credentials = grpc.dynamic_ssl_server_credentials(served, newer, self._asks_clients)  # type: ignore[arg-type]  # knows no None
        return self._server.add_secure_port(address, credentials)


class _MethodTable(grpc.GenericRpcHandler):
    """Finds the handler of each call that the library accepts."""

    def __init__(self, methods: Sequence[Method]) -> None:
        self._methods = {method.name: method for method in methods}
        self._gate = BurstGate()

    # The stubs know only the blocking forms of handlers, hence Any.
    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        """Return the handler of a call whose request is not read yet, or None for an unknown method."""
        method = self._methods.get(handler_call_details.method)
        if method is None:
            return None
        match method.kind:
            case MethodKind.UNARY if method.batched is not None:
                return grpc.unary_unary_rpc_method_handler(partial(self._handle_in_burst, method, self._gate.accept()))
            case MethodKind.UNARY:
                return grpc.unary_unary_rpc_method_handler(partial(_handle, method))
            case MethodKind.SERVER_STREAMING:
                return grpc.unary_stream_rpc_method_handler(partial(_handle, method))
            case _:
                return grpc.stream_stream_rpc_method_handler(partial(_handle, method))

    async def _handle_in_burst(
        self, method: Method, number: int, message: bytes, context: grpc.aio.ServicerContext[bytes, bytes]
    ) -> bytes | None:
        arrived_s = perf_counter()
        try:
            await self._gate.wait(number)
            return await _handle(method, message, context, arrived_s)
        except grpc.aio.AbortError as error:
            drop_tracebacks(error)  # again, since this frame holds the context too
            raise
        finally:
            self._gate.end(number)


async def _handle(
    method: Method, received: Any, context: grpc.aio.ServicerContext[bytes, bytes], arrived_s: float | None = None
) -> bytes | None:
    message = received
    requests = None
    if method.kind in (MethodKind.BIDI_STREAMING, MethodKind.BIDI_FROM_FIRST):
        message = None
        requests = received
        if method.kind is MethodKind.BIDI_FROM_FIRST:
            message = await anext(requests, None)
    call = GrpcioCall(message, requests, context, method.max_message_bytes, arrived_s)
    try:
        if size_error := call.size_error(message):
            call.fail(grpc.StatusCode.RESOURCE_EXHAUSTED, size_error)
        else:
            await method.handle(call)
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        # The call itself was not cancelled, but something that the handler awaited. The library would send no
        # status for that.
        call.fail(grpc.StatusCode.UNAVAILABLE, "the call was broken off by the node")
    try:
        return await call.finish()
    except grpc.aio.AbortError as error:
        drop_tracebacks(error)  # the library stores it in the context, which these frames hold
        raise


class GrpcioCall:
    """Implements ``ServerCall``.

    Args:
        requests: The messages of a streaming request, without the first if ``message`` has it.
        arrived_s: When the library had read the request, by ``perf_counter``, if the call may have waited since.
    """

    def __init__(
        self,
        message: bytes | None,
        requests: AsyncIterator[bytes] | None,
        context: grpc.aio.ServicerContext[bytes, bytes],
        max_message_bytes: int | None,
        arrived_s: float | None = None,
    ) -> None:
        self._arrived_s = arrived_s
        self._message = message
        self._requests = requests
        self._context = context
        self._metadata = context.invocation_metadata() or ()  # the library converts it anew each time
        self._max_message_bytes = max_message_bytes
        self._opening: asyncio.Future[None] | None = None
        self._reply: tuple[bytes, Metadata] | None = None
        self._failure: tuple[grpc.StatusCode, str, tuple[tuple[str, str | bytes], ...]] | None = None

    @property
    def peer(self) -> str:
        """See ``ServerCall``."""
        return self._context.peer()

    def header(self, name: str) -> str | None:
        """See ``ServerCall``."""
        for key, value in self._metadata:
            if key == name:
                return value if isinstance(value, str) else None
        return None

    def metadata(self) -> Mapping[str, str]:
        """See ``ServerCall``."""
        return _texts(self._metadata)

    def time_left_s(self) -> float | None:
        """See ``ServerCall``."""
        return self._context.time_remaining()

    def waited_s(self) -> float:
        """See ``ServerCall``."""
        return 0.0 if self._arrived_s is None else perf_counter() - self._arrived_s

    def take_message(self) -> bytes | None:
        """See ``ServerCall``."""
        message = self._message
        self._message = None
        return message

    async def next(self) -> bytes | None:
        """See ``ServerCall``."""
        message = await anext(self._requests, None) if self._requests else None
        if size_error := self.size_error(message):
            raise LimitExceeded(size_error)
        return message

    def reply(self, message: bytes, metadata: Metadata = ()) -> None:
        """See ``ServerCall``."""
        self._reply = message, metadata

    async def open(self, metadata: Metadata = ()) -> None:
        """See ``ServerCall``."""
        # In a shielded task: if the library were cancelled here, it would forget the headers and never send a status.
        # The call's context refers to this object, so a task with a copy of it would form a reference cycle.
        self._opening = asyncio.create_task(self._context.send_initial_metadata(tuple(metadata)), context=Context())
        # Retrieve any exception, so that asyncio does not log it: the client may have left.
        self._opening.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.shield(self._opening)

    async def send(self, message: bytes) -> None:
        """See ``ServerCall``.

        It returns once the message has passed HTTP/2's flow control, or nearly so.
        """
        if self._opening is None:
            await self.open()
        await self._context.write(message)

    def stream(self) -> BidiStream:
        """See ``ServerCall``."""
        return AwaitedStream(self.next, self._write)

    async def _write(self, message: bytes) -> None:
        with suppress(grpc.aio.InternalError):  # the client has left, and the reader learns that
            await self.send(message)

    def fail(self, code: grpc.StatusCode, text: str, details: bytes = b"", pushback_ms: int | None = None) -> None:
        """See ``ServerCall``."""
        trailers: list[tuple[str, str | bytes]] = [("grpc-status-details-bin", details)] if details else []
        if pushback_ms is not None:
            trailers.append(("grpc-retry-pushback-ms", str(pushback_ms)))
        self._failure = code, text, tuple(trailers)

    def size_error(self, message: bytes | None) -> str:
        """Return why a message is too large for the method; empty if it is not.

        The library itself has only one limit for all methods.
        """
        if message is None or self._max_message_bytes is None or len(message) <= self._max_message_bytes:
            return ""
        return f"Received message larger than max ({len(message)} vs. {self._max_message_bytes})"

    async def finish(self) -> bytes | None:
        """Send the status if the call has failed, else return the response of a unary call."""
        if self._opening is not None and not self._opening.done():
            await asyncio.wait([self._opening])
        if self._failure is not None:
            await self._context.abort(*self._failure)
        if self._reply is None:
            return None
        message, metadata = self._reply
        if metadata:
            await self._context.send_initial_metadata(tuple(metadata))
        return message


# --- calling ---


class GrpcioClient:
    """Implements ``TransportClient``."""

    def __init__(self, bounds: TransportLimits, server_name: str) -> None:
        self._options = _client_options(bounds, server_name)
        self._credentials: grpc.ChannelCredentials | None = None

    def use_certificates(self, cert: bytes, key: bytes, ca: bytes | None) -> None:
        """See ``TransportClient``."""
        self._credentials = grpc.ssl_channel_credentials(ca, key, cert)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """See ``TransportClient``."""
        yield

    @asynccontextmanager
    async def call(
        self, address: str, method: str, metadata: Metadata = (), message: bytes | None = None
    ) -> AsyncIterator[GrpcioClientCall]:
        """See ``TransportClient``."""
        async with self._channel(address) as channel:
            kind: Any = channel.stream_stream if message is None else channel.unary_stream
            messages = () if message is None else (message,)
            call = kind(method)(*messages, metadata=tuple(metadata))
            try:
                yield GrpcioClientCall(call)
            finally:
                call.cancel()

    def _channel(self, address: str) -> grpc.aio.Channel:
        if self._credentials is None:
            return grpc.aio.insecure_channel(address, self._options)
        return grpc.aio.secure_channel(address, self._credentials, self._options)


class GrpcioClientCall:
    """Implements ``ClientCall``."""

    def __init__(self, call: Any) -> None:
        self._call = call

    async def opened(self) -> Mapping[str, str]:
        """See ``ClientCall``."""
        try:
            received = _texts(await self._call.initial_metadata())
        except grpc.aio.AioRpcError as error:
            raise _status_error(error) from error
        if not received:
            # A call that failed before it was opened has no metadata either.
            code = await self._call.code()
            if code is not grpc.StatusCode.OK:
                raise StatusError(code, await self._call.details() or "")
        return received

    async def next(self) -> bytes | None:
        """See ``ClientCall``."""
        try:
            message = await self._call.read()
        except grpc.aio.AioRpcError as error:
            raise _status_error(error) from error
        return message if isinstance(message, bytes) else None

    def stream(self) -> BidiStream:
        """See ``ClientCall``."""
        return AwaitedStream(self.next, self._write)

    async def _write(self, message: bytes) -> None:
        try:
            await self._call.write(message)
        except asyncio.InvalidStateError:
            pass  # the call has ended, and its reader learns why
        except grpc.aio.AioRpcError as error:
            raise _status_error(error) from error


class AwaitedStream:
    """Implements ``BidiStream`` on awaited reads and writes.

    Args:
        read: Returns the next message, or None at the end of the stream.
    """

    def __init__(self, read: Callable[[], Awaitable[bytes | None]], write: Callable[[bytes], Awaitable[None]]) -> None:
        self._read = read
        self._write = write
        self._unsent: deque[bytes] = deque()
        self._has_unsent = asyncio.Event()
        self._is_running = asyncio.Event()
        self._is_running.set()

    def put(self, message: bytes) -> bool:
        """See ``BidiStream``: there is room once the message is written."""
        self._unsent.append(message)
        self._has_unsent.set()
        return False

    def pause(self) -> None:
        """See ``BidiStream``."""
        self._is_running.clear()

    def resume(self) -> None:
        """See ``BidiStream``."""
        self._is_running.set()

    async def run(self, receive: Callable[[bytes], None], has_room: Callable[[], None]) -> None:
        """See ``BidiStream``."""
        try:
            async with asyncio.TaskGroup() as group:
                writing = group.create_task(self._write_all(has_room))
                while (message := await self._read()) is not None:
                    await self._is_running.wait()
                    receive(message)
                writing.cancel()
        except ExceptionGroup as broken:
            raise broken.exceptions[0] from None  # if there are two, both say that the stream broke

    async def _write_all(self, has_room: Callable[[], None]) -> None:
        while True:
            await self._has_unsent.wait()
            while self._unsent:
                await self._write(self._unsent.popleft())
            self._has_unsent.clear()
            has_room()


def _status_error(error: grpc.aio.AioRpcError) -> StatusError:
    return StatusError(error.code(), error.details() or "")


def _texts(metadata: Iterable[tuple[str, str | bytes]] | None) -> dict[str, str]:
    return {name: value for name, value in metadata or () if isinstance(value, str)}


# --- options ---

_UNLIMITED_MS = 2**31 - 1  # Source: gRPC, grpc/impl/channel_arg_names.h

_MIN_PING_PAUSE_S = 5.0
"""Clients that ping more often are disconnected.

The library's default would disconnect peers, which ping every ten seconds.
"""

_MAX_PENDING_CALLS = 6_000
"""The limit of calls that Python has not taken yet.

By default, gRPC cancels some at random above 1 000, which is fewer than one connection may send.
"""


def _server_options(bounds: TransportLimits) -> list[tuple[str, int]]:
    return [
        ("grpc.max_concurrent_streams", bounds.calls_per_connection),
        ("grpc.server.max_pending_requests", _MAX_PENDING_CALLS),
        ("grpc.server.max_pending_requests_hard_limit", _MAX_PENDING_CALLS),
        ("grpc.max_metadata_size", bounds.metadata_bytes),
        ("grpc.absolute_max_metadata_size", bounds.metadata_bytes),
        ("grpc.keepalive_time_ms", round(bounds.ping_s * 1000)),
        ("grpc.keepalive_timeout_ms", round(bounds.pong_s * 1000)),
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.max_connection_age_ms", _milliseconds(bounds.age_s)),  # give or take a tenth, at random
        ("grpc.max_connection_age_grace_ms", _milliseconds(bounds.age_grace_s)),
        ("grpc.http2.min_ping_interval_without_data_ms", round(_MIN_PING_PAUSE_S * 1000)),
        ("grpc.max_receive_message_length", bounds.message_bytes),
        ("grpc.max_send_message_length", -1),
        ("grpc.so_reuseport", 0),  # two nodes on one port would each get half of the clients
    ]


def _client_options(bounds: TransportLimits, server_name: str) -> list[tuple[str, int | str]]:
    named = [("grpc.ssl_target_name_override", server_name)] if server_name else []
    return [
        *named,
        ("grpc.use_local_subchannel_pool", 1),  # an attempt must not wait out the back-off of the one before
        ("grpc.enable_retries", 0),
        ("grpc.enable_http_proxy", 0),
        ("grpc.keepalive_time_ms", round(bounds.ping_s * 1000)),
        ("grpc.keepalive_timeout_ms", round(bounds.pong_s * 1000)),
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.max_receive_message_length", bounds.message_bytes),
        ("grpc.max_send_message_length", -1),
    ]


def _milliseconds(seconds: float) -> int:
    return round(min(seconds * 1000, _UNLIMITED_MS))

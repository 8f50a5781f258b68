"""Sends encoded requests over gRPC and HTTP.

gRPC uses the native transport's client where it was built, for a host and port without TLS. It takes a tenth of the
CPU time of ``grpc.aio``, which at a thousand requests a second delays them by about a millisecond. HTTP has a minimal
client for the same reason: a client that is slower than the server cannot keep the intended number of requests open.
"""

from __future__ import annotations

import asyncio
import errno
import re
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from http import HTTPStatus
from importlib.util import find_spec
from itertools import cycle
from tempfile import NamedTemporaryFile
from typing import TYPE_CHECKING, cast

import grpc.aio
import httptools

from ringward.bench.operations import NO_SOCKET, BenchConnection, Reply, Request, RequestFailed
from ringward.model.client_tls import client_context
from ringward.tools.client.connection import NodeAccess, channel_options
from ringward.transport.calls import StatusError, TransportLimits

if TYPE_CHECKING:
    from ringward import _native as native
    from ringward.transport.native import NativeTransport


_HOST_AND_PORT = re.compile(r"(?!unix:)(\[[0-9a-fA-F:.]+]|[\w.-]+):\d+", re.ASCII)
_OUT_OF_SOCKETS = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL)
_LIMITS = TransportLimits(
    message_bytes=2**30, metadata_bytes=2**20, connections=0, calls_per_connection=0, ping_s=60.0, pong_s=20.0
)


@asynccontextmanager
async def connect_grpc(
    addresses: Sequence[str], connections: int, headers: Mapping[str, str], access: NodeAccess | None = None
) -> AsyncIterator[BenchConnection]:
    """Open this many connections to each address, and use them in rotation.

    Args:
        addresses: In any of gRPC's forms, such as ``dns:///host:3478`` or ``unix:path``.
        access: The TLS settings; None for plain text.
    """
    targets = [address for _ in range(connections) for address in addresses]
    hosts = [target.removeprefix("dns:///") for target in targets]
    is_plain = all(map(_HOST_AND_PORT.fullmatch, hosts)) and not (access and access.is_encrypted)
    if is_plain and find_spec("ringward._native") is not None:
        async with connect_native(hosts, headers) as connection:
            yield connection
        return
    async with AsyncExitStack() as stack:
        channels = [_channel(target, access or NodeAccess()) for target in targets]
        for channel in channels:
            await stack.enter_async_context(channel)
        yield _GrpcConnection(channels, headers)


@asynccontextmanager
async def connect_native(
    hosts: Sequence[str], headers: Mapping[str, str], tls: native.CallerTls | None = None
) -> AsyncIterator[BenchConnection]:
    """Open a connection of the native transport to each host and port, and use them in rotation."""
    from ringward.transport.native import NativeTransport  # noqa: PLC0415 - it may not be built

    transport = NativeTransport()
    transport.use()
    try:
        yield _NativeConnection(transport, [transport.channel(host, _LIMITS, tls) for host in hosts], headers)
    finally:
        await transport.leave()


@asynccontextmanager
async def connect_http(
    addresses: Sequence[str], headers: Mapping[str, str], access: NodeAccess | None = None
) -> AsyncIterator[BenchConnection]:
    """Send to the addresses in turn, over as many connections as there are concurrent requests."""
    connection = _RestConnection(addresses, headers, access or NodeAccess())
    try:
        yield connection
    finally:
        connection.close()


def _channel(target: str, access: NodeAccess) -> grpc.aio.Channel:
    # Without a pool of its own, channels to the same address would share one connection.
    options = [("grpc.use_local_subchannel_pool", 1), *channel_options(replace(access, address=target))]
    if target.startswith(("ipv4:", "ipv6:")):  # gRPC would call only the first node of a list
        options.append(("grpc.lb_policy_name", "round_robin"))
    if not access.is_encrypted:
        return grpc.aio.insecure_channel(target, options)
    return grpc.aio.secure_channel(
        target, grpc.ssl_channel_credentials(access.ca, access.key, access.certificate), options
    )


def _tls_context(access: NodeAccess) -> ssl.SSLContext:
    context = client_context(cadata=access.ca.decode("ascii", "ignore") if access.ca else None)
    if access.certificate and access.key:
        # Python loads a key only from a file. Other users cannot read this one.
        with NamedTemporaryFile() as file:
            file.write(access.certificate + b"\n" + access.key)
            file.flush()
            context.load_cert_chain(file.name, password="")
    return context


class _GrpcChannels[C]:
    def __init__(self, channels: Sequence[C]) -> None:
        self._all = channels
        self._in_turn = cycle(channels)

    def pick(self, request: Request) -> C:
        return next(self._in_turn) if request.caller is None else self._all[request.caller % len(self._all)]


class _NativeConnection:
    def __init__(
        self, transport: NativeTransport, channels: Sequence[native.Channel], headers: Mapping[str, str]
    ) -> None:
        self._transport = transport
        self._channels = _GrpcChannels(channels)
        self._metadata = tuple(headers.items())

    async def call(self, request: Request) -> Reply:
        metadata = self._metadata + request.headers
        if request.timeout_s is not None:
            metadata += (("grpc-timeout", f"{round(request.timeout_s * 1e3)}m"),)
        call = self._transport.call(self._channels.pick(request), request.method, metadata, request.body)
        messages = []
        try:
            while (message := await call.next()) is not None:
                messages.append(message)
        except StatusError as error:
            raise RequestFailed(error.code.name, error.text) from error
        finally:
            call.native.give_up()
        return tuple(messages)


class _GrpcConnection:
    def __init__(self, channels: Sequence[grpc.aio.Channel], headers: Mapping[str, str]) -> None:
        self._channels = _GrpcChannels(channels)
        self._metadata = tuple(headers.items())

    async def call(self, request: Request) -> Reply:
        # A method with a single response looks like a stream of one message.
        channel = self._channels.pick(request)
        method: grpc.aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream(request.method)
        metadata = self._metadata + request.headers
        try:
            return [each async for each in method(request.body, metadata=metadata, timeout=request.timeout_s)]
        except grpc.aio.AioRpcError as error:
            raise RequestFailed(error.code().name, error.details() or "") from error


class _RestConnection:
    def __init__(self, addresses: Sequence[str], headers: Mapping[str, str], access: NodeAccess) -> None:
        self._addresses = cycle(addresses)
        self._tls = _tls_context(access) if access.is_encrypted else None
        self._server_name = access.server_name or None
        self._headers = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self._idle: dict[str, list[_HttpSocket]] = {address: [] for address in addresses}

    async def call(self, request: Request) -> Reply:
        address = next(self._addresses)
        head = f"POST {request.method} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {len(request.body)}\r\n"
        try:
            socket = await self._socket(address)
            status, body = await socket.exchange(f"{head}{self._headers}\r\n".encode() + request.body)
        except OSError as error:
            raise RequestFailed(NO_SOCKET if error.errno in _OUT_OF_SOCKETS else "UNAVAILABLE", str(error)) from error
        self._idle[address].append(socket)
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            raise RequestFailed(f"HTTP_{status}", body.decode(errors="replace"))
        return (body,)

    def close(self) -> None:
        for sockets in self._idle.values():
            for socket in sockets:
                # Closing TLS in order would outlast the event loop.
                socket.transport.abort()

    async def _socket(self, address: str) -> _HttpSocket:
        # The server may have closed an idle connection.
        while self._idle[address]:
            socket = self._idle[address].pop()
            if not socket.transport.is_closing():
                return socket
        host, _, port = address.rpartition(":")
        _, socket = await asyncio.get_running_loop().create_connection(
            _HttpSocket, host.strip("[]"), int(port), ssl=self._tls, server_hostname=self._server_name
        )
        return socket


class _HttpSocket(asyncio.Protocol):
    """One HTTP/1.1 connection, with one request at a time."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._chunks: list[bytes] = []
        self._response: asyncio.Future[tuple[int, bytes]] | None = None

    async def exchange(self, request: bytes) -> tuple[int, bytes]:
        if self.transport.is_closing():
            raise ConnectionError("the server closed the connection")
        self._chunks.clear()
        self._response = asyncio.get_running_loop().create_future()
        self.transport.write(request)
        try:
            return await self._response
        except asyncio.CancelledError:
            # The response may still arrive, so the connection cannot be used for another request.
            self.transport.abort()
            raise

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def connection_lost(self, error: Exception | None) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_exception(ConnectionError(error or "the connection ended without an HTTP response"))

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError:
            self.transport.abort()

    def on_body(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_message_complete(self) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_result((self._parser.get_status_code(), b"".join(self._chunks)))
        if not self._parser.should_keep_alive():
            self.transport.close()

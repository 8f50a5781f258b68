"""Relays TCP connections to another address byte for byte; observers read copies once the bytes are on their way."""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
import ssl
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any, Protocol, cast

from ringward.tools.shadow.http1_observer import Http1Observer
from ringward.tools.shadow.http2_observer import PREFACE, Http2Observer
from ringward.tools.shadow.observed import ComparisonQueue
from ringward.transport.http.listener import BACKLOG, HttpListener, OpenConnections
from ringward.transport.open_files import max_open_files

_log = logging.getLogger(__name__)

_CAN_SHARE = hasattr(socket, "SO_REUSEPORT")
_TLS_HANDSHAKE = 0x16
_SNIFF_BYTES = 4  # the client's first bytes, which identify the protocol; every request is at least this long

_GRACE_S = 10.0  # for calls in progress at shutdown
_HANDSHAKE_GRACE_S = 1.0  # for TLS handshakes in progress at shutdown
_CONNECT_TIMEOUT_S = 2.0  # for each address of the target but the last
_POLL_S = 0.05
_PORTS_KEPT = 250
_MAX_LOOPED = 5  # clients with one of the relay's own ports, before it concludes that it is its own target
_IN_FLIGHT_S = 0.5  # allows for calls that a client started before it received GOAWAY


@dataclass(frozen=True, slots=True)
class RelayRoute:
    """The address that a relay listens on, and the target that it connects to.

    Attributes:
        listen_tls: The TLS context for clients. None if bytes pass unchanged, encrypted or not.
        target_tls: The same for the target.
        target_name: The name in the target's certificate, if it is not the host.
        shares_port: Whether another relay on this machine may listen on the same port.
    """

    host: str
    port: int
    target_host: str
    target_port: int
    listen_tls: ssl.SSLContext | None = None
    target_tls: ssl.SSLContext | None = None
    target_name: str | None = None
    shares_port: bool = False

    @property
    def target(self) -> str:
        """The address that connections are relayed to."""
        return f"{self.target_host}:{self.target_port}"

    @property
    def server_hostname(self) -> str | None:
        """The name that the target's certificate must have; None without TLS."""
        return (self.target_name or self.target_host) if self.target_tls else None

    async def connect(self) -> socket.socket:
        """Return a socket to the first address of the target that answers, or raise OSError.

        The event loop would wait for a silent address until TCP gives up, which takes minutes.
        """
        loop = asyncio.get_running_loop()
        *others, last = await loop.getaddrinfo(self.target_host, self.target_port, type=socket.SOCK_STREAM)
        for family, *_, address in others:
            with suppress(OSError):
                async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                    return await _connected_socket(family, address)
        return await _connected_socket(last[0], last[-1])


class _ConnectionObserver(Protocol):
    """Reads both directions of a connection.

    If it raises, the connection continues unobserved.
    """

    @property
    def is_idle(self) -> bool:
        """True if no call is in progress."""
        ...

    def client_sent(self, data: bytes) -> None: ...

    def server_sent(self, data: bytes) -> None: ...

    def goaway(self) -> bytes | None:
        """Return the bytes, possibly none, that stop the client from starting calls; None if they must wait."""
        ...


class Relay:
    """Accepts connections on one port, and opens one to the target for each."""

    def __init__(self, route: RelayRoute, queue: ComparisonQueue) -> None:
        self._route = route
        self._queue = queue
        self._connections: set[_RelayedConnection] = set()
        self._is_reachable = True
        self._has_warned_of_tls = False
        self._own_ports: deque[int] = deque(maxlen=_PORTS_KEPT)  # local ports of recent connections to the target
        self._looped = 0

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[int]:
        """Relay while the context lasts, and yield the port.

        At the end, calls in progress get 10 s to finish.

        Raises:
            OSError: The port cannot be bound.
        """
        route = self._route
        if not route.shares_port:
            await _ensure_free(route.host or None, route.port)
        async with asyncio.TaskGroup() as group:
            accepted = OpenConnections()

            def begin(connection: _RelayedConnection) -> None:
                accepted.remove(connection.client)  # from here on, the relay decides when it closes
                self._connections.add(connection)
                connection.closed.add_done_callback(lambda _: self._connections.discard(connection))
                connection.opening = group.create_task(self._open(connection))
                connection.opening.add_done_callback(connection.on_side_closed)

            # The event loop's own server would reset or leak the clients that connect just before it closes.
            sockets = await _listening_sockets(route.host or None, route.port)
            listeners = [
                HttpListener(
                    each,
                    lambda: _RelayedConnection(self._observer_for, begin, self._queue).client,
                    connections=accepted,
                    max_connections=max_open_files(),
                    ssl_context=route.listen_tls,
                )
                for each in sockets
            ]
            try:
                yield sockets[0].getsockname()[1]
            finally:
                await asyncio.gather(*(listener.close(_HANDSHAKE_GRACE_S) for listener in listeners))
                await self._drain()

    async def _open(self, connection: _RelayedConnection) -> None:
        route = self._route
        if self._looped >= _MAX_LOOPED:
            # The relay seems to be its own target, so this client may be one of its outgoing connections. Wait until
            # the task that opened that connection has added its port to ``_own_ports``.
            await asyncio.sleep(_POLL_S)
            if self._leads_back(connection.client.port):
                connection.client.close()
                return
        try:
            transport, _ = await asyncio.get_running_loop().create_connection(
                lambda: connection.server,
                sock=await route.connect(),
                ssl=route.target_tls,
                server_hostname=route.server_hostname,
            )
        except OSError as error:  # includes TLS errors
            connection.client.close()
            if self._is_reachable:
                _log.error(f"{route.target} cannot be reached: {error}")
            self._is_reachable = False
        else:
            self._is_reachable = True
            self._own_ports.append(transport.get_extra_info("sockname")[1])
            if self._leads_back(connection.client.port):
                connection.client.close()

    def _leads_back(self, client_port: int) -> bool:
        """Return whether the relay keeps connecting to itself, which would open connections without end.

        Addresses may be translated on the way, so only the port is compared. Another client may happen to have the same
        port, so one match is not enough.
        """
        if client_port not in self._own_ports:
            self._looped = max(self._looped - 1, 0)
            return False
        self._looped += 1
        if self._looped == _MAX_LOOPED:
            _log.error(f"{self._route.target} leads back to this command; name the primary by an address of its own")
        return self._looped >= _MAX_LOOPED

    def _observer_for(self, begin: bytes) -> _ConnectionObserver | None:
        """Return the observer for the protocol of a client's first bytes, or None if they are encrypted."""
        if begin[0] != _TLS_HANDSHAKE:
            return Http2Observer(self._queue) if PREFACE.startswith(begin) else Http1Observer(self._queue)
        self._queue.skipped["encrypted connections"] += 1
        if not self._has_warned_of_tls:
            self._has_warned_of_tls = True
            _log.warning(
                f"calls on port {self._route.port} are encrypted, so they are passed on and not compared; "
                "--grpc-tls-cert-path or --http-tls-cert-path makes it possible"
            )
        return None

    async def _drain(self) -> None:
        """Close each connection as soon as that loses no call, and abort those left after the grace period."""
        loop = asyncio.get_running_loop()
        end = loop.time() + _GRACE_S
        while any(connection.client.is_open for connection in self._connections) and loop.time() < end:
            for connection in tuple(self._connections):
                connection.end()
            await asyncio.sleep(_POLL_S)
        left = tuple(self._connections)
        for connection in left:
            connection.abort()
        if left:
            await asyncio.wait([connection.closed for connection in left])


async def _ensure_free(host: str | None, port: int) -> None:
    """Raise OSError if the port is in use, since SO_REUSEPORT would silently share it with another relay."""
    loop = asyncio.get_running_loop()
    try:
        probe = await loop.create_server(asyncio.Protocol, host, port, start_serving=False)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        hint = "to take the place of a `ringward shadow` that listens there, give --take-over"
        raise OSError(error.errno, f"port {port} is in use; {hint}") from error
    probe.close()


async def _listening_sockets(host: str | None, port: int) -> list[socket.socket]:
    """Listen on each address of the host, or of this machine if there is no host. A later relay may share the port."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets = []
    with ExitStack() as opened:
        for family, *_, address in dict.fromkeys(found):
            try:
                listener = socket.create_server(address, family=family, backlog=BACKLOG, reuse_port=_CAN_SHARE)
            except OSError as error:
                # A machine without IPv6 may still resolve a name to an IPv6 address.
                if error.errno not in {errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL}:
                    raise
                continue
            sockets.append(opened.enter_context(listener))
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # connections inherit it
        opened.pop_all()
    if not sockets:
        raise OSError(errno.EADDRNOTAVAIL, f"cannot listen on {host}:{port}: this machine has no such address")
    return sockets


class _RelayedConnection:
    """A client's connection, paired with one to the target.

    Attributes:
        opening: The task that connects to the target.
        closed: A future that is done once neither side is open or opening.
    """

    opening: asyncio.Task[None] | None = None

    def __init__(
        self,
        observer_for: Callable[[bytes], _ConnectionObserver | None],
        begin: Callable[[_RelayedConnection], None],
        queue: ComparisonQueue,
    ) -> None:
        self.client = _RelaySide(
            lambda data: self._read_later(data, is_from_client=True), self.on_side_closed, made=lambda: begin(self)
        )
        self.server = _RelaySide(lambda data: self._read_later(data, is_from_client=False), self.on_side_closed)
        self.client.other = self.server
        self.server.other = self.client
        self.closed = asyncio.get_running_loop().create_future()
        self._observer_for = observer_for
        self._queue = queue
        self._observer: _ConnectionObserver | None = None
        self._is_observed = True
        self._early: list[tuple[bytes, bool]] = []  # (data, is_from_client), kept until the protocol is known
        self._unread = 0  # chunks that are scheduled for the observer
        self._close_from: float | None = None  # during shutdown, the earliest time at which to close

    def abort(self) -> None:
        """Abort both sides at once."""
        if self.opening:
            self.opening.cancel()
        self.client.abort()
        self.server.abort()

    def on_side_closed(self, _: object = None) -> None:
        """Complete ``closed`` if neither side is open or opening any more."""
        is_opening = self.opening is not None and not self.opening.done()
        if not (is_opening or self.client.is_open or self.server.is_open or self.closed.done()):
            self.closed.set_result(None)

    def end(self) -> None:
        """Advance a graceful shutdown: stop the client from starting calls, and close once none is in progress."""
        # Whether a call is in progress is known only if an observer has read all the bytes so far.
        if self._observer is None or self._unread:
            return
        now = asyncio.get_running_loop().time()
        if self._close_from is None:
            goaway = self._observer.goaway()
            if goaway is None:
                return
            self.client.write(goaway)
            self._close_from = now + (_IN_FLIGHT_S if goaway else 0)
        if now >= self._close_from and self._observer.is_idle:
            self.client.close()

    def _read_later(self, data: bytes, *, is_from_client: bool) -> None:
        """Schedule the observer for the next loop iteration, so that the relayed bytes are sent first."""
        if self._is_observed:
            self._unread += 1
            asyncio.get_running_loop().call_soon(self._read, data, is_from_client)

    def _read(self, data: bytes, is_from_client: bool) -> None:
        self._unread -= 1
        try:
            if self._observer:
                _pass_to(self._observer, data, is_from_client)
            elif self._is_observed:
                self._choose_observer(data, is_from_client)
        except Exception:  # a parser's failure must not break the relayed connection
            self._is_observed = False
            self._observer = None
            self._queue.skipped["connections that cannot be followed"] += 1

    def _choose_observer(self, data: bytes, is_from_client: bool) -> None:
        """Buffer both directions until the client's bytes identify the protocol, then replay them to its observer."""
        self._early.append((data, is_from_client))
        begin = b"".join(piece for piece, is_clients in self._early if is_clients)[:_SNIFF_BYTES]
        if len(begin) < _SNIFF_BYTES:
            return
        early = self._early
        self._early = []
        self._observer = self._observer_for(begin)
        self._is_observed = self._observer is not None
        for piece, is_clients in early:
            if self._observer:
                _pass_to(self._observer, piece, is_clients)


def _pass_to(observer: _ConnectionObserver, data: bytes, is_from_client: bool) -> None:
    if is_from_client:
        observer.client_sent(data)
    else:
        observer.server_sent(data)


class _RelaySide(asyncio.Protocol):
    """One side of a relayed connection, which writes what it receives to the other side at once.

    Args:
        received: Called with each chunk, after it has been relayed.
        lost: Called when the connection has closed.
        made: Called when the connection is open.
    """

    other: _RelaySide

    def __init__(
        self, received: Callable[[bytes], None], lost: Callable[[], None], made: Callable[[], None] = lambda: None
    ) -> None:
        self._received = received
        self._lost = lost
        self._made = made
        self._transport: asyncio.Transport | None = None
        self._waiting = b""  # written before the connection was made
        self.is_open = False
        self._is_write_ended = False  # ``end_writing`` was called
        self._is_closed = False  # a close was asked for, possibly before the connection was made

    @property
    def port(self) -> int:
        """The remote port, or 0 without a connection."""
        address = self._transport.get_extra_info("peername") if self._transport else None
        return address[1] if address else 0

    def write(self, data: bytes) -> None:
        """Send data, or buffer it and pause the other side until the connection is made."""
        if self._transport:
            if not self._is_write_ended:
                self._transport.write(data)
        else:
            self._waiting += data
            self.other.pause()

    def pause(self) -> None:
        """Pause reading."""
        if self._transport:
            self._transport.pause_reading()

    def resume(self) -> None:
        """Resume reading."""
        if self._transport:
            self._transport.resume_reading()

    def close(self) -> None:
        """End the connection once everything is sent."""
        self._is_closed = True
        if self._transport:
            self._transport.close()

    def abort(self) -> None:
        """End the connection at once."""
        self._is_closed = True
        if self._transport:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the buffered data, and apply an earlier end of file or close."""
        self.is_open = True
        self._transport = cast("asyncio.Transport", transport)
        if self._waiting:
            self._transport.write(self._waiting)
            self._waiting = b""
        if self._is_write_ended:
            self.end_writing()
        if self._is_closed:
            transport.close()
        self.other.resume()
        self._made()

    def data_received(self, data: bytes) -> None:
        """Relay the data first, then hand it to the observer."""
        self.other.write(data)
        self._received(data)

    def eof_received(self) -> bool:
        """Pass the end of file on, and return whether to keep this side open for the other side's remaining data.

        This side closes if both directions have now ended, or if the other side is encrypted and cannot be half-closed.
        """
        return self.other.end_writing() and not self._is_write_ended

    def end_writing(self) -> bool:
        """Send an end of file, and return False if the transport does not support one."""
        self._is_write_ended = True
        if self._transport is None:
            return True
        if self._transport.can_write_eof():
            self._transport.write_eof()
            return True
        return False

    def pause_writing(self) -> None:
        """Pause the other side's reading while this side's write buffer is full."""
        self.other.pause()

    def resume_writing(self) -> None:
        """Resume the other side's reading."""
        self.other.resume()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's name
        """Close the other side as well."""
        self.is_open = False
        self._is_closed = True
        self.other.close()
        self._lost()


async def _connected_socket(family: int, address: tuple[Any, ...]) -> socket.socket:
    opened = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        opened.setblocking(False)
        await asyncio.get_running_loop().sock_connect(opened, address)
    except BaseException:
        opened.close()
        raise
    return opened

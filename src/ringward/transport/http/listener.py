"""Accepts HTTP connections: a bounded number of them, and one TLS handshake in each iteration of the event loop."""

from __future__ import annotations

import asyncio
import math
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import suppress

import structlog

HANDSHAKE_TIMEOUT_S = 10.0
"""How long a client may take for the TLS handshake, as for gRPC."""

BACKLOG = 2048
"""How many connections may wait to be accepted."""

_ACCEPT_PAUSE_S = 0.1  # after a connection could not be accepted
_ACCEPTS_PER_ITERATION = 32  # under load an iteration is long, and health checks wait in the backlog too
_POLL_S = 0.01
_WARN_EVERY_S = 60.0

log = structlog.get_logger(__name__)


class OpenConnections:
    """The connections of a listener, each identified by its protocol, and which of them have no request."""

    def __init__(self) -> None:
        self._all: set[asyncio.Protocol] = set()
        self._idle: dict[asyncio.Protocol, Callable[[], object]] = {}  # how to close them, the longest idle first

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[asyncio.Protocol]:
        return iter(self._all)

    def set_idle(self, protocol: asyncio.Protocol, close: Callable[[], object]) -> None:
        """Mark a new or known connection as waiting for a request.

        One that is already idle keeps its position in the order.
        """
        self._all.add(protocol)
        self._idle[protocol] = close

    def set_in_use(self, protocol: asyncio.Protocol) -> None:
        """Note that a request has arrived."""
        self._idle.pop(protocol, None)

    def remove(self, protocol: asyncio.Protocol) -> None:
        """Forget a connection that is closed."""
        self._all.discard(protocol)
        self._idle.pop(protocol, None)

    def close_longest_idle(self) -> bool:
        """Close the connection that has been idle longest, and return whether there was one."""
        protocol = next(iter(self._idle), None)
        if protocol is None:
            return False
        self._idle.pop(protocol)()
        return True


class HttpListener:
    """Accepts connections on a socket and gives each a protocol, until ``close``.

    A connection beyond the limit replaces the one that has been idle longest, so health is answered whatever idle
    clients do. If all are in use, the new one is closed at once, so that its client goes elsewhere rather than wait.

    One step of a TLS handshake blocks the event loop for about a millisecond. Clients that connect at the same moment
    would block it for the sum of their steps. So each handshake has an iteration of its own, once its client has sent
    the first message.

    Args:
        connections: The connections of this listener. The protocols report there when they are idle, in use and closed.
        max_connections: The limit on open connections.
    """

    def __init__(
        self,
        listener: socket.socket,
        new_protocol: Callable[[], asyncio.Protocol],
        *,
        connections: OpenConnections,
        max_connections: int,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        self._socket = listener
        self._new_protocol = new_protocol
        self._connections = connections
        self._max_connections = max_connections
        self._ssl_context = ssl_context
        self._handshakes = asyncio.Lock()
        self._warned_at_s = -math.inf
        self._is_closing = asyncio.Event()
        self._listening = asyncio.get_running_loop().create_task(self._listen())

    async def close(self, within_s: float) -> None:
        """Close the socket, and give clients that have connected ``within_s`` seconds to finish their handshakes."""
        self._is_closing.set()
        await asyncio.wait({self._listening}, timeout=within_s)
        self._listening.cancel()
        await asyncio.wait({self._listening})
        self._socket.close()

    async def _listen(self) -> None:
        self._socket.setblocking(False)
        async with asyncio.TaskGroup() as group:
            accepting = group.create_task(self._accept_all(group))
            await self._is_closing.wait()
            accepting.cancel()
            await asyncio.wait({accepting})
            # Accept the backlog first: closing would reset those connections, whose requests are already sent.
            with suppress(OSError):
                for _ in range(BACKLOG):
                    self._accept(group)
            self._socket.close()

    async def _accept_all(self, group: asyncio.TaskGroup) -> None:
        while True:
            # Wait first: without a free file descriptor, accept fails even if no client is connecting.
            await _readable(self._socket)
            is_near_limit = len(self._connections) + _ACCEPTS_PER_ITERATION >= self._max_connections
            try:
                for _ in range(1 if is_near_limit else _ACCEPTS_PER_ITERATION):
                    self._accept(group)
            except BlockingIOError:
                continue
            except OSError:
                # Usually the process is out of file descriptors, and closing an idle connection frees one.
                has_closed_one = self._connections.close_longest_idle()
                await asyncio.sleep(0 if has_closed_one else _ACCEPT_PAUSE_S)

    def _accept(self, group: asyncio.TaskGroup) -> None:
        connection, _ = self._socket.accept()
        connection.setblocking(False)
        has_room = len(self._connections) < self._max_connections
        if not has_room:
            has_room = self._connections.close_longest_idle()
        if has_room:
            self._open(connection, group)
        else:
            connection.close()
            self._warn_all_in_use()

    def _open(self, connection: socket.socket, group: asyncio.TaskGroup) -> None:
        def close_if_cancelled(opening: asyncio.Task[None]) -> None:
            # In a callback, since a task that is cancelled before it starts runs none of its own clean-up.
            if opening.cancelled():
                self._discard(connection, protocol)

        protocol = self._new_protocol()
        opening = group.create_task(self._connect(connection, protocol))
        opening.add_done_callback(close_if_cancelled)
        self._connections.set_idle(protocol, opening.cancel)

    async def _connect(self, connection: socket.socket, protocol: asyncio.Protocol) -> None:
        loop = asyncio.get_running_loop()
        try:
            if self._ssl_context is None:
                await loop.connect_accepted_socket(lambda: protocol, connection)
                return
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                await _readable(connection)
                # The lock lets one handshake through in each iteration of the event loop.
                async with self._handshakes:
                    await asyncio.sleep(0)
                await loop.connect_accepted_socket(lambda: protocol, connection, ssl=self._ssl_context)
        except OSError:  # the client left, took too long, or speaks no TLS
            self._discard(connection, protocol)
        except Exception as error:
            # A bug must not cancel the task group, and with it the listener.
            log.exception("opening an HTTP connection failed", exc_info=error)
            self._discard(connection, protocol)

    def _discard(self, connection: socket.socket, protocol: asyncio.Protocol) -> None:
        connection.close()
        self._connections.remove(protocol)

    def _warn_all_in_use(self) -> None:
        now_s = asyncio.get_running_loop().time()
        if now_s - self._warned_at_s >= _WARN_EVERY_S:
            self._warned_at_s = now_s
            log.warning("all HTTP connections are busy; new ones are closed", connections=self._max_connections)


async def _readable(some: socket.socket) -> None:
    """Wait until a socket is readable: it has a connection to accept, or data from its client."""
    loop = asyncio.get_running_loop()
    has_come = asyncio.Event()
    try:
        loop.add_reader(some, has_come.set)
    except NotImplementedError:  # on Windows
        await asyncio.sleep(_POLL_S)
        return
    try:
        await has_come.wait()
    finally:
        loop.remove_reader(some)

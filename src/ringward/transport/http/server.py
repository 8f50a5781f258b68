"""Runs an HTTP server inside the node's event loop, with limits for connections."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from ipaddress import AddressValueError, IPv6Address
from typing import cast

import structlog

from ringward.model.errors import Unavailable
from ringward.transport.addresses import local_address, wanted_address
from ringward.transport.http.connection import HttpConnection, KeepAlive
from ringward.transport.http.listener import BACKLOG, HttpListener, OpenConnections
from ringward.transport.http.request import HttpHandler, HttpRequest
from ringward.transport.open_files import max_open_files

LAST_REQUEST_S = 0.5
"""During shutdown, how long after its last use a connection waits for one more request, which may be on its way."""

_FINAL_DRAIN_S = 2
"""How long the calls that are cancelled after the grace period get to send their errors."""

_OPERATORS_CONNECTIONS = 100
_DRAIN_POLL_S = 0.005

log = structlog.get_logger(__name__)


class HttpServer:
    """An HTTP server for one handler, encrypted if ``ssl_context`` is given.

    ``url`` is known once it has started.

    Args:
        setting: The name of the port's setting, for errors about the port.
        max_connections: See ``HttpListener``; 0 for a small default that suits operators' listeners.
    """

    def __init__(
        self,
        handler: HttpHandler,
        *,
        host: str,
        port: int,
        ssl_context: ssl.SSLContext | None = None,
        keep_alive: KeepAlive = KeepAlive(),  # noqa: B008 - immutable
        setting: str = "",
        max_connections: int = 0,
    ) -> None:
        self._host = host
        self._asked_port = port
        self._setting = setting
        self._socket: socket.socket | None = None
        self._listener: HttpListener | None = None
        self._ssl_context = ssl_context
        self._keep_alive = keep_alive._replace(is_draining=lambda: self._is_stopping or keep_alive.is_draining())
        self._is_stopping = False
        self._max_connections = max_connections or min(_OPERATORS_CONNECTIONS, max_open_files() // 32)
        self._handler = handler
        self._connections = OpenConnections()
        self._tasks: set[asyncio.Task[None]] = set()

    def __repr__(self) -> str:
        return f"<HttpServer {self.url}>"

    @property
    def url(self) -> str:
        """Where clients on this machine reach the server, without a slash at the end."""
        port = self._socket.getsockname()[1] if self._socket else self._asked_port
        scheme = "https" if self._ssl_context else "http"
        return f"{scheme}://{local_address(self._host, port)}"

    async def start(self) -> None:
        """Start listening.

        Raises Unavailable, naming the address and the setting, if that is not possible.
        """
        try:
            self._socket = listening_socket(self._host, self._asked_port)
        except Unavailable as error:
            if not self._setting:
                raise
            raise Unavailable(f"{self._setting}: {error}") from error
        self._listener = HttpListener(
            self._socket,
            lambda: HttpConnection(self._handle, connections=self._connections, keep_alive=self._keep_alive),
            connections=self._connections,
            max_connections=self._max_connections,
            ssl_context=self._ssl_context,
        )

    async def stop(self, grace_s: float, end_requests: Callable[[], None] = lambda: None) -> None:
        """Stop accepting connections, let requests finish for ``grace_s`` seconds, then end the rest.

        Args:
            end_requests: Called after the grace period to fail the running calls, so that their clients get an error.
        """
        if self._listener is None:
            return
        self._is_stopping = True
        loop = asyncio.get_running_loop()
        until_s = loop.time() + grace_s
        await self._listener.close(min(grace_s, LAST_REQUEST_S))
        for connection in self._established():
            connection.close_when_silent(LAST_REQUEST_S)
        await self._drain(until_s - loop.time(), lambda connection: not connection.is_abandoned)
        for connection in self._established():
            connection.close_when_answered()
        end_requests()
        await self._drain(_FINAL_DRAIN_S)
        for connection in self._established():
            connection.transport.abort()  # a client that does not take its answer
        for task in self._tasks:
            task.cancel()
        await self._drain(_FINAL_DRAIN_S)

    def _established(self) -> list[HttpConnection]:
        """Return all connections; valid only once the listener has closed those that were in their handshake."""
        return cast("list[HttpConnection]", list(self._connections))

    async def _drain(self, within_s: float, is_awaited: Callable[[HttpConnection], bool] = lambda _: True) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                # Poll: setting an event would add a cost to every request.
                while self._tasks or any(map(is_awaited, self._established())):  # noqa: ASYNC110
                    await asyncio.sleep(_DRAIN_POLL_S)

    def _handle(self, request: HttpRequest) -> None:
        answering = self._handler(request)
        if answering is not None:
            task = asyncio.get_running_loop().create_task(answering, context=Context())
            self._tasks.add(task)
            task.add_done_callback(partial(self._finish, request))

    def _finish(self, request: HttpRequest, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            error = task.exception()
            if error is not None:
                log.error("an HTTP request failed", path=request.path, exc_info=error)
        request.abort()


def listening_socket(host: str, port: int) -> socket.socket:
    """Return a listening socket; as for gRPC, an empty host and ``::`` mean IPv4, and IPv6 where available."""
    wanted = wanted_address(host, port)
    with suppress(AddressValueError):
        if IPv6Address(host).is_unspecified:
            host = ""
    both = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or ":" in host else socket.AF_INET
    try:
        listener = socket.create_server((host, port), family=family, dualstack_ipv6=both, backlog=BACKLOG)
    except OSError as error:
        reason = os.strerror(error.errno).lower() if error.errno and error.errno > 0 else str(error)
        raise Unavailable(f"cannot listen on {wanted}: {reason}") from error
    # Connections inherit this option. asyncio sets it only on sockets that it opens itself. Without it the body of a
    # response waits for the client to acknowledge the head, which takes 40 ms.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener

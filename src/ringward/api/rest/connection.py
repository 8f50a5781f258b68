"""Serves HTTP/1.1 on one connection: parses requests with httptools and passes them on, one at a time.

A request is passed on after the data that completed its head has been parsed, so a small body is usually there too and
its handler needs no task to wait for it. Pipelined requests queue up, and reading pauses meanwhile.
"""

from __future__ import annotations

import asyncio
import math
import random
from collections import deque
from collections.abc import Callable
from typing import cast

import httptools

from ringward.api.rest.listener import OpenConnections
from ringward.api.rest.request import HttpRequest, encode_headers

HEAD_TIMEOUT_S = 5.0
"""How long the head of a request may take, from the first byte that is not part of another; Permify's value."""

IDLE_TIMEOUT_S = 5.0
"""How long a connection stays open after a response if the client sends nothing."""

MAX_HEAD_BYTES = 64 * 1024
"""The most that may come before a request goes on with its body or ends: its head, trailers, the heads of chunks.

The parser joins the parts of a header in quadratic time, and holds any number of them.
"""

_MOST_UNREAD_BYTES = 64 * 1024  # of a body, before reading pauses
_PIECE_BYTES = 16 * 1024  # parsed before the limit of the head is checked again
_TOO_LARGE = b"HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
_INVALID = (
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: 30\r\n"
    b"connection: close\r\n\r\nInvalid HTTP request received."
)


class HttpConnection(asyncio.Protocol):
    """One client's connection. The ``on_`` methods are the callbacks of httptools.

    handle: begins to answer a request. age_s: after about this time the next response says ``Connection: close``, so
    that a client that never pauses resolves the server's name again. writable: clear while the send buffer is full.
    """

    transport: asyncio.Transport

    def __init__(
        self, handle: Callable[[HttpRequest], None], *, connections: OpenConnections, age_s: float = math.inf
    ) -> None:
        self.peer = ""
        self.writable = asyncio.Event()
        self.writable.set()
        self._handle = handle
        self._connections = connections
        self._loop = asyncio.get_running_loop()
        self._old_at_s = self._loop.time() + age_s * random.uniform(0.9, 1.1)  # noqa: S311 - spreads reconnects
        self._parser = self._new_parser()
        self._url = b""
        self._headers: dict[str, str] = {}
        self._head_bytes = 0
        self._head_without_upgrade = b""
        self._receiving: HttpRequest | None = None
        self._queued: deque[HttpRequest] = deque()
        self._answering: HttpRequest | None = None
        self._is_reading = True
        self._is_awaiting_head = False
        self._close_at_s = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self.transport = cast("asyncio.Transport", transport)
        if address := transport.get_extra_info("peername"):
            self.peer = f"{address[0]}:{address[1]}"
        self._connections.set_idle(self, self.transport.abort)
        self._await_head()

    def connection_lost(self, _exc: Exception | None) -> None:
        """End the request in progress."""
        if self._timer is not None:
            self._timer.cancel()
        self._connections.remove(self)
        request, self._answering, self._receiving = self._answering, None, None
        self._queued.clear()
        del self._parser  # it refers to this object
        self.writable.set()
        if request is not None:
            request.set_disconnected()

    def data_received(self, data: bytes) -> None:
        """Parse, then begin the next request."""
        while data:
            piece, data = data[:_PIECE_BYTES], data[_PIECE_BYTES:]
            self._head_bytes += len(piece)
            try:
                self._parser.feed_data(piece)
            except httptools.HttpParserUpgrade as upgrade:
                # No upgrade is offered (RFC 9110 §7.8), but the parser has skipped the body: parse the request again.
                self._parser = self._new_parser()
                data = self._head_without_upgrade + piece[upgrade.args[0] :] + data
            except httptools.HttpParserError:
                self._refuse(_INVALID)
                return
            if self._head_bytes > MAX_HEAD_BYTES:
                self._refuse(_TOO_LARGE)
                return
        if self._queued or self._answering is not None:
            self._advance()
        elif not self._is_awaiting_head:
            self._await_head()

    def pause_writing(self) -> None:
        """Hold back streams and further requests."""
        self.writable.clear()

    def resume_writing(self) -> None:
        """Undo ``pause_writing``."""
        self.writable.set()
        self._loop.call_soon(self._advance)

    def on_url(self, url: bytes) -> None:
        """Take a piece of the request target."""
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        """Take a header or trailer; the first of a name counts."""
        self._headers.setdefault(name.lower().decode("latin-1"), value.decode("latin-1"))

    def on_headers_complete(self) -> None:
        """Queue the request. An exception becomes an error of the parser."""
        parser, url, headers = self._parser, self._url, self._headers
        self._url, self._headers, self._head_bytes = b"", {}, 0
        method, version = parser.get_method(), parser.get_http_version()
        if parser.should_upgrade():
            del headers["upgrade"]  # CONNECT has none, and is refused
            line = b"%b %b HTTP/%b\r\n" % (method, url, version.encode())
            self._head_without_upgrade = line + encode_headers(headers.items()) + b"\r\n"
            return
        request = self._receiving = HttpRequest(self, method.decode(), url, headers)
        request.keep_alive = version != "1.0" and parser.should_keep_alive() and self._loop.time() < self._old_at_s
        self._queued.append(request)
        self._is_awaiting_head = False
        self._close_at_s = math.inf
        self._connections.set_busy(self)

    def on_body(self, body: bytes) -> None:
        """Take a piece of the body."""
        self._head_bytes = 0
        if self._receiving is not None:
            self._receiving.add_body(body)

    def on_message_complete(self) -> None:
        """End the body, and drop its trailers."""
        self._head_bytes = 0
        self._headers.clear()
        if self._receiving is not None:
            self._receiving.end_body()
            self._receiving = None

    def end_response(self, request: HttpRequest) -> None:
        """Continue with the next request, or wait for it. What is left of this one's body is discarded."""
        if self._answering is not request:
            return  # the connection is lost
        self._answering = None
        if self._receiving is request:
            self._receiving = None
        if not request.keep_alive:
            self.transport.close()
        elif self._queued:
            self._loop.call_soon(self._advance)
        else:
            self._connections.set_idle(self, self.transport.abort)
            self._close_after(IDLE_TIMEOUT_S)
            if not self._is_reading:
                self.update_reading()

    def update_reading(self) -> None:
        """Read from the socket unless requests or much of a body wait."""
        wanted = not self._queued and (self._receiving is None or len(self._receiving.body) <= _MOST_UNREAD_BYTES)
        if wanted != self._is_reading and not self.transport.is_closing():
            self._is_reading = wanted
            (self.transport.resume_reading if wanted else self.transport.pause_reading)()

    def shutdown(self) -> None:
        """Close after the requests that have arrived."""
        last = self._queued[-1] if self._queued else self._answering
        if last is None:
            self.transport.close()
        else:
            last.keep_alive = False

    def _new_parser(self) -> httptools.HttpRequestParser:
        parser = httptools.HttpRequestParser(self)
        parser.set_dangerous_leniencies(lenient_data_after_close=True)  # ignore it, and answer the request before
        return parser

    def _advance(self) -> None:
        if self._answering is None and self._queued and self.writable.is_set() and not self.transport.is_closing():
            self._answering = self._queued.popleft()
            self._handle(self._answering)
        self.update_reading()

    def _refuse(self, response: bytes) -> None:
        if self._answering is None or not self._answering.has_response:
            self.transport.write(response)
        self.transport.close()

    def _await_head(self) -> None:
        self._is_awaiting_head = True
        self._close_after(HEAD_TIMEOUT_S)

    def _close_after(self, delay_s: float) -> None:
        """Move the deadline. A running timer is left alone, and finds the new deadline when it fires."""
        self._close_at_s = self._loop.time() + delay_s
        if self._timer is None:
            self._timer = self._loop.call_later(delay_s, self._check_deadline)

    def _check_deadline(self) -> None:
        self._timer = None
        left_s = self._close_at_s - self._loop.time()
        if left_s <= 0:
            self.transport.close()
        elif left_s != math.inf:
            self._timer = self._loop.call_later(left_s, self._check_deadline)

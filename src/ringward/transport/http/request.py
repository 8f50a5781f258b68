"""Holds one HTTP request and writes its response."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterable
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Protocol
from urllib.parse import unquote

import httptools

from ringward.model.errors import AuthzError

HttpHandler = Callable[["HttpRequest"], Coroutine[Any, Any, None] | None]
"""Begins to answer a request. If it returns a coroutine, the server runs that in a task."""

PLAIN_TEXT = b"content-type: text/plain; charset=utf-8\r\n"

_MAX_SKIPPED_BYTES = 256 * 1024  # of a body that arrives after its response; a new connection is cheaper than more
_PIECE_BYTES = 64 * 1024  # of a long chunk; the transport may copy what it is given


class ClientLeft(AuthzError):
    """The client has closed its connection."""


class RequestConnection(Protocol):
    """The part of ``HttpConnection`` that a request uses.

    Attributes:
        writable: Cleared while the send buffer is full.
    """

    peer: str
    transport: asyncio.Transport
    writable: asyncio.Event

    def update_reading(self) -> None:
        """Pause or resume reading, according to how much is unread."""

    def begin_response(self, request: HttpRequest) -> None:
        """Clear ``keep_alive`` if this response is to be the last."""

    def end_response(self, request: HttpRequest) -> None:
        """Go on to the next request, or close the connection."""


class HttpRequest:
    """A request whose head has arrived; implements ``CallHeaders``.

    Its methods take response headers as ``encode_headers`` returns them. Writing to a closed connection does nothing.

    Attributes:
        headers: The headers by lower-case name.
        body: The bytes that have arrived and are unread.
        is_complete: Whether all of the body has arrived.
        on_disconnect: Called if the connection is lost before the response has ended.
    """

    def __init__(self, connection: RequestConnection, method: str, url: bytes, headers: dict[str, str]) -> None:
        self.method = method
        self.path, self.query = _path_and_query(url)
        self.headers = headers
        self.peer = connection.peer
        self.body = bytearray()
        self.keep_alive = True
        self.is_complete = self.is_disconnected = self.has_response = self.is_answered = self.is_http_1_0 = False
        self.on_disconnect: Callable[[], None] | None = None
        self._connection = connection
        self._changed: asyncio.Event | None = None
        self._bytes_sent_early = 0
        self._unsent: memoryview | None = None  # the rest of a long chunk
        self._next_chunk: bytes | bytearray | None = None

    def __repr__(self) -> str:
        return f"<HttpRequest {self.method} {self.path}>"

    @property
    def declared_bytes(self) -> int:
        """The Content-Length; 0 if there is none."""
        return int(self.headers.get("content-length", "").lstrip("0") or 0)  # int() refuses thousands of zeros

    def header(self, name: str) -> str | None:
        """Return a header by its lower-case name."""
        return self.headers.get(name)

    def add_body(self, piece: bytes) -> None:
        """Append a piece that has arrived."""
        self.body += piece
        if self._changed is not None:
            self._changed.set()

    def end_body(self) -> None:
        """Note that all of the body has arrived."""
        self.is_complete = True
        if self._changed is not None:
            self._changed.set()

    def set_disconnected(self) -> None:
        """Note that the connection is lost."""
        self.is_disconnected = True
        self._unsent = None
        if self._changed is not None:
            self._changed.set()
        if self.on_disconnect is not None:
            self.on_disconnect()

    async def read(self) -> bytes:
        """Return the next piece of the body; empty at its end.

        Raises ClientLeft if the client disconnects before the end.
        """
        while not self.body and not self.is_complete:
            if self.is_disconnected:
                raise ClientLeft("while it was sending its request")
            if self._expects_continue() and not self.has_response:
                # Remove the header, so that the interim response is sent only once.
                del self.headers["expect"]
                self._write(b"HTTP/1.1 100 Continue\r\n\r\n")
            self._changed = asyncio.Event()
            await self._changed.wait()
        piece = bytes(self.body)
        self.body.clear()
        self._connection.update_reading()
        return piece

    def send_first_byte(self) -> None:
        """Send the byte that every response begins with, unless the response has begun."""
        if not self.has_response:
            self._write(b"H")
            self._bytes_sent_early = 1

    def respond(self, status: int, headers: bytes, body: bytes, *, has_length: bool = False) -> None:
        """Send a whole response.

        Args:
            has_length: Whether the headers already include Content-Length.
        """
        if not has_length and status not in (204, 304):
            headers += b"content-length: %d\r\n" % len(body)
        self._write(self._head(status, headers) + (b"" if self.method == "HEAD" else body))
        self._end()

    def begin_stream(self, status: int, headers: bytes) -> None:
        """Send the head of a response of unknown length.

        With HTTP/1.0 the response is not chunked, and ends with the connection.
        """
        headers += b"x-accel-buffering: no\r\n"  # nginx would hold lines without chunks back until its buffer is full
        self._write(self._head(status, headers if self.is_http_1_0 else headers + b"transfer-encoding: chunked\r\n"))

    async def send_chunk(self, chunk: bytes | bytearray) -> None:
        """Send a chunk that is not empty, once the client has taken enough of the earlier ones.

        A long one is not copied, but written in pieces as the client reads, also after this has returned.
        """
        self._next_chunk = chunk
        try:
            while not self._connection.writable.is_set():  # the rest of a long chunk may have filled the buffer again
                await self._connection.writable.wait()
        finally:
            self._next_chunk = None
        if len(chunk) <= _PIECE_BYTES:
            self._write(chunk if self.is_http_1_0 else b"%x\r\n%b\r\n" % (len(chunk), bytes(chunk)))
            return
        if not self.is_http_1_0:
            self._write(b"%x\r\n" % len(chunk))
        self._unsent = memoryview(chunk)
        self.continue_writing()

    def continue_writing(self) -> None:
        """Write more of a long chunk, until the send buffer is full."""
        while self._unsent is not None and self._connection.writable.is_set():
            self._write_piece(self._unsent, _PIECE_BYTES)

    def close_if_holding(self, chunk: bytearray) -> None:
        """Close the connection at once if this chunk still waits for the client."""
        if self._next_chunk is chunk or (self._unsent is not None and self._unsent.obj is chunk):
            self._connection.transport.abort()

    def end_stream(self) -> None:
        """End a response of unknown length."""
        if self._unsent is not None:
            self._write_piece(self._unsent, len(self._unsent))
        if not self.is_http_1_0:
            self._write(b"0\r\n\r\n")
        self._end()

    def abort(self) -> None:
        """Close the connection unless the response is complete; with status 500 if none has begun."""
        if self.is_answered:
            return
        self.keep_alive = False
        if self.has_response:
            self._end()
        else:
            self.respond(500, PLAIN_TEXT, b"Internal Server Error")

    def _expects_continue(self) -> bool:
        return self.headers.get("expect", "").lower() == "100-continue" and not self.is_http_1_0

    def _can_skip_body(self) -> bool:
        """Return whether the rest of the body can be read and discarded, to keep the connection.

        A client that waits for 100 Continue may never send its body. Source: RFC 9110 §10.1.1.
        """
        return 0 < self.declared_bytes <= _MAX_SKIPPED_BYTES and not self._expects_continue()

    def _head(self, status: int, headers: bytes) -> bytes:
        self.has_response = True
        self._connection.begin_response(self)
        if not self.is_complete and not self._can_skip_body():
            self.keep_alive = False
        end = b"\r\n" if self.keep_alive else b"connection: close\r\n\r\n"
        # Leave out the byte that send_first_byte() may have sent.
        return _status_and_date(status, int(time.time()))[self._bytes_sent_early :] + headers + end

    def _write_piece(self, unsent: memoryview, size_bytes: int) -> None:
        self._unsent = unsent[size_bytes:] or None
        self._write(bytes(unsent[:size_bytes]))  # a view in the transport's buffer would keep the whole chunk
        if self._unsent is None and not self.is_http_1_0:
            self._write(b"\r\n")

    def _write(self, data: bytes | bytearray) -> None:
        transport = self._connection.transport
        if not self.is_disconnected and not transport.is_closing():
            transport.write(data)

    def _end(self) -> None:
        self.is_answered = True
        self._connection.end_response(self)


def encode_headers(headers: Iterable[tuple[str, str]]) -> bytes:
    """Encode headers as lines, each with its line break.

    Raises ValueError if a header contains a line break.
    """
    lines = [f"{name.lower()}: {value}" for name, value in headers]
    if any("\r" in line or "\n" in line for line in lines):
        raise ValueError("an HTTP header contains a line break")
    return "\r\n".join([*lines, ""]).encode("latin-1")


@lru_cache(64)
def _path_and_query(url: bytes) -> tuple[str, bytes]:
    target = httptools.parse_url(url)
    return unquote(target.path.decode("ascii")), target.query or b""


@lru_cache(16)
def _status_and_date(status: int, now_s: int) -> bytes:
    """Return the status line and the Date header, which every response has (RFC 9110 §6.6.1)."""
    phrase = next((known.phrase for known in HTTPStatus if known == status), "")
    return f"HTTP/1.1 {status} {phrase}\r\ndate: {formatdate(now_s, usegmt=True)}\r\n".encode()

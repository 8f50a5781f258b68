"""Serves HTTP/1.1 on one connection: passes its requests on, one at a time, and decides when it ends.

A request is passed on after the data that completed its head has been parsed, so a small body is usually there too and
its handler needs no task to wait for it. Pipelined requests queue up, and reading pauses meanwhile.

A client loses a request that it sends while the server closes. So a connection ends with a response that says
``Connection: close`` wherever possible, and stays open for longer than balancers keep theirs. After that response it
lingers: it discards what still arrives, since closing a socket with unread data sends a reset, which can overtake the
response (RFC 9112 §9.6).
"""

from __future__ import annotations

import asyncio
import math
import random
import socket
from collections.abc import Callable
from contextvars import Context
from typing import NamedTuple, cast

from ringward.transport.http.listener import OpenConnections
from ringward.transport.http.parser import InvalidHttp, RequestParser
from ringward.transport.http.request import PLAIN_TEXT, HttpRequest

HEAD_TIMEOUT_S = 5.0
"""How long the head of a request may take, from its first byte or from connecting; Permify's value."""

HTTP_IDLE_TIMEOUT_S = 620.0
"""Longer than balancers keep an idle connection to a backend: 60 s at AWS and in nginx, 600 s at Google."""

CLOSING_TIMEOUT_S = 2.0
"""How long a connection that one side has ended may be silent before it is closed."""

MAX_LINGER_S = 30.0
"""How long a client may go on sending after the last response."""

_MAX_UNREAD_BYTES = 64 * 1024  # of a body, before reading pauses
_MIN_POLL_S = 0.001


class KeepAlive(NamedTuple):
    """How long connections are kept open.

    Attributes:
        idle_timeout_s: The longest pause between two requests.
        age_s: After about this time the next response says ``Connection: close``, so that a client that never pauses
            resolves the server's name again.
        is_draining: While this returns true, responses say so too.
    """

    idle_timeout_s: float = HTTP_IDLE_TIMEOUT_S
    age_s: float = math.inf
    is_draining: Callable[[], bool] = lambda: False


class HttpConnection(asyncio.Protocol):
    """One client's connection.

    Args:
        handle: Begins to answer a request.

    Attributes:
        writable: Cleared while the send buffer is full.
    """

    transport: asyncio.Transport

    def __init__(
        self, handle: Callable[[HttpRequest], None], *, connections: OpenConnections, keep_alive: KeepAlive
    ) -> None:
        self.peer = ""
        self.writable = asyncio.Event()
        self.writable.set()
        self._handle = handle
        self._connections = connections
        self._idle_timeout_s, age_s, self._is_draining = keep_alive
        self._loop = asyncio.get_running_loop()
        self._active_at_s = self._loop.time()  # when data last arrived, or a response ended
        self._max_age_at_s = self._active_at_s + age_s * random.uniform(0.9, 1.1)  # noqa: S311 - spreads reconnects
        self._parser = RequestParser(self)
        self._queued = self._parser.queued
        self._answering: HttpRequest | None = None
        self._refusal: tuple[int, bytes] | None = None  # follows the responses to the queued requests
        self._is_reading = self._may_linger = True
        self._is_idle = self._has_timed_out = False
        self._linger_until_s: float | None = None
        self._close_at_s = self._timer_at_s = math.inf
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_abandoned(self) -> bool:
        """Whether it has timed out and only waits for the client to confirm the end of TLS, which idle ones don't."""
        return self._has_timed_out and not self.transport.can_write_eof()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first request."""
        self.transport = cast("asyncio.Transport", transport)
        if address := transport.get_extra_info("peername"):
            self.peer = f"{address[0]}:{address[1]}"
        self._active_at_s = self._loop.time()
        self._connections.set_idle(self, self.transport.abort)
        self._await_request()

    def connection_lost(self, _exc: Exception | None) -> None:
        """End the request in progress."""
        if self._timer is not None:
            self._timer.cancel()
        self._connections.remove(self)
        request = self._answering
        self._answering = None
        self._parser.close()
        self.writable.set()
        if request is not None:
            request.set_disconnected()

    def data_received(self, data: bytes) -> None:
        """Parse, then begin the next request."""
        self._active_at_s = self._loop.time()
        if self._linger_until_s is not None:
            # The last response is sent, so discard the data.
            self._close_at(min(self._active_at_s + CLOSING_TIMEOUT_S, self._linger_until_s))
            return
        try:
            if self._refusal is None:
                self._parser.feed(data)
        except InvalidHttp as error:
            self._refuse(error)
        if self._queued or self._answering is not None or self._refusal is not None:
            self._advance()
        elif self._is_idle != self._parser.is_between_requests:
            # A head has begun, or a skipped body has ended. Switch the timeout only then, so that a client cannot
            # extend it by sending its head byte by byte.
            self._await_request()

    def eof_received(self) -> bool:
        """Keep the connection for the response to a complete request; asyncio cannot do that with TLS.

        A client that has closed its socket looks the same as one that has only stopped sending. Its call must end at
        once, or a grant that it has abandoned could be committed after its revocation. So it is sent a byte, which a
        closed socket answers with a reset. In case the reset is lost, the response gets a short deadline.
        """
        request = self._answering
        if request is None or not request.is_complete or not self.transport.can_write_eof():
            return False
        request.keep_alive = self._may_linger = False
        self._close_at(self._active_at_s + CLOSING_TIMEOUT_S)
        request.send_first_byte()
        self._poll_for_reset(0.0)
        return True

    def pause_writing(self) -> None:
        """Hold back streams and further requests."""
        self.writable.clear()

    def resume_writing(self) -> None:
        """Undo ``pause_writing``."""
        self.writable.set()
        if self._answering is not None:
            self._answering.continue_writing()
        self._loop.call_soon(self._advance)

    def begin_response(self, request: HttpRequest) -> None:
        """If the connection is to end, mark the newest request that has arrived as its last."""
        if self._active_at_s >= self._max_age_at_s or self._is_draining():
            (self._queued[-1] if self._queued else request).keep_alive = False

    def end_response(self, request: HttpRequest) -> None:
        """Continue with the next request, or wait for one.

        The rest of this request's body is discarded.
        """
        if self._answering is not request:
            return  # the connection is lost
        self._answering = None
        self._active_at_s = self._loop.time()
        self._connections.set_idle(self, self.transport.abort)
        if self._parser.receiving is request:
            self._parser.receiving = None
        if not request.keep_alive:
            self._linger()
            return
        self._await_request()
        if self._queued or self._refusal is not None:
            # Not directly: a handler may answer at once, and pipelined requests would then recurse.
            self._loop.call_soon(self._advance)
        elif not self._is_reading:
            self.update_reading()

    def update_reading(self) -> None:
        """Pause reading while requests are queued, a refusal is pending or much of a body is unread; else resume."""
        receiving = self._parser.receiving
        wanted = (
            not self._queued
            and self._refusal is None
            and (receiving is None or len(receiving.body) <= _MAX_UNREAD_BYTES)
        )
        if wanted != self._is_reading and not self.transport.is_closing():
            self._is_reading = wanted
            if wanted:
                self.transport.resume_reading()
            else:
                self.transport.pause_reading()

    def close_when_silent(self, silent_s: float) -> None:
        """Close once the connection has been without a request for this long."""
        self._idle_timeout_s = silent_s
        if self._answering is None and self._linger_until_s is None:
            self._close_at(self._active_at_s + silent_s)

    def close_when_answered(self) -> None:
        """Close now, or right after the response in progress."""
        self._may_linger = False
        if self._answering is None:
            self._close()
        else:
            self._answering.keep_alive = False

    def _poll_for_reset(self, waited_s: float) -> None:
        """Abort the connection if the client has reset it, and otherwise check again later.

        This polls, because the event loop no longer watches a socket after the end of its input.
        """
        if self._answering is None or self.transport.is_closing():
            return
        if self.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.transport.abort()
        else:
            pause_s = max(_MIN_POLL_S, waited_s / 4)
            self._loop.call_later(pause_s, self._poll_for_reset, waited_s + pause_s)

    def _advance(self) -> None:
        """Start on the next queued request, or send the pending refusal, unless a response is in progress."""
        if self._answering is None and self.writable.is_set() and not self.transport.is_closing():
            if self._queued:
                self._answering = self._queued.popleft()
                self._close_at_s = math.inf
                self._connections.set_in_use(self)
                self._handle(self._answering)
            elif self._refusal is not None:
                status, body = self._refusal
                self._answering = HttpRequest(self, "GET", b"/", {})
                self._answering.keep_alive = False
                self._answering.respond(status, PLAIN_TEXT, body)
        self.update_reading()

    def _refuse(self, error: InvalidHttp) -> None:
        """Queue the response to invalid input, in place of the request whose body it is in."""
        self._refusal = error.http_status, str(error).encode()
        broken = self._parser.receiving
        self._parser.receiving = None
        if broken is None:
            return
        if broken is not self._answering:
            # The broken request is still queued, as the newest.
            self._queued.pop()
            return
        self._answering = None
        broken.set_disconnected()
        if broken.has_response:
            # Its response has already begun, so the refusal cannot take its place.
            self._close()

    def _linger(self) -> None:
        """End the connection after its last response, and discard input for a while first; see the module."""
        is_sending = bool(self._queued) or self._refusal is not None or not self._parser.is_between_requests
        self._queued.clear()
        self._refusal = self._parser.receiving = None
        # TLS cannot half-close, and a client may read until the close. So with TLS, linger only if input is pending.
        if self.transport.is_closing() or not self._may_linger or not (is_sending or self.transport.can_write_eof()):
            self._close()
            return
        self._linger_until_s = self._active_at_s + MAX_LINGER_S
        self._close_at(min(self._active_at_s + CLOSING_TIMEOUT_S, self._linger_until_s))
        self.update_reading()
        try:
            if self.transport.can_write_eof():
                self.transport.write_eof()
        except OSError:  # the client has reset the connection
            self._close()

    def _await_request(self) -> None:
        self._is_idle = self._parser.is_between_requests
        self._close_at(self._active_at_s + (self._idle_timeout_s if self._is_idle or self._queued else HEAD_TIMEOUT_S))

    def _close_at(self, at_s: float) -> None:
        """Move the deadline at which the connection closes.

        An earlier timer is left running, which saves a new timer for each request; it finds the new deadline when it
        fires.
        """
        self._close_at_s = at_s
        if at_s < self._timer_at_s:
            if self._timer is not None:
                self._timer.cancel()
            # Even a cancelled timer keeps its context, and that of a call refers back to this connection.
            self._timer = self._loop.call_at(at_s, self._check_deadline, context=Context())
            self._timer_at_s = at_s

    def _check_deadline(self) -> None:
        self._timer = None
        self._timer_at_s = math.inf
        if self._close_at_s > self._loop.time():
            self._close_at(self._close_at_s)
        elif not self.transport.is_closing():
            self._has_timed_out = True
            self.transport.close()

    def _close(self) -> None:
        if not self.transport.is_closing():  # after a second close, asyncio's TLS transport ignores abort
            self.transport.close()

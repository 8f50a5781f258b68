"""Finds REST calls in copies of the bytes of an HTTP/1.1 connection."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

import httptools

from ringward.tools.shadow.observed import MAX_CALL_BYTES, ComparisonQueue, ObservedCall, is_observed

_FIRST_FINAL = 200  # lower statuses are informational, and the real response follows


class Http1Observer:
    """Parses both directions of an HTTP/1.1 connection, and queues its complete calls."""

    def __init__(self, queue: ComparisonQueue) -> None:
        self._queue = queue
        self._open: deque[_CallInProgress] = deque()  # calls without a whole request or response
        self._requests = _RequestCallbacks(self._open, self._queue_if_complete)
        self._responses = _ResponseReader(self._open, self._queue_if_complete)

    @property
    def is_idle(self) -> bool:
        """True if no call is in progress."""
        return not self._open

    def client_sent(self, data: bytes) -> None:
        """Parse the client's next bytes, letting the errors of httptools through."""
        self._requests.parser.feed_data(data)

    def server_sent(self, data: bytes) -> None:
        """Parse the server's next bytes, letting the errors of httptools through."""
        self._responses.read(data)

    def goaway(self) -> bytes:
        """Return no bytes, since HTTP/1.1 has nothing like GOAWAY."""
        return b""

    def _queue_if_complete(self) -> None:
        """Queue the oldest call if it is complete."""
        # A server may answer before it has received the whole request.
        if not (self._open[0].is_sent and self._open[0].status):
            return
        call = self._open.popleft()
        self._queue.passed_on += 1
        if not call.is_observed:
            return
        if len(call.request) + len(call.response) > MAX_CALL_BYTES:
            self._queue.skip(call.path, "large requests or responses")
            return
        request = bytes(call.request)
        response = bytes(call.response)
        self._queue.put(
            ObservedCall(False, call.path, call.authorization, request, response, call.status, "", call.method)
        )


@dataclass(slots=True)
class _CallInProgress:
    """A call whose request or response is incomplete.

    Attributes:
        is_sent: Whether the request is complete.
        status: The status of the complete response; 0 until then.
        is_observed: Whether its bodies are kept; known once the request's head is complete.
    """

    is_sent: bool = False
    status: int = 0
    is_observed: bool = False
    method: str = ""
    path: str = ""
    authorization: str = ""
    request: bytearray = field(default_factory=bytearray)
    response: bytearray = field(default_factory=bytearray)


class _RequestCallbacks:
    """Has the methods that httptools calls as it reads requests."""

    def __init__(self, calls: deque[_CallInProgress], end: Callable[[], None]) -> None:
        self.parser = httptools.HttpRequestParser(self)
        self._calls = calls
        self._queue_if_complete = end

    def on_message_begin(self) -> None:
        self._calls.append(_CallInProgress())

    def on_url(self, url: bytes) -> None:
        self._calls[-1].path += url.decode(errors="replace")

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"authorization":
            self._calls[-1].authorization = value.decode(errors="replace")

    def on_headers_complete(self) -> None:
        call = self._calls[-1]
        call.method = self.parser.get_method().decode()
        call.path = call.path.partition("?")[0]
        call.is_observed = is_observed(call.path, call.method)

    def on_body(self, body: bytes) -> None:
        _add(self._calls[-1], self._calls[-1].request, body)

    def on_message_complete(self) -> None:
        self._calls[-1].is_sent = True
        self._queue_if_complete()


class _ResponseReader:
    """Has the methods that httptools calls as it reads responses."""

    def __init__(self, calls: deque[_CallInProgress], end: Callable[[], None]) -> None:
        self.parser = httptools.HttpResponseParser(self)
        self._calls = calls
        self._queue_if_complete = end
        self._head = b""

    def read(self, data: bytes) -> None:
        """Parse the next bytes."""
        if not (self._calls and self._calls[0].method == "HEAD"):
            self.parser.feed_data(data)
            return
        # The response to HEAD has a length but no body, which httptools would wait for. Skip it without the parser.
        self._head += data
        _, blank_line, rest = self._head.partition(b"\r\n\r\n")
        if blank_line:
            self._head = b""
            self._calls[0].status = _FIRST_FINAL
            self._queue_if_complete()
            self.read(rest)

    def on_body(self, body: bytes) -> None:
        _add(self._calls[0], self._calls[0].response, body)

    def on_message_complete(self) -> None:
        status = self.parser.get_status_code()
        if status >= _FIRST_FINAL:
            self._calls[0].status = status
            self._queue_if_complete()


def _add(call: _CallInProgress, body: bytearray, data: bytes) -> None:
    """Append data to the body of an observed call.

    One chunk beyond MAX_CALL_BYTES is kept, so that the excess is noticed at the end of the call.
    """
    if call.is_observed and len(call.request) + len(call.response) <= MAX_CALL_BYTES:
        body += data

"""Finds gRPC calls in copies of the bytes of an HTTP/2 connection.

Source: RFC 9113, RFC 7541, gRPC over HTTP/2.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import unquote

from hpack import Decoder

from ringward.tools.shadow.observed import MAX_CALL_BYTES, ComparisonQueue, ObservedCall, is_observed

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

_HEAD_BYTES = 9  # of a frame: length (3), type (1), flags (1) and stream id (4)
_MAX_HEADER_BYTES = 2**20
_MAX_CACHED_BLOCKS = 100  # cached header blocks in each direction of a connection
_MAX_TABLE_BYTES = 2**24  # generous, since client and server negotiate the real limit

_DATA = 0
_HEADERS = 1
_RST_STREAM = 3
_PUSH_PROMISE = 5
_CONTINUATION = 9
_END_STREAM = 0x1
_END_HEADERS = 0x4
_PADDED = 0x8
_PRIORITY = 0x20

_GO_AWAY = b"\x00\x00\x08\x07\x00\x00\x00\x00\x00" + b"\x7f\xff\xff\xff" + b"\x00\x00\x00\x00"
"""A GOAWAY frame: its head, the highest possible stream id so that every open stream may finish, and NO_ERROR."""


class CannotFollow(Exception):
    """A connection cannot be parsed, so its calls are no longer compared."""


class Http2Observer:
    """Parses both directions of an HTTP/2 connection, and queues its complete calls."""

    def __init__(self, queue: ComparisonQueue) -> None:
        self._queue = queue
        self._client = _HalfConnection(len(PREFACE))
        self._server = _HalfConnection(0)
        self._open: dict[int, _GrpcStream | None] = {}  # None for calls that are not observed

    @property
    def is_idle(self) -> bool:
        """True if no call is in progress."""
        return not self._open

    def client_sent(self, data: bytes) -> None:
        """Parse the client's next bytes, raising CannotFollow or an error of hpack if that fails."""
        for frame in self._client.frames(data):
            if (headers := self._client.headers_in(frame)) is not None:
                if frame.stream not in self._open:
                    self._begin(frame.stream, headers)
            elif frame.kind == _DATA:
                if stream := self._open.get(frame.stream):
                    self._add(frame.stream, stream.request, frame.content)
            elif frame.kind == _RST_STREAM:
                self._open.pop(frame.stream, None)
            stream = self._open.get(frame.stream)
            if stream and self._client.ends_stream(frame):
                stream.is_sent = True
                if stream.is_answered:
                    self._end(frame.stream)

    def server_sent(self, data: bytes) -> None:
        """Parse the server's next bytes, raising CannotFollow or an error of hpack if that fails."""
        for frame in self._server.frames(data):
            # Decode the headers of every stream, compared or not: they all update one HPACK table.
            headers = self._server.headers_in(frame)
            if stream := self._open.get(frame.stream):
                if headers is not None:
                    stream.trailers = headers
                elif frame.kind == _DATA:
                    self._add(frame.stream, stream.response, frame.content)
            if frame.kind == _RST_STREAM:
                self._open.pop(frame.stream, None)
            elif self._server.ends_stream(frame):
                if stream and not stream.is_sent:  # a server may answer before it has received the whole request
                    stream.is_answered = True
                else:
                    self._end(frame.stream)

    def goaway(self) -> bytes | None:
        """Return the frame that stops the client from starting new calls, or None if it cannot be sent now."""
        return _GO_AWAY if self._server.is_between_frames else None

    def _begin(self, number: int, headers: dict[bytes, bytes]) -> None:
        self._queue.passed_on += 1
        path = headers.get(b":path", b"").decode(errors="replace")
        authorization = headers.get(b"authorization", b"").decode(errors="replace")
        self._open[number] = _GrpcStream(path, authorization) if is_observed(path) else None

    def _add(self, number: int, body: bytearray, data: bytes) -> None:
        body += data
        stream = self._open[number]
        if stream and len(stream.request) + len(stream.response) > MAX_CALL_BYTES:
            self._open[number] = None
            self._queue.skip(stream.path, "large requests or responses")

    def _end(self, number: int) -> None:
        stream = self._open.pop(number, None)
        status = stream.trailers.get(b"grpc-status", b"") if stream else b""
        if stream and status.isdigit():
            message = unquote(stream.trailers.get(b"grpc-message", b"").decode(errors="replace"))
            request = bytes(stream.request)
            response = bytes(stream.response)
            self._queue.put(
                ObservedCall(True, stream.path, stream.authorization, request, response, int(status), message)
            )


@dataclass(slots=True)
class _GrpcStream:
    path: str
    authorization: str
    is_sent: bool = False
    is_answered: bool = False
    request: bytearray = field(default_factory=bytearray)
    response: bytearray = field(default_factory=bytearray)
    trailers: dict[bytes, bytes] = field(default_factory=dict)


class _Frame(NamedTuple):
    kind: int
    flags: int
    stream: int
    payload: bytes

    @property
    def content(self) -> bytes:
        """The payload without padding and priority."""
        begin = 0
        end = len(self.payload)
        if self.flags & _PADDED:
            begin = 1
            end = end - self.payload[0]
        if self.kind == _HEADERS and self.flags & _PRIORITY:
            begin += 5
        return self.payload[begin:end]


class _HalfConnection:
    """Parses one direction of a connection into frames and header blocks.

    The header blocks share one HPACK table, so all of them must be decoded.
    """

    def __init__(self, preface_bytes: int) -> None:
        self._preface_bytes = preface_bytes
        self._waiting = bytearray()
        self._decoder = Decoder(_MAX_HEADER_BYTES)
        self._decoder.max_allowed_table_size = _MAX_TABLE_BYTES
        self._block: bytearray | None = None  # a header block that continues in the next frame
        self._block_ends_stream = False
        self._has_sent = False
        self._header_cache: dict[bytes, dict[bytes, bytes]] = {}  # a cache, since decoding takes most of the time

    @property
    def is_between_frames(self) -> bool:
        """Whether a frame of our own could be inserted here."""
        return self._has_sent and not self._waiting and self._block is None

    def frames(self, data: bytes) -> Iterator[_Frame]:
        """Add received bytes, and yield the frames that are now complete."""
        waiting = self._waiting
        waiting += data
        if self._preface_bytes:
            if len(waiting) < self._preface_bytes:
                return
            del waiting[: self._preface_bytes]
            self._preface_bytes = 0
        at = 0
        while len(waiting) >= at + _HEAD_BYTES:
            end = at + _HEAD_BYTES + int.from_bytes(waiting[at : at + 3])
            if len(waiting) < end:
                break
            stream = int.from_bytes(waiting[at + 5 : at + _HEAD_BYTES]) & 0x7FFFFFFF
            yield _Frame(waiting[at + 3], waiting[at + 4], stream, bytes(waiting[at + _HEAD_BYTES : end]))
            self._has_sent = True
            at = end
        del waiting[:at]

    def headers_in(self, frame: _Frame) -> dict[bytes, bytes] | None:
        """Return the headers that this frame completes, or None."""
        if frame.kind == _HEADERS:
            self._block = bytearray(frame.content)
            self._block_ends_stream = bool(frame.flags & _END_STREAM)
        elif frame.kind == _CONTINUATION and self._block is not None:
            self._block += frame.payload
        elif frame.kind == _PUSH_PROMISE:
            raise CannotFollow("the server pushes, which gRPC does not")
        else:
            return None
        if len(self._block) > _MAX_HEADER_BYTES:
            raise CannotFollow("headers without end")
        if not frame.flags & _END_HEADERS:
            return None
        block = bytes(self._block)
        self._block = None
        return self._header_cache.get(block) or self._decoded(block)

    def _decoded(self, block: bytes) -> dict[bytes, bytes]:
        """Decode a header block, and cache the result if that is safe."""
        table = self._decoder.header_table
        max_size = table.maxsize
        count = len(table.dynamic_entries)
        newest = table.dynamic_entries[0] if count else None
        headers = dict(self._decoder.decode(block, raw=True))
        entries = table.dynamic_entries
        # A block refers to the HPACK table by index, so cached results hold only while the table is unchanged.
        if table.maxsize != max_size or len(entries) != count or (entries and entries[0] is not newest):
            self._header_cache.clear()
        elif len(self._header_cache) < _MAX_CACHED_BLOCKS:
            self._header_cache[block] = headers
        return headers

    def ends_stream(self, frame: _Frame) -> bool:
        """Return whether the frame is the last of its stream."""
        if frame.kind == _DATA:
            return bool(frame.flags & _END_STREAM)
        return frame.kind in {_HEADERS, _CONTINUATION} and self._block is None and self._block_ends_stream

"""Reads one HTTP request and writes its response, or the error as a google.rpc.Status."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

import structlog
from google.rpc.status_pb2 import Status
from grpc import StatusCode

from ringward.api.errors import LimitRefusal, code_of, refusal_of, rich_status, status_of, status_of_bug
from ringward.api.ignored_input import warn_ignored
from ringward.api.limits.request_memory import Reservation
from ringward.api.limits.time_limits import parse_timeout
from ringward.api.observation.observation import RecordedCall
from ringward.api.rest.json_form import print_json, to_object
from ringward.model.current_call import MAX_CHARACTERS, REQUEST_ID, current_call, usable_id
from ringward.model.errors import AuthzError, DeadlineExceeded, LimitExceeded, StorageFailed, Unauthenticated
from ringward.transport.http.request import HttpRequest, encode_headers

RPC_HEADERS = {"Grpc-Metadata-Content-Type": "application/grpc", "Cache-Control": "no-store"}
BODY_TIMEOUT_S = 30.0
"""How long a body may take to arrive; meanwhile its call holds a slot of the concurrency limit."""

PathFields = tuple[tuple[str, str], ...]
"""The fields of a request that are in its path, each with its value."""

_JSON_HEADERS = encode_headers({**RPC_HEADERS, "Content-Type": "application/json"}.items())

log = structlog.get_logger(__name__)


class Exchange:
    """The HTTP request of an RPC, and its response.

    Args:
        cors_headers: The encoded CORS headers for the response.
    """

    __slots__ = ("_cors_headers", "path_fields", "request")

    def __init__(self, request: HttpRequest, path_fields: PathFields, cors_headers: bytes) -> None:
        self.request = request
        self.path_fields = path_fields
        self._cors_headers = cors_headers

    @property
    def tenant(self) -> str:
        """The tenant in the path, not validated; empty if there is none."""
        return self.path_fields[0][1] if self.path_fields else ""

    def timeout_s(self) -> float | None:
        """Return the timeout in the ``Grpc-Timeout`` header, or None without one.

        Raises InvalidRequest for a malformed header.
        """
        header = self.request.headers.get("grpc-timeout")
        return None if header is None else parse_timeout(header)

    async def read_body(self, max_bytes: int, reservation: Reservation) -> bytes:
        """Read and return the whole body.

        Raises LimitExceeded, without reading further, as soon as it is known to exceed ``max_bytes``. Also raises as
        ``Reservation.receive``, DeadlineExceeded for a body that does not arrive in time, and ClientLeft.
        """
        if self.request.declared_bytes > max_bytes:
            raise body_too_large(max_bytes)
        if self.request.is_complete:
            return await self._read_pieces(max_bytes, reservation)
        current_call().outcome_of_leaving = "invalid"  # a slow sender is no failure of the node
        try:
            async with asyncio.timeout(BODY_TIMEOUT_S):
                body = await self._read_pieces(max_bytes, reservation)
        except TimeoutError as error:
            raise DeadlineExceeded(f"the body did not arrive within {BODY_TIMEOUT_S:.0f} s") from error
        current_call().outcome_of_leaving = None
        return body

    async def _read_pieces(self, max_bytes: int, reservation: Reservation) -> bytes:
        body = bytearray()
        while piece := await self.request.read():
            body += piece
            if len(body) > max_bytes:
                raise body_too_large(max_bytes)
            reservation.receive(len(piece))
        return bytes(body)

    def respond(self, body: bytes, http_status: int = 200, headers: Collection[tuple[str, str]] = ()) -> None:
        """Send a whole response."""
        self.request.respond(http_status, self._encoded(headers), body)

    def refuse(self, error: Exception, rpc: str, record: RecordedCall) -> None:
        """Send the response for an error, and note it in the record."""
        if limited := refusal_of(error):
            record.failed(StatusCode.RESOURCE_EXHAUSTED, error)
            self.send_refusal(limited)
            return
        refusal = ErrorResponse.of(error, rpc)
        record.failed(code_of(error), error)
        self.respond(refusal.body, refusal.http_status, refusal.headers.items())

    def send_refusal(self, refusal: LimitRefusal) -> None:
        """Send the cached response for a limit."""
        http_status, headers, body = _response_to(refusal)
        self.request.respond(http_status, self._encoded(()) + headers, body)

    def begin(self, http_status: int = 200, headers: Collection[tuple[str, str]] = ()) -> None:
        """Send the head of a response that has many lines, unless it is sent already."""
        if not self.request.has_response:
            self.request.begin_stream(http_status, self._encoded(headers))

    async def send_line(self, line: bytes | bytearray) -> None:
        """Send a line, once the client has taken enough of the earlier ones."""
        self.begin()
        await self.request.send_chunk(line)

    def end(self) -> None:
        """End the stream of lines."""
        self.begin()
        self.request.end_stream()

    def _encoded(self, headers: Collection[tuple[str, str]]) -> bytes:
        """Return all headers of the response, encoded.

        They echo the request id that the client has given.
        """
        if given_id := self.request.headers.get(REQUEST_ID):
            if usable_id(given_id):
                headers = ((REQUEST_ID, given_id), *headers)
            else:
                hint = f"use up to {MAX_CHARACTERS} printable ASCII characters"
                warn_ignored("", "the value of the header", hint, name=REQUEST_ID)
        common = _JSON_HEADERS + self._cors_headers
        return common + encode_headers(headers) if headers else common


def body_too_large(max_bytes: int) -> LimitExceeded:
    """Return the error for a body over the limit."""
    return LimitExceeded(f"the body is larger than {max_bytes} bytes")


class ErrorResponse(NamedTuple):
    """The HTTP response for an error.

    Attributes:
        content: The JSON object ``{"code": …, "message": …, "details": […]}``.
    """

    http_status: int
    content: Mapping[str, Any]
    headers: Mapping[str, str]

    @classmethod
    def of(cls, error: Exception, rpc: str) -> ErrorResponse:
        """Return the response for an error.

        An unexpected exception is logged, and the client gets no details.
        """
        if not isinstance(error, AuthzError):
            log.exception("call failed", method=rpc, exc_info=error)
            return cls(500, to_object(status_of_bug()), {})
        if isinstance(error, StorageFailed):
            log.error("the store failed", method=rpc, error=str(error))
        return cls(status_of(error).http, to_object(rich_status(error)), _headers(error))

    @classmethod
    def plain(cls, http_status: int, code: StatusCode, message: str) -> ErrorResponse:
        """Return a response without details."""
        number: int = code.value[0]
        return cls(http_status, to_object(Status(code=number, message=message)), {})

    @property
    def body(self) -> bytes:
        """The content, ready to be sent."""
        return print_json(self.content)

    @property
    def line(self) -> bytes:
        """The content as the line that ends a stream."""
        return print_json({"error": self.content}) + b"\n"


@lru_cache(256)
def _response_to(refusal: LimitRefusal) -> tuple[int, bytes, bytes]:
    response = ErrorResponse.of(refusal.error, "")
    return response.http_status, encode_headers(response.headers.items()), response.body


def _headers(error: AuthzError) -> Mapping[str, str]:
    if isinstance(error, Unauthenticated):
        return {"WWW-Authenticate": "Bearer"}
    if isinstance(error, LimitExceeded) and error.retry_after_s is not None:
        return {"Retry-After": str(math.ceil(error.retry_after_s))}
    return {}

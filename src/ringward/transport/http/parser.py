"""Parses the requests of one connection with httptools, and refuses those that RFC 9112 does not allow.

httptools checks the syntax and conflicting lengths. The version, the host and the transfer coding are checked here.
"""

from __future__ import annotations

import re
from collections import deque

import httptools

from ringward.model.errors import AuthzError
from ringward.transport.http.request import HttpRequest, RequestConnection, encode_headers

MAX_HEAD_BYTES = 64 * 1024
"""The limit on consecutive bytes outside of a body: a request's head, its trailers, or the heads of chunks.

The parser joins the parts of a header in quadratic time, and holds any number of them. The pieces in which a head
begins and ends may go uncounted, so a head that is up to two pieces longer can pass.
"""

_PIECE_BYTES = 16 * 1024  # parsed before the limit of the head is checked again
_HOST = re.compile(r"[\w.:\[\]~%!$&'()*+,;=-]*", re.ASCII)
_ABSOLUTE_TARGET = re.compile(rb"https?://([^/?#]+)(.*)", re.IGNORECASE)
# Repeated headers that are joined with commas: lists (RFC 9110 §5.3), and Host, so that a second one is refused.
_JOINED = frozenset(
    {"accept", "access-control-request-headers", "connection", "host", "tracestate", "transfer-encoding"}
)


class InvalidHttp(AuthzError):
    """An invalid request, after which the connection cannot continue.

    The message is the body of the response.
    """

    def __init__(self, message: str, http_status: int = 400) -> None:
        super().__init__(message)
        self.http_status = http_status


class RequestParser:
    """Turns bytes into requests.

    The ``on_`` methods are the callbacks of httptools.

    Attributes:
        queued: The requests whose heads have arrived, for the connection to take.
        receiving: The request whose body is arriving; set it to None to skip the rest.
        is_between_requests: Whether a request has ended, and no other has begun.
    """

    def __init__(self, connection: RequestConnection) -> None:
        self.queued: deque[HttpRequest] = deque()
        self.receiving: HttpRequest | None = None
        self.is_between_requests = False
        self._connection = connection
        self._parser = self._new_parser()
        self._url = b""
        self._headers: dict[str, str] = {}
        self._head_bytes = 0
        self._head_without_upgrade = b""
        self._valid_host = ""

    def feed(self, data: bytes) -> None:
        """Parse the next bytes.

        Raises InvalidHttp, after which no more may be fed.
        """
        while data:
            piece = data[:_PIECE_BYTES]
            data = data[_PIECE_BYTES:]
            self._head_bytes += len(piece)
            try:
                self._parser.feed_data(piece)
            except httptools.HttpParserUpgrade as upgrade:
                # No upgrade is offered (RFC 9110 §7.8), but the parser has skipped the body: parse the request again.
                self._parser = self._new_parser()
                data = self._head_without_upgrade + piece[upgrade.args[0] :] + data
            except httptools.HttpParserError as error:
                # httptools wraps the exceptions of our callbacks in its own.
                if isinstance(ours := error.__context__, InvalidHttp):
                    raise InvalidHttp(str(ours), ours.http_status) from None
                raise InvalidHttp("Invalid HTTP request received.") from None
            if self._head_bytes > MAX_HEAD_BYTES:
                status = 414 if len(self._url) > MAX_HEAD_BYTES // 2 else 431
                raise InvalidHttp(f"the target and the headers are larger than {MAX_HEAD_BYTES} bytes", status)

    def close(self) -> None:
        """Drop the requests, and the references that would keep the connection until a garbage collection."""
        self.queued.clear()
        self.receiving = None
        del self._parser, self._connection

    def on_message_begin(self) -> None:
        """Note the first byte of a request; empty lines before it do not count."""
        self.is_between_requests = False

    def on_url(self, url: bytes) -> None:
        """Take a piece of the request target."""
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        """Take a header or a trailer; of several with one name the first counts, unless its value is a list."""
        key = name.lower().decode("latin-1")
        if key not in self._headers:
            self._headers[key] = value.rstrip().decode("latin-1")
        elif key in _JOINED:
            self._headers[key] += ", " + value.rstrip().decode("latin-1")

    def on_headers_complete(self) -> None:
        """Validate the head, and queue the request.

        An exception becomes an error of the parser.
        """
        parser = self._parser
        url = self._url
        headers = self._headers
        self._url = b""
        self._headers = {}
        self._head_bytes = 0
        method = parser.get_method()
        version = parser.get_http_version()
        # Skip the check in the usual case: HTTP/1.1 with the host that this connection has already validated.
        if version != "1.1" or headers.get("host") != self._valid_host or "transfer-encoding" in headers:
            _check_head(version, headers)
            self._valid_host = headers.get("host", "")
        if parser.should_upgrade():
            # Keep the head for feed() to parse again. CONNECT has no such header, so it is refused here.
            del headers["upgrade"]
            line = b"%b %b HTTP/%b\r\n" % (method, url, version.encode())
            self._head_without_upgrade = line + encode_headers(headers.items()) + b"\r\n"
            return
        if url[:1] != b"/" and url != b"*":
            headers["host"], url = _split_absolute(url)
        request = self.receiving = HttpRequest(self._connection, method.decode(), url, headers)
        request.is_http_1_0 = version == "1.0"
        request.keep_alive = not request.is_http_1_0 and parser.should_keep_alive()
        self.queued.append(request)

    def on_body(self, body: bytes) -> None:
        """Take a piece of the body."""
        self._head_bytes = 0
        if self.receiving is not None:
            self.receiving.add_body(body)

    def on_message_complete(self) -> None:
        """End the body, and drop its trailers."""
        self._head_bytes = 0
        self._headers.clear()
        self.is_between_requests = True
        if self.receiving is not None:
            self.receiving.end_body()
            self.receiving = None

    def _new_parser(self) -> httptools.HttpRequestParser:
        parser = httptools.HttpRequestParser(self)
        # Ignore data after "Connection: close" instead of failing, so that the request before it is answered.
        parser.set_dangerous_leniencies(lenient_data_after_close=True)
        return parser


def _check_head(version: str, headers: dict[str, str]) -> None:
    """Raise InvalidHttp for a wrong version, host or transfer coding.

    Source: RFC 9112 §2.3, §3.2, §6.1.
    """
    if version not in ("1.0", "1.1"):
        raise InvalidHttp(f"expected HTTP/1.1 or HTTP/1.0, got HTTP/{version}", 505)
    if "host" in headers:
        _check_host(headers["host"])
    elif version == "1.1":
        raise InvalidHttp("the header Host is missing")
    if (coding := headers.get("transfer-encoding")) is None:
        return
    if version == "1.0":
        raise InvalidHttp("HTTP/1.0 has no Transfer-Encoding; send Content-Length")
    codings = coding.lower().replace(",", " ").split()
    if codings != ["chunked"]:
        status = 501 if codings[-1:] == ["chunked"] else 400
        raise InvalidHttp(f"Transfer-Encoding: expected chunked, got {coding[:200]!r}", status)


def _check_host(host: str) -> None:
    if not _HOST.fullmatch(host):
        raise InvalidHttp(f"Host: expected one host with an optional port, got {host[:200]!r}")


def _split_absolute(url: bytes) -> tuple[str, bytes]:
    """Split a target in absolute form into its host, and its path with the query.

    Source: RFC 9112 §3.2.2.
    """
    found = _ABSOLUTE_TARGET.fullmatch(url)
    if found is None or b"@" in found[1]:
        raise InvalidHttp("the target must be a path, or an http or https URL without a user")
    host = found[1].decode("latin-1")
    _check_host(host)
    return host, b"/" + found[2].removeprefix(b"/")

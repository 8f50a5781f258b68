"""HTTP/1.1 as RFC 9112 has it: framing, refusals, and how connections end. Each test runs on both event loops."""

from __future__ import annotations

import asyncio
import inspect
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from functools import wraps
from typing import Any

import pytest
import trustme
import uvloop

from ringward.transport.http import connection, server
from ringward.transport.http.connection import KeepAlive
from ringward.transport.http.request import ClientLeft, HttpRequest
from ringward.transport.http.server import HttpServer
from tests.support.certificates import issue
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S, PATIENCE_S

LARGE = 8 * 2**20  # more than the sockets hold
CHUNKS = b"1\r\na\r\n0\r\n\r\n"


def request(target: str = "/", *headers: str, body: bytes = b"", version: str = "1.1") -> bytes:
    return "\r\n".join([f"POST {target} HTTP/{version}", "host: node", *headers, "", ""]).encode() + body


def on_both_loops(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """A node runs on uvloop where there is one, and its transports close differently."""

    @wraps(test)
    def run(**arguments: Any) -> None:
        for new_loop in (asyncio.new_event_loop, uvloop.new_event_loop):
            with asyncio.Runner(loop_factory=new_loop) as runner:
                runner.run(asyncio.wait_for(test(**arguments), PATIENCE_S))

    run.__signature__ = inspect.signature(test)
    del run.__wrapped__
    return run


@pytest.fixture(autouse=True)
def _no_limit_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HEAD_TIMEOUT_S", "CLOSING_TIMEOUT_S", "MAX_LINGER_S"):
        monkeypatch.setattr(connection, name, NEVER_S)
    monkeypatch.setattr(server, "LAST_REQUEST_S", NEVER_S)


class Peer:
    """A server and one connection to it. /refuse does not read the body, /wait waits, /stream sends two lines."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def __init__(self, idle_timeout_s: float = NEVER_S, **options: Any) -> None:
        self.seen: list[HttpRequest] = []
        self.may_answer = asyncio.Event()
        self.is_draining = False
        keep_alive = KeepAlive(idle_timeout_s, is_draining=lambda: self.is_draining)
        self.server = HttpServer(self._answer, host="127.0.0.1", port=0, keep_alive=keep_alive, **options)

    @property
    def address(self) -> tuple[str, int]:
        return "127.0.0.1", int(self.server.url.rpartition(":")[2])

    async def ask(self, data: bytes = b"") -> tuple[int, bool]:
        """Send bytes and read one response: its status, and whether it announces the close."""
        if data:
            self.writer.write(data)
            await self.writer.drain()
        head = await self.reader.readuntil(b"\r\n\r\n")
        await self.reader.readexactly(int(head.partition(b"content-length: ")[2].partition(b"\r")[0] or 0))
        return int(head.split()[1]), b"connection: close" in head

    async def until(self, condition: Callable[[], object]) -> None:
        async def holds() -> bool:
            return bool(condition())

        await eventually(holds)

    async def _answer(self, asked: HttpRequest) -> None:
        self.seen.append(asked)
        if asked.path == "/refuse":
            asked.respond(401, b"", b"")
            return
        try:
            while await asked.read():
                pass
        except ClientLeft:
            return
        if asked.path == "/wait":
            await self.may_answer.wait()
        if asked.path == "/stream":
            asked.begin_stream(200, b"")
            await asked.send_chunk(b"one\n")
            await asked.send_chunk(b"two\n")
            asked.end_stream()
        else:
            asked.respond(200, b"", b"")


@asynccontextmanager
async def connected(*, is_encrypted: bool = False, **options: Any) -> AsyncIterator[Peer]:
    trusting = None
    if is_encrypted:
        issue(trustme.CA()).configure_cert(options.setdefault("ssl_context", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)))
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    peer = Peer(**options)
    await peer.server.start()
    peer.reader, peer.writer = await asyncio.open_connection(*peer.address, ssl=trusting)
    try:
        yield peer
    finally:
        peer.may_answer.set()
        peer.writer.transport.abort()
        await peer.server.stop(0)


# --- framing ---

INVALID = {
    "no host": (b"GET / HTTP/1.1\r\n\r\n", 400),
    "two hosts": (request("/", "host: node"), 400),
    "invalid host": (b"GET / HTTP/1.1\r\nhost: a/b\r\n\r\n", 400),
    "user in the target": (request("http://ann@node/"), 400),
    "other scheme": (request("ftp://node/"), 400),
    "HTTP/0.9": (b"GET /\r\n\r\n", 505),
    "HTTP/2.0": (request(version="2.0"), 505),
    "unknown coding": (request("/", "transfer-encoding: gzip, chunked", body=CHUNKS), 501),
    "codings in two lines": (request("/", "transfer-encoding: gzip", "transfer-encoding: chunked", body=CHUNKS), 501),
    "not chunked": (request("/", "transfer-encoding: identity"), 400),
    "chunks in HTTP/1.0": (request("/", "transfer-encoding: chunked", body=CHUNKS, version="1.0"), 400),
    "length and chunks": (request("/", "content-length: 1", "transfer-encoding: chunked", body=CHUNKS), 400),
    "two lengths": (request("/", "content-length: 0", "content-length: 1"), 400),
    "signed length": (request("/", "content-length: +0"), 400),
    "blank before the colon": (request("/", "content-length : 0"), 400),
    "folded header": (request("/", "a: b", " c"), 400),
    "bare line feed": (request("/", "a: b\nc: d"), 400),
    "bare line feed in a chunk": (request("/", "transfer-encoding: chunked", body=b"1\na\r\n0\r\n\r\n"), 400),
    "long target": (request("/" + "x" * 100_000), 414),
    "long header": (request("/", "x: " + "y" * 100_000), 431),
}


@pytest.mark.parametrize(("invalid", "status"), INVALID.values(), ids=INVALID)
@on_both_loops
async def test_an_invalid_request_is_refused_in_its_turn_and_ends_the_connection(invalid: bytes, status: int) -> None:
    async with connected() as peer:
        assert await peer.ask(request("/before") + invalid + request("/after")) == (200, False)
        assert (await peer.ask(), await peer.reader.read()) == ((status, True), b"")
        assert [each.path for each in peer.seen] == ["/before"]


@pytest.mark.parametrize(("path", "statuses"), [("/", [b"400"]), ("/refuse", [b"401"])])
@on_both_loops
async def test_a_body_that_turns_invalid_gets_exactly_one_response(path: str, statuses: list[bytes]) -> None:
    async with connected() as peer:
        peer.writer.write(request(path, "transfer-encoding: chunked"))
        await peer.until(lambda: peer.seen)
        peer.writer.write(b"no chunk\r\n")
        assert [each[:3] for each in (await peer.reader.read()).split(b"HTTP/1.1 ")[1:]] == statuses


@on_both_loops
async def test_a_head_of_64_kib_is_accepted() -> None:
    room = 64 * 1024 - len(request("/", "x: "))
    async with connected() as peer:
        assert await peer.ask(request("/", "x: " + "y" * room)) == (200, False)


@on_both_loops
async def test_header_values_are_trimmed_and_lists_joined() -> None:
    lines = ("a: \tb c \t", "tracestate: a=1", "Tracestate: b=2", f"content-length: {'0' * 5_000}1")
    async with connected() as peer:
        await peer.ask(request("/", *lines, body=b"x"))
    (asked,) = peer.seen
    assert (asked.headers["a"], asked.headers["tracestate"], asked.declared_bytes) == ("b c", "a=1, b=2", 1)


@pytest.mark.parametrize(
    ("target", "host", "path"), [("http://other:1/a?b", "other:1", "/a"), ("HTTPS://[::1]?b", "[::1]", "/")]
)
@on_both_loops
async def test_an_absolute_target_replaces_the_host(target: str, host: str, path: str) -> None:
    async with connected() as peer:
        await peer.ask(request(target))
    assert [(each.headers["host"], each.path, each.query) for each in peer.seen] == [(host, path, b"b")]


@on_both_loops
async def test_http_1_0_needs_no_host_and_gets_neither_chunks_nor_100_continue() -> None:
    async with connected() as peer:
        peer.writer.write(b"POST /stream HTTP/1.0\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n")
        await peer.until(lambda: peer.seen)
        peer.writer.write(b"x")
        head, _, body = (await peer.reader.read()).partition(b"\r\n\r\n")
    assert (head.split()[1], b"transfer-encoding" in head, body) == (b"200", False, b"one\ntwo\n")


# --- early responses ---


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("header", ["connection: close", "connection: keep-alive"])
@on_both_loops
async def test_a_client_can_finish_a_large_body_and_read_its_refusal(header: str, is_encrypted: bool) -> None:
    async with connected(is_encrypted=is_encrypted) as peer:
        assert await peer.ask(request("/refuse", header, f"content-length: {LARGE}", body=bytes(LARGE))) == (401, True)


@on_both_loops
async def test_a_refusal_before_100_continue_ends_the_connection() -> None:
    """The client may leave the body out, and its next request would be taken for it."""
    async with connected() as peer:
        assert await peer.ask(request("/refuse", "expect: 100-continue", "content-length: 5")) == (401, True)


@on_both_loops
async def test_a_small_body_after_its_refusal_is_skipped() -> None:
    async with connected() as peer:
        assert await peer.ask(request("/refuse", "content-length: 5")) == (401, False)
        assert await peer.ask(b"12345" + request()) == (200, False)


@pytest.mark.parametrize("limit", ["CLOSING_TIMEOUT_S", "MAX_LINGER_S"])
@on_both_loops
async def test_lingering_is_bounded(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, limit, 0.01)
    async with connected() as peer:
        await peer.ask(request("/refuse", f"content-length: {LARGE}"))
        await peer.until(lambda: not peer.server._connections)


# --- half-closed connections ---


@on_both_loops
async def test_a_half_closed_connection_gets_all_its_responses() -> None:
    async with connected() as peer:
        peer.writer.write(request() + request("/wait"))
        peer.writer.write_eof()
        await peer.until(lambda: len(peer.seen) == 2 and not peer.seen[1].keep_alive)
        peer.may_answer.set()
        assert [await peer.ask(), await peer.ask(), await peer.reader.read()] == [(200, False), (200, True), b""]


@on_both_loops
async def test_a_half_closed_connection_counts_as_lost_after_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "CLOSING_TIMEOUT_S", 0.01)
    async with connected() as peer:
        peer.writer.write(request("/wait"))
        peer.writer.write_eof()
        await peer.until(lambda: peer.seen and peer.seen[0].is_disconnected)


@on_both_loops
async def test_a_client_that_hangs_up_is_not_taken_for_a_half_closed_one() -> None:
    async with connected() as peer:
        peer.writer.write(request("/wait"))
        await peer.until(lambda: peer.seen)
        peer.writer.close()
        await peer.until(lambda: peer.seen[0].is_disconnected)


# --- idle connections ---


@on_both_loops
async def test_an_idle_connection_is_closed_after_the_idle_timeout() -> None:
    async with connected(idle_timeout_s=0.01) as peer:
        assert (await peer.ask(request()), await peer.reader.read()) == ((200, False), b"")


@pytest.mark.parametrize("is_pipelined", [False, True])
@on_both_loops
async def test_an_unfinished_request_has_the_short_limit(is_pipelined: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async with connected() as peer:
        await peer.ask(request())
        monkeypatch.setattr(connection, "HEAD_TIMEOUT_S", 0.01)
        if is_pipelined:
            await peer.ask(request() + b"PO")
        else:
            peer.writer.write(b"PO")
        assert await peer.reader.read() == b""


@on_both_loops
async def test_a_skipped_body_and_an_empty_line_leave_the_connection_idle() -> None:
    async with connected(idle_timeout_s=0.01) as peer:
        await peer.ask(request("/refuse", "content-length: 5"))
        peer.writer.write(b"12345\r\n")
        assert await peer.reader.read() == b""


# --- draining and stopping ---


@on_both_loops
async def test_draining_closes_the_connection_with_the_last_pipelined_response() -> None:
    async with connected() as peer:
        peer.writer.write(request("/wait") + request())
        await peer.until(lambda: peer.seen)
        peer.is_draining = True
        peer.may_answer.set()
        assert [await peer.ask(), await peer.ask(), await peer.reader.read()] == [(200, False), (200, True), b""]


@on_both_loops
async def test_requests_after_the_last_response_are_dropped_without_a_reset() -> None:
    async with connected() as peer:
        peer.is_draining = True
        peer.writer.write(request())
        await peer.until(lambda: peer.seen and peer.seen[0].is_answered)
        assert await peer.ask(request("/late", f"content-length: {LARGE}", body=bytes(LARGE))) == (200, True)
        assert (await peer.reader.read(), len(peer.seen)) == (b"", 1)


@on_both_loops
async def test_stopping_answers_one_more_request_on_a_connection_in_use() -> None:
    async with connected() as peer, asyncio.TaskGroup() as group:
        await peer.ask(request())
        group.create_task(peer.server.stop(NEVER_S))
        await peer.until(lambda: peer.server._socket.fileno() < 0)
        assert await peer.ask(request()) == (200, True)
        peer.writer.close()


@on_both_loops
async def test_stopping_answers_connections_that_wait_to_be_accepted() -> None:
    async with connected() as peer:
        peer.writer.close()
        with ExitStack() as stack:
            clients = [stack.enter_context(socket.create_connection(peer.address)) for _ in range(20)]
            for client in clients:
                client.sendall(request())
                client.shutdown(socket.SHUT_WR)
            await peer.server.stop(NEVER_S)
            assert {client.recv(12) for client in clients} == {b"HTTP/1.1 200"}


@pytest.mark.parametrize("is_encrypted", [False, True])
@on_both_loops
async def test_stopping_does_not_wait_for_idle_clients(is_encrypted: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "LAST_REQUEST_S", 0.01)
    monkeypatch.setattr(server, "_FINAL_DRAIN_S", 0.01)
    async with connected(is_encrypted=is_encrypted) as peer:
        await peer.ask(request())
        peer.writer.transport.pause_reading()  # as in a pool: the end of TLS is not confirmed
        await peer.server.stop(NEVER_S)

"""The HTTP listener: connection limits, eviction and concurrent TLS handshakes."""

from __future__ import annotations

import asyncio
import os
import resource
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager

import pytest
import trustme
from starlette.types import Receive, Scope, Send

from ringward.transport.http.asgi import asgi_handler
from ringward.transport.http.server import HttpServer
from tests.support.certificates import issue
from tests.support.patience import PATIENCE_S

MOST = 3
TOGETHER = 10
REQUEST = b"GET /%s HTTP/1.1\r\nhost: localhost\r\n\r\n"


class App:
    """Answers at once, or to /slow when it may."""

    def __init__(self) -> None:
        self.slow = 0
        self.is_busy = asyncio.Event()
        self.may_answer = asyncio.Event()

    async def __call__(self, scope: Scope, _receive: Receive, send: Send) -> None:
        if scope["path"] == "/slow":
            self.slow += 1
            if self.slow == MOST:
                self.is_busy.set()
            await self.may_answer.wait()
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"0")]})
        await send({"type": "http.response.body"})


class Wire:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def ask(self, path: bytes = b"") -> None:
        self.writer.write(REQUEST % path)
        await self.writer.drain()

    async def is_answered(self) -> bool:
        async with asyncio.timeout(PATIENCE_S):
            return (await self.reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")

    async def is_closed(self) -> bool:
        async with asyncio.timeout(PATIENCE_S):
            try:
                return await self.reader.read() == b""
            except ConnectionError:
                return True


@asynccontextmanager
async def serving(app: App, context: ssl.SSLContext | None = None) -> AsyncIterator[HttpServer]:
    server = HttpServer(asgi_handler(app), host="127.0.0.1", port=0, ssl_context=context, max_connections=MOST)
    await server.start()
    try:
        yield server
    finally:
        app.may_answer.set()
        await server.stop(0)


def address_of(server: HttpServer) -> tuple[str, int]:
    host, _, port = server.url.rpartition("/")[2].rpartition(":")
    return host, int(port)


@asynccontextmanager
async def connected(server: HttpServer, **options: object) -> AsyncIterator[Wire]:
    reader, writer = await asyncio.open_connection(*address_of(server), **options)
    try:
        yield Wire(reader, writer)
    finally:
        writer.transport.abort()


@pytest.fixture
def encrypted() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(trustme.CA()).configure_cert(context)
    return context


@pytest.fixture
def trusting() -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


async def test_new_connection_evicts_the_longest_idle() -> None:
    async with serving(App()) as server, connected(server) as first, connected(server) as second:
        for wire in (second, first):
            await wire.ask()
            assert await wire.is_answered()
        async with connected(server) as third, connected(server) as fourth:
            await fourth.ask()
            assert await fourth.is_answered()
            assert await second.is_closed()
            for wire in (first, third):
                await wire.ask()
                assert await wire.is_answered()


async def test_busy_connection_is_never_evicted() -> None:
    app = App()
    async with serving(app) as server, connected(server) as a, connected(server) as b, connected(server) as c:
        for wire in (a, b, c):
            await wire.ask(b"slow")
        async with asyncio.timeout(PATIENCE_S):
            await app.is_busy.wait()
        async with connected(server) as late:
            assert await late.is_closed()
        app.may_answer.set()
        for wire in (a, b, c):
            assert await wire.is_answered()
        async with connected(server) as later:
            await later.ask()
            assert await later.is_answered()


@pytest.fixture
def no_more_files() -> Iterator[Callable[[], None]]:
    """Has this process open no further file until the test ends."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)

    def forbid() -> None:
        lowest_free = os.dup(0)
        os.close(lowest_free)
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free, hard))

    yield forbid
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def test_idle_connection_is_evicted_when_file_descriptors_run_out(no_more_files: Callable[[], None]) -> None:
    async with serving(App()) as server, connected(server) as idle:
        await idle.ask()
        assert await idle.is_answered()
        with socket.socket() as late:
            late.setblocking(False)
            no_more_files()
            loop = asyncio.get_running_loop()
            async with asyncio.timeout(PATIENCE_S):
                await loop.sock_connect(late, address_of(server))
                await loop.sock_sendall(late, REQUEST % b"")
                assert (await loop.sock_recv(late, 100)).startswith(b"HTTP/1.1 200")


async def test_clients_without_a_handshake_do_not_block_others(
    encrypted: ssl.SSLContext, trusting: ssl.SSLContext
) -> None:
    async with serving(App(), encrypted) as server:
        with ExitStack() as silent:
            for _ in range(MOST + 2):
                silent.enter_context(socket.create_connection(address_of(server)))
            async with connected(server, ssl=trusting) as wire:
                await wire.ask()
                assert await wire.is_answered()


async def test_plaintext_on_a_tls_port_is_disconnected(encrypted: ssl.SSLContext) -> None:
    async with serving(App(), encrypted) as server, connected(server) as wire:
        await wire.ask()
        assert b"HTTP" not in await wire.reader.read()


@pytest.fixture
def greetings(trusting: ssl.SSLContext) -> Iterator[list[bytes]]:
    """The first message of each of some clients."""
    messages = []
    for _ in range(TOGETHER):
        sent = ssl.MemoryBIO()
        client = trusting.wrap_bio(ssl.MemoryBIO(), sent)
        with pytest.raises(ssl.SSLWantReadError):
            client.do_handshake()
        messages.append(sent.read())
    return messages


async def test_concurrent_handshakes_yield_to_other_tasks(encrypted: ssl.SSLContext, greetings: list[bytes]) -> None:
    turns = 0
    handshakes: list[int] = []
    encrypted.sni_callback = lambda *_: handshakes.append(turns)

    async def count_turns() -> None:
        nonlocal turns
        while len(handshakes) < TOGETHER:
            turns += 1
            await asyncio.sleep(0)

    server = HttpServer(asgi_handler(App()), host="127.0.0.1", port=0, ssl_context=encrypted)
    await server.start()
    try:
        with ExitStack() as clients:
            for greeting in greetings:  # without an await, so that all are there before the server sees the first
                clients.enter_context(socket.create_connection(address_of(server))).sendall(greeting)
            async with asyncio.timeout(PATIENCE_S):
                await count_turns()
    finally:
        await server.stop(0)
    assert len(set(handshakes)) == TOGETHER

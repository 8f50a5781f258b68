"""Size limits on HTTP request heads."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import pytest

from ringward.api.health import Health
from ringward.api.operations.host import OperationsHost
from ringward.api.operations.profiler_host import ProfilerHost
from ringward.api.settings import OperationsSettings, ProfilerSettings
from ringward.transport.http.server import HttpServer
from tests.support.patience import PATIENCE_S
from tests.support.rest import host_of

LINE = b"GET /livez HTTP/1.1\r\nhost: localhost\r\n"
TOO_MUCH = 90_000
CHUNKED = b"POST /v1/tenants/list HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n"


async def show_nothing(_: str) -> tuple[bytes, str]:
    return b"", "text/plain"


def hosts() -> Sequence[HttpServer]:
    """Every HTTP listener there is."""
    health = Health()
    return [
        host_of(health=health)._server,
        OperationsHost(health, show_nothing, OperationsSettings(port=0)),
        ProfilerHost(ProfilerSettings(port=0), host="127.0.0.1"),
    ]


async def answer_to(url: str, request: bytes) -> bytes:
    """All that the server says until it closes the connection, while it is sent a request piece by piece."""
    host, _, port = url.removeprefix("http://").rpartition(":")
    async with asyncio.timeout(PATIENCE_S):
        reader, writer = await asyncio.open_connection(host, int(port))
        try:
            with suppress(ConnectionError):
                for start in range(0, len(request), 10_000):
                    writer.write(request[start : start + 10_000])
                    await writer.drain()
                    await asyncio.sleep(0)
            try:
                return await reader.read()
            except ConnectionError:
                return b""
        finally:
            writer.transport.abort()


@pytest.mark.parametrize("listener", range(3))
@pytest.mark.parametrize(
    "request_head",
    [
        LINE + b"x: " + b"y" * TOO_MUCH,
        LINE + b"x: y\r\n" * (TOO_MUCH // 6),
        b"GET /" + b"x" * TOO_MUCH,
        LINE + b"x: " + b"y" * TOO_MUCH + b"\r\n\r\n",
        CHUNKED + b"0\r\n" + b"x: y\r\n" * (TOO_MUCH // 6),
        CHUNKED + b"1;" + b"x" * TOO_MUCH,
    ],
    ids=["one header", "many headers", "path", "whole head", "trailers", "chunk extension"],
)
async def test_endless_request_head_closes_the_connection(
    listener: int, request_head: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ringward.transport.http.connection.HEAD_TIMEOUT_S", 2 * PATIENCE_S)
    server = hosts()[listener]
    await server.start()
    try:
        answer = await answer_to(server.url, request_head)
        assert b"200 OK" not in answer
    finally:
        await server.stop(0)


async def test_a_large_head_is_read_and_bodies_do_not_count() -> None:
    server = hosts()[0]
    await server.start()
    try:
        body = b"POST /livez HTTP/1.1\r\nhost: localhost\r\ncontent-length: 200000\r\n\r\n" + b"x" * 200_000
        closing = LINE + b"x: " + b"y" * 60_000 + b"\r\nconnection: close\r\n\r\n"
        assert b"200 OK" in await answer_to(server.url, body + closing)
    finally:
        await server.stop(0)

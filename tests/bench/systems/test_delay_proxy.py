"""The proxy delays bytes, keeps their order, and closes connections when one side does."""

from __future__ import annotations

import asyncio
import time
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from ringward.bench.systems.delay_proxy import run_proxy
from ringward.tools.local.ports import free_port

DELAY_S = 0.05


@asynccontextmanager
async def serving_late(
    handle: Callable[[StreamReader, StreamWriter], Awaitable[None]], delay_s: float
) -> AsyncIterator[int]:
    """The port of a proxy before a server."""
    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    async with server, run_proxy(0, server.sockets[0].getsockname()[1], delay_s) as proxy:
        yield proxy.sockets[0].getsockname()[1]


@asynccontextmanager
async def connected(delay_s: float = DELAY_S) -> AsyncIterator[tuple[StreamReader, StreamWriter]]:
    """A client of a server that sends back what it gets, through a proxy."""

    async def echo(reader: StreamReader, writer: StreamWriter) -> None:
        try:
            while data := await reader.read(65_536):
                writer.write(data)
                await writer.drain()
        finally:
            writer.close()

    async with serving_late(echo, delay_s) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        try:
            yield reader, writer
        finally:
            writer.close()
            await writer.wait_closed()


async def test_a_round_trip_is_delayed_once() -> None:
    async with connected() as (reader, writer):
        began_s = time.monotonic()
        writer.write(b"ping")
        assert await reader.readexactly(4) == b"ping"
        assert time.monotonic() - began_s >= DELAY_S


async def test_pipelined_requests_are_delayed_concurrently() -> None:
    async with connected() as (reader, writer):
        began_s = time.monotonic()
        sent = bytes(range(250)) * 8
        for number in sent:
            writer.write(bytes([number]))
            await asyncio.sleep(0)
        assert await reader.readexactly(len(sent)) == sent
        assert time.monotonic() - began_s < len(sent) / 4 * DELAY_S  # one after the other would take a delay each


async def test_many_bytes_arrive_in_order() -> None:
    data = b"".join(number.to_bytes(4, "big") for number in range(1_000_000))
    async with connected(0.001) as (reader, writer), asyncio.TaskGroup() as group:
        writer.write(data)
        group.create_task(writer.drain())
        assert await reader.readexactly(len(data)) == data


async def test_client_close_reaches_the_server_after_pending_data() -> None:
    heard: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    async def listen(reader: StreamReader, writer: StreamWriter) -> None:
        heard.set_result(await reader.read())
        writer.close()

    async with serving_late(listen, DELAY_S) as port:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"goodbye")
        writer.close()
        assert await heard == b"goodbye"


async def test_connection_closes_if_the_server_is_unreachable() -> None:
    async with run_proxy(0, free_port(), DELAY_S) as proxy:
        reader, writer = await asyncio.open_connection(*proxy.sockets[0].getsockname())
        assert await reader.read() == b""
        writer.close()
        await writer.wait_closed()

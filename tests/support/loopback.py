"""Servers and proxies on loopback that behave as a test wants, and close every socket when they stop.

Use ``serving`` instead of ``asyncio.start_server``, which needs several iterations of the event loop to pass an
accepted socket to its handler. If that server or the handler's task ends in between, nothing closes the socket.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

Conversation = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[object]]


@asynccontextmanager
async def serving(
    conversation: Conversation, host: str = "127.0.0.1", port: int = 0, *, tls: ssl.SSLContext | None = None
) -> AsyncIterator[int]:
    """Run a conversation with each client, through TLS if given, and yield the port.

    A connection is closed when its conversation or the context ends. An OSError only ends its conversation. Any other
    error is raised at the end of the context.
    """
    loop = asyncio.get_running_loop()
    running: dict[asyncio.Task[None], socket.socket] = {}
    errors: list[BaseException] = []

    async def speak(accepted: socket.socket) -> None:
        with suppress(OSError):
            async with _tls_connection(accepted, tls) if tls else connection(sock=accepted) as (reader, writer):
                await conversation(reader, writer)

    def accept() -> None:
        with suppress(BlockingIOError, ConnectionAbortedError):
            accepted, _ = listener.accept()
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            task = loop.create_task(speak(accepted))
            running[task] = accepted
            task.add_done_callback(end)

    def end(task: asyncio.Task[None]) -> None:
        running.pop(task).close()  # a task that is cancelled before its start has not closed it
        if not task.cancelled() and (error := task.exception()):
            errors.append(error)

    # No TaskGroup: a fixture enters and leaves this context in different tasks.
    with socket.create_server((host, port)) as listener:
        listener.setblocking(False)
        loop.add_reader(listener, accept)
        try:
            yield listener.getsockname()[1]
        finally:
            loop.remove_reader(listener)
            for task in running:
                task.cancel()
            if running:
                await asyncio.wait(running)
            if errors:
                raise errors[0]


@asynccontextmanager
async def connection(*address: Any, **options: Any) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Open a connection as ``asyncio.open_connection`` does, and close it at the end of the context.

    Unsent bytes are sent first, unless the context ends with an error or is cancelled.
    """
    reader, writer = await asyncio.open_connection(*address, **options)
    try:
        yield reader, writer
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()
    finally:
        writer.close()
        if writer.transport.get_write_buffer_size():  # ``close`` would wait for the other end to read
            writer.transport.abort()


@asynccontextmanager
async def _tls_connection(
    accepted: socket.socket, context: ssl.SSLContext
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Take the server's side of the handshake, and close without waiting for the client's close_notify."""
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    transport, _ = await loop.connect_accepted_socket(lambda: protocol, accepted, ssl=context)
    try:
        yield reader, asyncio.StreamWriter(transport, protocol, reader, loop)
    finally:
        transport.abort()
        await asyncio.sleep(0)  # the transport must release the socket before ``serving`` closes it

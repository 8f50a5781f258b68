"""A name that leads to one server and later to another, as in DNS after a failover."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, contextmanager, suppress

from tests.support.loopback import connection, serving


class ServerName:
    """An address on loopback. New connections go to the server it names now; those that are open stay where they are.

    port: of the address. server_port: of the server, which a test may change.
    """

    def __init__(self, server_port: int) -> None:
        self.port = 0
        self.server_port = server_port

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """Connections are taken while the context lasts, and closed at its end."""
        async with serving(self._forward) as self.port:
            yield

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async with (
            connection("127.0.0.1", self.server_port) as (server_reader, server_writer),
            asyncio.TaskGroup() as group,
        ):
            directions = [
                group.create_task(_copy(reader, server_writer)),
                group.create_task(_copy(server_reader, writer)),
            ]
            await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
            for direction in directions:
                direction.cancel()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while chunk := await reader.read(65_536):
            writer.write(chunk)
            await writer.drain()


@contextmanager
def silent_port(address="127.0.0.1", port=0):
    """A port whose connections are never answered."""
    with socket.create_server((address, port)) as listener:
        yield listener.getsockname()[1]


def resolve_name(monkeypatch, name, addresses):
    """Give a name these IPv4 addresses in this process; without any it is unknown."""
    resolve = socket.getaddrinfo

    def with_name(host, *arguments, **options):
        if host != name:
            return resolve(host, *arguments, **options)
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [found for address in addresses for found in resolve(address, *arguments, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", with_name)

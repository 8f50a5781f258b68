"""A TCP proxy that can stop passing anything on without closing anything, as a network does that drops packets."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.support.loopback import connection, serving


class Proxy:
    """Passes on what comes from either side while ``passes`` is set."""

    def __init__(self, address: str) -> None:
        self._address = address
        self.passes = asyncio.Event()
        self.passes.set()
        self.connections = 0
        self.port = 0

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Proxy]:
        async with serving(self._connected) as self.port:
            yield self

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        host, _, port = self._address.rpartition(":")
        async with connection(host, int(port)) as (there_reader, there_writer), asyncio.TaskGroup() as group:
            group.create_task(self._pass_on(reader, there_writer))
            group.create_task(self._pass_on(there_reader, writer))

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while chunk := await reader.read(65_536):
                await self.passes.wait()
                writer.write(chunk)
                await writer.drain()
        except ConnectionError:
            pass
        finally:
            writer.close()

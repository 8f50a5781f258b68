"""A TCP proxy between one node and its database, which a test can cut, silence or lead to another server."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

from tests.support.loopback import connection


@dataclass
class Link:
    """A node's way to its database. target: a port; None refuses connections. is_silent: drops all traffic."""

    target: int | None
    is_silent: bool = False
    open: set[asyncio.StreamWriter] = field(default_factory=set)

    def lead_to(self, target: int | None) -> None:
        """Break the open connections, and pass new ones on to a port."""
        self.target = target
        self.is_silent = False
        for writer in self.open:
            writer.transport.abort()

    async def connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection of the node."""
        if not self.target:
            return
        self.open.add(writer)
        try:
            with suppress(ConnectionError):  # the server is down
                async with connection("127.0.0.1", self.target) as (there_reader, there), asyncio.TaskGroup() as group:
                    group.create_task(self._pass_on(reader, there))
                    group.create_task(self._pass_on(there_reader, writer))
        finally:
            self.open.remove(writer)

    async def _pass_on(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while chunk := await source.read(65_536):
                if not self.is_silent:
                    sink.write(chunk)
        sink.close()

"""A proxy in front of PostgreSQL that can silence its open connections, be slow, or refuse new ones."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf
from urllib.parse import urlsplit

from tests.support.loopback import connection, serving

_STARTUP = (3 << 16).to_bytes(4)
_ALWAYS_ACCEPTED = {b"user", b"database", b"client_encoding", b""}


def fatal_error(sqlstate: str, text: str) -> bytes:
    """The message with which a server ends a session."""
    fields = f"SFATAL\0VFATAL\0C{sqlstate}\0M{text}\0\0".encode()
    return b"E" + (4 + len(fields)).to_bytes(4) + fields


class DatabaseProxy:
    """uri: of the database through the proxy. sessions: how many were requested.

    delay_s: for each part of a response. connect_delay_s: for each new session.
    refusal: the answer to a new session while the server is down, or ``max_sessions`` are open.
    """

    def __init__(self, server_port: int) -> None:
        self.uri = ""
        self.server_port = server_port
        self.sessions = 0
        self.delay_s = self.connect_delay_s = 0.0
        self.refuses_options = False
        self.refusal = b""
        self.max_sessions = inf
        self._clients: set[asyncio.StreamWriter] = set()
        self._silent_up_to = 0

    def silence(self) -> None:
        """Drop all further traffic of the open sessions, without closing either end."""
        self._silent_up_to = self.sessions

    def end_sessions(self) -> None:
        """Send ``refusal`` to the open sessions, and close them."""
        for client in self._clients:
            client.write(self.refusal)
            client.close()

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first, session = await reader.read(65_536), 0  # 0 for a cancel request
        if first[4:8] == _STARTUP:
            session = self.sessions = self.sessions + 1
            if self.refuses_options and not _ALWAYS_ACCEPTED.issuperset(first[8:].split(b"\0")[::2]):
                writer.write(fatal_error("0A000", "Feature not supported: start-up options"))
                return
            if len(self._clients) >= self.max_sessions:
                writer.write(self.refusal)
                return
            self._clients.add(writer)
            await asyncio.sleep(self.connect_delay_s)
        try:
            await self._relay(first, session, reader, writer)
        finally:
            self._clients.discard(writer)

    async def _relay(
        self, first: bytes, session: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            async with (
                connection("127.0.0.1", self.server_port) as (server_reader, server_writer),
                asyncio.TaskGroup() as group,
            ):
                server_writer.write(first)
                group.create_task(self._copy(session, reader, server_writer, is_response=False))
                group.create_task(self._copy(session, server_reader, writer, is_response=True))
        except OSError:  # no server there
            writer.write(self.refusal)

    async def _copy(
        self, session: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_response: bool
    ) -> None:
        with suppress(OSError):
            while chunk := await reader.read(65_536):
                if is_response and self.delay_s:
                    await asyncio.sleep(self.delay_s)
                if not 0 < session <= self._silent_up_to:
                    writer.write(chunk)
                    await writer.drain()
        if not 0 < session <= self._silent_up_to:
            writer.close()


@asynccontextmanager
async def database_proxy(uri: str) -> AsyncIterator[DatabaseProxy]:
    """A proxy for a database on loopback, whose URI has no options."""
    proxy = DatabaseProxy(urlsplit(uri).port or 0)
    async with serving(proxy.forward) as port:
        proxy.uri = uri.replace(f":{proxy.server_port}/", f":{port}/") + "?sslmode=disable"
        yield proxy

"""Proxies in front of a cluster's nodes, which can drop the traffic of chosen peers.

Nothing is closed then, and new connections are taken: as on a network that drops packets. What was sent meanwhile
arrives once it flows again, as TCP would send it anew.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Collection, Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from threading import Thread

from tests.support.loopback import connection, serving
from tests.support.patience import PATIENCE_S

_Way = Callable[[], tuple[str, str]]  # returns the names of a connection's two nodes


class Cables:
    """The proxies of all nodes, in a thread of their own. pids: of the nodes that run now, by name.

    A connection is told by the process that opened it, so it must be on this machine, and Linux.
    """

    def __init__(self, pids: Callable[[], dict[str, int]]) -> None:
        self._pids = pids
        self._loop = asyncio.new_event_loop()
        self._cut: frozenset[tuple[str, str]] = frozenset()
        self._changed = asyncio.Event()
        self._servers = AsyncExitStack()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Nothing flows outside of this context."""
        thread = Thread(target=self._loop.run_forever)
        thread.start()
        try:
            yield
        finally:
            try:
                asyncio.run_coroutine_threadsafe(self._servers.aclose(), self._loop).result(PATIENCE_S)
            finally:
                self._loop.call_soon_threadsafe(self._loop.stop)
                thread.join()
                self._loop.close()

    def lay(self, name: str, port: int) -> int:
        """The port at which others reach a node that listens at another one."""
        start = self._servers.enter_async_context(serving(partial(self._connected, name, port)))
        return asyncio.run_coroutine_threadsafe(start, self._loop).result(PATIENCE_S)

    def separate(self, *sides: Collection[str]) -> None:
        """From now on nothing flows between nodes of different sides, and all that does between others."""
        ends = [(one, other) for one in sides for other in sides if one is not other]
        cut = frozenset((here, there) for one, other in ends for here in one for there in other)
        asyncio.run_coroutine_threadsafe(self._set(cut), self._loop).result(PATIENCE_S)

    def mend(self) -> None:
        """From now on everything flows, which it does at the beginning."""
        self.separate()

    async def _set(self, cut: frozenset[tuple[str, str]]) -> None:
        self._cut = cut
        self._changed.set()
        self._changed = asyncio.Event()

    async def _connected(
        self, name: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        if (opener := writer.get_extra_info("peername")) is None:  # it has hung up already
            return
        way = cache(lambda: (self._opener_of(opener[1]), name))
        await self._flows(way)
        async with connection("127.0.0.1", port) as (there_reader, there_writer), asyncio.TaskGroup() as group:
            group.create_task(self._pass_on(way, reader, there_writer))
            group.create_task(self._pass_on(way, there_reader, writer))

    async def _pass_on(self, way: _Way, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while chunk := await reader.read(65_536):
                await self._flows(way)
                writer.write(chunk)
                await writer.drain()
        await self._flows(way)
        writer.close()

    async def _flows(self, way: _Way) -> None:
        """Finding the opener searches /proc, which stalls all proxies. So it is put off until something is cut."""
        while self._cut and way() in self._cut:
            await self._changed.wait()

    def _opener_of(self, port: int) -> str:
        """The node that has opened a connection from a port; empty if none of them has."""
        inode = _inode_of(port)
        return next((name for name, pid in self._pids().items() if inode in _sockets_of(pid)), "")


def _inode_of(port: int) -> str:
    place = f":{port:04X}"
    for family in ("tcp", "tcp6"):
        for line in Path(f"/proc/net/{family}").read_text(encoding="ascii").splitlines()[1:]:
            fields = line.split()
            if fields[1].endswith(place) and fields[9] != "0":  # 0: an earlier connection in TIME_WAIT
                return fields[9]
    return ""


def _sockets_of(pid: int) -> set[str]:
    """The inodes of a process's sockets."""
    found = set()
    with suppress(FileNotFoundError):
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                found.add(os.readlink(entry).removeprefix("socket:[").removesuffix("]"))
    return found

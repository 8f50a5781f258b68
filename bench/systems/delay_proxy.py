"""A TCP proxy that delays what clients send: ``python -m ringward.bench.systems.delay_proxy PORT TARGET MILLISECONDS``.

With it, a server on this machine responds like one with a longer round trip. Only requests are delayed, by the whole
round trip; neither side can tell that from a delay in both directions. As on a network, consecutive requests are in
flight at the same time, so their delays don't add up. After SIGUSR1 the delay is ``LONG_DELAY_S``, until SIGUSR2.

The proxy takes CPU time away from the measured system, most of all from one with many round trips. To keep that small,
it uses asyncio's protocols instead of streams, and one timer for all connections.
"""

from __future__ import annotations

import asyncio
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import cast

import uvloop

from ringward.bench.load.timer import PreciseTimer

LONG_DELAY_S = 0.05

_HOST = "127.0.0.1"


@asynccontextmanager
async def run_proxy(
    port: int, target: int, delay_s: float, *, is_far: Callable[[], bool] = lambda: False
) -> AsyncIterator[asyncio.Server]:
    """Forward connections from one port of the loopback interface to another while the context lasts.

    Args:
        is_far: While it returns True, ``LONG_DELAY_S`` replaces the delay.
    """
    loop = asyncio.get_running_loop()
    delayed: asyncio.Queue[tuple[float, _Side, bytes | None]] = asyncio.Queue()
    servers: dict[_Side, _Side] = {}  # by client

    def delay(client: _Side, data: bytes | None) -> None:
        delayed.put_nowait((time.monotonic() + (LONG_DELAY_S if is_far() else delay_s), client, data))

    def reply(client: _Side, _: _Side, data: bytes | None) -> None:
        client.send(data)

    async def deliver(timer: PreciseTimer) -> None:
        while True:
            due_s, client, data = await delayed.get()
            # Empty bytes mean that a client has connected, and None that it has closed.
            if data == b"":
                try:
                    _, servers[client] = await loop.create_connection(
                        partial(_Side, partial(reply, client)), _HOST, target
                    )
                except OSError:
                    client.send(None)
            elif client in servers:
                await timer.wait_until(due_s)
                server = servers[client] if data else servers.pop(client)
                server.send(data)

    with PreciseTimer.open() as timer:
        async with await loop.create_server(partial(_Side, delay), _HOST, port) as proxy, asyncio.TaskGroup() as group:
            delivering = group.create_task(deliver(timer))
            try:
                yield proxy
            finally:
                delivering.cancel()
                for side in (*servers, *servers.values()):
                    side.send(None)


class _Side(asyncio.Protocol):
    """One socket of the proxy, to a client or to the server.

    Args:
        receive: Called with empty bytes when the socket opens, then with its data, and with None when it closes.
    """

    def __init__(self, receive: Callable[[_Side, bytes | None], None]) -> None:
        self._receive = receive

    def send(self, data: bytes | None) -> None:
        if data is None:
            self._transport.close()
        elif not self._transport.is_closing():
            self._transport.write(data)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._receive(self, b"")

    def data_received(self, data: bytes) -> None:
        self._receive(self, data)

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        self._receive(self, None)


async def _run(port: int, target: int, delay_s: float) -> None:
    far = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGUSR1, far.set)
    loop.add_signal_handler(signal.SIGUSR2, far.clear)
    async with run_proxy(port, target, delay_s, is_far=far.is_set) as server:
        await server.serve_forever()


def main() -> None:
    """Serve until interrupted."""
    port, target, delay_ms = sys.argv[1:]
    with suppress(KeyboardInterrupt), asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_run(int(port), int(target), float(delay_ms) / 1_000))


if __name__ == "__main__":
    main()

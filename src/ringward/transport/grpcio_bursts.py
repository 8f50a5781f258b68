"""Starts the checks that wait inside grpc.aio together, so that they share a head read.

grpc.aio takes calls from its queue one at a time, and needs several iterations of the event loop for each. A nearby
database answers a head read in that time, so each check would get a read of its own, however many wait behind it.

The library does not tell how long its queue is. But it accepts the next call while it reads the request of this one:

    accept 1 ──▸ read 1 ──▸ hold ───────────────────────┐
                 accept 2 ──▸ read 2 ──▸ hold ──────────┼──▸ start all three
                              accept 3 ──▸ read 3 ──────┘    (no call was accepted after 3)

So a call waits only for calls that have already reached the server. It waits before its handler begins, and thus before
its head read.
"""

from __future__ import annotations

import asyncio

MAX_HOLD_S = 0.005
"""How long a call is held if further ones keep coming, or if the request of the newest never arrives."""

_ITERATIONS_TO_ACCEPT = 6
"""The library accepts a queued call within this many iterations of the loop after it has read the one before.

grpcio 1.85 needs four. Too few would only make bursts smaller.
"""


class BurstGate:
    """Holds calls until the request of the newest accepted call has been read too."""

    def __init__(self) -> None:
        self._newest = 0
        self._newest_ended = 0
        self._calls_overlap = False
        self._held: list[asyncio.Future[None]] = []
        self._timer: asyncio.TimerHandle | None = None

    def accept(self) -> int:
        """Record a call whose request is not read yet, and return its number."""
        self._calls_overlap = self._newest_ended < self._newest
        self._newest += 1
        return self._newest

    async def wait(self, number: int) -> None:
        """Wait until a call whose request has been read may start."""
        # A lone caller must not wait even for an iteration, which beside other work can be long.
        if not self._calls_overlap and number == self._newest:
            return
        loop = asyncio.get_running_loop()
        if self._timer is None:
            self._timer = loop.call_later(MAX_HOLD_S, self._release)
        held = loop.create_future()
        self._held.append(held)
        self._release_if_last(number, _ITERATIONS_TO_ACCEPT)
        await held

    def end(self, number: int) -> None:
        """Record that the handler of a call has ended."""
        self._newest_ended = max(self._newest_ended, number)

    def _release_if_last(self, number: int, iterations: int) -> None:
        """Release all calls, unless another one is accepted within this many iterations of the loop."""
        if number != self._newest:
            return
        if iterations:
            asyncio.get_running_loop().call_soon(self._release_if_last, number, iterations - 1)
        else:
            self._release()

    def _release(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for held in self._held:
            if not held.cancelled():
                held.set_result(None)
        self._held.clear()

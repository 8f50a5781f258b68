"""Waits for a future or a condition in a way that leaves no garbage if the waiting task is cancelled.

A task that is cancelled in ``asyncio.wait`` becomes part of a reference cycle, with all its frames: the frame of
``wait`` refers to the task. A node runs the cycle collector rarely, so code that serves calls waits here instead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

_FIRST_PAUSE_S = 0.001
_MAX_PAUSE_S = 0.25


async def until_done(future: asyncio.Future[Any], *, timeout_s: float | None = None) -> None:
    """Return when a future is done or the time is up. Neither a timeout nor a cancellation cancels the future."""
    is_over = asyncio.Event()

    def end(_: object = None) -> None:
        is_over.set()

    timer = None if timeout_s is None else asyncio.get_running_loop().call_later(timeout_s, end)
    future.add_done_callback(end)
    try:
        await is_over.wait()
    finally:
        future.remove_done_callback(end)
        if timer:
            timer.cancel()


async def poll_while(holds: Callable[[], Awaitable[bool]]) -> None:
    """Return once a condition is false, testing it after pauses that double."""
    pause_s = _FIRST_PAUSE_S
    while await holds():
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, _MAX_PAUSE_S)

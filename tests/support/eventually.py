"""Waiting for what another process brings about."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from tests.support.patience import PATIENCE_S

_FIRST_PAUSE_S = 0.005
_MAX_PAUSE_S = 0.05  # asking costs CPU time that the awaited process needs


async def eventually(claim: Callable[[], Awaitable[bool]], *, patience_s: float = PATIENCE_S) -> None:
    """Return once the claim is true; fails if it does not become so."""
    waited_s = 0.0  # pauses only, so a busy machine gets longer
    while not await claim():
        assert waited_s < patience_s, "it never became true"
        pause_s = min(max(_FIRST_PAUSE_S, waited_s / 10), _MAX_PAUSE_S)
        await asyncio.sleep(pause_s)
        waited_s += pause_s


async def wait_until(claim: Callable[[], bool]) -> None:
    """``eventually`` for a synchronous claim."""

    async def holds() -> bool:
        return claim()

    await eventually(holds)

"""A shared token bucket that tests control."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from ringward.api.limits.cluster_limit import ClusterLimit, LeasedTokens
from ringward.model.errors import Unavailable


class Tokens:
    """A shared bucket that gives what the test says, when it says so."""

    def __init__(self, tokens: int = 0) -> None:
        self.tokens = tokens
        self.asked: list[int] = []
        self.failures = 0.0
        self.is_open = asyncio.Event()
        self.is_open.set()

    async def lease(self, tokens: int, *, within_s: float) -> LeasedTokens:
        self.asked.append(tokens)
        await self.is_open.wait()
        if self.failures:
            self.failures -= 1
            raise Unavailable(f"gone for longer than {within_s} s")
        given = min(tokens, self.tokens)
        self.tokens -= given
        return LeasedTokens(given, 0.02)


@asynccontextmanager
async def kept(limit: ClusterLimit) -> AsyncIterator[ClusterLimit]:
    """The limit, with what must run beside it."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(limit.keep_filled())
        try:
            yield limit
        finally:
            task.cancel()


@asynccontextmanager
async def frozen_limit(tokens: Tokens) -> AsyncIterator[ClusterLimit]:
    """A limit whose clock stands still: no token expires, and no pause ends."""
    limit = ClusterLimit(tokens, 1_000, clock=lambda: 0.0)
    await limit.connect()
    async with kept(limit):
        yield limit

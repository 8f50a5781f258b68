"""Retries a database's first timed write, which locks ``ringward.horizon`` to close the fence (``horizon.py``).

The head reads of all nodes queue behind a request for that lock, so the server gives up on it after half a second. A
dump can hold the table for much longer. So the write is not retried until the transactions that hold it have ended.
Meanwhile the write is in no queue and holds no lock, so that it delays neither checks nor revocations.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from math import inf
from typing import TypeVar

import asyncpg

from ringward.model.current_call import current_call, waiting_for
from ringward.model.errors import AuthzError, Unavailable
from ringward.storage.postgres.pool.pools import Pool

T = TypeVar("T")

_HOLDERS = """
SELECT virtualtransaction FROM pg_locks WHERE granted AND relation = 'ringward.horizon'::regclass
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
"""
_POLL_S = 0.1
_MIN_LEFT_S = 0.5  # of a call's time, so that its caller still learns that nothing was written


class FenceRetrier:
    """Retries the writes that did not get the fence's lock.

    Args:
        patience_s: The time limit of a write that has no earlier deadline.
    """

    def __init__(self, pool: Pool, *, patience_s: float) -> None:
        self._pool = pool
        self._patience_s = patience_s
        self._polling = asyncio.Lock()  # many waiting writes must not fill the pool

    async def run(self, write: Callable[[], Awaitable[T]], *, not_after: float = inf) -> T:
        """Return the result of a write, or raise its last error.

        Args:
            not_after: The Unix time by which its commit must have begun.
        """
        give_up_at = time.monotonic() + self._patience_s
        while True:
            try:
                return await write()
            except Unavailable as error:
                # No other lock of a write's work has a timeout.
                if not isinstance(error.__cause__, asyncpg.LockNotAvailableError):
                    raise
                of_call_s = current_call().time_left_s()
                left_s = min(inf if of_call_s is None else of_call_s, not_after - time.time()) - _MIN_LEFT_S
                if not await self._wait_for_holders(min(left_s, give_up_at - time.monotonic())):
                    raise

    async def _wait_for_holders(self, timeout_s: float) -> bool:
        """Return whether the transactions that hold the table now were seen to end in time."""
        try:
            with waiting_for("lock"):
                async with asyncio.timeout(timeout_s), self._polling:
                    holders = await self._holders()
                    while holders := holders & await self._holders():  # noqa: ASYNC110 - the server sends no event
                        await asyncio.sleep(_POLL_S)
        except (TimeoutError, AuthzError):
            return False
        return True

    async def _holders(self) -> set[str]:
        return {holder for (holder,) in await self._pool.fetch(_HOLDERS)}

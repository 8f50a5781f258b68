"""Limits how many write transactions use the pool at once, so that those of one tenant hold up no other.

A transaction needs a *permit*. To wait for a lock, or to delete without a time limit, it also needs a *long permit*. A
pool of 20 connections has 10 permits and 5 long permits, which leaves connections for reading heads.

A transaction that gets no long permit runs anyway, as a *short attempt* with short time limits, since most are quick.
If it exceeds them, it is rolled back, and waits for a long permit without holding a connection.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager, suppress
from typing import NamedTuple

import asyncpg

from ringward.model.current_call import waiting_for
from ringward.model.errors import Unavailable
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.pool.sessions import MONITORING, Opener
from ringward.storage.postgres.pool.stalled import StalledSessions
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.locks import NO_LOCKS, Locks, lock_statement
from ringward.storage.write_queue import not_begun, queue_full

type Work[T] = Callable[[asyncpg.Connection], Awaitable[T]]
"""What a transaction does; each attempt runs it again from the start."""

_SHORT_LOCK = "SET LOCAL lock_timeout = '20ms'; {}; SET LOCAL lock_timeout = 0"
_SHORT_WORK_S = 0.25
_NO_TIME_LIMIT = "; SET LOCAL statement_timeout = 0"
_MAX_PAUSE_S = 1.0  # long enough for a search for stalled sessions


class TransactionKind(NamedTuple):
    """What a transaction needs before its work begins.

    Attributes:
        setup: SQL that is sent together with BEGIN.
        is_unbounded: Whether it holds locks and may delete any number of rows.
    """

    locks: Locks = NO_LOCKS
    setup: str = ""
    is_unbounded: bool = False


class _LockHeld(Exception):
    """A short attempt did not get its locks."""


class _WorkTooLong(Exception):
    """A short attempt did not finish its deletion."""


class WritePermits:
    """Runs transactions on a pool, in order of arrival."""

    def __init__(self, pool: Pool, settings: PostgresSettings) -> None:
        self._stalled = StalledSessions(Opener(settings.writer_uri, settings, MONITORING).open)
        self._pool = pool
        self._max_waiting = settings.max_waiting
        self._patience_s = settings.statement_timeout_s
        self._permits = asyncio.Semaphore(max(1, settings.max_connections // 2))
        self._long_permits = asyncio.Semaphore(max(1, settings.max_connections // 4))
        self._waiting = 0
        self.close = self._stalled.close

    async def run[T](self, kind: TransactionKind, work: Work[T]) -> T:
        """Run ``work`` in a transaction that holds the locks, and commit it.

        Raises as ``Pool.transaction`` and the work do, LimitExceeded if too many are waiting, and Unavailable if it
        gets no permit or no lock in the time of a statement.
        """
        clock = asyncio.get_running_loop().time
        began_s = clock()
        pause_s: float | None = 0.0
        while True:
            try:
                return await self._attempt(kind, work, pause_s)
            except _WorkTooLong:
                # Another short attempt would time out too, so wait for a long permit without a limit.
                pause_s = None
            except _LockHeld:
                if clock() - began_s > self._patience_s:
                    raise not_begun(self._patience_s) from None
                # The lock may be free again before a long permit is. So wait for one only for a time that grows, and
                # then try another short attempt.
                pause_s = min(clock() - began_s, _MAX_PAUSE_S)

    async def run_alone[T](self, work: Callable[[PooledConnection], Awaitable[T]]) -> T:
        """Run ``work`` with a permit, on a connection outside a transaction; it must not wait for locks.

        Raises as ``run``.
        """
        async with self._permitted(self._pool.connection()) as connection:
            return await work(connection)

    async def _attempt[T](self, kind: TransactionKind, work: Work[T], pause_s: float | None) -> T:
        """Run the transaction once, with a long permit if one becomes free, and otherwise as a short attempt.

        Raises _LockHeld or _WorkTooLong if a short attempt was not enough.

        Args:
            pause_s: How long to wait for a long permit; None for as long as it takes.
        """
        locks = lock_statement(kind.locks, self._stalled.node_lock)
        is_locked = False
        with ExitStack() as until_end, ExitStack() as until_locked:
            is_long = False
            if locks:
                until_locked.callback(self._stalled.watch(kind.locks.keys))
                is_long = await self._take_long_permit(pause_s)
                if not is_long:
                    locks = _SHORT_LOCK.format(locks)
                elif kind.is_unbounded:
                    until_end.callback(self._long_permits.release)
                    locks += _NO_TIME_LIMIT
                else:
                    # Only the wait for the locks can be long, so the long permit ends once they are held.
                    until_locked.callback(self._long_permits.release)
            try:
                async with self._permitted(self._pool.transaction(kind.setup + locks)) as connection:
                    is_locked = True
                    until_locked.close()
                    if not kind.is_unbounded:
                        return await work(connection)
                    run = _without_limit if is_long else _with_short_limit
                    return await run(connection, work)
            except Unavailable as error:
                # A lock timeout during the work is not one that a long permit would avoid.
                if not is_locked and isinstance(error.__cause__, asyncpg.LockNotAvailableError):
                    raise _LockHeld from error
                raise

    @asynccontextmanager
    async def _permitted(self, use: AbstractAsyncContextManager[PooledConnection]) -> AsyncIterator[PooledConnection]:
        """Take a permit, and yield the connection of a use of the pool."""
        await self._take_permit()
        connection: PooledConnection | None = None
        try:
            async with use as connection:
                yield connection
        finally:
            # An unanswered COMMIT still occupies its connection after the caller has left. It keeps its permit, or such
            # commits would fill the pool and leave no connection for head reads.
            if connection is not None and connection.commit is not None:
                connection.commit.add_done_callback(lambda _: self._permits.release())
            else:
                self._permits.release()

    async def _take_long_permit(self, within_s: float | None) -> bool:
        with waiting_for("lock"):
            return await _acquire(self._long_permits, within_s)

    async def _take_permit(self) -> None:
        if self._permits.locked() and self._waiting >= self._max_waiting:
            raise queue_full(self._waiting)
        self._waiting += 1
        try:
            with waiting_for("queue"):
                if not await _acquire(self._permits, self._patience_s):
                    raise not_begun(self._patience_s)
        finally:
            self._waiting -= 1


async def _acquire(permits: asyncio.Semaphore, within_s: float | None) -> bool:
    """Acquire a permit within a time, and return whether that succeeded; 0 does not wait, and None has no limit."""
    if not permits.locked():
        return await permits.acquire()  # does not wait, so it needs no timer
    if within_s != 0:
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                return await permits.acquire()
    return False


async def _without_limit[T](connection: PooledConnection, work: Work[T]) -> T:
    connection.is_time_limited = False
    try:
        return await work(connection)
    finally:
        connection.is_time_limited = True


async def _with_short_limit[T](connection: PooledConnection, work: Work[T]) -> T:
    try:
        async with asyncio.timeout(_SHORT_WORK_S):
            return await work(connection)
    except TimeoutError as error:
        raise _WorkTooLong from error

"""Closes the connections of a pool that have gone silent, as after a failover, and leaves slow ones alone.

A time limit can't tell the two apart, so the server is asked, on a connection outside the pool. A connection is silent
if its statement is overdue, the server twice reports no work on it, and no byte has moved meanwhile. Closing it fails
the statement as any lost connection does: the idle connections are dropped, reads and writes are retried, and the
outcome of a commit is looked up. If the server can't be asked, nothing is closed, since no retry would succeed.

A caller that gives up leaves a ROLLBACK on its connection (``pools.py``), which is watched like any statement.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextvars import Context
from time import monotonic
from typing import NamedTuple

import asyncpg
import structlog

from ringward.model.errors import AuthzError
from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.idle_connections import IdleConnections

log = structlog.get_logger(__name__)

_OVERDUE_S = 0.5
_INTERVAL_S = 0.25
# The time limit of the watchdog's own statement, whose connection can go silent too.
_MIN_TIMEOUT_S = 0.5
_MAX_TIMEOUT_S = 30.0

# A statement that has just begun is left out: behind a pooler it may be the same statement of another node.
_WORKING = """
SELECT pid, left(query, 200) FROM pg_stat_activity
WHERE usename = session_user AND datname = current_database() AND pid <> pg_backend_pid()
    AND wait_event_type IS DISTINCT FROM 'Client' AND (query_start > now() - interval '0.1 s') IS NOT TRUE
"""


class _Overdue(NamedTuple):
    """A connection, with its ``pending`` and ``traffic`` at the time that it was found overdue."""

    connection: PooledConnection
    pending: tuple[str, float]
    traffic: bytes

    def is_progressing(self, working: Sequence[asyncpg.Record]) -> bool:
        """Return whether the statement has ended, bytes have moved, or the server is working on it."""
        connection = self.connection
        if connection.is_closed() or connection.pending is not self.pending or connection.traffic != self.traffic:
            return True
        if connection.is_direct:
            return any(pid == connection.get_server_pid() for pid, _ in working)
        return any(self.pending[0].startswith(text) for _, text in working)  # a pooler hides the process id


class Watchdog:
    """Watches the connections in use, from its creation until ``close``.

    Args:
        place: Names the server in the log.
    """

    def __init__(self, connections: IdleConnections, *, place: str) -> None:
        self._connections = connections
        self._monitors = connections.for_monitoring()
        self._place = place
        self._latency_s = 0.0  # of the last statement on a monitor
        self._failure = ""  # the last one that was logged
        self._task = asyncio.get_running_loop().create_task(self._run(), context=Context())

    async def close(self) -> None:
        """Stop watching; idempotent."""
        self._task.cancel()
        await self._monitors.close()
        await asyncio.wait([self._task])

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL_S)
            try:
                if overdue := self._overdue():
                    await self._close_silent(overdue)
                    self._failure = ""
            except (AuthzError, *DRIVER_ERRORS) as error:
                if self._failure != cause_of(error):
                    self._failure = cause_of(error)
                    log.warning("searching for silent connections failed", place=self._place, error=self._failure)
                await asyncio.sleep(_INTERVAL_S)

    def _overdue(self) -> list[_Overdue]:
        sent_by = monotonic() - _OVERDUE_S
        return [
            _Overdue(each, each.pending, each.traffic)
            for each in self._connections.in_use
            if each.is_watched and each.pending and each.pending[1] < sent_by and not each.is_closed()
        ]

    async def _close_silent(self, overdue: Sequence[_Overdue]) -> None:
        if not (suspects := await self._without_progress(overdue)):
            return
        # The server may have just finished the statement. Give its answer time to arrive, then ask again.
        await asyncio.sleep(_INTERVAL_S + self._latency_s)
        # Ask on a new connection, since only that shows where a retry would go.
        self._monitors.drop_idle()
        if silent := await self._without_progress(suspects):
            log.warning("closed silent connections to the database", place=self._place, connections=len(silent))
            self._connections.drop_idle()
            for each in silent:
                each.connection.terminate()

    async def _without_progress(self, overdue: Sequence[_Overdue]) -> list[_Overdue]:
        """Ask the server what it is working on, and return the overdue connections that show no progress."""
        monitor = await self._monitors.take()
        # Slow attempts to connect may have left further connections, which are not needed.
        self._monitors.drop_idle()
        began_at = monotonic()
        try:
            # The limit grows with the last latency, also after a timeout, so a slow server is reached in the end.
            async with asyncio.timeout(min(_MIN_TIMEOUT_S + 3 * self._latency_s, _MAX_TIMEOUT_S)):
                working = await monitor.fetch(_WORKING)
        except BaseException:
            monitor.terminate()
            raise
        finally:
            self._latency_s = monotonic() - began_at
            self._monitors.release(monitor)
        return [each for each in overdue if not each.is_progressing(working)]

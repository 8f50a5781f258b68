"""Ends the sessions of a node that is paused or cut off while it holds locks that this node waits for.

The server ends a transaction that is idle for 10 s. But a session that waits for the rest of a statement, or for its
client to read, counts as active, and no timeout ends it. Other sessions of the same node may be queued for the lock,
and each would hold it for another 10 s. So every write takes a shared lock that names its node, and they are ended
together.

This needs no privilege if the nodes use the same role. Sessions of other roles are left alone.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from contextvars import Context

import asyncpg
import structlog

from ringward.storage.postgres.errors import DRIVER_ERRORS, cause_of

log = structlog.get_logger(__name__)

STALLED_S = 8.5
"""How long a holder may wait for its client. With the pause between two searches that stays below 10 s."""

_PAUSE_S = 0.5
_SEARCH_S = 5.0
_NODES = 0x72776E64  # a node's advisory lock has two keys: this one ("rwnd"), and a random one for the node

# Parameters: $1 the keys of locks, $2 STALLED_S.
_END_STALLED = f"""
WITH locks AS MATERIALIZED (
    SELECT pid, granted, classid, objid, objsubid FROM pg_locks
    WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
), waiting AS MATERIALIZED (
    SELECT pid, wait_event, state_change FROM pg_stat_activity
    WHERE usename = session_user AND wait_event IN ('ClientRead', 'ClientWrite', 'advisory')
), stalled AS MATERIALIZED (
    SELECT pid FROM waiting JOIN locks USING (pid)
    WHERE wait_event <> 'advisory' AND state_change < now() - make_interval(secs => $2)
        AND granted AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = ANY ($1::bigint[])
), nodes AS (SELECT pid, objid FROM locks WHERE objsubid = 2 AND classid = {_NODES})
SELECT pid, pg_terminate_backend(pid) FROM waiting WHERE pid IN (
    TABLE stalled UNION SELECT pid FROM nodes WHERE objid IN (SELECT objid FROM nodes JOIN stalled USING (pid))
)
"""  # noqa: S608 - a number


class StalledSessions:
    """Searches for stalled lock holders while a write of this node waits for its locks.

    Args:
        connect: Opens a connection outside the pool, whose connections may all be waiting.

    Attributes:
        node_lock: SQL for the lock that each write of this node takes first.
    """

    def __init__(self, connect: Callable[[], Awaitable[asyncpg.Connection]]) -> None:
        self.node_lock = f"pg_advisory_xact_lock_shared({_NODES}, {secrets.randbits(31)})"
        self._connect = connect
        self._waiting: dict[object, Sequence[int]] = {}  # the keys of writes that have waited for a while
        self._search: asyncio.Task[None] | None = None

    def watch(self, keys: Sequence[int]) -> Callable[[], None]:
        """Record that a write waits for locks; return an idempotent function to call when it no longer does."""
        write = object()
        # Most writes get their locks at once, so the search begins only after a pause.
        timer = asyncio.get_running_loop().call_later(_PAUSE_S, self._add, write, keys, context=Context())

        def end() -> None:
            timer.cancel()
            self._waiting.pop(write, None)

        return end

    async def close(self) -> None:
        """End the search, if one runs."""
        if self._search is not None:
            self._search.cancel()
            await asyncio.wait([self._search])

    def _add(self, write: object, keys: Sequence[int]) -> None:
        self._waiting[write] = keys
        if self._search is None or self._search.done():
            self._search = asyncio.get_running_loop().create_task(self._search_while_waiting())

    async def _search_while_waiting(self) -> None:
        while self._waiting:
            with suppress(*DRIVER_ERRORS):  # no connection: the write fails too, or the next attempt gets one
                await self._search_on(await self._connect())
            await asyncio.sleep(_PAUSE_S)

    async def _search_on(self, connection: asyncpg.Connection) -> None:
        try:
            while keys := set().union(*self._waiting.values()):
                async with asyncio.timeout(_SEARCH_S):
                    ended = await connection.fetch(_END_STALLED, list(keys), STALLED_S)
                if ended:
                    log.warning("ended the database sessions of a stalled node", pids=[row["pid"] for row in ended])
                await asyncio.sleep(_PAUSE_S)
        except DRIVER_ERRORS as error:
            log.warning("searching for stalled database sessions failed", error=cause_of(error))
        finally:
            connection.terminate()

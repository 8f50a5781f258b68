"""Keeps the idle connections to one address, and hands out the one that was used last.

It replaces the driver's pool, whose acquire and release took 125 µs of CPU where a small read takes 100 µs in total,
and which does not limit the age of connections. Only opening and closing are asynchronous.

No settings are changed on a connection, so none have to be reset. That saves a round trip after each use, and lets a
pooler give each transaction another connection.

After a failover the name of the database leads to the demoted server for some time, and connections opened then would
stay there. So while connections turn out to be read-only, one a second is replaced by a new one. As soon as a new one
accepts writes, all older ones are closed. Replacing every one at once would only burden a database that stays
read-only.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from math import inf, nextafter

from ringward.storage.postgres.connection import PooledConnection
from ringward.storage.postgres.errors import DRIVER_ERRORS
from ringward.storage.postgres.sessions import POOLED, Opener
from ringward.storage.postgres.settings import PostgresSettings

_GOODBYE_S = 1.0
_TRIALS_APART_S = 1.0  # of new connections, while the present ones are read-only


class IdleConnections:
    """Holds idle connections to one address, and opens more. Callers must bring back each one, also if it is closed.

    may_be_standby: read-only connections are as good as others. A timer closes connections that have been idle for
    long, down to the least number wanted; old ones are closed when they are brought back.
    """

    def __init__(self, uri: str, settings: PostgresSettings, *, may_be_standby: bool = False) -> None:
        self._opener = Opener(uri, settings, POOLED)
        self._may_be_standby = may_be_standby
        self._next_trial_at = self._oldest_at = 0.0
        self._settings = settings
        self._idle: list[PooledConnection] = []
        self._timer: asyncio.TimerHandle | None = None
        self._is_closed = False
        self._taken = 0

    @property
    def taken(self) -> int:
        """How many connections are in use."""
        return self._taken

    @property
    def idle(self) -> int:
        """How many connections are idle."""
        return len(self._idle)

    @property
    def opened(self) -> int:
        """How many connections were opened so far."""
        return self._opener.opened

    async def take(self) -> PooledConnection:
        """Return the idle connection that was used last, or a new one.

        Raises what the driver raises, and Misconfigured for an address that cannot be read.
        """
        self._taken += 1
        try:
            while self._idle:
                connection = self._idle.pop()
                if connection.is_closed():
                    continue
                if connection.is_read_only and self._is_time_for_trial():
                    connection.terminate()
                    return await self._try_for_writes()
                return connection
            return await self._opener.open()
        except BaseException:
            self._taken -= 1
            raise

    def bring_back(self, connection: PooledConnection) -> None:
        """Take back a connection, which must be in no transaction and run no statement."""
        self._taken -= 1
        if connection.is_closed():
            return
        now_s = asyncio.get_running_loop().time()
        if self._is_closed or now_s >= connection.replace_at or connection.opened_at < self._oldest_at:
            connection.terminate()
            return
        connection.idle_since = now_s
        self._idle.append(connection)
        if self._timer is None:
            self._set_timer()

    def mark_read_only(self) -> None:
        """Mark the idle connections as read-only, so that they are replaced."""
        for connection in self._idle:
            connection.refuses_writes = True

    def replace_all(self) -> None:
        """Close the idle connections now, and those in use when they are brought back."""
        self._oldest_at = nextafter(asyncio.get_running_loop().time(), inf)
        self.drop_idle()

    def drop_idle(self) -> None:
        """Close the idle connections at once, after one like them was found dead."""
        while self._idle:
            self._idle.pop().terminate()

    async def close(self) -> None:
        """Close the idle connections, and from now on each one that is brought back. Idempotent."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._idle:
            connection = self._idle.pop()
            try:
                with suppress(*DRIVER_ERRORS):  # it may be closed already
                    await connection.close(timeout=_GOODBYE_S)
            finally:
                connection.terminate()

    def _is_time_for_trial(self) -> bool:
        now_s = asyncio.get_running_loop().time()
        if self._may_be_standby or now_s < self._next_trial_at:
            return False
        self._next_trial_at = now_s + _TRIALS_APART_S
        return True

    async def _try_for_writes(self) -> PooledConnection:
        """Open a connection. If it accepts writes, which the others did not, close all older ones."""
        connection = await self._opener.open()
        if not connection.is_read_only:
            self._oldest_at = connection.opened_at
            self.drop_idle()
        return connection

    def _set_timer(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._settings.idle_s, self._close_unused)

    def _close_unused(self) -> None:
        """Close the connections that were idle for the whole time, those idle for the longest time first."""
        unused_since = asyncio.get_running_loop().time() - self._settings.idle_s
        while len(self._idle) + self._taken > self._settings.least_connections and self._idle:
            if self._idle[0].idle_since > unused_since and not self._idle[0].is_closed():
                break
            self._idle.pop(0).terminate()
        self._timer = None
        if len(self._idle) + self._taken > self._settings.least_connections and self._idle:
            self._set_timer()

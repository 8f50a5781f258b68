"""Keeps the idle connections to one address, and hands out the one that was used last.

It replaces the driver's pool, whose acquire and release took 125 µs of CPU where a small read takes 100 µs in total,
and which does not limit the age of connections. Only opening and closing are asynchronous.

A caller that finds none idle gets the first that is opened or released. Attempts to connect run in tasks of their
own, so a slow one succeeds even if its caller gives up. While new sessions are refused, as by a full server or pooler,
callers share the open connections.

No settings are changed on a connection, so none have to be reset. That saves a round trip after each use, and lets a
pooler give each transaction another connection.

After a failover the name of the database leads to the demoted server for some time, and connections opened then would
stay there. So while connections turn out to be read-only, one a second is replaced by a new one. As soon as a new one
accepts writes, all older ones are closed. Replacing every one at once would only burden a database that stays
read-only.

While a password is rotated, its file and the server disagree for a time, and only the open connections work. So callers
share those, as if the server were full, and one attempt at a time tries the file again. The open connections outlive
their lifetime meanwhile, and the last one is never closed for its age before a new one has logged in.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from contextvars import Context
from dataclasses import replace
from math import inf, nextafter

import structlog

from ringward.model.waiting import until_done
from ringward.storage.postgres.errors import DRIVER_ERRORS, LoginFailed, SessionRefused
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.sessions import MONITORING, POOLED, Opener, SessionKind
from ringward.storage.postgres.settings import PostgresSettings, place_of

log = structlog.get_logger(__name__)

_CLOSE_TIMEOUT_S = 1.0
_ATTEMPTS_APART_S = 1.5  # before the next attempt to connect, after one that hangs or finds the server full
_RECHECK_S = 0.25  # how often a waiting caller checks whether another attempt is due
_TRIALS_APART_S = 1.0  # between two new connections that are tried while the present ones are read-only
_LOGINS_APART_S = 0.25  # after a failed login; each costs both ends some milliseconds of hashing
_LOGIN_GRACE_S = 1.0  # how long logins are retried before callers fail; enough for a file that is being written

_Waiter = asyncio.Future[PooledConnection | BaseException]


class IdleConnections:
    """Holds idle connections to one address, and opens more.

    Callers must release each connection that they take, even a closed one. A timer closes connections that have been
    idle for ``idle_s``, down to ``min_connections``. A connection beyond its lifetime is closed when it is released.

    Args:
        may_be_standby: Whether read-only connections are acceptable, so that they are not replaced.
    """

    def __init__(
        self, uri: str, settings: PostgresSettings, *, may_be_standby: bool = False, kind: SessionKind = POOLED
    ) -> None:
        self.in_use: set[PooledConnection] = set()
        self._loop = asyncio.get_running_loop()
        self._uri = uri
        self._opener = Opener(uri, settings, kind, seeks_writer=not may_be_standby)
        self._may_be_standby = may_be_standby
        self._next_trial_at = 0.0  # when a read-only connection may next be replaced
        self._oldest_at = 0.0  # connections that were opened before this time are closed on release
        self._full_until = 0.0  # until when the server is assumed to have no free connection
        self._login_failure = ""  # why logins with a rotating password fail; empty while they succeed
        self._refusal = ""  # why the last session was refused for now; empty once one was opened
        self._is_login_refused = False  # with a password of any kind
        self._logins_fail_since = 0.0
        self._next_login_at = 0.0
        self._settings = settings
        self._idle: list[PooledConnection] = []
        self._timer: asyncio.TimerHandle | None = None
        self._is_closed = self._is_trying_for_writes = False
        self._waiters: dict[_Waiter, float] = {}  # each with the time it began to wait, oldest first
        self._attempts: dict[asyncio.Task[PooledConnection], float] = {}  # each with the time it began

    @property
    def taken(self) -> int:
        """How many connections are in use, or waited for."""
        return len(self.in_use) + len(self._waiters)

    @property
    def idle(self) -> int:
        """How many connections are idle."""
        return len(self._idle)

    @property
    def opened(self) -> int:
        """How many connections were opened so far."""
        return self._opener.opened

    @property
    def do_logins_fail(self) -> bool:
        """Whether the latest login failed."""
        return self._is_login_refused

    def for_monitoring(self) -> IdleConnections:
        """Return a separate set of ``MONITORING`` sessions at the same address, which are kept only briefly."""
        settings = replace(self._settings, min_connections=0, max_connections=4, idle_s=5.0)
        return IdleConnections(self._uri, settings, may_be_standby=self._may_be_standby, kind=MONITORING)

    async def take(self) -> PooledConnection:
        """Return the idle connection that was used last, or else the next that is opened or released.

        Raises DRIVER_ERRORS, and Misconfigured for an address that cannot be read.
        """
        while self._idle:
            connection = self._idle.pop()
            if connection.is_closed():
                continue
            # After a failover the name may lead to the new primary by now, so try a new connection in place of this.
            if connection.is_read_only and self._is_time_for_trial():
                connection.terminate()
                self._is_trying_for_writes = True
                break
            self.in_use.add(connection)
            return connection
        return await self._wait()

    def release(self, connection: PooledConnection) -> None:
        """Release a connection, which must be in no transaction and run no statement."""
        self.in_use.discard(connection)
        now_s = self._loop.time()
        is_too_old = now_s >= connection.replace_at
        if (is_too_old or self._login_failure) and self._may_be_irreplaceable(connection):
            is_too_old = False
            # Even if no caller waits: only an attempt shows whether logins work, and the connection can be replaced.
            self._try_login(now_s)
        elif self._is_login_refused and not self._waiters and self._has_room_for_trial():
            # Otherwise a pool that needs no new connection would go on reporting a refusal that has ended.
            self._try_login(now_s)
        if connection.is_closed() or is_too_old or connection.opened_at < self._oldest_at:
            connection.terminate()
            # A waiter may have counted on this connection, and there is room for a new one now.
            self._open_more()
        else:
            self._offer(connection, now_s)

    def mark_read_only(self) -> None:
        """Mark the idle connections as read-only, so that they are replaced."""
        for connection in self._idle:
            connection.refuses_writes = True

    def replace_all(self) -> None:
        """Close the idle connections now, and those in use when they are released."""
        # Strictly later than now, since the loop's clock may not have moved since a connection was opened.
        self._oldest_at = nextafter(self._loop.time(), inf)
        self.drop_idle()

    def drop_idle(self) -> None:
        """Close the idle connections at once, as when another connection to the same server was found dead."""
        while self._idle:
            self._idle.pop().terminate()

    async def close(self) -> None:
        """Close the idle connections, and from now on each one that is released; idempotent."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if attempts := list(self._attempts):
            for attempt in attempts:
                attempt.cancel()
            await asyncio.wait(attempts)
        while self._idle:
            connection = self._idle.pop()
            try:
                with suppress(*DRIVER_ERRORS):  # it may be closed already
                    await connection.close(timeout=_CLOSE_TIMEOUT_S)
            finally:
                connection.terminate()

    def _may_be_irreplaceable(self, released: PooledConnection) -> bool:
        """Return whether to keep a connection beyond its lifetime, since its password may be in rotation."""
        if released.is_closed() or not released.has_rotating_password:
            return False
        others = len(self.in_use) + len(self._idle)
        return self._has_room_for_trial() and (not others or bool(self._login_failure))

    def _has_room_for_trial(self) -> bool:
        """Return whether a connection may be opened beside the others and the one that is being released."""
        return not self._is_closed and len(self.in_use) + len(self._idle) + 1 < self._settings.max_connections

    def _try_login(self, now_s: float) -> None:
        if not self._attempts and now_s >= self._next_login_at:
            self._next_login_at = now_s + _LOGINS_APART_S
            self._start_attempt()

    def _is_time_for_trial(self) -> bool:
        """Return whether a read-only connection is to be replaced now, and if so start the pause until the next."""
        now_s = self._loop.time()
        if self._may_be_standby or now_s < self._next_trial_at:
            return False
        self._next_trial_at = now_s + _TRIALS_APART_S
        return True

    async def _wait(self) -> PooledConnection:
        """Wait for the next connection that is opened or released."""
        waiter = _Waiter()
        self._waiters[waiter] = self._loop.time()
        try:
            # Wake up now and then, since an attempt that hangs triggers no callback and must be followed by another.
            while not waiter.done():
                self._open_more()
                await until_done(waiter, timeout_s=_RECHECK_S)
        except BaseException:
            self._waiters.pop(waiter, None)
            # A connection may have been handed over just before the cancellation, and would otherwise leak.
            if waiter.done():
                unused = waiter.result()
                if isinstance(unused, PooledConnection):
                    self.release(unused)
            raise
        outcome = waiter.result()
        if isinstance(outcome, BaseException):
            try:
                raise outcome
            finally:
                del outcome, waiter  # the traceback refers to this frame
        return outcome

    def _offer(self, connection: PooledConnection, now_s: float) -> None:
        """Give a connection to the first waiter, or keep it."""
        if self._is_closed:
            connection.terminate()
        elif self._waiters:
            self.in_use.add(connection)
            self._wake(next(iter(self._waiters)), connection)
        else:
            connection.idle_since = now_s
            self._idle.append(connection)
            if self._timer is None:
                self._set_timer()

    def _wake(self, waiter: _Waiter, outcome: PooledConnection | BaseException) -> None:
        del self._waiters[waiter]
        waiter.set_result(outcome)

    def _open_more(self) -> None:
        """Start attempts to connect until each waiter has a recent one, within the limit of connections."""
        loop = self._loop
        if self._is_closed:
            for waiter in list(self._waiters):
                self._wake(waiter, ConnectionAbortedError("the pool is closed"))
        # The server was full a moment ago. Wait for a connection in use, or a running attempt, if there is any.
        if loop.time() < self._full_until and (self.in_use or self._attempts):
            return
        # Older attempts may hang, so they count against the limit but serve no waiter.
        recent = sum(loop.time() - began_at < _ATTEMPTS_APART_S for began_at in self._attempts.values())
        room = self._settings.max_connections - len(self.in_use) - len(self._idle) - len(self._attempts)
        wanted = len(self._waiters)
        # All attempts would send the same password, so one at a time is enough to learn when it works again.
        if self._login_failure:
            wanted = min(wanted, 1) if loop.time() >= self._next_login_at else 0
        for _ in range(min(wanted - recent, room)):
            self._start_attempt()

    def _start_attempt(self) -> None:
        # An attempt belongs to no caller, so it does not inherit this one's context.
        attempt = self._loop.create_task(self._opener.open(), context=Context())
        self._attempts[attempt] = self._loop.time()
        attempt.add_done_callback(self._end_attempt, context=Context())

    def _end_attempt(self, attempt: asyncio.Task[PooledConnection]) -> None:
        began_at = self._attempts.pop(attempt)
        if attempt.cancelled():
            return
        error = attempt.exception()
        if isinstance(error, LoginFailed):
            self._is_login_refused = True
        if isinstance(error, LoginFailed) and error.can_rotate:
            self._note_failed_login(error, began_at=began_at)
            return
        # Clients don't get the cause, so only the log has the words of a proxy.
        if isinstance(error, SessionRefused) and self._refusal != str(error):
            self._refusal = str(error)
            log.warning("the database refuses new connections", place=place_of(self._uri), reason=self._refusal)
        if error is not None:
            # Callers that came after the attempt began get one of their own: the server may be back by now.
            self._fail_waiters(error, arrived_by=began_at)
            self._open_more()
            return
        connection = attempt.result()
        self._refusal = ""
        self._is_login_refused = False
        # The name leads to a primary again, so older connections may be to the demoted server.
        if self._is_trying_for_writes and not connection.is_read_only:
            self._oldest_at = connection.opened_at
            self.drop_idle()
        self._is_trying_for_writes = False
        # Logins work, so the connections that were kept beyond their lifetime are no longer needed.
        for kept in [each for each in self._idle if each.replace_at <= each.idle_since]:
            self._idle.remove(kept)
            kept.terminate()
        self._offer(connection, connection.opened_at)
        if self._login_failure:
            log.info("logging in to the database works again", place=place_of(self._uri))
            self._login_failure = ""
            self._open_more()

    def _note_failed_login(self, error: LoginFailed, *, began_at: float) -> None:
        """Pause the attempts to connect, and fail the waiters that have no prospect of a connection."""
        now_s = self._loop.time()
        if not self._login_failure:
            self._logins_fail_since = now_s
        # Clients don't get the cause, which names files and users.
        if self._login_failure != str(error):
            self._login_failure = str(error)
            log.warning("logging in to the database failed, retrying", place=place_of(self._uri), reason=str(error))
        self._next_login_at = now_s + _LOGINS_APART_S
        if self.in_use:
            self._fail_waiters(error, arrived_by=now_s - self._settings.acquire_timeout_s)
        elif now_s - self._logins_fail_since >= _LOGIN_GRACE_S:
            self._fail_waiters(error, arrived_by=began_at)

    def _fail_waiters(self, error: BaseException, *, arrived_by: float) -> None:
        """Fail the waiters that arrived by a given time with the error of an attempt to connect."""
        # A server that refuses a session while we have others is taken to be full, and treated like a full pool:
        # callers wait for one of those, and fail only after ``acquire_timeout_s``. If it is down, those end soon.
        if isinstance(error, SessionRefused) and (self.in_use or self._idle or self._attempts):
            now_s = self._loop.time()
            self._full_until = now_s + _ATTEMPTS_APART_S
            arrived_by = now_s - self._settings.acquire_timeout_s
        for waiter in [waiter for waiter, since in self._waiters.items() if since <= arrived_by]:
            self._wake(waiter, error)

    def _set_timer(self) -> None:
        self._timer = self._loop.call_later(self._settings.idle_s, self._close_unused)

    def _close_unused(self) -> None:
        """Close the connections that have been idle for ``idle_s``, longest first, down to ``min_connections``."""
        unused_since = self._loop.time() - self._settings.idle_s
        while len(self._idle) + self.taken > self._settings.min_connections and self._idle:
            if self._idle[0].idle_since > unused_since and not self._idle[0].is_closed():
                break
            self._idle.pop(0).terminate()
        self._timer = None
        if len(self._idle) + self.taken > self._settings.min_connections and self._idle:
            self._set_timer()

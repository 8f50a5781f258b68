"""Limits how many callers use a connection and how long they wait for one, and cleans connections after errors.

A caller that finds all connections in use waits, in order of arrival, and the number of waiting callers is limited. A
task holds at most one connection of all pools at any time, so no holder waits for another.

If a caller is cancelled while a statement runs, the server is told to cancel the statement, and the caller leaves at
once. The connection is used again only after the server has answered a ROLLBACK sent behind the cancellation, within a
time limit; otherwise it is closed. Only COMMIT is never cancelled (``connection.py``): its connection stays in use
until the server answers or is gone. A connection that goes silent is closed by ``watchdog.py``, and counts as lost.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from time import monotonic
from typing import Any, Self

import asyncpg
import structlog

from ringward.model.current_call import waiting_for
from ringward.model.errors import ErrorCode, LimitExceeded, OutcomeUnknown, StorageFailed, Unavailable
from ringward.storage.postgres.errors import DRIVER_ERRORS, is_lost_connection, translated
from ringward.storage.postgres.pool.connection import READ_ONLY_IN_RECOVERY, PooledConnection, commit
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.pool.sessions import POOLED, time_limits
from ringward.storage.postgres.pool.watchdog import Watchdog
from ringward.storage.postgres.settings import PostgresSettings

log = structlog.get_logger(__name__)


_CLEANUP_S = 2.0  # for the server to confirm that a statement is cancelled and its transaction undone
_PROBE_COMMIT_S = 5  # keepalive during an unanswered COMMIT; a server that waits for its standby still answers probes
_HANGING_COMMIT_S = 1.0
_RETRY_AFTER_S = 1.0
_WRITING = "READ COMMITTED"
_READING = "REPEATABLE READ READ ONLY"


@dataclass(frozen=True, slots=True)
class PoolCounts:
    """The counters of one pool.

    Attributes:
        used: The connections in use now.
        idle: The connections idle now.
        max_connections: How many connections the pool may have.
        waiting: The requests that wait for a connection now.
        opened: How many connections were opened so far.
        uses: How often a connection was handed out.
        waits: How many requests had to wait.
        waited_s: How long they waited together.
        refused: How many requests got no connection, since too many were waiting or none became free in time.
    """

    used: int
    idle: int
    max_connections: int
    waiting: int
    opened: int
    uses: int
    waits: int
    waited_s: float
    refused: int


class Pool:
    """Gives callers connections to one server.

    Used from one event loop.

    Args:
        place: Names the server in messages.
    """

    def __init__(self, connections: IdleConnections, *, place: str, settings: PostgresSettings) -> None:
        self._connections = connections
        self._watchdog = Watchdog(connections, place=place)
        self._place = place
        self._settings = settings
        self._begin_with_settings = {mode: POOLED.begin(mode, **time_limits(settings)) for mode in (_WRITING, _READING)}
        self._slots = asyncio.Semaphore(settings.max_connections)
        self._waiting = 0
        self._uses = self._waits = self._refused = 0
        self._waited_s = 0.0
        self._cleaning: set[asyncio.Task[None]] = set()
        self._abandoned_commits: set[PooledConnection] = set()
        self._closing = asyncio.Lock()
        self._is_closed = False

    @classmethod
    async def open(cls, uri: str, *, place: str, settings: PostgresSettings) -> Self:
        """Open a pool with ``min_connections`` connections, and at least one, which proves that the server answers.

        Raises as ``fetch``, and Misconfigured for an address that cannot be read.
        """
        pool = cls(IdleConnections(uri, settings), place=place, settings=settings)
        try:
            await pool.open_min_connections()
        except BaseException:
            await pool.close()
            raise
        return pool

    async def open_min_connections(self) -> None:
        """Open ``min_connections`` connections, and at least one.

        Raises as ``open``.
        """
        minimum = max(1, min(self._settings.min_connections, self._settings.max_connections))
        taken: list[PooledConnection] = []
        try:
            # Hold each connection until the end, or the next call would take the same one again.
            for _ in range(minimum):
                taken.append(await self._connections.take())  # noqa: PERF401 - those taken before an error are released
        except DRIVER_ERRORS as error:
            raise translated(error, place=self._place, code=ErrorCode.DATASTORE) from error
        finally:
            for connection in taken:
                self._connections.release(connection)

    def fetch(self, statement: str, *arguments: object) -> Coroutine[object, None, list[asyncpg.Record]]:
        """Return all rows of a statement.

        The statement must change nothing, since it runs again if its connection turns out to be dead.

        Raises Unavailable, StorageFailed (EXECUTION), LimitExceeded if too many are waiting, InvalidRequest
        (VALIDATION) for text the database cannot hold.
        """
        return self._read(lambda connection: connection.fetch(statement, *arguments))

    @asynccontextmanager
    async def transaction(self, first: str = "") -> AsyncIterator[PooledConnection]:
        """Yield a connection in a READ COMMITTED transaction, which commits at the end of the block.

        An error in the block rolls it back, and the transaction is never retried. The driver's errors become ours when
        they leave the block, with the driver's error as their cause.

        Raises as ``fetch``, with the code DATASTORE, and OutcomeUnknown as ``commit`` does. The connection's ``commit``
        then shows when it is free again, also after the caller was cancelled.

        Args:
            first: SQL without parameters that is sent together with BEGIN, and takes the locks.
        """
        async with self._connection(ErrorCode.DATASTORE) as connection:
            begin = self._begin(connection, _WRITING)
            # A primary becomes a standby only by a restart, but a pooler can change servers at any time.
            if connection.is_standby or not connection.is_direct:
                begin = f"{begin};{READ_ONLY_IN_RECOVERY}"
            with waiting_for("lock" if first else "store"):
                await connection.execute(f"{begin};{first}")
            yield connection
            await commit(connection, patience_s=self._settings.statement_timeout_s)

    def connection(self) -> AbstractAsyncContextManager[PooledConnection]:
        """Return a context with a connection for a statement that commits by itself, through ``commit``.

        Raises as ``transaction``.
        """
        return self._connection(ErrorCode.DATASTORE)

    async def read_in_transaction[T](self, work: Callable[[PooledConnection], Awaitable[T]]) -> T:
        """Run read-only statements that all see one state of the database.

        Retries and raises as ``fetch``.
        """

        async def in_transaction(connection: PooledConnection) -> T:
            await connection.execute(self._begin(connection, _READING))
            result = await work(connection)
            await connection.execute("COMMIT")
            return result

        return await self._read(in_transaction)

    async def close(self) -> None:
        """Refuse new and waiting callers, let running ones finish, then close all connections; idempotent.

        Commits whose callers have left are not waited for; the server finishes them.
        """
        self._is_closed = True
        for connection in self._abandoned_commits:
            connection.terminate()
        # Taking every slot waits for all running callers. The lock keeps two calls of ``close`` from each taking some
        # slots and waiting for the other's.
        async with self._closing:
            taken = 0
            try:
                for _ in range(self._settings.max_connections):
                    await self._slots.acquire()
                    taken += 1
            finally:
                try:
                    await asyncio.gather(self._watchdog.close(), self._connections.close())
                finally:
                    # A later call of ``close`` needs the slots too, as when this one was cancelled.
                    for _ in range(taken):
                        self._slots.release()

    @property
    def counts(self) -> PoolCounts:
        """The counters at this moment."""
        connections = self._connections
        return PoolCounts(
            used=connections.taken,
            idle=connections.idle,
            max_connections=self._settings.max_connections,
            waiting=self._waiting,
            opened=connections.opened,
            uses=self._uses,
            waits=self._waits,
            waited_s=self._waited_s,
            refused=self._refused,
        )

    @property
    def unacknowledged_commits(self) -> int:
        """How many commits have had no answer for over a second, whether or not their callers still wait."""
        sent_by = monotonic() - _HANGING_COMMIT_S
        pending = (each.pending for each in self._connections.in_use if each.commit is not None)
        return sum(since_s <= sent_by for _, since_s in filter(None, pending))

    @property
    def do_logins_fail(self) -> bool:
        """Whether the latest login failed."""
        return self._connections.do_logins_fail

    def mark_read_only(self) -> None:
        """Record that the last statement found the server read-only, so that its name is resolved again."""
        self._connections.mark_read_only()

    def replace_connections(self) -> None:
        """Use only new connections from now on, since present ones may lead to a former primary."""
        self._connections.replace_all()

    def ensure_open(self, code: ErrorCode = ErrorCode.EXECUTION) -> None:
        """Raise Unavailable once ``close`` was called."""
        if self._is_closed:
            raise Unavailable("the store is closed", code)

    def __repr__(self) -> str:
        connections = self._connections
        return f"Pool({self._place}, {connections.taken} in use, {connections.idle} idle, {self._waiting} waiting)"

    def _begin(self, connection: PooledConnection, mode: str) -> str:
        return f"BEGIN ISOLATION LEVEL {mode}" if connection.has_all_settings else self._begin_with_settings[mode]

    async def _read[T](self, work: Callable[[PooledConnection], Awaitable[T]], *, is_retry: bool = False) -> T:
        """Run ``work`` on a connection, and once more if that connection was lost.

        This repeats ``_connection`` to avoid the cost of a context manager, which every read would pay.
        """
        try:
            with waiting_for("store"):
                connection = await self._take(ErrorCode.EXECUTION)
                # The watchdog may have mistaken a slow read for silence, so it leaves the retry alone.
                connection.is_watched = not is_retry
                try:
                    result = await work(connection)
                except BaseException as error:
                    await self._recover(connection, error, ErrorCode.EXECUTION)
                    raise
        except Unavailable as error:
            if is_retry or not is_lost_connection(error.__cause__):
                raise
            return await self._read(work, is_retry=True)
        self._release(connection)
        return result

    @asynccontextmanager
    async def _connection(self, code: ErrorCode) -> AsyncIterator[PooledConnection]:
        with waiting_for("store"):
            connection = await self._take(code)
            try:
                yield connection
            except BaseException as error:
                await self._recover(connection, error, code)
                raise
        self._release(connection)

    async def _take(self, code: ErrorCode) -> PooledConnection:
        self.ensure_open(code)
        if self._slots.locked():
            await self._wait_for_slot(code)
        else:
            # This does not wait, so it needs no timer and is not counted as a wait.
            await self._slots.acquire()
        try:
            # The pool may have been closed during the wait.
            self.ensure_open(code)
            self._uses += 1
            return await self._connections.take()
        except BaseException as error:
            self._slots.release()
            if isinstance(error, DRIVER_ERRORS):
                raise translated(error, place=self._place, code=code) from error
            raise

    async def _recover(self, connection: PooledConnection, error: BaseException, code: ErrorCode) -> None:
        """Clean a connection after an error, and release it.

        Raises our error in place of one of the driver's. The caller must raise any other error again.
        """
        connection.refuses_writes |= isinstance(error, asyncpg.ReadOnlySQLTransactionError)
        if is_lost_connection(error.__cause__ if isinstance(error, OutcomeUnknown) else error):
            # The idle connections may be dead too, and the retry would fail on one of them.
            self._connections.drop_idle()
        cleaning = self._start_cleaning(connection)
        # These callers return at once, and cleaning goes on in the background: it may have to wait for a COMMIT that
        # the server does not answer.
        if isinstance(error, asyncio.CancelledError | OutcomeUnknown):
            return
        await asyncio.shield(cleaning)
        if isinstance(error, DRIVER_ERRORS):
            raise translated(error, place=self._place, code=code) from error

    def _release(self, connection: PooledConnection) -> None:
        connection.is_watched = True
        self._connections.release(connection)
        self._slots.release()

    def _start_cleaning(self, connection: PooledConnection) -> asyncio.Task[None]:
        """Start cleaning a connection in a task of its own.

        Its slot stays taken until it is clean, so ``close`` waits for the task too.
        """
        task = asyncio.get_running_loop().create_task(self._clean(connection))
        self._cleaning.add(task)
        task.add_done_callback(self._cleaning.discard)
        return task

    async def _clean(self, connection: PooledConnection) -> None:
        """Make a connection usable again, or close it; then release it."""
        try:
            if connection.commit is not None:
                await self._wait_for_commit(connection, connection.commit)
            # The driver sends nothing until a cancellation is over, so the answer to ROLLBACK also proves that no
            # cancellation can hit the next user's statement.
            if not connection.is_closed():
                await connection.execute("ROLLBACK", timeout=_CLEANUP_S)
        except DRIVER_ERRORS as error:
            # Not raised, since the caller gets the error that led here.
            connection.terminate()
            # The server is silent, as after a failover, so the idle connections probably are too.
            if isinstance(error, TimeoutError):
                self._connections.drop_idle()
        except BaseException:
            connection.terminate()
            raise
        finally:
            self._release(connection)

    async def _wait_for_commit(self, connection: PooledConnection, sent: asyncio.Task[Any]) -> None:
        """Wait for the answer to a COMMIT whose caller has left, until the connection is lost or the pool closed."""
        self._abandoned_commits.add(connection)
        try:
            # ``close`` may have run before this connection was in the set, and does not wait for such commits.
            if self._is_closed:
                connection.terminate()
            # This wait has no time limit, so only keepalive probes end it if the server has disappeared.
            if not connection.is_closed():
                connection.enable_keepalive(_PROBE_COMMIT_S)
            await asyncio.wait([sent])
            # Retrieve the error, or the event loop would log it.
            sent.exception()
        finally:
            self._abandoned_commits.discard(connection)
            connection.commit = None

    async def _wait_for_slot(self, code: ErrorCode) -> None:
        if self._waiting >= self._settings.max_waiting:
            self._refused += 1
            raise LimitExceeded(
                f"{self._waiting} requests are waiting for the database already", retry_after_s=_RETRY_AFTER_S
            )
        self._waiting += 1
        self._waits += 1
        began_s = asyncio.get_running_loop().time()
        try:
            async with asyncio.timeout(self._settings.acquire_timeout_s):
                await self._slots.acquire()
        except TimeoutError as error:
            self._refused += 1
            raise Unavailable(f"no connection to {self._place} became free in time", code) from error
        finally:
            self._waiting -= 1
            self._waited_s += asyncio.get_running_loop().time() - began_s


@dataclass(frozen=True, slots=True)
class Pools:
    """The pools of a store; the same one twice if there is no separate reader."""

    writer: Pool
    reader: Pool

    @classmethod
    async def open(cls, settings: PostgresSettings) -> Self:
        """Open both pools.

        A replica that does not answer is tried again when it is needed. Raises as ``Pool.open``.
        """
        writer = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
        if settings.reader_uri is None:
            return cls(writer, writer)
        replica_settings = replace(settings, statement_timeout_s=settings.reader_timeout_s)
        connections = IdleConnections(settings.reader_uri, replica_settings, may_be_standby=True)
        pools = cls(writer, Pool(connections, place="the replica", settings=replica_settings))
        try:
            await pools.reader.open_min_connections()
        except (Unavailable, StorageFailed) as error:
            log.warning("the replica cannot be used now", reason=str(error))
        except BaseException:
            await pools.close()
            raise
        return pools

    def __repr__(self) -> str:
        return repr(self.writer) if self.reader is self.writer else f"{self.writer!r}, {self.reader!r}"

    @property
    def counts(self) -> Mapping[str, PoolCounts]:
        """The counters of each pool at this moment, under the names ``writer`` and ``reader``."""
        writer = {"writer": self.writer.counts}
        return writer if self.reader is self.writer else {**writer, "reader": self.reader.counts}

    async def close(self) -> None:
        """Close both pools; idempotent."""
        try:
            await self.reader.close()
        finally:
            await self.writer.close()

"""A connection pool: how many callers may use a connection, how long they wait, and how connections recover from
errors.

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
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Self, TypeVar

import asyncpg
import structlog

from ringward.model.current_call import waiting_for
from ringward.model.errors import ErrorCode, LimitExceeded, OutcomeUnknown, StorageFailed, Unavailable
from ringward.storage.postgres.errors import DRIVER_ERRORS, is_lost_connection, translated
from ringward.storage.postgres.pool.connection import PooledConnection, commit
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.pool.sessions import POOLED
from ringward.storage.postgres.pool.watchdog import Watchdog
from ringward.storage.postgres.settings import PostgresSettings

log = structlog.get_logger(__name__)

T = TypeVar("T")

_CLEANUP_S = 2.0  # for the server to confirm that a statement is cancelled and its transaction undone
_PROBE_COMMIT_S = 5  # a server that waits for its standby answers to that
_RETRY_AFTER_S = 1.0
_LATER_S = 1.0  # after our own time limit, the server ends a statement
_IDLE_MS = 10_000  # the server would keep the transaction of a node that has disappeared, and its locks, for hours


@dataclass(frozen=True, slots=True)
class PoolCounts:
    """The state of one pool. used, idle, waiting: connections and requests now. most: how many connections it may have.

    opened: connections opened so far. uses: how often one was handed out. waits, waited_s: how many requests had to
    wait, and for how long together. refused: requests that got none, since too many were waiting or none became free in
    time.
    """

    used: int
    idle: int
    most: int
    waiting: int
    opened: int
    uses: int
    waits: int
    waited_s: float
    refused: int


class Pool:
    """Gives callers connections to one server. Used from one event loop. place: names the server in messages."""

    def __init__(self, connections: IdleConnections, *, place: str, settings: PostgresSettings) -> None:
        self._connections = connections
        self._watchdog = Watchdog(connections, place=place)
        self._place = place
        self._settings = settings
        statement_ms = round(1000 * (settings.statement_timeout_s + _LATER_S))
        self._begin, self._begin_reading = (
            POOLED.begin(mode, statement_timeout=statement_ms, idle_in_transaction_session_timeout=_IDLE_MS)
            for mode in ("READ COMMITTED", "REPEATABLE READ READ ONLY")
        )
        self._places = asyncio.Semaphore(settings.max_connections)
        self._waiting = 0
        self._uses = self._waits = self._refused = 0
        self._waited_s = 0.0
        self._cleaning: set[asyncio.Task[None]] = set()
        self._left_committing: set[PooledConnection] = set()
        self._closing = asyncio.Lock()
        self._is_closed = False

    @classmethod
    async def open(cls, uri: str, *, place: str, settings: PostgresSettings) -> Self:
        """Open a pool, with its least number of connections, over a server that answers.

        Raises as ``fetch``, and Misconfigured for an address that cannot be read.
        """
        pool = cls(IdleConnections(uri, settings), place=place, settings=settings)
        try:
            await pool.open_least()
        except BaseException:
            await pool.close()
            raise
        return pool

    async def open_least(self) -> None:
        """Open the least number of connections. Raises as ``open``."""
        least = max(1, min(self._settings.min_connections, self._settings.max_connections))
        taken: list[PooledConnection] = []
        try:
            for _ in range(least):
                taken.append(await self._connections.take())  # noqa: PERF401 - what is taken is brought back
        except DRIVER_ERRORS as error:
            raise translated(error, place=self._place, code=ErrorCode.DATASTORE) from error
        finally:
            for connection in taken:
                self._connections.bring_back(connection)

    def fetch(self, statement: str, *arguments: object) -> Coroutine[object, None, list[asyncpg.Record]]:
        """Return all rows of a statement, which must change nothing: it runs again if its connection turns out to be
        dead.

        Raises Unavailable, StorageFailed (EXECUTION), LimitExceeded if too many are waiting, InvalidRequest
        (VALIDATION) for text the database cannot hold.
        """
        return self._read(lambda connection: connection.fetch(statement, *arguments))

    @asynccontextmanager
    async def transaction(self, first: str = "") -> AsyncIterator[PooledConnection]:
        """Give a connection in a READ COMMITTED transaction, which is committed at the end of the block or undone by an
        error. first: SQL without parameters that is sent together with BEGIN, and takes the locks.

        Raises as ``fetch``, with the code DATASTORE, and never runs again. What the driver raises inside the block
        becomes ours when it leaves the block; its cause is the driver's error. Raises OutcomeUnknown as ``commit``
        does. The connection's ``commit`` then tells when it is free again, also for a caller that is cancelled.
        """
        async with self._connection(ErrorCode.DATASTORE) as connection:
            with waiting_for("lock" if first else "store"):
                await connection.execute(f"{self._begin};{first}")
            yield connection
            await commit(connection, patience_s=self._settings.statement_timeout_s)

    async def read_in_transaction(self, work: Callable[[PooledConnection], Awaitable[T]]) -> T:
        """Run statements that all see one state, and change nothing. Retries and raises as ``fetch``."""

        async def in_transaction(connection: PooledConnection) -> T:
            await connection.execute(self._begin_reading)
            result = await work(connection)
            await connection.execute("COMMIT")
            return result

        return await self._read(in_transaction)

    async def close(self) -> None:
        """Refuse new and waiting callers, let running ones finish, then close all connections. Idempotent.

        Commits whose callers have left are not waited for; the server finishes them.
        """
        self._is_closed = True
        for connection in self._left_committing:
            connection.terminate()
        async with self._closing:  # two callers that each take some places would wait for each other
            taken = 0
            try:
                for _ in range(self._settings.max_connections):
                    await self._places.acquire()
                    taken += 1
            finally:
                try:
                    await asyncio.gather(self._watchdog.close(), self._connections.close())
                finally:  # another call of close, after this one was cancelled, needs them
                    for _ in range(taken):
                        self._places.release()

    @property
    def counts(self) -> PoolCounts:
        """The figures at this moment."""
        connections = self._connections
        return PoolCounts(
            used=connections.taken,
            idle=connections.idle,
            most=self._settings.max_connections,
            waiting=self._waiting,
            opened=connections.opened,
            uses=self._uses,
            waits=self._waits,
            waited_s=self._waited_s,
            refused=self._refused,
        )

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

    async def _read(self, work: Callable[[PooledConnection], Awaitable[T]], *, is_retry: bool = False) -> T:
        """As ``_connection``, with one retry, and without the cost of a context manager, which every read would pay."""
        try:
            with waiting_for("store"):
                connection = await self._take(ErrorCode.EXECUTION)
                connection.is_watched = not is_retry  # a slow read gets through even if it was mistaken for silence
                try:
                    result = await work(connection)
                except BaseException as error:
                    await self._recover(connection, error, ErrorCode.EXECUTION)
                    raise
        except Unavailable as error:
            if is_retry or not is_lost_connection(error.__cause__):
                raise
            return await self._read(work, is_retry=True)
        self._give_back(connection)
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
        self._give_back(connection)

    async def _take(self, code: ErrorCode) -> PooledConnection:
        self.ensure_open(code)
        if self._places.locked():
            await self._wait_for_place(code)
        else:
            # This does not wait, so it needs no timer and is not counted as a wait.
            await self._places.acquire()
        try:
            self.ensure_open(code)
            self._uses += 1
            return await self._connections.take()
        except BaseException as error:
            self._places.release()
            if isinstance(error, DRIVER_ERRORS):
                raise translated(error, place=self._place, code=code) from error
            raise

    async def _recover(self, connection: PooledConnection, error: BaseException, code: ErrorCode) -> None:
        """Clean a connection after an error, in the background if its caller is to leave at once.

        Raises our error for one of the driver's; any other is for the caller to raise again.
        """
        connection.refuses_writes |= isinstance(error, asyncpg.ReadOnlySQLTransactionError)
        if is_lost_connection(error):
            self._connections.drop_idle()  # they may be dead too, and show it only when a retry uses them
        cleaning = self._start_cleaning(connection)
        if isinstance(error, asyncio.CancelledError | OutcomeUnknown):
            return
        await asyncio.shield(cleaning)
        if isinstance(error, DRIVER_ERRORS):
            raise translated(error, place=self._place, code=code) from error

    def _give_back(self, connection: PooledConnection) -> None:
        connection.is_watched = True
        self._connections.bring_back(connection)
        self._places.release()

    def _start_cleaning(self, connection: PooledConnection) -> asyncio.Task[None]:
        """The place of the connection stays taken until it is clean, so ``close`` waits for that too."""
        task = asyncio.get_running_loop().create_task(self._clean(connection))
        self._cleaning.add(task)
        task.add_done_callback(self._cleaning.discard)
        return task

    async def _clean(self, connection: PooledConnection) -> None:
        """Make a connection usable again, or close it. The driver sends nothing more until a cancellation is over."""
        try:
            if connection.commit is not None:
                await self._finish(connection, connection.commit)
            if not connection.is_closed():
                await connection.execute("ROLLBACK", timeout=_CLEANUP_S)
        except DRIVER_ERRORS as error:  # the caller gets the first error
            connection.terminate()
            if isinstance(error, TimeoutError):
                self._connections.drop_idle()
        except BaseException:
            connection.terminate()
            raise
        finally:
            self._give_back(connection)

    async def _finish(self, connection: PooledConnection, sent: asyncio.Task[str]) -> None:
        """Wait for the answer to a COMMIT whose caller has left, as long as server and pool are there."""
        self._left_committing.add(connection)
        try:
            if self._is_closed:
                connection.terminate()
            if not connection.is_closed():
                connection.probe(_PROBE_COMMIT_S)
            await asyncio.wait([sent])
            sent.exception()  # otherwise the event loop logs it
        finally:
            self._left_committing.discard(connection)
            connection.commit = None

    async def _wait_for_place(self, code: ErrorCode) -> None:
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
                await self._places.acquire()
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
        """Open both pools. A reader that does not answer is tried again when it is needed. Raises as ``Pool.open``."""
        writer = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
        if settings.reader_uri is None:
            return cls(writer, writer)
        patience = replace(settings, statement_timeout_s=settings.reader_timeout_s)
        connections = IdleConnections(settings.reader_uri, patience, may_be_standby=True)
        pools = cls(writer, Pool(connections, place="the replica", settings=patience))
        try:
            await pools.reader.open_least()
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
        """The figures of each at this moment, by what it is for."""
        writer = {"writer": self.writer.counts}
        return writer if self.reader is self.writer else {**writer, "reader": self.reader.counts}

    async def close(self) -> None:
        """Close both. Idempotent."""
        try:
            await self.reader.close()
        finally:
            await self.writer.close()

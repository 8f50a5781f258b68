"""Runs write transactions: each is applied once or not at all, and repeated only if it is known not to be applied.

Most writes take three round trips:

1. BEGIN, the time limits, the author for the history, and the locks (``locks.py``).
2. The preconditions, the transaction's row and the first change (``transaction_record.py``). This needs a snapshot
   taken after the locks. Each further statement of ``changes.py`` adds a round trip. So do those of
   ``schedule.py``, in a tenant with timed relationships.
3. COMMIT. It is sent only once the transaction's id is known here, so that a lost answer can be resolved. A deferred
   trigger first copies the changes to the history.

An attempt ends in one of these ways:

- It fails before COMMIT, or the server refuses the commit: nothing of it will ever be visible. It is tried again after
  a conflict, and once if the connection turned out to be dead.
- The server acknowledges the commit: it is durable.
- The connection is lost during the commit. Then the present writer is asked for the result. Each transaction leaves a
  row with its id and the time it was made, which no other transaction has, not even one that got the same id after a
  crash or a failover. If the row is there, and a later commit is acknowledged, it is durable. If it is missing, and no
  transaction of this id is in progress, it was never committed, and is tried again.
- The server does not acknowledge the commit, or cannot tell, in the time of a statement: OutcomeUnknown.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import chain, count
from typing import TypeVar

import asyncpg

from ringward.model.backoff import Backoff
from ringward.model.current_call import waiting_for
from ringward.model.errors import AuthzError, ErrorCode, LimitExceeded, OutcomeUnknown, StorageFailed, Unavailable
from ringward.model.history import SCHEDULE_AUTHOR, UNKNOWN_AUTHOR, Author
from ringward.model.snapshot import Snapshot
from ringward.storage.atomic import Deletion, deletions_of
from ringward.storage.base import AppliedChange, AtomicChange, Changeset, RequiredSchema
from ringward.storage.changes import ensure_no_nul
from ringward.storage.postgres.changes import (
    changeset_statements,
    deletion_statements,
    execute_changes,
    has_match,
    planner_settings,
)
from ringward.storage.postgres.connection import CONNECTION_LOST, PooledConnection, outcome_unknown
from ringward.storage.postgres.errors import is_lost_connection, table_with_taken_id
from ringward.storage.postgres.history import author_statement
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.locks import (
    NO_LOCKS,
    Locks,
    lock_statement,
    locks_on_change,
    locks_on_tenant,
)
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.schedule import (
    FENCE,
    WITH_TIMES,
    ensure_none_due,
    read_due,
    read_stored,
    update_schedule,
)
from ringward.storage.postgres.sessions import MONITORING, Opener
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.stalled import StalledSessions
from ringward.storage.postgres.transaction_record import TransactionRecord, record_transaction
from ringward.storage.schedule import (
    TRANSITIONS_PER_COMMIT,
    NothingDue,
    TransitionsDue,
    effective_at,
    has_periods,
    transitions_of,
    with_additions,
)

T = TypeVar("T")
Work = Callable[[asyncpg.Connection], Awaitable[T]]
"""What a transaction does; done again from the start in each attempt."""

# An id above our own was not given here yet. A snapshot can't be used: the newest ids in progress are above its xmax.
_IS_IN_PROGRESS = "SELECT CASE WHEN $1 < pg_current_xact_id() THEN pg_xact_status($1) = 'in progress' END"
# The lock makes the next commit wait for the standby, which proves that the standby has the row.
_FIND_RECORD = "SELECT id FROM ringward.transactions WHERE tenant = $1 AND id = $2 AND created_at = $3 FOR KEY SHARE"
_IS_COLLECTED = f"SELECT $1 < pg_snapshot_xmax(snapshot) FROM {HORIZON}"  # noqa: S608 - a constant
_CONFLICTS = (asyncpg.TransactionRollbackError, asyncpg.UniqueViolationError)  # the former include deadlocks
_BACKOFF = Backoff(0.02, 0.64, jitter=(0.5, 1.5))
# Allocates new pages and frees them, so it fails if the disk is full.
_TRY_DISK = """
SAVEPOINT trial;
INSERT INTO ringward.tenants (id, name) SELECT gen_random_uuid()::text, string_agg(gen_random_uuid()::text, '')
FROM generate_series(1, 1000);
ROLLBACK TO SAVEPOINT trial
"""
_RETRY_AFTER_S = 1.0


class PostgresWriter:
    """Runs transactions on the writer.

    The number of transactions at a time is limited, so that writers waiting for each other's locks leave half of the
    connections for reading heads. announce is called with the tenant of each recorded transaction. pause and chance (0
    to 1) are given by tests.
    """

    def __init__(
        self,
        pool: Pool,
        settings: PostgresSettings,
        *,
        announce: Callable[[str], object],
        pause: Callable[[float], Awaitable[None]] = asyncio.sleep,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self.stalled = StalledSessions(Opener(settings.writer_uri, settings, MONITORING).open)
        self._pool = pool
        self._most_waiting = settings.most_waiting
        self._patience_s = settings.statement_timeout_s
        self._max_retries = settings.max_retries
        self._turns = asyncio.Semaphore(max(1, settings.most_connections // 2))
        self._waiting = 0
        self._has_met_full_disk = False
        self._announce = announce
        self._pause = pause
        self._chance = chance

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> AppliedChange:
        """See DataWriter. Raises as ``commit``, and InvalidRequest (VALIDATION) for names that cannot be stored.

        Preconditions are tested before the transaction gets its id, so a failure uses none.
        """
        ensure_no_nul(change.writes)

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            if change.preconditions:
                await ensure_none_due(connection, tenant)
            for precondition in change.preconditions:
                precondition.ensure(exists=await has_match(connection, tenant, precondition.where))
            deletions = list(deletions_of(change.deletes, change.tuples_written))
            return await _apply(connection, tenant, deletions=deletions, changesets=change.writes, schema=schema)

        setup = author_statement(author) + planner_settings(change)
        while True:
            with suppress(TransitionsDue):
                record = await self._commit_recorded(locks_on_change(tenant, change), work, setup=setup)
                return AppliedChange(record.snapshot, record.deleted)
            await self.apply_due(tenant)

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader. Raises as ``commit``."""
        applied = TRANSITIONS_PER_COMMIT

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            nonlocal applied
            due = await read_due(connection, tenant)
            if not (applied := len(due)):
                raise NothingDue
            return await _apply(connection, tenant, changesets=transitions_of(due))

        with suppress(NothingDue):
            while applied == TRANSITIONS_PER_COMMIT:
                setup = author_statement(SCHEDULE_AUTHOR) + WITH_TIMES
                await self._commit_recorded(locks_on_tenant(tenant), work, setup=setup)

    async def commit(
        self, tenant: str, locks: Locks, work: Work[object], *, author: Author = UNKNOWN_AUTHOR
    ) -> Snapshot:
        """Run ``work`` in a recorded transaction, which moves the head; return the snapshot that sees it.

        Raises what ``Pool.transaction`` and the work raise, LimitExceeded if too many are waiting, and Unavailable
        (ERROR_MAX_RETRIES) if every attempt met a conflict. Raises OutcomeUnknown if it may have been applied.
        """

        async def record_and_work(connection: asyncpg.Connection) -> TransactionRecord:
            record = await record_transaction(connection, tenant)
            await work(connection)
            return record

        return (await self._commit_recorded(locks, record_and_work, setup=author_statement(author))).snapshot

    async def run(self, work: Work[T], locks: Locks = NO_LOCKS, *, author: Author = UNKNOWN_AUTHOR) -> T:
        """Run ``work`` in a transaction, and return its result once it is durable; for data outside snapshots.

        It leaves no record to find out by, so the outcome is unknown whenever the connection is lost during the commit.
        Raises as ``commit``.
        """
        return await self._with_retries(lambda: self._attempt(locks, work, setup=author_statement(author)))

    async def ensure_disk(self) -> None:
        """Raise StorageFailed if a transaction met a full disk and there still is no room. Raises as ``run``, too.

        A disk that was never full is not tried, since that costs a transaction.
        """
        if self._has_met_full_disk:
            await self.run(_try_disk)
            self._has_met_full_disk = False

    async def _attempt(self, locks: Locks, work: Work[T], *, setup: str) -> T:
        async with self._transaction(locks, setup) as connection:
            return await work(connection)

    async def _commit_recorded(self, locks: Locks, work: Work[TransactionRecord], *, setup: str) -> TransactionRecord:
        record = await self._with_retries(lambda: self._attempt_recorded(locks, work, setup=setup))
        self._announce(record.tenant)
        return record

    async def _attempt_recorded(self, locks: Locks, work: Work[TransactionRecord], *, setup: str) -> TransactionRecord:
        record: TransactionRecord | None = None
        try:
            async with self._transaction(locks, setup) as connection:
                record = await work(connection)
        except OutcomeUnknown as unknown:
            lost = unknown.__cause__
            if lost is None or record is None:
                raise
            if not await self._is_applied(record):
                raise Unavailable(
                    "the connection was lost before the write was committed", ErrorCode.DATASTORE
                ) from lost
        return record

    async def _is_applied(self, record: TransactionRecord) -> bool:
        """Return whether a transaction was committed whose connection was lost meanwhile. Raises OutcomeUnknown."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self._patience_s):
                for attempt in count(1):
                    with suppress(AuthzError):  # the server may be on its way back, or another one taking over
                        is_applied = await self._outcome_of(record)
                        if is_applied is not None:
                            return is_applied
                    await self._back_off(attempt)
        raise outcome_unknown(CONNECTION_LOST)

    async def _outcome_of(self, record: TransactionRecord) -> bool | None:
        """Return True if a transaction is committed, False if it never will be, None if that is not known now."""
        async with self._transaction(NO_LOCKS) as connection:  # each statement sees what was committed before it began
            if await connection.fetchval(_IS_IN_PROGRESS, record.id):
                return None
            if await connection.fetchval(_FIND_RECORD, record.tenant, record.id, record.created_at):
                return True
            return None if await connection.fetchval(_IS_COLLECTED, record.id) else False

    async def _with_retries(self, attempt: Callable[[], Awaitable[T]]) -> T:
        conflicts = losses = 0
        while True:
            try:
                return await attempt()
            except (Unavailable, StorageFailed) as error:
                self._has_met_full_disk |= isinstance(error.__cause__, asyncpg.DiskFullError)
                if _is_conflict(error):
                    conflicts += 1
                elif is_lost_connection(error.__cause__) and not losses:
                    losses += 1
                    continue
                else:
                    raise
                if conflicts > self._max_retries:
                    raise Unavailable(
                        f"the write met others on the same data {conflicts} times", ErrorCode.ERROR_MAX_RETRIES
                    ) from error
            await self._back_off(conflicts)

    async def _back_off(self, attempts: int) -> None:
        """Wait: longer after each attempt, and for a random time, so that two writers do not meet again."""
        await self._pause(_BACKOFF.pause_s(attempts, self._chance))

    @asynccontextmanager
    async def _transaction(self, locks: Locks, setup: str = "") -> AsyncIterator[PooledConnection]:
        """Give a transaction that holds the locks. It counts as running until its commit ends, even if the caller
        leaves. setup: SQL that is sent together with BEGIN.
        """
        await self._take_turn()
        connection: PooledConnection | None = None
        end_wait = self.stalled.watch(locks.keys)
        try:
            async with self._pool.transaction(setup + lock_statement(locks, self.stalled.node_lock)) as connection:
                end_wait()
                yield connection
        finally:
            end_wait()
            if connection is not None and connection.commit is not None:
                connection.commit.add_done_callback(lambda _: self._turns.release())
            else:
                self._turns.release()

    async def _take_turn(self) -> None:
        if not self._turns.locked():
            await self._turns.acquire()  # does not wait, so it needs no timer
            return
        if self._waiting >= self._most_waiting:
            raise LimitExceeded(f"{self._waiting} writes are waiting already", retry_after_s=_RETRY_AFTER_S)
        self._waiting += 1
        try:
            with waiting_for("queue"):
                async with asyncio.timeout(self._patience_s):
                    await self._turns.acquire()
        except TimeoutError as error:
            reason = f"the write was not begun: those before it took longer than {self._patience_s:g} s"
            raise Unavailable(reason, ErrorCode.DATASTORE) from error
        finally:
            self._waiting -= 1


async def _apply(
    connection: asyncpg.Connection,
    tenant: str,
    *,
    deletions: Sequence[Deletion] = (),
    changesets: Sequence[Changeset] = (),
    schema: RequiredSchema | None = None,
) -> TransactionRecord:
    """Record the transaction, delete by filter, apply the changesets, and update the schedule."""
    expiries = deletion_statements(deletions)
    if is_timed := has_periods(changesets):  # which tuples to write depends on the time in the record
        await connection.execute(WITH_TIMES + FENCE)
        record = await record_transaction(connection, tenant, schema=schema)
        time = record.created_at.timestamp()
        changesets = [
            with_additions(each, await read_stored(connection, tenant, each.tuples_written), time)
            if each.additions
            else each
            for each in changesets
        ]
        changes = chain(expiries, changeset_statements(effective_at(changesets, time)))
    else:
        changes = chain(expiries, changeset_statements(changesets))
        record = await record_transaction(connection, tenant, change=next(changes, None), schema=schema)
        if record.has_times:
            await connection.execute(WITH_TIMES)
    deleted = record.deleted + await execute_changes(connection, tenant, changes)
    if is_timed or record.has_times:
        time = record.created_at.timestamp()
        deleted += await update_schedule(connection, tenant, deletions=deletions, changesets=changesets, time=time)
    return record._replace(deleted=deleted)


async def _try_disk(connection: asyncpg.Connection) -> None:
    await connection.execute(_TRY_DISK)


def _is_conflict(error: AuthzError) -> bool:
    return isinstance(error.__cause__, _CONFLICTS) and not table_with_taken_id(error.__cause__)

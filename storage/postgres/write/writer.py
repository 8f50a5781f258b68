"""Runs write transactions: each is applied once or not at all, and repeated only if it is known not to be applied.

COMMIT is sent only once the transaction's id is known here, so that a lost answer can be resolved.
An attempt ends in one of these ways:

- It fails before COMMIT, or the server refuses the commit: nothing of it will ever be visible. It is tried again after
  a conflict, and once if the connection turned out to be dead.
- The server acknowledges the commit: it is durable.
- The connection is lost during the commit. Then the present writer is asked for the result. Each transaction leaves a
  row with its id and the time it was made. No other transaction has both, not even one that got the same id after a
  crash or a failover. If the row is there, and a later commit is acknowledged, it is durable. If it is missing, and no
  transaction of this id is in progress, it was never committed, and is tried again.
- The server does not acknowledge the commit, or cannot tell, in the time of a statement: OutcomeUnknown.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import TypeVar

import asyncpg

from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError, ErrorCode, OutcomeUnknown, StorageFailed, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.errors import is_lost_connection, table_with_taken_id
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.connection import CONNECTION_LOST, outcome_unknown
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.authors import author_statement
from ringward.storage.postgres.write.locks import (
    NO_LOCKS,
    Locks,
)
from ringward.storage.postgres.write.permits import TransactionKind, Work, WritePermits
from ringward.storage.postgres.write.transaction_record import TransactionRecord, record_transaction

T = TypeVar("T")

# ``pg_xact_status`` fails for an id that this server has not given yet, hence the comparison with our own. A snapshot
# can't be used instead: it does not list the newest ids in progress, which are above its xmax.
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


class PostgresWriter:
    """Runs transactions on the writer.

    Args:
        announce: Called with the tenant of each recorded transaction, after its commit.
        pause: Sleeps between retries; tests replace it.
        chance: Returns a random number from 0 to 1 for the jitter; tests replace it.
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
        self.permits = WritePermits(pool, settings)
        self._patience_s = settings.statement_timeout_s
        self._max_retries = settings.max_retries
        self._has_met_full_disk = False
        self._announce = announce
        self._pause = pause
        self._chance = chance

    async def commit(
        self, tenant: str, locks: Locks, work: Work[object], *, author: Author = UNKNOWN_AUTHOR
    ) -> Snapshot:
        """Run ``work`` of any length in a recorded transaction, which moves the head; return the snapshot that sees it.

        Raises as ``WritePermits.run``, and Unavailable (ERROR_MAX_RETRIES) if every attempt met a conflict. Raises
        OutcomeUnknown if it may have been applied.
        """

        async def record_and_work(connection: asyncpg.Connection) -> TransactionRecord:
            record = await record_transaction(connection, tenant)
            await work(connection)
            return record

        kind = TransactionKind(locks, author_statement(author), is_unbounded=True)
        return (await self.commit_recorded(kind, record_and_work)).snapshot

    async def commit_recorded(self, kind: TransactionKind, work: Work[TransactionRecord]) -> TransactionRecord:
        """Commit as ``commit`` does, with work that records the transaction itself."""
        record = await self._with_retries(lambda: self._attempt_recorded(kind, work))
        self._announce(record.tenant)
        return record

    async def run(self, work: Work[T], locks: Locks = NO_LOCKS, *, author: Author = UNKNOWN_AUTHOR) -> T:
        """Run ``work`` in a transaction, and return its result once it is durable; for data outside snapshots.

        The transaction leaves no record to look up, so its outcome is unknown whenever the connection is lost during
        the commit. Raises as ``commit``.
        """
        return await self._with_retries(
            lambda: self.permits.run(TransactionKind(locks, author_statement(author)), work)
        )

    async def ensure_disk(self) -> None:
        """Raise StorageFailed if a transaction has met a full disk, and there is still no room.

        A disk that was never full is not tested, since that costs a transaction. Also raises as ``run``.
        """
        if self._has_met_full_disk:
            await self.run(_try_disk)
            self._has_met_full_disk = False

    async def _attempt_recorded(self, kind: TransactionKind, work: Work[TransactionRecord]) -> TransactionRecord:
        """Run one attempt, and look up its outcome if the connection was lost during COMMIT."""
        record: TransactionRecord | None = None

        async def work_and_remember(connection: asyncpg.Connection) -> TransactionRecord:
            nonlocal record
            record = await work(connection)
            return record

        try:
            return await self.permits.run(kind, work_and_remember)
        except OutcomeUnknown as unknown:
            lost = unknown.__cause__
            # Only a lost connection leaves a cause. After a timeout or a warning, the outcome stays unknown.
            if lost is None or record is None:
                raise
            if not await self._is_applied(record):
                # The lost connection as the cause makes ``_with_retries`` try again.
                raise Unavailable(
                    "the connection was lost before the write was committed", ErrorCode.DATASTORE
                ) from lost
        return record

    async def _is_applied(self, record: TransactionRecord) -> bool:
        """Return whether a transaction was committed, after its connection was lost during COMMIT.

        Raises OutcomeUnknown if that cannot be found out within ``statement_timeout_s``.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(self._patience_s):
                for attempt in count(1):
                    # Keep trying after errors: the server may be restarting, or another one taking over.
                    with suppress(AuthzError):
                        is_applied = await self.permits.run(TransactionKind(), partial(_outcome_of, record))
                        if is_applied is not None:
                            return is_applied
                    await self._back_off(attempt)
        raise outcome_unknown(CONNECTION_LOST)

    async def _with_retries(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Run an attempt, and retry it after conflicts and after one lost connection."""
        conflicts = losses = 0
        while True:
            try:
                return await attempt()
            except (Unavailable, StorageFailed) as error:
                self._has_met_full_disk |= isinstance(error.__cause__, asyncpg.DiskFullError)
                if _is_conflict(error):
                    conflicts += 1
                elif is_lost_connection(error.__cause__) and not losses:
                    # The connection may have died while idle, so retry at once. A second loss suggests an outage.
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
        """Sleep before a retry, with exponential backoff and jitter, so that two writers do not conflict again."""
        await self._pause(_BACKOFF.pause_s(attempts, self._chance))


async def _outcome_of(record: TransactionRecord, connection: asyncpg.Connection) -> bool | None:
    """Return True if a transaction is committed, False if it never will be, None if that is not known now."""
    # The order matters: each statement sees what was committed before it began. Looking for the row first could miss a
    # commit that ends between the two.
    if await connection.fetchval(_IS_IN_PROGRESS, record.id):
        return None
    if await connection.fetchval(_FIND_RECORD, record.tenant, record.id, record.created_at):
        return True
    # A missing row proves a rollback only if garbage collection cannot have removed it.
    return None if await connection.fetchval(_IS_COLLECTED, record.id) else False


async def _try_disk(connection: asyncpg.Connection) -> None:
    await connection.execute(_TRY_DISK)


def _is_conflict(error: AuthzError) -> bool:
    """Return whether an error is a conflict with another transaction, which a retry may avoid."""
    # A taken row id is a unique violation too, but comes from a sequence that is behind and needs a repair.
    return isinstance(error.__cause__, _CONFLICTS) and not table_with_taken_id(error.__cause__)

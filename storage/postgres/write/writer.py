"""Runs write transactions: each is applied once or not at all, and repeated only if it is known not to be applied.

An attempt ends in one of these ways:

- It fails before its commit, or the server refuses the commit: nothing of it will ever be visible. It is tried again
  after a conflict, and once if the connection turned out to be dead.
- The server acknowledges the commit: it is durable.
- The connection is lost during the commit. Then the present writer is asked for the result (``outcomes.py``), and a
  transaction that was not committed is tried again.
- The server does not acknowledge the commit, or cannot tell, in the time of a statement: OutcomeUnknown.

A *lone call* of ``ringward.write`` is a whole transaction, so all of it counts as the commit.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from math import inf
from typing import NamedTuple

import asyncpg

from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError, ErrorCode, OutcomeUnknown, StorageFailed, Unavailable
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.errors import is_lost_connection, table_with_taken_id
from ringward.storage.postgres.pool.connection import CONNECTION_LOST, PooledConnection, commit, outcome_unknown
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.authors import author_statement
from ringward.storage.postgres.write.locks import NO_LOCKS, Locks
from ringward.storage.postgres.write.outcomes import SETTLING, settle
from ringward.storage.postgres.write.permits import TransactionKind, Work, WritePermits
from ringward.storage.postgres.write.server_clock import ServerClock
from ringward.storage.postgres.write.transaction_record import (
    WRITE,
    CallRefused,
    TransactionRecord,
    WriteCall,
    new_attempt,
    record_transaction,
    result_of,
)

MAX_DELAY_S = 0.5
"""How long a lone call may take to reach the server. It cannot be taken back if its caller gives up meanwhile."""

_CONFLICTS = (asyncpg.TransactionRollbackError, asyncpg.UniqueViolationError)  # the former include deadlocks
_BACKOFF = Backoff(0.02, 0.64, jitter=(0.5, 1.5))
# Allocates new pages and frees them, so it fails if the disk is full.
_TRY_DISK = """
SAVEPOINT trial;
INSERT INTO ringward.tenants (id, name) SELECT gen_random_uuid()::text, string_agg(gen_random_uuid()::text, '')
FROM generate_series(1, 1000);
ROLLBACK TO SAVEPOINT trial
"""


class LoneCall(NamedTuple):
    """A call that is a transaction of its own, and within how many seconds it must hold its locks and commit."""

    call: WriteCall
    begin_within_s: float
    commit_within_s: float


class PostgresWriter:
    """Runs transactions on the writer.

    Args:
        announce: Called after the commit of each recorded transaction, with its tenant and ``has_listeners``.
        pause: Sleeps between retries; tests replace it.
        chance: Returns a random number from 0 to 1 for the jitter; tests replace it.
    """

    def __init__(
        self,
        pool: Pool,
        settings: PostgresSettings,
        *,
        announce: Callable[[str, bool], object],
        pause: Callable[[float], Awaitable[None]] = asyncio.sleep,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self.permits = WritePermits(pool, settings)
        self._patience_s = settings.statement_timeout_s
        self._max_retries = settings.max_retries
        self._has_met_full_disk = False
        self._clock = ServerClock()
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
            record = await record_transaction(connection, WriteCall(tenant))
            await work(connection)
            return record

        kind = TransactionKind(locks, author_statement(author), is_unbounded=True)
        return (await self.commit_recorded(kind, record_and_work)).snapshot

    async def commit_recorded(self, kind: TransactionKind, work: Work[TransactionRecord]) -> TransactionRecord:
        """Commit as ``commit`` does, with work that records the transaction itself."""
        record = await self._with_retries(lambda: self._attempt_recorded(kind, work))
        self._clock.note(record.created_at.timestamp())
        self._announce(record.tenant, record.has_listeners)
        return record

    async def commit_call(self, locks: Locks, prepare: Callable[[float], LoneCall]) -> TransactionRecord:
        """Commit a lone call, if its locks are free.

        Raises as ``commit`` and ``WriteCall.record_in``. Raises CallRefused if the server has refused or rolled back
        the call for any other reason: an open transaction then waits, retries, or reports the fault.

        Args:
            prepare: Called with the server's time once there is a connection.
        """
        attempt = new_attempt()
        sent_at = self._clock.now()
        if sent_at == -inf:
            raise CallRefused
        try:
            answer = await self.permits.run_alone(partial(self._send, locks=locks, attempt=attempt, prepare=prepare))
        except OutcomeUnknown as unknown:
            # Only a lost connection leaves a cause. After a timeout or a warning, the outcome stays unknown.
            if unknown.__cause__ is None:
                raise
            record = await self._settle(attempt, sent_at)
        else:
            # A refusal is raised only here, since the pool would answer it with a needless ROLLBACK.
            record = answer and WriteCall.record_in(*answer, attempt)
        if record is None:
            raise CallRefused
        self._announce(record.tenant, record.has_listeners)
        return record

    async def run[T](self, work: Work[T], locks: Locks = NO_LOCKS, *, author: Author = UNKNOWN_AUTHOR) -> T:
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
            if await self._settle(record.attempt, record.created_at.timestamp()) is None:
                # The lost connection as the cause makes ``_with_retries`` try again.
                raise Unavailable(
                    "the connection was lost before the write was committed", ErrorCode.DATASTORE
                ) from lost
        return record

    async def _send(
        self, connection: PooledConnection, *, locks: Locks, attempt: str, prepare: Callable[[float], LoneCall]
    ) -> tuple[WriteCall, asyncpg.Record] | None:
        """Run a lone call, and return it with its result; None if the connection's statements need a transaction."""
        if connection.begin:
            return None
        # Read before the call's own clocks, so that its limits are never late.
        now = self._clock.now()
        call, begin_within_s, commit_within_s = prepare(now)
        begin_by = now + min(begin_within_s, MAX_DELAY_S)
        arguments = call.arguments(attempt, locks, begin_by=begin_by, commit_by=now + commit_within_s)
        try:
            result = result_of(await commit(connection, WRITE, *arguments, patience_s=self._patience_s))
        except asyncpg.PostgresError as error:
            if table_with_taken_id(error):  # a retry would take the next id, and hide that the sequence is behind
                raise
            has_met_another = isinstance(error, (*_CONFLICTS, asyncpg.LockNotAvailableError))
            raise CallRefused(needs_exclusive_locks=has_met_another) from error
        if result["at"]:
            self._clock.note(result["at"].timestamp())
        return call, result

    async def _settle(self, attempt: str, sent_at: float) -> TransactionRecord | None:
        """Return as ``settle`` does, after a connection was lost during the commit.

        Raises OutcomeUnknown if that cannot be found out within ``statement_timeout_s``.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(self._patience_s):
                for tries in count(1):
                    # Keep trying after errors: the server may be restarting, or another one taking over.
                    with suppress(AuthzError):
                        return await self.permits.run(SETTLING, partial(settle, attempt=attempt, sent_at=sent_at))
                    await self._back_off(tries)
        raise outcome_unknown(CONNECTION_LOST)

    async def _with_retries[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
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


async def _try_disk(connection: asyncpg.Connection) -> None:
    await connection.execute(_TRY_DISK)


def _is_conflict(error: AuthzError) -> bool:
    """Return whether an error is a conflict with another transaction, which a retry may avoid."""
    # A taken row id is a unique violation too, but comes from a sequence that is behind and needs a repair.
    return isinstance(error.__cause__, _CONFLICTS) and not table_with_taken_id(error.__cause__)

"""Changes the read lease, which is stored in the row of ``ringward.horizon``."""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

import asyncpg

from ringward.model.errors import ErrorCode, FailedPrecondition, Unavailable
from ringward.storage.lease import LeaseChange, ReadLease
from ringward.storage.postgres.horizon import TIMELINE
from ringward.storage.postgres.lease_fence import FENCE_MISSING, HAS_FENCE, LOCK_KEYS
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.write.writer import PostgresWriter

_MAX_LOCK_WAIT_MS = 3000  # the writes of earlier releases are refused meanwhile

_BEGIN_CHANGE = f"""
UPDATE ringward.horizon SET lease_ms = $1, wait_ms = greatest(wait_ms, $1), lease_changes = lease_changes + 1
RETURNING lease_ms, wait_ms, lease_changes, {TIMELINE}
"""
_FINISH_CHANGE = f"""
UPDATE ringward.horizon SET wait_ms = lease_ms
WHERE lease_ms = $1 AND lease_changes = $2 AND {TIMELINE} = $3 RETURNING true
"""


class PostgresLease:
    """Implements ``LeaseStore``.

    Raises as ``HeadReader.read`` and ``PostgresWriter.run``.
    """

    def __init__(self, heads: HeadReader, writer: PostgresWriter) -> None:
        self._heads = heads
        self._writer = writer

    async def read(self) -> ReadLease:
        """See LeaseStore. As in a head, ``lease_ms`` is 0 while the lease fence is missing."""
        return await self._heads.read_lease()

    async def begin_change(self, lease_ms: int) -> LeaseChange:
        """See LeaseStore.

        For a lease above 0, raises FailedPrecondition if the lease fence is missing, and Unavailable if a write of an
        earlier release does not end in time.
        """

        async def work(connection: asyncpg.Connection) -> LeaseChange:
            if lease_ms:
                await _lock_out_earlier_releases(connection)
            ((*stored, timeline),) = await connection.fetch(_BEGIN_CHANGE, lease_ms)
            return LeaseChange(ReadLease(*stored), timeline)

        await self._heads.read("")
        return await self._writer.run(work)

    async def finish_change(self, change: LeaseChange) -> bool:
        """See LeaseStore."""
        stored, timeline = change

        async def work(connection: asyncpg.Connection) -> bool:
            return bool(await connection.fetchval(_FINISH_CHANGE, stored.lease_ms, stored.changes, timeline))

        return await self._writer.run(work)


async def _lock_out_earlier_releases(connection: asyncpg.Connection) -> None:
    """Wait until their writes have ended, and refuse further ones until the transaction ends."""
    # Tested first: a write that began without the fence holds no lock, and adding the fence waits for such writes.
    if not await connection.fetchval(f"SELECT {HAS_FENCE}"):
        raise FailedPrecondition(f"the read lease cannot be set, since {FENCE_MISSING}")
    try:
        await connection.execute(
            f"SET LOCAL lock_timeout = {_MAX_LOCK_WAIT_MS}; SELECT pg_advisory_xact_lock({LOCK_KEYS})"
        )
    except asyncpg.LockNotAvailableError as error:
        raise Unavailable(
            "the read lease was not set, since a write of an earlier release or another change of the lease is still"
            " running; upgrade all nodes, and set it again",
            ErrorCode.DATASTORE,
        ) from error

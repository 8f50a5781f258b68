"""Changes the read lease, which is stored in the row of ``ringward.horizon``."""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import asyncpg
import structlog

from ringward.model.errors import ErrorCode, FailedPrecondition, StorageFailed, Unavailable
from ringward.storage.lease import LeaseChange, ReadLease
from ringward.storage.postgres.admin.readiness import LEASE_STEP, ensure_ready
from ringward.storage.postgres.errors import writer_read_only
from ringward.storage.postgres.horizon import TIMELINE
from ringward.storage.postgres.lease_fence import FENCE_MISSING, HAS_FENCE, LOCK_KEYS
from ringward.storage.postgres.pool.connection import IS_WRITABLE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.lease import LEASE, parse_lease
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.writer import PostgresWriter

log = structlog.get_logger(__name__)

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

    Raises as ``read`` and ``PostgresWriter.run``.

    Args:
        read: Returns the lease from the writer, and raises if that server cannot be used.
    """

    def __init__(self, read: Callable[[], Awaitable[ReadLease]], writer: PostgresWriter) -> None:
        self._read = read
        self._writer = writer

    async def read(self) -> ReadLease:
        """See LeaseStore. As in a head, ``lease_ms`` is 0 while the lease fence is missing."""
        return await self._read()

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

        await self._read()
        return await self._writer.run(work)

    async def finish_change(self, change: LeaseChange) -> bool:
        """See LeaseStore."""
        stored, timeline = change

        async def work(connection: asyncpg.Connection) -> bool:
            return bool(await connection.fetchval(_FINISH_CHANGE, stored.lease_ms, stored.changes, timeline))

        return await self._writer.run(work)


@asynccontextmanager
async def lease_without_store(settings: PostgresSettings) -> AsyncIterator[PostgresLease]:
    """Yield the lease of a database that may lack the migrations after the lease's own, which a store needs.

    Raises as ``Pool.open`` and ``ensure_ready``.
    """
    async with AsyncExitStack() as stack:
        pool = await Pool.open(settings.writer_uri, place="PostgreSQL", settings=settings)
        stack.push_async_callback(pool.close)
        await ensure_ready(pool.fetch, min_step=LEASE_STEP)
        writer = PostgresWriter(pool, settings, announce=lambda _: None)
        stack.push_async_callback(writer.permits.close)
        yield PostgresLease(partial(_read_without_head, pool), writer)


async def _read_without_head(pool: Pool) -> ReadLease:
    ((is_writable, text),) = await pool.fetch(f"SELECT {IS_WRITABLE}, {LEASE}")
    if not is_writable:
        raise writer_read_only()
    if text is None:
        raise StorageFailed("the database has lost its horizon; restore it from a backup", ErrorCode.DATASTORE)
    reading = parse_lease(text)
    if reading.is_suspended:
        log.warning("the read lease is not used", reason=FENCE_MISSING)
    return reading.lease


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

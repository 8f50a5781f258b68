"""Changes the read lease, which is stored in the row of ``ringward.horizon``."""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import asyncpg

from ringward.model.errors import ErrorCode, StorageFailed
from ringward.storage.lease import LeaseChange, ReadLease
from ringward.storage.postgres.admin.readiness import LEASE_STEP, ensure_ready
from ringward.storage.postgres.errors import writer_read_only
from ringward.storage.postgres.horizon import TIMELINE
from ringward.storage.postgres.pool.connection import IS_WRITABLE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.lease import LEASE, parse_lease
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.writer import PostgresWriter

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
        """See LeaseStore."""
        return await self._read()

    async def begin_change(self, lease_ms: int) -> LeaseChange:
        """See LeaseStore."""

        async def work(connection: asyncpg.Connection) -> LeaseChange:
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
        writer = PostgresWriter(pool, settings, announce=lambda *_: None)
        stack.push_async_callback(writer.permits.close)
        yield PostgresLease(partial(_read_without_head, pool), writer)


async def _read_without_head(pool: Pool) -> ReadLease:
    ((is_writable, text),) = await pool.fetch(f"SELECT {IS_WRITABLE}, {LEASE}")
    if not is_writable:
        raise writer_read_only()
    if text is None:
        raise StorageFailed("the database has lost its horizon; restore it from a backup", ErrorCode.DATASTORE)
    return parse_lease(text)

"""Helpers that run or delay transactions on PostgreSQL."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
import pytest

from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.changes import NetChange
from ringward.storage.postgres.write.transaction_record import WriteCall, change_rows, record_transaction
from tests.support.writes import write_to


@pytest.fixture
async def connection(database: str) -> AsyncIterator[asyncpg.Connection]:
    opened = await asyncpg.connect(database)
    yield opened
    await opened.close()


@asynccontextmanager
async def opened(uri, **settings):
    """A store that has written once, and so knows the server's clock."""
    store = await PostgresStorage.open(PostgresSettings(uri, **settings))
    try:
        await write_to(store, "other", [])
        yield store
    finally:
        await store.close()


async def apply(connection: asyncpg.Connection, *changesets: Changeset) -> None:
    """Apply changesets to the tenant t1 without locks, in the connection's transaction if it has one."""
    rows = NetChange()
    rows.include(0, (), changesets, 0.0)
    async with connection.transaction():
        await change_rows(connection, await record_transaction(connection, WriteCall("t1")), rows)


class SlowWriter:
    """A write that is begun, and committed when the test says so."""

    def __init__(self, connection: asyncpg.Connection) -> None:
        self._connection = connection

    @classmethod
    async def begin(cls, database: str, tenant: str, entity_id: str) -> SlowWriter:
        connection = await asyncpg.connect(database)
        await connection.execute("BEGIN")
        await connection.execute("INSERT INTO ringward.transactions (tenant) VALUES ($1)", tenant)
        await connection.execute(
            "INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id,"
            " subject_relation) VALUES ($1, 'doc', $2, 'viewer', 'user', '1', '')",
            tenant,
            entity_id,
        )
        return cls(connection)

    async def end(self, word: str) -> None:
        await self._connection.execute(word)
        await self._connection.close()

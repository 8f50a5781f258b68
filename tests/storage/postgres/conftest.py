"""Pools and stores over a database of the test's own, and servers that may be stopped."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.postgres import PostgresServer, migrate, postgres_server


@pytest.fixture
def acquire_timeout_s() -> float:
    """How long ``pool`` waits for a connection; tests of that timeout override it."""
    return PATIENCE_S


@pytest.fixture
def statement_timeout_s() -> float:
    """So long that the timeout cannot stand in for a cancellation that a test expects."""
    return NEVER_S


@pytest.fixture
async def pool(database: str, acquire_timeout_s: float, statement_timeout_s: float) -> AsyncIterator[Pool]:
    """Five connections at most, three may wait."""
    settings = PostgresSettings(
        database,
        max_connections=5,
        max_waiting=3,
        acquire_timeout_s=acquire_timeout_s,
        statement_timeout_s=statement_timeout_s,
    )
    opened = await Pool.open(database, place="PostgreSQL", settings=settings)
    yield opened
    await opened.close()


@pytest.fixture
async def store(database: str) -> AsyncIterator[PostgresStorage]:
    opened = await PostgresStorage.open(PostgresSettings(database))
    yield opened
    await opened.close()


@pytest.fixture
def own_server() -> Iterator[PostgresServer]:
    """A server of the test's own, with our tables in the database postgres; the test may stop and spoil it."""
    with postgres_server(max_connections="12", superuser_reserved_connections="2") as server:
        migrate(server.uri())
        yield server

"""Stores whose clock the test sets."""

import pytest

from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from tests.support.database_clock import DatabaseClock, postgres_clock


@pytest.fixture(params=["sqlite", "postgres"])
def clock(request, databases):
    if request.param == "sqlite":
        yield DatabaseClock()
    else:
        with postgres_clock(databases) as made:
            yield made


@pytest.fixture
async def store(clock):
    opened = await (
        PostgresStorage.open(PostgresSettings(clock.uri)) if clock.uri else SqliteStorage.open(None, clock=clock)
    )
    yield opened
    await opened.close()

"""A database's first timed write needs an exclusive lock on a table that other sessions may be reading."""

import asyncio
import time

import asyncpg
import pytest

from ringward.model.errors import Unavailable
from ringward.model.periods import Period
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

pytestmark = pytest.mark.slow

ANN = "doc:1#viewer@user:ann"
TIMED = [Changeset(tuples(ANN), periods=dict.fromkeys(tuples(ANN), Period(None, 2**33)))]


@pytest.fixture
async def store(database):
    opened = await PostgresStorage.open(PostgresSettings(database, statement_timeout_s=NEVER_S))
    yield opened
    await opened.close()


@pytest.fixture
async def dump(database):
    connection = await asyncpg.connect(database)
    await connection.execute("BEGIN; SELECT FROM ringward.horizon")
    yield connection
    await connection.close()


async def waiting_write(store):
    """Start the write, and return it once its first attempt has failed."""
    uses = store.counts.pools["writer"].uses
    writing = asyncio.create_task(write_to(store, "t1", TIMED))
    await wait_until(lambda: writing.done() or store.counts.pools["writer"].uses > uses + 2)
    return writing


async def test_it_waits_for_a_reader_without_holding_up_other_calls(store, dump):
    writing = await waiting_write(store)
    await write_to(store, "t1", [Changeset(tuples_deleted=tuples(ANN))])
    assert not await dump.fetch("SELECT FROM pg_stat_activity WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))")
    await dump.execute("COMMIT")
    assert await tuples_at(store, await writing) == [ANN]


@pytest.mark.usefixtures("dump")
@pytest.mark.parametrize("limit", ["deadline", "not_after"])
async def test_it_fails_as_unavailable_when_its_time_is_nearly_up(store, limit, monkeypatch):
    monkeypatch.setattr("ringward.storage.postgres.write.fence._MIN_LEFT_S", NEVER_S / 2)
    options = {"not_after": time.time() + NEVER_S / 2} if limit == "not_after" else {}
    with in_call(left_s=None if options else NEVER_S / 2), pytest.raises(Unavailable, match="changing the same data"):
        await write_to(store, "t1", TIMED, **options)
    assert await tuples_at(store, await head_of(store)) == []


@pytest.mark.usefixtures("dump")
async def test_closing_the_store_ends_the_wait(store):
    writing = await waiting_write(store)
    await store.close()
    with pytest.raises(Unavailable):
        await writing

"""Readiness follows the head reads that checks wait for."""

import asyncio
from functools import partial

import asyncpg
import pytest

from ringward.api.health import Health
from ringward.model.errors import LimitExceeded
from ringward.storage.base import Changeset
from ringward.storage.postgres.read import heads
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.eventually import eventually
from tests.support.patience import NEVER_S
from tests.support.store_examples import tuples
from tests.support.writes import write_to


@pytest.mark.slow
async def test_a_node_is_not_ready_while_a_head_read_hangs(store, database):
    before = (await store.read_head(None, {"t1": None})).head
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:ann"))])
    admin = await asyncpg.connect(database)
    await admin.execute("BEGIN; LOCK ringward.tuples")
    reading = asyncio.create_task(store.read_head(before, {"t1": before.snapshot}))
    await eventually(partial(admin.fetchval, "SELECT true FROM pg_locks WHERE NOT granted"))
    was_ready = await Health(store.ping, patience_s=0.3).is_serving()
    await admin.close()
    await reading
    assert not was_ready
    await store.ping()


async def test_a_full_queue_fails_a_ping_only_if_no_head_was_read_recently(database, monkeypatch):
    store = await PostgresStorage.open(PostgresSettings(database, max_connections=1, max_waiting=0))
    await store.head("t1")
    async with store._pools.writer.transaction():
        monkeypatch.setattr(heads, "_SERVING_S", NEVER_S)
        await store.ping()
        monkeypatch.setattr(heads, "_SERVING_S", 0)
        with pytest.raises(LimitExceeded):
            await store.ping()
    await store.close()


async def test_a_ping_during_a_head_read_needs_no_connection(store):
    await store.head("t1")  # the first one also reads the epochs
    before = store.counts.pools["writer"].uses
    await asyncio.gather(store.read_head(None, {}), store.ping())
    assert store.counts.pools["writer"].uses == before + 1

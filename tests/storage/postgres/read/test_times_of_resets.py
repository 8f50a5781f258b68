"""The past begins when a reset is committed."""

import asyncpg
import pytest

from ringward.model.errors import SnapshotExpired

RESET = "INSERT INTO ringward.transactions (tenant) VALUES ('')"


async def test_a_time_between_a_reset_and_its_commit_is_refused(store, database):
    admin = await asyncpg.connect(database)
    await admin.execute(RESET)  # so that there is an earlier moment
    async with admin.transaction():
        await admin.execute(RESET)
        before_commit = await store.times.now()
    await admin.close()
    assert await store.times.snapshot_at(await store.times.oldest_time("t1"))
    with pytest.raises(SnapshotExpired):
        await store.times.snapshot_at(before_commit)

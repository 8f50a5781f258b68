"""What survives of an epoch. Here, rewriting the horizon's table ends a timeline, and deleting a row loses a write."""

import asyncpg
import pytest

from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.errors import SnapshotExpired, Unavailable
from ringward.model.snapshot import decode_snap_token, encode_snap_token
from ringward.model.tuples import EntityRef
from ringward.storage.history.erasure import SubjectEraser
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.writes import write_to

RECORD = "INSERT INTO ringward.transactions (tenant) VALUES ('t1') RETURNING id"
NEW_TIMELINE = "VACUUM FULL ringward.horizon"


@pytest.fixture
async def other(database):
    connection = await asyncpg.connect(database)
    yield connection
    await connection.close()


async def head_of(store):
    return (await store.read_head(None, {})).head


async def test_the_end_of_each_epoch_is_found(store, other):
    ends = {}
    for writes in (1, 2, 0, 37, 1, 1, 8):
        for _ in range(writes):
            written = await write_to(store, "t1", [])
            ends[written.epoch] = written.xmax
        await other.execute(NEW_TIMELINE)
    current = (await write_to(store, "t1", [])).epoch
    epochs = (await head_of(store)).epochs
    assert (len(ends), epochs.current) == (6, current)
    assert {epoch: left.xmax for epoch, left in epochs.survivors.items()} == ends


@pytest.mark.parametrize("fate", ["survives", "is collected", "aborts", "is lost"])
async def test_a_snapshot_is_lost_only_with_a_write_that_it_saw(store, other, fate):
    await other.execute("BEGIN")
    slow = await other.fetchval(RECORD)
    before = await write_to(store, "t1", [])
    await other.execute("ROLLBACK" if fate == "aborts" else "COMMIT")
    watched = [each.snapshot for each in await store.feed.commits_since("t1", before, 9)]
    after = [decode_snap_token(encode_snap_token(each, 1)) for each in ((await head_of(store)).snapshot, *watched)]
    for _ in range(2 * (fate == "is collected")):
        await store.collect_garbage(0)
    if fate == "is lost":
        await other.execute("DELETE FROM ringward.transactions WHERE id = $1", slow)
    await other.execute(NEW_TIMELINE)
    head = await head_of(store)
    assert (head.includes(before), {*map(head.includes, after)}) == (True, {fate != "is lost"})
    if fate == "is lost":
        with pytest.raises(SnapshotExpired, match="restore"):
            await store.has_times("t1", after[0])


@pytest.mark.slow
async def test_the_migration_gives_up_beside_a_long_dump_and_changes_nothing(database, other):
    migrations = Migrations(lambda: asyncpg.connect(database), patience_s=0.1)
    await Migrations(lambda: asyncpg.connect(database)).down(6)
    async with other.transaction():
        await other.execute("TABLE ringward.transactions")
        with pytest.raises(Unavailable, match="holds its tables"):
            await migrations.up()
    assert (await Migrations(lambda: asyncpg.connect(database)).up())[0].number == 7


async def test_a_repair_ends_the_epoch_only_if_rows_were_restored_into_the_same_tables(database, store, other):
    kept, lost = [await write_to(store, "t1", []) for _ in range(2)]
    repair = Repair(PostgresSettings(database))
    assert await repair.begin_timeline()
    assert (await head_of(store)).epochs.current == lost.epoch
    await other.execute("""
        WITH dump AS (DELETE FROM ringward.transactions RETURNING *)
        INSERT INTO ringward.transactions SELECT * FROM dump ORDER BY id LIMIT 1
    """)
    assert await repair.begin_timeline()
    await write_to(store, "t1", [])
    assert [*map((await head_of(store)).includes, (kept, lost))] == [True, False]


async def test_an_erasure_that_spans_two_timelines_is_reported_as_incomplete(store, other, monkeypatch):
    monkeypatch.setattr(SubjectEraser, "erase_decisions", lambda _: other.execute(NEW_TIMELINE))
    erasure = Erasure("t1", SubjectMentions(EntityRef("user", "zoe")))
    await store.erase(erasure, await write_to(store, "t1", []))
    assert "erase again" in "".join(erasure.report.remaining)

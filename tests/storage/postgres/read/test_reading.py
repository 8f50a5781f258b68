"""Reads at snapshots, on one server: what is answered, and what is refused."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from ringward.model.errors import InvalidRequest, SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.pool.pools import Pools
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.settings import PostgresSettings

ANN = "doc:1#viewer@user:ann"
BEN = "doc:1#viewer@user:ben"
FIVE_ROWS = "SELECT n FROM generate_series(1, 5) AS n WHERE pg_visible_in_snapshot('3'::xid8, {at}) AND n > $2"


def reads_of(pools: Pools) -> SnapshotReads:
    return SnapshotReads(pools, HeadReader(pools.writer))


async def answers(pools: Pools, snapshot: Snapshot) -> list[int]:
    return [row["n"] for row in await reads_of(pools).fetch(snapshot, FIVE_ROWS, 2)]


@pytest.fixture
async def pools(database: str) -> AsyncIterator[Pools]:
    opened = await Pools.open(PostgresSettings(database))
    yield opened
    await opened.close()


async def test_a_statement_gives_its_own_rows_in_its_own_order(pools: Pools) -> None:
    assert await answers(pools, Snapshot.at_commit(700)) == [3, 4, 5]
    rows = await reads_of(pools).fetch(Snapshot.at_commit(700), FIVE_ROWS + " ORDER BY n DESC LIMIT 2", 0)
    assert [row[0] for row in rows] == [5, 4]
    assert await reads_of(pools).fetch(Snapshot.at_commit(700), FIVE_ROWS, 100) == []


@pytest.mark.parametrize(
    ("snapshot", "text"),
    [
        (Snapshot.at_commit(10**9), "given by another database: the newest transaction here is"),
        (Snapshot(0, 5), "another kind of database"),
        (Snapshot(5, 2**63), "another kind of database"),
    ],
)
async def test_foreign_snapshots_are_refused(pools: Pools, snapshot: Snapshot, text: str) -> None:
    with pytest.raises(InvalidRequest, match=text):
        await answers(pools, snapshot)


async def test_a_snapshot_behind_the_horizon_is_refused(pools: Pools) -> None:
    async with pools.writer.transaction() as connection:
        await connection.execute("UPDATE ringward.horizon SET snapshot = '700:703:701'")
    assert await answers(pools, Snapshot(700, 703, frozenset({701}))) == [3, 4, 5]
    for old in (
        Snapshot.at_commit(701),
        Snapshot(700, 703, frozenset({701, 702})),
        Snapshot(600, 703, frozenset({600})),
    ):
        with pytest.raises(SnapshotExpired, match="too old: history before transaction 703"):
            await answers(pools, old)


async def test_a_snapshot_is_refused_until_its_transactions_end(pools: Pools) -> None:
    async with pools.writer.transaction() as connection:
        own = await connection.fetchval("SELECT pg_current_xact_id()")
        with pytest.raises((Unavailable, InvalidRequest)):
            await answers(pools, Snapshot.at_commit(own))
    assert await answers(pools, Snapshot.at_commit(own)) == [3, 4, 5]

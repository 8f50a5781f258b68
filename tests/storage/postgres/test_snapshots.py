"""Snapshots at the end of an epoch of transaction ids: PostgreSQL refuses bounds whose lower 32 bits are zero."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator, Iterator

import asyncpg
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin.lowering import LOWEST
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.snapshots import (
    is_possible,
    raised,
    snapshot_of,
    snapshot_with,
    text_of,
    trimmed,
    wire_of,
)
from ringward.storage.postgres.store import PostgresStorage
from tests.support.postgres import PostgresServer, migrate, plain_user, postgres_server
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.store_reads import changed_tuples, changes_since
from tests.support.writes import write_to

LAST = 2**32 - 1
"""The last transaction id of the first epoch. The next one is 2**32 + 3."""

_GAP = 100  # ids left for migrating and for what the server does by itself
_ONE = [Changeset(tuples("doc:1#viewer@user:1"))]
_TWO = [Changeset(tuples("doc:1#viewer@user:2"))]


@pytest.fixture
def old_server() -> Iterator[PostgresServer]:
    """A server with our tables whose transaction ids are about to end their first epoch."""
    with postgres_server() as server:
        server.run("vacuumdb", "--all", "--freeze", "--maintenance-db", server.uri())
        server.stop()
        data = server.folder / "data"
        next_id = LAST - _GAP
        server.run("pg_resetwal", "--oldest-transaction-id", next_id, "--next-transaction-id", next_id, "-D", data)
        statuses = data / "pg_xact" / "0FFF"  # pg_resetwal leaves it to the operator to make the file for these ids
        statuses.write_bytes(bytes(256 * 1024))
        if user := plain_user():
            shutil.chown(statuses, user)
        server.start()
        migrate(server.uri())
        yield server


@pytest.fixture
async def store(old_server: PostgresServer) -> AsyncIterator[PostgresStorage]:
    opened = await PostgresStorage.open(PostgresSettings(old_server.uri()))
    yield opened
    await opened.close()


@pytest.fixture
async def raw(old_server: PostgresServer) -> AsyncIterator[asyncpg.Connection]:
    """A connection of the test's own."""
    opened = await asyncpg.connect(old_server.uri())
    yield opened
    await opened.close()


async def use_up_ids(raw: asyncpg.Connection, *, until: int) -> None:
    """Have the server give this id to the next transaction."""
    await raw.execute(f"DO $$ BEGIN WHILE pg_current_xact_id() < '{until - 1}'::xid8 LOOP COMMIT; END LOOP; END $$")


@pytest.mark.slow
async def test_a_write_with_the_last_id_of_an_epoch_is_seen_by_all_readers(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await raw.execute("INSERT INTO ringward.transactions (tenant) VALUES ('t1')")  # a write would notify, with an id
    before = await head_of(store)
    await use_up_ids(raw, until=LAST)
    written = await write_to(store, "t1", _ONE)
    assert written.xmax - 1 == LAST

    head = await head_of(store)
    assert await tuples_at(store, head) == ["doc:1#viewer@user:1"]
    assert await tuples_at(store, decode_snap_token(encode_snap_token(written))) == ["doc:1#viewer@user:1"]
    assert changed_tuples(await store.read_head(None, {"t1": before})) == ["doc:1#viewer@user:1"]
    assert await changes_since(store, before) == [["+doc:1#viewer@user:1"]]
    assert await changes_since(store, written) == []

    for _ in range(2):  # the first pass notes the head, the second one moves the horizon to it
        report = await store.collect_garbage(0)
    assert report.horizon == head._replace(epoch=0)
    assert await tuples_at(store, head) == ["doc:1#viewer@user:1"]

    after = await write_to(store, "t1", _TWO)
    assert after.xmax - 1 > 2**32
    assert await tuples_at(store, head) == ["doc:1#viewer@user:1"]
    assert await tuples_at(store, await head_of(store)) == ["doc:1#viewer@user:1", "doc:1#viewer@user:2"]
    assert changed_tuples(await store.read_head(None, {"t1": head})) == ["doc:1#viewer@user:2"]
    assert await changes_since(store, head) == [["+doc:1#viewer@user:2"]]


@st.composite
def given_snapshots(draw: st.DrawFn) -> tuple[Snapshot, int]:
    """A snapshot as PostgreSQL takes it near the end of an epoch, and the id of a transaction not begun then."""
    ids = draw(st.sampled_from([_ids_near(2**32), _ids_near(2 * 2**32)]))
    first, last = sorted(draw(st.lists(st.integers(0, len(ids) - 1), min_size=2, max_size=2)))
    between = ids[first:last]
    in_progress = frozenset(xid for xid in between if draw(st.booleans()))
    return Snapshot(min(in_progress, default=ids[last]), ids[last], in_progress), draw(st.sampled_from(ids[last:]))


def _ids_near(end: int) -> list[int]:
    """Ids around the end of an epoch: PostgreSQL leaves out the first three of the next one."""
    return [*range(end - 5, end), *range(end + 3, end + 8)]


@settings(deadline=None)
@given(given_snapshots())
def test_a_snapshot_goes_to_postgresql_and_comes_back_as_it_was(case: tuple[Snapshot, int]) -> None:
    taken, own = case
    trimmed_ones = [trimmed(taken, xid) for end in (1, 2) for xid in _ids_near(end * 2**32) if taken.sees(xid)]
    for snapshot in (taken, *trimmed_ones):
        assert snapshot_of(wire_of(snapshot)) == snapshot
    for snapshot in (taken, *trimmed_ones, snapshot_with(taken, own)):
        xmin, xmax, in_progress = wire_of(snapshot)
        assert 0 not in (xmin % 2**32, xmax % 2**32)
        assert all(xmin <= xid < xmax for xid in in_progress)
        sent = Snapshot(xmin, xmax, frozenset(in_progress))
        assert all(sent.sees(xid) == snapshot.sees(xid) for end in (1, 2) for xid in _ids_near(end * 2**32))
        assert is_possible(snapshot)
        assert text_of(snapshot) == f"{xmin}:{xmax}:{','.join(map(str, in_progress))}"


@st.composite
def small_snapshots(draw: st.DrawFn) -> Snapshot:
    xmax = draw(st.integers(1, 12))
    in_progress = draw(st.frozensets(st.integers(1, xmax - 1))) if xmax > 1 else frozenset()
    return Snapshot(min(in_progress, default=xmax), xmax, in_progress)


@settings(deadline=None)
@given(small_snapshots(), st.integers(0, 12))
def test_a_snapshot_sees_the_same_transactions_when_all_ids_move(snapshot: Snapshot, by: int) -> None:
    higher = raised(snapshot, by)
    assert all(higher.sees(xid + by) == snapshot.sees(xid) for xid in range(1, 15))
    assert raised(higher, -by) == snapshot


@settings(deadline=None)
@given(small_snapshots(), st.integers(0, 12))
def test_a_lowered_snapshot_covers_the_horizon_only_if_it_sees_all_clamped_ids(snapshot: Snapshot, by: int) -> None:
    """Ids up to ``by`` and the lowest one are stored as the lowest one, so nobody can tell them apart."""
    lower, horizon = raised(snapshot, -by), Snapshot.at_commit(LOWEST)
    assert is_possible(lower)
    assert lower.covers(horizon) == all(snapshot.sees(xid) for xid in range(1, by + LOWEST + 1))

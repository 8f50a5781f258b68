"""Repair detects and fixes the transaction counter of a restored dump without changing its data."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial

import asyncpg
import pytest

from ringward.model.errors import DeadlineExceeded, StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import ensure_ready, open_connection
from ringward.storage.postgres.admin.repair import LIMIT_S, MARGIN, Counter, Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import PageRequest, TupleFilter
from tests.support.pgbouncer import pooled
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.writes import write_to

USED_BEFORE = 5000
VISIBLE = "SELECT count(*) FROM ringward.tuples WHERE pg_visible_in_snapshot(created, pg_current_snapshot())"


@pytest.fixture(scope="module")
def source() -> Iterator[PostgresServer]:
    """A server that has given many ids before it got our data."""
    with postgres_server() as running:
        running.execute(
            f"DO $$ BEGIN FOR _ IN 1..{USED_BEFORE} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
        )
        running.execute("CREATE DATABASE app")
        yield running


@pytest.fixture
async def restored(source: PostgresServer) -> AsyncIterator[PostgresServer]:
    """A fresh server with a dump of the source, which holds three tuples."""
    connection = await open_connection(PostgresSettings(source.uri("app")))
    await Migrations(partial(open_connection, PostgresSettings(source.uri("app")))).up()
    await connection.execute("TRUNCATE ringward.tuples, ringward.transactions")
    for number in range(3):
        async with connection.transaction():
            await connection.execute("INSERT INTO ringward.transactions (tenant) VALUES ('t1')")
            await connection.execute(
                "INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id,"
                f" subject_relation) VALUES ('t1', 'doc', 'd{number}', 'viewer', 'user', 'ann', '')"
            )
    assert await connection.fetchval(VISIBLE) == 3
    await connection.close()
    with fresh_from(source) as server:
        yield server


@contextmanager
def fresh_from(source: PostgresServer) -> Iterator[PostgresServer]:
    dump = source.folder / "app.dump"
    dump.unlink(missing_ok=True)
    source.run("pg_dump", "--format=custom", "--file", dump, source.uri("app"))
    with postgres_server() as server:
        server.execute("CREATE DATABASE app")
        server.run("pg_restore", "--exit-on-error", "--dbname", server.uri("app"), dump)
        yield server


def settings_of(server: PostgresServer) -> PostgresSettings:
    return PostgresSettings(server.uri("app"))


async def fetch(server: PostgresServer, statement: str) -> list[asyncpg.Record]:
    connection = await open_connection(settings_of(server))
    try:
        return await connection.fetch(statement)
    finally:
        await connection.close()


async def rows(server: PostgresServer) -> list[str]:
    """Everything stored, as text."""
    found = await fetch(
        server,
        "SELECT t::text FROM ringward.tuples t UNION ALL SELECT t::text FROM ringward.transactions t"
        " UNION ALL SELECT t::text FROM ringward.horizon t UNION ALL SELECT t::text FROM ringward.tenants t ORDER BY 1",
    )
    return [row[0] for row in found]


def told(_: Counter) -> None:
    """A report nobody reads."""


@pytest.mark.slow
async def test_a_restored_database_is_not_served_from_until_it_is_repaired(restored: PostgresServer) -> None:
    stored = await rows(restored)
    assert (await fetch(restored, VISIBLE))[0][0] == 0
    with pytest.raises(StorageFailed, match="run `ringward repair datastore`"):
        await ensure_ready(partial(fetch, restored))

    before = await Repair(settings_of(restored)).examine()
    assert before.is_behind
    assert before.newest_id > USED_BEFORE
    after = await Repair(settings_of(restored)).run(told)

    await ensure_ready(partial(fetch, restored))
    assert (await fetch(restored, VISIBLE))[0][0] == 3
    assert after.next_id > before.newest_id + MARGIN
    assert await rows(restored) == stored


@pytest.mark.slow
async def test_a_database_that_needs_no_repair_is_left_alone(source: PostgresServer, restored: PostgresServer) -> None:
    del restored  # wrote to the source
    before = await Repair(settings_of(source)).examine()
    assert not before.is_behind
    assert await Repair(settings_of(source)).run(told) == before


async def test_an_open_store_refuses_everything_as_soon_as_its_data_is_from_a_higher_id(database: str) -> None:
    store = await PostgresStorage.open(PostgresSettings(database))
    written = await write_to(store, "t1", [])
    connection = await asyncpg.connect(database)
    await connection.execute("INSERT INTO ringward.transactions (tenant, id) VALUES ('t1', '9000000000')")
    await connection.close()
    beyond = Snapshot.at_commit(written.xmax + 10**6)
    calls: list[Callable[[], Awaitable[object]]] = [
        partial(store.head, "t1"),
        partial(store.read_head, None, {"t1": written}),
        store.ping,
        partial(store.read_tuples, "t1", beyond, TupleFilter(), PageRequest(1)),
        partial(store.feed.commits_since, "t1", beyond, 1),
        partial(store.feed.wait_for_commit, "t1", beyond),
        partial(write_to, store, "t1", []),
        partial(store.schemas.write, "t1", "entity user {}"),
        partial(store.tenants.create, "t2", "two"),
        partial(store.tenants.delete, "t1"),
        partial(store.bundles.write, "t1", []),
        partial(store.bundles.delete, "t1", "one"),
        partial(store.collect_garbage, 0.0),
    ]
    for call in calls:
        with pytest.raises(StorageFailed, match="run `ringward repair datastore`"):
            await call()
    await store.close()


@pytest.mark.slow
async def test_ids_are_consumed_in_batches_with_progress_reports(restored: PostgresServer) -> None:
    steps: list[int] = []
    before = await Repair(settings_of(restored)).examine()
    await Repair(settings_of(restored), batch_size=700).run(lambda counter: steps.append(counter.missing))

    assert len(steps) == -(-before.missing // 700)
    assert steps == sorted(steps, reverse=True)
    assert steps[-1] == 0


@pytest.mark.slow
async def test_a_lost_connection_is_opened_again_as_often_as_allowed(restored: PostgresServer) -> None:
    losses: list[Counter] = []

    def lose(counter: Counter) -> None:
        if len(losses) < 2:
            losses.append(counter)
            restored.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'app'")

    with pytest.raises(Unavailable):
        await Repair(settings_of(restored), batch_size=1000, retries=1).run(lose)
    losses.clear()
    after = await Repair(settings_of(restored), batch_size=1000, retries=2).run(lose)
    assert len(losses) == 2
    assert after.missing == 0


@pytest.mark.slow
async def test_repair_times_out_after_half_an_hour_with_instructions(restored: PostgresServer) -> None:
    times = iter([0.0, 1.0, LIMIT_S])
    steps: list[Counter] = []
    with pytest.raises(DeadlineExceeded, match="transaction ids are still missing; run the repair again"):
        await Repair(settings_of(restored), batch_size=1000, clock=lambda: next(times)).run(steps.append)
    assert len(steps) == 1


@pytest.mark.slow
async def test_pg_resetwal_with_the_suggested_epoch_closes_a_wide_gap(restored: PostgresServer) -> None:
    far = 3 * 2**32 + 7
    await fetch(restored, f"INSERT INTO ringward.transactions (tenant, id) VALUES ('t1', '{far}')")
    counter = await Repair(settings_of(restored)).examine()
    assert counter.is_behind
    assert counter.newest_id == far

    restored.stop()
    restored.run("pg_resetwal", f"--epoch={counter.epoch_beyond}", f"--pgdata={restored.folder / 'data'}")
    restored.start()
    await ensure_ready(partial(fetch, restored))
    assert (await fetch(restored, VISIBLE))[0][0] == 3


@pytest.mark.extended
async def test_a_repair_goes_through_pgbouncer(restored: PostgresServer) -> None:
    with pooled(restored) as by_way:
        assert (await Repair(settings_of(by_way)).run(told)).missing == 0
        await ensure_ready(partial(fetch, by_way))


@pytest.mark.slow
async def test_a_restored_horizon_counts_too(restored: PostgresServer) -> None:
    await fetch(restored, "UPDATE ringward.horizon SET snapshot = '9000000:9000001:9000000'")
    counter = await Repair(settings_of(restored)).examine()
    assert counter.newest_id == 9_000_000


@pytest.mark.slow
async def test_a_restored_row_with_the_id_of_the_restoring_transaction_is_no_recent_write(own_server) -> None:
    database = own_server.uri()
    connection = await asyncpg.connect(database)
    await connection.execute(
        "INSERT INTO ringward.transactions (tenant, id, created_at)"
        " SELECT 't1', (pg_current_xact_id()::text::bigint + ahead)::text::xid8, now() + interval '1 hour'"
        f" FROM unnest(ARRAY[0, {USED_BEFORE}]) AS ahead"  # dated ahead, so that they stay recent on a slow machine
    )
    await connection.close()
    repair = Repair(PostgresSettings(database))
    assert (await repair.examine()).is_behind
    assert not (await repair.run(lambda _: None)).is_behind

"""The sizes of the tables: they agree with what a collection removes, cost little, and give way to locks."""

import asyncio
import json

import asyncpg
import pytest

from ringward.model.periods import Period
from ringward.storage.base import Changeset
from ringward.storage.postgres import sizes
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import TupleFilter
from tests.support.catalogue import documented_values
from tests.support.documented_sql import statements_with
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import migrate, postgres_server
from tests.support.store_examples import attributes, tuples
from tests.support.writes import delete_from, write_to

HOUR_S = 3600.0
COLLECTED = ("tuples", "attributes", "schedule", "transactions")
TABLES = documented_values()["table"] - {"all"}

# The first quarter has expired. A low fillfactor gives many pages for few rows.
FILL = """
INSERT INTO ringward.transactions (tenant) VALUES ('t1');
INSERT INTO ringward.tuples
    (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation, expired)
SELECT 't' || n % 500, 'doc', n, 'viewer', 'user', 'ann', '',
    CASE WHEN n <= 4000 THEN pg_current_xact_id() ELSE '9223372036854775807' END
FROM generate_series(1, 16000) AS n
"""
SPARSE = """DO $$ DECLARE name regclass; BEGIN
    FOR name IN SELECT oid FROM pg_class WHERE relname ~ '^tuples(_[0-9]+)?$' AND relkind = 'r' LOOP
        EXECUTE format('ALTER TABLE %s SET (fillfactor = 10)', name);
    END LOOP;
END $$"""


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """Lets a statement take any time, so that only the lock timeout ends it."""
    monkeypatch.setattr(sizes, "STATEMENT_TIMEOUT_S", NEVER_S)


@pytest.fixture
async def raw(database):
    opened = await asyncpg.connect(database)
    yield opened
    await opened.close()


async def counts(raw, tables):
    return {table: await raw.fetchval(f"SELECT count(*) FROM ringward.{table}") for table in tables}


async def churn(store):
    """Leaves one live row in each table of data, and expired ones."""
    for number in range(3):
        await delete_from(store, "t1", TupleFilter())
        await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes(f"doc:1$n|integer:{number}"))])


async def removed_by_collection(store, raw, window_s):
    before = await counts(raw, COLLECTED)
    await store.collect_garbage(window_s)
    after = await counts(raw, COLLECTED)
    return {table: before[table] - after[table] for table in COLLECTED}


async def test_small_tables_are_counted_exactly_without_analysis(store, raw):
    await churn(store)
    found = await store.measure_tables(None)
    assert found.errors == {}
    assert found.rows == await counts(raw, TABLES)
    assert found.size_bytes == {
        table: await raw.fetchval(f"SELECT pg_total_relation_size('ringward.{table}')") for table in TABLES
    }


async def test_an_empty_database_has_nothing_to_collect(store):
    for window_s in (None, HOUR_S):
        assert (await store.measure_tables(window_s)).collectable_rows == dict.fromkeys(COLLECTED, 0)


@pytest.mark.slow
async def test_without_a_window_all_expired_rows_are_collectable(store, raw):
    (timed,) = tuples("doc:2#viewer@user:1")
    await write_to(store, "t1", [Changeset([timed], periods={timed: Period(None, 2**33)})])
    await churn(store)
    found = await store.measure_tables(None)
    assert found.collectable_rows == await removed_by_collection(store, raw, 0.0)
    assert all(found.collectable_rows.values())
    assert not any((await store.measure_tables(None)).collectable_rows.values())


@pytest.mark.slow
async def test_rows_within_the_window_are_not_collectable(store, raw):
    await churn(store)
    await store.collect_garbage(HOUR_S)
    assert not any((await store.measure_tables(HOUR_S)).collectable_rows.values())

    await raw.execute("UPDATE ringward.moments SET seen_at = seen_at - interval '2 hours'")
    await churn(store)
    found = await store.measure_tables(HOUR_S)
    assert found.collectable_rows["tuples"] == 2
    assert found.collectable_rows == await removed_by_collection(store, raw, HOUR_S)


@pytest.mark.slow
@pytest.mark.parametrize("is_partitioned", [False, True])
async def test_a_large_table_is_estimated_from_a_part_of_its_pages(database, raw, is_partitioned):
    if is_partitioned:
        script = statements_with("PARTITION BY HASH").partition("COMMIT;")[0]
        await raw.execute(script.replace(":= 64", ":= 4") + "COMMIT")
    await raw.execute(SPARSE)
    await raw.execute(FILL)
    store = await PostgresStorage.open(PostgresSettings(database))
    try:
        found = await store.measure_tables(None)
    finally:
        await store.close()
    # The margins are six standard errors.
    assert found.rows["tuples"] == pytest.approx(16_000, rel=0.25)
    assert found.collectable_rows["tuples"] == pytest.approx(4000, rel=0.5)
    assert found.size_bytes["tuples"] > 3 * sizes.SAMPLED_PAGES * 8192


@pytest.mark.slow
async def test_rows_outside_the_sample_are_not_read(store, raw, monkeypatch):
    await raw.execute(SPARSE)
    await raw.execute(FILL)
    pages_read = []
    fetch_row = sizes._fetch_row

    async def explained(pool, statement, *arguments):
        if "FROM ringward.tuples" in statement:
            plan = await raw.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {statement}", *arguments)
            top = json.loads(plan)[0]["Plan"]
            pages_read.append(top["Shared Hit Blocks"] + top["Shared Read Blocks"])
        return await fetch_row(pool, statement, *arguments)

    monkeypatch.setattr(sizes, "_fetch_row", explained)
    await store.measure_tables(None)
    assert pages_read == [pytest.approx(sizes.SAMPLED_PAGES, rel=0.25)]


@pytest.mark.parametrize("table", ["tuples", "transactions"])
async def test_a_locked_table_is_left_out_until_it_is_free(store, raw, table):
    async with asyncio.timeout(PATIENCE_S), raw.transaction():
        await raw.execute(f"LOCK TABLE ringward.{table}")
        found = await store.measure_tables(None)
    assert found.errors.keys() == {table}
    assert found.rows.keys() == found.size_bytes.keys() == TABLES - {table}
    # Without the newest transaction, no table's collectable rows are known.
    assert found.collectable_rows.keys() == (set() if table == "transactions" else set(COLLECTED) - {table})
    assert (await store.measure_tables(None)).rows.keys() == TABLES


async def test_the_serving_role_measures_all_and_counts_what_it_may_read(database, raw):
    role = f"sizes_{database.rpartition('/')[2]}"
    await raw.execute(f"CREATE ROLE {role} LOGIN")
    await raw.execute(statements_with("GRANT USAGE").replace("TO app", f"TO {role}"))
    await raw.execute(f"REVOKE ALL ON ringward.decisions FROM {role}")
    store = await PostgresStorage.open(PostgresSettings(database.replace("//postgres@", f"//{role}@")))
    try:
        found = await store.measure_tables(HOUR_S)
    finally:
        await store.close()
    assert found.size_bytes.keys() == TABLES
    assert found.rows.keys() == TABLES - {"decisions"}
    assert "permission denied" in found.errors["decisions"]


@pytest.mark.extended
async def test_tables_are_measured_behind_a_pooler_and_no_setting_stays():
    with postgres_server() as server, pooled(server, connections=1) as pooler:
        migrate(server.uri())
        store = await PostgresStorage.open(PostgresSettings(pooler.uri()))
        try:
            await churn(store)
            found = await store.measure_tables(None)
        finally:
            await store.close()
        other = await asyncpg.connect(pooler.uri(), statement_cache_size=0)
        lock_timeout = await other.fetchval("SHOW lock_timeout")
        await other.close()
    assert found.errors == {}
    assert found.collectable_rows["tuples"] == 2
    assert lock_timeout == "0"

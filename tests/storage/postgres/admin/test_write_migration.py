"""Migration 15 on tables that are in use: its parts, its privileges, and the way back."""

import asyncio
import re
from contextlib import asynccontextmanager
from functools import partial

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.model.errors import StorageFailed, Unavailable
from ringward.model.history import Author
from ringward.model.periods import Period
from ringward.storage.base import Bundle, Changeset
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import current_step, open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.documented_sql import statements_with
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import postgres_version
from tests.support.programs import started
from tests.support.releases import node_running, program_of, source_of
from tests.support.store_examples import tuples
from tests.support.store_reads import changes, entries, viewers
from tests.support.writes import write_to

pytestmark = pytest.mark.slow

BEFORE = "0.9.0"
ANN, BEN, CY = (f"doc:1#viewer@user:{name}" for name in ("ann", "ben", "cy"))
AUTHOR = Author("deploy", "request", "reason")
OLD_WRITE = """
INSERT INTO ringward.transactions (tenant) VALUES ('t1');
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
VALUES ('t1', 'doc', '1', 'viewer', 'user', '{}', '')
"""
BUILDER = "SELECT pid FROM pg_stat_progress_create_index WHERE phase = 'waiting for old snapshots'"
NEW_INDEXES = """
SELECT indexrelid, indisvalid FROM pg_index JOIN pg_class ON oid = indexrelid
WHERE relkind = 'i' AND relname ~ '^tuples.*_(by_time|written_at)|_attempt' ORDER BY 1
"""


def migrations(uri, patience_s=PATIENCE_S):
    return Migrations(partial(open_connection, PostgresSettings(uri)), patience_s=patience_s)


def numbers(steps):
    return [step.number for step in steps]


@asynccontextmanager
async def connected(uri):
    connection = await asyncpg.connect(uri)
    try:
        yield connection
    finally:
        await connection.close()


@asynccontextmanager
async def opened(uri):
    store = await PostgresStorage.open(PostgresSettings(uri))
    try:
        yield store
    finally:
        await store.close()


async def fill(uri):
    await migrations(uri).up(14)
    async with connected(uri) as sql:
        await sql.execute(OLD_WRITE.format("ann"))


@pytest.fixture
def empty(database_without_tables):
    return database_without_tables


@pytest.fixture
async def uri(empty):
    """A database at migration 14, with one relationship."""
    await fill(empty)
    return empty


def shape_of(server, uri):
    dump = server.folder / "shape.sql"
    server.run("pg_dump", "--schema-only", "--file", dump, uri)
    return [line for line in dump.read_text().splitlines() if not line.startswith("\\")]


async def partition(sql):
    page = (source_of(BEFORE) / "docs/reference/postgres.md").read_text()
    (script,) = re.findall(r"^BEGIN;\nDO.*?^COMMIT;", page, re.DOTALL | re.MULTILINE)
    await sql.execute(script.replace(":= 64", ":= 4"))


async def test_the_earlier_steps_and_the_way_back_give_the_objects_of_the_release(empty, databases, tmp_path):
    with started("migrate", "up", f"--database-uri={empty}", home=tmp_path, code=program_of(BEFORE)) as old:
        assert old.wait(timeout=PATIENCE_S) == 0
    released = shape_of(databases.server, empty)
    await migrations(empty).up(15)
    upgraded = [line.replace("fenced_", "") for line in shape_of(databases.server, empty)]
    assert numbers(await migrations(empty).down()) == [15]
    reverted = shape_of(databases.server, empty)
    assert [line.replace(f"START WITH {10**15}", "START WITH 1") for line in reverted] == released

    for target, expected in ((14, released), (15, upgraded)):
        async with connected(empty) as sql:
            await sql.execute("DROP SCHEMA ringward CASCADE")
        await migrations(empty).up(target)
        assert shape_of(databases.server, empty) == expected


async def go_back_and_forth(uri):
    columns = "changed_at, id, is_deletion, entity_id, subject_id, value, caller, request_id, reason"
    await migrations(uri).up()
    async with opened(uri) as store:
        await write_to(store, "t1", [Changeset(tuples(BEN, "doc:2#viewer@user:ben"))], author=AUTHOR)
        await write_to(store, "t1", [Changeset(tuples_deleted=tuples(BEN))])
        await write_to(store, "t1", [Changeset(tuples(CY), periods=dict.fromkeys(tuples(CY), Period(None, 2**32)))])
        listed = await entries(store, "t1")
    assert len(listed) == 5
    async with connected(uri) as sql:
        stored = await sql.fetch(f"SELECT {columns} FROM ringward.entries ORDER BY 1, 2")
        assert numbers(await migrations(uri).down(14)) == [16, 15]
        assert await sql.fetch(f"SELECT {columns} FROM ringward.history ORDER BY 1, 2") == stored
        assert await sql.fetchval("SELECT fenced_id_offset FROM ringward.horizon") == 0
    assert numbers(await migrations(uri).up()) == [15, 16]
    async with opened(uri) as store:
        assert await entries(store, "t1") == listed


async def test_the_history_is_the_same_after_the_way_back_and_another_upgrade(uri):
    await go_back_and_forth(uri)


async def interrupt_and_resume(uri, *, is_partitioned):
    async with connected(uri) as sql, connected(uri) as reader:
        if is_partitioned:
            await partition(sql)
        await sql.execute("SET lock_timeout = '1ms'")
        async with reader.transaction(isolation="repeatable_read"):
            await reader.execute("SELECT 1")
            migrating = asyncio.create_task(migrations(uri).up())
            await eventually(partial(sql.fetchval, BUILDER))
            await sql.execute(OLD_WRITE.format("ben"))
            await sql.execute(f"SELECT pg_terminate_backend(({BUILDER}))")
            with pytest.raises(Unavailable):
                await migrating
        assert [row["indisvalid"] for row in await sql.fetch(NEW_INDEXES)] == [False]

        # The last part waits for this reader, and then finds all indexes built.
        async with reader.transaction():
            await reader.execute("LOCK ringward.history IN ACCESS SHARE MODE")
            migrating = asyncio.create_task(migrations(uri).up())
            await eventually(partial(sql.fetchval, "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation > 0"))
            await sql.execute("TABLE ringward.tuples; TABLE ringward.transactions; TABLE ringward.schemas")
            built = await sql.fetch(NEW_INDEXES)
        assert numbers(await migrating) == [15, 16]
        assert [row["indisvalid"] for row in built] == [True] * (5 if is_partitioned else 2)
        assert await sql.fetch(NEW_INDEXES) == built
    async with opened(uri) as store:
        assert await changes(store, "t1") == [f"+{BEN}", f"+{ANN}"]


@pytest.mark.parametrize("is_partitioned", [False, True])
async def test_indexes_are_built_beside_writes_also_after_an_interruption(uri, is_partitioned):
    await interrupt_and_resume(uri, is_partitioned=is_partitioned)


async def migrate_together(uri):
    results = await asyncio.gather(*(migrations(uri).up() for _ in range(6)))
    assert sorted(number for steps in results for number in numbers(steps)) == [15, 16]


async def test_of_several_nodes_one_migrates(uri):
    await migrate_together(uri)


@pytest.mark.extended
async def test_two_connections_of_a_pooler_suffice(uri, databases):
    with pooled(databases.server, connections=2) as pooler:
        through = pooler.uri(uri.rpartition("/")[2])
        await migrate_together(through)
        assert numbers(await migrations(through).down(13)) == [16, 15, 14]


@pytest.mark.extended
@pytest.mark.parametrize("major", [13, 18])
async def test_the_oldest_and_the_newest_server_migrate(major):
    with postgres_version(major) as server:
        for name, scenario in {
            "plain": partial(interrupt_and_resume, is_partitioned=False),
            "partitioned": partial(interrupt_and_resume, is_partitioned=True),
            "together": migrate_together,
            "back": go_back_and_forth,
        }.items():
            server.execute(f"CREATE DATABASE {name}")
            await fill(server.uri(name))
            await scenario(server.uri(name))


@pytest.mark.parametrize("table", ["transactions", "schemas", "history"])
async def test_the_release_starts_and_writes_after_a_failure_in_any_part(uri, tmp_path, table):
    async with connected(uri) as reader, reader.transaction():
        await reader.execute(f"LOCK ringward.{table} IN ACCESS SHARE MODE")
        with pytest.raises(Unavailable, match="holds its tables"):
            await migrations(uri, patience_s=0.1).up()
    async with node_running(program_of(BEFORE), tmp_path, "postgres", uri) as old:
        await old.write_schema("entity user {} entity doc { relation viewer @user }")
        await old.write(BEN)
        assert await old.can(BEN)
    assert numbers(await migrations(uri).up()) == [15, 16]
    async with opened(uri) as store:
        assert [change for change in await changes(store, "t1") if "#" in change] == [f"+{BEN}", f"+{ANN}"]


@pytest.mark.parametrize(("table", "step"), [("tuples", 15), ("transactions", 14)])
async def test_a_failure_on_the_way_back_loses_and_repeats_no_entry(database, table, step):
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset(tuples(ANN))], author=AUTHOR)
        listed = await entries(store, "t1")
    await migrations(database).down(15)
    async with connected(database) as reader, reader.transaction():
        await reader.execute(f"LOCK ringward.{table} IN ACCESS SHARE MODE")
        with pytest.raises(Unavailable, match="reverted before this error: 15" if step == 14 else "too long$"):
            await migrations(database, patience_s=0.1).down()
        assert await current_step(reader.fetch) == step
    await migrations(database).up()
    async with opened(database) as store:
        assert await entries(store, "t1") == listed


async def test_a_node_cannot_write_after_the_way_back_but_still_reads(database):
    async with opened(database) as store:
        written = await write_to(store, "t1", [Changeset(tuples(ANN))])
        await migrations(database).down(14)
        with pytest.raises(StorageFailed, match="ringward migrate up"):
            await write_to(store, "t1", [Changeset(tuples(BEN))])
        assert (await store.head("t1")).snapshot == written


async def test_a_node_that_meets_the_lease_fence_after_the_way_back_is_not_called_too_old(database):
    async with opened(database) as store, connected(database) as sql:
        await sql.execute("UPDATE ringward.horizon SET lease_ms = 20, wait_ms = 20")
        await migrations(database).down(14)
        with pytest.raises(StorageFailed, match=r"has tables of an earlier version; unless you are rolling back"):
            await store.bundles.write("t1", [Bundle("empty", (), ())])


async def test_roles_keep_what_they_could_do_and_gain_nothing(empty):
    name = empty.rpartition("/")[2]
    owner, app, auditor, stranger = roles = [f"{role}_{name}" for role in ("owner", "app", "auditor", "stranger")]
    uris = {role: empty.replace("//postgres@", f"//{role}@") for role in roles}
    async with connected(empty) as sql:
        await sql.execute(";".join(f"CREATE ROLE {role} LOGIN" for role in roles))
        await sql.execute(f"CREATE SCHEMA ringward AUTHORIZATION {owner}")
        await sql.execute(f"ALTER DEFAULT PRIVILEGES FOR ROLE {owner} REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
        await fill(uris[owner])
        await sql.execute(statements_with("GRANT USAGE").replace("TO app", f"TO {app}"))
        await sql.execute(f"GRANT USAGE ON SCHEMA ringward TO {auditor}, {stranger}")
        await sql.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA ringward TO {auditor}")
    await migrations(uris[owner]).up()

    expected = [f"+{CY}", f"-{BEN}", f"+{BEN}", f"+{ANN}"]
    async with opened(uris[app]) as store:
        await write_to(store, "t1", [Changeset(tuples(BEN))])
        await write_to(store, "t1", [Changeset(tuples_deleted=tuples(BEN))])
        await write_to(store, "t1", [Changeset(tuples(CY), periods=dict.fromkeys(tuples(CY), Period(None, 2**32)))])
        assert await changes(store, "t1") == expected
    async with opened(uris[auditor]) as store:
        with pytest.raises(StorageFailed, match="refuses its user"):
            await write_to(store, "t1", [Changeset(tuples(BEN))])
        assert await changes(store, "t1") == expected
    async with connected(uris[stranger]) as sql:
        with pytest.raises(asyncpg.InsufficientPrivilegeError):
            await sql.execute("TABLE ringward.entries")
    assert numbers(await migrations(uris[owner]).down(14)) == [16, 15]


each_damage = pytest.mark.parametrize(
    "damage", ["DROP TRIGGER {name} ON ringward.{table}", "ALTER TABLE ringward.{table} DISABLE TRIGGER {name}"]
)


@each_damage
async def test_the_trigger_for_entries_is_reported_and_restored(database, damage):
    async with connected(database) as sql:
        await sql.execute(damage.format(name="entries", table="tuples"))
    with capture_logs() as logs:
        async with opened(database) as store:
            await write_to(store, "t1", [Changeset(tuples(ANN))])
            repair = Repair(PostgresSettings(database))
            assert await repair.lacking_triggers() == {"the history": ["ringward.tuples"]}
            assert await repair.add_triggers() == []
            await write_to(store, "t1", [Changeset(tuples_deleted=tuples(ANN))])
        async with opened(database) as store:
            assert await changes(store, "t1") == [f"-{ANN}", f"+{ANN}"]
    assert [entry["tables"] for entry in logs if "trigger for the history" in entry["event"]] == [["ringward.tuples"]]


@each_damage
async def test_the_trigger_for_a_truncated_history_is_reported_and_restored(database, databases, damage):
    intact = shape_of(databases.server, database)
    async with connected(database) as sql:
        await sql.execute(damage.format(name="truncation", table="history"))
    with capture_logs() as logs:
        async with opened(database):
            repair = Repair(PostgresSettings(database))
            assert await repair.lacking_triggers() == {"the history": ["ringward.history"]}
            assert await repair.add_triggers() == []
    assert [entry["tables"] for entry in logs if "trigger for the history" in entry["event"]] == [["ringward.history"]]
    assert shape_of(databases.server, database) == intact


async def test_a_repair_leaves_the_tables_of_a_newer_release_alone(database):
    async with connected(database) as sql:
        await sql.execute("UPDATE ringward.alembic_version SET version_num = '9999'")
    with pytest.raises(StorageFailed, match="at migration 9999"):
        await Repair(PostgresSettings(database)).examine()


async def test_a_large_deletion_by_the_release_does_not_compare_each_row_with_all_others(database):
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset(viewers(5000))])
    plans = []
    async with connected(database) as sql:
        sql.add_log_listener(lambda _, message: plans.append(str(message)))
        await sql.execute("""
            LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0; SET auto_explain.log_nested_statements = on;
            SET auto_explain.log_level = notice; SET work_mem = '64kB';
            UPDATE ringward.tuples SET expired = pg_current_xact_id()
        """)
        assert await sql.fetchval("SELECT count(*) FROM ringward.history WHERE kind = 1") == 5000
    copies = [plan for plan in plans if "Insert on history" in plan]
    assert copies
    assert all("Hash" in plan or "Merge" in plan for plan in copies)

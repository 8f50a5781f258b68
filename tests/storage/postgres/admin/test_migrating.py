"""Migrations: forward and back, one at a time whoever starts at once, and after a failure."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import asyncpg
import pytest

from ringward.model.errors import InvalidRequest, StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Bundle, Changeset
from ringward.storage.postgres.admin import readiness
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import ensure_ready, ensure_server_supported, open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.documented_sql import statements_with
from tests.support.pgbouncer import pooled
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import write_to

NAMES = itertools.count(1)
ALL = tuple(readiness.step_files())

STEP = """
from alembic import op

revision = "{number:04d}"
down_revision = {before!r}


def upgrade() -> None:
    op.execute("CREATE TABLE ringward.made_by_{number} (x int)")
    {then}


def downgrade() -> None:
    op.execute("DROP TABLE ringward.made_by_{number}")
"""


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with postgres_server() as running:
        yield running


@pytest.fixture
def uri(server: PostgresServer) -> str:
    """The address of a new database."""
    name = f"empty{next(NAMES)}"
    server.execute(f"CREATE DATABASE {name}")
    return server.uri(name)


@pytest.fixture
def three_steps(tmp_path: Path) -> Path:
    """A folder of steps of which the third fails after it has made a table."""
    folder = tmp_path / "with spaces, 100%"
    folder.mkdir()
    for number in (1, 2, 3):
        then = 'op.execute("SELECT 1 / 0")' if number == 3 else "pass"
        before = f"{number - 1:04d}" if number > 1 else None
        text = STEP.format(number=number, before=before, then=then)
        (folder / f"{number:04d}_made.py").write_text(text, encoding="utf-8")
    return folder


def migrations(uri: str, *, patience_s: float = 60.0, folder: Path = readiness.STEPS_FOLDER) -> Migrations:
    connect = partial(open_connection, PostgresSettings(uri))
    return Migrations(connect, patience_s=patience_s, folder=folder)


@asynccontextmanager
async def connected(uri: str) -> AsyncIterator[asyncpg.Connection]:
    connection = await open_connection(PostgresSettings(uri))
    try:
        yield connection
    finally:
        await connection.close()


async def tables(uri: str) -> set[str]:
    """The tables there are, but for the two that keep the version."""
    async with connected(uri) as connection:
        rows = await connection.fetch("SELECT tablename FROM pg_tables WHERE schemaname = 'ringward'")
    return {row[0] for row in rows} - {"alembic_version", "migrations"}


async def shape(uri: str) -> list[str]:
    """Every column and every index."""
    async with connected(uri) as connection:
        rows = await connection.fetch(
            "SELECT format('%s %s %s', table_name, column_name, data_type) FROM information_schema.columns"
            " WHERE table_schema = 'ringward' UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname = 'ringward'"
        )
    return sorted(row[0] for row in rows)


def numbers(changed: object) -> list[int]:
    assert isinstance(changed, list | tuple)
    return [step.number for step in changed]


@pytest.mark.slow
async def test_an_empty_database_gets_each_migration_once(uri: str) -> None:
    assert [step.applied_at for step in await migrations(uri).status()] == [None] * len(ALL)
    assert await tables(uri) == set()

    assert numbers(await migrations(uri).up()) == list(ALL)
    assert {"tuples", "attributes", "transactions", "horizon", "schemas", "tenants", "bundles"} <= await tables(uri)
    assert numbers(await migrations(uri).up()) == []
    assert all(step.applied_at for step in await migrations(uri).status())
    async with connected(uri) as connection:
        await ensure_ready(connection.fetch)


async def test_a_database_of_the_first_migration_keeps_its_data_and_its_snap_tokens(uri: str) -> None:
    await migrations(uri).up(1)
    taken = []
    async with connected(uri) as connection:
        for user in ("ann", "ben"):
            async with connection.transaction():
                number = await connection.fetchval(
                    "INSERT INTO ringward.transactions (tenant) VALUES ('t1') RETURNING id"
                )
                await connection.execute(
                    "INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id,"
                    f" subject_relation) VALUES ('t1', 'doc', '1', 'viewer', 'user', '{user}', '')"
                )
                taken.append(Snapshot.at_commit(number))
    assert numbers(await migrations(uri).up()) == list(ALL[1:])
    store = await PostgresStorage.open(PostgresSettings(uri))
    assert (await head_of(store))._replace(epoch=0) == taken[-1]
    ann, ben = "doc:1#viewer@user:ann", "doc:1#viewer@user:ben"
    assert [await tuples_at(store, one) for one in taken] == [[ann], [ann, ben]]
    later = await write_to(store, "t1", [Changeset(tuples_deleted=tuples(ann))])
    assert [await tuples_at(store, one) for one in (*taken, later)] == [[ann], [ann, ben], [ben]]
    await store.close()


@pytest.mark.slow
async def test_down_then_up_restores_the_same_schema(uri: str) -> None:
    await migrations(uri).up()
    before = await shape(uri)

    assert numbers(await migrations(uri).reset()) == list(reversed(ALL))
    assert await tables(uri) == set()
    assert numbers(await migrations(uri).down()) == []
    assert numbers(await migrations(uri).up()) == list(ALL)
    assert await shape(uri) == before


@pytest.mark.slow
async def test_steps_go_up_and_down_to_a_number(uri: str, three_steps: Path) -> None:
    custom = migrations(uri, folder=three_steps)

    assert numbers(await custom.up(2)) == [1, 2]
    assert numbers(await custom.up(1)) == []
    assert numbers(await custom.down()) == [2]
    assert numbers(await custom.up(2)) == [2]
    assert numbers(await custom.down(1)) == [2]
    assert [bool(step.applied_at) for step in await custom.status()] == [True, False, False]
    with pytest.raises(InvalidRequest, match="at 1, so it cannot go down to 2"):
        await custom.down(2)
    with pytest.raises(InvalidRequest, match="no migration 4; they go from 1 to 3"):
        await custom.up(4)


async def test_a_step_that_fails_leaves_everything_as_it_was_before_the_call(uri: str, three_steps: Path) -> None:
    custom = migrations(uri, folder=three_steps)
    await custom.up(1)

    with pytest.raises(StorageFailed) as failure:
        await custom.up()
    assert "division by zero" in str(failure.value)
    assert await tables(uri) == {"made_by_1"}
    assert numbers(await custom.up(2)) == [2]


@pytest.mark.slow
async def test_of_ten_that_start_at_once_one_migrates_and_all_find_it_done(uri: str) -> None:
    async def start() -> int:
        changed = await migrations(uri).up()
        async with connected(uri) as connection:
            await ensure_ready(connection.fetch)
        return len(changed)

    async with asyncio.TaskGroup() as group:
        nodes = [group.create_task(start()) for _ in range(10)]
    assert sorted(node.result() for node in nodes) == [0] * 9 + [len(ALL)]


@pytest.mark.extended
async def test_migrations_work_behind_pgbouncer(server: PostgresServer, uri: str) -> None:
    with pooled(server) as by_way:
        way = by_way.uri(uri.rpartition("/")[2])
        async with asyncio.TaskGroup() as group:
            nodes = [group.create_task(migrations(way).up()) for _ in range(6)]
        assert sorted(len(node.result()) for node in nodes) == [0] * 5 + [len(ALL)]
        for _ in range(5):
            assert numbers(await migrations(way).reset()) == list(reversed(ALL))
            assert numbers(await migrations(way).up()) == list(ALL)


@pytest.mark.slow
async def test_a_migration_lock_timeout_raises_and_changes_nothing(uri: str) -> None:
    async with connected(uri) as other, other.transaction():
        await other.execute("SELECT pg_advisory_xact_lock(x'72696E6777617264'::bigint)")
        with pytest.raises(Unavailable, match="another node is migrating"):
            await migrations(uri, patience_s=0.05).up()
        assert [step.applied_at for step in await migrations(uri).status()] == [None] * len(ALL)
    assert numbers(await migrations(uri).up()) == list(ALL)


@pytest.mark.slow
async def test_an_upgrade_that_fails_midway_names_the_applied_steps(uri: str) -> None:
    await migrations(uri).up(11)
    async with connected(uri) as other, other.transaction():
        await other.execute("LOCK TABLE ringward.transactions IN ACCESS SHARE MODE")  # blocks step 13
        with pytest.raises(Unavailable, match=r"for too long; migrations applied before this error: 12$"):
            await migrations(uri, patience_s=0.05).up(13)
    assert numbers(await migrations(uri).up(13)) == [13]


@pytest.mark.slow
async def test_a_rollback_that_fails_midway_names_the_reverted_steps(uri: str) -> None:
    await migrations(uri).up(13)
    async with connected(uri) as other, other.transaction():
        await other.execute("LOCK TABLE ringward.horizon IN ACCESS SHARE MODE")  # blocks step 12
        with pytest.raises(Unavailable, match=r"for too long; migrations reverted before this error: 13$"):
            await migrations(uri, patience_s=0.05).down(11)
    assert numbers(await migrations(uri).down(11)) == [12]


@pytest.mark.slow
async def test_a_database_of_a_newer_version_is_left_alone(uri: str) -> None:
    await migrations(uri).up()
    async with connected(uri) as connection:
        await connection.execute("UPDATE ringward.alembic_version SET version_num = '9999'")
        before = await shape(uri)
        for attempt in (
            migrations(uri).up(),
            migrations(uri).down(),
            migrations(uri).reset(),
            migrations(uri).status(),
        ):
            with pytest.raises(StorageFailed, match=r"at migration 9999.*run the version that"):
                await attempt
        with pytest.raises(StorageFailed, match="at migration 9999"):
            await ensure_ready(connection.fetch)
    assert await shape(uri) == before


@pytest.mark.slow
async def test_tables_that_are_not_there_or_too_old_are_not_served_from(uri: str) -> None:
    async with connected(uri) as connection:
        with pytest.raises(StorageFailed, match=r"at migration 0 of .*ringward migrate up"):
            await ensure_ready(connection.fetch)
        await migrations(uri).up()
        await migrations(uri).reset()
        with pytest.raises(StorageFailed, match=r"at migration 0 of .*ringward migrate up"):
            await ensure_ready(connection.fetch)


@pytest.mark.slow
async def test_a_user_without_create_privilege_must_own_the_schema(server: PostgresServer, uri: str) -> None:
    name = uri.rpartition("/")[2]
    server.execute(f"CREATE ROLE poor_{name} LOGIN; REVOKE ALL ON DATABASE {name} FROM PUBLIC")
    server.execute(f"GRANT CONNECT ON DATABASE {name} TO poor_{name}")
    poor = migrations(uri.replace("//postgres@", f"//poor_{name}@"))

    with pytest.raises(StorageFailed, match="must own the schema ringward"):
        await poor.up()
    server.execute(f"CREATE SCHEMA ringward AUTHORIZATION poor_{name}", name)
    assert numbers(await poor.up()) == list(ALL)


@pytest.mark.slow
async def test_the_grants_that_are_documented_are_enough_to_serve(server: PostgresServer, uri: str) -> None:
    await migrations(uri).up()
    name = uri.rpartition("/")[2]
    server.execute(f"CREATE ROLE app_{name} LOGIN")
    server.execute(statements_with("GRANT USAGE").replace("TO app", f"TO app_{name}"), name)
    plain = uri.replace("//postgres@", f"//app_{name}@")

    assert numbers(await migrations(plain).up()) == []
    store = await PostgresStorage.open(PostgresSettings(plain))
    row = RelationTuple("doc", "1", "viewer", "user", "ann")
    try:
        await write_to(store, "t1", [Changeset(tuples_written=[row])])
        await write_to(store, "t1", [Changeset(tuples_deleted=[row])])
        await store.schemas.write("t1", "entity user {}")
        await store.tenants.create("t2", "second")
        await store.tenants.delete("t2")
        await store.bundles.write("t1", [Bundle("b", (), ())])
        await store.collect_garbage(0)
        await store.ping()
    finally:
        await store.close()


async def test_a_server_that_is_not_there_is_unavailable(uri: str) -> None:
    with pytest.raises(Unavailable):
        await migrations("postgresql://postgres@127.0.0.1:1/x").up()
    with pytest.raises(StorageFailed, match="does not have the database"):
        await migrations(f"{uri}-not").up()


def test_a_server_too_old_is_refused_by_its_version() -> None:
    with pytest.raises(StorageFailed, match="PostgreSQL 12 is too old: ringward needs 13"):
        ensure_server_supported(120022)
    ensure_server_supported(130000)
    ensure_server_supported(180001)


def test_steps_are_numbered_without_gaps_and_carry_their_numbers() -> None:
    assert list(ALL) == list(range(1, len(ALL) + 1))
    for number, file in readiness.step_files().items():
        text = (readiness.STEPS_FOLDER / file).read_text(encoding="utf-8")
        assert f'revision = "{number:04d}"' in text
        assert f'down_revision = "{number - 1:04d}"' in text or number == 1

"""Partitions the tables as docs/guides/postgres.md shows: same data, same names, one partition for each request."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import asyncpg
import pytest

from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.postgres.admin import readiness
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntityRead, PageRequest, TupleFilter, Wanted
from tests.support.documented_sql import statements_with
from tests.support.patience import PATIENCE_S
from tests.support.store_reads import changes
from tests.support.writes import write_to

ANN = SubjectRef("user", "ann")
TENANTS = tuple(f"tenant{number}" for number in range(5))


def row(document: int) -> RelationTuple:
    return RelationTuple("doc", f"d{document}", "viewer", "user", "ann")


def role_of(uri: str) -> str:
    """The name of a database's serving role, which owns nothing."""
    return f"app_{uri.rpartition('/')[2]}"


async def names_of(connection: asyncpg.Connection, table: str) -> set[str]:
    """The indexes of a table, and the columns with what they are."""
    found = await connection.fetch(
        "SELECT indexname FROM pg_indexes WHERE schemaname = 'ringward' AND tablename = $1 UNION ALL"
        " SELECT format('%s %s %s', column_name, data_type, collation_name) FROM information_schema.columns"
        " WHERE table_schema = 'ringward' AND table_name = $1",
        table,
    )
    return {name for (name,) in found}


async def partitions_used(connection: asyncpg.Connection) -> set[str]:
    """The partitions of tuples that were looked into since counting began."""
    found = await connection.fetch(
        "SELECT relname FROM pg_stat_user_tables WHERE relname ~ '^tuples_[0-9]+$' AND seq_scan + idx_scan > 0"
    )
    return {name for (name,) in found}


async def partition_of(connection: asyncpg.Connection, tenant: str) -> str:
    found = await connection.fetchval(
        "SELECT 'tuples_' || part FROM generate_series(0, 63) AS parts (part)"
        " WHERE satisfies_hash_partition('ringward.tuples'::regclass, 64, part, $1::text)",
        tenant,
    )
    return str(found)


@pytest.fixture
async def partitioned(database: str) -> PostgresSettings:
    """A database with data of some tenants, partitioned thereafter."""
    store = await PostgresStorage.open(PostgresSettings(database))
    for tenant in TENANTS:
        await write_to(store, tenant, [Changeset(tuples_written=[row(number) for number in range(20)])])
        await write_to(store, tenant, [Changeset(tuples_deleted=[row(0)])])
    await store.close()
    connection = await asyncpg.connect(database)
    await connection.execute(f"CREATE ROLE {role_of(database)} LOGIN")
    await connection.execute(statements_with("GRANT USAGE").replace("TO app", f"TO {role_of(database)}"))
    before = {table: await names_of(connection, table) for table in ("tuples", "attributes")}
    block = statements_with("PARTITION BY HASH")
    transaction, _, analyze = block.partition("COMMIT;")
    await connection.execute(f"{transaction}COMMIT;")
    await connection.execute(analyze)
    assert {table: await names_of(connection, table) for table in ("tuples", "attributes")} == before
    await connection.close()
    return PostgresSettings(database)


@pytest.mark.extended
async def test_partitioning_keeps_data_and_privileges_and_accepts_writes(partitioned: PostgresSettings) -> None:
    uri = partitioned.writer_uri
    store = await PostgresStorage.open(PostgresSettings(uri.replace("//postgres@", f"//{role_of(uri)}@")))
    try:
        for tenant in TENANTS:
            head = (await store.head(tenant)).snapshot
            page = await store.read_tuples(tenant, head, TupleFilter(), PageRequest(100, ""))
            assert list(page.items) == [row(number) for number in range(1, 20)]
            after = await write_to(store, tenant, [Changeset(tuples_written=[row(0), row(1)], tuples_deleted=[row(2)])])
            page = await store.read_tuples(tenant, after, TupleFilter(), PageRequest(100, ""))
            assert list(page.items) == [row(1), *(row(number) for number in range(3, 20)), row(0)]
            page = await store.read_tuples(tenant, head, TupleFilter(), PageRequest(100, ""))
            assert list(page.items) == [row(number) for number in range(1, 20)]
            history = await changes(store, tenant)
            assert [change for change in history if change[1:] == str(row(2))] == [f"-{row(2)}", f"+{row(2)}"]
    finally:
        await store.close()


@pytest.mark.slow
async def test_a_read_looks_into_the_partition_of_its_tenant_alone(partitioned: PostgresSettings, monkeypatch) -> None:
    monkeypatch.setattr(readiness, "ensure_sequences", AsyncMock())  # it reads the newest rows of all partitions
    connection = await asyncpg.connect(partitioned.writer_uri)
    await connection.execute("SELECT pg_stat_reset()")
    store = await PostgresStorage.open(partitioned)
    wanted = Wanted(memberships=("viewer",), usersets=("viewer",), subjects=("viewer",))
    reads = [EntityRead("doc", f"d{number}", ANN, wanted) for number in range(30)]
    facts = await store.read(TENANTS[0], (await store.head(TENANTS[0])).snapshot, reads)
    await store.close()

    assert [number for number in range(30) if facts[number].memberships] == list(range(1, 20))
    async with asyncio.timeout(
        PATIENCE_S
    ):  # the server counts once a backend has ended, and some versions a little later
        while not (used := await partitions_used(connection)):
            await connection.execute("SELECT pg_sleep(0.02)")
    assert used == {await partition_of(connection, TENANTS[0])}
    await connection.close()


@pytest.mark.slow
async def test_collection_removes_no_row_at_the_same_address_of_another_partition(
    partitioned: PostgresSettings,
) -> None:
    store = await PostgresStorage.open(partitioned)
    try:
        for number, tenant in enumerate(TENANTS, 1):
            await write_to(store, tenant, [Changeset(tuples_deleted=[row(number)])])
        assert (await store.collect_garbage(0)).tuples_removed == 2 * len(TENANTS)
        assert [await store.count_versions(tenant, 99) for tenant in TENANTS] == [{"doc": 18}] * len(TENANTS)
    finally:
        await store.close()

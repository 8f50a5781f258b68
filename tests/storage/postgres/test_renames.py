"""What the tables must have while a rename is under way."""

from functools import partial

import pytest

from ringward.model.errors import FailedPrecondition, StorageFailed
from ringward.schema.compiler import compile_schema
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.admin.repair import Repair
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.renamed_schemas import LIVE, NEW


def write_schema(store, text):
    return store.schemas.write("t1", text, names=compile_schema(text))


async def test_the_migration_is_not_reverted_during_a_rename(store, database):
    await write_schema(store, LIVE)
    migrations = Migrations(partial(open_connection, PostgresSettings(database)))
    with pytest.raises(StorageFailed, match="a rename is not finished in the tenants 't1'"):
        await migrations.down(13)
    await write_schema(store, NEW)
    assert [step.number for step in await migrations.down(13)] == [14]


async def test_no_rename_begins_without_the_fence_until_a_repair_adds_it(store, database):
    await store._pools.writer.fetch("ALTER TABLE ringward.transactions DISABLE TRIGGER rename_fence")
    with pytest.raises(FailedPrecondition, match="ringward repair datastore"):
        await write_schema(store, LIVE)
    assert not await Repair(PostgresSettings(database)).add_triggers()
    assert (await write_schema(store, LIVE)) == (await store.head("t1")).schema_version

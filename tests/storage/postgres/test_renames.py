"""What the tables must have while a rename is under way."""

from functools import partial

import pytest

from ringward.model.errors import StorageFailed
from ringward.schema.compiler import compile_schema
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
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
    assert [step.number for step in await migrations.down(13)] == [16, 15, 14]

"""Migration 16 makes the view ``entries`` apply its reader's privileges and policies, and has a way back."""

from contextlib import AsyncExitStack
from functools import partial

import asyncpg
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.extended import if_extended
from tests.support.postgres import postgres_version
from tests.support.releases import node_running, program_of

pytestmark = pytest.mark.slow

SCHEMA = "entity user {} entity doc { relation viewer @user }"
POLICY = """
GRANT SELECT ON ringward.{0} TO {1};
ALTER TABLE ringward.{0} ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON ringward.{0} USING (tenant = 'north')
"""
BEN = {"entity": {"type": "doc", "ids": ["1"]}, "subject": {"type": "user", "ids": ["ben"]}}
SEEN = "SELECT ARRAY(SELECT DISTINCT tenant || ' ' || subject_id FROM ringward.entries WHERE kind = 1 ORDER BY 1)"
NORTH = ["north ann", "north ben"]
OBJECTS = """
SELECT pg_get_functiondef(oid), proacl::text FROM pg_proc WHERE pronamespace = 'ringward'::regnamespace
UNION ALL SELECT concat(relname, pg_get_viewdef(oid), reloptions), relacl::text FROM pg_class
WHERE relnamespace = 'ringward'::regnamespace
UNION ALL SELECT attname, NULL FROM pg_attribute WHERE attrelid = 'ringward.horizon'::regclass ORDER BY 1
"""


@pytest.mark.parametrize("major", [None, *if_extended(13, 18)])
async def test_a_reader_of_one_tenant_sees_no_other_in_a_database_of_0_10_0(request, major, tmp_path):
    async with AsyncExitStack() as stack:
        if major:
            uri = stack.enter_context(postgres_version(major)).uri()
        else:
            uri = request.getfixturevalue("database_without_tables")
        old = await stack.enter_async_context(node_running(program_of("0.10.0"), tmp_path, "postgres", uri))
        for tenant in ("north", "south"):
            await old.call("Tenancy.Create", pb.TenantCreateRequest(id=tenant, name=tenant))
            await old.write_schema(SCHEMA, tenant)
            await old.write("doc:1#viewer@user:ann", tenant=tenant)  # its entry is in ``tuples``
            await old.write("doc:1#viewer@user:ben", tenant=tenant)
            await old.call("Data.Delete", pb.DataDeleteRequest(tenant_id=tenant, tuple_filter=BEN, attribute_filter={}))
        admin, reader = [await asyncpg.connect(uri) for _ in range(2)]
        stack.callback(admin.terminate)
        stack.callback(reader.terminate)
        role = f"auditor_{uri.rpartition('/')[2]}"
        await admin.execute(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA ringward TO {role}")
        await admin.execute(f"GRANT SELECT ON ringward.entries TO {role}; {POLICY.format('history', role)}")
        await admin.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
        await reader.execute(f"SET ROLE {role}")
        everything, released = await admin.fetchval(SEEN), await admin.fetch(OBJECTS)
        assert await reader.fetchval(SEEN) == everything == [*NORTH, "south ann", "south ben"]

        migrations = Migrations(partial(open_connection, PostgresSettings(uri)))
        await migrations.up(16)
        with pytest.raises(asyncpg.InsufficientPrivilegeError, match="tuples"):
            await reader.fetchval(SEEN)
        await admin.execute(POLICY.format("tuples", role))
        assert (await reader.fetchval(SEEN), await admin.fetchval(SEEN)) == (NORTH, everything)

        await admin.execute(f"REVOKE SELECT ON ringward.tuples FROM {role}")
        assert [step.number for step in await migrations.down()] == [16]
        changed = {*map(tuple, await admin.fetch(OBJECTS))} - {*map(tuple, released)}
        assert {name for name, _ in changed} <= {"tuples"}  # whose privileges this test has changed

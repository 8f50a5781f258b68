"""A real node reports what it knows about its PostgreSQL, however little its callers wait."""

import asyncio
from contextlib import AsyncExitStack, suppress
from itertools import count

import asyncpg
import grpc
import pytest

from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1.service_pb2 import BundleReadRequest
from ringward.storage.postgres.pool import pools
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry import call_outcomes
from tests.support.eventually import eventually
from tests.support.passwords import MountedSecret, ask_for_passwords, set_password
from tests.support.patience import NEVER_S
from tests.support.postgres import migrate, postgres_server
from tests.support.reporting import SCHEMA, described, opened

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("endless_step")]

IDS = count()


async def client_of(stack, uri, **more):
    store = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri, **more))
    _, client = await opened(stack, database=store)
    await client.write_schema(SCHEMA)
    return client


async def findings(client):
    return {each.kind: each for each in (await described(client)).verdict.findings}


async def write_until_found(client, kind, *, within_s):
    async def is_found():
        with suppress(grpc.aio.AioRpcError):
            await client.within(within_s).write(f"doc:{next(IDS)}#viewer@user:ann")
        return kind in await findings(client)

    await eventually(is_found)
    return (await findings(client))[kind]


async def test_unacknowledged_commits_are_failing_whatever_the_deadlines(monkeypatch):
    monkeypatch.setattr(call_outcomes, "MIN_WAIT_S", NEVER_S)
    monkeypatch.setattr(call_outcomes, "MIN_DURATION_S", NEVER_S)
    monkeypatch.setattr(pools, "_HANGING_COMMIT_S", 0.0)
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server(synchronous_commit="on"))
        migrate(server.uri())
        client = await client_of(stack, server.uri())

        async def require_standby(name):
            await asyncio.to_thread(server.execute, f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
            await asyncio.to_thread(server.execute, "SELECT pg_reload_conf()")

        async def has_cleared():
            return "commits_unacknowledged" not in await findings(client)

        await require_standby("absent")
        for kind in ("writes_failing", "commits_unacknowledged"):
            finding = await write_until_found(client, kind, within_s=0.2)
            assert finding.severity == "failing"
            assert "synchronous standby" in finding.cause
        await require_standby("")
        await eventually(has_cleared)


async def test_the_wait_for_a_lock_makes_a_write_fail(monkeypatch):
    monkeypatch.setattr(call_outcomes, "MIN_DURATION_S", NEVER_S)
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        migrate(server.uri())
        client = await client_of(stack, server.uri())
        holder = await asyncpg.connect(server.uri())
        stack.push_async_callback(holder.close)
        await holder.execute("BEGIN; LOCK ringward.tuples IN SHARE MODE")
        finding = await write_until_found(client, "writes_failing", within_s=0.05)
    assert "the caller gave up" in finding.cause


@pytest.mark.parametrize("source", ["file", "uri"])
async def test_refused_logins_are_a_warning_until_the_password_works_again(tmp_path, source):
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        server.execute("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app")
        uri = server.uri().replace("postgres@", "app@")
        migrate(uri)
        set_password(server, "app", "old")
        ask_for_passwords(server)
        secret = MountedSecret(tmp_path / "mount", "old")
        if source == "file":
            client = await client_of(stack, uri, password_file=secret.path)
        else:
            client = await client_of(stack, uri.replace("app@", "app:old@"))

        async def read():
            with suppress(grpc.aio.AioRpcError):
                await client.call("Bundle.Read", BundleReadRequest(tenant_id="t1", name="any"))

        async def is_noticed():
            await asyncio.gather(*(read() for _ in range(20)))
            return "node_warning" in await findings(client)

        async def has_cleared():
            await read()  # one at a time, so that no call needs a new connection
            return {"node_warning", "database_login_failing"}.isdisjoint(await findings(client))

        await asyncio.to_thread(set_password, server, "app", "new")
        await eventually(is_noticed)
        finding = (await findings(client))["node_warning"]
        assert finding.severity == "degraded"
        assert finding.text.endswith(": new logins to the database fail; the node's log has the reason.")
        assert "database_login_failing" in await findings(client)
        if source == "file":
            secret.update("new")
        else:
            await asyncio.to_thread(set_password, server, "app", "old")
        await eventually(has_cleared)

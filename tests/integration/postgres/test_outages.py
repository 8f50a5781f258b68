"""What a node at work answers while its server is read-only, and after its connections were killed."""

from __future__ import annotations

import asyncio

import grpc
import pytest

from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.load import ensure_kept, failure_of, load_on, some_done
from tests.integration.postgres.serving import SCHEMA, is_serving, serving, until_not_serving, until_serving
from tests.support.postgres import PostgresServer

UNAVAILABLE = grpc.StatusCode.UNAVAILABLE
_OURS = "FROM pg_stat_activity WHERE application_name = 'ringward'"


def settings_of(server: PostgresServer) -> PostgresSettings:
    """What fits a server of twelve connections."""
    return PostgresSettings(server.uri(), max_connections=6)


@pytest.mark.extended
async def test_read_only_database_answers_only_checks_that_need_no_head(server: PostgresServer) -> None:
    """Another server may be taking the writes."""
    async with serving(settings_of(server)) as client:
        version, token = await client.write_schema(SCHEMA), await client.write("doc:0#viewer@user:1")
        async with load_on(client) as account:
            await some_done(account)
            server.execute("ALTER SYSTEM SET default_transaction_read_only = on")
            server.execute("SELECT pg_reload_conf()")
            await until_not_serving(client)
            assert await failure_of(client.write("doc:1#viewer@user:1")) is UNAVAILABLE
            before = len(account.kept)
            assert await failure_of(client.can("doc:0#view@user:1")) is UNAVAILABLE
            pinned = {"snap_token": token, "schema_version": version}
            assert await failure_of(client.can("doc:0#view@user:1", **pinned)) is UNAVAILABLE
            assert await client.at_snapshot().can("doc:0#view@user:1", **pinned)
            assert len(account.kept) == before
            server.execute("ALTER SYSTEM RESET default_transaction_read_only", database="template1")
            server.execute("SELECT pg_reload_conf()")
            await until_serving(client)
            await some_done(account)
        account.ensure_clear()
        await ensure_kept(client, account)


@pytest.mark.slow
async def test_a_primary_that_comes_back_as_a_standby_answers_nothing_at_head_until_it_is_promoted(
    server: PostgresServer,
) -> None:
    async with serving(settings_of(server)) as client:
        token = await client.write("doc:1#viewer@user:1")
        async with load_on(client) as account:
            await some_done(account)
            await asyncio.to_thread(server.stop)
            (server.folder / "data" / "standby.signal").touch()
            await asyncio.to_thread(server.start)
            assert not await is_serving(client)
            assert await failure_of(client.can("doc:1#view@user:1")) is UNAVAILABLE
            assert await failure_of(client.write("doc:1#viewer@user:1")) is UNAVAILABLE
            server.execute("SELECT pg_promote()")
            await until_serving(client)
            await some_done(account)
        account.ensure_clear()
        await ensure_kept(client, account)
        assert await client.can("doc:1#view@user:1", snap_token=token)


@pytest.mark.slow
async def test_killed_connections_do_not_fail_later_calls(server: PostgresServer) -> None:
    """Once nobody kills any more, nothing fails: no dead connection is left among those kept."""
    async with serving(settings_of(server)) as client:
        async with load_on(client) as account:
            await some_done(account)
            server.execute(f"SELECT pg_terminate_backend(pid) {_OURS}")
        account.ensure_clear()
        async with load_on(client) as after:
            await some_done(after)
        assert not after.failures
        await ensure_kept(client, account)

"""A node with default settings and two hosts in its URI, whose primary goes silent and loses its last writes."""

import asyncio

import grpc
import pytest

from tests.integration.postgres.serving import SCHEMA, until_serving
from tests.support.client import Client
from tests.support.postgres import postgres_server, replica_of
from tests.support.programs import finished
from tests.support.running_node import running_node

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("query", ["", "?target_session_attrs=read-write"])
async def test_nodes_and_commands_reach_the_promoted_host(tmp_path, query):
    with postgres_server(synchronous_commit="on") as primary, replica_of(primary) as standby:
        uri = f"postgres://postgres@127.0.0.1:{primary.port},127.0.0.1:{standby.port}/postgres{query}"
        options = ("--database-engine=postgres", f"--database-uri={uri}")
        with running_node(*options, home=tmp_path) as node:
            async with grpc.aio.insecure_channel(node.grpc) as channel:
                client = Client(channel)
                await client.write_schema(SCHEMA)
                await client.write("doc:1#viewer@user:kept")
                primary.execute(_UNTIL_REPLAYED)
                standby.execute("SELECT pg_promote()")
                await client.write("doc:1#viewer@user:lost")
                assert await client.can("doc:1#view@user:lost")

                with primary.frozen():
                    await until_serving(client)
                    assert await client.can("doc:1#view@user:kept")
                    assert not await client.can("doc:1#view@user:lost")
                    status = await asyncio.to_thread(finished, "migrate", "status", *options, home=tmp_path)
                    assert status.returncode == 0, status.stderr

                # The old primary is back and accepts writes. New connections must not return to it.
                standby.execute(
                    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'ringward'"
                )
                await until_serving(client)
                assert not any(await asyncio.gather(*(client.can("doc:1#view@user:lost") for _ in range(20))))


_UNTIL_REPLAYED = """DO $$ DECLARE written pg_lsn := pg_current_wal_flush_lsn(); BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE flush_lsn >= written) LOOP
        PERFORM pg_sleep(0.02), pg_stat_clear_snapshot();
    END LOOP;
END $$"""

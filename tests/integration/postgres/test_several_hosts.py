"""A node with default settings and two hosts in its URI: direct, each behind a pooler, or of the oldest version."""

import asyncio
from contextlib import ExitStack, asynccontextmanager

import grpc
import pytest

from tests.integration.postgres.serving import SCHEMA, SteadyChecks, revoke, until_serving
from tests.support.client import Client
from tests.support.pgbouncer import pooled
from tests.support.postgres import postgres_server, postgres_version, replica_of, switch_over
from tests.support.programs import finished
from tests.support.running_node import running_node

pytestmark = pytest.mark.extended

READ_WRITE = "?target_session_attrs=read-write"


@pytest.fixture
def primary(setup):
    durable = {"synchronous_commit": "on"}
    with postgres_version(13, **durable) if setup == "version 13" else postgres_server(**durable) as server:
        yield server


@pytest.fixture
def standby(primary):
    with replica_of(primary) as server:
        yield server


@pytest.fixture
def options(primary, standby, setup, query):
    with ExitStack() as stack:
        a, b = primary, standby
        if setup == "pgbouncer":
            a, b = (stack.enter_context(pooled(each, connections=9)) for each in (a, b))
            b.execute("SELECT")  # the pooler goes on reporting the parameters of this first session
        uri = f"postgres://postgres@127.0.0.1:{a.port},127.0.0.1:{b.port}/postgres{query}"
        yield "--database-engine=postgres", f"--database-uri={uri}"


@pytest.fixture
def node(options, tmp_path):
    with running_node(*options, home=tmp_path) as addresses:
        yield addresses


@pytest.fixture
async def client(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        yield client


@pytest.fixture
def command(tmp_path):
    async def run(*words):
        result = await asyncio.to_thread(finished, *words, home=tmp_path)
        assert result.returncode == 0, result.stderr

    return run


@asynccontextmanager
async def steady_checks(client):
    checks = SteadyChecks(client)
    async with asyncio.TaskGroup() as group:
        callers = [group.create_task(checks.run()) for _ in range(4)]
        yield checks
        for caller in callers:
            caller.cancel()


@pytest.mark.parametrize(
    ("setup", "query", "lease"),
    [("direct", "", "50ms"), ("pgbouncer", "", "50ms"), ("pgbouncer", READ_WRITE, "0"), ("version 13", "", "0")],
)
async def test_nodes_and_commands_leave_a_read_only_host(primary, standby, options, node, client, command, lease):
    await command("lease", "set", lease, "--address", node.grpc)
    await client.write("doc:1#viewer@user:ann")
    async with steady_checks(client) as checks:
        assert await checks.next_outcomes() == {"ALLOWED"}
        await asyncio.to_thread(switch_over, primary, standby)
        await until_serving(client)
        await revoke(client, "doc:1", "ann")
        assert await checks.next_outcomes() == {"DENIED"}
    for words in ("lease set 0", "migrate down", "migrate up"):
        await command(*words.split(), *options)


@pytest.mark.parametrize("query", ["", READ_WRITE])
@pytest.mark.parametrize("setup", ["direct", "pgbouncer"])
async def test_nodes_and_commands_leave_a_silent_host(primary, standby, options, client, command):
    await client.write("doc:1#viewer@user:kept")
    primary.execute(_UNTIL_REPLAYED)
    standby.execute("SELECT pg_promote()")
    await client.write("doc:1#viewer@user:lost")
    assert await client.can("doc:1#view@user:lost")

    with primary.frozen():
        await until_serving(client)
        assert await client.can("doc:1#view@user:kept")
        assert not await client.can("doc:1#view@user:lost")
        await command("migrate", "status", *options)

    # The old primary is back and accepts writes. New connections must not return to it.
    standby.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
        " WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    )
    await until_serving(client)
    assert not any(await asyncio.gather(*(client.can("doc:1#view@user:lost") for _ in range(20))))


_UNTIL_REPLAYED = """DO $$ DECLARE written pg_lsn := pg_current_wal_flush_lsn(); BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE flush_lsn >= written) LOOP
        PERFORM pg_sleep(0.02), pg_stat_clear_snapshot();
    END LOOP;
END $$"""

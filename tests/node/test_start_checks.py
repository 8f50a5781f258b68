"""A node that cannot start leaves the tables as they are, so that the previous release still starts."""

import asyncio
import socket
from functools import partial

import aiohttp
import asyncpg
import pytest

from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection, step_files
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.processes import free_port
from tests.support.programs import finished, read_until, started

pytestmark = pytest.mark.slow

LOCAL = ("--server-host=127.0.0.1", "--grpc-port=0", "--http-port=0")
CLUSTER = (
    "--distributed-enabled --distributed-host=127.0.0.1 --distributed-cluster-key=0123456789abcdef0123456789abcdef"
)
AHEAD = "INSERT INTO ringward.transactions (id, tenant) VALUES ('4000000000', 't1')"
LAGGING = "INSERT INTO ringward.moments OVERRIDING SYSTEM VALUE VALUES (7, now(), '1:1:')"


@pytest.fixture
def migrations(database):
    """Those of a database that lacks the last one."""
    migrations = Migrations(partial(open_connection, PostgresSettings(database)))
    asyncio.run(migrations.down())
    return migrations


def pending(migrations):
    return [step.number for step in asyncio.run(migrations.status()) if not step.applied_at]


def ensure_refused(migrations, message, *options, home):
    result = finished("serve", *LOCAL, *options, home=home)
    assert result.returncode == 1
    assert message in " ".join(result.stderr.split())
    assert pending(migrations) == [max(step_files())]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--grpc-port={taken}", "cannot listen on 127.0.0.1:"),
        ("--grpc-port={taken} --grpc-transport=grpcio", "cannot listen on 127.0.0.1:"),
        ("--http-port={taken}", "cannot listen on 127.0.0.1:"),
        (CLUSTER + " --distributed-address=static://127.0.0.1:{taken} --distributed-port={taken}", "cannot listen on"),
        (CLUSTER + " --distributed-address=static://127.0.0.1:{taken}?colour=red", "colour"),
        ("--grpc-tls-enabled --grpc-tls-cert-path=empty --grpc-tls-key-path=empty", "no certificate"),
        ("--authn-enabled --authn-method=preshared --authn-keys-file=missing", "missing"),
        ("--decisions-enabled --decisions-sink=file --decisions-path=empty/log", "cannot write"),
    ],
)
def test_a_fault_of_the_node_comes_before_the_migration(migrations, database, tmp_path, options, message):
    (tmp_path / "empty").touch()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        given = options.format(taken=taken.getsockname()[1]).split()
        ensure_refused(migrations, message, f"--database-uri={database}", *given, home=tmp_path)


@pytest.mark.parametrize(("fault", "message"), [(AHEAD, "from a lower id"), (LAGGING, "moments is behind")])
def test_a_restore_that_needs_a_repair_is_not_migrated(migrations, database, databases, tmp_path, fault, message):
    databases.server.execute(fault, database.rpartition("/")[2])
    ensure_refused(migrations, message, f"--database-uri={database}", home=tmp_path)


def test_row_security_on_the_replica_comes_before_the_migration(migrations, database, databases, tmp_path):
    name = database.rpartition("/")[2]
    databases.server.execute(
        f"CREATE ROLE reader_{name} LOGIN; ALTER TABLE ringward.tuples ENABLE ROW LEVEL SECURITY", name
    )
    replica = database.replace("//postgres@", f"//reader_{name}@")
    uris = (f"--database-writer-uri={database}", f"--database-reader-uri={replica}")
    ensure_refused(migrations, "on the replica, row-level security", *uris, home=tmp_path)


@pytest.mark.parametrize("transport", ["auto", "grpcio"])
def test_a_sound_node_migrates_and_gets_the_ports_that_it_has_tried(migrations, database, tmp_path, transport):
    grpc, http, peer = (free_port() for _ in range(3))
    ports = (f"--grpc-port={grpc}", f"--http-port={http}", f"--distributed-port={peer}")
    options = (*CLUSTER.split(), f"--distributed-address=static://127.0.0.1:{peer}", f"--grpc-transport={transport}")
    with started("serve", *LOCAL, *ports, *options, f"--database-uri={database}", home=tmp_path) as node:
        assert f":{grpc}" in read_until(node, "gRPC")
    assert pending(migrations) == []


@pytest.mark.usefixtures("migrations")
async def test_a_node_whose_migration_waits_says_so_and_has_the_metrics_of_the_alerts(database, tmp_path):
    port = free_port()
    options = (f"--database-uri={database}", "--metrics-enabled", f"--metrics-port={port}")
    dump = await asyncpg.connect(database)
    await dump.execute("BEGIN; LOCK ringward.tuples IN ACCESS SHARE MODE")
    with started("serve", *LOCAL, *options, home=tmp_path) as node:
        try:
            read_until(node, "migrating the database", from_stderr=True)
            async with aiohttp.request("GET", f"http://127.0.0.1:{port}/metrics") as response:
                lines = (await response.text()).splitlines()
        finally:
            await dump.close()
        read_until(node, "gRPC")
    assert {"ringward_ready 0.0", 'ringward_standing{standing="opening"} 1.0'} <= set(lines)
    assert any(line.startswith("process_start_time_seconds ") for line in lines)

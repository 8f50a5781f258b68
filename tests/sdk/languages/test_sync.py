"""Runs the clients' tests of waiting for ``ringward sync``, with PostgreSQL, a node and a worker."""

from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from ringward_client import Client
from tests.sdk.languages.runners import assert_passes, generate_prisma, go_test
from tests.support.patience import PATIENCE_S
from tests.support.programs import finished, started
from tests.support.toolchains import TYPESCRIPT
from tests.support.typescript_projects import application

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

TENANT = "synced"
SCHEMA = "entity user {}\nentity document { relation viewer @user }"
TABLES = """
CREATE TABLE shares (document text, person text, role text, PRIMARY KEY (document, person));
CREATE TABLE checked_at_commit (n integer UNIQUE DEFERRABLE INITIALLY DEFERRED);
"""
FILE = """
tables:
  - table: shares
    roles: {reader: viewer}
    rows: ["document:{document}#{role}@user:{person}"]
"""


@contextmanager
def installed(databases, home):
    """Yield the URI of a database with the triggers, whose default isolation level is SERIALIZABLE."""
    name = databases.new()
    try:
        databases.server.execute(TABLES, name)
        databases.server.execute(f"ALTER DATABASE {name} SET default_transaction_isolation = serializable", name)
        done = finished("sync", "install", databases.server.uri(name), "--tables=sync.yaml", home=home)
        assert done.returncode == 0, done.stderr
        yield databases.server.uri(name)
    finally:
        databases.remove(name)


@pytest.fixture(scope="module")
def uris(databases, node, tmp_path_factory):
    """Two databases. followed: one that a worker follows; idle: one without a worker."""
    home = tmp_path_factory.mktemp("sync")
    (home / "sync.yaml").write_text(FILE)
    with Client(node.grpc, tenant=TENANT, timeout=PATIENCE_S) as client:
        client.write_schema(SCHEMA)
    options = "--tables=sync.yaml", f"--address={node.grpc}", f"--tenant={TENANT}"
    with (
        installed(databases, home) as followed,
        installed(databases, home) as idle,
        started("sync", "run", followed, *options, home=home),
    ):
        yield SimpleNamespace(followed=followed, idle=idle)


def test_typescript_waits_with_each_library(uris, node, packed, tmp_path):
    project = application(tmp_path, packed=packed, tests=TYPESCRIPT / "test")
    generate_prisma(project, "postgresql")
    assert_passes(project, "sync", ADDRESS=node.http, TENANT=TENANT, DATABASE=uris.followed, IDLE_DATABASE=uris.idle)


def test_go_waits_with_each_driver(uris, node):
    variables = {"TEST_DATABASE": uris.followed, "TEST_IDLE_DATABASE": uris.idle, "PGSSLMODE": "disable"}
    # The tag leaves out SQLite, whose driver takes a minute to compile.
    go_test("TestSync", "-tags=vet", TEST_NODE=node.grpc, TEST_TENANT=TENANT, **variables)

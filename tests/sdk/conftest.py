"""One node for all tests, through the client's own pytest plugin."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc
import pytest

from ringward_client import AsyncClient, Client, operations
from ringward_client.pytest_plugin import ringward_address, ringward_async_client, ringward_client, ringward_tenant
from tests.sdk.awaited import Awaited
from tests.sdk.relay import Relay

__all__ = ("ringward_address", "ringward_async_client", "ringward_client", "ringward_tenant")

SCHEMA = """
entity user {}
entity team { relation member @user }
entity document {
  relation owner @user
  relation viewer @user @user:* @team#member
  relation blocked @user
  attribute level integer
  attribute tags string[]
  permission view = (owner or viewer) not blocked
  permission print = cleared(level)
}
rule cleared(level integer) { context.data.person.clearance >= level }
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture(params=["ringward_client", "ringward_async_client"])
def either_client(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
async def authz(either_client):
    client = Awaited(either_client)
    yield client
    await client.close()


@pytest.fixture
def new_relay(ringward_address, monkeypatch):
    monkeypatch.setattr(operations, "_PAUSES_S", (0.01,) * 4)

    def start(credentials=None):
        relay = Relay(stack.enter_context(grpc.insecure_channel(ringward_address)))
        relay.server = server = grpc.server(stack.enter_context(ThreadPoolExecutor(4)), [relay])
        where = "127.0.0.1:0"
        port = server.add_secure_port(where, credentials) if credentials else server.add_insecure_port(where)
        relay.address = f"127.0.0.1:{port}"
        server.start()
        stack.callback(lambda: server.stop(0).wait())
        return relay

    with ExitStack() as stack:
        yield start


@pytest.fixture(params=[Client, AsyncClient])
async def connect(request, ringward_tenant):
    clients = []

    def connect(address, **options):
        clients.append(Awaited(request.param(address, tenant=ringward_tenant, **{"timeout": 60, **options})))
        return clients[-1]

    yield connect
    for client in clients:
        await client.close()


def pytest_itemcollected(item):
    """CI runs these files on SQLite alone. What differs by database is in the tests of the outbox and its triggers."""
    is_on_postgres = hasattr(item, "callspec") and item.callspec.params.get("application_uri") == "postgres"
    if is_on_postgres and item.path.name in ("test_declared.py", "test_mass_deletion.py"):
        item.add_marker(pytest.mark.extended)


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.slow)])
def application_uri(request, tmp_path):
    """An empty database of an application, as SQLAlchemy names it."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'application.db'}"
    databases = request.getfixturevalue("databases")
    name = databases.new()
    request.addfinalizer(lambda: databases.remove(name))  # noqa: PT021 - only one kind needs it
    return databases.server.uri(name).replace("postgresql:", "postgresql+psycopg:")

"""A real node on loopback, and a client of it."""

from __future__ import annotations

from collections.abc import AsyncIterator

import grpc
import pytest

from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, GrpcTransport, NodeSettings
from ringward.storage.base import Storage
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.api import ON_BOTH, SCHEMA
from tests.support.client import Client
from tests.support.store_fixtures import opened_stores  # noqa: F401


@pytest.fixture(params=["memory", "postgres"])
def any_store(request: pytest.FixtureRequest) -> DatabaseSettings:
    """An empty store of each kind."""
    if request.param == "memory":
        return DatabaseSettings()
    return DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(request.getfixturevalue("database")))


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "both_transports: what uses ``transport`` runs on each")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """A quick run leaves grpcio to ``test_transports.py`` and to the tests that ask for ``ON_BOTH`` themselves."""
    if "transport" in metafunc.fixturenames and metafunc.definition.get_closest_marker("both_transports"):
        native, grpcio = ON_BOTH
        if metafunc.definition.path.name != "test_transports.py":
            grpcio = pytest.param(*grpcio.values, id=grpcio.id, marks=pytest.mark.extended)
        metafunc.parametrize("transport", [native, grpcio], indirect=True)


@pytest.fixture
def transport(request: pytest.FixtureRequest) -> GrpcTransport:
    """What carries gRPC: what a node chooses, or one after the other in modules marked so."""
    chosen: GrpcTransport = getattr(request, "param", GrpcTransport.AUTO)
    return chosen


@pytest.fixture
def node_settings(transport: GrpcTransport) -> NodeSettings:
    """What the node under test is told; tests override it."""
    return NodeSettings(host="127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1)


@pytest.fixture
async def channel(node_settings: NodeSettings) -> AsyncIterator[grpc.aio.Channel]:
    """A channel to a node of its own."""
    async with open_node(node_settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield channel


@pytest.fixture
def node_storage(opened_stores: list[Storage], channel: grpc.aio.Channel) -> Storage:  # noqa: ARG001, F811 - opens the node
    """The store behind ``channel``. Ask for it before ``channel`` and ``client``."""
    return opened_stores[0]


@pytest.fixture
async def client(channel: grpc.aio.Channel) -> Client:
    """A client of a node that has the schema above and no data."""
    client = Client(channel)
    await client.write_schema(SCHEMA)
    return client


@pytest.fixture
def no_half_close(monkeypatch: pytest.MonkeyPatch) -> None:
    """An HTTP client that closes its connection counts as gone at once."""
    monkeypatch.setattr("ringward.transport.http.connection.CLOSING_TIMEOUT_S", 0.0)

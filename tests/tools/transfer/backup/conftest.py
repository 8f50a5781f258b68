"""One node for each store, without tenants at the start of a test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ringward.tools.client.connection import NodeClient
from tests.support.filled_nodes import clear, on_postgres, serving
from tests.support.postgres import Databases


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory, databases: Databases) -> Iterator[dict[str, NodeClient]]:
    home, name = tmp_path_factory.mktemp("nodes"), databases.new()
    with (
        serving(home, "--database-engine=memory", "--service-watch-enabled") as embedded,
        serving(home, *on_postgres(databases.server.uri(name)), "--service-watch-enabled") as postgres,
    ):
        yield {"embedded": embedded, "postgres": postgres}
    databases.remove(name)


@pytest.fixture
def source(nodes: dict[str, NodeClient]) -> NodeClient:
    return clear(nodes["embedded"])


@pytest.fixture
def target(nodes: dict[str, NodeClient]) -> NodeClient:
    return clear(nodes["postgres"])

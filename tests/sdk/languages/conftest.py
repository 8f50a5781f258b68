"""A node that serves gRPC and REST."""

from types import SimpleNamespace

import pytest

from tests.support.running_node import running_node


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    """A node without keys. grpc: ``host:port``; http: a URL."""
    with running_node("--server-rate-limit=0", home=tmp_path_factory.mktemp("node")) as addresses:
        yield SimpleNamespace(grpc=addresses.grpc, http=addresses.rest)

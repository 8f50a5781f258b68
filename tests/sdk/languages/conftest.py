"""Nodes that serve gRPC and REST, and the packed TypeScript client."""

import json
from types import SimpleNamespace

import pytest

from tests.sdk.languages.player import FILE
from tests.support.running_node import running_node
from tests.support.toolchains import TYPESCRIPT_DRIVER, built
from tests.support.typescript_projects import TOOLS, copy_of_the_package, pack


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    """A node without keys. grpc: ``host:port``; http: a URL."""
    with running_node("--server-rate-limit=0", home=tmp_path_factory.mktemp("node")) as addresses:
        yield SimpleNamespace(grpc=addresses.grpc, http=addresses.rest)


@pytest.fixture(scope="session")
def secured_node(tmp_path_factory):
    home = tmp_path_factory.mktemp("node")
    (home / "keys.yaml").write_text(json.dumps(FILE["keys"]))
    keys = "--authn-enabled", "--authn-method=preshared", "--authn-keys-file=keys.yaml"
    with running_node(*keys, "--server-rate-limit=0", home=home) as addresses:
        yield addresses


@pytest.fixture(scope="session")
def packed(tmp_path_factory):
    """The packed TypeScript client, made with the compiler that is installed."""
    built(TYPESCRIPT_DRIVER)
    folder = copy_of_the_package(tmp_path_factory.mktemp("packed"))
    (folder / "node_modules").symlink_to(TOOLS.parent)
    return pack(folder)

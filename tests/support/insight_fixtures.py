"""Fixtures of nodes, for the tests of the history and of corrections."""

import hashlib
import json

import pytest

from ringward.auth.settings import InsightSettings, KeyFileSettings, PresharedSettings
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.insight_calls import client_of
from tests.support.insight_nodes import running

_ROLES = ("admin", "insight", "insight,check", "insight,read", "check,read", "write-data", "insight,write-data")


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.slow)])
def stored_in(request, tmp_path):
    if request.param == "sqlite":
        return DatabaseSettings(DatabaseEngine.SQLITE, tmp_path / "db")
    return DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(request.getfixturevalue("database")))


@pytest.fixture
async def any_node(stored_in):
    async with running(stored_in) as node:
        yield node


@pytest.fixture
async def memory_node():
    async with running(DatabaseSettings()) as node:
        yield node


@pytest.fixture
async def node_with_keys(tmp_path):
    """A function that returns a client for a key with some roles in the tenant t1."""
    rights = {**{roles: (roles.split(","), "t1") for roles in _ROLES}, "admin of another tenant": (["admin"], "t2")}
    keys = [
        {
            "name": f"key{number}",
            "sha256": hashlib.sha256(_secret(name).encode()).hexdigest(),
            "roles": roles,
            "tenants": [tenant],
        }
        for number, (name, (roles, tenant)) in enumerate(rights.items())
    ]
    path = tmp_path / "keys.yaml"
    path.write_text(json.dumps(keys))
    auth = PresharedSettings((), key_file=KeyFileSettings(path))
    async with running(DatabaseSettings(), auth=auth, insight=InsightSettings()) as node:
        yield lambda roles: client_of(node.channel, _secret(roles))


def _secret(name):
    return name.replace(" ", "-").replace(",", "+")

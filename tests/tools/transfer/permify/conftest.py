"""Permify's database, and a tenant in it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count

import pytest

from tests.support.permify import DEFINITIONS, PermifyStore
from tests.support.postgres import Databases

_NUMBERS = count(1)


@pytest.fixture
def permify_uri(databases: Databases) -> Iterator[str]:
    """The address of a new, empty database."""
    name = f"permify_{next(_NUMBERS)}"
    databases.server.execute(f"CREATE DATABASE {name}")
    yield databases.server.uri(name)
    databases.remove(name)


@pytest.fixture
def permify(permify_uri: str) -> Iterator[PermifyStore]:
    """A connection to it; Permify's tables are there."""
    store = PermifyStore(permify_uri)
    store.create_tables()
    yield store
    store.close()


@pytest.fixture
def tenant(permify: PermifyStore) -> str:
    """A tenant of Permify with a schema, whose name no other test has."""
    name = f"acme-{next(_NUMBERS)}"
    permify.create_tenant(name)
    permify.write_schema(name, **DEFINITIONS)
    return name

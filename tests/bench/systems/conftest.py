"""A PostgreSQL server for the systems under test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ringward.bench.systems.system import durable_server
from ringward.tools.local.postgres_server import PostgresServer


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    with durable_server() as server:
        yield server

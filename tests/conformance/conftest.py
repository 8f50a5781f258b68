"""Every test of the suite runs once per kind of store."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from ringward.storage.base import Storage
from tests.conformance.factories import KINDS, Factories, StoreFactory
from tests.support.extended import if_extended
from tests.support.postgres import Databases


@pytest.fixture(scope="session")
def factories(databases: Databases) -> Factories:
    return Factories(databases)


# In a quick run, SQLite has its own tests, those that name their kinds, and the nodes of all other tests.
@pytest.fixture(params=[*if_extended(*(kind for kind in KINDS if kind != "postgres")), "postgres"])
def factory(request: pytest.FixtureRequest, factories: Factories) -> Iterator[StoreFactory]:
    with factories.of(request.param) as made:
        yield made


@pytest.fixture
async def store(factory: StoreFactory) -> AsyncIterator[Storage]:
    opened = await factory.open()
    yield opened
    await opened.close()

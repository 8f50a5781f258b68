"""A store in which ann may view a document through a group, and a pipeline over it."""

import pytest

from ringward.storage.sqlite import SqliteStorage
from tests.cluster.invoker.pipeline import GRANT, MEMBERSHIP, SCHEMA, Pipeline, write


@pytest.fixture
async def storage():
    storage = await SqliteStorage.open(None)
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, GRANT, MEMBERSHIP)
    yield storage
    await storage.close()


@pytest.fixture
def pipeline(storage):
    return Pipeline(storage)

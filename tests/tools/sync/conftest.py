"""One node and one database for all tests; each test gets empty schemas and tenants of its own."""

from contextlib import closing

import pytest

from tests.support.commands import address
from tests.tools.sync.application import Application

__all__ = ("address",)


@pytest.fixture(scope="session")
def application_database(databases):
    return databases.server.uri(databases.new())


@pytest.fixture
def empty(application_database, address, tmp_path):
    """An application without tables."""
    with closing(Application(application_database, address, tmp_path)) as application:
        yield application


@pytest.fixture
def app(empty):
    """The usual application, with the user ann and her document 1, all delivered."""
    empty.set_up()
    empty.commit("""INSERT INTO "User" VALUES ('ann'); INSERT INTO "Document" (id, "ownerId") VALUES (1, 'ann')""")
    empty.deliver()
    return empty

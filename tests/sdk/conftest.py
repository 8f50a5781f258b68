"""One node for all tests, through the client's own pytest plugin."""

import pytest

from ringward_client.pytest_plugin import ringward_address, ringward_async_client, ringward_client, ringward_tenant
from tests.sdk.awaited import Awaited

__all__ = ("ringward_address", "ringward_async_client", "ringward_client", "ringward_tenant")

SCHEMA = """
entity user {}
entity team { relation member @user }
entity document {
  relation owner @user
  relation viewer @user @user:* @team#member
  relation blocked @user
  attribute level integer
  attribute tags string[]
  permission view = (owner or viewer) not blocked
  permission print = cleared(level)
}
rule cleared(level integer) { context.data.person.clearance >= level }
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture(params=["ringward_client", "ringward_async_client"])
def either_client(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
async def authz(either_client):
    client = Awaited(either_client)
    yield client
    await client.close()

"""A node reports the read lease that is stored now, or none."""

from contextlib import AsyncExitStack

import pytest

from ringward.cluster.tenants.heads import lease
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.model.errors import Unavailable
from ringward.node import load
from ringward.node.maintenance import opened_lease
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.storage.lease import change_lease
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.patience import NEVER_S
from tests.support.reporting import SCHEMA, described, opened

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("endless_step")]


@pytest.fixture
async def client(database, monkeypatch):
    """The client of an idle node, whose lease was set to 1 ms after its last head read."""
    monkeypatch.setattr(load, "_LEASE_READ_S", NEVER_S)
    monkeypatch.setattr(load, "_MAX_LEASE_AGE_S", NEVER_S)
    monkeypatch.setattr(lease, "NOTICE_S", 0.0)
    settings = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))
    async with AsyncExitStack() as stack, opened_lease(settings) as store:
        _, client = await opened(stack, database=settings)
        await client.write_schema(SCHEMA)
        await change_lease(store, 1)
        yield client


async def load_of(client):
    return (await described(client)).nodes[0].load


async def test_an_idle_node_reports_the_current_lease_and_none_during_an_outage(client, monkeypatch):
    async def fail(*_arguments):
        raise Unavailable("the writer is down")

    assert (await load_of(client)).lease.stored.lease_ms == 1
    with monkeypatch.context() as outage:
        outage.setattr(HeadTracker, "read", fail)
        outage.setattr(load, "_MAX_LEASE_AGE_S", 1e-9)
        report = await load_of(client)
    assert report.HasField("lease")
    assert not report.lease.HasField("stored")
    assert (await load_of(client)).lease.stored.lease_ms == 1


async def test_a_distant_node_asks_for_more_than_the_limit_only_if_that_would_not_do(client, monkeypatch):
    for round_trip_s, needed_ms in ((0.07, 350), (0.25, 1000), (0.4, 2000)):
        monkeypatch.setattr(lease.LeaseTracker, "round_trip_s", round_trip_s)
        assert (await load_of(client)).lease.needed_ms == needed_ms
    await client.can("doc:1#viewer@user:ann")
    assert sum(each.lease_calls for each in (await load_of(client)).intervals) == 1

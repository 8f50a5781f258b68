"""The Lease service validates and logs a change of the lease."""

import pytest
from structlog.testing import capture_logs

from ringward.api.rest.calls import parse_request
from ringward.api.rpc.lease import LeaseService
from ringward.api.services import Rpc
from ringward.model.caller import ALL_ROLES, Caller
from ringward.model.errors import InvalidRequest
from ringward.node.maintenance import opened_lease
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.ringward.v1 import lease_pb2 as pb
from ringward.storage.lease import NO_LEASE
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.current_call import in_call

SET = Rpc.of(pb.DESCRIPTOR.services_by_name["Lease"].methods_by_name["Set"])


@pytest.fixture
async def store(database):
    async with opened_lease(DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))) as opened:
        yield opened


async def test_an_interrupted_change_can_be_finished(store):
    await store.begin_change(20)
    await store.begin_change(10)
    await LeaseService(store, None).set(pb.SetLeaseRequest(lease_ms=10))
    assert (await store.read()).wait_ms == 10


async def test_a_request_without_a_valid_value_changes_nothing(store):
    for body in (
        b"{}",
        b'{"lease_ms": null}',
        b'{"lease": 50}',
        b'{"lease_ms": 1001}',
        b'{"lease_ms": -1}',
        b'{"lease_ms": 0.5}',
        b'{"lease_ms": 1, "unit": "s"}',
    ):
        with pytest.raises(InvalidRequest):
            await LeaseService(store, None).set(parse_request(SET, (), body))
    assert await store.read() == NO_LEASE


async def test_a_change_is_logged_with_its_caller(store):
    with in_call(caller=Caller("operator", roles=ALL_ROLES)), capture_logs() as events:
        await LeaseService(store, None).set(pb.SetLeaseRequest(lease_ms=50))
    assert {"event": "changed the read lease", "lease_ms": 50, "caller": "operator", "log_level": "info"} in events

"""The Lease service sets a lease only if every node of the ring supports it."""

import pytest
from structlog.testing import capture_logs

from ringward.api.rest.calls import parse_request
from ringward.api.rpc.lease import LeaseService
from ringward.api.services import Rpc
from ringward.model.caller import ALL_ROLES, Caller
from ringward.model.errors import FailedPrecondition, InvalidRequest
from ringward.node.maintenance import opened_lease
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.ringward.v1 import lease_pb2 as pb
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, DescribeClusterResponse
from ringward.storage.lease import NO_LEASE
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.current_call import in_call

SET = Rpc.of(pb.DESCRIPTOR.services_by_name["Lease"].methods_by_name["Set"])


@pytest.fixture
async def store(database):
    async with opened_lease(DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))) as opened:
        yield opened


def service(store, *others):
    async def describe():
        return DescribeClusterResponse(nodes=[ClusterNode(address="a:1", state="serving", load={"lease": {}}), *others])

    return LeaseService(store, None, describe=describe)


async def test_an_earlier_or_unreachable_node_prevents_any_value_but_0(store):
    for fields, advice in (
        ({"state": "serving", "load": {"health": "serving"}}, "upgrade b:1"),
        ({"state": "joining"}, "upgrade b:1"),
        ({"state": "unreachable"}, "bring back b:1"),
    ):
        mixed = service(store, ClusterNode(address="b:1", **fields))
        with pytest.raises(FailedPrecondition, match=advice):
            await mixed.set(pb.SetLeaseRequest(lease_ms=50))
        assert (await store.read()).lease_ms == 0
        await service(store).set(pb.SetLeaseRequest(lease_ms=1))
        assert not (await mixed.set(pb.SetLeaseRequest(lease_ms=0))).warnings
        assert (await store.read()).wait_ms == 0


async def test_a_change_can_be_finished_while_the_node_that_began_it_is_down(store):
    await store.begin_change(20)
    await store.begin_change(10)
    await service(store, ClusterNode(address="b:1", state="unreachable")).set(pb.SetLeaseRequest(lease_ms=10))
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
            await service(store).set(parse_request(SET, (), body))
    assert await store.read() == NO_LEASE


async def test_a_change_is_logged_with_its_caller(store):
    with in_call(caller=Caller("operator", roles=ALL_ROLES)), capture_logs() as events:
        await service(store).set(pb.SetLeaseRequest(lease_ms=50))
    assert {"event": "changed the read lease", "lease_ms": 50, "caller": "operator", "log_level": "info"} in events

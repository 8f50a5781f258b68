"""With an outage bound, every member shows the last write that was acknowledged before the database crashed."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import pytest

from ringward.bench.node_metrics import read_metric
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.lease_pb2 import SetLeaseRequest
from tests.support.client import check_request
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.postgres import postgres_server
from tests.support.processes import free_port

USERS = [f"u{number}" for number in range(12)]  # so that each node owns some
GRANTS = [f"doc:plan#viewer@user:{user}" for user in USERS]


class MeasuredNode(ClusterNode):
    def __init__(self, name, folder, *options):
        self.metrics_port = free_port()
        super().__init__(name, folder, *options, "--metrics-enabled", f"--metrics-port={self.metrics_port}")

    async def tenants_held(self):
        return await read_metric(f"127.0.0.1:{self.metrics_port}", "ringward_index_tenants", state="complete")


@pytest.fixture
def server():
    with postgres_server(synchronous_commit="on") as made:
        yield made


@asynccontextmanager
async def ring(server, folder, names, *options):
    """Yield the nodes, and a client of each."""
    options = (f"--database-uri={server.uri()}", "--service-max-outage-staleness=10m", *options)
    async with AsyncExitStack() as stack:
        fleet = stack.enter_context(fleet_of([MeasuredNode(name, folder, *options) for name in names]))
        await fleet.begins_anew(names)
        clients = [await stack.enter_async_context(client_of(node.client_address)) for node in fleet.nodes]
        yield fleet, [client.within(PATIENCE_S) for client in clients]
        assert not fleet.troubles()


async def allowed(clients):
    """Return how many of the users each node allows."""
    return [sum([await client.can(f"doc:plan#view@user:{user}") for user in USERS]) for client in clients]


async def grant_and_load(fleet, clients, *, holders):
    async def is_loaded():
        assert await allowed(clients) == [len(USERS)] * len(clients)
        return sum([await node.tenants_held() for node in fleet.nodes]) >= holders

    await clients[0].write(*GRANTS)
    await eventually(is_loaded)


async def is_exact(client):
    request = check_request("doc:plan#view@user:u0")
    return (await client.answer("Permission.Check", request)).age_s is None


async def revoke(client):
    request = pb.DataDeleteRequest(tenant_id="t1", tuple_filter={"entity": {"type": "doc"}}, attribute_filter={})
    await client.call("Data.Delete", request)


@pytest.mark.extended
@pytest.mark.alone  # a write waits only half a second for a member
@pytest.mark.parametrize(
    ("names", "forward", "lease_ms", "holders"),
    [("abc", "auto", 50, 3), ("abcdef", "costly", 0, 6)],
)
async def test_no_member_forgets_a_revocation(server, tmp_path, names, forward, lease_ms, holders):
    async with ring(server, tmp_path, names, f"--distributed-forward={forward}") as (fleet, clients):
        await clients[0].write_schema(SCHEMA)
        await clients[0].call("Lease.Set", SetLeaseRequest(lease_ms=lease_ms))
        for writer in clients[:3]:
            await grant_and_load(fleet, clients, holders=holders)
            await revoke(writer)
            server.stop("immediate")
            assert await allowed(clients) == [0] * len(clients)
            await asyncio.to_thread(server.start)
            for client in clients:
                await eventually(partial(is_exact, client))

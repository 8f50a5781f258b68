"""A ring with a distant database gives no stale answer while its read lease changes, or while parts of it fail."""

import asyncio
from contextlib import AsyncExitStack
from functools import partial
from itertools import cycle

import grpc
import pytest

from ringward.bench.node_metrics import read_metric
from ringward.cluster.task_group import all_results, kept_running
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.lease_pb2 import SetLeaseRequest
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest
from tests.support import rest
from tests.support.cluster_load import SCHEMA, client_of, load_on
from tests.support.database_proxy import database_proxy
from tests.support.eventually import eventually, wait_until
from tests.support.fleet import ClusterNode, addresses, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.postgres import postgres_server
from tests.support.processes import free_port

pytestmark = pytest.mark.extended

ANN = {"type": "user", "id": "ann"}
PLAN = {"type": "doc", "id": "plan"}
VIEW = {"metadata": {"depth": 20}, "permission": "view"}


class NoDecision(Exception):
    """An AuthZEN call failed."""


class LeasedNode(ClusterNode):
    """A node with REST and metrics, and each way to ask it whether Ann may view the plan."""

    def __init__(self, name, folder, uri):
        self.http_port = free_port()
        self.metrics_port = free_port()
        ports = (f"--http-port={self.http_port}", f"--metrics-port={self.metrics_port}")
        super().__init__(name, folder, f"--database-uri={uri}", "--http-enabled", "--metrics-enabled", *ports)
        self.ways = (self.check, self.lookup_entity, self.lookup_subject, self.list_filter, self.authzen)

    async def connect(self, stack):
        client = await stack.enter_async_context(client_of(self.client_address))
        self.client = client.within(PATIENCE_S)
        self.rest = await stack.enter_async_context(rest.client_of(f"http://127.0.0.1:{self.http_port}"))

    async def set_lease(self, lease_ms):
        await self.client.call("Lease.Set", SetLeaseRequest(lease_ms=lease_ms))

    async def write(self, tenant, *, is_granted):
        if is_granted:
            await self.client.write("doc:plan#viewer@user:ann", tenant=tenant)
            return
        request = pb.DataDeleteRequest(tenant_id=tenant, tuple_filter={"entity": {"type": "doc"}}, attribute_filter={})
        await self.client.call("Data.Delete", request)

    async def check(self, tenant):
        return await self.client.can("doc:plan#view@user:ann", tenant=tenant)

    async def lookup_entity(self, tenant):
        request = pb.PermissionLookupEntityRequest(tenant_id=tenant, entity_type="doc", subject=ANN, **VIEW)
        return "plan" in (await self.client.call("Permission.LookupEntity", request)).entity_ids

    async def lookup_subject(self, tenant):
        users = {"type": "user"}
        request = pb.PermissionLookupSubjectRequest(tenant_id=tenant, entity=PLAN, subject_reference=users, **VIEW)
        return "ann" in (await self.client.call("Permission.LookupSubject", request)).subject_ids

    async def list_filter(self, tenant):
        request = FilterRequest(tenant_id=tenant, entity_type="doc", subject=ANN, **VIEW)
        return "plan" in (await self.client.call("Lookup.Filter", request)).condition.values

    async def authzen(self, tenant):
        body = {"subject": ANN, "action": {"name": "view"}, "resource": PLAN}
        answer = await self.rest.post(f"/{tenant}/access/v1/evaluation", body)
        if answer.status != 200 or "context" in answer.body:
            raise NoDecision(answer)
        return answer.body["decision"]

    async def counts(self):
        """Return how many calls arrived under a lease, and how many of those waited for the database."""
        address = f"127.0.0.1:{self.metrics_port}"
        calls = await read_metric(address, "ringward_read_lease_calls_total")
        return calls, await read_metric(address, "ringward_read_lease_waits_total")


class Revoker:
    """Grants and revokes in a tenant of its own, and asks every node in every way as soon as that is acknowledged."""

    def __init__(self, nodes, tenant):
        self.nodes = nodes
        self.tenant = tenant
        self.verified = 0
        self.failures = []

    async def run(self):
        for node, is_granted in zip(cycle(self.nodes), cycle((True, False))):
            try:
                await node.write(self.tenant, is_granted=is_granted)
                await self.verify(is_granted=is_granted)
            except (grpc.aio.AioRpcError, NoDecision) as error:
                self.failures.append(error)
                await asyncio.sleep(0.05)

    async def verify(self, *, is_granted):
        async def ask(node, way):
            # The owner evaluates a check, then finds it cached, and from then on replays the response.
            for _ in range(3):
                assert await way(self.tenant) == is_granted, f"stale {way.__name__} on {node.name}"

        outcomes = await asyncio.gather(
            *(ask(node, way) for node in self.nodes for way in node.ways), return_exceptions=True
        )
        errors = [each for each in outcomes if each is not None]
        # A failed call must not hide another call's stale answer.
        assert not [each for each in errors if isinstance(each, AssertionError)]
        if errors:
            raise errors[0]
        self.verified += 1

    async def goes_on(self):
        """Wait for as many writes as it takes each node to grant and to revoke."""
        goal = self.verified + 2 * len(self.nodes)
        await wait_until(lambda: self.verified >= goal)


async def leases_are_used(nodes):
    """Wait until each node answers in every way without waiting for the database."""

    async def is_used(node):
        calls_before, waited_before = await node.counts()
        for way in node.ways:
            await way("idle")
        calls, waited = await node.counts()
        return calls - calls_before >= len(node.ways) and waited == waited_before

    await all_results(eventually(partial(is_used, node)) for node in nodes)


@pytest.fixture
def server():
    with postgres_server(synchronous_commit="on") as made:
        yield made


@pytest.fixture
async def fleet(server, tmp_path):
    async with database_proxy(server.uri()) as proxy, AsyncExitStack() as stack:
        nodes = [LeasedNode(name, tmp_path, proxy.uri) for name in "abc"]
        fleet = stack.enter_context(fleet_of(nodes))
        await fleet.begins_anew()
        for node in nodes:
            await node.connect(stack)
        for tenant in ("busy", "idle"):
            await nodes[0].client.write_schema(SCHEMA, tenant)
        proxy.delay_s = 0.01
        yield fleet
        assert not fleet.troubles()


async def test_no_answer_is_stale_while_the_lease_is_set_raised_lowered_and_removed(fleet):
    revoker = Revoker(fleet.nodes, "busy")
    async with load_on(addresses(fleet)) as load, kept_running(revoker.run):
        await revoker.goes_on()
        # Six writes at the raised lease outlast the time for which nodes hold it back.
        for node, lease_ms in zip(fleet.nodes, (300, 1000, 200), strict=True):
            await node.set_lease(lease_ms)
            await leases_are_used(fleet.nodes)
            await revoker.goes_on()
        await fleet["a"].set_lease(0)
        await revoker.goes_on()
        counts = [await node.counts() for node in fleet.nodes]
        await revoker.goes_on()
        assert [await node.counts() for node in fleet.nodes] == counts
    load.ensure_exact()
    assert not revoker.failures


@pytest.mark.parametrize("is_lease_removed", [False, True])
async def test_a_paused_node_shows_the_revocation_that_it_missed(fleet, is_lease_removed):
    revoker = Revoker(fleet.nodes, "busy")
    await fleet["a"].write("busy", is_granted=True)
    await fleet["a"].set_lease(1000)
    await leases_are_used(fleet.nodes)
    await revoker.verify(is_granted=True)
    with fleet["c"].frozen():
        if is_lease_removed:
            await fleet["a"].set_lease(0)
        await fleet["b"].write("busy", is_granted=False)
        # The calls wait in the node's sockets, so it gets them before it can renew its head.
        verifying = asyncio.create_task(revoker.verify(is_granted=False))
        assert not await fleet["a"].lookup_entity("busy")
    await verifying
    async with kept_running(revoker.run):
        await fleet["c"].set_lease(300)
        await leases_are_used(fleet.nodes)
        await revoker.goes_on()
    assert not revoker.failures


@pytest.mark.parametrize("mode", ["fast", "immediate"])
async def test_leases_are_used_again_after_a_restart_of_the_database(fleet, server, mode):
    revoker = Revoker(fleet.nodes, "busy")
    async with load_on(addresses(fleet)) as load, kept_running(revoker.run):
        await fleet["a"].set_lease(300)
        await leases_are_used(fleet.nodes)
        await asyncio.to_thread(server.stop, mode)
        await wait_until(lambda: bool(load.failures))
        await asyncio.to_thread(server.start)
        await revoker.goes_on()
        await leases_are_used(fleet.nodes)
        await revoker.goes_on()
    load.ensure_exact(may_fail="abc")

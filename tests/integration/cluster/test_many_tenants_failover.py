"""Nodes answer for all their tenants through a failover, and afterwards by what the new primary has."""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import cycle, product

import grpc
import pytest
from grpc import StatusCode

from ringward.bench.node_metrics import read_metric
from ringward.bench.workloads.small_tenants import ADD_PAST
from ringward.cluster.peers.node_info import NodeState
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.proto.base.v1.service_pb2 import DataDeleteRequest
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from tests.support.client import Client, check_request, tuple_message
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import NEVER_S
from tests.support.postgres import PostgresServer, migrate, postgres_server, replica_of
from tests.support.processes import free_port

pytestmark = pytest.mark.extended

TENANTS = [f"tenant-{number}" for number in range(30)]
RING = "abc"
ACCEPTS_STALENESS = f"--service-max-outage-staleness={NEVER_S}s"
COLLECTS_GARBAGE = [f"--database-garbage-collection-{each}" for each in ("enabled", "interval=1s", "window=1h")]
ONLY_ANN = {tenant: {"ann"} for tenant in TENANTS}
ROWS = ("doc:1#owner@user:ann", "doc:1#editor@user:bob", "doc:1#guest@user:cy")
USERS = ("ann", "bob", "cy")
REPEATS = 3  # an answer is evaluated, then cached, then replayed


def schema(viewers):
    relations = "\n".join(f"relation {name} @user" for name in ("owner", "editor", "guest"))
    return f"entity user {{}}\nentity doc {{\n{relations}\npermission view = {viewers}\n}}"


@dataclass
class Installation:
    """A ring and a sidecar, whose URI names a primary and its synchronous standby."""

    primary: PostgresServer
    standby: PostgresServer
    clients: dict[str, Client]
    metrics_ports: dict[str, int]
    nodes: dict[str, ClusterNode]

    async def fill(self, tenants):
        """Create tenants in which only ann may view the document."""
        for tenant in tenants:
            await self.clients["a"].write_schema(schema("owner"), tenant)
            await self.clients["a"].write(*ROWS, tenant=tenant)

    async def viewers(self, node, tenant):
        return {user for user in USERS if await self.clients[node].can(f"doc:1#view@user:{user}", tenant=tenant)}

    async def exact_viewers(self, node, tenant, **options):
        """As ``viewers``, but ask again after a stale answer, which a slow head read causes on a busy machine."""
        results = {}

        async def is_answered(user):
            request = check_request(f"doc:1#view@user:{user}", tenant=tenant, **options)
            answer = await self.clients[node].answer("Permission.Check", request)
            results[user] = answer.message.can
            return answer.age_s is None

        for user in USERS:
            await eventually(partial(is_answered, user))
        return {user for user in USERS if results[user] == CHECK_RESULT_ALLOWED}

    async def metric(self, node, name, **labels):
        return await read_metric(f"127.0.0.1:{self.metrics_ports[node]}", f"ringward_{name}", **labels)

    async def wait_for_metric(self, node, name, value, **labels):
        async def has_value():
            return await self.metric(node, name, **labels) == value

        await eventually(has_value)

    async def wait_until_loaded(self):
        for node in self.clients:
            await self.wait_for_metric(node, "index_tenants", 0, state="loading")

    async def promote(self):
        await asyncio.to_thread(self.standby.execute, "SELECT pg_promote()")

    async def is_exact(self, node, tenant):
        """Return whether a node gives an exact answer; it may be unavailable."""
        try:
            request = check_request("doc:1#view@user:nobody", tenant=tenant)
            return (await self.clients[node].answer("Permission.Check", request)).age_s is None
        except grpc.aio.AioRpcError as error:
            if error.code() is not StatusCode.UNAVAILABLE:
                raise
            return False


def require_standby(primary, names):
    primary.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
    primary.execute("SELECT pg_reload_conf()")


@contextmanager
def crashed(server):
    server.stop("immediate")
    try:
        yield
    finally:
        # The harness expects a running server. As a standby, it is not taken for the writer.
        (server.folder / "data" / "standby.signal").touch()
        server.start()


@asynccontextmanager
async def installation(folder, *options):
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(postgres_server(synchronous_commit="on"))
        migrate(primary.uri())
        primary.execute(ADD_PAST)
        standby = stack.enter_context(replica_of(primary))
        require_standby(primary, "*")
        uri = f"postgres://postgres@127.0.0.1:{primary.port},127.0.0.1:{standby.port}/postgres"
        ports = {name: free_port() for name in (*RING, "sidecar")}

        def node(name, *own):
            metrics = ("--metrics-enabled", f"--metrics-port={ports[name]}")
            return ClusterNode(name, folder, f"--database-uri={uri}", *metrics, *options, *own)

        ring = stack.enter_context(fleet_of([node(name) for name in RING]))
        alone = stack.enter_context(fleet_of([node("sidecar", "--distributed-enabled=false", "--service-preload=*")]))
        await ring.begins_anew(RING)
        await alone.begins_anew(["sidecar"])
        clients = {}
        for each in (*ring.nodes, *alone.nodes):
            clients[each.name] = Client(await stack.enter_async_context(grpc.aio.insecure_channel(each.client_address)))
        yield Installation(primary, standby, clients, ports, {each.name: each for each in (*ring.nodes, *alone.nodes)})
        assert not ring.troubles()
        assert not alone.troubles()


FAULTS = pytest.mark.parametrize("fault", [crashed, PostgresServer.frozen], ids=["crashed", "silent"])


async def check_through_failover(site, *, fault, nodes, expected):
    """Verify each tenant's viewers on each node: in the outage, until answers are exact again, and after a write."""

    async def verify():
        for node, tenant in product(nodes, TENANTS):
            assert await site.viewers(node, tenant) == expected[tenant], (node, tenant)

    async def has_recovered():
        await verify()
        return all([await site.is_exact(node, tenant) for node, tenant in product(nodes, TENANTS)])

    with fault(site.primary):
        await verify()
        assert not await site.is_exact(nodes[0], TENANTS[0])
        await site.promote()
        await eventually(has_recovered)
        await site.clients[nodes[0]].write_schema(schema("guest"), TENANTS[-1])
        for node in nodes:
            assert await site.exact_viewers(node, TENANTS[-1]) == {"cy"}


@FAULTS
async def test_an_idle_sidecar_answers_with_the_writes_of_other_nodes(tmp_path, fault):
    async with installation(tmp_path, ACCEPTS_STALENESS, *COLLECTS_GARBAGE) as site:
        await site.fill(TENANTS)
        for tenant in TENANTS:
            assert await site.clients["sidecar"].can("doc:1#view@user:ann", tenant=tenant)
        await site.wait_until_loaded()
        compiled = await site.metric("sidecar", "schema_compilations_total")

        new_schema, revoked, granted = TENANTS[:3]
        await site.clients["a"].write_schema(schema("editor"), new_schema)
        owners = {"entity": {"type": "doc"}, "relation": "owner"}
        delete = DataDeleteRequest(tenant_id=revoked, tuple_filter=owners, attribute_filter={})
        await site.clients["b"].call("Data.Delete", delete)
        await site.clients["c"].write("doc:1#owner@user:bob", "doc:1#owner@user:cy", tenant=granted)
        await site.wait_for_metric("sidecar", "index_relationships", len(TENANTS) * len(ROWS) + 1)
        await site.wait_for_metric("sidecar", "schema_compilations_total", compiled + 1)

        expected = {**ONLY_ANN, new_schema: {"bob"}, revoked: set(), granted: set(USERS)}
        await check_through_failover(site, fault=fault, nodes=["sidecar"], expected=expected)


@FAULTS
async def test_each_node_of_a_ring_answers_for_tenants_that_one_node_was_asked_about(tmp_path, fault):
    async with installation(tmp_path, ACCEPTS_STALENESS, *COLLECTS_GARBAGE) as site:
        await site.fill(TENANTS)
        for tenant, node in zip(TENANTS, cycle(RING)):
            assert await site.clients[node].can("doc:1#view@user:ann", tenant=tenant)
        await site.wait_until_loaded()
        await check_through_failover(site, fault=fault, nodes=RING, expected=ONLY_ANN)


async def test_quiet_tenants_tokens_and_temporary_grants_survive_a_rollout_and_a_failover(tmp_path):
    async with installation(tmp_path, ACCEPTS_STALENESS) as site:
        await site.fill([*TENANTS, "t1"])
        token = await site.clients["a"].write("doc:2#owner@user:ann", tenant=TENANTS[0])
        await site.clients["a"].write("doc:2#owner@user:bob", tenant=TENANTS[0])
        for tenant in (*TENANTS, "t1"):
            assert await site.clients["a"].can("doc:1#view@user:ann", tenant=tenant)
        # Each tenant has one holder, which leaves before its successor starts.
        for name, node in site.nodes.items():
            assert await asyncio.to_thread(node.end) == 0
            node.start()
            await node.serves(members=len(RING) if name in RING else 1)
        for name in site.nodes:
            await site.wait_for_metric(name, "index_tenants", len(TENANTS) + 1, state="complete")
            await eventually(partial(site.is_exact, name, "t1"))
        soon = {"seconds": int(time.time()) + 3}
        ends = {"tuple": tuple_message("doc:1#owner@user:ann"), "ends_at": soon}
        starts = {"tuple": tuple_message("doc:1#owner@user:bob"), "starts_at": soon}
        for client in site.clients.values():
            await client.call("Changes.Apply", ApplyRequest(tenant_id="t1", relationships=[ends, starts]))

        async def has_changed(name):
            return await site.viewers(name, "t1") == {"bob"}

        with crashed(site.primary):
            for name, client in site.clients.items():
                for tenant in TENANTS:
                    assert await site.viewers(name, tenant) == {"ann"}
                for user in ("ann", "bob"):
                    assert await client.can(f"doc:2#view@user:{user}", tenant=TENANTS[0], snap_token=token)
                await eventually(partial(has_changed, name))
            await site.promote()
            for name in site.nodes:
                await eventually(partial(site.is_exact, name, "t1"))
                assert await has_changed(name)


async def test_a_node_that_starts_in_an_outage_joins_the_ring_only_after_it(tmp_path):
    with postgres_server() as primary:
        migrate(primary.uri())
        with (
            replica_of(primary) as standby,
            fleet_of([ClusterNode(name, tmp_path, f"--database-uri={standby.uri()}") for name in "ab"]) as ring,
        ):
            for node in ring.nodes:
                node.start()
            for node in ring.nodes:
                await node.serves()
                assert ((await node.report()).info.state, node.members) == (NodeState.JOINING, 1)
            await asyncio.to_thread(standby.execute, "SELECT pg_promote()")
            for node in ring.nodes:
                await node.serves(members=2)


@pytest.mark.parametrize("options", [(), (ACCEPTS_STALENESS,)], ids=["exact", "accepts staleness"])
async def test_a_failover_that_loses_only_a_schema_write_restores_the_schema_before_it(tmp_path, options):
    """Each tenant gets another kind of call first, since any call may make a node validate that tenant."""
    by_latest, by_version, rewritten, untouched = TENANTS[:4]

    async def verify(tenant, expected, **named):
        for node, _ in product(site.clients, range(REPEATS)):
            assert await site.exact_viewers(node, tenant, **named) == expected, (node, tenant)

    async def verify_not_found(tenant):
        for node in site.clients:
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await site.exact_viewers(node, tenant, schema_version=lost[tenant])
            assert raised.value.code() is StatusCode.NOT_FOUND

    async with installation(tmp_path, *options) as site:
        await site.fill(TENANTS[:4])
        require_standby(site.primary, "")
        site.standby.stop()
        lost = {}
        for tenant in (by_latest, by_version, rewritten):
            await verify(tenant, {"ann"})
            await site.wait_until_loaded()
            lost[tenant] = await site.clients["a"].write_schema(schema("editor"), tenant)
            await verify(tenant, {"bob"})
            await verify(tenant, {"bob"}, schema_version=lost[tenant])

        with crashed(site.primary):
            site.standby.start()
            await site.promote()
            for node in site.clients:
                await eventually(partial(site.is_exact, node, untouched))
            await verify(by_latest, {"ann"})
            await verify_not_found(by_version)
            await verify(by_version, {"ann"})
            for tenant in lost:
                await site.clients["b"].write_schema(schema("guest"), tenant)
                await verify(tenant, {"cy"})
                await verify_not_found(tenant)

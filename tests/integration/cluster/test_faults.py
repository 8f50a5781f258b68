"""Each fault of one table hits a ring under steady load. No answer is wrong, no write is lost, and it recovers.

While calls fail, the verdict is not "healthy" and an alert would fire, and both clear afterwards. The error
budget counts the failures that the callers count.

A fault is a function that causes it and ends it. To cover another, add a function and a row to ``FAULTS``.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from statistics import median_low
from typing import NamedTuple

import asyncpg
import grpc
import pytest
from grpc import StatusCode

from ringward.proto.base.v1.service_pb2 import BundleReadRequest
from ringward.proto.ringward.v1.lease_pb2 import SetLeaseRequest
from tests.integration.cluster.monitoring import (
    WITH_SHORT_MEMORY,
    Scraper,
    Verdicts,
    following,
    verify_alerts,
    verify_tally,
)
from tests.integration.cluster.steady_load import TIMEOUT_S, SteadyLoad, steady_load
from tests.support.database_proxy import DatabaseProxy, database_proxy
from tests.support.extended import if_extended
from tests.support.fleet import ClusterNode, Fleet, addresses, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.postgres import PostgresServer, crash_backend, migrate, postgres_server, replica_of, switch_over
from tests.support.processes import free_port

STALL_S = TIMEOUT_S + 1
POOL = 20
_SESSIONS = "FROM pg_stat_activity WHERE application_name = 'ringward'"


@dataclass
class Scene:
    """All nodes reach the server through the proxy."""

    server: PostgresServer
    proxy: DatabaseProxy
    fleet: Fleet
    load: SteadyLoad
    stack: AsyncExitStack
    metrics_ports: dict[str, int]

    async def execute(self, statement):
        await asyncio.to_thread(self.server.execute, statement)

    @asynccontextmanager
    async def locked(self, table, mode):
        admin = await asyncpg.connect(self.server.uri())
        try:
            await admin.execute(f"BEGIN; LOCK ringward.{table} IN {mode} MODE")
            yield
        finally:
            admin.terminate()

    async def recovers(self):
        """Wait until calls succeed, and only then end the database's delay, at which Watch may never catch up."""
        await self.load.recovers()
        self.proxy.delay_s = 0

    async def ring_is(self, names):
        for name in names:
            await self.fleet[name].serves(members=len(names))

    def others(self, name):
        return [node.name for node in self.fleet.nodes if node.name != name]


# --- the database ---


async def killed_backend(scene):
    """Two nodes read no head between the crash and the writes that get the unflushed ids. One of them is an owner."""
    with ExitStack() as frozen:

        async def read_heads_and_freeze():
            for name in "bc":
                await scene.load.clients[name].within(PATIENCE_S).can("doc:0#view@user:u0")
            for name in "bc":
                frozen.enter_context(scene.fleet[name].frozen())

        async with scene.locked("transactions", "SHARE"):  # a commit would flush the ids
            await crash_backend(scene.server, meanwhile=read_heads_and_freeze)
        await scene.load.goes_on(1)
    await scene.load.check_all()  # before later writes replace those that a node may have missed


async def held_lock(scene, *, limit="deadline", distance_s=0.1):
    scene.load.limit, scene.proxy.delay_s = limit, distance_s
    await scene.load.goes_on(1)
    async with scene.locked("transactions", "SHARE"):
        await scene.load.goes_on(STALL_S)
    assert scene.load.failures


async def missing_standby(scene):
    """Commits wait for a synchronous standby, so only writes fail."""
    await scene.execute("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
    await scene.execute("SELECT pg_reload_conf()")
    await scene.load.goes_on(STALL_S)
    await scene.execute("ALTER SYSTEM RESET synchronous_standby_names")
    await scene.execute("SELECT pg_reload_conf()")
    assert scene.load.failures


async def paused_database(scene):
    with scene.server.frozen():
        await scene.load.goes_on(STALL_S)


async def paused_database_under_lease(scene):
    await scene.load.clients["a"].within(PATIENCE_S).call("Lease.Set", SetLeaseRequest(lease_ms=300))
    await scene.load.goes_on(2)
    await paused_database(scene)


async def restarted_database(scene):
    for mode in ("fast", "immediate"):
        await asyncio.to_thread(scene.server.stop, mode)
        await scene.load.goes_on(0.5)
        await asyncio.to_thread(scene.server.start)
        await scene.load.goes_on(1)


async def ended_sessions(scene):
    for _ in range(10):
        await scene.execute(f"SELECT pg_cancel_backend(pid) {_SESSIONS}")
        await scene.execute(f"SELECT pg_terminate_backend(pid) {_SESSIONS}")
        await scene.load.goes_on(0.1)


async def full_pool(scene):
    """Reads without a deadline wait for a lock, and take all connections of each node."""

    async def read(client):
        with suppress(grpc.aio.AioRpcError):
            await client.within(None).call("Bundle.Read", BundleReadRequest(tenant_id="t1", name="any"))

    async with asyncio.TaskGroup() as reads, scene.locked("bundles", "ACCESS EXCLUSIVE"):
        for client in [*scene.load.clients.values()] * 2 * POOL:
            reads.create_task(read(client))
        await scene.load.goes_on(STALL_S)
    assert scene.load.failures


async def full_server(scene):
    await scene.execute("ALTER ROLE app CONNECTION LIMIT 0")
    await scene.execute(f"SELECT pg_terminate_backend(pid) {_SESSIONS}")
    await scene.load.goes_on(STALL_S)
    await scene.execute("ALTER ROLE app CONNECTION LIMIT -1")
    assert any("no connection left" in failure.text for failure in scene.load.failures)


async def promotion(scene):
    """The old primary stays up and keeps its connections. Its name moves a moment later."""
    standby = await asyncio.to_thread(scene.stack.enter_context, replica_of(scene.server))
    await asyncio.to_thread(switch_over, scene.server, standby)
    await scene.load.goes_on(1)
    scene.proxy.server_port = standby.port


# --- nodes and the network ---


async def killed_node(scene):
    scene.fleet["c"].stop()
    await scene.load.recovers(*scene.others("c"))
    await scene.ring_is(scene.others("c"))
    scene.fleet["c"].start()
    await scene.ring_is(scene.others(""))


async def paused_node(scene, *, name):
    """It may be inside a transaction, whose locks then hold up the others until they end its sessions."""
    with scene.fleet[name].frozen():
        await scene.load.goes_on(STALL_S)
        await scene.ring_is(scene.others(name))
        await scene.load.recovers(*scene.others(name))
    await scene.ring_is(scene.others(""))


async def killed_and_paused_nodes(scene):
    """A node that forwards nothing to them takes a minute to notice, so this does not wait for the rings."""
    scene.fleet["c"].stop()
    await scene.load.recovers(*scene.others("c"))
    scene.fleet["c"].start()
    await scene.fleet["c"].serves()
    with scene.fleet["b"].frozen():
        await scene.load.goes_on(STALL_S)
        await scene.load.recovers(*scene.others("b"))


async def partition(scene, *, sides, rings):
    """rings: how many members some nodes come to see."""
    scene.fleet.cables.separate(*sides)
    for name, members in rings.items():
        await scene.fleet[name].serves(members=members)
    await scene.load.recovers()
    scene.fleet.cables.mend()
    await scene.ring_is("abc")


# --- the callers ---


async def burst(scene):
    scene.load.factor, scene.proxy.delay_s = 5, 0.02
    await scene.load.goes_on(STALL_S)
    scene.load.factor = 1


class Sign(NamedTuple):
    """How a fault shows. findings: the verdict has one of these kinds. alert: a pattern of the alert that fires."""

    findings: set[str]
    alert: str


WRITES = Sign({"writes_failing"}, "RingwardWritesFailing")
CHECKS = Sign({"checks_failing"}, "RingwardChecksFailing")
NODE = Sign({"node_unreachable"}, "RingwardNodeGone")
ANY_CALLS = Sign(
    {f"{kind}_{problem}" for kind in ("checks", "writes") for problem in ("failing", "failed_earlier", "refused")},
    "RingwardWritesFailing|RingwardChecksFailing|RingwardCallsRefused",
)


@dataclass(frozen=True)
class Fault:
    """One row of the table.

    Attributes:
        sign: None if no call needs to fail. If a node fails one all the same, that must show as ``ANY_CALLS``.
        hits: The nodes that may become unreachable; calls of the others may only be late, on a busy machine. By default
            it hits the database, and any node may give errors that say so.
    """

    cause: Callable[[Scene], Awaitable[None]]
    sign: Sign | None = None
    hits: str | None = None
    ring: str = "abc"
    options: Sequence[str] = ()
    has_pooler: bool = False


def row(name, cause, sign=None, *, tier="slow", **fields):
    return pytest.param(Fault(cause, sign, **fields), id=name, marks=getattr(pytest.mark, tier))


extended_row = partial(row, tier="extended")
_NO_GROUPS, _COSTLY = ["--database-group-commit=false"], ["--distributed-forward=costly"]
FAULTS = [
    extended_row("killed backend", killed_backend),
    extended_row("killed backend behind a pooler", killed_backend, has_pooler=True),
    extended_row("held lock", held_lock, WRITES),
    extended_row("held lock and not_after", partial(held_lock, limit="not_after"), WRITES),
    extended_row("held lock and hang-ups", partial(held_lock, limit="hang-up"), WRITES),
    extended_row("held lock without groups", partial(held_lock, distance_s=0.05), WRITES, options=_NO_GROUPS),
    extended_row("missing standby", missing_standby, WRITES),
    extended_row("paused database", paused_database, CHECKS),
    extended_row("paused database and a read lease", paused_database_under_lease, ANY_CALLS),
    extended_row("paused database and grpcio", paused_database, CHECKS, options=["--grpc-transport=grpcio"]),
    extended_row("restarted database", restarted_database),
    extended_row("ended sessions", ended_sessions),
    extended_row("full pool", full_pool, ANY_CALLS),
    extended_row("full server", full_server, CHECKS),
    row("promotion", promotion),
    row("killed node", killed_node, NODE, hits="c"),
    extended_row("paused node", partial(paused_node, name="a"), NODE, hits="a"),
    extended_row("two nodes and costly forwarding", killed_and_paused_nodes, NODE, hits="bc", options=_COSTLY),
    extended_row("two of six nodes", killed_and_paused_nodes, NODE, hits="bc", ring="abcdef"),
    row("partition", partial(partition, sides=("ab", "c"), rings={"a": 2, "b": 2}), hits=""),
    extended_row("isolated nodes", partial(partition, sides="abc", rings={}), hits=""),
    extended_row("partial partition", partial(partition, sides="ab", rings={"a": 2, "b": 2, "c": 3}), hits=""),
    extended_row("burst", burst),
]


@asynccontextmanager
async def scene_of(fault, folder):
    """Start a database and a ring under load. At the end, verify the answers and the errors that callers got."""
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server(synchronous_commit="on"))
        server.execute("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app")
        migrate(server.uri().replace("postgres@", "app@"))
        front = stack.enter_context(pooled(server, connections=POOL)) if fault.has_pooler else server
        proxy = await stack.enter_async_context(database_proxy(front.uri().replace("postgres@", "app@")))
        options = (f"--database-uri={proxy.uri}", "--service-watch-enabled", "--metrics-enabled", *fault.options)
        ports = {name: free_port() for name in fault.ring}
        nodes = [
            ClusterNode(name, folder, *options, f"--metrics-port={port}", program=WITH_SHORT_MEMORY)
            for name, port in ports.items()
        ]
        fleet = stack.enter_context(fleet_of(nodes))
        await fleet.begins_anew(fault.ring)
        async with steady_load(addresses(fleet, fault.ring)) as load:
            await load.goes_on(1)
            yield Scene(server, proxy, fleet, load, stack, ports)
        routing = [(await node.report()).counts.routing for node in fleet.nodes]
        assert any(each.passed_on > each.unanswered or each.near for each in routing)
        assert not fleet.troubles()
    errors = [failure for failure in load.failures if failure.code is not StatusCode.DEADLINE_EXCEEDED]
    hits = fault.hits
    assert not [failure for failure in errors if (not failure.text if hits is None else failure.node not in hits)]
    assert {failure.code for failure in errors} <= {StatusCode.UNAVAILABLE, StatusCode.RESOURCE_EXHAUSTED}


def failures_to_see(fault, load, *, since):
    """Return the indexes of the failures that must show. A call that was merely late may never have reached a node."""
    failures = enumerate(load.failures[since:], since)
    return [index for index, failure in failures if fault.sign or failure.text]


def pytest_generate_tests(metafunc):
    """Only the extended tier has promtool. There, the one run of each fault shows its alerts too."""
    if metafunc.config.getoption("quick"):
        metafunc.parametrize("has_promtool", [False], ids=["verdict"])
    else:
        metafunc.parametrize("has_promtool", if_extended(True), ids=["verdict and alerts"])


@pytest.mark.parametrize("fault", FAULTS)
async def test_answers_stay_exact_the_fault_shows_and_the_service_recovers(tmp_path, fault, has_promtool):
    async with scene_of(fault, tmp_path) as scene:
        verdicts = Verdicts(scene.load.clients)
        scraper = Scraper(scene.metrics_ports, scene.load)
        await verdicts.wait_until_healthy()
        async with following(verdicts, scraper) if has_promtool else following(verdicts):
            before = await scraper.quiet_moment()
            await fault.cause(scene)
            await scene.recovers()
            failures = failures_to_see(fault, scene.load, since=before[-1].failures)
            findings = await verdicts.wait_until_healthy()
            after = await scraper.quiet_moment() if has_promtool else None
    assert failures or not fault.sign
    if failures:
        assert findings & (fault.sign or ANY_CALLS).findings, findings
    if not has_promtool:
        return

    if not failures:
        during = before
    elif fault.hits:
        during = scraper.moment_of(failures[0])  # calls still fail after a node is back, until their channel reconnects
    else:
        during = scraper.moment_of(median_low(failures))
    alert = (fault.sign or ANY_CALLS).alert if failures else ""
    await asyncio.to_thread(verify_alerts, tmp_path, before=before, during=during, after=after, alert=alert)
    scrapes = scraper.between(before[-1], after[-1])
    await asyncio.to_thread(verify_tally, tmp_path, scrapes, scene.load.failures, unreachable=fault.hits or "")

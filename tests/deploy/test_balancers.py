"""One set of tests for every balancer that we configure: Envoy, HAProxy, nginx, and those of the local cluster."""

import asyncio
import re
import secrets
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from urllib.parse import urlsplit

import aiohttp
import grpc
import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from tests.deploy.balancers import BALANCERS, HOSTS, USUAL_PORTS, running_balancer
from tests.deploy.stand_in_nodes import LARGEST_ERROR_BYTES, Fault, StandInNodes
from tests.support.client import Client, check_request, explanation
from tests.support.cluster_load import SCHEMA, load_on
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.processes import free_port
from tests.support.server_name import ServerName

pytestmark = pytest.mark.extended

OWN_CONNECTION = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_retries", 0)]
CHECK = "/v1/tenants/t1/permissions/check"
READS = (
    *("/base.v1.Permission/Check", "/ringward.v1.Checks/Decide", "/ringward.v1.Lookup/Filter"),
    *(CHECK, "/access/v1/evaluation", "/t1/access/v1/search/resource"),
)
WRITES = ("/base.v1.Data/Write", "/v1/tenants/t1/data/write")
QUESTION = "group:users#member@user:u0"
MEMBER = {
    "metadata": {"depth": 20},
    "entity": {"type": "group", "id": "users"},
    "permission": "member",
    "subject": {"type": "user", "id": "u0"},
}


@pytest.fixture(params=BALANCERS)
def name(request):
    return request.param


@pytest.fixture
def ports():
    """A free port for each usual one. The nodes and the balancer each have a loopback address of their own."""
    return {usual: free_port() for usual in USUAL_PORTS}


@pytest.fixture
def balancer(name, ports, tmp_path):
    return partial(running_balancer, name, ports, tmp_path)


@pytest.fixture
async def session():
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(PATIENCE_S), max_field_size=2**16) as made:
        yield made


@pytest.fixture
async def channel(ports):
    """A channel to the balancer, which connects with its first call."""
    options = [*OWN_CONNECTION, ("grpc.max_metadata_size", 2**16)]
    async with grpc.aio.insecure_channel(f"127.0.0.1:{ports['3478']}", options) as made:
        yield made


# --- in front of real nodes ---


@pytest.fixture
async def links():
    """For each node, its way to the database; closing that cuts the node off."""
    async with AsyncExitStack() as stack:
        yield {node: await stack.enter_async_context(AsyncExitStack()) for node in HOSTS}


@pytest.fixture
async def fleet(database, links, ports, tmp_path):
    peer_port = free_port()
    options = (
        *("--server-drain-delay=3s", f"--distributed-port={peer_port}"),
        *(f"--grpc-port={ports['3478']}", "--http-enabled=true", f"--http-port={ports['3476']}"),
        *("--metrics-enabled", f"--metrics-port={ports['9464']}", "--server-max-connection-age=2s"),
    )
    nodes = []
    for node, host in HOSTS.items():
        link = ServerName(urlsplit(database).port)
        await links[node].enter_async_context(link.listening())
        uri = database.replace(f":{link.server_port}/", f":{link.port}/")
        nodes.append(ClusterNode(node, tmp_path, *options, f"--server-host={host}", f"--database-uri={uri}"))
    with fleet_of(nodes, is_wired=False) as made:
        peers = [f"{host}:{peer_port}" for host in HOSTS.values()]
        for node, address in zip(nodes, peers, strict=True):
            node.point_to(f"static://{','.join(peers)}", address)
            node.start()
        for node in nodes:
            await node.serves(members=3)
        async with grpc.aio.insecure_channel(f"{HOSTS['1']}:{ports['3478']}") as direct:
            await Client(direct).write_schema(SCHEMA)
            await Client(direct).write(QUESTION)
        yield made


@pytest.fixture
def checks_pass(channel, session, ports):
    """Return whether 30 checks in a row are allowed on each protocol, which takes them to every node that is in use."""

    async def they_do(**headers):
        client = Client(channel, **headers)
        for _ in range(30):
            async with session.post(f"http://127.0.0.1:{ports['3476']}{CHECK}", json=MEMBER, headers=headers) as answer:
                if not answer.ok or (await answer.json())["can"] != "CHECK_RESULT_ALLOWED":
                    return False
            try:
                assert await client.can(QUESTION)
            except grpc.aio.AioRpcError:
                return False
        return True

    return they_do


async def test_a_rolling_restart_fails_no_check(name, balancer, fleet, ports, session, checks_pass):
    answers = Counter()

    async def check_over_rest():
        while not is_over:
            async with session.post(f"http://127.0.0.1:{ports['3476']}{CHECK}", json=MEMBER) as response:
                answers[(await response.json())["can"] if response.ok else await response.text()] += 1
            await asyncio.sleep(0.005)

    async def gets_both_protocols():
        async with session.get(f"http://127.0.1.{node.name}:{ports['9464']}/metrics") as response:
            lines = re.findall(
                r"^ringward_requests_total.*Permission/Check.* [1-9]", await response.text(), re.MULTILINE
            )
        return all(f'"{transport}"' in "".join(lines) for transport in ("grpc", "http"))

    is_over = False
    with balancer():
        await eventually(checks_pass)
        async with load_on({"balancer": f"127.0.0.1:{ports['3478']}"}) as load, asyncio.TaskGroup() as callers:
            callers.create_task(check_over_rest())
            for node in fleet.nodes:
                assert await asyncio.to_thread(node.end) == 0
                node.start()
                await node.serves(members=3)
                await eventually(gets_both_protocols)
            is_over = True
    # nginx can send a write on a connection that a node is closing, and must not repeat it.
    load.failures = [each for each in load.failures if each.what != "a write" or name != "nginx"]
    load.ensure_exact()
    assert set(answers) == {"CHECK_RESULT_ALLOWED"}
    assert not any(node.events("a call was refused for its :authority") for node in fleet.nodes)


@pytest.mark.parametrize("name", [name for name in BALANCERS if name != "nginx"])  # which has no health checks
@pytest.mark.usefixtures("fleet")
async def test_the_only_node_that_reaches_the_database_gets_all_checks(balancer, links, checks_pass):
    with balancer():
        await eventually(checks_pass)
        for node in "12":
            await links[node].aclose()
        await eventually(checks_pass)


@pytest.mark.usefixtures("fleet")
async def test_a_check_passes_beside_many_watches(balancer, ports, checks_pass):
    """A node takes 1 024 calls on each connection."""
    with balancer():
        await eventually(checks_pass)
        async with AsyncExitStack() as stack:
            for _ in range(2):
                channel = grpc.aio.insecure_channel(f"127.0.0.1:{ports['3478']}", OWN_CONNECTION)
                await stack.enter_async_context(channel)
                for _ in range(1_000):
                    watch = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=NEVER_S)
                    stack.callback(watch.cancel)
                    assert await asyncio.wait_for(watch.read(), PATIENCE_S)
                answer = await Client(channel).call("Permission.Check", check_request(QUESTION))
                assert answer.can == CHECK_RESULT_ALLOWED


@pytest.mark.usefixtures("fleet")
async def test_long_headers_and_bad_requests_fail_no_check(balancer, ports, session, channel, checks_pass):
    with balancer():
        await eventually(checks_pass)
        assert await checks_pass(authorization=f"Bearer {secrets.token_urlsafe(12_288)}")  # a node takes 16 KiB
        for _ in HOSTS:
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await Client(channel).can(QUESTION, schema_version="\N{GRINNING FACE}" * 1_000)
            assert refused.value.code() is grpc.StatusCode.NOT_FOUND
            assert "\N{GRINNING FACE}" in explanation(refused.value)
            # AuthZEN returns any request id, so a client decides how large the headers of the response are.
            headers = {"x-request-id": secrets.token_hex(15_000)}
            url = f"http://127.0.0.1:{ports['3476']}/access/v1/evaluation"
            async with session.post(url, json={}, headers=headers) as answer:
                assert answer.status == 400
                assert "x-request-id" in answer.headers
        assert await checks_pass()


async def test_a_node_logs_why_it_refuses_the_health_checks_of_envoy(fleet, ports, tmp_path):
    pytest.importorskip("ringward._native")

    def as_generated(text):
        return re.sub(r"(name|cluster): grpc", r'\1: "outbound||ringward"', text).replace("{authority: ringward}", "{}")

    with running_balancer("envoy", ports, tmp_path, as_generated):
        assert "outbound||ringward" in (await fleet["1"].tells("a call was refused for its :authority"))["reason"]


# --- in front of stand-ins that fail ---


@pytest.fixture
def passes(channel, session, ports):
    """Call a gRPC method or a REST path with a body, and return whether that has succeeded."""

    async def it_does(path, body):
        try:
            if "." in path:
                await channel.unary_unary(path)(body, timeout=PATIENCE_S)
            else:
                async with session.post(f"http://127.0.0.1:{ports['3476']}{path}", data=body) as answer:
                    answer.raise_for_status()
        except (grpc.aio.AioRpcError, aiohttp.ClientError):
            return False
        return True

    return it_does


@pytest.fixture
def stand_ins(balancer, ports, passes):
    """Run the balancer, which checks the nodes' health only once, and never forgets a failure by itself."""

    def without_timers(text):
        return re.sub(r'\b(inter |\w*interval"?: "?|fail_timeout=)\d+m?s', rf"\g<1>{NEVER_S}s", text)

    async def reaches_all(nodes):
        for path in WRITES:
            await passes(path, b"first")
        return len(nodes.reached) == len(HOSTS) * len(WRITES)

    @asynccontextmanager
    async def running():
        async with StandInNodes().running(ports) as nodes, AsyncExitStack() as stack:
            # In a thread, because Envoy listens only after the stand-ins have answered its health checks.
            await asyncio.to_thread(stack.enter_context, balancer(without_timers))
            await eventually(partial(reaches_all, nodes))  # Envoy takes a healthy node into use up to a second late
            yield nodes

    return running


async def test_a_call_goes_to_the_last_node_if_the_others_refuse_connections(stand_ins, passes):
    """That is the time between their crash and the next health check."""
    async with stand_ins() as nodes:
        for node in "12":
            await nodes.kill(node)
        bodies = {f"{path} {number}".encode(): path for path in (*READS, *WRITES) for number in range(5)}
        nodes.calls.clear()
        assert all(await asyncio.gather(*(passes(path, body) for body, path in bodies.items())))
    assert sorted(nodes.calls) == sorted(bodies)


@pytest.mark.parametrize("path", WRITES)
async def test_a_write_that_a_node_has_read_is_never_sent_again(stand_ins, passes, path):
    async with stand_ins() as nodes:
        for number in range(2 * len(HOSTS)):
            body = b"write %d" % number
            nodes.faults.append(Fault.HANGS_UP)
            assert not await passes(path, body)
            assert nodes.calls.count(body) == 1
        # Each node has failed by now, but all are healthy.
        assert await passes(path, b"last")


async def test_only_nginx_repeats_a_check_that_a_node_has_read(name, stand_ins, passes):
    async with stand_ins() as nodes:
        for path in READS:
            nodes.faults.append(Fault.HANGS_UP)
            outcome = await passes(path, path.encode()), nodes.calls.count(path.encode())
            assert outcome == ((True, 2) if name == "nginx" else (False, 1)), path


async def test_a_stream_that_a_node_refuses_is_answered_at_most_once(name, stand_ins, passes):
    """A node refuses the streams that cross its GOAWAY."""
    repeated = {"envoy": (READS[0], WRITES[0]), "nginx": (READS[0],)}.get(name, ())
    async with stand_ins() as nodes:
        for path in (READS[0], WRITES[0]):
            nodes.faults.append(Fault.REFUSES_STREAM)
            outcome = await passes(path, path.encode()), nodes.calls.count(path.encode())
            assert outcome == ((True, 2) if path in repeated else (False, 1)), path


async def test_the_largest_error_of_an_older_node_reaches_the_client(stand_ins, channel):
    async with stand_ins() as nodes:
        nodes.faults.append(Fault.LARGE_ERROR)
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await channel.unary_unary(READS[0])(b"check", timeout=PATIENCE_S)
    assert (refused.value.code(), len(refused.value.details())) == (grpc.StatusCode.NOT_FOUND, LARGEST_ERROR_BYTES)

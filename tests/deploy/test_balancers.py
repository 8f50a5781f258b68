"""One set of tests for every balancer that we configure: Envoy, HAProxy, nginx, and those of the local cluster.

The files in deploy/ are tested with and without TLS. The local cluster has none.
"""

import asyncio
import csv
import os
import re
import secrets
import ssl
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import grpc
import pytest
import trustme

from ringward.api.rest.calls import Binding
from ringward.api.services import Rpc
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.proto.served import SERVICE_FILES
from tests.deploy.balancers import (
    BALANCERS,
    DEPLOYED,
    HOSTS,
    NODE_NAME,
    USUAL_PORTS,
    Tls,
    haproxy_release,
    running_balancer,
)
from tests.deploy.stand_in_nodes import Fault, StandInNodes
from tests.support.client import Client, check_request, explanation
from tests.support.cluster_load import SCHEMA, load_on
from tests.support.eventually import eventually, wait_until
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.http2 import connected
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import ROOT
from tests.support.server_name import ServerName

pytestmark = pytest.mark.extended

OWN_CONNECTION = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_retries", 0)]
CHECK = "/v1/tenants/t1/permissions/check"
READS = (
    *("/base.v1.Permission/Check", "/ringward.v1.Checks/Decide", "/ringward.v1.Lookup/Filter"),
    *(CHECK, "/access/v1/evaluation", "/t1/access/v1/search/resource"),
)
WRITES = ("/base.v1.Data/Write", "/v1/tenants/t1/data/write")
WITH_HEALTH_CHECKS = [each for each in BALANCERS if not each[0].startswith("nginx")]
QUESTION = "group:users#member@user:u0"
MEMBER = {
    "metadata": {"depth": 20},
    "entity": {"type": "group", "id": "users"},
    "permission": "member",
    "subject": {"type": "user", "id": "u0"},
}


each_balancer = pytest.mark.parametrize(("program", "has_tls"), BALANCERS)


@pytest.fixture
def has_tls():
    return True


@pytest.fixture
def ports():
    """A free port for each usual one. The nodes and the balancer each have a loopback address of their own."""
    return {usual: free_port() for usual in USUAL_PORTS}


@pytest.fixture
def tls(has_tls, tmp_path):
    return Tls(tmp_path) if has_tls else None


@pytest.fixture
def name(program):
    """The name of the balancer, whichever release of it runs."""
    return program.removesuffix("-newest")


@pytest.fixture
def balancer(program, ports, tls, tmp_path):
    return partial(running_balancer, program, ports, tmp_path, tls)


@pytest.fixture
async def session(ports, tls):
    """A client of the balancer's REST port."""
    async with aiohttp.ClientSession(
        f"{'https' if tls else 'http'}://127.0.0.1:{ports['3476']}",
        connector=aiohttp.TCPConnector(ssl=tls.client_context() if tls else False),
        timeout=aiohttp.ClientTimeout(PATIENCE_S),
        max_field_size=2**16,
    ) as made:
        yield made


@pytest.fixture
def new_channel(ports, tls):
    """Make a channel to the balancer, which connects with its first call."""
    address, options = f"127.0.0.1:{ports['3478']}", [*OWN_CONNECTION, ("grpc.max_metadata_size", 2**16)]
    if tls:
        return partial(grpc.aio.secure_channel, address, tls.client_credentials(), options)
    return partial(grpc.aio.insecure_channel, address, options)


@pytest.fixture
async def channel(new_channel):
    async with new_channel() as made:
        yield made


async def get(url):
    async with aiohttp.request("GET", url) as response:
        return await response.text()


# --- in front of real nodes ---


@pytest.fixture
async def links():
    """For each node, its way to the database; closing that cuts the node off."""
    async with AsyncExitStack() as stack:
        yield {node: await stack.enter_async_context(AsyncExitStack()) for node in HOSTS}


@pytest.fixture
def transport():
    return "auto"


@pytest.fixture
async def fleet(database, links, ports, tls, transport, tmp_path):
    peer_port = free_port()
    options = (
        *("--server-drain-delay=3s", f"--distributed-port={peer_port}"),
        *(f"--grpc-port={ports['3478']}", "--http-enabled=true", f"--http-port={ports['3476']}"),
        *("--metrics-enabled", f"--metrics-port={ports['9464']}", f"--grpc-transport={transport}"),
    )
    if transport != "grpcio":  # with which an aged connection can fail a call, as docs/guides/operations.md says
        options += ("--server-max-connection-age=2s",)
    if tls:
        flags = ("enabled", f"cert-path={tls.node.cert}", f"key-path={tls.node.key}")
        options += tuple(f"--{protocol}-tls-{flag}" for protocol in ("grpc", "http") for flag in flags)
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
        open_channel = tls.channel_to_node if tls else grpc.aio.insecure_channel
        async with open_channel(f"{HOSTS['1']}:{ports['3478']}") as direct:
            await Client(direct).write_schema(SCHEMA)
            await Client(direct).write(QUESTION)
        yield made


@pytest.fixture
def checks_pass(channel, session):
    """Return whether 30 checks in a row are allowed on each protocol, which takes them to every node that is in use."""

    async def they_do(**headers):
        client = Client(channel, **headers)
        for _ in range(30):
            async with session.post(CHECK, json=MEMBER, headers=headers) as answer:
                if not answer.ok or (await answer.json())["can"] != "CHECK_RESULT_ALLOWED":
                    return False
            try:
                assert await client.can(QUESTION)
            except grpc.aio.AioRpcError:
                return False
        return True

    return they_do


async def gets_both_protocols(node, ports):
    metrics = await get(f"http://{HOSTS[node.name]}:{ports['9464']}/metrics")
    lines = re.findall(r"^ringward_requests_total.*Permission/Check.* [1-9]", metrics, re.MULTILINE)
    return all(f'"{protocol}"' in "".join(lines) for protocol in ("grpc", "http"))


@pytest.mark.parametrize("program", DEPLOYED)
@pytest.mark.parametrize("transport", ["native", "grpcio"])
async def test_every_node_answers_checks_through_tls(balancer, fleet, ports, checks_pass):
    async def all_answer():
        return await checks_pass() and all([await gets_both_protocols(node, ports) for node in fleet.nodes])

    with balancer():
        await eventually(all_answer)


@pytest.mark.parametrize(
    ("program", "has_tls", "transport"),
    [*((*each, "auto") for each in BALANCERS), *((each, True, "grpcio") for each in DEPLOYED)],
)
async def test_a_rolling_restart_fails_no_check(*, name, transport, balancer, fleet, ports, tls, session, checks_pass):
    answers = Counter()

    async def check_over_rest():
        while not is_over:
            async with session.post(CHECK, json=MEMBER) as response:
                answers[(await response.json())["can"] if response.ok else await response.text()] += 1
            await asyncio.sleep(0.005)

    is_over = False
    with balancer():
        await eventually(checks_pass)
        calling = load_on({"balancer": f"127.0.0.1:{ports['3478']}"}, credentials=tls and tls.client_credentials())
        async with calling as load, asyncio.TaskGroup() as callers:
            callers.create_task(check_over_rest())
            for node in fleet.nodes:
                assert await asyncio.to_thread(node.end) == 0
                node.start()
                await node.serves(members=3)
                await eventually(partial(gets_both_protocols, node, ports))
            is_over = True
    # nginx can send a write on a connection that a node is closing, and must not repeat it.
    load.failures = [each for each in load.failures if each.what != "a write" or name != "nginx"]
    if (name, transport) == ("nginx", "grpcio"):
        # grpcio itself answers CANCELLED to a call that crosses its first GOAWAY. The other balancers have stopped
        # calling the node by then, but nginx has no health checks, and cannot repeat a call that has a gRPC status.
        load.failures = [each for each in load.failures if each.code is not grpc.StatusCode.CANCELLED]
    load.ensure_exact()
    assert set(answers) == {"CHECK_RESULT_ALLOWED"}
    assert not any(node.events("a call was refused for its :authority") for node in fleet.nodes)


@pytest.mark.parametrize(("program", "has_tls"), WITH_HEALTH_CHECKS)
@pytest.mark.usefixtures("fleet")
async def test_the_only_node_that_reaches_the_database_gets_all_checks(balancer, links, checks_pass):
    with balancer():
        await eventually(checks_pass)
        for node in "12":
            await links[node].aclose()
        await eventually(checks_pass)


@pytest.mark.usefixtures("fleet")
@each_balancer
async def test_a_check_passes_beside_many_watches(balancer, new_channel, checks_pass):
    """A node takes 1 024 calls on each connection."""
    with balancer():
        await eventually(checks_pass)
        async with AsyncExitStack() as stack:
            for _ in range(2):
                channel = await stack.enter_async_context(new_channel())
                for _ in range(1_000):
                    watch = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=NEVER_S)
                    stack.callback(watch.cancel)
                    assert await asyncio.wait_for(watch.read(), PATIENCE_S)
                answer = await Client(channel).call("Permission.Check", check_request(QUESTION))
                assert answer.can == CHECK_RESULT_ALLOWED


@pytest.mark.usefixtures("fleet")
@each_balancer
async def test_long_headers_and_bad_requests_fail_no_check(balancer, session, channel, checks_pass):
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
            async with session.post("/access/v1/evaluation", json={}, headers=headers) as answer:
                assert answer.status == 400
                assert "x-request-id" in answer.headers
        assert await checks_pass()


@pytest.mark.usefixtures("fleet")
@each_balancer
async def test_a_node_tells_its_own_pages_from_others_behind_a_balancer(balancer, ports, tls, session, checks_pass):
    """That needs the Host header as the browser has sent it, with its port."""

    async def status_for(port):
        origin = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        async with session.post(CHECK, json=MEMBER, headers={"origin": origin}) as answer:
            return answer.status

    with balancer():
        await eventually(checks_pass)
        assert (await status_for(ports["3476"]), await status_for(ports["8404"])) == (200, 403)


@pytest.mark.usefixtures("fleet")
@each_balancer
async def test_a_tenant_is_deleted_through_a_balancer(balancer, session, checks_pass):
    with balancer():
        await eventually(checks_pass)
        async with session.post("/v1/tenants/create", json={"id": "gone", "name": "gone"}) as answer:
            assert answer.status == 200
        for status in (200, 404):
            async with session.delete("/v1/tenants/gone") as answer:
                assert (answer.status, answer.content_type) == (status, "application/json")


@pytest.mark.parametrize("program", ["envoy"])
async def test_a_node_logs_why_it_refuses_the_health_checks_of_envoy(balancer, fleet):
    pytest.importorskip("ringward._native")

    def as_generated(text):
        return re.sub(r"(name|cluster): grpc", r'\1: "outbound||ringward"', text).replace("{authority: ringward}", "{}")

    with balancer(as_generated):
        assert "outbound||ringward" in (await fleet["1"].tells("a call was refused for its :authority"))["reason"]


# --- in front of stand-ins that fail ---


@pytest.fixture
def passes(channel, session):
    """Call a gRPC method or a REST path with a body, and return whether that has succeeded."""

    async def it_does(path, body):
        try:
            if "." in path:
                await channel.unary_unary(path)(body, timeout=PATIENCE_S)
            else:
                async with session.post(path, data=body) as answer:
                    answer.raise_for_status()
        except grpc.aio.AioRpcError, aiohttp.ClientError:
            return False
        return True

    return it_does


@pytest.fixture
def call_once(passes, ports, tls):
    """Like ``passes``, with any HTTP method, and without aiohttp, which itself repeats a DELETE."""

    def over_rest(method, path):
        connect = partial(HTTPSConnection, context=tls.client_context()) if tls else HTTPConnection
        with closing(connect("127.0.0.1", ports["3476"], timeout=PATIENCE_S)) as connection, suppress(ConnectionError):
            connection.request(method, path, None if method == "DELETE" else b"once")
            return connection.getresponse().status == 200
        return False

    async def it_passes(method, path):
        return await (passes(path, b"once") if "." in path else asyncio.to_thread(over_rest, method, path))

    return it_passes


def routes_that_change_data():
    """Yield the HTTP method and the path of each RPC that writes, for gRPC and for REST."""
    for file in SERVICE_FILES:
        for service in file.services_by_name.values():
            for rpc in map(Rpc.of, service.methods):
                if rpc.writes or rpc.name == "/ringward.v1.Lease/Set":
                    binding = Binding.of(rpc.descriptor)
                    yield "POST", rpc.name
                    yield binding.method, re.sub(r"{\w+}", "t1", binding.path)


def without_timers(text):
    """Make a balancer check the nodes' health only once, and never forget a failure by itself."""
    return re.sub(r'\b(inter |\w*interval"?: "?|fail_timeout=)\d+m?s', rf"\g<1>{NEVER_S}s", text)


@pytest.fixture
def stand_ins(balancer, ports, tls, passes):
    """Run the stand-ins and the balancer, and wait until calls reach all of them."""

    async def reaches_all(nodes):
        for path in WRITES:
            await passes(path, b"first")
        return len(nodes.reached) == len(HOSTS) * len(WRITES)

    @asynccontextmanager
    async def running(edit=without_timers):
        async with StandInNodes(ports, tls).running() as nodes, AsyncExitStack() as stack:
            # In a thread, because Envoy listens only after the stand-ins have answered its health checks.
            await asyncio.to_thread(stack.enter_context, balancer(edit))
            await eventually(partial(reaches_all, nodes))  # Envoy takes a healthy node into use up to a second late
            yield nodes

    return running


@pytest.fixture
def misses_refusals(name, tls):
    """Whether the balancer takes a refused gRPC connection for a lost answer, and so repeats checks but no writes."""
    return name.endswith("haproxy") and not tls and haproxy_release() >= (3, 3)


@each_balancer
async def test_a_call_goes_to_another_node_if_some_refuse_connections(stand_ins, passes, misses_refusals):
    """That is the time between their crash and the next health check."""
    crashed = "1" if misses_refusals else "12"
    paths = (*READS, WRITES[1]) if misses_refusals else (*READS, *WRITES)
    async with stand_ins() as nodes:
        for node in crashed:
            await nodes.kill(node)
        bodies = {f"{path} {number}".encode(): path for path in paths for number in range(5)}
        nodes.calls.clear()
        assert all(await asyncio.gather(*(passes(path, body) for body, path in bodies.items())))
    assert sorted(nodes.calls) == sorted(bodies)


@pytest.mark.parametrize("path", WRITES)
@each_balancer
async def test_a_write_that_a_node_has_read_is_never_sent_again(stand_ins, passes, path):
    async with stand_ins() as nodes:
        for number in range(2 * len(HOSTS)):
            body = b"write %d" % number
            nodes.faults.append(Fault.HANGS_UP)
            assert not await passes(path, body)
            assert nodes.calls.count(body) == 1
        # Each node has failed by now, but all are healthy.
        assert await passes(path, b"last")


@each_balancer
async def test_no_route_that_changes_data_is_repeated_after_a_lost_answer(stand_ins, passes, call_once):
    """Nginx takes a DELETE for harmless. A call that has passed leaves a kept connection for the next one."""
    async with stand_ins() as nodes:
        outcomes = {}
        for method, path in routes_that_change_data():
            assert await passes(WRITES[0] if "." in path else WRITES[1], b"before")
            nodes.calls.clear()
            nodes.faults.append(Fault.HANGS_UP)
            outcomes[method, path] = await call_once(method, path), len(nodes.calls)
    assert {("DELETE", "/v1/tenants/t1"), *(("POST", path) for path in WRITES)} <= outcomes.keys()
    assert {route: outcome for route, outcome in outcomes.items() if outcome != (False, 1)} == {}


@each_balancer
async def test_a_deletion_goes_to_the_last_node_if_the_others_refuse_connections(stand_ins, call_once):
    async with stand_ins() as nodes:
        for node in "12":
            await nodes.kill(node)
        nodes.calls.clear()
        paths = [f"/v1/tenants/t%2C{number}?a=b" for number in range(5)]
        assert all([await call_once("DELETE", path) for path in paths])
    assert nodes.calls == [path.encode() for path in paths]


@each_balancer
async def test_a_check_that_a_node_has_read_is_repeated_only_where_needed(name, stand_ins, passes, misses_refusals):
    async with stand_ins() as nodes:
        for path in READS:
            nodes.faults.append(Fault.HANGS_UP)
            outcome = await passes(path, path.encode()), nodes.calls.count(path.encode())
            is_repeated = name == "nginx" or (misses_refusals and "." in path)
            assert outcome == ((True, 2) if is_repeated else (False, 1)), path


@pytest.mark.parametrize(("program", "has_tls"), [each for each in BALANCERS if each not in WITH_HEALTH_CHECKS])
async def test_nginx_repeats_a_check_whose_second_attempt_is_lost_too(stand_ins, passes):
    """From 1.29.7 on, nginx keeps the connections of earlier retries by default."""
    async with stand_ins() as nodes:
        for number, lost in enumerate((1, 2, 1, 1, 2, 2) * len(HOSTS)):
            body = b"check %d" % number
            nodes.faults.extend([Fault.HANGS_UP] * lost)
            assert (await passes(READS[0], body), nodes.calls.count(body)) == (True, lost + 1)


@each_balancer
async def test_a_stream_that_a_node_refuses_is_answered_at_most_once(name, stand_ins, passes, misses_refusals):
    """A node refuses the streams that cross its GOAWAY."""
    repeated = (READS[0],) if name == "nginx" or misses_refusals else ()
    if name == "envoy":
        repeated = (READS[0], WRITES[0])
    async with stand_ins() as nodes:
        for path in (READS[0], WRITES[0]):
            nodes.faults.append(Fault.REFUSES_STREAM)
            outcome = await passes(path, path.encode()), nodes.calls.count(path.encode())
            assert outcome == ((True, 2) if path in repeated else (False, 1)), path


# --- TLS faults and lost machines ---

API_PORTS = ("3478", "3476")
WATCHES = ("/base.v1.Watch/Watch", "/v1/tenants/t1/watch")
LONG_AGO = {"not_before": datetime(2001, 1, 1, tzinfo=UTC), "not_after": datetime(2002, 1, 1, tzinfo=UTC)}
BAD_CERTIFICATES = {
    "wrong CA": lambda _: trustme.CA().issue_cert(NODE_NAME),
    "wrong name": lambda ca: ca.issue_cert("other.internal", *HOSTS.values()),
    "expired": lambda ca: ca.issue_cert(NODE_NAME, **LONG_AGO),
    "no TLS": lambda _: None,
}


def with_status_page(text):
    """HAProxy has one already, and nginx has none."""
    admin = "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 8404}}}\n"
    return text.replace("static_resources:", f"{admin}static_resources:")


@pytest.fixture
def all_up_except(name, ports):
    """Wait until the status page shows each running node as up, except on the given pairs of node and usual port."""

    async def shown_as_up():
        page = f"http://127.0.0.1:{ports['8404']}"
        if name == "envoy":
            found = re.findall(r"(\w+)::127\.0\.1\.(\d):\d+::health_flags::healthy", await get(f"{page}/clusters"))
        else:
            rows = csv.DictReader((await get(f"{page}/;csv")).splitlines())
            up = (row for row in rows if row["status"].startswith("UP") and row["svname"] != "BACKEND")
            found = [(row["# pxname"], re.search(r"\d", row["svname"])[0]) for row in up]
        return sorted((node, {"grpc": "3478", "rest": "3476"}[backend]) for backend, node in found)

    async def wait(*down):
        async def it_does():
            return await shown_as_up() == sorted({(node, usual) for node in HOSTS for usual in API_PORTS} - set(down))

        await eventually(it_does)

    return wait


@pytest.mark.parametrize("program", ["envoy", "haproxy"])
@pytest.mark.parametrize("fault", BAD_CERTIFICATES)
async def test_a_tls_fault_marks_a_node_down_for_that_port(stand_ins, tls, all_up_except, fault):
    """The fault comes late, so a health check that kept its connection or resumed its session would miss it."""
    async with stand_ins(with_status_page) as nodes:
        await all_up_except()
        faulty = (("1", "3478"), ("2", "3476"))
        for node, usual in faulty:
            await nodes.show(node, usual, BAD_CERTIFICATES[fault](tls.nodes_ca))
        await all_up_except(*faulty)


@pytest.mark.parametrize("program", DEPLOYED)
@pytest.mark.parametrize("fault", BAD_CERTIFICATES)
async def test_no_call_reaches_a_node_with_a_tls_fault(balancer, ports, tls, passes, fault):
    async with StandInNodes(ports, tls).running() as nodes, AsyncExitStack() as stack:
        for node in "12":
            for usual in API_PORTS:
                await nodes.show(node, usual, BAD_CERTIFICATES[fault](tls.nodes_ca))
        await asyncio.to_thread(stack.enter_context, balancer())
        for path in WRITES:
            await eventually(partial(passes, path, b"first"))
        assert all(await asyncio.gather(*(passes(path, b"call") for path in (*READS, *WRITES) * 5)))
    assert nodes.reached == {nodes.address("3", usual) for usual in API_PORTS}


@pytest.mark.parametrize("program", DEPLOYED)
@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1:DeprecationWarning")
async def test_clients_need_tls_1_2_and_get_h2_for_grpc(stand_ins, ports, tls):
    async def protocol_of(usual, version):
        context = tls.client_context()
        context.minimum_version = context.maximum_version = version
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        context.set_alpn_protocols(["h2", "http/1.1"])
        async with connected(f"127.0.0.1:{ports[usual]}", context) as wire:
            return wire.writer.get_extra_info("ssl_object").selected_alpn_protocol()

    async with stand_ins():
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            assert await protocol_of("3478", version) == "h2"
        for usual in API_PORTS:
            with pytest.raises((ssl.SSLError, ConnectionResetError)):
                await protocol_of(usual, ssl.TLSVersion.TLSv1_1)


@pytest.mark.parametrize("program", DEPLOYED)
async def test_calls_on_a_lost_machine_end_and_new_ones_pass(name, stand_ins, passes, all_up_except):
    def edit(text):
        """Envoy's pings would end gRPC calls too. nginx relies on its timeout, which takes too long for a test."""
        text = text.replace("{interval: 10s,", f"{{interval: {NEVER_S}s,")
        if name == "haproxy":  # which takes this spelling of 127.0.1.1 for a host name, and treats those differently
            text = text.replace("machine-1", "127.0.257")
        return with_status_page(text).replace("read_timeout 1m", "read_timeout 5s")

    async def watch_on_first_node(path):
        while True:
            nodes.reached.clear()
            nodes.faults.append(Fault.KEEPS_SILENT)
            call = callers.create_task(passes(path, b"stuck"))
            await wait_until(lambda: not nodes.faults)
            if nodes.reached.pop()[0] == HOSTS["1"]:
                return call
            elsewhere.append(call)

    elsewhere = []
    async with stand_ins(edit) as nodes, asyncio.TaskGroup() as callers:
        stuck = [await watch_on_first_node(path) for path in WATCHES]
        async with nodes.lost("1"):
            # Some of these take a kept connection. TCP keepalive does not probe one with unacknowledged data.
            early = [callers.create_task(passes(path, b"early")) for path in READS * 5]
            _, hanging = await asyncio.wait([*stuck, *early], timeout=PATIENCE_S / 2)  # before the client gives up
            assert not hanging
            assert [call.result() for call in stuck] == [False, False]
            if name != "nginx":
                await all_up_except(*(("1", usual) for usual in API_PORTS))
            assert all(await asyncio.gather(*(passes(path, b"new") for path in (*READS, *WRITES) * 5)))
        for call in elsewhere:
            call.cancel()


@pytest.mark.parametrize(("program", "has_tls"), [("haproxy", False)])
async def test_the_plain_file_marks_the_nodes_down_if_they_expect_tls(balancer, ports, all_up_except, tmp_path):
    async with StandInNodes(ports, Tls(tmp_path)).running():
        with balancer():
            await all_up_except(*((node, usual) for node in HOSTS for usual in API_PORTS))


# --- privileges and open ports ---


@pytest.mark.parametrize("has_tls", [True, False])
@pytest.mark.parametrize("program", ["haproxy", "nginx", "nginx-newest"])
async def test_a_balancer_that_root_starts_handles_calls_as_another_user(name, balancer):
    """Envoy cannot change its user, so the README starts it as another one."""
    if os.getuid() != 0:
        pytest.skip("only root can start a program that changes its user")
    with balancer() as process:

        def users():
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
            workers = children if name == "nginx" else [process.pid]
            states = "".join(Path(f"/proc/{pid}/status").read_text() for pid in workers)
            return set(" ".join(re.findall(r"^[UG]id:(.*)$", states, re.MULTILINE)).split())

        # Both listen before they give up root.
        await wait_until(lambda: users() and "0" not in users())


@pytest.mark.parametrize("file", ["haproxy.cfg", "haproxy-tls.cfg"])
def test_the_statistics_of_haproxy_are_on_loopback(file):
    text = (ROOT / "deploy/haproxy" / file).read_text()
    for variable, default in re.findall(r"presetenv (\w+) (\S+)", text):
        text = text.replace(f"${{{variable}}}", default)
    assert re.findall(r'bind "?(\S*):8404', text) == ["127.0.0.1"]


@pytest.mark.parametrize(
    "file", ["envoy/envoy.yaml", "envoy/envoy-tls.yaml", "nginx/nginx.conf", "nginx/nginx-tls.conf"]
)
def test_envoy_and_nginx_open_only_the_ports_of_the_api(file):
    text = (ROOT / "deploy" / file).read_text()
    assert re.findall(r"(?:^ *listen |0\.0\.0\.0, port_value: )(\d+)", text, re.MULTILINE) == list(API_PORTS)
    assert not re.search("^admin:|stub_status", text, re.MULTILINE)

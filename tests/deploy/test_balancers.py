"""Runs each balancer's file in deploy/ through a rolling restart, with only its addresses and folders replaced."""

import asyncio
import os
import re
import secrets
from collections import Counter
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import aiohttp
import grpc
import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from tests.support.client import Client, check_request
from tests.support.cluster_load import load_on
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.processes import OwnProcess, free_port
from tests.support.programs import ROOT

pytestmark = pytest.mark.extended

ENVOY = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "ringward/envoy-1.39.3/envoy/_bin/envoy")
COMMANDS = {
    "envoy/envoy.yaml": [ENVOY, "--disable-hot-restart", "--concurrency", "1", "--config-path"],
    "haproxy/haproxy.cfg": ["haproxy", "-f"],
    "nginx/nginx.conf": ["nginx", "-e", "stderr", "-g", "daemon off; master_process off;", "-c"],
}
MEMBER = {
    "metadata": {"depth": 20},
    "entity": {"type": "group", "id": "users"},
    "permission": "member",
    "subject": {"type": "user", "id": "u0"},
}


@pytest.fixture
def ports():
    """A free port for each usual one. The nodes and the balancer each have a loopback address of their own."""
    return {usual: free_port() for usual in ("3476", "3478", "8404", "9464")}


@pytest.fixture
async def fleet(database, ports, tmp_path):
    peer_port = free_port()
    hosts = {name: f"127.0.1.{name}" for name in "123"}
    options = (
        *(f"--database-uri={database}", "--server-drain-delay=3s", f"--distributed-port={peer_port}"),
        *(f"--grpc-port={ports['3478']}", "--http-enabled=true", f"--http-port={ports['3476']}"),
        *("--metrics-enabled", f"--metrics-port={ports['9464']}", "--server-max-connection-age=2s"),
    )
    nodes = [ClusterNode(name, tmp_path, *options, f"--server-host={host}") for name, host in hosts.items()]
    with fleet_of(nodes, is_wired=False) as made:
        peers = [f"{host}:{peer_port}" for host in hosts.values()]
        for node, address in zip(nodes, peers, strict=True):
            node.point_to(f"static://{','.join(peers)}", address)
            node.start()
        for node in nodes:
            await node.serves(members=3)
        yield made


@contextmanager
def balancer(file, ports, folder, edit=str):
    text = edit((ROOT / "deploy" / file).read_text()).replace("node-", "127.0.1.")
    text = re.sub(r"(?<=listen )|(?<=bind ):", "127.0.0.1:", text).replace("0.0.0.0", "127.0.0.1")
    temporary = (f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    text = re.sub("|".join(ports), lambda usual: str(ports[usual[0]]), text)
    text = text.replace("\nhttp {", f"\npid {folder}/pid;\nhttp {{{''.join(temporary)}")
    config = folder / Path(file).name
    config.write_text(text)
    process = OwnProcess([*map(str, COMMANDS[file]), str(config)], folder / "balancer.log")
    process.start()
    try:
        process.wait_until_listening(ports["3478"])
        yield
    finally:
        process.stop()


@pytest.mark.parametrize("file", COMMANDS)
async def test_a_rolling_restart_fails_no_check(file, fleet, ports, tmp_path):
    answers = Counter()

    async def check_over_rest():
        while not is_over:
            url = f"http://127.0.0.1:{ports['3476']}/v1/tenants/t1/permissions/check"
            async with session.post(url, json=MEMBER) as response:
                answers[(await response.json())["can"] if response.ok else await response.text()] += 1
            await asyncio.sleep(0.005)

    async def gets_both_protocols():
        async with session.get(f"http://127.0.1.{node.name}:{ports['9464']}/metrics") as response:
            lines = re.findall(
                r"^ringward_requests_total.*Permission/Check.* [1-9]", await response.text(), re.MULTILINE
            )
        return all(f'"{transport}"' in "".join(lines) for transport in ("grpc", "http"))

    is_over = False
    with balancer(file, ports, tmp_path):
        async with (
            load_on({"balancer": f"127.0.0.1:{ports['3478']}"}) as load,
            aiohttp.ClientSession() as session,
            asyncio.TaskGroup() as callers,
        ):
            callers.create_task(check_over_rest())
            for node in fleet.nodes:
                assert await asyncio.to_thread(node.end) == 0
                node.start()
                await node.serves(members=3)
                await eventually(gets_both_protocols)
            is_over = True
    # nginx can send a write on a connection that a node is closing, and must not repeat it.
    load.failures = [each for each in load.failures if each.what != "a write" or "nginx" not in file]
    load.ensure_exact()
    assert set(answers) == {"CHECK_RESULT_ALLOWED"}
    assert not any(node.events("a call was refused for its :authority") for node in fleet.nodes)


@pytest.mark.parametrize(("file", "watches"), [("envoy/envoy.yaml", 1100), ("nginx/nginx.conf", 200)])
@pytest.mark.usefixtures("fleet")
async def test_a_check_with_a_long_token_passes_beside_many_watches(file, watches, ports, tmp_path):
    address = f"127.0.0.1:{ports['3478']}"
    own_connection = [("grpc.use_local_subchannel_pool", 1)]
    with balancer(file, ports, tmp_path):
        async with load_on({"balancer": address}), AsyncExitStack() as stack:
            for number in range(watches):
                if number % 600 == 0:
                    channel = await stack.enter_async_context(grpc.aio.insecure_channel(address, own_connection))
                watch = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=PATIENCE_S)
                stack.callback(watch.cancel)
                assert await watch.read()
            client = Client(channel, authorization=f"Bearer {secrets.token_urlsafe(9000)}")
            answer = await client.call("Permission.Check", check_request("group:users#member@user:u0"))
    assert answer.can == CHECK_RESULT_ALLOWED


async def test_a_node_logs_why_it_refuses_the_health_checks_of_envoy(fleet, ports, tmp_path):
    pytest.importorskip("ringward._native")

    def as_generated(text):
        return re.sub(r"(name|cluster): grpc", r'\1: "outbound||ringward"', text).replace("{authority: ringward}", "{}")

    with balancer("envoy/envoy.yaml", ports, tmp_path, as_generated):
        assert "outbound||ringward" in (await fleet["1"].tells("a call was refused for its :authority"))["reason"]

"""Runs a cluster as an operator does: with keys, TLS and any membership backend, under load, and with spare nodes."""

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import count

import grpc
import trustme

from ringward.proto.ringward.v1.inspect_pb2 import DescribeClusterRequest
from tests.integration.cluster.monitoring import (
    _OF_A_BUSY_MACHINE,
    _RULES,
    WITH_SHORT_MEMORY,
    Scraper,
    _series_of,
    following,
)
from tests.support.certificates import Files, issue
from tests.support.client import Client
from tests.support.consul import consul_server
from tests.support.dns_server import dns_server
from tests.support.eventually import wait_until
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import finished
from tests.support.prometheus import promtool
from tests.support.redis import redis_server
from tests.support.serf import serf_agents

SCHEMA = "entity user {} entity doc { relation viewer @user }"
# The load asks each node once, so only forwarded checks hit a cache, and a busy node does not forward cheap ones.
_ALERTS_OF_A_BUSY_MACHINE = (
    "Ringward(Latency.*|EventLoopLag|DispatchFailing|BreakerOpen|StoreSlow|Pool.*|CacheHitsCollapsed)"
)
_TICK_S = 0.1
_PAUSE_S = 0.3
_MINUTES_BEFORE, _MINUTES_OF_STEP, _MINUTES_AFTER = 10, 2, 30


class Deployment:
    """Nodes are named by letters, and are in the zones x, y and z in turn.

    Attributes:
        balanced: The channels to the nodes that get calls.
        key: The one that clients use.
        failing: The findings of that severity that any node of this release has had.
    """

    def __init__(self, stack, folder, database, *, backend, names):
        self.folder, self.ca, self.tls = folder, trustme.CA(), Files(folder)
        self.balanced, self.failures, self.failing = {}, [], []
        self.key = "first" * 8
        self._stack, self._rounds, self._moments, self._dns = stack, 0, [], None
        self._agents = {}
        self._ports = {name: free_port() for name in names}
        self.tls.write(issue(self.ca))
        self.ca.cert_pem.write_to_path(folder / "ca.crt")
        self.write_keys(self.key)
        options = (
            *(f"--database-uri={database}", "--database-max-open-connections=4", "--metrics-enabled"),
            *("--authn-enabled", "--authn-method=preshared", f"--authn-keys-file={folder / 'keys.yaml'}"),
            *("--grpc-tls-enabled", f"--grpc-tls-cert-path={self.tls.cert}", f"--grpc-tls-key-path={self.tls.key}"),
        )
        nodes = [
            ClusterNode(name, folder, *options, f"--metrics-port={port}", f"--distributed-zone={'xyz'[number % 3]}")
            for number, (name, port) in enumerate(self._ports.items())
        ]
        for node, url in zip(nodes, self._backend_urls(backend, nodes), strict=True):
            node.point_to(url, f"127.0.0.1:{node.peer_port}")
        self.fleet = stack.enter_context(fleet_of(nodes, is_wired=False))

    # --- what operators do ---

    def write_keys(self, *keys):
        entries = [{"name": key[:5], "key": key, "roles": ["admin"], "tenants": ["*"]} for key in keys]
        draft = self.folder / "keys.new"
        draft.write_text(json.dumps(entries))
        draft.replace(self.folder / "keys.yaml")

    async def list_in_dns(self, names):
        """With other backends this does nothing."""
        if self._dns:
            records = [f"srv-host=_peers._tcp.ring.test,127.0.0.1,{self.fleet[name].peer_port}" for name in names]
            await asyncio.to_thread(self._dns.serve, *records)

    async def start(self, names, program=WITH_SHORT_MEMORY):
        for name in names:
            self.fleet[name]._program = program
            self.fleet[name].start()
        credentials = grpc.ssl_channel_credentials(self.ca.cert_pem.bytes())
        for name in names:
            await self.fleet[name].serves()
            own_connection = [("grpc.use_local_subchannel_pool", 1)]
            channel = grpc.aio.secure_channel(self.fleet[name].client_address, credentials, own_connection)
            self.balanced[name] = await self._stack.enter_async_context(channel)

    async def stop(self, names):
        await self.stop_calling(names)
        assert not any(await asyncio.gather(*(asyncio.to_thread(self.fleet[name].end) for name in names)))

    async def kill(self, names):
        await self.stop_calling(names)
        for name in names:
            self.fleet[name].stop()
            if self._agents:  # a serf agent that outlives its node goes on listing it
                self._agents[name].stop()

    async def stop_calling(self, names):
        for name in names:
            del self.balanced[name]
        await self.goes_on(_TICK_S)

    async def run(self, *arguments):
        """Run a command of clients on node a."""
        access = (f"--address={self.fleet['a'].client_address}", "--tls-ca=ca.crt", f"--token={self.key}")
        done = await asyncio.to_thread(finished, *arguments, *access, home=self.folder)
        assert done.returncode == 0, done.stderr

    async def cluster(self, *arguments, on="a", exit_code=0):
        """Run ``ringward cluster``, and return all its output."""
        access = (f"--address={self.fleet[on].client_address}", "--tls-ca=ca.crt", f"--token={self.key}")
        done = await asyncio.to_thread(finished, "cluster", *arguments, *access, home=self.folder)
        assert done.returncode == exit_code, done.stderr
        return done.stdout + done.stderr

    # --- what they see ---

    async def ring_is_whole(self):
        for name in self.balanced:
            await self.fleet[name].serves(members=len(self.balanced))

    async def finds(self, kind, severity, *, on=""):
        """Wait until these nodes, by default all that get calls, have a finding."""
        await self._wait_for(lambda found: (kind, severity) in found, on)

    async def is_healthy(self):
        """Wait until no node finds more than a busy machine causes."""
        await self._wait_for(lambda found: {kind for kind, level in found if level != "note"} <= _OF_A_BUSY_MACHINE)

    async def scrape(self):
        """Keep the metrics of this moment for ``verify_alerts``."""
        self._moments.append(await Scraper(self._ports, self).quiet_moment())

    def verify_alerts(self, *expected):
        """Have promtool verify that just these alerts ever fire. The first and the last moment last long."""
        minutes = [_MINUTES_BEFORE, *[_MINUTES_OF_STEP] * (len(self._moments) - 2), _MINUTES_AFTER]
        phases = list(zip(self._moments, minutes, strict=True))
        series = [each for name in self._ports for each in _series_of(name, phases)]
        for each in series:
            if each["series"].startswith("up{"):  # a pod that does not exist is no target
                each["values"] = each["values"].replace("0.000000", "stale")
        busy = f'alertname!~"{_ALERTS_OF_A_BUSY_MACHINE}", kind!~"{"|".join(_OF_A_BUSY_MACHINE)}"'
        query = {
            "expr": f'group by (alertname) (max_over_time(ALERTS{{alertstate="firing", {busy}}}[1d]))',
            "eval_time": f"{sum(minutes) - 1}m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in expected],
        }
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
        file = self.folder / "alerts.json"
        file.write_text(json.dumps({"rule_files": [str(_RULES)], "evaluation_interval": "1m", "tests": [test]}))
        promtool("test", "rules", file)

    # --- the load ---

    def client(self, name, key=""):
        return Client(self.balanced[name], authorization=f"Bearer {key or self.key}")

    def count_successes(self):
        return self._rounds

    async def goes_on(self, seconds):
        goal = self._rounds + seconds / _TICK_S
        await wait_until(lambda: self._rounds >= goal)

    async def follow(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_verdicts())
            await self._send()

    async def _send(self):
        """Write through each node in turn, and check on all. No call may fail."""
        for number in count():
            clients = [self.client(name) for name in self.balanced]
            grant = f"doc:{number}#viewer@user:u{number}"
            await clients[number % len(clients)].write(grant)
            assert all(await asyncio.gather(*(client.can(grant) for client in clients)))
            self._rounds += 1
            await asyncio.sleep(_TICK_S)

    async def _follow_verdicts(self):
        """Ask also the nodes that are joining or leaving."""
        while True:
            for node in self.fleet.nodes:
                with suppress(grpc.aio.AioRpcError):
                    if node.is_running and node._program == WITH_SHORT_MEMORY:
                        await self._findings(node.name)
                await asyncio.sleep(_TICK_S * len(self.balanced))  # each verdict costs calls to all nodes

    async def _findings(self, name):
        credentials = grpc.ssl_channel_credentials(self.ca.cert_pem.bytes())
        own_connection = [("grpc.use_local_subchannel_pool", 1)]
        async with grpc.aio.secure_channel(self.fleet[name].client_address, credentials, own_connection) as channel:
            client = Client(channel, authorization=f"Bearer {self.key}")
            findings = (await client.call("Inspect.DescribeCluster", DescribeClusterRequest())).verdict.findings
        self.failing += [(name, each) for each in findings if each.severity == "failing"]
        return {(each.kind, each.severity) for each in findings}

    async def _wait_for(self, claim, names=""):
        for name in names or [*self.balanced]:
            for _ in range(int(PATIENCE_S / _PAUSE_S)):
                found = await self._findings(name)
                if claim(found):
                    break
                await asyncio.sleep(_PAUSE_S)
            assert claim(found), (name, found)

    def _backend_urls(self, backend, nodes):
        if backend == "serf":
            agents = self._stack.enter_context(serf_agents())
            self._agents = {node.name: agents.new() for node in nodes}
            return [agent.url() for agent in self._agents.values()]
        if backend == "dns":
            self._dns = self._stack.enter_context(dns_server())
            url = f"dns://127.0.0.1:{self._dns.port}/_peers._tcp.ring.test"
        elif backend == "static":
            url = "static://" + ",".join(f"127.0.0.1:{node.peer_port}" for node in nodes)
        else:
            url = self._stack.enter_context({"redis": redis_server, "consul": consul_server}[backend]()).url()
        return [url] * len(nodes)


@asynccontextmanager
async def deployed(folder, database, *, backend="dns", ring="abc", spare="", program=WITH_SHORT_MEMORY):
    """Start the nodes of ``ring``, and put them under load."""
    async with AsyncExitStack() as stack:
        site = Deployment(stack, folder, database, backend=backend, names=ring + spare)
        await site.list_in_dns(ring)
        await site.start(ring, program)
        await site.ring_is_whole()
        await site.client("a").write_schema(SCHEMA)
        async with following(site):
            await site.scrape()
            yield site
        assert not site.fleet.troubles(), site.fleet.troubles()

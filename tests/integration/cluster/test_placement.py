"""Only the owners of a tenant load it, and only they need the database for its checks."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import pytest

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.routing.placement import _placement_owners, routing_key
from ringward.cluster.member import Member
from ringward.model.tuples import SubjectRef
from tests.support.cluster_load import SCHEMA, client_of
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.processes import free_port
from tests.support.proxy import Proxy


async def loaded_tenants(port: int) -> float:
    async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/metrics") as response:
        lines = (await response.text()).splitlines()
    (line,) = [line for line in lines if line.startswith('ringward_index_tenants{state="complete"}')]
    return float(line.split()[1])


@pytest.mark.extended
async def test_a_small_tenant_is_loaded_by_its_owners_only(database_uri: str, tmp_path: Path) -> None:
    ports = {name: free_port() for name in "abcd"}
    options = (f"--database-uri={database_uri}", "--metrics-enabled")
    nodes = [ClusterNode(name, tmp_path, *options, f"--metrics-port={port}") for name, port in ports.items()]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("abcd")
        async with client_of(fleet["a"].client_address) as client:
            await client.write_schema(SCHEMA)
            await client.write("doc:1#viewer@user:0")
        for node in nodes:
            async with client_of(node.client_address) as client:
                for user in [*range(20), *[0] * 10]:  # each node also evaluates a hot question itself
                    assert await client.can(f"doc:1#view@user:{user}") is (user == 0)
        owners = _placement_owners(Ring.of(Member(node.address) for node in nodes), "t1", 1)

        async def only_owners_hold_it() -> bool:
            return [await loaded_tenants(port) for port in ports.values()] == [node.address in owners for node in nodes]

        await eventually(only_owners_hold_it)
        assert not fleet.troubles()


@pytest.mark.slow
async def test_a_node_cut_off_from_the_database_forwards_checks(database_uri: str, tmp_path: Path) -> None:
    server = urlsplit(database_uri).netloc.rpartition("@")[2]
    async with Proxy(server).running() as proxy:
        entry = ClusterNode("a", tmp_path, f"--database-uri={database_uri.replace(server, proxy.address)}")
        owner = ClusterNode("b", tmp_path, f"--database-uri={database_uri}")
        with fleet_of([entry, owner]) as fleet:
            await fleet.begins_anew("ab")
            ring = Ring.of(Member(node.address) for node in fleet.nodes)
            subjects = (SubjectRef("user", str(number)) for number in range(100))
            user = next(one.id for one in subjects if ring.owner(routing_key("t1", one)) == owner.address)
            async with client_of(entry.client_address) as client, client_of(owner.client_address) as writer:
                await writer.write_schema(SCHEMA)
                assert not await client.can(f"doc:2#view@user:{user}")
                proxy.passes.clear()
                await writer.write(f"doc:2#viewer@user:{user}")
                assert [await client.can(f"doc:2#view@user:{user}") for _ in range(10)] == [True] * 10
                proxy.passes.set()

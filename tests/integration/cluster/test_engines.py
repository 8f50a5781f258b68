"""Whole clusters by each engine that is a server of its own: nodes find each other, lose one, and lose the engine."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.cluster_load import ensure_soon, load_on
from tests.support.consul import consul_server
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, Fleet, addresses, fleet_of
from tests.support.redis import redis_server
from tests.support.serf import serf_agents


@contextmanager
def nodes_by(engines: Sequence[str], database_uri: str, folder: Path) -> Iterator[Fleet]:
    """Nodes a, b and c, each told of one of three engines; running."""
    with ExitStack() as stack:
        nodes = [ClusterNode(name, folder, f"--database-uri={database_uri}") for name in "abc"]
        for node, engine in zip(nodes, engines, strict=True):
            node.point_to(engine, f"127.0.0.1:{node.peer_port}")
        fleet = stack.enter_context(fleet_of(nodes, is_wired=False))
        for node in nodes:
            node.start()
        yield fleet
        assert not fleet.troubles()


async def loses_one(fleet: Fleet) -> None:
    """All see each other; one is killed, and the others have a ring of two, without anybody's loss."""
    for name in "abc":
        await fleet[name].serves(members=3)
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        fleet["c"].stop()
        for name in "ab":
            await fleet[name].serves(members=2)
        await ensure_soon(load, "a", "b")
    load.ensure_exact(may_fail="c")
    assert await unreachable(fleet["a"]) == [f"127.0.0.1:{fleet['c'].peer_port}"]


async def unreachable(node: ClusterNode) -> list[str]:
    return [one.address for one in (await node.describe_cluster()).nodes if one.state == "unreachable"]


@pytest.mark.slow
async def test_an_idle_node_that_leaves_is_not_reported_unreachable(database_uri: str, tmp_path: Path) -> None:
    with serf_agents() as agents, nodes_by([agents.new().url() for _ in "abc"], database_uri, tmp_path) as fleet:
        for name in "abc":
            await fleet[name].serves(members=3)
        assert await asyncio.to_thread(fleet["c"].end) == 0
        await fleet["a"].tells("a peer leaves", peer=f"127.0.0.1:{fleet['c'].peer_port}")

        async def is_forgotten() -> bool:
            return len((await fleet["a"].describe_cluster()).nodes) == 2

        await eventually(is_forgotten)
        assert await unreachable(fleet["a"]) == []


@pytest.mark.slow
async def test_nodes_that_find_each_other_by_serf(database_uri: str, tmp_path: Path) -> None:
    with serf_agents() as agents:
        engines = [agents.new().url() for _ in "abc"]
        with nodes_by(engines, database_uri, tmp_path) as fleet:
            await loses_one(fleet)


@pytest.mark.extended
async def test_nodes_that_find_each_other_by_consul(database_uri: str, tmp_path: Path) -> None:
    with consul_server() as consul:
        engines = [consul.url(), *[consul.url(options="check=grpc")] * 2]
        with nodes_by(engines, database_uri, tmp_path) as fleet:
            await loses_one(fleet)


@pytest.mark.extended
async def test_nodes_that_lose_redis_keep_the_ring_they_have_and_find_each_other_by_it_again(
    database_uri: str, tmp_path: Path
) -> None:
    with redis_server() as redis, nodes_by([redis.url()] * 3, database_uri, tmp_path) as fleet:
        for name in "abc":
            await fleet[name].serves(members=3)
        async with load_on(addresses(fleet)) as load:
            await load.goes_on("a", "b", "c")
            redis.stop()
            for name in "abc":
                await fleet[name].tells("following the members of the cluster fails; tried again until it works")
            await ensure_soon(load, "a", "b", "c")
            assert [fleet[name].members for name in "abc"] == [3, 3, 3]
            redis.start()
            await ensure_soon(load, "a", "b", "c")
            fleet["c"].stop()
            for name in "ab":
                await fleet[name].serves(members=2)
        load.ensure_exact(may_fail="c")

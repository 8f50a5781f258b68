"""Nodes that join, leave and are restarted one after the other: keys change hands, no answer is wrong, no call lost."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.client import Client
from tests.support.cluster_load import BALANCED, Load, client_of, ensure_soon, load_on
from tests.support.fleet import Fleet, addresses


@pytest.mark.extended
async def test_a_node_that_joins_has_loaded_its_tenants_before_it_serves(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load, client_of(fleet["a"].client_address) as client:
        await load.goes_on("a", "b", "c", more=100)
        for _ in range(35):  # enough to spread the tenant over all nodes, and for the new node to own some questions
            await asyncio.gather(*(client.can(f"doc:1#view@user:{user}") for user in range(80)))
        fleet["d"].start()
        await fleet["d"].serves(members=4)
        (loaded,) = fleet["d"].events("tenants were preloaded")
        assert loaded["complete"] == 1
        order = [event["event"] for event in fleet["d"].events()]
        assert order.index("tenants were preloaded") < order.index("joined the cluster") < order.index("node started")
        for name in "abc":
            await fleet[name].serves(members=4)
        await ensure_soon(load, "a", "b", "c")
    load.ensure_exact()


@pytest.mark.extended  # a longer variant of the test above
async def test_answers_stay_exact_when_a_node_joins_under_load(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c", more=100)
        fleet["d"].start()
        await fleet["d"].serves(members=4)
        async with load_on({"d": fleet["d"].client_address}, beside=load):
            await load.goes_on("a", "b", "c", "d", more=100)
    load.ensure_exact()


@pytest.mark.slow
async def test_a_leaving_node_drains_without_losing_calls(fleet: Fleet) -> None:
    async with load_on(addresses(fleet, "ab")) as load, client_of(fleet["c"].client_address) as client:
        await load.goes_on("a", "b")
        async with asking(client) as asked:
            code = await asyncio.to_thread(fleet["c"].end)
        assert code == 0
        assert asked.count(True) > 10
        assert asked.count(False) == 1, "calls were served until the node refused them, and not cut off"
        for name in "ab":
            await fleet[name].serves(members=2)
        await ensure_soon(load, "a", "b")
    load.ensure_exact()


@pytest.mark.extended
async def test_restarting_all_nodes_one_after_the_other_loses_no_call(fleet: Fleet) -> None:
    """Clients call by a list of all nodes; what was sent to one is not sent again to another."""
    everybody = "ipv4:" + ",".join(addresses(fleet).values())
    async with load_on({"all": everybody}, *BALANCED) as load:
        for name in "abc":
            await load.goes_on("all")
            assert await asyncio.to_thread(fleet[name].end) == 0
            fleet[name].start()
            await fleet[name].serves()
            await asyncio.sleep(1)  # a balancer needs a moment to see it
        await ensure_soon(load, "all")
    load.ensure_exact()


@asynccontextmanager
async def asking(client: Client) -> AsyncIterator[list[bool]]:
    """Ask one after the other whether there are any refusals, until there is one: whether each call was served."""
    served: list[bool] = []

    async def ask() -> None:
        load = Load()
        while all(served):
            served.append(await load.outcome("", "a check", client.can("doc:1#view@user:1")) is not None)

    async with asyncio.TaskGroup() as group:
        group.create_task(ask())
        yield served

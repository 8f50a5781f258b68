"""Nodes that die, stand still, are cut off, under a load that knows every right answer: none is ever wrong.

Nobody but the clients of the node in question may notice, and they only while it is away.
"""

from __future__ import annotations

import asyncio

import pytest

from tests.support.cluster_load import ensure_soon, load_on
from tests.support.fleet import Fleet, addresses


async def test_killed_node_fails_only_its_own_calls(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        fleet["c"].stop()
        await ensure_soon(load, "a", "b")
        for name in "ab":
            await fleet[name].serves(members=2)
        await ensure_soon(load, "a", "b")
        fleet["c"].start()
        await fleet["c"].serves(members=3)
        for name in "ab":
            await fleet[name].serves(members=3)
        await ensure_soon(load, "a", "b", "c")
    load.ensure_exact(may_fail="c")


@pytest.mark.slow
async def test_paused_node_is_bypassed_and_is_exact_when_it_resumes(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        with fleet["c"].frozen():  # perhaps inside a transaction, whose locks then hold up the writes of the others
            await ensure_soon(load, "a", "b", untimed="a write")
            for name in "ab":
                await fleet[name].serves(members=2)
            await ensure_soon(load, "a", "b", untimed="a write")
        for name in "abc":
            await fleet[name].serves(members=3)
        await ensure_soon(load, "a", "b", "c", untimed="a write")
    load.ensure_exact(may_fail="c")


async def test_both_sides_of_a_partition_keep_serving(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        fleet.cables.separate("ab", "c")
        await ensure_soon(load, "a", "b", "c")
        for name in "ab":
            await fleet[name].serves(members=2)
        await ensure_soon(load, "a", "b", "c")
        fleet.cables.mend()
        for name in "abc":
            await fleet[name].serves(members=3)
        await ensure_soon(load, "a", "b", "c")
    load.ensure_exact()


@pytest.mark.slow  # a variant of the test above
async def test_isolated_nodes_keep_serving(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        fleet.cables.separate("a", "b", "c")
        await ensure_soon(load, "a", "b", "c")
        await asyncio.sleep(2)
        await ensure_soon(load, "a", "b", "c")
        fleet.cables.mend()
        await ensure_soon(load, "a", "b", "c")
    load.ensure_exact()


@pytest.mark.extended  # may wait for over a minute
async def test_partial_partition_gives_different_rings_and_equal_answers(fleet: Fleet) -> None:
    async with load_on(addresses(fleet)) as load:
        await load.goes_on("a", "b", "c")
        fleet.cables.separate("a", "b")
        for name in "ab":
            await fleet[name].serves(members=2)
        assert fleet["c"].members == 3
        await ensure_soon(load, "a", "b", "c")
        fleet.cables.mend()
        for name in "ab":
            await fleet[name].serves(members=3)
        await ensure_soon(load, "a", "b", "c")
    load.ensure_exact()

"""A node that stays silent past the grace period makes the verdict "failing", until it returns or is drained."""

import asyncio

import pytest

from tests.integration.cluster.deployment import deployed
from tests.integration.cluster.monitoring import WITH_SHORT_MEMORY
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.programs import FORKED

pytestmark = pytest.mark.extended

IMPATIENT = (
    "from ringward.cluster.membership import absences, member_table; "
    f"absences.GRACE_S = member_table._RENEWAL_S = 2; {WITH_SHORT_MEMORY}"
)
FORKED[IMPATIENT] = ""


@pytest.mark.parametrize("backend", ["static", "dns", "redis", "consul", "serf"])
async def test_a_lost_node_is_failing_and_alerts_until_it_is_drained(tmp_path, database, backend):
    async with deployed(tmp_path, database, backend=backend, program=IMPATIENT) as site:
        await site.kill("c")
        await site.list_in_dns("ab")
        await site.ring_is_whole()
        await site.finds("node_unreachable", "failing")
        await site.scrape()
        assert "--force" in await site.cluster("drain", site.fleet["c"].address, exit_code=1)
        assert "Verdict: failing" in await site.cluster("status")
        assert "was not stopped" in await site.cluster("drain", "--force", site.fleet["c"].address)
        await site.is_healthy()
    await asyncio.to_thread(site.verify_alerts, "RingwardFinding", "RingwardRingShrunk", "RingwardZoneLost")


async def test_a_node_that_never_saw_the_lost_one_passes_the_drain_on(tmp_path, database):
    async with deployed(tmp_path, database, program=IMPATIENT) as site:
        await site.kill("c")
        await site.list_in_dns("ab")
        await site.stop("b")
        await site.start("b", IMPATIENT)
        await site.ring_is_whole()
        await site.finds("node_unreachable", "failing", on="a")
        await site.cluster("drain", "--force", site.fleet["c"].address, on="b")
        await site.is_healthy()


async def test_the_last_node_can_drain_its_only_peer(tmp_path, database):
    async with deployed(tmp_path, database, backend="static", ring="ab", program=IMPATIENT) as site:
        await site.kill("b")
        await site.finds("node_unreachable", "failing")
        await site.cluster("drain", "--force", site.fleet["b"].address)
        await site.ring_is_whole()
        await site.is_healthy()


async def test_a_drain_fails_if_a_member_cannot_be_told(tmp_path, database):
    async with deployed(tmp_path, database, program=IMPATIENT) as site:
        await site.kill("b")
        await site.finds("node_unreachable", "failing", on="a")
        await site.stop_calling("c")
        with site.fleet["c"].frozen():
            said = await site.cluster("drain", "--force", site.fleet["b"].address, exit_code=1)
        assert site.fleet["c"].address in said


async def test_a_frozen_node_is_failing_even_if_another_joins(tmp_path, database):
    async with deployed(tmp_path, database, spare="d", program=IMPATIENT) as site:
        await site.stop_calling("c")
        with site.fleet["c"].frozen():
            await site.list_in_dns("abcd")
            await site.start("d", IMPATIENT)
            await site.ring_is_whole()
            await site.finds("node_unreachable", "failing")
        await site.is_healthy()


async def test_nodes_that_do_not_come_up_or_back_are_reported(tmp_path, database):
    async with deployed(tmp_path, database, spare="d", program=IMPATIENT) as site:
        await site.list_in_dns("abcd")
        await site.stop("c")
        await site.finds("node_unreachable", "failing")
        await site.finds("node_left", "degraded")
        await site.scrape()
        await site.start("cd", IMPATIENT)
        await site.is_healthy()
    await asyncio.to_thread(site.verify_alerts, "RingwardFinding")


async def test_both_sides_of_a_partition_are_failing(tmp_path, database):
    nodes = [ClusterNode(name, tmp_path, f"--database-uri={database}", program=IMPATIENT) for name in "abc"]

    async def failing():
        views = await asyncio.gather(*(node.describe_cluster() for node in nodes))
        return {view.verdict.state == "failing" for view in views}

    async def all_are():
        return await failing() == {True}

    async def none_is():
        return await failing() == {False}

    with fleet_of(nodes) as fleet:
        await fleet.begins_anew()
        fleet.cables.separate("ab", "c")
        await eventually(all_are)
        fleet.cables.mend()
        await eventually(none_is)

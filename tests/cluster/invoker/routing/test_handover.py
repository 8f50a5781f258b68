"""While an owner loads a tenant, a node that holds the tenant answers its checks and lookups."""

import pytest

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.handover import Handover, Holdings
from ringward.cluster.invoker.routing.route import Route
from ringward.cluster.member import Member
from ringward.cluster.task_group import kept_running
from ringward.model.check import Context
from ringward.model.current_call import EXACT
from ringward.model.lookup import EntitiesRequest
from ringward.model.tuples import RelationTuple, SubjectRef
from tests.support.pipeline import Pipeline, request
from tests.support.two_stacks import ME, PEER, TwoStacks

THIRD = "third:5000"
ANN = SubjectRef("user", "ann")


class Nodes(TwoStacks):
    """third: the holdings of a third member; None if it does not report any."""

    def __init__(self, storage):
        super().__init__(storage)
        self.ring = Ring.of(map(Member, (ME, PEER, THIRD)))
        self.third = Holdings(["t1"], [])
        self.checks = self.fetches = 0
        self.calls.is_loading = self.peer.indexes.is_loading

    async def answerer(self, owner, **options):
        """The node that answers a new check of an owner."""
        self.asked.clear()
        self.checks += 1
        await self.invoker.check(request(self.user_of(owner), member=f"doc:{self.checks}#view", **options))
        assert not self.routed.counts.unanswered
        return self.asked[0] if self.asked else ME

    async def poll(self):
        await self.routed.handover.poll(self._fetch)

    async def _fetch(self, address, tenants):
        self.fetches += 1
        if address == PEER:
            return Handover(self, PEER, self.peer.tenants).holdings(tenants)
        if self.third is None:
            raise NoAnswer("it is down")
        return self.third


@pytest.fixture
async def nodes(storage):
    async with Nodes(storage).connected() as nodes:
        yield nodes


async def finish_loading(stack):
    async with kept_running(stack.indexes.run):
        await stack.indexes.settled()


async def start_loading(nodes, owner):
    assert [await nodes.answerer(owner) for _ in range(2)] == [owner] * 2
    await nodes.poll()


@pytest.mark.parametrize("owner", [ME, PEER])
async def test_the_owner_takes_over_once_it_holds_the_tenant(nodes, owner):
    await start_loading(nodes, owner)
    assert await nodes.answerer(owner) == THIRD
    await finish_loading(nodes.local)
    await finish_loading(nodes.peer)
    await nodes.poll()
    fetches = nodes.fetches
    assert await nodes.answerer(owner) == owner
    await nodes.poll()
    assert nodes.fetches == fetches


async def test_a_called_node_that_holds_the_tenant_answers_itself(nodes):
    await nodes.answerer(ME)
    await finish_loading(nodes.local)
    await start_loading(nodes, PEER)
    assert await nodes.answerer(PEER) == ME
    assert (nodes.routed.counts.owned, nodes.routed.counts.near) == (1, 1)
    assert await nodes.answerer(THIRD) == THIRD


@pytest.mark.parametrize("owner", [ME, PEER])
@pytest.mark.parametrize("third", [None, Holdings([], []), Holdings([], ["t1"])])
async def test_without_a_holder_the_owner_answers(nodes, owner, third):
    nodes.third = third
    await start_loading(nodes, owner)
    assert await nodes.answerer(owner) == owner


@pytest.mark.parametrize("owner", [ME, PEER])
async def test_without_an_index_nobody_is_polled(nodes, owner):
    nodes.local.indexes.budget.max_bytes = nodes.peer.indexes.budget.max_bytes = 0
    await start_loading(nodes, owner)
    assert (await nodes.answerer(owner), nodes.fetches) == (owner, 0)


async def test_a_holder_that_has_left_is_not_asked(nodes):
    await start_loading(nodes, PEER)
    nodes.ring = Ring.of(map(Member, (ME, PEER)))
    assert await nodes.answerer(PEER) == PEER


async def test_a_large_context_stays_on_a_loading_node(nodes):
    await start_loading(nodes, ME)
    context = Context(tuple(RelationTuple("doc", str(number), "viewer", "user", "ann") for number in range(1_001)))
    assert await nodes.answerer(ME, context=context) == ME


@pytest.mark.parametrize(("owner", "placed"), [(ME, None), (PEER, PEER)])
async def test_lookups_go_to_a_holder(nodes, owner, placed):
    nodes.routed.placement.holder = lambda *_, **__: placed
    await start_loading(nodes, owner)
    assert nodes.routed.route(EntitiesRequest("t1", "doc", "view", ANN, 20), EXACT) == Route("loading_owner", (THIRD,))


async def test_a_tenant_stays_pinned_while_peers_ask_about_its_load(storage):
    pipeline = Pipeline(storage, is_placed_here=lambda _: False)
    handover = Handover(None, ME, pipeline.tenants)
    pipeline.indexes.pin("t1")
    await pipeline.can("ann")
    pipeline.skipped_s = 3600
    assert handover.holdings(["t1"]).loading == {"t1"}
    await finish_loading(pipeline)
    assert (pipeline.indexes.active, len(pipeline.indexes.budget._evictable())) == (["t1"], 0)
    pipeline.skipped_s = 7200
    assert (pipeline.indexes.active, len(pipeline.indexes.budget._evictable())) == ([], 1)

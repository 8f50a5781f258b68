"""Where answers go on in an outage, the other members read a write back before it is acknowledged."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from ringward.api.rpc import peer_calls
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads import outage
from ringward.model.check import Verdict
from ringward.model.current_call import EXACT, StalenessBound
from ringward.storage.sqlite import SqliteStorage
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S
from tests.support.pipeline import request, write
from tests.support.two_stacks import PEER, TwoStacks

SCHEMA = "entity user {} entity doc { relation viewer @user  permission view = viewer }"
GRANT = "doc:1#viewer@user:ann"
IN_OUTAGE = StalenessBound(outage_s=300)


@pytest.fixture
async def storage(monkeypatch):
    monkeypatch.setattr(peer_calls, "_READ_BACK_S", NEVER_S)
    opened = await SqliteStorage.open(None)
    await opened.schemas.write("t1", SCHEMA)
    await write(opened, GRANT)
    yield opened
    await opened.close()


async def load(stack):
    await stack.invoker().check(request("ann"))
    async with kept_running(stack.indexes.run):
        await stack.indexes.settled()


@asynccontextmanager
async def holding(storage, staleness=IN_OUTAGE):
    """Yield a node that holds the tenant, and so needs no peer in an outage."""
    async with TwoStacks(storage, staleness=staleness).connected() as node:
        await load(node.local)
        yield node


async def revoke(node):
    async with node.invoker.writes.writing("t1"):
        await write(node.store.storage, deleted=[GRANT])


async def peer_allows_in_outage(node):
    node.peer_store.trouble = "refuses"
    results = await node.peer.invoker().check(request("ann"), IN_OUTAGE)
    assert results.state.is_writer_lost
    return results.answers[0].outcome is Verdict.ALLOWED


async def test_a_member_that_holds_the_tenant_shows_the_last_write(storage):
    async with holding(storage) as node:
        await load(node.peer)
        await revoke(node)
        assert not await peer_allows_in_outage(node)


async def test_a_member_that_has_only_cached_an_answer_shows_the_last_write(storage):
    async with holding(storage) as node:
        await node.peer.invoker().check(request("ann"))
        await revoke(node)
        assert not await peer_allows_in_outage(node)


async def test_a_member_shows_a_write_that_has_overtaken_its_first_head(storage):
    async def read_slowly(*arguments):
        del node.peer_store.read_head
        update = await storage.read_head(*arguments)
        has_read.set()
        await wait_until(lambda: bool(calls))
        return update

    def note_call(*arguments):
        calls.append(begin(*arguments))
        return calls[-1]

    has_read = asyncio.Event()
    calls = []
    node = TwoStacks(storage, staleness=IN_OUTAGE)
    begin, node.calls.new_call = node.calls.new_call, note_call
    async with node.connected():
        await load(node.local)
        node.peer_store.read_head = read_slowly
        first_check = asyncio.create_task(node.peer.invoker().check(request("ann")))
        await has_read.wait()
        await revoke(node)
        assert calls
        await first_check
        assert not await peer_allows_in_outage(node)


async def test_a_member_that_does_not_know_the_tenant_reads_nothing(storage):
    async with holding(storage) as node:
        await revoke(node)
        assert (node.asked, node.peer_store.reads) == ([PEER], 0)


@pytest.mark.parametrize("staleness", [EXACT, StalenessBound(usual_s=5)])
async def test_without_an_outage_bound_no_member_is_asked(storage, staleness):
    async with holding(storage, staleness) as node:
        await load(node.peer)
        await revoke(node)
        assert not node.asked


async def test_a_write_gives_a_member_half_a_second(storage):
    async with holding(storage) as node:
        await revoke(node)
        assert [timeout_s for _, timeout_s in node.sent] == [0.5]


@pytest.mark.parametrize("is_cut_off", [False, True])
async def test_a_slow_member_is_skipped_only_if_it_has_lost_the_writer(storage, monkeypatch, is_cut_off):
    async with holding(storage) as node:
        await load(node.peer)
        node.avoids_slow_peer = True
        node.connection._clock = lambda: 0.0  # the pause does not end
        node.peer_store.trouble = "hangs"
        monkeypatch.setattr(peer_calls, "_READ_BACK_S", 0.001)
        if is_cut_off:
            with monkeypatch.context() as patch:
                patch.setattr(outage, "PATIENCE_S", 0.001)
                await node.peer.heads.read_unless_lost([])
        for _ in range(4):
            await revoke(node)
        assert len(node.sent) == (2 if is_cut_off else 4)

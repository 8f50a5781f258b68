"""A node that has lost the writer asks its peers, and answers from memory only if none of them answers exactly."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer, PendingResult
from ringward.cluster.invoker.routing import connected_peers
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.member import Member
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads import outage
from ringward.model.check import Context, Question, Verdict
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import NotFound, OutsideSchema, Unavailable
from ringward.model.lookup import PageOf
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import PermissionLookupEntityRequest
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.storage.sqlite import SqliteStorage
from tests.api.rpc.forwarded_methods import (
    ANN,
    DOC,
    ENTITIES,
    GRANT,
    IN_OUTAGE,
    METHODS,
    SCHEMA,
    load_tenant,
    views,
)
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S
from tests.support.pipeline import request, write
from tests.support.two_stacks import ME, PEER, TwoStacks

THIRD = "third:5000"
STREAM = PermissionLookupEntityRequest(
    tenant_id="t1", metadata={"depth": 20}, entity_type="doc", permission="view", subject={"type": "user", "id": "ann"}
)

every_method = pytest.mark.parametrize("method", METHODS)


@pytest.fixture
async def storage():
    storage = await SqliteStorage.open(None)
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, GRANT)
    yield storage
    await storage.close()


@asynccontextmanager
async def holding(storage, **options):
    """Yield a node that owns every check. It and its peer hold the tenant."""
    async with TwoStacks(storage, staleness=IN_OUTAGE, **options).connected() as node:
        node.routed.placement.place = lambda *_: (ME, "owner")
        await load_tenant(node.local)
        await load_tenant(node.peer)
        yield node


@pytest.fixture
async def node(storage):
    async with holding(storage) as node:
        yield node


async def lose_writer(node, *, on_peer_too=False):
    node.store.trouble = "refuses"
    await node.local.heads.read_unless_lost([])
    if on_peer_too:
        node.peer_store.trouble = "refuses"
        await node.peer.heads.read_unless_lost([])


async def is_allowed(checked):
    return (await checked).answers[0].outcome is Verdict.ALLOWED


def calls_sent(node):
    return sum(not ask.options or ask.options.method != pb.METHOD_WRITER_STATUS for ask, _ in node.sent)


@every_method
@pytest.mark.parametrize("bound", [IN_OUTAGE, EXACT], ids=["outage bound", "exact"])
async def test_a_revocation_through_a_peer_counts(storage, node, method, bound):
    assert await views(node, method, bound)
    node.store.trouble = "refuses"
    await write(storage, deleted=[GRANT])
    # The first call finds the outage itself.
    assert [await views(node, method, bound) for _ in range(2)] == [False, False]
    assert node.routed.reasons["peer", "exact_peer"] == 2
    assert not node.local.resolver.reused_in_outage


@pytest.mark.parametrize("method", ["check", "subject_permission", "lookup_entity"])
async def test_a_revocation_counts_if_the_database_hangs(storage, node, method, monkeypatch):
    monkeypatch.setattr(outage, "PATIENCE_S", 0.01)
    node.store.trouble = "hangs"
    node.peer.heads.outage.record_read(NEVER_S)  # so that a busy machine is no outage for the peer
    await write(storage, deleted=[GRANT])
    assert not await views(node, method, IN_OUTAGE)


@pytest.mark.parametrize("method", ["check", "subject_permission", "lookup_entity", "stream"])
async def test_a_call_that_the_outage_interrupts_asks_the_peers(storage, node, method, monkeypatch):
    is_waiting = asyncio.Event()

    async def read_forever(*_, **__):
        is_waiting.set()
        monkeypatch.undo()
        await asyncio.Event().wait()

    async def streams():
        with in_call(bound=IN_OUTAGE):
            return [each async for each in node.permission.lookup_entity_stream(STREAM)]

    monkeypatch.setattr(node.invoker._evaluator, "evaluate", lambda *_: PendingResult(read_forever))
    monkeypatch.setattr(node.invoker.lookups, "entities", read_forever)
    async with asyncio.TaskGroup() as group:
        if method == "check":
            # As after a batch, whose head read lets the check begin at once.
            arrived = node.local.tenants.now()
            await node.local.tenants.read_heads("t1")
            allows = group.create_task(is_allowed(node.invoker.submit(request("ann"), arrived, IN_OUTAGE)))
        else:
            allows = group.create_task(streams() if method == "stream" else views(node, method, IN_OUTAGE))
        await is_waiting.wait()
        await write(storage, deleted=[GRANT])
        await lose_writer(node)
    assert not allows.result()


@pytest.mark.parametrize("forwarding", Forwarding)
async def test_hot_and_cheap_checks_are_forwarded_too(storage, forwarding):
    async with holding(storage, forwarding=forwarding) as node:
        node.routed.placement.place = lambda *_: (PEER, "owner")
        node.pacer.is_busy = True
        assert all([await views(node, "check", IN_OUTAGE) for _ in range(8)])
        node.store.trouble = "refuses"
        await write(storage, deleted=[GRANT])
        assert not any([await views(node, "check", IN_OUTAGE) for _ in range(8)])


async def test_a_large_context_is_forwarded_too(storage, node):
    context = Context(tuples=tuple(RelationTuple.parse(f"doc:x{each}#editor@user:bob") for each in range(1001)))
    await lose_writer(node)
    await write(storage, deleted=[GRANT])
    assert not await views(node, "check", IN_OUTAGE, context=context)


async def test_a_check_outside_a_batch_finds_the_outage(storage, node):
    node.store.trouble = "refuses"
    await write(storage, deleted=[GRANT])
    results = await node.invoker.check(request("ann"), IN_OUTAGE)
    assert (results.answers[0].outcome, results.state.age_s) == (Verdict.DENIED, None)


async def test_a_stream_and_later_pages_show_revocations(storage, node):
    await write(storage, "doc:2#viewer@user:ann", "doc:3#viewer@user:ann")
    with in_call(bound=IN_OUTAGE) as call:
        first = await node.permission.lookup_entity(PageOf(ENTITIES, 1))
        node.store.trouble = "refuses"
        await write(storage, deleted=["doc:2#viewer@user:ann"])
        assert [each.entity_id async for each in node.permission.lookup_entity_stream(STREAM)] == ["1", "3"]
        further = PermissionLookupEntityRequest(continuous_token=first.continuous_token)
        further.MergeFrom(STREAM)
        assert (await node.permission.lookup_entity(node.permission.lookup_entity.form(further))).entity_ids == ["3"]
    assert call.age_s is None


@every_method
async def test_a_token_of_a_later_write_is_served(storage, node, method):
    await lose_writer(node)
    assert not await views(node, method, IN_OUTAGE, snap_token=await write(storage, deleted=[GRANT]))


@every_method
async def test_peers_answer_after_the_outage_bound_has_passed(node, method):
    await lose_writer(node)
    node.now_s += 2 * IN_OUTAGE.outage_s
    assert await views(node, method, IN_OUTAGE)


@every_method
async def test_the_deletion_of_the_tenant_counts(storage, node, method):
    await lose_writer(node)
    await storage.tenants.delete("t1")
    with pytest.raises(NotFound, match="has no schema"):
        await views(node, method, IN_OUTAGE)


async def test_a_permission_that_was_removed_is_not_allowed_from_memory(storage, node):
    await lose_writer(node)
    await storage.schemas.write("t1", SCHEMA.replace("permission view =", "permission read ="))
    with pytest.raises(OutsideSchema, match="no permission 'view'"):
        await views(node, "check", IN_OUTAGE)
    with in_call(bound=IN_OUTAGE):
        assert [*(await node.permission.subject_permission(METHODS["subject_permission"][0])).results] == ["read"]


async def test_a_bad_item_does_not_send_a_bulk_check_to_memory(storage, node):
    await lose_writer(node)
    await write(storage, "doc:1#editor@user:ann", deleted=[GRANT])
    asked = request("ann").with_questions(*(Question(DOC, name, ANN) for name in ("view", "typo", "editor")))
    view, typo, editor = (await node.invoker.check(asked, IN_OUTAGE)).answers
    assert (view.outcome, type(typo.outcome), editor.outcome) == (Verdict.DENIED, OutsideSchema, Verdict.ALLOWED)


@every_method
async def test_a_third_node_answers_if_the_owner_is_cut_off_too(storage, node, method):
    async with TwoStacks(storage).connected() as third:
        node.ring = Ring.of([Member(ME), Member(PEER), Member(THIRD)])
        node.routed.placement.place = lambda *_: (PEER, "owner")
        node.at = {PEER: node, THIRD: third}.get
        await lose_writer(node, on_peer_too=True)
        await write(storage, deleted=[GRANT])
        assert not await views(node, method, IN_OUTAGE)


async def test_a_call_that_accepts_the_age_at_any_time_asks_no_peer(node):
    await lose_writer(node)
    assert await views(node, "check", StalenessBound(60, 60))
    assert not node.sent


@every_method
@pytest.mark.parametrize("peer", ["cut off", "down"])
async def test_memory_answers_if_no_peer_can_and_polls_spare_the_calls(node, method, peer):
    await lose_writer(node, on_peer_too=True)
    node.fails = NoAnswer("down") if peer == "down" else None
    assert await views(node, method, IN_OUTAGE)
    async with kept_running(node.routed.connected.poll_during_outage):
        await wait_until(lambda: not node.routed.connected.candidates())
        node.sent.clear()
        assert await views(node, method, IN_OUTAGE)
    assert not calls_sent(node)


@pytest.mark.parametrize("method", ["check", "lookup_entity"])
async def test_a_peer_that_keeps_working_leaves_time_for_an_answer_from_memory(node, method):
    await lose_writer(node)
    node.peer_store.trouble = "hangs"
    with in_call(bound=IN_OUTAGE) as call:
        call.set_deadline(0.02)
        asked = PageOf(ENTITIES, 5) if method == "lookup_entity" else request("ann")
        assert METHODS[method][1](await getattr(node.permission, method)(asked))
    assert call.age_s is not None


async def test_a_poll_finds_a_peer_that_has_reconnected(storage, node, monkeypatch):
    monkeypatch.setattr(connected_peers, "POLL_S", 0.001)
    connected = node.routed.connected
    await lose_writer(node, on_peer_too=True)
    async with kept_running(connected.poll_during_outage):
        await wait_until(lambda: not connected.candidates())
        node.peer_store.trouble = ""
        await node.peer.heads.read([])
        await write(storage, deleted=[GRANT])
        await wait_until(connected.candidates)
        assert not await views(node, "check", IN_OUTAGE)


async def test_the_write_of_a_peer_counts_before_the_next_poll(storage, node):
    await lose_writer(node, on_peer_too=True)
    assert await node.routed.connected.find() is None
    node.peer_store.trouble = ""
    await node.peer.heads.read([])
    await write(storage, deleted=[GRANT])
    node.routed.connected.record_peer_write()
    assert not await views(node, "check", IN_OUTAGE)


@every_method
async def test_a_peer_that_has_lost_the_writer_later_still_answers(storage, node, method):
    await lose_writer(node)
    node.now_s += 20
    assert await node.routed.connected.find() == PEER
    await write(storage, deleted=[GRANT])
    await node.peer.tenants.read_back("t1")
    await lose_writer(node, on_peer_too=True)
    assert not await views(node, method, IN_OUTAGE)


async def test_a_later_peer_with_an_older_copy_of_the_tenant_is_not_believed(storage, node):
    await write(storage, deleted=[GRANT])
    node.now_s += 1
    await node.local.tenants.read_back("t1")
    await lose_writer(node)
    node.now_s += 20
    assert await node.routed.connected.find() == PEER
    await lose_writer(node, on_peer_too=True)
    assert not await views(node, "check", IN_OUTAGE)


@pytest.mark.parametrize("has_all_writes", [True, False])
async def test_a_peer_on_another_timeline_answers_only_if_it_has_all_that_the_node_has_seen(node, has_all_writes):
    await lose_writer(node)
    heads = node.local.heads
    heads.database = heads.database._replace(timeline="before the failover")
    if not has_all_writes:
        seen = heads.last_head.snapshot
        heads._reading.head = heads.last_head._replace(snapshot=seen._replace(xmin=seen.xmax + 9, xmax=seen.xmax + 9))
    results = await node.invoker.check(request("ann"), IN_OUTAGE)
    assert (results.state.age_s is None) is has_all_writes
    assert (await node.routed.connected.find() == PEER) is has_all_writes


async def test_a_call_that_is_never_forwarded_fails_while_a_peer_has_the_writer(node):
    await lose_writer(node)
    with pytest.raises(Unavailable, match=f"but {PEER} can"):
        await node.invoker.require_own_answer(request("ann"), IN_OUTAGE)


async def test_a_call_that_is_never_forwarded_is_answered_in_a_common_outage(node):
    await lose_writer(node, on_peer_too=True)
    assert await node.invoker.require_own_answer(request("ann"), IN_OUTAGE) <= node.now_s


async def test_polls_end_with_the_outage(node, monkeypatch):
    monkeypatch.setattr(connected_peers, "POLL_S", 0.001)
    connected = node.routed.connected
    await lose_writer(node, on_peer_too=True)
    async with asyncio.TaskGroup() as group:
        group.create_task(connected.poll_during_outage())
        await wait_until(lambda: not connected.candidates())
        node.store.trouble = ""
        await node.local.heads.read([])
    assert connected.candidates() == [PEER]


async def revoke_through_peer(storage, node):
    await write(storage, deleted=[GRANT])
    await node.peer.tenants.read_back("t1")


@every_method
@pytest.mark.parametrize("has_denied", [True, False])
async def test_a_revocation_just_before_the_outage_counts(storage, node, method, has_denied):
    await lose_writer(node)
    await revoke_through_peer(storage, node)
    if has_denied:
        assert not await views(node, method, IN_OUTAGE)
    await lose_writer(node, on_peer_too=True)
    assert [await views(node, method, IN_OUTAGE) for _ in range(2)] == [False, False]


async def test_a_write_that_was_not_read_back_counts_though_no_call_has_found_the_outage(storage, node):
    node.store.trouble = "refuses"
    node.local.tenants.record_missed_write()
    await revoke_through_peer(storage, node)
    await lose_writer(node, on_peer_too=True)
    assert not await views(node, "check", IN_OUTAGE)


async def test_a_revocation_on_a_timeline_that_the_node_has_missed_counts(storage, node):
    await lose_writer(node)
    node.local.heads.database = node.local.heads.database._replace(timeline="before the restart")
    await revoke_through_peer(storage, node)
    await lose_writer(node, on_peer_too=True)
    assert not await views(node, "check", IN_OUTAGE)


async def test_nodes_that_lose_the_writer_together_answer_from_their_own_memory(node):
    node.now_s += 1
    await node.peer.heads.read([])
    node.now_s += 0.01
    await lose_writer(node, on_peer_too=True)
    assert await node.routed.connected.find() is None
    assert await views(node, "check", IN_OUTAGE)
    assert not calls_sent(node)


async def test_an_earlier_outage_puts_no_peer_ahead(node):
    await lose_writer(node)
    node.store.trouble = ""
    await node.local.heads.read([])
    await node.peer.heads.read([])
    node.now_s += 0.01
    await lose_writer(node, on_peer_too=True)
    assert await node.routed.connected.find() is None
    assert not node.routed.connected.ahead()


async def test_memory_answers_if_the_peer_that_is_ahead_fails_too(node):
    await lose_writer(node)
    assert await node.routed.connected.find() == PEER
    node.fails = NoAnswer("down")
    assert await views(node, "check", IN_OUTAGE)


async def test_a_call_that_is_never_forwarded_names_the_peer_that_is_ahead(storage, node):
    await lose_writer(node)
    await revoke_through_peer(storage, node)
    await lose_writer(node, on_peer_too=True)
    with pytest.raises(Unavailable, match=f"{PEER} has newer data"):
        await node.invoker.require_own_answer(request("ann"), IN_OUTAGE)


async def test_a_node_without_the_tenant_skips_an_owner_that_lacks_a_change_that_it_knows_of(storage):
    async with TwoStacks(storage, staleness=IN_OUTAGE).connected() as called, TwoStacks(storage).connected() as third:
        third.peer.heads.now = called.local.heads.now
        called.ring = Ring.of([Member(ME), Member(PEER), Member(THIRD)])
        called.routed.placement.place = lambda *_: (PEER, "owner")
        called.at = {PEER: called, THIRD: third}.get
        await load_tenant(called.peer)
        await load_tenant(third.peer)
        await revoke_through_peer(storage, third)
        await called.local.tenants.read_back("t1")
        third.peer_store.trouble = "refuses"
        await lose_writer(called, on_peer_too=True)
        assert not await views(called, "check", IN_OUTAGE)

"""An owner answers at the state that the called node has chosen, or refuses."""

import asyncio
import time
from unittest.mock import AsyncMock

import pytest

from ringward.cluster.invoker.results import completed
from ringward.cluster.invoker.state.state import PeerTerms
from ringward.cluster.peers.breaker import BreakerSettings
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants import Residency
from ringward.cluster.tenants.heads import outage
from ringward.model.check import Verdict
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import OutcomeUnknown, Unavailable
from ringward.model.periods import Period
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.api.rpc.forwarded_methods import GRANT, IN_OUTAGE, METHODS, SCHEMA, failures, load_tenant, views
from tests.support.patience import NEVER_S
from tests.support.pipeline import Pipeline, request, write
from tests.support.two_stacks import ME, PEER, TwoStacks
from tests.support.writes import write_to


async def filled_store():
    storage = await SqliteStorage.open(None)
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, GRANT)
    yield storage
    await storage.close()


storage = pytest.fixture(filled_store, name="storage")
other_storage = pytest.fixture(filled_store, name="other_storage")


@pytest.fixture
async def node(storage):
    """A node that forwards every call."""
    async with TwoStacks(storage).connected() as node:
        node.routed.placement.place = lambda *_: (PEER, "owner")
        node.routed.placement.holder = lambda *_, **__: PEER
        node.local.indexes.residency = lambda _: Residency.NONE
        yield node


@pytest.fixture(params=METHODS)
def method(request):
    return request.param


async def test_an_owner_on_a_copy_of_the_database_refuses(storage, other_storage, node, method):
    node.peer_store.storage = other_storage
    await write(storage, deleted=[GRANT])
    await write(other_storage, "doc:2#editor@user:bob")  # so both have the same snapshot
    assert not await views(node, method)
    assert failures(node) == [f"it uses {node.peer.heads.database}, and the called node {node.local.heads.database}"]
    node.store.trouble = "refuses"
    with pytest.raises(Unavailable):
        await views(node, method)


async def test_an_owner_whose_database_was_replaced_reads_no_rows_there(storage, other_storage, node, method):
    await write(storage, deleted=[GRANT])
    await write(other_storage, "doc:2#editor@user:bob")
    await node.peer.resolver.plan("t1", "")
    node.peer_store.storage = other_storage
    assert not await views(node, method)


@pytest.mark.parametrize("trouble", ["refuses", "hangs"])
async def test_the_outage_of_an_owner_makes_no_answer_stale(storage, node, method, trouble, monkeypatch):
    assert await views(node, method, IN_OUTAGE)
    await write(storage, deleted=[GRANT])
    node.peer_store.trouble = trouble
    with monkeypatch.context() as patch:
        patch.setattr(outage, "PATIENCE_S", 0.01)
        await node.peer.heads.read_unless_lost([])
    assert not await views(node, method, IN_OUTAGE)
    assert failures(node) == ["", "it cannot reach the writer"]


@pytest.mark.parametrize("advances", [False, True])
@pytest.mark.parametrize("trouble", ["", "refuses"])
async def test_the_setting_of_the_called_node_decides_about_a_token(storage, node, method, advances, trouble):
    node.local.resolver.advances_tokens, node.peer.resolver.advances_tokens = advances, not advances
    token = await write(storage, "doc:2#editor@user:bob")
    await node.invoker.resolver.plan("t1", "")
    await write(storage, deleted=[GRANT])
    node.store.trouble = trouble
    assert await views(node, method, IN_OUTAGE, snap_token=token) is not (advances or method == "filter")
    assert failures(node) == [""]


async def test_without_a_head_since_its_last_write_a_node_does_not_forward(storage, node, method):
    assert await views(node, method)
    async with node.invoker.writes.writing("t1"):
        await write(storage, deleted=[GRANT])
    node.store.trouble = "refuses"
    with pytest.raises(Unavailable):
        await views(node, method)
    assert len(node.sent) == 1


async def test_in_an_outage_a_node_takes_no_older_answer_than_it_has_in_memory(storage, node):
    assert await views(node, "check", IN_OUTAGE)
    await write(storage, deleted=[GRANT])
    node.now_s += 1
    await node.local.heads.read(["t1"])
    node.local.indexes.residency = lambda _: Residency.CURRENT
    node.store.trouble = node.peer_store.trouble = "refuses"
    assert not await views(node, "check", IN_OUTAGE)


async def test_later_data_is_used_only_with_the_schema_that_it_had(storage):
    owner = Pipeline(storage)
    state = (await owner.resolve()).state

    async def answer():
        later, terms = await owner.resolve(), PeerTerms(state.database, state.snapshot, state.schema_version)
        results = await completed(owner.invoker.submit(request("bob"), 0, EXACT, terms))
        return results.answers[0].outcome, results.state == later.state

    await write(storage, "doc:2#editor@user:bob")
    assert await answer() == (Verdict.DENIED, True)
    await storage.schemas.write("t1", SCHEMA.replace("view = viewer", "view = editor"))
    await write(storage, "doc:1#viewer@user:bob")
    assert await answer() == (Verdict.DENIED, False)


async def test_an_owner_refuses_a_snapshot_that_its_database_lacks(storage):
    owner = Pipeline(storage)
    state = (await owner.resolve()).state
    terms = PeerTerms(state.database, Snapshot.at_commit(99), state.schema_version)
    with pytest.raises(Unavailable, match="behind"):
        await completed(owner.invoker.submit(request("ann"), owner.heads.now(), EXACT, terms))


async def test_calls_that_share_an_evaluation_keep_their_own_state(storage):
    node = Pipeline(storage, index_bytes=0)
    await node.load()
    foreign = encode_snap_token(Snapshot.at_commit(1), storage.mark + 1)
    async with node.store.locks["read"]:
        checks = asyncio.gather(*(node.invoker.submit(request("ann", snap_token=each), 0) for each in ("", foreign)))
        await node.store.called("read")
    assert ([each.state.is_token_replaced for each in await checks], node.evaluations) == ([False, True], 1)


@pytest.fixture
async def lacking(storage, monkeypatch):
    """A node that owns every check, but only its peer holds the tenant."""
    monkeypatch.setattr("ringward.api.rpc.peer_calls._READ_BACK_S", NEVER_S)
    async with TwoStacks(storage, staleness=IN_OUTAGE).connected() as node:
        node.routed.placement.place = lambda *_: (ME, "owner")
        await node.peer.invoker().check(request("eve"))
        async with kept_running(node.peer.indexes.run):
            await node.peer.indexes.settled()
        await node.local.heads.read([])
        yield node


async def lose_writer(node):
    node.store.trouble = node.peer_store.trouble = "refuses"
    node.store.read = node.store.read_versions = node.store.list_ids = AsyncMock(side_effect=Unavailable("no writer"))
    await node.local.heads.read_unless_lost([])


async def test_in_an_outage_any_holder_answers_for_a_tenant_that_the_node_lacks(lacking, method):
    if method == "subject_permission":  # the called node lists the permissions, so it needs the schema
        await lacking.invoker.resolver.plan("t1", "")
    await lose_writer(lacking)
    assert await views(lacking, method, IN_OUTAGE)


async def test_a_stale_call_finds_an_outage_that_only_the_holder_has_noticed(lacking, method):
    """Its head is new enough, so the call itself reads none."""
    await lacking.invoker.resolver.plan("t1", "")
    await lose_writer(lacking)
    await lacking.peer.heads.read_unless_lost([])
    lacking.local.heads.outage.record_read(0.0)
    assert await views(lacking, method, StalenessBound(usual_s=30, outage_s=300))


async def test_a_holder_shows_the_last_write_before_an_outage(storage, lacking, method):
    async with lacking.invoker.writes.writing("t1"):
        await write(storage, deleted=[GRANT])
    await lose_writer(lacking)
    # The holder measures its age later than the called node does.
    lacking.peer.heads.now = lambda: lacking.now_s + 1
    assert not await views(lacking, method, IN_OUTAGE)


async def test_a_holder_that_has_missed_a_write_is_not_believed(storage, lacking, method):
    lacking.peer_store.trouble = "refuses"
    async with lacking.invoker.writes.writing("t1"):
        await write(storage, deleted=[GRANT])
    await lose_writer(lacking)
    with pytest.raises(Unavailable):
        await views(lacking, method, IN_OUTAGE)


async def test_a_write_is_not_acknowledged_if_the_writer_goes_before_the_holder_has_it(storage, lacking):
    async def read_head(*_):
        lacking.store.trouble = "refuses"
        raise Unavailable("no writer")

    lacking.peer_store.read_head = read_head
    with pytest.raises(OutcomeUnknown):
        async with lacking.invoker.writes.writing("t1"):
            await write(storage, deleted=[GRANT])
    assert await views(lacking, "check", IN_OUTAGE)


async def test_refusals_in_a_common_outage_do_not_cut_off_a_holder(lacking):
    await lose_writer(lacking)
    for _ in range(2 * BreakerSettings().strikes):
        with pytest.raises(Unavailable):
            await views(lacking, "check", IN_OUTAGE, tenant="unknown")
    assert set(filter(None, failures(lacking))) == {"it cannot reach the writer"}
    assert await views(lacking, "check", IN_OUTAGE)


async def test_a_holder_that_has_missed_the_deletion_of_its_tenant_is_not_believed(storage, lacking, method):
    await storage.tenants.delete("t1")
    lacking.now_s += 1
    await lacking.local.heads.read(["t1"])
    await lose_writer(lacking)
    with pytest.raises(Unavailable):
        await views(lacking, method, IN_OUTAGE)


@pytest.mark.parametrize("is_other_current", [False, True])
async def test_a_holder_that_is_far_behind_answers_only_if_none_is_current(storage, lacking, method, is_other_current):
    current = TwoStacks(storage)
    current.peer.heads.now = lacking.local.heads.now
    await write(storage, deleted=[GRANT])
    lacking.now_s += 20
    await lacking.invoker.resolver.plan("t1", "")
    if is_other_current:
        await current.peer.resolver.plan("t1", "")
    async with current.connected():
        lacking.routed.placement.usual_holders = lambda _: [PEER, "other"]
        lacking.at = {PEER: lacking, "other": current}.get
        current.peer_store.trouble = "refuses"
        await current.peer.heads.read_unless_lost([])
        await lose_writer(lacking)
        assert await views(lacking, method, IN_OUTAGE) is not is_other_current


async def test_in_an_outage_a_node_that_lacks_a_type_asks_the_other_holders(storage, method):
    async with TwoStacks(storage).connected() as node:
        node.routed.placement.place = lambda *_: (ME, "owner")
        await load_tenant(node.local)
        dict(node.local.indexes.loaded)["t1"].drop_type("doc")
        node.store.trouble = "refuses"
        await node.local.heads.read_unless_lost([])
        assert await views(node, method, IN_OUTAGE)
        assert failures(node) == [""]


async def test_the_caller_learns_that_the_holder_is_uncertain_of_the_time(storage, node, method):
    row = RelationTuple.parse(GRANT)
    await write_to(storage, "t1", [Changeset([row], periods={row: Period(None, int(time.time()) + 250)})])
    node.peer.indexes.schedules._ahead_s = 400
    await node.invoker.resolver.plan("t1", "")
    await load_tenant(node.peer)
    node.now_s += 250
    node.store.trouble = node.peer_store.trouble = "refuses"
    with pytest.raises(Unavailable, match="refused" if method == "subject_permission" else "starts or ends about now"):
        await views(node, method, IN_OUTAGE)

"""No answer outlives a start or an end: not from the cache, a token, a stale head or another node."""

import asyncio
from contextlib import AsyncExitStack, aclosing
from functools import partial
from math import inf
from unittest.mock import AsyncMock, patch

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.cluster.invoker.results import completed
from ringward.cluster.invoker.state.state import PeerTerms, TokenUse
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads import transitions as transitions_module
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.heads.transitions import Transitions
from ringward.engine.check.check import check
from ringward.engine.decisions import ALLOWED
from ringward.model.check import Verdict
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import StorageFailed, Unavailable
from ringward.model.lookup import SubjectsRequest
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool import stalled
from ringward.storage.postgres.write.locks import lock_statement, locks_on_tenant
from ringward.storage.reads import TupleFilter
from tests.integration.timed.grants import ANN, BAN, BEN, SCHEMA, grant, period
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.naive import NaiveEvaluator
from tests.support.patience import PATIENCE_S
from tests.support.pipeline import Pipeline, question, request, rows_snapshot
from tests.support.seeds import seeded
from tests.support.writes import delete_from, write_to

USERS = ("ann", "ben", "cy")


@pytest.fixture
async def version(store):
    return await store.schemas.write("t1", SCHEMA)


@pytest.fixture
def node(store, version):  # noqa: ARG001 - it needs the schema
    return at_snapshot(store)


def at_snapshot(store):
    """A node that answers at the snapshots of tokens, since only such a token could outlive a start or an end."""
    return Pipeline(store, advances_tokens=False)


def lose_writer(node):
    async def fail(*_):
        raise Unavailable("it has gone")

    node.store.read_head = node.store.apply_due = fail


@pytest.mark.parametrize("is_loaded", [False, True])
async def test_cached_answers_change_at_the_second(store, clock, node, is_loaded):
    await grant(store, ANN, start=10, end=40)
    await grant(store, BAN, start=20, end=30)
    if is_loaded:
        await node.load()
    for now, expected in ((9.9, False), (10, True), (19.9, True), (20, False), (30, True), (39.9, True), (40, False)):
        clock.set(now)
        arrived = node.invoker.tenants.now()
        await node.invoker.resolver.refresh(["t1"], EXACT)
        assert (node.invoker.revision("t1", arrived) is None) == (now % 1 == 0)
        assert [*await node.can("ann"), *await node.can("ann")] == [expected] * 2
        await node.heads.transitions.start("t1")


async def test_a_token_keeps_no_grant_alive(store, clock, node, version):
    token = await grant(store, ANN, end=10)
    await grant(store, BEN)
    assert await node.can("ann", "ben", snap_token=token) == [True, False]
    clock.set(10)
    assert await node.can("ann", "ben", snap_token=token) == [False, True]
    assert await at_snapshot(store).can("ann", snap_token=token, schema_version=version) == [False]
    assert await rows_snapshot(node.invoker, token, use=TokenUse.CURRENT_ROWS) == (await store.head("t1")).snapshot
    assert (await node.resolve("t1", token)).snapshot == decode_snap_token(token)  # as Explain does


async def test_a_token_keeps_no_grant_alive_that_was_deleted_before_its_end(store, clock, node):
    token = await grant(store, ANN, end=10)
    await delete_from(store, "t1", TupleFilter("doc"))
    clock.set(10)
    assert await node.can("ann", snap_token=token) == [False]


@pytest.mark.parametrize("is_loaded", [False, True])
@pytest.mark.parametrize(
    ("row", "times"),
    [(ANN, {"end": 5}), (ANN, {"start": 1, "end": 3}), (BAN, {"start": 5}), (BAN, {"start": 1, "end": 900})],
    ids=["ends now", "ended earlier", "starts now", "started earlier"],
)
async def test_a_write_whose_start_or_end_has_come_outdates_tokens(store, clock, node, version, row, times, is_loaded):
    token = await grant(store, ANN)
    if is_loaded:
        await node.load()
    assert await node.can("ann", snap_token=token) == [True]
    clock.set(5)
    own_token = await grant(store, row, **times)
    assert await node.can("ann", snap_token=token) == [False]
    assert await at_snapshot(store).can("ann", snap_token=token, schema_version=version) == [False]
    assert await rows_snapshot(node.invoker, token, use=TokenUse.CURRENT_ROWS) == (await store.head("t1")).snapshot
    assert (await node.resolve("t1", token)).snapshot == decode_snap_token(token)  # as Explain does
    await grant(store, BEN)
    assert await node.can("ben", snap_token=own_token) == [False]
    cut_off = at_snapshot(store)
    lose_writer(cut_off)
    with pytest.raises(Unavailable):
        await cut_off.can("ann", snap_token=token, schema_version=version)


@pytest.mark.parametrize("times", [{}, {"end": 900}, {"start": 900}], ids=["no times", "ends later", "starts later"])
async def test_other_writes_outdate_no_token(store, clock, node, times):
    token = await grant(store, ANN)
    clock.set(5)
    await grant(store, BAN, **times)
    await grant(store, BEN)
    await grant(store, ANN, end=5, tenant="other")
    assert await node.can("ann", "ben", snap_token=token) == [True, False]


async def test_tokens_of_other_tenants_keep_their_meaning(store, clock, node):
    token = await grant(store, ANN)
    await delete_from(store, "t1", TupleFilter("doc"))
    await grant(store, ANN, end=10, tenant="other")
    clock.set(10)
    await store.apply_due("other")
    assert await node.can("ann", snap_token=token) == [True]


async def test_a_stale_head_serves_only_until_the_next_end(store, clock, node):
    await grant(store, ANN, end=1000)
    with in_call(bound=StalenessBound(5000, 0)):
        assert await node.can("ann") == [True]
        await grant(store, BEN)
        assert await node.can("ann", "ben") == [True, False]
        clock.set(1000)
        node.skipped_s = 1000
        assert await node.can("ann", "ben") == [False, True]


async def test_an_owner_answers_at_the_time_of_the_called_node(store, node):
    await grant(store, ANN, end=10)
    state = (await node.resolve()).state
    ended = state.snapshot._replace(time=int(node.heads.known("t1").due_at))
    for head, verdict in ((state.snapshot, Verdict.ALLOWED), (ended, Verdict.DENIED)):
        terms = PeerTerms(state.database, head, state.schema_version)
        results = await completed(node.invoker.submit(request("ann"), inf, EXACT, terms))
        assert results.answers[0].outcome is verdict


async def test_an_outage_past_an_end_is_unavailable(store, node):
    await grant(store, ANN, end=1000)
    with in_call(bound=StalenessBound(0, 5000)):
        assert await node.can("ann") == [True]
        lose_writer(node)
        assert await node.can("ann") == [True]
        node.skipped_s = 1000
        with pytest.raises(Unavailable):
            await node.can("ann")


async def test_without_the_writer_a_token_whose_rows_are_gone_is_unavailable(store, clock, node, version):
    token = await grant(store, ANN)
    await grant(store, BEN)
    clock.set(10)
    await store.collect_garbage(0)
    lose_writer(node)
    with pytest.raises(Unavailable):
        await node.can("ann", snap_token=token, schema_version=version)


async def test_token_and_version_need_the_writer_once_there_are_times(store, node, version):
    lose_writer(node)
    assert await node.can("ann", snap_token=await grant(store, ANN), schema_version=version) == [True]
    with pytest.raises(Unavailable):
        await node.can("ann", snap_token=await grant(store, ANN, end=10), schema_version=version)


def stall_transitions(node):
    """As if another writer held the tenant's lock."""

    async def wait(_tenant):
        await asyncio.Event().wait()

    node.store.apply_due = wait


@pytest.mark.parametrize("is_loaded", [False, True])
async def test_checks_are_exact_while_no_transition_can_be_applied(store, clock, node, is_loaded):
    token = await grant(store, ANN, start=10, end=40)
    await grant(store, BAN, start=20, end=30)
    if is_loaded:
        await node.load()
    stall_transitions(node)
    head = await store.head("t1")
    for now, expected in ((9.9, False), (10, True), (19.9, True), (20, False), (30, True), (39.9, True), (40, False)):
        clock.set(now)
        assert [*await node.can("ann"), *await node.can("ann"), *await node.can("ann", snap_token=token)] == [
            expected
        ] * 3
    assert await store.head("t1") == head


@pytest.mark.parametrize("clock", ["postgres"], indirect=True)
async def test_a_check_is_answered_while_a_writer_holds_the_lock(store, clock, node):
    await grant(store, ANN, end=10)
    writer = await asyncpg.connect(clock.uri)
    await writer.execute("BEGIN; " + lock_statement(locks_on_tenant("t1")))
    clock.set(10)
    with patch.object(stalled, "STALLED_S", PATIENCE_S):
        assert await node.can("ann") == [False]
        assert (await store.schedule.due_tenants()).tenants == ["t1"]
        await writer.close()
        await node.heads.transitions.start("t1")
    assert (await store.schedule.due_tenants()).tenants == []


async def test_the_token_of_an_answer_before_its_transition_shows_that_answer_only_as_the_past(store, clock, node):
    await grant(store, ANN, start=10)
    stall_transitions(node)
    clock.set(11)
    token = encode_snap_token((await node.invoker.check(request("ann"))).state.snapshot, store.mark)
    await delete_from(store, "t1", TupleFilter("doc"))
    assert await node.can("ann", snap_token=token) == [False]
    await node.load()
    past = await node.resolve("t1", token)
    memory = node.invoker.lookups.memory(past, request("ann"))
    (answer,) = await check(memory.reader, past.plan, past.snapshot, request("ann"), memory=memory)
    assert answer.outcome is Verdict.ALLOWED


@pytest.mark.slow
async def test_a_tenant_that_cannot_be_brought_up_to_date_holds_up_no_other(store, clock):
    for tenant in ("locked", "other"):
        await grant(store, ANN, end=10, tenant=tenant)
    clock.set(10)
    applied = asyncio.Event()

    async def apply_due(tenant):
        await (asyncio.Event().wait() if tenant == "locked" else store.apply_due(tenant))
        applied.set()

    transitions = Transitions(apply_due)
    locked = transitions.start("locked")
    async with kept_running(partial(transitions.run, store.schedule)):
        await applied.wait()
    assert locked.cancelled()
    assert (await store.schedule.due_tenants()).tenants == ["locked"]


async def test_a_failed_transition_is_logged_and_not_repeated_by_each_check(store, clock, node):
    await grant(store, ANN, end=10)
    node.store.apply_due = AsyncMock(side_effect=StorageFailed("the disk is full"))
    clock.set(11)
    with capture_logs() as logs, patch.object(transitions_module, "_RETRY_S", PATIENCE_S):
        assert [await node.can("ann") for _ in range(3)] == [[False]] * 3
        await wait_until(lambda: logs)
    assert [entry["error"] for entry in logs] == ["the disk is full"]
    node.store.apply_due.assert_awaited_once()


@pytest.mark.parametrize("clock", ["postgres"], indirect=True)
async def test_a_long_foreign_transaction_replaces_no_token(store, clock, node):
    foreign = await asyncpg.connect(clock.uri)
    await foreign.execute("BEGIN; SELECT pg_current_xact_id()")
    await grant(store, BEN, end=10)
    await grant(store, BEN, end=20)
    token = await grant(store, ANN)
    await write_to(store, "t1", [Changeset(tuples_deleted=[RelationTuple.parse(ANN)])])
    assert await node.can("ann", snap_token=token) == [True]
    await foreign.close()


def test_a_token_is_outdated_by_a_late_commit_with_a_lower_id():
    tenant = TenantHead("t1", None, None, changed_at=Snapshot(12, 12), used_at=0, timed_by=10)
    assert tenant.is_outdated(Snapshot(9, 11, frozenset({9})))
    assert not tenant.is_outdated(Snapshot(11, 11))


class History:
    """Random writes and clock steps, one after the other, beside readers on several nodes.

    A reader's answers must all be those of one state that existed, or was being entered, during its call.
    """

    def __init__(self, stores, clock, seed):
        self._stores, self._clock, self._chance = stores, clock, seeded(seed)
        self._schema = compile_schema(SCHEMA)
        self._periods = {}
        self._states = [self._verdicts(clock())]
        self._settled = 0
        subjects = [*(f"user:{user}" for user in USERS), "group:g#member"]
        texts = [f"doc:1#{relation}@{subject}" for relation in ("viewer", "viewer", "banned") for subject in subjects]
        self._rows = [RelationTuple.parse(text) for text in (*texts, *(f"group:g#member@user:{u}" for u in USERS))]
        self.is_over = False
        self.seen = set()

    def _verdicts(self, time):
        naive = NaiveEvaluator(self._schema, list(self._periods), periods=self._periods, time=time)
        return [naive.outcome(question(f"doc:1#view@user:{user}")) == ALLOWED for user in USERS]

    async def step(self):
        chance, now, store = self._chance, self._clock.elapsed_s, self._chance.choice(self._stores)
        row, kind = chance.choice(self._rows), chance.random()
        if kind < 0.3:
            self._states.append(self._verdicts(self._clock() + 1))
            self._clock.set(now + 1)
            work = store.apply_due("t1") if kind < 0.05 else asyncio.sleep(0)
        elif kind < 0.4:
            self._periods.pop(row, None)
            work = write_to(store, "t1", [Changeset(tuples_deleted=[row])])
        else:
            start = chance.choice((None, now - 1, now + 1, now + 2))
            end = chance.choice((None, (now if start is None else start) + chance.randint(1, 5)))
            self._periods[row] = period(start, end)
            work = grant(store, str(row), start=start, end=end)
        self._states.append(self._verdicts(self._clock()))
        await work
        self._settled = len(self._states) - 1
        await asyncio.sleep(chance.random() * 0.004)

    async def read(self, node):
        while not self.is_over:
            first = self._settled
            if self._chance.random() < 0.7:
                found = await node.can(*USERS)
            else:
                wanted = SubjectsRequest("t1", EntityRef("doc", "1"), "view", "user", "")
                async with aclosing(
                    (await node.invoker.lookups.subjects(wanted, await node.at(wanted), about=10)).ids
                ) as ids:
                    listed = [one async for one in ids]
                found = [user in listed for user in USERS]
            assert found in self._states[first:]
            self.seen.add(tuple(found))
            await asyncio.sleep(0.001)


@pytest.mark.slow
@pytest.mark.parametrize("is_stalled", [False, True])
async def test_concurrent_histories_on_three_nodes_equal_the_naive_evaluator(store, clock, rounds, is_stalled):
    await store.schemas.write("t1", SCHEMA)
    async with AsyncExitStack() as stack:
        stores = [store] * 3
        for number in (1, 2) if clock.uri else ():
            stores[number] = await clock.open_store()
            stack.push_async_callback(stores[number].close)
        nodes = [Pipeline(each) for each in stores]
        for node in nodes if is_stalled else ():
            stall_transitions(node)
        await stack.enter_async_context(kept_running(nodes[0].indexes.run, nodes[1].indexes.run))
        history = History(stores, clock, seed=1)
        async with asyncio.TaskGroup() as group:
            for node in nodes * 2:
                group.create_task(history.read(node))
            for _ in rounds(1000):
                await history.step()
            while len(history.seen) < 4:  # a short history may not have shown enough states to the readers
                await history.step()
            history.is_over = True

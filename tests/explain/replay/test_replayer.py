"""Recorded checks at many snapshots get the answers that each gets alone from the store."""

import asyncio
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.engine.check.check import check
from ringward.explain.replay.replayer import RecordedCheck, Replayer
from ringward.model.check import NO_CONTEXT, CheckRequest, Verdict
from ringward.model.errors import NotFound
from ringward.model.snapshot import Snapshot, encode_snap_token
from tests.support.cases import cases
from tests.support.concurrent_store import ConcurrentStore
from tests.support.pipeline import GRANT, SCHEMA, Pipeline, pipeline, question, storage, write

__all__ = ("pipeline", "storage")


def written(store: ConcurrentStore, case, chance: random.Random) -> list[Snapshot]:
    """Write in transactions that overlap; the snapshots from meanwhile."""
    items = [*case.tuples, *case.attributes]
    snapshots = [store.snapshot()]
    running: dict[int, list[object]] = {}
    for _ in range(30):
        taken = [item for mine in running.values() for item in mine]
        free = [item for item in items if item not in taken]
        if running and (chance.random() < 0.5 or not free):
            xid = chance.choice(list(running))
            del running[xid]
            snapshots.append(store.commit(xid))
        elif free:
            xid = store.begin()
            running[xid] = [chance.choice(free)]
            (store.put if chance.random() < 0.6 else store.take_away)(xid, running[xid][0])
        if chance.random() < 0.3:  # what a write returns sees less than the newest state
            head = snapshots[-1]
            seen = [xid for xid in range(head.xmin, head.xmax) if head.sees(xid)]
            if seen[1:]:
                hidden = head.in_progress | {chance.choice(seen[:-1])}
                snapshots.append(Snapshot(min(hidden), head.xmax, hidden))
    return snapshots


def recorded(token="", version=""):
    return RecordedCheck(question("doc:1#view@user:ann"), 20, token, version, NO_CONTEXT, Verdict.ALLOWED)


async def replay(pipeline, checks, schema="", *, explains=False):
    return await Replayer(pipeline.invoker, mark=pipeline.store.mark).replay("t1", schema, checks, explains=explains)


@settings(max_examples=60)
@given(case=cases(), seed=st.integers(0, 2**32))
def test_each_check_is_answered_at_its_snapshot_or_at_the_head_if_that_expired(case, seed):
    chance = random.Random(seed)
    store = ConcurrentStore(chance)
    store.write_schema(case.schema)
    snapshots = chance.choices(written(store, case, chance), k=40)
    if chance.random() < 0.3:
        store.collect(chance.choice(snapshots))
    checks = []
    for snapshot in snapshots:
        asked, depth, context = map(chance.choice, (case.questions, (3, 100), (case.context, NO_CONTEXT)))
        checks.append(RecordedCheck(asked, depth, encode_snap_token(snapshot, store.mark), "", context, None))

    async def compare():
        pipeline = Pipeline(store, advances_tokens=chance.random() < 0.5)
        if chance.random() < 0.7:
            await pipeline.load()
        plan = await pipeline.invoker.resolver.plan("t1", "")
        for one, snapshot, found in zip(checks, snapshots, await replay(pipeline, checks), strict=True):
            assert found.is_at_present == store.has_expired(snapshot)
            request = CheckRequest("t1", (one.question,), one.depth, context=one.context)
            (alone,) = await check(store, plan, store.snapshot() if found.is_at_present else snapshot, request)
            assert str(found.outcome) == str(alone.outcome)

    asyncio.run(compare())


@pytest.mark.parametrize(
    ("advances_tokens", "is_loaded_first", "reads_facts"),
    [(True, True, False), (False, False, False), (True, False, True)],
    ids=["since the load", "before the load of old versions", "before a load without old versions"],
)
async def test_a_replay_reads_facts_only_for_snapshots_that_the_index_lacks(
    storage, advances_tokens, is_loaded_first, reads_facts
):
    pipeline = Pipeline(storage, advances_tokens=advances_tokens)
    if is_loaded_first:
        await pipeline.load()
    tokens = []
    for _ in range(25):
        tokens += [await write(storage, deleted=[GRANT]), await write(storage, GRANT)]
    await pipeline.load()
    pipeline.store.calls.clear()
    found = await replay(pipeline, [recorded(token) for token in tokens])
    assert [one.outcome for one in found] == [Verdict.DENIED, Verdict.ALLOWED] * 25
    assert (pipeline.store.calls != ["read_head"] * 2) == reads_facts


async def test_a_candidate_schema_shares_no_sub_checks_with_the_stored_one(pipeline):
    candidate = SCHEMA.replace("relation member @user", "relation member @doc @group#admin relation admin @user")
    assert await pipeline.can("ann") == [True]
    (found,) = await replay(pipeline, [recorded()], candidate, explains=True)
    assert found.outcome is Verdict.DENIED
    assert found.sentence == "ann is not viewer of doc 1, nor member of group g"
    assert await replay(pipeline, [recorded()], explains=True) == [(Verdict.ALLOWED, True, "")]


async def test_an_unknown_version_or_malformed_token_concerns_one_check_only(pipeline):
    unknown, malformed = await replay(pipeline, [recorded(version="gone"), recorded("nonsense")])
    assert isinstance(unknown.outcome, NotFound)
    assert malformed == (Verdict.ALLOWED, True, "")

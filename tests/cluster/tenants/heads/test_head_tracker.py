"""Every call gets a head that was read after it, and no change between two heads is missed."""

import asyncio
import random
from unittest.mock import AsyncMock, patch

import pytest
from structlog.testing import capture_logs

from ringward.cluster.tenants.heads import head_tracker
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.model.current_call import StalenessBound
from ringward.model.errors import OutcomeUnknown, Unavailable
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import RelationTuple
from tests.support.concurrent_store import ConcurrentStore
from tests.support.current_call import in_call
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, rows_snapshot, write


def unreachable(storage):
    return patch.object(storage, "read_head", AsyncMock(side_effect=Unavailable("no writer")))


async def test_only_changed_rows_make_a_step_and_any_change_a_revision(storage, pipeline):
    async def state():
        (tenant,) = await pipeline.heads.read(["t1"])
        return tenant.log.step, tenant.revision, tenant.schema_version

    first = await state()
    await write(storage)
    assert await state() == first
    version = await storage.schemas.write("t1", SCHEMA)
    second = await state()
    await write(storage, deleted=[GRANT])
    steps, revisions, versions = zip(first, second, await state(), strict=True)
    assert (steps, len(set(revisions)), versions[1:]) == ((0, 0, 1), 3, (version, version))


async def test_waiting_calls_of_all_tenants_share_one_statement(pipeline):
    (first,), (other,), (again,) = await asyncio.gather(*(pipeline.heads.read([name]) for name in ("t1", "t2", "t1")))
    assert first is again is not other
    assert pipeline.store.calls == ["read_head"]


async def test_a_call_does_not_share_a_read_that_began_before_it(storage, pipeline):
    async with pipeline.store.locks["read_head"]:
        earlier = asyncio.create_task(pipeline.heads.read(["t1"]))
        await pipeline.store.called("read_head")
        token = await write(storage, deleted=[GRANT])
        later = asyncio.create_task(rows_snapshot(pipeline.invoker))
        await asyncio.sleep(0)
    await earlier
    assert await later == decode_snap_token(token)


async def test_a_read_for_another_tenant_proves_only_unchanged_tenants_fresh(storage, pipeline):
    heads = pipeline.heads
    changed, unchanged = await heads.read(["t1", "t2"])
    await write(storage, deleted=[GRANT])
    arrived = heads.now()
    for _ in range(2):
        await heads.read(["t3"])
        assert changed.reading.read_at < arrived < unchanged.reading.read_at
        assert pipeline.invoker.revision("t1", arrived) is None
    await heads.read(["t1"])
    assert [changed.log.last_change(entity) for entity in ("doc:1", "group:g")] == [1, 0]


async def test_a_failed_read_changes_nothing(storage, pipeline):
    tenants = await pipeline.heads.read(["t1"])
    arrived = pipeline.heads.now()
    with unreachable(storage), pytest.raises(Unavailable):
        await pipeline.heads.read(["t1"])
    assert pipeline.heads.known("t1").reading.read_at < arrived
    assert await pipeline.heads.read(["t1"]) == tenants


def large_write(store):
    xid = store.begin()
    store.put(xid, RelationTuple.parse(GRANT))
    store.commit(xid)


def restart(store):
    store.timelines += 1


@pytest.mark.parametrize("event", [restart, ConcurrentStore.lose_past, ConcurrentStore.delete_tenant])
async def test_a_tenant_starts_anew_if_changes_may_be_missing(event):
    store = ConcurrentStore(random.Random(0), max_changes=0)
    store.commit(store.begin())
    heads = HeadTracker(store, mark=0)
    (before,) = await heads.read(["t1"])
    event(store)
    (after,) = await heads.read(["t1"])
    assert (before.log.is_closed, after.log.is_closed) == (True, False)
    assert after.reading.head.snapshot == store.snapshot()


async def test_a_large_write_is_a_gap_of_the_same_tenant():
    store = ConcurrentStore(random.Random(0), max_changes=0)
    start = store.commit(store.begin())
    heads = HeadTracker(store, mark=0)
    (tenant,) = await heads.read(["t1"])
    revision = tenant.revision
    events = []
    heads.subscribe(events.append)
    large_write(store)
    assert await heads.read(["t1"]) == [tenant]
    assert [each.gap for each in events[1:]] == [(start, tenant.reading.head)]
    assert (tenant.revision is revision, tenant.changed_at, tenant.log.step) == (False, store.snapshot(), 1)


async def test_the_least_recently_used_tenants_are_dropped(pipeline, monkeypatch):
    monkeypatch.setattr(head_tracker, "MAX_TENANTS", 10)
    for number in range(10):
        await pipeline.can("ann")
        await pipeline.heads.read([str(number)])
    await pipeline.heads.read([])
    assert [name for name in ("t1", "0", "1") if pipeline.heads.known(name)] == ["t1", "1"]


@pytest.mark.parametrize("has_schema", [False, True])
async def test_no_other_tenant_pushes_out_an_idle_one_that_is_held(storage, pipeline, monkeypatch, has_schema):
    monkeypatch.setattr(head_tracker, "MAX_TENANTS", 10)
    await pipeline.load()
    await storage.schemas.write("not held", SCHEMA)
    with capture_logs() as logs:
        for name in ("not held", *map(str, range(30))):
            if has_schema:
                await storage.schemas.write(name, SCHEMA)
            await pipeline.heads.read([name])
    assert pipeline.is_complete()
    assert len(pipeline.heads.tenants) <= 12
    assert (pipeline.heads.known("not held") is None, bool(logs)) == (has_schema, has_schema)


async def test_a_head_from_before_an_own_write_is_not_accepted(storage, pipeline):
    await pipeline.can("ann")
    async with pipeline.invoker.writes.writing("t1"):
        await write(storage, deleted=[MEMBERSHIP])
    with in_call(bound=StalenessBound(60.0, 60.0)):
        with unreachable(storage), pytest.raises(Unavailable):
            await pipeline.can("ann")
        assert await pipeline.can("ann") == [False]


async def test_a_write_is_not_acknowledged_if_stale_answers_would_miss_it(storage, pipeline):
    with in_call(bound=StalenessBound(0.0, 60.0)):
        await pipeline.can("ann")
    with unreachable(storage), pytest.raises(OutcomeUnknown, match="was committed"):
        async with pipeline.invoker.writes.writing("t1"):
            await write(storage, deleted=[MEMBERSHIP])

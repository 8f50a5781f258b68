"""Tenants are loaded in the background, follow the head, and share one memory budget."""

from unittest.mock import patch

import pytest
from structlog.testing import capture_logs

from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.index import budget, loaded_tenant
from ringward.cluster.tenants.index.indexes import IDLE_S
from ringward.cluster.tenants.index.part import ROWS_PER_SLICE
from ringward.model.current_call import StalenessBound
from ringward.model.errors import Unavailable
from tests.support.current_call import in_call
from tests.support.packing import force_gaps
from tests.support.pipeline import COSTLY, MEMBERSHIP, SCHEMA, Pipeline, write


def viewers(count, prefix="d"):
    return [f"doc:{prefix}{number}#viewer@user:{number}" for number in range(count)]


@pytest.fixture
async def room_for_two(storage):
    """A pipeline that has loaded the tenants a and b, and has no room for c."""
    for tenant in "abc":
        await storage.schemas.write(tenant, SCHEMA)
        await write(storage, *viewers(100), tenant=tenant)
    pipeline = Pipeline(storage, index_bytes=3 * (await Pipeline(storage).load("a")).records.size_bytes)
    assert await pipeline.load("a")
    assert await pipeline.load("b")
    return pipeline


def loaded(pipeline):
    return [name for name in "abc" if pipeline.is_complete(name)]


async def test_asking_about_a_tenant_starts_no_load_and_wanting_it_does(pipeline):
    tenants = pipeline.tenants
    (head,) = await tenants.read_heads("t1")
    assert (tenants.residency("t1"), tenants.newest_gap(head), pipeline.indexes.find(head)) == (0, None, None)
    assert not tenants.is_loading("t1")
    tenants.want("t1")
    assert tenants.is_loading("t1")


async def test_the_first_check_starts_loading_and_writes_meanwhile_are_applied(storage, pipeline):
    indexes = pipeline.indexes
    async with kept_running(indexes.run):
        async with pipeline.store.locks["scan_versions"]:
            assert await pipeline.can("ann") == [True]
            await pipeline.store.called("scan_versions")
            await write(storage, "group:g#member@user:bob", deleted=[MEMBERSHIP])
            assert await pipeline.can("ann") == [False]
            assert indexes.tenants == {"loading": 1, "complete": 0, "partial": 0}
        await indexes.settled()
    assert indexes.tenants == {"loading": 0, "complete": 1, "partial": 0}
    assert (await pipeline.load()).records.record("group:g")["member@user"] == ("user:bob",)
    assert (indexes.loader.loads, indexes.budget.relationships) == (1, 2)


async def test_pending_changes_are_applied_in_order(storage, pipeline, monkeypatch):
    force_gaps(monkeypatch, rows=2 * ROWS_PER_SLICE)
    await pipeline.load()
    await write(storage, *viewers(ROWS_PER_SLICE), "doc:1#viewer@user:bob")
    assert await pipeline.can("bob") == [True]
    assert pipeline.indexes.find(pipeline.heads.known("t1")).shared.journal.pending
    await write(storage, deleted=["doc:1#viewer@user:bob"])
    assert await pipeline.load()
    assert await pipeline.can("bob") == [False]
    assert (pipeline.indexes.loader.loads, pipeline.indexes.budget.relationships) == (1, ROWS_PER_SLICE + 2)


async def test_a_load_is_abandoned_if_its_backlog_exceeds_the_budget(storage):
    pipeline = Pipeline(storage, index_bytes=30_000)
    async with kept_running(pipeline.indexes.run):
        async with pipeline.store.locks["scan_versions"]:
            await pipeline.can("ann")
            await pipeline.store.called("scan_versions")
            for prefix in "abcdefgh":
                await write(storage, *viewers(100, prefix))
                assert await pipeline.can("ann") == [True]
            assert pipeline.indexes.budget.evictions == 1
        await pipeline.indexes.settled()
    assert (pipeline.indexes.loader.loads, pipeline.indexes.budget.relationships) == (0, 0)


async def test_a_tenant_deleted_while_loading_leaves_nothing(storage, pipeline):
    async with kept_running(pipeline.indexes.run):
        async with pipeline.store.locks["scan_versions"]:
            pipeline.indexes.want(*await pipeline.heads.read(["t1"]))
            await pipeline.store.called("scan_versions")
            await storage.tenants.delete("t1")
        await pipeline.indexes.settled()
    assert (pipeline.indexes.loader.loads, pipeline.indexes.size_bytes) == (0, 0)


async def test_tenants_in_use_are_not_evicted(room_for_two):
    await room_for_two.load("c")
    assert loaded(room_for_two) == ["a", "b"]
    assert await room_for_two.can(7, 8, member="doc:d7#view", tenant="c") == [True, False]


async def test_a_tenant_that_serves_stale_answers_is_in_use(room_for_two):
    room_for_two.skipped_s += IDLE_S
    with in_call(bound=StalenessBound(10 * IDLE_S, 0.0)):
        for tenant in "ab":
            await room_for_two.can("ann", tenant=tenant)
    await room_for_two.load("c")
    assert loaded(room_for_two) == ["a", "b"]


async def test_the_tenant_idle_for_longest_is_evicted(room_for_two):
    await room_for_two.can("ann", tenant="a")
    room_for_two.skipped_s += IDLE_S
    await room_for_two.load("c")
    assert (loaded(room_for_two), room_for_two.indexes.budget.evictions) == (["a", "c"], 1)


async def test_a_tenant_that_outgrows_the_budget_does_not_evict_one_in_use(storage, room_for_two):
    await write(storage, *viewers(100, "new"), tenant="a")
    assert await room_for_two.can(99, member="doc:new99#view", tenant="a") == [True]
    assert (loaded(room_for_two), room_for_two.indexes.budget.evictions) == (["b"], 1)


async def test_a_tenant_that_is_too_large_keeps_cached_entities_within_the_budget(storage):
    await write(storage, *viewers(100))
    pipeline = Pipeline(storage, index_bytes=10_000)
    assert await pipeline.load() is None
    assert pipeline.indexes.budget.relationships == 1
    for number in range(40):
        assert await pipeline.can(number, member=f"doc:d{number}#view") == [True]
        assert 0 < pipeline.indexes.size_bytes <= 10_000
    assert pipeline.indexes.tenants == {"loading": 0, "complete": 0, "partial": 1}
    for document, calls in (("d39", ["read_head"]), ("d0", ["read_head", "read_versions"])):
        pipeline.store.calls.clear()
        assert await pipeline.can("bob", member=f"doc:{document}#view") == [False]
        assert pipeline.store.calls == calls


async def test_a_failed_load_is_logged_and_retried_after_a_pause(storage, pipeline):
    pipeline.heads.now = lambda: pipeline.skipped_s
    with patch.object(storage, "scan_versions", side_effect=Unavailable("no database")), capture_logs() as logs:
        assert await pipeline.load() is None
    assert [entry["reason"] for entry in logs] == ["no database"]
    assert await pipeline.load() is None
    pipeline.skipped_s += 2
    assert await pipeline.load()


async def test_a_tenant_placed_elsewhere_is_not_loaded(storage):
    pipeline = Pipeline(storage, is_placed_here=lambda _: False)
    assert await pipeline.load() is None
    assert await pipeline.can("ann") == [True]


async def test_a_budget_of_zero_turns_the_index_off(storage):
    pipeline = Pipeline(storage, index_bytes=0)
    assert await pipeline.load() is None
    assert await pipeline.can("ann") == [True]
    assert set(pipeline.store.calls) == {"read_head", "read_schema", "read"}
    assert pipeline.indexes.size_bytes == 0


@pytest.mark.parametrize("index_bytes", [10_000, 200_000], ids=["not tried", "abandoned"])
async def test_a_tenant_that_does_not_fit_is_reported_rarely_with_a_size_that_is_enough(storage, index_bytes):
    await write(storage, *viewers(1000))
    pipeline = Pipeline(storage, index_bytes=index_bytes)
    pipeline.heads.now = lambda: pipeline.skipped_s
    with capture_logs() as logs:
        for pause_s in (0, IDLE_S, 3600):
            pipeline.skipped_s += pause_s
            assert await pipeline.load() is None
    warning, _ = [line for line in logs if line["log_level"] == "warning"]
    assert "service.permission.index.max_size" in warning["event"]
    assert (warning["tenant"], warning["rows"], warning["needed"]) == ("t1", 1002, "1MiB")
    assert await Pipeline(storage, index_bytes=2**20).load()


async def test_a_tenant_that_is_placed_elsewhere_is_not_reported(storage):
    await write(storage, *viewers(100))
    pipeline = Pipeline(storage, index_bytes=10_000, is_placed_here=lambda _: False, cluster=COSTLY)
    with capture_logs() as logs:
        assert await pipeline.load() is None
    assert logs == []


async def test_empty_tenants_fill_the_budget_and_a_reused_search_evicts_none_in_use(storage, monkeypatch):
    monkeypatch.setattr(loaded_tenant, "TENANT_BYTES", 100_000)
    monkeypatch.setattr(budget, "_MIN_REUSED", 0)
    monkeypatch.setattr(budget, "_TENANTS_PER_S", 1e-9)
    pipeline = Pipeline(storage, index_bytes=400_000)
    for name in "abcde":
        await storage.schemas.write(name, SCHEMA)
    for name in "abc":
        await pipeline.load(name)
    pipeline.skipped_s += IDLE_S
    for name in "dbe":
        await pipeline.load(name)
    assert [name for name, _ in pipeline.indexes.loaded] == ["b", "d", "e"]

"""Compiled schemas, and all that is derived from them, stay within one memory budget."""

import asyncio
import gc
import sys
import tracemalloc
import weakref
from unittest.mock import patch

import pytest
from structlog.testing import capture_logs

from ringward.engine.lookup.reverse_expand import reverse_expand
from ringward.engine.plan import Plan
from ringward.engine.schema_catalog import ENTRY_BYTES, SchemaCatalog, WantedVersion
from ringward.explain.replay.masked_rules import masked_plan
from ringward.model.tuples import SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.base import version_digest
from ringward.storage.sqlite import SqliteStorage

ANN = SubjectRef("user", "ann")
WITH_RULE = """entity user {}
entity doc {
    relation parent @doc
    attribute size integer
    permission view = (parent.view and small(size)) or parent.view
}
rule small(size integer) { size < context.data.limit }"""


def schema(name, types=1):
    predicates = "relation owner @user\n attribute public boolean\n permission view = owner or public"
    return "entity user {}\n" + "".join(f"entity {name}{'x' * n} {{\n{predicates}\n}}\n" for n in range(types))


@pytest.fixture
async def store():
    storage = await SqliteStorage.open(None)
    yield storage.schemas
    await storage.close()


@pytest.fixture
def catalog(store):
    """Has room for three small schemas besides the largest."""
    return SchemaCatalog(store, 1000, max_bytes=3 * (Plan(compile_schema(schema("a"))).size_bytes + ENTRY_BYTES) + 100)


async def test_versions_and_drafts_beyond_the_budget_are_evicted(store, catalog):
    for name in "abcde":
        await catalog.plan("t1", await store.write("t1", schema(name)))
        assert await catalog.draft(schema(name.upper())) is await catalog.draft(schema(name.upper()))
    assert (len(catalog), catalog.compiled) == (4, 10)


async def test_a_schema_larger_than_the_budget_stays_beside_small_ones(store, catalog):
    versions = [await store.write("t1", text) for text in (schema("a", 30), schema("b"), schema("c"))]
    large = await catalog.plan("t1", versions[0])
    assert large.size_bytes > catalog.max_bytes
    large.unions_for(ANN)
    for version in versions * 3:
        await catalog.plan("t1", version)
    assert catalog.compiled == 3


async def test_a_shared_schema_counts_once_until_its_last_tenant_is_deleted(store, catalog):
    for tenant in "abcdefgh":
        plan = await catalog.plan(tenant, await store.write(tenant, schema("a")))
    plan.unions_for(ANN)
    for tenant in "abcdefgh":
        assert (catalog.size_bytes, catalog.compiled) == (plan.size_bytes + len(catalog) * ENTRY_BYTES, 1)
        catalog.forget(tenant)
    plan.unions_for(SubjectRef("a", "1", "owner"))
    assert catalog.size_bytes == 0


async def test_a_plan_cannot_grow_with_every_type_of_subject(catalog):
    plan = await catalog.draft(schema("a", 20))
    for kind in plan.schema.entities:
        plan.unions_for(SubjectRef(kind, "1", "owner"))
    assert catalog.size_bytes == 0


async def test_recompiling_schemas_in_use_logs_one_warning(catalog):
    for rounds, warnings in ((1, 0), (2, 1)):
        with capture_logs() as logs:
            for name in "abcde" * rounds:
                await catalog.draft(schema(name))
        assert sum("service.schema.cache.max_size" in line["event"] for line in logs) == warnings


@pytest.mark.parametrize(
    ("entries", "max_bytes", "cached", "settings"),
    [(0, 10**9, 9, []), (4, 10**9, 4, ["number_of_counters"]), (0, 3 * ENTRY_BYTES, 4, ["max_size"])],
)
async def test_a_limit_that_evicts_versions_of_one_text_warns(store, entries, max_bytes, cached, settings):
    catalog = SchemaCatalog(store, entries, max_bytes=max_bytes)
    versions = [(tenant, await store.write(tenant, schema("a"))) for tenant in "abcdefghi"]
    with capture_logs() as logs:
        for each in versions * 2:
            await catalog.plan(*each)
    assert (len(catalog), [line["event"].rpartition(".")[2] for line in logs]) == (cached, settings)


async def test_concurrent_calls_validate_their_cached_versions_with_one_read(store, catalog):
    versions = [(tenant, await store.write(tenant, schema("a"))) for tenant in "abc"]
    plans = [await catalog.plan(*each, "first") for each in versions]
    with patch.object(store, "digests", wraps=store.digests) as digests:
        assert await asyncio.gather(*(catalog.plan(*each, "second") for each in versions)) == plans
    digests.assert_called_once_with(versions)


async def test_a_prefetch_skips_bad_versions_and_trusts_none_of_another_incarnation(store, catalog):
    bad, good = [WantedVersion("t1", await store.write("t1", text), "first") for text in ("entity", schema("a"))]
    gone = good._replace(tenant="t2")
    await catalog.prefetch([bad, gone, good])
    assert [catalog.has(*each) for each in (bad, gone, good)] == [False, False, True]
    again = good._replace(incarnation="second")
    other = await catalog.draft(schema("b"))
    with patch.object(store, "digests", return_value=[version_digest(schema("b"))]):
        await catalog.prefetch([again])
    assert catalog.peek(*again) is other


@pytest.mark.parametrize(
    "derive",
    [
        lambda plan: plan.unions_for(ANN),
        lambda plan: reverse_expand(plan, ("doc", "view"), ANN),
        lambda plan: masked_plan(plan, ["limit"]).unions_for(ANN),
        lambda plan: plan.reverse,
    ],
)
def test_derived_parts_are_counted_and_freed_without_the_garbage_collector(derive):
    plan = Plan(compile_schema(WITH_RULE))
    before, alive, expression = plan.size_bytes, weakref.ref(plan), plan.schema.rules["small"].checked_expr
    derive(plan)
    assert plan.size_bytes > before
    del plan
    unshared = object()  # whether the argument counts depends on the version of Python
    other_references = sys.getrefcount(expression) - sys.getrefcount(unshared)
    assert (alive(), other_references) == (None, 0)


def test_the_estimate_is_near_the_allocated_memory():
    compile_schema(schema("a"))
    tracemalloc.start()
    try:
        plan = Plan(compile_schema(schema("a", 30)))
        plan.unions_for(ANN)
        gc.collect()
        allocated, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 0.7 < plan.size_bytes / allocated < 2

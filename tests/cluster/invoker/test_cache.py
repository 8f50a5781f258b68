"""Cache entries hold exactly within their steps, and the cache stays within its bounds."""

import gc
import random
import tracemalloc

import pytest

from ringward.engine.decisions import MAX_ENTITIES
from tests.cluster.invoker.small_cache import Cache
from tests.support.pipeline import Pipeline, write


@pytest.fixture
def cache():
    return Cache()


def test_an_entry_holds_until_its_entity_changes(cache):
    cache.put()
    cache.change("2", "3")
    assert cache.steps() == [0, 1, 2]
    cache.change("1", "2")
    assert cache.steps() == [0, 1, 2]


@pytest.mark.parametrize(("step", "steps"), [(0, [0]), (1, [1, 2]), (2, [2])])
def test_an_entry_that_arrives_late_holds_from_its_own_step(cache, step, steps):
    cache.change("1", "2")
    cache.put(step=step)
    assert cache.steps() == steps


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_the_entry_of_the_later_step_is_kept(cache, order):
    cache.change("1")
    for step in order:
        cache.put(step=step)
    assert cache.steps() == [1]


def test_an_entry_with_too_many_entities_depends_on_all(cache):
    cache.put(entities=[f"doc:{number}" for number in range(MAX_ENTITIES + 1)])
    cache.change("other")
    assert cache.steps() == [0]


@pytest.mark.parametrize("tenant", [None, Cache().tenant])
def test_an_entry_does_not_hold_in_another_timeline(cache, tenant):
    cache.put()
    cache.tenant = tenant
    assert not cache.has()


def test_an_entry_needs_its_depth(cache):
    cache.put()
    assert [cache.has(depth=depth) for depth in (4, 5, 6)] == [False, True, True]


def test_the_least_recently_used_entry_is_evicted():
    cache = Cache(max_entries=2)
    cache.put("a")
    cache.put("b")
    assert cache.has("a")
    cache.put("c")
    assert [cache.has(key) for key in "abc"] == [True, False, True]


def test_an_entry_larger_than_the_cache_evicts_nothing():
    cache = Cache(max_bytes=2_000)
    cache.put()
    cache.put("x" * 2_000)
    assert list(cache.answers) == ["key"]


def test_lookups_and_evictions_are_counted():
    cache = Cache(max_entries=1)
    assert not cache.has()
    cache.put()
    cache.change("1")
    assert cache.steps() == [0]
    cache.put("other")
    counts = cache.counts
    assert (counts.asked, counts.given, counts.closed, counts.evicted, counts.answers) == (3, 1, 1, 1, 1)


def test_sub_checks_fill_free_room_and_yield_half_to_answers(cache):
    for number in range(1_000):
        cache.put(f"part {number}", table="sub_checks")
    alone = cache.counts.sub_checks
    for number in range(1_000):
        cache.put(f"answer {number}")
        cache.put(f"more {number}", table="sub_checks")
    assert alone > 1.8 * cache.counts.sub_checks
    assert 0.8 < cache.counts.sub_checks / cache.counts.answers < 1.25


def test_the_size_is_that_of_the_entries_and_within_bounds():
    cache, chance = Cache(max_bytes=20_000, max_entries=12), random.Random(5)
    for _ in range(1_000):
        chance.choice((cache.put, cache.has))(str(chance.randrange(60)), table=chance.choice(("answers", "sub_checks")))
        entries = [*cache.answers.values(), *cache.sub_checks.values()]
        assert cache.counts.size_bytes == sum(entry.size_bytes for entry in entries) <= 20_000
        assert cache.counts.answers <= 12


@pytest.mark.parametrize("index_bytes", [0, 2**20])
async def test_the_size_covers_the_memory_of_entries(storage, index_bytes):
    schema = "entity user {} entity doc { relation view @user @doc#view }"
    await storage.schemas.write("t1", schema)
    await write(storage, "doc:1#view@doc:2#view", *(f"doc:2#view@doc:{number:036}#view" for number in range(50)))
    pipeline = Pipeline(storage, index_bytes=index_bytes)
    await pipeline.load()
    tracemalloc.start()
    try:
        await pipeline.can(*range(20))
        gc.collect()
        estimate, before = pipeline.cache.counts.size_bytes, tracemalloc.get_traced_memory()[0]
        for table in (pipeline.cache.answers, pipeline.cache.sub_checks):
            table.clear()
            table.probation.clear()
        freed = before - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.4 < freed / estimate < 1.2

"""The cache keeps what is reused or costly, and drops other entries after their probation."""

import pytest

from ringward.cluster.invoker.cache import GhostFilter
from tests.cluster.invoker.small_cache import Cache
from tests.support.pipeline import Pipeline, write

PROBATION = 60


@pytest.fixture
def cache():
    cache = Cache(max_bytes=2**20)
    cache.answers.max_probation = cache.sub_checks.max_probation = PROBATION
    return cache


def hits(cache, keys, table="answers"):
    """Look up keys, and cache those that are missing."""
    return sum(bool(cache.has(str(key), table=table) or cache.put(str(key), table=table)) for key in keys)


async def loaded(storage, **settings):
    pipeline = Pipeline(storage, **settings)
    pipeline.cache.answers.max_probation = PROBATION
    await pipeline.load()
    return pipeline


@pytest.mark.parametrize("table", ["answers", "sub_checks"])
def test_unused_entries_are_dropped_without_counting_as_evictions(cache, table):
    hits(cache, range(1_000), table)
    entries = getattr(cache, table).values()
    assert PROBATION <= len(entries) < PROBATION + 20
    assert (cache.counts.size_bytes, cache.counts.evicted) == (sum(entry.size_bytes for entry in entries), 0)


def test_a_quick_repeat_hits_and_survives_a_scan(cache):
    assert [hits(cache, range(PROBATION)) for _ in range(2)] == [0, PROBATION]
    hits(cache, range(1_000, 6_000))
    assert hits(cache, range(PROBATION)) == PROBATION


def test_an_entry_that_is_evaluated_again_after_a_write_stays(cache):
    cache.put()
    cache.change("1")
    cache.put(step=1)
    hits(cache, range(1_000))
    assert cache.has(step=1)


def test_a_working_set_that_fits_is_cached_after_two_passes(cache):
    assert [hits(cache, range(2_000)) for _ in range(3)][-1] == 2_000


def test_an_evicted_entry_leaves_probation(cache):
    cache.max_entries = 2
    hits(cache, range(1_000))
    assert list(cache.answers.probation) == list(cache.answers) == ["998", "999"]


def test_the_ghost_filter_does_not_saturate():
    ghosts = GhostFilter(1_000)
    assert sum(ghosts.test_and_add(str(key)) for key in range(20_000)) < 200


async def test_cheap_answers_are_dropped(storage):
    pipeline = await loaded(storage)
    await pipeline.can(*range(100))
    assert pipeline.cache.counts.answers < PROBATION + 5


async def test_answers_that_read_the_store_stay(storage):
    pipeline = await loaded(storage, index_bytes=0)
    await pipeline.can(*range(100))
    assert pipeline.cache.counts.answers == 100


async def test_answers_of_many_steps_stay(storage):
    schema = "entity user {} entity doc { relation parent @doc attribute public boolean"
    await storage.schemas.write("t1", schema + " permission view = public or parent.view }")
    await write(storage, *(f"doc:1#parent@doc:p{number}" for number in range(150)))
    pipeline = await loaded(storage)
    await pipeline.can(*range(100))
    assert pipeline.cache.counts.answers == 100

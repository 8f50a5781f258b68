"""Entries answer exactly within their interval, and the cache keeps those worth keeping, within its bounds."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from ringward.cluster.invoker.cache import AnswerCache, CacheEntry, CacheKey, cache_key, size_of
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.results import KeptAnswer, Validity
from ringward.engine import decisions
from ringward.engine.decisions import Decision
from ringward.model.check import CheckAnswer, Question, Verdict
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.base import Head

ALLOWED, DENIED = CheckAnswer(Verdict.ALLOWED, 3), CheckAnswer(Verdict.DENIED, 2)
KEY: CacheKey = cache_key("t1", "v1", "", Question(EntityRef("doc", "1"), "view", SubjectRef("user", "ann")))


def at(number: int) -> Snapshot:
    return Snapshot.at_commit(number)


@pytest.fixture
def invalidations() -> InvalidationLog:
    return InvalidationLog(Head(at(10), "v1"), "here")


@pytest.fixture
def cache() -> AnswerCache:
    return AnswerCache(max_bytes=100_000, max_entries=100)


def go_on(invalidations: InvalidationLog, number: int, *touched: int) -> None:
    invalidations.advance(Head(at(number), "v1"), set(touched))


def entry_of(
    invalidations: InvalidationLog, number: int = 10, answer: CheckAnswer = ALLOWED, *, depth: int = 20
) -> CacheEntry:
    """An answer found at a snapshot, which depends on 1 and 2."""
    return CacheEntry.of_peer(answer, depth, Validity(at(number), at(number), "here", (1, 2)), invalidations)


def holds(entry: CacheEntry, *numbers: int) -> list[bool]:
    return [entry.holds_at(at(number)) for number in numbers]


# --- where an entry holds ---


def test_a_new_entry_holds_where_it_was_found(invalidations: InvalidationLog) -> None:
    assert holds(entry_of(invalidations), 9, 10, 11) == [False, True, False]


def test_it_is_carried_on_to_a_head_that_touched_nothing_of_it_and_to_all_before(
    invalidations: InvalidationLog,
) -> None:
    entry = entry_of(invalidations)
    go_on(invalidations, 20, 3)
    assert holds(entry, 20, 15, 10, 9, 21) == [True, True, True, False, False]


def test_it_ends_at_the_last_head_before_it_was_touched(invalidations: InvalidationLog) -> None:
    entry = entry_of(invalidations)
    go_on(invalidations, 20, 3)
    assert holds(entry, 20) == [True]
    go_on(invalidations, 30, 2)
    assert holds(entry, 10, 20, 21, 30) == [True, True, False, False]
    assert not entry.holds_now()


def test_nobody_having_asked_meanwhile_it_ends_where_it_was_found(invalidations: InvalidationLog) -> None:
    entry = entry_of(invalidations)
    go_on(invalidations, 20, 3)
    go_on(invalidations, 30, 2)
    assert holds(entry, 30, 20, 10) == [False, False, True]


def test_an_answer_found_late_is_carried_on_from_where_it_was_found(invalidations: InvalidationLog) -> None:
    go_on(invalidations, 20, 2)
    go_on(invalidations, 30, 3)
    assert holds(entry_of(invalidations, 10), 10, 20, 30) == [True, False, False]
    assert holds(entry_of(invalidations, 20), 20, 30) == [True, True]
    assert holds(entry_of(invalidations, 25), 24, 25, 30) == [False, True, True]


def test_one_found_before_the_log_begins_holds_there_alone(invalidations: InvalidationLog) -> None:
    assert holds(entry_of(invalidations, 9), 8, 9, 10) == [False, True, False]


def test_snapshots_that_only_look_newer_are_not_covered(invalidations: InvalidationLog) -> None:
    entry = entry_of(invalidations, 10)
    go_on(invalidations, 20, 3)
    lacking_ten = Snapshot(10, 15, frozenset({10}))
    beyond_in_part = Snapshot(20, 22, frozenset({20}))
    assert not entry.holds_at(lacking_ten)
    assert not entry.holds_at(beyond_in_part)


def test_another_nodes_answer_that_is_ahead_of_us_holds_up_to_there(invalidations: InvalidationLog) -> None:
    ahead = CacheEntry.of_peer(ALLOWED, 20, Validity(at(5), at(15), "here", (1, 2)), invalidations)
    assert holds(ahead, 4, 5, 10, 15, 16) == [False, True, True, True, False]
    go_on(invalidations, 14, 3)
    assert holds(ahead, 14, 15) == [True, True]
    go_on(invalidations, 20, 3)
    assert holds(ahead, 20) == [True]


def test_validity_gives_another_node_all_it_needs(invalidations: InvalidationLog) -> None:
    entry = entry_of(invalidations)
    go_on(invalidations, 20, 3)
    assert entry.holds_now()
    validity = entry.validity()
    assert (validity.since, validity.until, validity.history, list(validity.keys)) == (at(10), at(20), "here", [1, 2])


def test_a_log_knows_that_it_is_relied_on_until_all_is_lost(invalidations: InvalidationLog) -> None:
    known = [invalidations.is_relied_on]
    entry_of(invalidations)
    known.append(invalidations.is_relied_on)
    invalidations.advance(Head(at(20), "v1"), None)
    known.append(invalidations.is_relied_on)
    assert known == [False, True, False]


# --- what the cache gives and keeps ---


def test_it_gives_what_holds_at_the_snapshot_asked_for(cache: AnswerCache, invalidations: InvalidationLog) -> None:
    assert cache.find(KEY, 20, at(10), invalidations) is None
    cache.keep(KEY, entry_of(invalidations))
    found = cache.find(KEY, 20, at(10), invalidations)
    assert found
    assert (found.answer, found.times_given) == (ALLOWED, 1)
    assert cache.find(KEY, 20, at(11), invalidations) is None
    assert cache.find(KEY + "\0argument", 20, at(10), invalidations) is None


def test_an_answer_of_another_log_is_none(cache: AnswerCache, invalidations: InvalidationLog) -> None:
    cache.keep(KEY, entry_of(invalidations))
    other = InvalidationLog(invalidations.head, invalidations.history)
    assert cache.find(KEY, 20, at(10), other) is None


@pytest.mark.parametrize(("depth", "is_given"), [(19, False), (20, True), (21, True)])
def test_an_answer_is_for_requests_that_allow_as_much_depth(
    cache: AnswerCache, invalidations: InvalidationLog, depth: int, is_given: bool
) -> None:
    cache.keep(KEY, entry_of(invalidations, depth=20))
    assert (cache.find(KEY, depth, at(10), invalidations) is not None) == is_given


def test_a_failure_is_not_kept(cache: AnswerCache, invalidations: InvalidationLog) -> None:
    failure = replace(ALLOWED, outcome=Unavailable("no"))
    assert not cache.adopt(KeptAnswer(KEY, 20, failure, Validity(at(10), at(10), "here", ())), invalidations)
    assert len(cache) == 0


def test_an_answer_for_long_ago_does_not_replace_one_for_now(
    cache: AnswerCache, invalidations: InvalidationLog
) -> None:
    go_on(invalidations, 20, 1)
    cache.keep(KEY, entry_of(invalidations, 20, DENIED))
    cache.keep(KEY, entry_of(invalidations, 10, ALLOWED))
    assert cache.find(KEY, 20, at(20), invalidations)
    assert cache.find(KEY, 20, at(10), invalidations) is None


def test_an_answer_for_now_replaces_one_for_long_ago(cache: AnswerCache, invalidations: InvalidationLog) -> None:
    go_on(invalidations, 20, 1)
    cache.keep(KEY, entry_of(invalidations, 10, ALLOWED))
    cache.keep(KEY, entry_of(invalidations, 20, DENIED))
    found = cache.find(KEY, 20, at(20), invalidations)
    assert found
    assert found.answer == DENIED


def test_the_least_recently_asked_goes_first(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=100_000, max_entries=2)
    for name in ("a", "b"):
        cache.keep(name, entry_of(invalidations))
    assert cache.find("a", 20, at(10), invalidations)
    cache.keep("c", entry_of(invalidations))
    assert [cache.has(name) for name in "abc"] == [True, False, True]


def test_memory_is_bounded_and_what_is_too_large_is_not_kept(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=2_000, max_entries=1_000)
    for number in range(100):
        cache.keep(str(number), entry_of(invalidations))
    assert 1 < len(cache) < 6
    huge = Validity(at(10), at(10), "here", range(10_000))
    cache.keep("huge", CacheEntry.of_peer(ALLOWED, 20, huge, invalidations))
    assert not cache.has("huge")
    assert len(cache) > 1


def test_looking_is_not_asking(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=100_000, max_entries=2)
    for name in ("a", "b"):
        cache.keep(name, entry_of(invalidations))
    looked_at = cache.look_at("a")
    assert looked_at
    assert looked_at.times_given == 0
    cache.keep("c", entry_of(invalidations))
    assert not cache.has("a")
    assert cache.look_at("a") is None


def test_what_it_was_asked_and_what_it_had_is_counted(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=100_000, max_entries=1)
    assert cache.find(KEY, 20, at(10), invalidations) is None
    cache.keep(KEY, entry_of(invalidations))
    assert cache.find(KEY, 20, at(10), invalidations)
    go_on(invalidations, 20, 1)
    assert cache.find(KEY, 20, at(20), invalidations) is None
    cache.keep("other", entry_of(invalidations))
    counts = cache.counts
    assert (counts.asked, counts.given, counts.closed, counts.evicted, counts.answers) == (3, 1, 1, 1, 1)
    assert counts.size_bytes > 0


def test_an_answer_that_is_given_again_counts_as_used(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=100_000, max_entries=2)
    for name in ("a", "b"):
        cache.keep(name, entry_of(invalidations))
    cache.count_given(["a", "a", "gone"])
    cache.keep("c", entry_of(invalidations))
    assert [cache.has(name) for name in "abc"] == [True, False, True]
    assert (cache.counts.asked, cache.counts.given) == (3, 3)
    entry = cache.look_at("a")
    assert entry
    assert entry.times_given == 2


# --- sub-checks beside what callers ask for ---


def test_a_sub_check_answers_a_caller_and_then_counts_as_an_answer(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=100_000, max_entries=100)
    cache.keep(KEY, entry_of(invalidations), is_sub_check=True)
    assert (cache.counts.answers, cache.counts.sub_checks) == (0, 1)
    assert cache.find(KEY, 20, at(10), invalidations)
    assert (cache.counts.answers, cache.counts.sub_checks) == (1, 0)
    assert cache.find_sub_check(KEY, at(10), invalidations)


def test_sub_checks_fill_what_is_free_and_give_way_to_answers_up_to_half(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=50_000, max_entries=10_000)
    for number in range(1_000):
        cache.keep(f"part {number}", entry_of(invalidations), is_sub_check=True)
    alone = cache.counts.sub_checks
    for number in range(1_000):
        cache.keep(f"answer {number}", entry_of(invalidations))
        cache.keep(f"more {number}", entry_of(invalidations), is_sub_check=True)
    counts = cache.counts
    assert alone > 1.8 * counts.sub_checks
    assert 0.8 < counts.sub_checks / counts.answers < 1.25
    assert counts.size_bytes <= 50_000


def test_size_and_content_agree_whatever_is_kept_and_asked(invalidations: InvalidationLog) -> None:
    cache = AnswerCache(max_bytes=20_000, max_entries=12)
    chance = random.Random(5)
    token = Snapshot(1, 42, frozenset(range(1, 41)))
    assert size_of("key", CacheEntry(Decision(decisions.ALLOWED, 1, ()), token, invalidations)) > 2_000
    for _ in range(3_000):
        key = f"key {chance.randrange(60)}"
        match chance.randrange(4):
            case 0:
                cache.keep(key, entry_of(invalidations), is_sub_check=chance.random() < 0.6)
            case 1:
                cache.find(key, 20, at(10), invalidations)
            case 2:
                cache.find_sub_check(key, at(10), invalidations)
            case _:
                cache.promote(key, 7, at(10), invalidations)
        entries = [(key, cache.look_at(key)) for key in cache]
        assert cache.counts.size_bytes == sum(size_of(key, entry) for key, entry in entries if entry)
        assert cache.counts.answers <= 12

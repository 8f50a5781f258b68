"""A subject is divided into as many parts as keep each below the bound, and steadily so."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cluster.invoker.routing.recent_counts import RecentCounts
from ringward.cluster.invoker.routing.subject_spread import EVERYWHERE, SubjectSpread, _parts_of

WINDOW = 4_000
BUSY = b"service account"


@given(st.floats(0, 1), st.floats(1e-4, 1), st.integers(0, 12).map(lambda power: 1 << power))
def test_each_part_is_below_the_bound_and_no_smaller_than_needed(share: float, largest: float, before: int) -> None:
    parts = _parts_of(share, largest, before)
    assert share / parts <= largest
    assert parts == 1 or share / parts >= largest / 3 * 0.999


@given(st.floats(0.001, 1), st.lists(st.floats(0.82, 1), min_size=1), st.floats(1e-4, 1))
def test_a_share_that_varies_by_a_fifth_changes_the_parts_once_at_most(
    share: float, factors: list[float], largest: float
) -> None:
    parts = [1]
    for factor in factors:
        parts.append(_parts_of(share * factor, largest, parts[-1]))
    assert sorted(parts) == parts, "a subject that was divided is not merged again"
    assert parts[-1] <= 2 * parts[1]


@pytest.mark.parametrize(
    ("nodes", "share", "parts"),
    [
        (10, 0.005, {1}),
        (10, 0.02, {2}),
        (10, 0.04, {4}),
        (10, 0.5, {EVERYWHERE}),
        (3, 0.5, {EVERYWHERE}),
        (100, 0.014, {16}),
    ],
)
def test_parts_follow_from_the_share_of_requests_and_the_number_of_nodes(
    nodes: int, share: float, parts: set[int]
) -> None:
    assert parts_of_a_subject_with(share, nodes, seed=1) == parts


def test_nodes_that_see_the_same_load_come_to_the_same_parts_without_talking() -> None:
    assert {frozenset(parts_of_a_subject_with(0.03, 20, seed)) for seed in range(5)} == {frozenset({8})}


def test_a_subject_is_merged_again_once_it_is_asked_about_less() -> None:
    spread = SubjectSpread(WINDOW)
    for _ in range(WINDOW):
        spread.count(BUSY, 0.1)
    for number in range(2 * WINDOW):
        spread.count(b"%d" % number, 0.1)
    assert spread.count(BUSY, 0.1) == 1
    assert len(spread) == 0


def test_idle_subjects_are_dropped() -> None:
    spread = SubjectSpread(WINDOW)
    for number in range(200):
        for _ in range(WINDOW // 10):
            spread.count(b"%d" % number, 0.1)
    assert len(spread) <= 21


def test_dividing_a_subject_does_not_visit_all_divided_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    visited = []
    recent = RecentCounts.recent
    monkeypatch.setattr(RecentCounts, "recent", lambda counts, key: visited.append(key) or recent(counts, key))
    spread = SubjectSpread(WINDOW)
    for subject in [*range(1_000)] * 2:
        spread.count(subject, 1 / 400)
    assert len(spread) == 1_000
    assert len(visited) < 50 * len(spread)


def parts_of_a_subject_with(share: float, nodes: int, seed: int) -> set[int]:
    """Into how many parts a subject is divided, once it has been asked about for a while."""
    chance = random.Random(seed)
    spread = SubjectSpread()
    found = [
        spread.count(BUSY, 1 / nodes)
        for number in range(60_000)
        if chance.random() < share or not spread.count(b"%d" % number, 1 / nodes)
    ]
    return set(found[len(found) // 2 :])

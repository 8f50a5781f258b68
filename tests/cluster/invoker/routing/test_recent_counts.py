"""Keys are counted over a window of requests that slides, within bounded memory."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cluster.invoker.routing.recent_counts import RecentCounts

WINDOW = 20
SEQUENCES = st.lists(st.integers(0, 5), max_size=5 * WINDOW)


@given(SEQUENCES)
def test_the_counts_of_all_keys_add_up_to_the_window(keys: list[int]) -> None:
    counts = counted(keys)
    assert sum(map(counts.recent, set(keys))) == pytest.approx(min(len(keys), WINDOW))


@given(SEQUENCES)
def test_counts_are_exact_until_the_window_is_full(keys: list[int]) -> None:
    first = keys[:WINDOW]
    counts = counted(first)
    assert {key: counts.recent(key) for key in first} == Counter(first)


@given(SEQUENCES)
def test_a_key_is_forgotten_after_two_windows_without_it(keys: list[int]) -> None:
    counts = counted([*keys, *["other"] * 2 * WINDOW])
    assert [counts.recent(key) for key in keys] == [0] * len(keys)


def test_the_count_of_a_steady_key_is_steady() -> None:
    counts = RecentCounts[str](WINDOW)
    found = [
        counts.count(key) for key in ["often", "a", "b", "c"] * 5 * WINDOW if key == "often" or not counts.count(key)
    ]
    assert all(4 <= count <= 6 for count in found[WINDOW // 4 :])


def test_memory_is_bounded() -> None:
    counts = counted(range(100 * WINDOW))
    assert len(counts) <= 2 * WINDOW


def counted(keys: object) -> RecentCounts[object]:
    counts = RecentCounts[object](WINDOW)
    for key in keys:  # type: ignore[attr-defined]
        assert counts.count(key) >= 1
    return counts

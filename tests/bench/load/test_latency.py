"""Latencies are kept as HDR histograms: three digits, up to a minute."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis.strategies import floats, lists

from ringward.bench.load.latency import encode_latencies, percentiles_ms


@given(lists(floats(min_value=1e-6, max_value=60.0), min_size=1, max_size=30))
def test_percentiles_are_those_of_the_sorted_times_to_three_digits(times_s: list[float]) -> None:
    median_ms, max_ms = percentiles_ms(encode_latencies(times_s), (50, 100))
    in_order = sorted(times_s)
    assert max_ms == pytest.approx(in_order[-1] * 1e3, rel=2e-3, abs=1e-3)
    middle = in_order[-(-len(in_order) // 2) - 1]
    assert median_ms == pytest.approx(middle * 1e3, rel=2e-3, abs=1e-3)


def test_more_than_a_minute_counts_as_a_minute() -> None:
    assert percentiles_ms(encode_latencies([3_600.0]), [100]) == pytest.approx([60_000], rel=2e-3)


def test_a_negative_latency_counts_as_zero() -> None:
    assert percentiles_ms(encode_latencies([-1e-7]), [100]) == [0]


def test_without_latencies_all_percentiles_are_0() -> None:
    assert percentiles_ms(encode_latencies([]), (50, 99, 100)) == [0, 0, 0]


def test_the_order_of_latencies_does_not_matter() -> None:
    assert encode_latencies([0.001, 0.1, 0.01]) == encode_latencies([0.1, 0.01, 0.001])

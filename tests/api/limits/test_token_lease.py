"""Leased rate limit tokens: expiry, prefetch by demand, and backoff when the bucket is empty."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.api.limits.cluster_limit import AHEAD_S, LEASE_S, PAUSE_S, TokenLease


def stocked(tokens: int, *, at_s: float = 0.0, per_s: int = 1_000) -> TokenLease:
    stock = TokenLease(per_s, at_s)
    stock.add_leased(tokens, asked=tokens, leased_at_s=at_s, next_in_s=0.0, now_s=at_s)
    return stock


def test_each_leased_token_admits_one_call() -> None:
    stock = stocked(3)
    assert [stock.ask(0.01) for _ in range(5)] == [True] * 3 + [False] * 2


def test_token_expiry_counts_from_the_lease_request() -> None:
    stock = TokenLease(1_000, 0.0)
    stock.add_leased(2, asked=2, leased_at_s=1.0, next_in_s=0.0, now_s=1.04)
    assert stock.take(1.0 + LEASE_S - 1e-9)
    assert not stock.take(1.0 + LEASE_S)


def test_oldest_tokens_are_used_first() -> None:
    stock = stocked(1)
    stock.add_leased(1, asked=1, leased_at_s=0.05, next_in_s=0.0, now_s=0.05)
    assert stock.take(0.09)
    assert stock.take(0.11)
    assert not stock.take(0.12)


def test_a_group_takes_all_its_tokens_or_none_and_the_oldest_first() -> None:
    stock = stocked(3)
    stock.add_leased(3, asked=3, leased_at_s=0.05, next_in_s=0.0, now_s=0.05)
    assert [stock.take(0.06, calls) for calls in (7, 4, 3)] == [False, True, False]
    assert [stock.available(now_s) for now_s in (0.11, 0.16)] == [2, 0]


def test_low_demand_leases_only_the_needed_tokens() -> None:
    stock = TokenLease(1_000, 0.0)
    for second in range(1, 10):
        assert not stock.ask(float(second))
        assert stock.tokens_to_lease(1, float(second)) == 1


def test_prefetch_follows_demand_including_rejected_calls() -> None:
    stock = TokenLease(1_000, 0.0)
    for call in range(1, 101):
        stock.ask(call * 0.001)
    assert stock.tokens_to_lease(0, 0.1) == pytest.approx(1_000 * AHEAD_S, abs=1)
    assert "1000 asked for per second" in repr(stock)


def test_prefetch_is_capped_by_the_refill_rate() -> None:
    stock = TokenLease(100, 0.0)
    for _ in range(100_000):
        stock.ask(0.1)
    assert stock.tokens_to_lease(0, 0.1) == 100 * AHEAD_S


def test_held_tokens_reduce_the_next_lease() -> None:
    stock = TokenLease(1_000, 0.0)
    for call in range(1, 101):
        stock.ask(call * 0.001)
    stock.add_leased(30, asked=30, leased_at_s=0.1, next_in_s=0.0, now_s=0.1)
    assert stock.tokens_to_lease(0, 0.1) == pytest.approx(20, abs=1)


def test_lease_reports_low_before_it_is_empty() -> None:
    stock = TokenLease(1_000, 0.0)
    for call in range(1, 101):
        stock.ask(call * 0.001)
    wanted = stock.tokens_to_lease(0, 0.1)
    stock.add_leased(wanted, asked=wanted, leased_at_s=0.1, next_in_s=0.0, now_s=0.1)
    assert not stock.is_low(0.1)
    while not stock.is_low(0.11):
        assert stock.ask(0.11)
    assert stock.ask(0.11)


def test_partial_grant_pauses_leasing() -> None:
    stock = TokenLease(1_000, 0.0)
    stock.add_leased(1, asked=2, leased_at_s=0.0, next_in_s=0.0, now_s=0.01)
    assert stock.pause_s(0.01) == pytest.approx(PAUSE_S)
    assert stock.pause_s(0.01 + PAUSE_S) == 0
    stock.add_leased(0, asked=1, leased_at_s=1.0, next_in_s=0.5, now_s=1.0)
    assert stock.pause_s(1.2) == pytest.approx(0.3)
    assert not stock.is_low(1.2)


class FairBucket:
    """The shared bucket, with no clock but the test's."""

    def __init__(self, per_s: int) -> None:
        self.per_s = per_s
        self.tokens = float(per_s)
        self.at_s = 0.0

    def draw(self, wanted: int, now_s: float) -> int:
        self.tokens = min(self.per_s, self.tokens + (now_s - self.at_s) * self.per_s)
        self.at_s = now_s
        given = min(wanted, int(self.tokens + 1e-6))
        self.tokens -= given
        return given


@settings(max_examples=60)
@given(
    per_s=st.integers(1, 1_000),
    nodes=st.integers(1, 4),
    steps=st.lists(st.tuples(st.floats(0, 0.3), st.integers(0, 3), st.integers(0, 100)), min_size=1, max_size=40),
)
def test_calls_in_any_interval_are_bounded_by_burst_plus_refill_plus_lease(
    per_s: int, nodes: int, steps: list[tuple[float, int, int]]
) -> None:
    bucket, now_s = FairBucket(per_s), 0.0
    stocks = [TokenLease(per_s, 0.0) for _ in range(nodes)]
    admitted: list[float] = []
    for step_s, node, calls in steps:
        now_s += step_s
        stock = stocks[node % nodes]
        for _ in range(calls):
            if stock.ask(now_s):
                admitted.append(now_s)
            elif not stock.pause_s(now_s):
                asked = stock.tokens_to_lease(1, now_s)
                given_tokens = bucket.draw(asked, now_s)
                stock.add_leased(given_tokens, asked=asked, leased_at_s=now_s, next_in_s=0.0, now_s=now_s)
                if stock.take(now_s):
                    admitted.append(now_s)
    for first in range(0, len(admitted), 7):
        for last in range(first, len(admitted), 11):
            span_s = admitted[last] - admitted[first]
            assert last - first + 1 <= per_s * (1 + span_s + LEASE_S) + 1

"""Pauses between retries."""

from __future__ import annotations

from ringward.model.backoff import Backoff


def test_pauses_double_up_to_the_cap():
    assert [Backoff(0.5, 3).pause_s(retries) for retries in range(5)] == [0.5, 1, 2, 3, 3]


def test_jitter_scales_the_capped_pause():
    backoff = Backoff(1, 8, jitter=(0.75, 1.25))
    assert [backoff.pause_s(9, lambda chance=chance: chance) for chance in (0, 0.5, 1)] == [6, 8, 10]


def test_a_long_outage_does_not_overflow():
    assert Backoff(0.1, 30).pause_s(100_000) == 30

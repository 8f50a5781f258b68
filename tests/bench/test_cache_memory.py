"""Measures the memory allocated per cached answer, and checks that tracing stops afterwards."""

from __future__ import annotations

import tracemalloc

from ringward.bench.cache_memory import bytes_per_answer


async def test_a_cached_answer_takes_a_few_hundred_bytes() -> None:
    assert 100 < await bytes_per_answer(tuples=1_000, checks=600) < 2_000
    assert not tracemalloc.is_tracing()

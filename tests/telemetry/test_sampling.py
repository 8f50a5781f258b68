"""Tests traceparent parsing and parent-based, random and trace id sampling."""

from __future__ import annotations

import random
from itertools import count

import pytest
from hypothesis import given
from hypothesis import strategies as st
from opentelemetry import trace
from opentelemetry.sdk.trace import sampling as sdk
from structlog.testing import capture_logs

from ringward.telemetry.sampling import BusyLimit, Sampled, Sampler, Sampling, TraceParent

TRACE, SPAN = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
SAMPLED, UNSAMPLED = f"00-{TRACE}-{SPAN}-01", f"00-{TRACE}-{SPAN}-00"


def sampling(sampler: Sampler, ratio: float = 0.5, *, drawn: float = 0.0) -> Sampling:
    return Sampling(sampler, ratio, lambda: drawn)


def test_a_traceparent_is_read() -> None:
    assert TraceParent.parse(SAMPLED) == TraceParent(TRACE, SPAN, is_sampled=True)
    assert TraceParent.parse(UNSAMPLED) == TraceParent(TRACE, SPAN, is_sampled=False)
    assert TraceParent.parse(f"00-{TRACE}-{SPAN}-03") == TraceParent.parse(SAMPLED)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "00",
        SAMPLED.upper(),
        f"ff-{TRACE}-{SPAN}-01",
        f"00-{TRACE}-{SPAN}-01-more",
        f"00-{'0' * 32}-{SPAN}-01",
        f"00-{TRACE}-{'0' * 16}-01",
        f"00-{TRACE}-{SPAN}-1",
        f"00-{TRACE}0-{SPAN}-01",
        f" {SAMPLED}",
    ],
)
def test_an_invalid_traceparent_parses_to_none(text: str) -> None:
    assert TraceParent.parse(text) is None


def test_a_later_version_is_read_as_far_as_it_is_known() -> None:
    assert TraceParent.parse(f"01-{TRACE}-{SPAN}-01-more") == TraceParent.parse(SAMPLED)


@given(st.text())
def test_parsing_arbitrary_text_never_raises(text: str) -> None:
    parent = TraceParent.parse(text)
    assert parent is None or (int(parent.trace_id, 16) and int(parent.span_id, 16))


def test_the_parent_decision_overrides_random_sampling() -> None:
    for drawn in (0.0, 0.999):
        by_parent = sampling(Sampler.PARENT, drawn=drawn)
        assert by_parent.decide(SAMPLED) == Sampled(TraceParent.parse(SAMPLED))
        assert by_parent.decide(UNSAMPLED) is None


@pytest.mark.parametrize("header", [None, "", "nonsense"])
def test_without_a_parent_the_ratio_decides(header: str | None) -> None:
    for sampler in (Sampler.PARENT, Sampler.RATIO):
        assert sampling(sampler, 0.5, drawn=0.49).decide(header) == Sampled(None)
        assert sampling(sampler, 0.5, drawn=0.5).decide(header) is None


def test_a_ratio_of_one_takes_everything_and_of_zero_nothing() -> None:
    assert sampling(Sampler.PARENT, 1.0, drawn=0.9999999).decide(None) == Sampled(None)
    assert sampling(Sampler.PARENT, 0.0, drawn=0.0).decide(None) is None


def test_always_and_never_samplers_are_unconditional() -> None:
    assert sampling(Sampler.ALWAYS, 0.0, drawn=0.99).decide(UNSAMPLED) == Sampled(TraceParent.parse(UNSAMPLED))
    assert sampling(Sampler.ALWAYS, 0.0, drawn=0.99).decide(None) == Sampled(None)
    assert sampling(Sampler.NEVER, 1.0).decide(SAMPLED) is None
    assert sampling(Sampler.NEVER, 1.0).decide(None) is None


@given(st.integers(1, 2**128 - 1), st.floats(0, 1), st.floats(0, 1))
def test_ratio_sampling_is_deterministic_and_monotonic(trace_id: int, one: float, other: float) -> None:
    header = f"00-{trace_id:032x}-{SPAN}-00"
    smaller, larger = (sampling(Sampler.RATIO, ratio).decide(header) for ratio in sorted((one, other)))
    assert smaller is None or smaller == larger == Sampled(TraceParent.parse(header))


def test_the_sampled_fraction_approximates_the_ratio() -> None:
    draws = random.Random(7)
    by_chance = Sampling(Sampler.PARENT, 0.1, draws.random)
    by_id = Sampling(Sampler.RATIO, 0.1, draws.random)
    headers = [f"00-{draws.getrandbits(128) | 1:032x}-{SPAN}-01" for _ in range(10_000)]
    assert 900 < sum(by_chance.decide(None) is not None for _ in range(10_000)) < 1_100
    assert 900 < sum(by_id.decide(header) is not None for header in headers) < 1_100


@given(st.sampled_from(Sampler), st.floats(0, 1), st.integers(1, 2**128 - 1), st.booleans())
def test_samplers_select_the_same_traces_as_the_sdk(sampler, ratio, trace_id, flag):
    reference = {
        Sampler.PARENT: sdk.ParentBasedTraceIdRatio(ratio),
        Sampler.RATIO: sdk.TraceIdRatioBased(ratio),
        Sampler.ALWAYS: sdk.ALWAYS_ON,
        Sampler.NEVER: sdk.ALWAYS_OFF,
    }[sampler]
    parent = trace.NonRecordingSpan(trace.SpanContext(trace_id, 1, True, trace.TraceFlags(flag)))
    expected = reference.should_sample(trace.set_span_in_context(parent), trace_id, "").decision.is_sampled()
    assert bool(sampling(sampler, ratio).decide(f"00-{trace_id:032x}-{SPAN}-0{flag:d}")) == expected


@pytest.mark.parametrize(("per_s", "is_busy", "traced"), [(100, True, 1000), (100, False, 10_000), (0, True, 10_000)])
def test_only_a_busy_node_leaves_out_traces_and_says_so_once(per_s, is_busy, traced):
    limit = BusyLimit(per_s, count(0, 0.001).__next__)
    limit.is_busy = lambda: is_busy
    with capture_logs() as logs:
        admitted = sum(limit.admits() for _ in range(10_000))
    assert admitted == pytest.approx(traced, abs=6)
    assert (limit.left_out, len(logs)) == (10_000 - admitted, traced < 10_000)


def test_forwarded_calls_count_towards_the_limit_but_come_first():
    limit = BusyLimit(100, count(0, 0.001).__next__)
    limit.is_busy = lambda: True
    admitted = [limit.admits(is_forwarded=number % 20 == 0) for number in range(10_000)]
    assert all(admitted[::20])
    assert sum(admitted) == pytest.approx(1000, abs=7)

"""A miss is blamed on the cluster only if neither the generator nor the input can have caused it."""

from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from ringward.bench.load.load import NOT_SENT, REFUSED, TIMED_OUT, CallResult, LoadResult
from ringward.bench.results import LatencyTarget, from_json, to_json
from ringward.bench.trials import NotMeasurable, TrialPlan, TrialRunner
from ringward.bench.verdict import GENERATOR_BEHIND, judge, latencies_ms
from tests.support.bench_results import bench_run
from tests.support.stub_system import StubEndpoint, StubSource

P99 = LatencyTarget(99.0, 30.0)
PLAN = TrialPlan([LatencyTarget(50.0, 30.0)], 100, 10_000, duration_s=0.1, warm_up_s=0.1, timeout_s=1, generators=1)


def load(*, stall=(0, 0), lag=(0, 0), count=2_000):
    """Ten seconds of calls of 1 ms. The server stands still during `stall`, and the generator during `lag`."""
    calls = []
    for number in range(count):
        start_s = number * 10 / count
        sent_s = lag[1] if lag[0] <= start_s < lag[1] else start_s
        answered_s = (stall[1] if stall[0] <= sent_s < stall[1] else sent_s) + 0.001
        read_s = lag[1] if lag[0] <= answered_s < lag[1] else answered_s
        calls.append(CallResult(start_s, read_s - start_s, delay_s=sent_s - start_s))
    return calls


def failing(calls, count, error):
    return [call._replace(error=error) for call in calls[:count]] + calls[count:]


def verdict(calls, target=P99):
    return judge(calls, target, duration_s=10).verdict


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        pytest.param({}, "met", id="none"),
        pytest.param({"stall": (2, 2.1)}, "met", id="short stall"),
        pytest.param({"lag": (2, 2.1)}, "met", id="short lag"),
        pytest.param({"stall": (2, 2.3)}, "missed", id="stall"),
        pytest.param({"lag": (2, 2.3)}, "no verdict", id="lag"),
        pytest.param({"stall": (2, 2.3), "lag": (2.3, 4)}, "missed", id="a flood of answers causes lag"),
        pytest.param({"lag": (2, 2.3), "stall": (2.3, 2.6)}, "no verdict", id="a burst causes a queue"),
        pytest.param({"lag": (1, 1.3), "stall": (8, 8.3)}, "missed", id="unrelated"),
    ],
)
def test_a_stalled_server_misses_and_a_lagging_generator_gives_no_verdict(faults, expected):
    assert verdict(load(**faults)) == expected


def test_saturation_of_a_punctual_generator_excuses_only_its_own_length():
    loads = [[call._replace(saturated_s=0.5) for call in load(stall=(2, end_s))] for end_s in (2.5, 3)]
    assert [verdict(calls) for calls in loads] == ["no verdict", "missed"]


def test_a_rate_that_was_not_offered_meets_no_target_however_generous():
    assert judge(load(lag=(1, 9)), LatencyTarget(99.0, 60_000), duration_s=10).reason == GENERATOR_BEHIND


@pytest.mark.parametrize("error", [NOT_SENT, REFUSED, TIMED_OUT, "UNAVAILABLE", "HTTP_503"])
def test_calls_without_an_answer_count_as_the_slowest(error):
    assert [verdict(failing(load(), count, error)) for count in (20, 21)] == ["met", "missed"]
    assert latencies_ms(failing(load(), 20, error), (99, 100)) == [pytest.approx(1), None]
    assert latencies_ms(failing(load(), 21, error), (50, 99)) == [pytest.approx(1), None]


@pytest.mark.parametrize(
    ("error", "expected"), [(NOT_SENT, "no verdict"), (REFUSED, "no verdict"), ("INTERNAL", "missed")]
)
def test_lag_excuses_only_failures_that_a_burst_causes(error, expected):
    assert verdict(failing(load(lag=(0, 0.3)), 50, error)) == expected


@pytest.mark.parametrize("error", ["NOT_FOUND", "HTTP_400", "UNAUTHENTICATED", "NO_SOCKET"])
def test_errors_of_the_caller_give_no_verdict_and_hide_no_stall(error):
    assert verdict(failing(load(), 21, error)) == "no verdict"
    assert verdict(failing(load(stall=(5, 6)), 21, error)) == "missed"


@pytest.mark.parametrize(("percentile", "needed"), [(50.0, 20), (99.0, 1_000), (99.9, 10_000)])
def test_a_percentile_needs_ten_calls_above_it(percentile, needed):
    target = LatencyTarget(percentile, 30)
    assert [verdict(load(count=count), target) for count in (needed - 1, needed)] == ["no verdict", "met"]


def test_a_failed_write_misses_any_target():
    assert verdict([*load(), CallResult(10, 2, TIMED_OUT, is_write=True)]) == "missed"


@pytest.fixture
def search(monkeypatch):
    """Searches on a made-up cluster and generator that keep up until the given rates, with 200 different checks."""

    async def search(cluster, generator, *, error="", first_error="", progress=None, **plan):
        numbers = (number % 200 for number in range(10**9))

        def measure():
            schedule = made_up.warm_up.call_args.args[0]
            delay_s = 0.5 * (schedule.rate_per_s > generator)
            latency_s = 0.001 + delay_s + 0.1 * (schedule.rate_per_s > cluster)
            calls = [CallResult(at_s, latency_s, error, 0, delay_s, next(numbers)) for at_s in schedule.starts_s()]
            return LoadResult(0, 1, calls=failing(calls, 1, first_error or error))

        made_up = AsyncMock(measure=AsyncMock(side_effect=measure))
        monkeypatch.setattr("ringward.bench.trials.LoadGenerator.start", lambda *_: nullcontext(made_up))
        run = bench_run()
        progress = progress or Mock()
        progress.running = lambda *_: nullcontext()
        runner = TrialRunner(replace(PLAN, **plan), run, progress=progress, workload="checks", parameters={})
        await runner.run(StubSource(), StubEndpoint(()))
        assert from_json(to_json(run)).load_tests == run.load_tests
        return run.load_tests[0]

    return search


@pytest.mark.parametrize(
    ("cluster", "generator", "expected", "rate"),
    [
        (510, 9_999, "met", 500),
        (26, 9_999, "met", 25),
        (1, 9_999, "missed", None),
        (9_999, 510, "no verdict", None),
        (9_999, 1, "no verdict", None),
    ],
)
async def test_a_search_finds_the_limit_of_the_cluster_and_never_that_of_the_generator(
    search, cluster, generator, expected, rate
):
    test = await search(cluster, generator)
    assert (test.verdict, test.highest_rate_per_s) == (expected, rate)


async def test_a_search_stays_below_its_maximum_and_counts_repeats_of_earlier_trials(search):
    test = await search(9_999, 9_999, max_rate_per_s=900)
    assert [trial.rate_per_s for trial in test.trials] == [100, 200, 400, 800, 900]
    assert (test.trials[0].repeats, test.trials[-1].repeats) == (0, test.trials[-1].sent)


@pytest.mark.parametrize("max_rate", [None, 100])
async def test_failures_that_the_targets_tolerate_are_reported(search, max_rate):
    progress = Mock()
    test = await search(9_999, 9_999, first_error=REFUSED, progress=progress, duration_s=1, max_rate_per_s=max_rate)
    assert (test.verdict, f"1 {REFUSED}" in test.summary) == ("met", True)
    assert "warm-up" in progress.warn.call_args.args[0]


async def test_invalid_questions_end_a_search(search):
    with pytest.raises(NotMeasurable, match="NOT_FOUND"):
        await search(9_999, 9_999, error="NOT_FOUND")

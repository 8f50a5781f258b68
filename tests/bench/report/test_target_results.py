"""Results are compared with targets, which are met, missed, not measured or not compared."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import pytest

from ringward.bench.report.targets import (
    MeasureTarget,
    Outcome,
    PerformanceTarget,
    RelativeLimit,
    TargetResult,
    Targets,
    compare_with_targets,
)
from ringward.bench.results import BenchRun, ResultRow
from tests.support.bench_results import bench_run, row, sample

CPU = RelativeLimit("openfga", "cpu_us", 0.5)


def failures(run: BenchRun, targets: Targets) -> Sequence[TargetResult]:
    return [result for result in compare_with_targets(run, targets) if result.is_failure]


def target(**limits: Any) -> Targets:
    return Targets((PerformanceTarget("cached", "ringward", "because", **limits),))


def outcomes(run: BenchRun, targets: Targets) -> list[Outcome]:
    return [result.outcome for result in compare_with_targets(run, targets)]


def only(run: BenchRun, targets: Targets) -> TargetResult:
    (result,) = compare_with_targets(run, targets)
    return result


@pytest.mark.parametrize(
    ("limits", "outcome"),
    [
        ({"at_most": {"cpu_us": 75.1}}, Outcome.MET),
        ({"at_most": {"cpu_us": 74.9}}, Outcome.MISSED),
        ({"at_least": {"per_s": 999.0}}, Outcome.MET),
        ({"at_least": {"per_s": 1_001.0}}, Outcome.MISSED),
        ({"at_most": {"p99_9_ms": 1.01}}, Outcome.MET),
        ({"at_most": {"p99_9_ms": 0.99}}, Outcome.MISSED),
    ],
)
def test_a_limit_is_met_or_missed(limits: Mapping[str, Any], outcome: Outcome) -> None:
    assert outcomes(bench_run(row()), target(**limits)) == [outcome]


@pytest.mark.parametrize(("factor", "outcome"), [(1.9, Outcome.MET), (2.1, Outcome.MISSED)])
def test_a_rate_has_a_relative_minimum(factor: float, outcome: Outcome) -> None:
    run = bench_run(row(), row(system="permify", samples=[sample(per_s=500)]))
    found = only(run, target(against=[RelativeLimit("permify", "per_s", at_least=factor)]))
    assert (found.outcome, found.limit) == (outcome, f"at least {factor} times permify")


def test_the_median_of_the_samples_decides() -> None:
    one_was_slow = row(samples=[sample(p50_ms=1), sample(p50_ms=1), sample(p50_ms=900)])
    assert outcomes(bench_run(one_was_slow), target(at_most={"p50_ms": 2.0})) == [Outcome.MET]


def test_every_row_a_target_selects_must_keep_every_limit() -> None:
    run = bench_run(row(parameters={"tuples": 1}), row(parameters={"tuples": 2}, samples=[sample(p50_ms=9)]))
    found = outcomes(run, target(at_most={"p50_ms": 2.0, "cpu_us": 80.0}))
    assert found == [Outcome.MET, Outcome.MET, Outcome.MISSED, Outcome.MET]


def test_a_target_without_rows_is_missed_once_per_limit() -> None:
    targets = target(at_most={"p50_ms": 2.0}, at_least={"per_s": 1.0}, against=(CPU,))
    found = compare_with_targets(bench_run(row("never-seen")), targets)
    assert [result.outcome for result in found] == [Outcome.NOT_MEASURED] * 3
    assert failures(bench_run(row("never-seen")), targets) == found


def test_an_optional_target_is_missed_only_where_its_system_was_in_the_run() -> None:
    targets = target(at_most={"p50_ms": 2.0}, is_optional=True)
    found = only(bench_run(row(system="openfga")), targets)
    assert (found.outcome, found.note) == (Outcome.NOT_COMPARED, "ringward was not in the run")
    assert outcomes(bench_run(row("never-seen")), targets) == [Outcome.NOT_MEASURED]


def test_a_figure_the_row_does_not_have_is_not_measured() -> None:
    elsewhere = row(samples=[replace(sample(), processes=())])
    assert outcomes(bench_run(elsewhere), target(at_most={"cpu_us": 80.0})) == [Outcome.NOT_MEASURED]


def test_a_row_that_was_stopped_before_its_first_sample_is_not_measured() -> None:
    stopped = replace(row(), samples=[])
    assert outcomes(bench_run(stopped, complete=False), target(at_most={"p50_ms": 9.0})) == [Outcome.NOT_MEASURED]


def test_a_row_with_faults_meets_no_target() -> None:
    faulty = row(samples=[sample(errors={"UNAVAILABLE": 5})])
    found = only(bench_run(faulty), target(at_most={"p50_ms": 100.0}))
    assert found.outcome is Outcome.MISSED
    assert "0.50% of the requests to ringward failed or were dropped" in str(found)


def test_one_failure_in_thousands_is_tolerated() -> None:
    one_failed = row(samples=[sample(completed=4_000, errors={"UNAVAILABLE": 1})])
    assert outcomes(bench_run(one_failed), target(at_most={"p50_ms": 100.0})) == [Outcome.MET]


def test_a_late_generator_is_reported_only_for_missed_latency_limits() -> None:
    late = bench_run(row(samples=[sample(p50_ms=9, late_ms=5.0)]))
    assert "the load generator itself was 5.0 ms late" in str(only(late, target(at_most={"p99_ms": 7.0})))
    assert "late" not in str(only(late, target(at_most={"p99_ms": 20.0})))
    assert "late" not in str(only(late, target(at_most={"cpu_us": 1.0})))


def beside(ours_us: float, theirs_us: float, **theirs: Any) -> BenchRun:
    other = row("cached", "openfga", [sample(server_us=theirs_us, database_us=0)], **theirs)
    return bench_run(row(samples=[sample(server_us=ours_us, database_us=0)], parameters={"tuples": 10}), other)


@pytest.mark.parametrize(("ours_us", "outcome"), [(100, Outcome.MET), (102, Outcome.MISSED)])
def test_a_relative_limit_uses_the_other_system_from_the_same_run(ours_us: float, outcome: Outcome) -> None:
    found = only(beside(ours_us, 202, parameters={"tuples": 10}), target(against=(CPU,)))
    assert found.outcome is outcome
    assert found.measured == f"{ours_us / 202:.3g} times ({ours_us} against 202)"
    assert found.limit == "at most 0.5 times openfga"


def test_an_absent_system_is_not_compared_and_fails_nothing() -> None:
    run = bench_run(row())
    found = only(run, target(against=(CPU,)))
    assert found.outcome is Outcome.NOT_COMPARED
    assert "openfga was not in the run" in str(found)
    assert failures(run, target(against=(CPU,))) == []


@pytest.mark.parametrize(("otherwise", "outcome"), [(80.0, Outcome.MET), (70.0, Outcome.MISSED)])
def test_fallback_limit_applies_if_the_other_system_is_absent(otherwise: float, outcome: Outcome) -> None:
    targets = target(against=(replace(CPU, otherwise=otherwise),))
    assert outcomes(bench_run(row()), targets) == [Outcome.NOT_COMPARED, outcome]


def test_fallback_limit_is_ignored_if_the_other_system_is_present() -> None:
    targets = target(against=(replace(CPU, otherwise=1.0),))
    assert outcomes(beside(100, 300, parameters={"tuples": 10}), targets) == [Outcome.MET]


@pytest.mark.parametrize(
    "theirs",
    [
        {"parameters": {"tuples": 99}},
        {"parameters": {"tuples": 10}, "callers": 8},
        {"parameters": {"tuples": 10}, "loop": "open", "rate_per_s": 100.0},
        {"parameters": {"tuples": 10}, "generator": "h2load 1.52"},
    ],
)
def test_only_the_same_load_is_compared(theirs: Mapping[str, Any]) -> None:
    found = only(beside(100, 300, **theirs), target(against=(CPU,)))
    assert found.outcome is Outcome.NOT_MEASURED
    assert "openfga has no such figure under this load" in str(found)


def test_a_parameter_of_only_one_system_does_not_prevent_comparison() -> None:
    other = row("cached", "openfga", [sample(server_us=300)])
    ours = row(parameters={"nodes": 3}, samples=[sample(server_us=100)])
    assert outcomes(bench_run(ours, other), target(against=(CPU,))) == [Outcome.MET]


def test_a_ratio_to_zero_is_not_measured() -> None:
    assert outcomes(beside(100, 0, parameters={"tuples": 10}), target(against=(CPU,))) == [Outcome.NOT_MEASURED]


def test_a_comparison_with_a_system_that_failed_is_no_success() -> None:
    other = row("cached", "openfga", [sample(server_us=900, errors={"RESOURCE_EXHAUSTED": 500})])
    found = only(bench_run(row(), other), target(against=(CPU,)))
    assert found.outcome is Outcome.MISSED
    assert "requests to openfga failed or were dropped" in str(found)


@pytest.mark.parametrize(
    ("measures", "outcome"),
    [
        ({"ringward: start to ready, s": 1.5}, Outcome.MET),
        ({"ringward: start to ready, s": 1.51}, Outcome.MISSED),
        ({"ringward-postgres: start to ready, s": 1.0}, Outcome.NOT_MEASURED),
    ],
)
def test_a_measure_is_checked_against_its_limit(measures: Mapping[str, float], outcome: Outcome) -> None:
    targets = Targets(measure=(MeasureTarget("ringward: start to ready, s", 1.5, "because"),))
    found = only(bench_run(row(), measures=measures), targets)
    assert found.outcome is outcome
    assert (found.subject, found.figure, found.limit) == ("ringward", "start to ready, s", "at most 1.5")


def test_a_result_line_shows_value_load_and_limit() -> None:
    run = bench_run(row(parameters={"tuples": 10}, samples=[sample(p50_ms=2)]))
    found = only(run, target(at_most={"p50_ms": 1.5}))
    assert str(found) == "missed: cached (tuples 10) on ringward: p50, ms: 2.00, wanted at most 1.5"


def test_missed_omits_met_targets_and_keeps_the_order() -> None:
    targets = Targets(
        (*target(at_most={"p50_ms": 0.1, "cpu_us": 80.0}).target, *target(at_least={"per_s": 5_000.0}).target),
        (MeasureTarget("none", 1.0, "because"),),
    )
    found: Sequence[TargetResult] = failures(bench_run(row()), targets)
    assert [result.figure.split(",")[0] for result in found] == ["p50", "completed a second", ""]


def test_targets_of_the_company_need_no_cpu_limit() -> None:
    assert outcomes(bench_run(row()), target(benchmark="company", at_most={"cpu_us": 76.0})) == [Outcome.MET]


def test_ratios_by_turn_cancel_a_drift() -> None:
    def costing(system: str, *costs_us: float) -> ResultRow:
        return row(system=system, samples=[sample(server_us=each, database_us=0) for each in costs_us])

    # The machine becomes half as fast between the two samples of the second turn.
    run = bench_run(costing("ringward", 40, 80, 80), costing("openfga", 100, 100, 200))
    assert only(run, target(against=(CPU,))).outcome is Outcome.MISSED
    result = only(run, target(against=(replace(CPU, by_turn=True),)))
    assert (result.outcome, result.measured) == (Outcome.MET, "0.4 times (80 against 100)")

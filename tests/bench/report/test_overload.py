"""The schedule, figures, targets and report of load at a multiple of the capacity."""

from dataclasses import replace
from itertools import islice

import pytest

from ringward.bench.load.load import REFUSED, TIMED_OUT, CallResult, Schedule
from ringward.bench.options import BenchOptions
from ringward.bench.report.figures import sample_figures
from ringward.bench.report.overload import overload_sample, overload_schedule
from ringward.bench.report.report import write_report
from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import from_json
from ringward.bench.workloads.catalogue import choose_workloads
from tests.support.bench_results import bench_run, row, sample

SCHEDULE = overload_schedule(Schedule(10, arrivals="constant"), offered=2, capacity_per_s=100)  # from 2 s to 12 s


def measured(outcome, **others):
    calls = [CallResult(at_s, *outcome(number, at_s)) for number, at_s in enumerate(SCHEDULE.starts_s())]
    return overload_sample(replace(sample(), **others), calls, schedule=SCHEDULE, capacity_per_s=100)


def shedding(number, at_s):
    return (0.002,) if not 2 <= at_s < 12 else (0.001, REFUSED) if number % 2 else (0.1,)


def test_an_overload_lies_between_phases_at_half_the_capacity():
    starts_s = list(SCHEDULE.starts_s())
    assert [sum(a <= each < b for each in starts_s) for a, b in ((0, 2), (2, 12), (12, 99))] == [100, 2_000, 200]


def test_figures_are_those_of_the_overload_alone():
    figures = sample_figures(measured(shedding))
    wanted = {"goodput": 0.99, "refused": 0.5, "timed_out": 0, "recovery_s": 0, "p50_ms": 100}
    assert {name: figures[name] for name in wanted} == pytest.approx(wanted, rel=0.002)


def test_a_collapse_has_no_median_and_no_recovery():
    figures = sample_figures(measured(lambda _, at_s: (0.002,) if at_s < 2 else (1, TIMED_OUT)))
    assert (figures["goodput"], figures["timed_out"], figures["recovery_s"]) == (0, 1, 4)
    assert "p50_ms" not in figures


@pytest.mark.parametrize("bad", [(0.3,), (0.001, REFUSED)])
def test_recovery_ends_after_the_last_slow_or_refused_calls(bad):
    assert measured(lambda _, at_s: bad if 14 <= at_s < 14.5 else (0.002,)).figures["recovery_s"] == 2.5


def test_the_quiet_tenant_is_counted_apart():
    found = measured(lambda number, _: (0.002, "" if number % 40 else REFUSED, int(number % 10 == 0)))
    assert found.figures["quiet_answered"] == 0.75


def test_no_check_is_repeated_and_the_quiet_tenant_sends_a_twentieth_of_the_capacity():
    workloads = choose_workloads(BenchOptions(overload=True, tuples=(10_000,)))
    checks = {each.offered: list(islice(each.source.operations(0, 1), 2_000)) for each in workloads}
    assert len(set().union(*checks.values())) == 5 * 2_000
    assert all(60 < offered * sum(check.tenant for check in each) < 140 for offered, each in checks.items())


@pytest.mark.parametrize(
    ("cpu_limit", "error", "outcome"),
    [(0.2, REFUSED, Outcome.MET), (0.2, "INTERNAL", Outcome.MISSED), (0.0, REFUSED, Outcome.NOT_MEASURED)],
)
def test_targets_allow_refusals_but_no_other_errors_and_need_a_cpu_limit(cpu_limit, error, outcome):
    samples = [measured(shedding, cpu_limit=cpu_limit, errors={error: 500})]
    run = bench_run(row("overload", "ringward-postgres", samples, parameters={"offered": 2}))
    results = compare_with_targets(run, read_targets().of_benchmark("overload"))
    assert [each.outcome for each in results if each.measured] == [outcome] * 3


def test_the_report_has_the_table_and_the_plot(tmp_path):
    run = bench_run(row("overload", samples=[measured(shedding)], parameters={"offered": 2}, loop="open"))
    write_report(run, (), tmp_path)
    assert "| overload (offered 2) | ringward | 100 | 0.99 |" in (tmp_path / "report.md").read_text()
    assert "offered load" in (tmp_path / "overview.svg").read_text()
    assert from_json((tmp_path / "results.json").read_text()) == run

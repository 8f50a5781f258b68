"""Figures of a row: medians, CPU time for each item, and none where nothing was measured."""

from __future__ import annotations

from dataclasses import replace
from statistics import median

import pytest

from ringward.bench.report.figures import (
    FIGURES,
    failure_ratio,
    figures_of,
    is_overloaded,
    lateness_ms,
    load_text,
    medians_of,
    size_text,
)
from ringward.bench.results import CheckCounts, ProcessUse
from tests.support.bench_results import row, sample


def test_one_outlier_does_not_move_the_median() -> None:
    samples = [sample(per_s=rate) for rate in (200.0, 90_000.0, 100.0)]
    assert medians_of(row(samples=samples))["per_s"] == pytest.approx(200)


def test_latency_is_reported_as_percentiles_per_sample() -> None:
    found = figures_of(row(samples=[sample(p50_ms=2), sample(p50_ms=3), sample(p50_ms=10)]))
    for name in ("p50_ms", "p90_ms", "p99_ms", "p99_9_ms", "max_ms"):
        assert found[name] == pytest.approx((2, 3, 10), rel=0.002)


def test_percentiles_match_their_names() -> None:
    found = figures_of(row(samples=[sample(p50_ms=10, spread=0.5, completed=20_000)]))
    expected = {"p50_ms": 0, "p90_ms": 1.2816, "p99_ms": 2.3263, "p99_9_ms": 3.0902}  # of the normal distribution
    for name, deviations in expected.items():
        assert median(found[name]) == pytest.approx(10 * 2.718281828 ** (0.5 * deviations), rel=0.1), name


def test_throughput_counts_what_was_completed_not_what_was_sent() -> None:
    found = figures_of(row(samples=[sample(completed=500, errors={"UNAVAILABLE": 500}, per_s=250)]))
    assert median(found["per_s"]) == pytest.approx(250)


def test_cpu_is_reported_for_server_database_and_total() -> None:
    found = figures_of(row(samples=[sample(server_us=40, database_us=25)]))
    assert median(found["cpu_us"]) == pytest.approx(65)
    assert median(found["server_cpu_us"]) == pytest.approx(40)
    assert median(found["database_cpu_us"]) == pytest.approx(25)


def test_cpu_of_a_bulk_request_is_reported_per_item() -> None:
    found = figures_of(row(items=100, samples=[sample(server_us=20, database_us=30, items=100)]))
    assert median(found["cpu_us"]) == pytest.approx(50)


def test_figures_of_several_servers_are_aggregated() -> None:
    one = replace(
        sample(completed=1_000),
        processes=(
            ProcessUse("server", 0.010, 50_000_000),
            ProcessUse("server-2", 0.030, 60_000_000),
            ProcessUse("database", 0.020, 200_000_000),
        ),
    )
    found = figures_of(row(samples=[one]))
    assert median(found["server_cpu_us"]) == pytest.approx(40)
    assert median(found["server_mb"]) == pytest.approx(110)
    assert median(found["database_mb"]) == pytest.approx(200)


def test_a_system_without_a_database_has_no_database_figures() -> None:
    alone = replace(sample(), processes=(ProcessUse("server", 0.05, 50_000_000),))
    assert "database_cpu_us" not in figures_of(row(samples=[alone]))
    assert medians_of(row(samples=[alone]))["cpu_us"] == pytest.approx(50)


def test_a_remote_system_has_latency_but_no_cpu_or_memory() -> None:
    found = figures_of(row(samples=[replace(sample(), processes=())]))
    assert "p99_ms" in found
    assert not {"cpu_us", "server_cpu_us", "database_cpu_us", "server_mb", "database_mb"} & found.keys()


def test_total_cpu_is_omitted_without_server_cpu() -> None:
    found = figures_of(row(samples=[replace(sample(), processes=(ProcessUse("database", 0.05, 1),))]))
    assert "cpu_us" not in found
    assert "database_cpu_us" in found


def test_a_sample_without_completed_requests_is_skipped() -> None:
    nothing = sample(completed=0, errors={"UNAVAILABLE": 10})
    assert figures_of(row(samples=[nothing])) == {}
    assert len(figures_of(row(samples=[nothing, sample()]))["p50_ms"]) == 1


def test_figures_come_in_the_order_of_the_list() -> None:
    assert list(figures_of(row(samples=[sample(checks=CheckCounts(10, 1, 2))], items=2))) == list(FIGURES)[:14]


def test_round_trips_and_hits_are_reported_per_check() -> None:
    found = figures_of(row(samples=[sample(checks=CheckCounts(asked=200, evaluated=50, rounds=300))]))
    assert (median(found["round_trips"]), median(found["hit_ratio"])) == (1.5, 0.75)


def test_checks_that_failed_after_their_evaluation_make_no_negative_share_of_hits():
    found = figures_of(row(samples=[sample(checks=CheckCounts(asked=200, evaluated=210, rounds=210))]))
    assert median(found["hit_ratio"]) == 0


def test_without_checks_there_are_neither_round_trips_nor_hits() -> None:
    for checks in (None, CheckCounts(asked=0, evaluated=5, rounds=9)):
        assert not {"round_trips", "hit_ratio"} & set(figures_of(row(samples=[sample(checks=checks)])))


def test_failed_and_dropped_requests_count_as_faults() -> None:
    faulty = [sample(completed=900, errors={"A": 30, "B": 20}, dropped=50), sample(completed=1_000)]
    assert failure_ratio(row(samples=faulty)) == pytest.approx(0.05)
    assert failure_ratio(row()) == 0


def test_a_row_in_which_nothing_was_sent_is_all_faults() -> None:
    assert failure_ratio(row(samples=[sample(completed=0)])) == 1.0


def test_lateness_is_that_of_the_worst_sample() -> None:
    assert lateness_ms(row(samples=[sample(late_ms=0.1), sample(late_ms=4.0), sample(late_ms=0.2)])) == 4.0


def test_a_load_is_named_by_its_sizes_and_its_rate() -> None:
    assert load_text("cached", {}, None) == "cached"
    named = load_text("mixed", {"writes": 0.01, "tuples": 100_000, "popularity": "zipf"}, 1_000.0)
    assert named.replace("\xa0", " ") == "mixed (writes 0.01, tuples 100 000, popularity zipf, 1 000 a second)"


@pytest.mark.parametrize(
    ("value", "text"), [(0, "0"), (1_000_000, "1 000 000"), (0.01, "0.01"), (0.1 + 0.2, "0.3"), ("zipf", "zipf")]
)
def test_sizes_are_formatted_readably(value: str | float, text: str) -> None:
    assert size_text(value).replace("\xa0", " ") == text


def test_figures_are_written_with_their_digits() -> None:
    assert FIGURES["p99_ms"].text(12_345.678).replace("\xa0", " ") == "12 345.68"
    assert FIGURES["cpu_us"].text(103.5) == "104"


@pytest.mark.parametrize(
    ("latency_ms", "completed", "failed", "expected"),
    [(5, 100, 0, False), (5, 99, 1, False), (5, 90, 10, True), (5, 0, 100, True), (500, 100, 0, True)],
)
def test_overload_means_queueing_or_many_failures(latency_ms, completed, failed, expected):
    measured = sample(p50_ms=latency_ms, completed=completed, errors={"INTERNAL": failed})
    assert is_overloaded(row(samples=[measured])) is expected

"""Plots show systems under the same load, and how figures depend on one size."""

from __future__ import annotations

from collections.abc import Sequence
from xml.etree import ElementTree

import pytest

from ringward.bench.report.plots import draw_overview, draw_plots
from ringward.bench.results import ResultRow
from tests.support.bench_results import bench_run, row, sample


def texts(svg: str) -> Sequence[str]:
    found = [(each.text or "").strip().replace("\xa0", " ") for each in ElementTree.fromstring(svg).iter()]
    return [text for text in found if text]


def at_rate(system: str, rate_per_s: float = 1_000.0, **others: object) -> ResultRow:
    return row("mixed", system, [sample(spread=0.5, completed=2_000)], loop="open", rate_per_s=rate_per_s, **others)  # type: ignore[arg-type]


def test_systems_under_the_same_load_share_a_plot() -> None:
    one, other = map(texts, draw_plots([at_rate("ringward"), at_rate("openfga"), at_rate("openfga", 50.0)]))
    assert {"ringward", "openfga"} <= set(one)
    assert "ringward" not in other


def test_a_curve_shows_each_system_and_rate():
    points = (("ringward", 25.0), ("openfga", 25.0), ("ringward", 1_600.0))
    rows = [row("curve", system, loop="open", rate_per_s=rate) for system, rate in points]
    assert {"ringward", "openfga", "25", "1 600", "p99 latency, ms"} <= set(texts(draw_overview(bench_run(*rows))))


def test_closed_loops_have_no_latency_plot() -> None:
    assert list(draw_plots([row()])) == []


@pytest.mark.parametrize("size", ["depth", "members", "width", "tuples", "nodes"])
def test_a_size_that_varies_has_two_plots(size: str) -> None:
    assert len(list(draw_plots([row(parameters={size: 1}), row(parameters={size: 100})]))) == 2


def test_a_size_that_does_not_vary_has_none() -> None:
    assert list(draw_plots([row(parameters={"depth": 5}), row("never-seen", parameters={"depth": 9})])) == []
    assert list(draw_plots([row(parameters={"popularity": each}) for each in ("zipf", "uniform")])) == []


def test_rows_that_differ_in_more_than_the_size_are_not_in_one_plot() -> None:
    rows = [row(parameters={"tuples": size, "popularity": how}) for size in (1, 2) for how in ("zipf", "uniform")]
    assert len(list(draw_plots(rows))) == 4  # two figures of each popularity


def test_a_row_without_answers_is_left_out() -> None:
    dead = row(samples=[sample(completed=0, errors={"UNAVAILABLE": 10})], loop="open", rate_per_s=9.0)
    assert list(draw_plots([dead])) == []


def test_overview_names_loads_systems_and_only_the_sizes_that_differ() -> None:
    rows = [row(parameters={"tuples": 5, "depth": depth, "nodes": 3}) for depth in (1, 2)]
    drawn = draw_overview(bench_run(*rows))
    assert all(text in drawn for text in ("cached (depth 1)", "cached (depth 2)", "ringward, 3 nodes"))
    assert draw_overview(bench_run()) == ""

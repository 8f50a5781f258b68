"""Reports have a section for everything that was measured, and warnings about what makes figures doubtful."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from ringward.bench.report.report import write_report
from ringward.bench.report.targets import MeasureTarget, PerformanceTarget, Targets, compare_with_targets
from ringward.bench.results import BenchRun, ResultRow, from_json
from tests.support.bench_results import bench_run, row, sample
from tests.support.html_page import taken_apart

TARGETS = Targets(
    (PerformanceTarget("cached", "ringward", "because", at_most={"cpu_us": 80.0}),),
    (MeasureTarget("ringward: start to ready, s", 1.5, "because"),),
)
MEASURES = {"ringward: start to ready, s": 1.2}
NAMES = ["overview.svg", "report.html", "report.md", "results.json"]


def report_of(run: BenchRun, folder: Path, targets: Targets = TARGETS) -> str:
    """The report as Markdown."""
    write_report(run, compare_with_targets(run, targets), folder)
    return (folder / "report.md").read_text(encoding="utf-8")


def titles(markdown: str) -> Sequence[str]:
    return re.findall(r"^## (.*)$", markdown, re.MULTILINE)


def table(markdown: str, title: str) -> Sequence[Sequence[str]]:
    """The rows of a section without the heading."""
    section = markdown.partition(f"## {title}\n")[2].partition("\n## ")[0]
    lines = [line for line in section.splitlines() if line.startswith("| ")]
    return [line.strip("| ").split(" | ") for line in lines[1:]]


def warnings(markdown: str) -> Sequence[str]:
    return re.findall(r"^\*\*(.*)\*\*$", markdown, re.MULTILINE)


def test_sections_come_in_order(tmp_path: Path) -> None:
    run = bench_run(row(), row("cached", "openfga"), measures=MEASURES)
    assert titles(report_of(run, tmp_path)) == [
        *("Ratios within this run", "Targets", "Figures", "Systems", "Starting and idling")
    ]


def test_sections_without_measurements_are_omitted(tmp_path: Path) -> None:
    assert titles(report_of(bench_run(row()), tmp_path, Targets())) == ["Figures", "Systems"]


def test_each_row_is_there_with_each_figure(tmp_path: Path) -> None:
    rows = [row(), row("nesting", parameters={"depth": 1}), row("nesting", parameters={"depth": 9})]
    markdown = report_of(bench_run(*rows), tmp_path)
    assert [cells[0] for cells in table(markdown, "Figures")] == ["cached", "nesting (depth 1)", "nesting (depth 9)"]
    assert "| memory of server, MB | memory of database, MB | failed or dropped |" in markdown


def test_several_samples_are_shown_with_their_range(tmp_path: Path) -> None:
    samples = [sample(server_us=cost, database_us=0) for cost in (40, 50, 70)]
    (cells,) = table(report_of(bench_run(row(samples=samples)), tmp_path), "Figures")
    assert "50 (40 to 70)" in cells


def test_targets_are_met_or_missed(tmp_path: Path) -> None:
    run = bench_run(row(), measures={"ringward: start to ready, s": 1.7})
    assert [cells[4] for cells in table(report_of(run, tmp_path), "Targets")] == ["met", "missed"]


def test_a_run_that_was_stopped_has_a_warning_first(tmp_path: Path) -> None:
    run = bench_run(row(samples=[sample(dropped=100)]), complete=False)
    assert "stopped before its end" in warnings(report_of(run, tmp_path))[0]


def test_failures_are_in_a_warning(tmp_path: Path) -> None:
    failed = [sample(errors={"UNAVAILABLE": 30, "WRONG": 5}), sample(errors={"UNAVAILABLE": 10}, dropped=7)]
    (warning,) = warnings(report_of(bench_run(row(samples=failed)), tmp_path))
    assert "cached on ringward" in warning
    assert "(UNAVAILABLE, WRONG)" in warning


def test_a_late_load_generator_is_in_a_warning_if_it_spoils_latencies(tmp_path: Path) -> None:
    late = [sample(p50_ms=2, late_ms=1.5)]
    (warning,) = warnings(report_of(bench_run(row(samples=late, loop="open", rate_per_s=9.0)), tmp_path))
    assert "the load generator itself was 1.5 ms late" in warning
    assert warnings(report_of(bench_run(row(samples=late)), tmp_path)) == []  # a closed loop has no intended start
    in_time = [sample(p50_ms=2, late_ms=0.2)]
    assert warnings(report_of(bench_run(row(samples=in_time, loop="open", rate_per_s=9.0)), tmp_path)) == []


def test_a_sample_that_is_too_short_for_its_p99_is_in_a_warning(tmp_path: Path) -> None:
    long = row("cached", "ringward", [sample(completed=1_000)])
    short = row("cached", "openfga", [sample(completed=1_000), sample(completed=999)])
    (warning,) = warnings(report_of(bench_run(long, short), tmp_path))
    assert "too short for a p99 (see --min-requests and --duration): cached on openfga." in warning


def test_a_row_without_a_single_answer_is_in_a_warning(tmp_path: Path) -> None:
    dead = row(samples=[sample(completed=0, errors={"UNAVAILABLE": 10})], loop="open", rate_per_s=9.0)
    markdown = report_of(bench_run(dead), tmp_path, Targets())
    assert "100.00% of the requests failed" in warnings(markdown)[0]
    assert titles(markdown) == ["Figures", "Systems"]


def ratios(folder: Path, *rows: ResultRow) -> Sequence[Sequence[str]]:
    return table(report_of(bench_run(*rows), folder, Targets()), "Ratios within this run")


def test_ringward_is_shown_relative_to_other_systems(tmp_path: Path) -> None:
    ours = row("cached", "ringward", [sample(server_us=20, database_us=5, p50_ms=1)])
    theirs = row("cached", "openfga", [sample(server_us=90, database_us=10, p50_ms=4)])
    (cells,) = ratios(tmp_path, ours, theirs)
    assert cells[:4] == ["cached", "ringward", "openfga", "0.25"]
    assert "0.25" in cells[5:]


def test_each_row_is_relative_to_its_own_baseline_and_each_peer(tmp_path: Path) -> None:
    systems = ("ringward", "ringward-baseline", "ringward-postgres", "ringward-postgres-baseline", "openfga")
    found = ratios(tmp_path, *(row("cached", system) for system in systems))
    assert [tuple(cells[1:3]) for cells in found if not cells[1].endswith("-baseline")] == [
        ("ringward", "ringward-baseline"),
        ("ringward", "openfga"),
        ("ringward-postgres", "ringward-postgres-baseline"),
        ("ringward-postgres", "openfga"),
    ]


def test_only_clusters_of_one_size_are_compared(tmp_path: Path) -> None:
    clusters = [
        row("cached", system, parameters={"nodes": nodes})
        for system in ("ringward-cluster", "ringward-cluster-baseline")
        for nodes in (2, 3)
    ]
    assert [cells[1] for cells in ratios(tmp_path, *clusters)] == [
        "ringward-cluster, 2 nodes",
        "ringward-cluster, 3 nodes",
    ]


def test_other_loads_are_not_compared(tmp_path: Path) -> None:
    assert ratios(tmp_path, row("cached"), row("never-seen", "openfga"), row("cached", "openfga", callers=4)) == []


def test_a_report_is_four_files_in_a_new_folder(tmp_path: Path) -> None:
    folder, run = tmp_path / "new" / "folder", bench_run(row(), measures=MEASURES)
    write_report(run, [], folder)
    assert sorted(path.name for path in folder.iterdir()) == NAMES
    assert from_json((folder / "results.json").read_text(encoding="utf-8")) == run
    assert (folder / "report.md").read_text(encoding="utf-8").startswith("# Ringward benchmarks\n")
    assert (folder / "report.html").read_text(encoding="utf-8").startswith("<!doctype html>")


def test_a_later_report_replaces_the_earlier_and_no_other_file(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").write_text("mine")
    write_report(bench_run(row()), [], tmp_path)
    write_report(bench_run(row("another")), [], tmp_path)
    assert sorted(path.name for path in tmp_path.iterdir()) == sorted([*NAMES, "notes.txt"])
    assert "another" in (tmp_path / "report.md").read_text(encoding="utf-8")


def test_a_report_that_cannot_be_written_leaves_the_earlier(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_report(bench_run(row()), [], tmp_path)
    before = {name: (tmp_path / name).read_bytes() for name in NAMES}

    def full(*_: object, **__: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(Path, "write_text", full)
    with pytest.raises(OSError, match="No space left"):
        write_report(bench_run(row("another")), [], tmp_path)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == before


def test_a_file_in_place_of_the_folder_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(OSError, match="file"):
        write_report(bench_run(row()), [], tmp_path / "file")


@pytest.fixture(scope="module")
def html(tmp_path_factory: pytest.TempPathFactory) -> str:
    samples = [sample(spread=0.4, seed=n) for n in range(3)]
    run = bench_run(
        *(row(system=system, samples=samples) for system in ("ringward", "openfga")),
        *(row("mixed", system, samples, loop="open", rate_per_s=1_000.0) for system in ("ringward", "openfga")),
        *(row("nesting", samples=samples, parameters={"depth": depth}) for depth in (1, 5)),
    )
    folder = tmp_path_factory.mktemp("report")
    write_report(run, compare_with_targets(run, TARGETS), folder)
    return (folder / "report.html").read_text(encoding="utf-8")


def test_the_page_has_a_language_a_title_and_plots(html: str) -> None:
    page = taken_apart(html)
    assert page.one("html").attributes["lang"] == "en"
    assert page.one("title").text == page.one("h1").text == "Ringward benchmarks"
    assert len(page.all("svg")) == 4  # overview, latencies, and two figures by depth


def test_the_page_loads_nothing_from_a_network(html: str) -> None:
    page = taken_apart(html)
    assert not {"script", "link", "img", "iframe", "object", "base"} & {each.tag for each in page.elements}
    links = [
        each.attributes[name] for each in page.elements for name in ("href", "xlink:href") if name in each.attributes
    ]
    assert all(link.startswith("#") for link in links)
    assert "url(h" not in html
    assert "@import" not in html


def test_ids_are_unique(html: str) -> None:
    ids = [each.attributes["id"] for each in taken_apart(html).elements if "id" in each.attributes]
    assert len(ids) == len(set(ids))


def test_markup_in_names_is_escaped(tmp_path: Path) -> None:
    bad = '<script>alert("1")</script>'
    run = bench_run(row(bad, bad, parameters={bad: bad}), measures={bad: 1.0}, machine=bad)
    write_report(run, [], tmp_path)
    assert taken_apart((tmp_path / "report.html").read_text(encoding="utf-8")).all("script") == []


def test_a_run_without_results_has_a_report(tmp_path: Path) -> None:
    assert titles(report_of(BenchRun("", "", ""), tmp_path, Targets())) == ["Figures", "Systems"]

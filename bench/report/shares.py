"""Summarizes a run as the CPU time of each request shape, relative to the baseline and to the target."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.bench.report.figures import MAX_FAILURES, failure_ratio, medians_of
from ringward.bench.report.tables import MISSING, ReportTable
from ringward.bench.report.targets import Outcome, Targets, is_same_load, row_results
from ringward.bench.results import BenchRun, ResultRow

_COLUMNS = ("shape", "schema", "CPU µs", "database", "baseline", "share", "target", "a second", "p99 ms", "result")


def share_tables(run: BenchRun, targets: Targets) -> Iterator[ReportTable]:
    """Yield a table for each system and size on which request shapes were measured.

    Request shapes are the workloads with the parameter ``schema``. The column ``share`` is the CPU time divided
    by the baseline's, and ``target`` is the limit for that.
    """
    groups: dict[str, list[ResultRow]] = {}
    for row in run.rows:
        if "schema" in row.parameters and not row.system.endswith("-baseline"):
            sizes = (f"{name}={value}" for name, value in row.parameters.items() if name != "schema")
            groups.setdefault(" ".join((row.system, *sizes)), []).append(row)
    for title, rows in groups.items():
        rows.sort(key=lambda row: row.workload)
        yield ReportTable(title, _COLUMNS, [_cells(run, row, targets) for row in rows])


def _cells(run: BenchRun, row: ResultRow, targets: Targets) -> Sequence[str]:
    baseline = f"{row.system}-baseline"
    baselines = [other for other in run.rows if other.system == baseline and is_same_load(row, other)]
    figures = medians_of(row)
    cpu_us = figures.get("cpu_us")
    baseline_us = medians_of(baselines[0]).get("cpu_us") if baselines else None
    applying = [target for target in targets.target if target.applies_to(row)]
    relatives = (relative for target in applying for relative in target.against)
    limits = (each.at_most for each in relatives if (each.system, each.figure) == (baseline, "cpu_us"))
    outcomes = {result.outcome for target in applying for result in row_results(run, row, target)}
    # One missed limit outweighs all that were met.
    result = next((each.value for each in (Outcome.MISSED, Outcome.MET) if each in outcomes), "")
    return (
        *(row.workload, str(row.parameters["schema"])),
        *(_text(cpu_us, 0), _text(figures.get("database_cpu_us"), 0), _text(baseline_us, 0)),
        *(_text(cpu_us / baseline_us if cpu_us and baseline_us else None, 3), _text(min(limits, default=None), 2)),
        *(_text(figures.get("per_s"), 0), _text(figures.get("p99_ms"), 1)),
        # If too many requests failed, the figures say nothing about speed, so show the failures instead.
        f"{failure_ratio(row):.1%} failed" if failure_ratio(row) > MAX_FAILURES else result,
    )


def _text(value: float | None, digits: int) -> str:
    return MISSING if value is None else f"{value:.{digits}f}"

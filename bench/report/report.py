"""Writes the report of a run: ``results.json``, ``overview.svg``, ``report.md`` and ``report.html``."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path
from statistics import median

from ringward.bench.report.figures import (
    FIGURES,
    MAX_FAILURES,
    failure_ratio,
    figures_of,
    lateness_ms,
    load_text,
    medians_of,
    system_text,
)
from ringward.bench.report.imports import growth_table
from ringward.bench.report.overload import overload_table
from ringward.bench.report.plots import draw_overview, draw_plots
from ringward.bench.report.scale_out import scale_out_tables
from ringward.bench.report.tables import MISSING, ReportTable, markdown_text
from ringward.bench.report.targets import TargetResult, is_same_load
from ringward.bench.report.trial_tables import trial_table, verdict_text
from ringward.bench.results import BenchRun, ResultRow, to_json

_TITLE = "Ringward benchmarks"
_FIGURES_TEXT = (
    "Figures are medians of the samples, with lowest and highest. Systems take turns, so that a busy moment of the "
    "machine affects all of them. CPU is user and system time for each request, or for each item of it. Requests at a "
    "rate count from their intended start; closed loops show throughput and cost, not how long users wait."
)
_RATIOS_TEXT = (
    "What Ringward took relative to the other system under the same load. Ratios hold on other machines as well, where "
    "absolute figures may differ several times."
)
_RATIOS = ("cpu_us", "server_cpu_us", "p50_ms", "p99_ms", "per_s", "round_trips")
_ANSWERS_FOR_P99 = 1_000  # ten of them lie above it
_STYLE = """
body { font: 16px/1.5 system-ui, sans-serif; margin: 2rem auto; max-width: 80rem; padding: 0 1rem }
table { border-collapse: collapse; display: block; overflow-x: auto }
td, th { border-bottom: 1px solid #ccc; padding: .2rem .6rem; text-align: left; vertical-align: top }
.number { text-align: right }
svg { height: auto; max-width: 100% }
figure { display: inline-block; margin: 1rem 1rem 1rem 0 }
"""


def write_report(run: BenchRun, results: Sequence[TargetResult], folder: Path) -> None:
    """Write the files of the report, or raise OSError."""
    facts = {"machine": run.machine, "began": run.began, "command": run.command, **run.conditions}
    overview = draw_overview(run)
    if run.load_tests:
        # The percentiles of the rows leave out failed calls, so they would contradict those of the trials.
        caption = "Latency against load, with the targets"
        warnings = (*map(verdict_text, run.load_tests), *(f"warning: {each}" for each in run.warnings))
        tables = tuple(map(trial_table, run.load_tests))
        plots = [overview]
    else:
        caption = "Throughput, CPU time and latency of each workload"
        warnings = tuple(_warnings(run))
        tables = tuple(_tables(run, results))
        plots = [overview, *draw_plots(run.rows)]
    markdown = (
        f"# {_TITLE}",
        "\n".join(f"- {name}: {markdown_text(value)}" for name, value in facts.items()),
        *(f"**{markdown_text(warning)}**" for warning in warnings),
        *([f"![{caption}](overview.svg)"] if overview else []),
        *(table.markdown() for table in tables),
    )
    html = (
        f'<!doctype html><html lang="en"><head><meta charset="utf-8"><title>{_TITLE}</title>',
        f"<style>{_STYLE}</style></head><body><h1>{_TITLE}</h1><ul>",
        *(f"<li>{name}: {escape(value)}</li>" for name, value in facts.items()),
        "</ul>",
        *(f"<p><strong>{escape(warning)}</strong></p>" for warning in warnings),
        *(f"<figure>{plot}</figure>" for plot in plots if plot),
        *(table.html() for table in tables),
        "</body></html>",
    )
    files = {"results.json": to_json(run), "report.md": "\n\n".join(markdown) + "\n", "report.html": "\n".join(html)}
    if overview:
        files["overview.svg"] = overview
    folder.mkdir(parents=True, exist_ok=True)
    # Replace an older report only when all files are complete. The temporary folder is inside the target, so that the
    # renames stay on one file system.
    with tempfile.TemporaryDirectory(prefix=".report-", dir=folder) as temporary:
        for name, text in files.items():
            # The command may name a file whose name is not UTF-8.
            Path(temporary, name).write_text(text, encoding="utf-8", errors="backslashreplace")
        for name in files:
            Path(temporary, name).replace(folder / name)


def _tables(run: BenchRun, results: Sequence[TargetResult]) -> Iterator[ReportTable]:
    """Yield the tables of the report in order, leaving out the optional ones that would be empty."""
    if ratios := tuple(_ratios(run.rows)):
        columns = ("load", "system", "relative to", *(FIGURES[name].title.partition(",")[0] for name in _RATIOS))
        yield ReportTable("Ratios within this run", columns, ratios, _RATIOS_TEXT)
    yield from scale_out_tables(run.rows)
    if overload := overload_table(run.rows):
        yield overload
    if results:
        cells = [
            (each.subject, each.figure, each.limit, each.measured or MISSING, each.outcome.value, each.note)
            for each in results
        ]
        yield ReportTable("Targets", ("load", "figure", "wanted", "measured", "result", "note"), cells)
    shown = [name for name in FIGURES if any(name in figures_of(row) for row in run.rows)]
    columns = ("load", "system", "load generator", *(FIGURES[name].title for name in shown), "failed or dropped")
    rows = sorted(run.rows, key=lambda row: row.workload)
    yield ReportTable("Figures", columns, [tuple(_row_cells(row, shown)) for row in rows], _FIGURES_TEXT)
    if growth := growth_table(run.rows):
        yield growth
    systems = [(system.name, system.version, system.note) for system in run.systems]
    yield ReportTable("Systems", ("system", "version", "settings"), systems)
    # The suites have only measures. In a run with rows, most measures are about starting and idling.
    if run.measures:
        measures = [(name, f"{value:.4g}") for name, value in run.measures.items()]
        yield ReportTable("Starting and idling" if run.rows else "Measures", ("what", "figure"), measures)


def _row_cells(row: ResultRow, names: Sequence[str]) -> Iterator[str]:
    yield from (_load(row), system_text(row), row.generator)
    figures = figures_of(row)
    for name in names:
        if values := figures.get(name):
            text = FIGURES[name].text
            spread = f" ({text(min(values))} to {text(max(values))})" if len(values) > 1 else ""
            yield text(median(values)) + spread
        else:
            yield MISSING
    yield f"{failure_ratio(row):.2%}"


def _ratios(rows: Sequence[ResultRow]) -> Iterator[Sequence[str]]:
    """Yield the ratios of each row of Ringward to its baseline, and to each peer under the same load."""
    for row in rows:
        for other in rows:
            is_peer = not other.system.startswith("ringward")
            is_baseline = other.system == f"{row.system}-baseline"
            if row.system.startswith("ringward") and (is_peer or is_baseline) and is_same_load(row, other):
                values = medians_of(row)
                references = medians_of(other)
                ratios = (
                    f"{values[name] / references[name]:.2f}" if name in values and references.get(name) else MISSING
                    for name in _RATIOS
                )
                yield (_load(row), system_text(row), other.system, *ratios)


def _warnings(run: BenchRun) -> Iterator[str]:
    """Yield the reasons to distrust figures of the run."""
    if not run.complete:
        yield "The run was stopped before its end."
    for row in run.rows:
        if (ratio := failure_ratio(row)) > MAX_FAILURES:
            statuses = {status for sample in row.samples for status in sample.errors}
            reasons = ", ".join(sorted(statuses)) or "dropped"
            yield f"{_load(row)} on {system_text(row)}: {ratio:.2%} of the requests failed or were dropped ({reasons})."
        # Latency counts from the intended start, so it includes the load generator's own delay.
        if row.loop == "open" and lateness_ms(row) > medians_of(row).get("p99_ms", 0) / 2:
            yield f"{_load(row)} on {system_text(row)}: the load generator itself was {lateness_ms(row):.1f} ms late."
    if short := [row for row in run.rows if any(0 < sample.completed < _ANSWERS_FOR_P99 for sample in row.samples)]:
        yield (
            f"Samples with fewer than {_ANSWERS_FOR_P99} answers are too short for a p99 (see --min-requests and "
            f"--duration): {'; '.join(f'{_load(row)} on {system_text(row)}' for row in short)}."
        )


def _load(row: ResultRow) -> str:
    """Format a row's workload with its sizes, but without the number of nodes."""
    parameters = {name: value for name, value in row.parameters.items() if name != "nodes"}
    return load_text(row.workload, parameters, row.rate_per_s)

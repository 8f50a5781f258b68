"""Shows which figures changed between two runs by more than noise.

A figure counts as changed if every sample of one run is above every sample of the other, and its median moved by at
least a tenth: whole runs on one machine differ by about that much. A figure with fewer than three samples in either run
is not compared.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from statistics import median

from ringward.bench.report.figures import FIGURES, MAX_FAILURES, Figure, failure_ratio, figures_of, load_text
from ringward.bench.report.tables import ReportTable, markdown_text
from ringward.bench.results import BenchRun, ResultRow

MIN_CHANGE = 0.1
MIN_SAMPLES = 3


def compare_runs(before: BenchRun, after: BenchRun) -> str:
    """Return the differences between two runs as Markdown."""
    runs = {"before": before, "after": after}
    earlier = {_identity(row): row for row in before.rows}
    later = {_identity(row): row for row in after.rows}
    facts = (
        f"- {which}: {name}: {markdown_text(value)}"
        for which, run in runs.items()
        for name, value in (("machine", run.machine), ("began", run.began), ("command", run.command))
    )
    tables = [_changes([(row, later[key]) for key, row in earlier.items() if key in later])]
    # A row that only one run has cannot be compared, so it is just listed.
    for which, rows, others in (("before", earlier, later), ("after", later, earlier)):
        if only := [(_load(row), row.system) for key, row in rows.items() if key not in others]:
            tables.append(ReportTable(f"Measured {which} alone", ("load", "system"), only))
    if shared := [name for name in before.measures if name in after.measures]:
        cells = []
        for name in shared:
            old = before.measures[name]
            new = after.measures[name]
            cells.append((name, f"{old:.4g}", f"{new:.4g}", f"{_change(old, new):+.0%}"))
        text = "Each was measured once in a run, so a change may be noise."
        tables.append(ReportTable("Starting and idling", ("what", "before", "after", "change"), cells, text))
    warnings = (f"**{markdown_text(warning)}**" for warning in _warnings(before, after))
    return "\n\n".join(("# What changed", "\n".join(facts), *warnings, *(table.markdown() for table in tables)))


def _changes(pairs: Sequence[tuple[ResultRow, ResultRow]]) -> ReportTable:
    found = []
    for earlier, row in pairs:
        before = figures_of(earlier)
        after = figures_of(row)
        found += [
            (row, figure, before[name], after[name])
            for name, figure in FIGURES.items()
            if name in before and name in after
        ]
    comparable = [(row, figure, old, new) for row, figure, old, new in found if min(len(old), len(new)) >= MIN_SAMPLES]
    changed = [(row, figure, old, new) for row, figure, old, new in comparable if _is_change(old, new)]
    text = (
        f"{len(changed)} of {len(comparable)} figures changed by at least {MIN_CHANGE:.0%}, with all samples of one "
        "run above those of the other. The chance of the latter without any change is given for each."
    )
    if few := len(found) - len(comparable):
        text += f" {few} figures have fewer than {MIN_SAMPLES} samples in a run and are not compared."
    columns = ("load", "system", "figure", "before", "after", "change", "by chance", "is")
    return ReportTable("Changes", columns, [_cells(*each) for each in changed], text)


def _is_change(before: Sequence[float], after: Sequence[float]) -> bool:
    is_apart = max(before) < min(after) or max(after) < min(before)
    return is_apart and abs(_change(median(before), median(after))) >= MIN_CHANGE


def _cells(row: ResultRow, figure: Figure, before: Sequence[float], after: Sequence[float]) -> Sequence[str]:
    change = _change(median(before), median(after))
    # Of all ways to divide the samples between the runs, two put one run wholly above the other.
    chance = 2 / math.comb(len(before) + len(after), len(before))
    return (
        *(_load(row), row.system, figure.title),
        *(
            f"{figure.text(median(each))} ({figure.text(min(each))} to {figure.text(max(each))})"
            for each in (before, after)
        ),
        *(f"{change:+.0%}", f"{chance:.2g}", "better" if (change > 0) is figure.more_is_better else "worse"),
    )


def _warnings(before: BenchRun, after: BenchRun) -> Iterator[str]:
    """Yield the differences between the runs that may explain changed figures."""
    # The description of a machine starts with Ringward's version, which is expected to differ.
    if before.machine.partition(", ")[2] != after.machine.partition(", ")[2]:
        yield "The runs were made on different machines: what changed may be the machine."
    for which, run in (("before", before), ("after", after)):
        if not run.complete:
            yield f"The run {which} was stopped before its end."
        for row in run.rows:
            if (ratio := failure_ratio(row)) > MAX_FAILURES:
                yield f"{which}: {_load(row)} on {row.system}: {ratio:.2%} of the requests failed or were dropped."
    generators = {row.generator for row in before.rows} ^ {row.generator for row in after.rows}
    if generators and before.rows and after.rows:
        yield f"Only one of the runs used these load generators: {', '.join(sorted(generators))}."
    versions = {system.name: system.version for system in before.systems}
    for system in after.systems:
        earlier = versions.get(system.name, system.version)
        if earlier != system.version:
            yield f"{system.name} was {earlier} and is {system.version}."


def _identity(row: ResultRow) -> object:
    return (row.system, row.workload, frozenset(row.parameters.items()), row.rate_per_s, row.callers, row.items)


def _load(row: ResultRow) -> str:
    return load_text(row.workload, row.parameters, row.rate_per_s)


def _change(before: float, after: float) -> float:
    if not before:
        return math.inf if after else 0.0
    return after / before - 1

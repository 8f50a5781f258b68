"""Builds the table that shows how the rate of an import changes as the database grows."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median

from ringward.bench.growth import TENTHS, tenth_figure
from ringward.bench.report.figures import FIGURES, size_text, system_text
from ringward.bench.report.tables import ReportTable
from ringward.bench.results import ResultRow

_NAMES = ("items_per_s", "wal_mb", "checkpoints")
_TEXT = (
    "Each line covers a tenth of the import. Progress is estimated from the size of the tables, four times a second. "
    "The first tenth includes the start of the client, and the last one its exit."
)


def growth_table(rows: Sequence[ResultRow]) -> ReportTable | None:
    """Return the medians for each tenth of each import into PostgreSQL, or None if there was none."""
    lines = []
    for row in rows:
        for tenth in TENTHS:
            keys = {name: tenth_figure(tenth, name) for name in _NAMES}
            if samples := [each.figures for each in row.samples if keys["items_per_s"] in each.figures]:
                cells = (FIGURES[name].text(median(each[key] for each in samples)) for name, key in keys.items())
                lines.append((row.workload, system_text(row), size_text(row.items * tenth // len(TENTHS)), *cells))
    columns = ("load", "system", "up to row", *(FIGURES[name].title for name in _NAMES))
    return ReportTable("Import as the database grows", columns, lines, _TEXT) if lines else None

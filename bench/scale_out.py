"""Computes how well several nodes use their CPU, compared with one node and with as many nodes without a ring."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.bench.figures import FIGURES, load_text, medians_of
from ringward.bench.results import ResultRow
from ringward.bench.tables import MISSING, ReportTable

SYSTEMS = ("ringward-postgres", "ringward-no-ring", "ringward-cluster", "ringward-cluster-costly")
"""One node, several without a ring, and rings with either value of ``distributed.forward``."""

NODES = (3, 6)

_CPU = "server_cpu_us"
_TEXT = (
    "Efficiency is the CPU time of one node for a request, divided by that of all nodes together: three nodes with 0.7 "
    "carry as much as 2.1 single ones. The last column divides the time of as many nodes without a ring instead."
)


def scale_out_table(rows: Sequence[ResultRow]) -> ReportTable | None:
    """A line for each workload ``scale-…`` on several nodes; None if there is none."""
    cpu_us = {
        (_load(row), row.system, row.parameters.get("nodes")): value
        for row in rows
        if row.workload.startswith("scale-") and (value := medians_of(row).get(_CPU))
    }
    lines = []
    for (load, system, nodes), value in cpu_us.items():
        if nodes is not None:
            references = (cpu_us.get((load, SYSTEMS[0], None)), cpu_us.get((load, SYSTEMS[1], nodes)))
            ratios = (f"{reference / value:.2f}" if reference else MISSING for reference in references)
            lines.append((load, system, str(nodes), FIGURES[_CPU].text(value), *ratios))
    columns = ("load", "system", "nodes", FIGURES[_CPU].title, "efficiency", "relative to no ring")
    return ReportTable("Scale-out", columns, lines, _TEXT) if lines else None


def _load(row: ResultRow) -> str:
    return load_text(row.workload, {name: value for name, value in row.parameters.items() if name != "nodes"}, None)

"""Computes a cluster's throughput as a multiple of a single node's, and lists what can explain a slow sample."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from statistics import median

from ringward.bench.node_metrics import RING_COUNTS
from ringward.bench.report.figures import (
    FIGURES,
    figure_cells,
    figures_of,
    load_text,
    medians_of,
    sample_figures,
    system_text,
)
from ringward.bench.report.tables import MISSING, ReportTable
from ringward.bench.results import ResultRow

SYSTEMS = (
    "ringward-postgres",
    "ringward-no-ring",
    "ringward-cluster",
    "ringward-cluster-all",
    "ringward-cluster-auto",
)
"""One node, several without a ring, and rings with each value of ``distributed.forward``."""

DEFAULTS = {"systems": SYSTEMS, "nodes": (3, 6), "cpu_limit": 0.2}
"""The options that ``--scale-out`` sets, unless they are given."""

_SINGLE_NODE = SYSTEMS[0]
_NO_RING = SYSTEMS[1]
_CPU = "server_cpu_us"
_TEXT = (
    "Carried is the throughput relative to one node in the same turn, and needs a CPU limit. Efficiency is the CPU "
    "time of one node for a request, divided by that of all nodes together. The last column divides the time of as "
    "many nodes without a ring instead."
)
_SAMPLE_COLUMNS = {
    "per_s": "a second",
    "carried": "carried",
    _CPU: "CPU, µs",
    "cpu_used": "CPU used",
    "idle_cores": "idle cores",
    "round_trips": "rounds",
    "max_ms": "slowest, ms",
}
_SAMPLES_TEXT = (
    "CPU used is a share of the limit. If it is well below 1, the nodes waited: for a core if none was idle, else for "
    "each other or for callers. Failed and given up are forwards without an answer; breakers is the change in the "
    "number of open ones. More than one round for a new check means that a node read from the database."
)


def add_carried(rows: Sequence[ResultRow], turn: int) -> None:
    """Add the figure ``carried`` to a workload's samples of one turn, if they had a CPU limit.

    It says how many single nodes a cluster is worth: its throughput, divided by that of one node of the same build.
    """
    rows = [row for row in rows if _is_scale_out(row) and len(row.samples) > turn and row.samples[turn].cpu_limit]
    singles = {row.system: sample_figures(row.samples[turn]).get("per_s") for row in rows}
    for row in rows:
        if "nodes" not in row.parameters:
            continue
        if single_per_s := singles.get(_same_build(_SINGLE_NODE, row)):
            sample = row.samples[turn]
            carried = sample_figures(sample).get("per_s", 0) / single_per_s
            row.samples[turn] = replace(sample, figures={**sample.figures, "carried": carried})


def scale_out_tables(rows: Sequence[ResultRow]) -> Iterator[ReportTable]:
    """Yield a summary of the ``scale-…`` workloads on several nodes, and a table of the samples with a CPU limit."""
    rows = list(filter(_is_scale_out, rows))
    if lines := list(_summary(rows)):
        columns = ("load", "system", "carried", "lowest", "CPU, µs", "efficiency", "relative to no ring")
        yield ReportTable("Scale-out", columns, lines, _TEXT)
    lines = [
        (
            *(row.workload, system_text(row), *figure_cells(sample, _SAMPLE_COLUMNS)),
            *(str(sample.ring.get(name, MISSING)) for name in RING_COUNTS),
        )
        for row in rows
        for sample in row.samples
        if sample.cpu_limit
    ]
    if lines:
        names = ("load", "system", *_SAMPLE_COLUMNS.values(), *RING_COUNTS)
        yield ReportTable("Scale-out, sample by sample", names, lines, _SAMPLES_TEXT)


def _summary(rows: Sequence[ResultRow]) -> Iterator[Sequence[str]]:
    cpu_us = {(_load(row), row.system, row.parameters.get("nodes")): medians_of(row).get(_CPU) for row in rows}
    for row in rows:
        load = _load(row)
        nodes = row.parameters.get("nodes")
        carried = figures_of(row).get("carried")
        value = cpu_us[load, row.system, nodes]
        if nodes and value:
            single = cpu_us.get((load, _same_build(_SINGLE_NODE, row), None))
            no_ring = cpu_us.get((load, _same_build(_NO_RING, row), nodes))
            yield (
                *(load, system_text(row)),
                *(f"{pick(carried):.2f}" if carried else MISSING for pick in (median, min)),
                FIGURES[_CPU].text(value),
                *(f"{reference / value:.2f}" if reference else MISSING for reference in (single, no_ring)),
            )


def _is_scale_out(row: ResultRow) -> bool:
    return row.workload.startswith("scale-")


def _same_build(system: str, row: ResultRow) -> str:
    """Return the name of ``system`` in the same build as the row's system: the baseline or this one."""
    return f"{system}-baseline" if row.system.endswith("-baseline") else system


def _load(row: ResultRow) -> str:
    return load_text(row.workload, {name: value for name, value in row.parameters.items() if name != "nodes"}, None)

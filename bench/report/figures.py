"""Computes the figures of a row of results: latency, throughput, CPU time and memory of each sample."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from ringward.bench.load.latency import percentiles_ms
from ringward.bench.load.load import REFUSED, TIMED_OUT
from ringward.bench.report.tables import MISSING
from ringward.bench.results import Parameter, ProcessUse, ResultRow, Sample

MAX_FAILURES = 0.001
"""If a larger share of the requests of a row failed or was dropped, its figures say nothing about speed."""

MAX_MEDIAN_MS = 200
"""At a fixed rate, a higher median latency means that requests queue faster than they are answered."""

NO_BREAK = "\N{NO-BREAK SPACE}"

_OVERLOAD_FAILURES = 0.05  # far above MAX_FAILURES: at a low rate, one stray error must not end a system's curve


@dataclass(frozen=True, slots=True)
class Figure:
    """How a figure is shown and compared.

    Attributes:
        title: Its name in tables, with the unit.
        digits: The number of digits after the decimal point.
    """

    title: str
    digits: int
    more_is_better: bool = False

    def text(self, value: float) -> str:
        """Format a value, without its unit."""
        return f"{value:_.{self.digits}f}".replace("_", NO_BREAK)


FIGURES: Mapping[str, Figure] = {
    "p50_ms": Figure("p50, ms", 2),
    "p90_ms": Figure("p90, ms", 2),
    "p99_ms": Figure("p99, ms", 2),
    "p99_9_ms": Figure("p99.9, ms", 2),
    "max_ms": Figure("slowest, ms", 1),
    "per_s": Figure("completed a second", 0, more_is_better=True),
    "items_per_s": Figure("items a second", 0, more_is_better=True),
    "cpu_us": Figure("CPU of server and database, µs", 0),
    "server_cpu_us": Figure("CPU of server, µs", 0),
    "database_cpu_us": Figure("CPU of database, µs", 0),
    "round_trips": Figure("round trips to the database a check", 2),
    "hit_ratio": Figure("share of checks answered from a cache", 3, more_is_better=True),
    "server_mb": Figure("memory of server, MB", 0),
    "database_mb": Figure("memory of database, MB", 0),
    "write_round_trips": Figure("round trips to the database a write", 0),
    "client_cpu_us": Figure("CPU of importing client, µs", 1),
    "row_bytes": Figure("disk for a row, bytes", 0),
    "wal_mb": Figure("WAL, MB", 0),
    "checkpoints": Figure("checkpoints", 0),
    "cpu_used": Figure("share of the CPU limit used", 2),
    "idle_cores": Figure("idle cores of the machine", 2, more_is_better=True),
    "proxy_cores": Figure("cores used by the delay proxy", 2),
    "standby_cores": Figure("cores used by the standby", 2),
    "standby_proxy_cores": Figure("cores used by the standby's delay proxy", 2),
    "carried": Figure("single nodes carried", 2, more_is_better=True),
    "within_p99_per_s": Figure("most requests a second within --p99", 0, more_is_better=True),
    "capacity_per_s": Figure("capacity, checks a second", 0, more_is_better=True),
    "goodput": Figure("share of the capacity answered in time", 2, more_is_better=True),
    "refused": Figure("share refused", 3),
    "timed_out": Figure("share timed out", 3),
    "recovery_s": Figure("time until latency is usual, s", 1),
    "quiet_answered": Figure("share of the quiet tenant's calls answered", 3, more_is_better=True),
}
"""All figures, under the names that targets use.

CPU time is for each completed request, or for each item of it. Memory is the maximum so far; the database's is shared
by all systems. ``hit_ratio`` comes from each system's own counters, which for a peer include sub-checks.
``round_trips`` exists only for Ringward, and leaves out head reads, since many checks share one.
"""

_MOST_IMPORTANT = (
    "goodput",
    "p50_ms",
    "p99_ms",
    "per_s",
    "within_p99_per_s",
    "items_per_s",
    "cpu_us",
    "write_round_trips",
)
_OF_AN_IMPORT = (
    "items_per_s",
    "client_cpu_us",
    "server_cpu_us",
    "database_cpu_us",
    "row_bytes",
    "wal_mb",
    "checkpoints",
)
_PERCENTILES = {"p50_ms": 50.0, "p90_ms": 90.0, "p99_ms": 99.0, "p99_9_ms": 99.9, "max_ms": 100.0}


def figures_of(row: ResultRow) -> Mapping[str, Sequence[float]]:
    """Return the values of each figure, one for each sample that has it; figures without values are left out."""
    samples = [sample_figures(sample, row.items) for sample in row.samples]
    return {name: values for name in FIGURES if (values := [each[name] for each in samples if name in each])}


def medians_of(row: ResultRow) -> Mapping[str, float]:
    """Return the median of each figure, which one sample on a busy machine doesn't change much."""
    return {name: statistics.median(values) for name, values in figures_of(row).items()}


def failure_ratio(row: ResultRow) -> float:
    """Return the share of requests that failed or were dropped; 1 if no request was sent.

    In an overload benchmark, refusals and timeouts are expected results and don't count.
    """
    expected = (REFUSED, TIMED_OUT) if "offered" in row.parameters else ()
    sent = sum(sample.sent for sample in row.samples)
    failed = sum(count for sample in row.samples for status, count in sample.errors.items() if status not in expected)
    return (failed + sum(sample.dropped for sample in row.samples)) / sent if sent else 1.0


def is_overloaded(row: ResultRow) -> bool:
    """Return whether the system could not keep up with the row's rate."""
    return failure_ratio(row) > _OVERLOAD_FAILURES or medians_of(row)["p50_ms"] > MAX_MEDIAN_MS


def lateness_ms(row: ResultRow) -> float:
    """Return how late the load generator sent requests: the 99th percentile in its worst sample."""
    return max((sample.lateness_p99_ms for sample in row.samples), default=0.0)


def load_text(workload: str, parameters: Mapping[str, Parameter], rate_per_s: float | None) -> str:
    """Format a workload's name with its sizes and rate."""
    sizes = [f"{name} {size_text(value)}" for name, value in parameters.items()]
    rate = [f"{size_text(rate_per_s)} a second"] if rate_per_s is not None else []
    return f"{workload} ({', '.join(sizes + rate)})" if sizes or rate else workload


def system_text(row: ResultRow) -> str:
    """Format the name of a row's system, with its number of nodes."""
    return f"{row.system}, {row.parameters['nodes']} nodes" if "nodes" in row.parameters else row.system


def row_text(row: ResultRow) -> str:
    """Format the most important figures of a row on one line."""
    medians = medians_of(row)
    shown = [name for name in _MOST_IMPORTANT if name in medians]
    # An import is a single request, so its latency says nothing. It shows where the CPU time goes instead.
    if "client_cpu_us" in medians:
        shown = [name for name in _OF_AN_IMPORT if name in medians]
    figures = [f"{FIGURES[name].title} {FIGURES[name].text(medians[name])}" for name in shown]
    if ratio := failure_ratio(row):
        figures.append(f"{ratio:.2%} failed or dropped")
    return f"{load_text(row.workload, row.parameters, row.rate_per_s)} on {row.system}: {'; '.join(figures)}"


def figure_cells(sample: Sample, names: Iterable[str]) -> Sequence[str]:
    """Format the named figures of a sample as table cells."""
    figures = sample_figures(sample)
    return [FIGURES[name].text(figures[name]) if name in figures else MISSING for name in names]


def size_text(value: Parameter) -> str:
    """Format a parameter, such as 100 000, 0.01 or zipf."""
    return value if isinstance(value, str) else f"{value:_.10g}".replace("_", NO_BREAK)


def sample_figures(sample: Sample, items: int = 1) -> Mapping[str, float]:
    """Return the figures of one sample, by name.

    Args:
        items: The number of tuples or checks in each request.
    """
    # Without a completed request there is no latency, and no cost for each request.
    if not sample.completed:
        return sample.figures
    databases = [use for use in sample.processes if use.name.startswith("database")]
    servers = [use for use in sample.processes if use not in databases]
    figures = dict(zip(_PERCENTILES, percentiles_ms(sample.latency, _PERCENTILES.values()), strict=True))
    # An overload's histogram covers only its middle phase. If nothing was answered then, there is no latency to show.
    if not figures["max_ms"] and "goodput" in sample.figures:
        figures.clear()
    figures["per_s"] = sample.completed / sample.elapsed_s
    if items > 1:
        figures["items_per_s"] = figures["per_s"] * items
    for name, uses in (("server", servers), ("database", databases)):
        if uses:
            figures[f"{name}_cpu_us"] = _cpu_us(uses) / sample.completed / items
            figures[f"{name}_mb"] = sum(use.peak_bytes for use in uses) / 1e6
    if servers:
        figures["cpu_us"] = _cpu_us(sample.processes) / sample.completed / items
    if servers and sample.cpu_limit:
        figures["cpu_used"] = _cpu_us(servers) / 1e6 / (sample.elapsed_s * sample.cpu_limit * len(servers))
    if sample.checks and sample.checks.asked:
        if sample.checks.rounds is not None:
            figures["round_trips"] = sample.checks.rounds / sample.checks.asked
        # A check can time out after its evaluation, so there may be more evaluations than answers.
        figures["hit_ratio"] = max(0.0, 1 - sample.checks.evaluated / sample.checks.asked)
    return {**figures, **sample.figures}


def _cpu_us(uses: Iterable[ProcessUse]) -> float:
    return sum(use.cpu_s for use in uses) * 1e6

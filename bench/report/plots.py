"""Draws the plots of the report: an overview, overload, latency by load and by percentile, and cost by size."""

from __future__ import annotations

import io
import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import cycle
from statistics import median

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure as Drawing
from matplotlib.patches import Patch
from matplotlib.ticker import LogLocator

from ringward.bench.load.latency import percentiles_ms
from ringward.bench.report.figures import FIGURES, figures_of, is_overloaded, load_text, size_text, system_text
from ringward.bench.results import BenchRun, LoadTest, ResultRow

_PERCENTILES = (25, 50, 75, 90, 95, 97.5, 99, 99.5, 99.75, 99.9, 99.95, 99.975, 99.99)
_TICKS = (50, 90, 99, 99.9, 99.99)
_SIZES = {
    "depth": "levels of nesting",
    "members": "members of a group",
    "width": "groups that share a folder",
    "tuples": "tuples stored",
    "nodes": "nodes",
}
_MARKERS = "os^DvPX*"
_OVERVIEW = {"per_s": "requests a second", "cpu_us": "CPU time a request or item, µs", "p99_ms": "latency at p99, ms"}
_BESIDE_JOBS = {"p99, ms": 30, "p99 of an untouched tenant, ms": 15}  # with their targets
_COLOURS = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#999999")  # safe for colour blindness


def draw_overview(run: BenchRun) -> str:
    """Return an SVG element with a bar for each workload, system and main figure; empty if nothing was measured.

    The overview of an overload benchmark shows answers and latency against the offered load instead, and that of
    ``--jobs`` the latency beside each job. That of ``--curve`` or of a load test shows latency against load.
    """
    if tests := [test for test in run.load_tests if test.trials]:
        drawing = Drawing(figsize=(10, 4 * len(tests)), layout="constrained")
        for test, (axes,) in zip(tests, drawing.subplots(len(tests), squeeze=False), strict=True):
            _plot_trials(axes, test)
        return _svg(drawing)
    rows = [row for row in run.rows if figures_of(row)]
    if curve := [row for row in rows if row.workload == "curve"]:
        return _svg(_curves(curve, run.machine))
    if overloads := [row for row in rows if row.workload == "overload"]:
        return _svg(_overload(overloads, run.machine))
    if any(name.endswith(f": {figure}") for name in run.measures for figure in _BESIDE_JOBS):
        return _svg(_beside_jobs(run.measures, run.machine))
    return _svg(_overview(rows, run.machine)) if rows else ""


def draw_plots(rows: Sequence[ResultRow]) -> Iterator[str]:
    """Yield the detailed plots as SVG elements."""
    for number, drawing in enumerate(_drawings(rows)):
        drawing.axes[0].legend(fontsize=8)
        # The plots share one HTML page, in which ids must be unique.
        yield re.sub(r'(\bid="|href="#|url\(#)', rf"\g<1>plot{number}-", _svg(drawing))


def _overview(rows: Sequence[ResultRow], machine: str) -> Drawing:
    loads = _short_loads(rows)
    lines = list(dict.fromkeys(loads))
    systems = list(dict.fromkeys(map(system_text, rows)))
    names = [name for name in _OVERVIEW if any(name in figures_of(row) for row in rows)]
    drawing = Drawing(figsize=(10, 1.3 + len(lines) * (0.12 + 0.15 * len(systems))), layout="constrained")
    colours = dict(zip(systems, cycle(_COLOURS), strict=False))
    height = 0.8 / len(systems)
    for name, axes in zip(names, drawing.subplots(1, len(names), sharey=True, squeeze=False)[0], strict=True):
        for row, load in zip(rows, loads, strict=True):
            if value := median(figures_of(row).get(name, (0,))):
                # The bars of one load lie side by side, in a band of height 0.8 around its label.
                place = lines.index(load) - 0.4 + height * (systems.index(system_text(row)) + 0.5)
                bar = axes.barh(place, value, height, color=colours[system_text(row)], log=True)
                axes.bar_label(bar, [FIGURES[name].text(value)], padding=3, fontsize=7)
        _style_overview(axes, _OVERVIEW[name], lines)
    _add_legend(drawing, colours, f"Medians on logarithmic scales; {machine}")
    return drawing


def _beside_jobs(measures: Mapping[str, float], machine: str) -> Drawing:
    """Draw the latency beside each job, from measures that are named ``system: job: figure``."""
    named = {tuple(name.split(": ")): value for name, value in measures.items()}
    values = {name: value for name, value in named.items() if name[-1] in _BESIDE_JOBS}
    systems, jobs = (list(dict.fromkeys(name[place] for name in values)) for place in (0, 1))
    drawing = Drawing(figsize=(10, 1.3 + len(jobs) * (0.12 + 0.15 * len(systems))), layout="constrained")
    colours = dict(zip(systems, cycle(_COLOURS), strict=False))
    height = 0.8 / len(systems)
    for (figure, target), axes in zip(_BESIDE_JOBS.items(), drawing.subplots(1, 2, sharey=True), strict=True):
        for (system, job, _), value in ((name, value) for name, value in values.items() if name[-1] == figure):
            place = jobs.index(job) - 0.4 + height * (systems.index(system) + 0.5)
            bar = axes.barh(place, value, height, color=colours[system], log=True)
            axes.bar_label(bar, [f"{value:.0f}"], padding=3, fontsize=7)
        axes.axvline(target, color="#555555", linestyle=":")
        _style_overview(axes, f"{figure} (target: {target})", jobs)
    _add_legend(drawing, colours, f"Logarithmic scales; {machine}")
    return drawing


def _add_legend(drawing: Drawing, colours: Mapping[str, str], caption: str) -> None:
    handles = [Patch(color=colour, label=system) for system, colour in colours.items()]
    drawing.legend(handles=handles, loc="outside upper center", ncols=min(4, len(colours)), frameon=False, fontsize=9)
    drawing.supxlabel(caption, fontsize=7, color="#555555", parse_math=False)


def _overload(rows: Sequence[ResultRow], machine: str) -> Drawing:
    """Draw answers and latency against the offered load; a baseline has its system's colour and a dashed line."""
    drawing = Drawing(figsize=(10, 4.2), layout="constrained")
    answered, latency = drawing.subplots(1, 2, sharex=True)
    max_offered = max(1.0, *(float(row.parameters["offered"]) for row in rows))
    answered.plot((0, 1, max_offered), (0, 1, 1), color="#999999", linestyle=":", label="ideal")
    systems = list(dict.fromkeys(map(system_text, rows)))
    kinds = dict.fromkeys(system.replace("-baseline", "") for system in systems)
    styles = dict(zip(kinds, zip(cycle(_COLOURS), cycle(_MARKERS)), strict=False))
    for axes, name, title in (
        (answered, "goodput", "answered in time, relative to the capacity"),
        (latency, "p50_ms", "median latency of these answers, ms"),
    ):
        for system in systems:
            colour, marker = styles[system.replace("-baseline", "")]
            x, y = _points((row for row in rows if system_text(row) == system), "offered", name)
            axes.plot(x, y, "--" if "-baseline" in system else "-", color=colour, marker=marker, label=system)
        axes.set_title(title, fontsize=10, loc="left")
        axes.set(xlabel="offered load, relative to the capacity", xlim=(0, max_offered * 1.05), ylim=(0, None))
        axes.grid(linewidth=0.3)
    drawing.legend(
        handles=answered.lines, loc="outside upper center", ncols=4, frameon=False, fontsize=8, handlelength=4
    )
    drawing.supxlabel(machine, fontsize=7, color="#555555", parse_math=False)
    return drawing


def _curves(rows: Sequence[ResultRow], machine: str) -> Drawing:
    """Draw each system's latency against the rate, with a band from its best sample to its worst."""
    drawing = Drawing(figsize=(10, 4.6), layout="constrained")
    systems = dict.fromkeys(map(system_text, rows))
    rates = sorted({row.rate_per_s or 0 for row in rows})
    titles = {"p50_ms": "median latency of a check, ms", "p99_ms": "p99 latency, ms"}
    for axes, (name, title) in zip(drawing.subplots(1, 2, sharey=True), titles.items(), strict=True):
        for system, colour, marker in zip(systems, cycle(_COLOURS), cycle(_MARKERS)):
            own = [row for row in rows if system_text(row) == system and name in figures_of(row)]
            _plot_curve(axes, own, name, colour=colour, marker=marker)
        axes.set(xscale="log", yscale="log", xlabel="requests a second")
        axes.set_xticks(rates, map(size_text, rates), rotation=45)
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 3)))
        axes.yaxis.set_major_formatter(lambda value, _: size_text(value))
        axes.minorticks_off()
        axes.tick_params(labelsize=8, labelleft=True)
        axes.set_title(title, fontsize=10, loc="left")
        axes.grid(linewidth=0.3)
    drawing.legend(*drawing.axes[0].get_legend_handles_labels(), loc="outside upper center", ncols=4, frameon=False)
    caption = f"Logarithmic scales. A band spans the samples, and a hollow point is overloaded.\n{machine}"
    drawing.supxlabel(caption, fontsize=8, color="#555555", parse_math=False)
    return drawing


def _plot_curve(axes: Axes, rows: Sequence[ResultRow], name: str, *, colour: str, marker: str) -> None:
    if not rows:
        return
    rates = [row.rate_per_s or 0 for row in rows]
    samples = [figures_of(row)[name] for row in rows]
    axes.plot(rates, list(map(median, samples)), color=colour, marker=marker, label=system_text(rows[0]))
    axes.fill_between(rates, list(map(min, samples)), list(map(max, samples)), color=colour, alpha=0.12, linewidth=0)
    if is_overloaded(rows[-1]):
        axes.plot(rates[-1], median(samples[-1]), color=colour, marker=marker, markerfacecolor="white")


def _plot_trials(axes: Axes, test: LoadTest) -> None:
    """Plot the percentiles that have targets against the rate; trials without a verdict are not on the curves."""
    trials = sorted(test.trials, key=lambda trial: trial.rate_per_s)
    judged = [trial for trial in trials if trial.verdict != "no verdict"]
    unjudged = [trial for trial in trials if trial.verdict == "no verdict"]
    for each, colour, marker in zip(trials[0].targets, _COLOURS, _MARKERS, strict=False):
        name = each.target.name
        for shown, line, fill, label in ((judged, "-", colour, name), (unjudged, "", "none", f"{name}, no verdict")):
            if shown:
                rates = [trial.rate_per_s for trial in shown]
                values = [trial.latency_ms[name] or math.nan for trial in shown]
                axes.plot(rates, values, marker + line, color=colour, markerfacecolor=fill, label=label)
        if failed := [trial.rate_per_s for trial in trials if trial.latency_ms[name] is None]:
            # These have no latency, so they go on the upper edge.
            edge = axes.get_xaxis_transform()
            axes.plot(
                failed,
                [1] * len(failed),
                "x",
                color=colour,
                transform=edge,
                clip_on=False,
                label=f"{name} is a failed call",
            )
        axes.axhline(
            each.target.limit_ms, color=colour, linestyle="--", label=f"{name} target, {each.target.limit_ms:g} ms"
        )
    if highest := test.highest_rate_per_s:
        axes.axvline(highest, color="#555555", linestyle=":", label=f"highest rate, {size_text(highest)}")
    drawn_ms = [
        value
        for trial in trials
        for each in trial.targets
        for value in (each.target.limit_ms, trial.latency_ms[each.target.name])
        if value
    ]
    axes.set(xlabel="calls a second", xlim=(0, trials[-1].rate_per_s * 1.08))
    axes.set(ylabel="latency, ms", ylim=(min(drawn_ms) / 2, max(drawn_ms) * 2))
    axes.set_yscale("log")
    axes.yaxis.set_major_locator(LogLocator(subs=(1, 3)))
    axes.yaxis.set_major_formatter(lambda value, _: size_text(value))
    axes.minorticks_off()
    axes.set_title(f"{test.workload}: latency against load", fontsize=10, loc="left")
    axes.grid(linewidth=0.3)
    axes.legend(loc="upper left", bbox_to_anchor=(1, 1), frameon=False, fontsize=9)


def _style_overview(axes: Axes, title: str, lines: Sequence[str]) -> None:
    low, high = axes.get_xlim()
    if low > 0:
        axes.set_xlim(10 ** math.floor(math.log10(low * 0.8)), high * 3)  # with room for the labels
    axes.set_ylim(len(lines) - 0.5, -0.5)
    axes.set_yticks(range(len(lines)), lines, parse_math=False)
    axes.set_title(title, fontsize=10, loc="left")
    axes.xaxis.set_major_formatter(lambda value, _: size_text(value))
    axes.minorticks_off()
    axes.tick_params(labelsize=8, length=0)
    axes.grid(axis="x", linewidth=0.3)
    axes.set_axisbelow(True)
    for side in ("top", "right", "bottom"):
        axes.spines[side].set_visible(False)


def _short_loads(rows: Sequence[ResultRow]) -> list[str]:
    """Return a label for each row, with only the sizes that differ between the rows of its workload."""

    def varies(workload: str, name: str) -> bool:
        return name != "nodes" and len({row.parameters.get(name) for row in rows if row.workload == workload}) > 1

    return [
        load_text(row.workload, {k: v for k, v in row.parameters.items() if varies(row.workload, k)}, row.rate_per_s)
        for row in rows
    ]


def _drawings(rows: Sequence[ResultRow]) -> Iterator[Drawing]:
    """Yield a latency plot for each load at a fixed rate, then plots of cost by size."""
    measured = [row for row in rows if any(sample.completed for sample in row.samples)]
    for load, group in _groups((row for row in measured if row.rate_per_s), "nodes").items():
        drawing, axes = _new_plot(f"{load}: latency by percentile")
        _plot_latencies(axes, group)
        yield drawing
    for size, label in _SIZES.items():
        for load, group in _groups((row for row in measured if size in row.parameters), size).items():
            # A single size would give a curve of one point.
            if len({row.parameters[size] for row in group}) > 1:
                for name in ("per_s", "cpu_us") if size == "nodes" else ("cpu_us", "p50_ms"):
                    drawing, axes = _new_plot(f"{load}: {FIGURES[name].title}")
                    _plot_by_size(axes, group, size, name)
                    axes.set_xlabel(label)
                    yield drawing


def _groups(rows: Iterable[ResultRow], without: str) -> Mapping[str, Sequence[ResultRow]]:
    """Group the rows whose loads are equal except for the parameter ``without``."""
    groups: dict[str, list[ResultRow]] = {}
    for row in rows:
        parameters = {name: value for name, value in row.parameters.items() if name != without}
        groups.setdefault(load_text(row.workload, parameters, row.rate_per_s), []).append(row)
    return groups


def _plot_latencies(axes: Axes, rows: Sequence[ResultRow]) -> None:
    """Plot latency by percentile, on an axis on which 90, 99 and 99.9 are equally far apart."""
    for row, marker in zip(rows, cycle(_MARKERS), strict=False):
        fewest = min(sample.completed for sample in row.samples if sample.completed)
        # Show only percentiles that have at least one request above them in every sample.
        shown = [each for each in _PERCENTILES if fewest * (100 - each) >= 100]
        samples = [percentiles_ms(sample.latency, shown) for sample in row.samples if sample.completed]
        values = [median(each) for each in zip(*samples, strict=True)]
        axes.plot([_nines(each) for each in shown], values, marker=marker, label=row.system)
    axes.set_yscale("log")
    axes.set_xticks([_nines(each) for each in _TICKS], [f"{each} %" for each in _TICKS])
    axes.set_xlabel("percentile of the requests")
    axes.set_ylabel("ms")


def _plot_by_size(axes: Axes, rows: Sequence[ResultRow], size: str, name: str) -> None:
    for system, marker in zip(dict.fromkeys(row.system for row in rows), cycle(_MARKERS), strict=False):
        axes.plot(*_points((row for row in rows if row.system == system), size, name), marker=marker, label=system)
    if size in {"members", "width", "tuples"}:
        axes.set_xscale("log")
    axes.set_ylim(bottom=0)


def _points(rows: Iterable[ResultRow], size: str, name: str) -> tuple[list[float], list[float]]:
    """Return the sorted values of the parameter ``size``, and the median of the figure ``name`` at each."""
    points = sorted((float(row.parameters[size]), median(each)) for row in rows if (each := figures_of(row).get(name)))
    return [x for x, _ in points], [y for _, y in points]


def _new_plot(title: str) -> tuple[Drawing, Axes]:
    drawing = Drawing(figsize=(6, 3.5), layout="constrained")
    axes = drawing.add_subplot()
    axes.set_title(title, fontsize=9)
    axes.grid(visible=True, linewidth=0.3)
    return drawing, axes


def _svg(drawing: Drawing) -> str:
    """Render a drawing as an SVG element, without the XML declaration."""
    svg = io.StringIO()
    with rc_context({"svg.fonttype": "none"}):
        drawing.savefig(svg, format="svg")
    return svg.getvalue()[svg.getvalue().index("<svg") :]


def _nines(percentile: float) -> float:
    """Return a percentile as its number of nines: 1 for 90, 2 for 99, 3 for 99.9."""
    return -math.log10(1 - percentile / 100)

"""Runs a benchmark from the command line, with a progress bar, and writes its report."""

from __future__ import annotations

import asyncio
import logging
import shlex
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from ringward.bench.cache_memory import MEASURE, bytes_per_answer
from ringward.bench.cpu_limit import CpuLimitUnavailable, try_cpu_limit
from ringward.bench.key_cost import KEY_COST, scoped_key_cost_us
from ringward.bench.machine import machine, machine_state
from ringward.bench.options import CURVE_RATES, BenchOptions
from ringward.bench.report.figures import FIGURES, medians_of
from ringward.bench.report.imports import growth_table
from ringward.bench.report.overload import overload_table
from ringward.bench.report.scale_out import scale_out_tables
from ringward.bench.report.shares import share_tables
from ringward.bench.report.targets import TARGETS, TargetResult, compare_with_targets, read_targets
from ringward.bench.results import BenchRun
from ringward.bench.runner import Runner, schedule_of
from ringward.bench.suites import application
from ringward.bench.suites.aged_database import AgedRunner
from ringward.bench.suites.beside_jobs import JobsRunner
from ringward.bench.suites.large_tenant import LargeTenantRunner
from ringward.bench.suites.many_tenants import ManyTenantsRunner
from ringward.bench.suites.read_lease import LeaseRunner
from ringward.bench.suites.telemetry import TelemetryRunner
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.running_cluster import RunningCluster
from ringward.bench.systems.system import BenchSystem, system_label
from ringward.bench.workloads.catalogue import choose_workloads, cluster_workloads
from ringward.bench.workloads.workload import Workload
from ringward.cli.exit_codes import INTERRUPTED
from ringward.cli.running import StopRequested, cancel_on, run_until_signal
from ringward.cli.terminal import TextTable, console, give_up, say, stdout_is_terminal
from ringward.tools.local.postgres_server import PostgresMissing
from ringward.tools.local.programs import NotStarted

_SECRETS = ("--token", "--spicedb-key", "--data", "--with")


def run_bench(options: BenchOptions, *, output: Path, targets_file: Path | None, is_check: bool, is_list: bool) -> int:
    """Measure, write the report and return the exit code.

    Args:
        output: The folder for the report.
        targets_file: Replaces the built-in targets.
        is_check: Fail if a target is missed or not measured.
        is_list: Only list what would be measured.
    """
    if options.cpu_limit and not is_list:
        options = _with_possible_limit(options)
    try:
        targets = read_targets(targets_file or TARGETS).of_benchmark(options.benchmark)
        large = _large_runner(options)
        workloads = () if large else choose_workloads(options)
        systems = choose_systems(options)
    except (OSError, ValueError) as error:
        give_up(str(error))
    if is_list:
        _print_list(workloads, systems, options)
        return 0
    results = new_run(options)
    problems: list[str] = []
    try:
        is_complete = _measure(
            options, workloads, systems, results, problems, is_check=is_check and bool(targets.measure)
        )
    finally:
        # A run that fails or is interrupted still reports what it has measured.
        compared = compare_with_targets(results, targets)
        # An empty report must not replace an older one.
        if results.rows or (large and results.measures):
            save_report(results, compared, output)
    for table in share_tables(results, targets):
        say(f"\n{table.title}")
        TextTable(table.columns, table.rows, right_aligned=frozenset(range(2, len(table.columns) - 1))).print()
    for table in filter(
        None, (*scale_out_tables(results.rows), overload_table(results.rows), growth_table(results.rows))
    ):
        say(f"\n{table.title}")
        TextTable(table.columns, table.rows, right_aligned=frozenset(range(2, len(table.columns)))).print()
    if is_check:
        for result in compared:
            if not result.is_failure:
                say(str(result))
        problems += [str(result) for result in compared if result.is_failure]
    return _exit_code(problems, is_complete=is_complete)


def load_cluster(options: BenchOptions, cluster: RunningCluster, *, output: Path | None) -> int:
    """Put load on a running cluster, print the figures and return the exit code.

    Args:
        output: The folder for a report; None for no report.
    """
    results = new_run(options)
    # Share the cluster's list, to which it adds a line if it cannot delete the temporary tenant.
    problems = cluster.problems
    say(f"loading {cluster.node.address} in the temporary tenant {cluster.tenant}")
    workloads = cluster_workloads(options.tuples[0], options.workloads)
    is_complete = _measure(options, workloads, [cluster], results, problems, is_check=False)
    names = ("per_s", "p50_ms", "p90_ms", "p99_ms", "p99_9_ms", "max_ms")
    measured = [(row.workload, figures) for row in results.rows if (figures := medians_of(row))]
    if rows := [(workload, *(FIGURES[name].text(figures[name]) for name in names)) for workload, figures in measured]:
        say("")
        TextTable(
            ("workload", *(FIGURES[name].title for name in names)), rows, right_aligned=frozenset(range(1, 7))
        ).print()
    for row in results.rows:
        failures: Counter[str] = Counter()
        for sample in row.samples:
            # Adding Counters drops zeros, so "not sent" appears only if requests were dropped.
            failures += Counter({**sample.errors, "not sent": sample.dropped})
        if counts := ", ".join(f"{count} {status}" for status, count in failures.items()):
            problems.append(f"{row.workload}: requests failed: {counts}")
    if output is not None and results.rows:
        save_report(results, (), output)
    return _exit_code(problems, is_complete=is_complete)


def _large_runner(
    options: BenchOptions,
) -> LargeTenantRunner | JobsRunner | LeaseRunner | ManyTenantsRunner | TelemetryRunner | AgedRunner | None:
    """Return the runner for --large, --jobs, --lease, --telemetry, --aged or --tenants, or None for other benchmarks.

    These take no workloads. They record single figures in ``BenchRun.measures``, and no ``BenchRun.rows``.
    """
    if options.large:
        return LargeTenantRunner(options)
    if options.jobs:
        return JobsRunner(options)
    if options.lease:
        return LeaseRunner(options)
    if options.telemetry:
        return TelemetryRunner(options)
    if options.aged:
        return AgedRunner(options)
    if options.tenants:
        return ManyTenantsRunner(options)
    return None


def _with_possible_limit(options: BenchOptions) -> BenchOptions:
    """Return the options, or warn and drop their CPU limit if the system does not allow one."""
    try:
        try_cpu_limit(options.cpu_limit)
    except CpuLimitUnavailable as error:
        warning = (
            f"warning: measuring without a CPU limit, so targets that need one can't be met: {error}. "
            "Run in a cgroup that you may write to, such as with `systemd-run --user --scope -p Delegate=yes`."
        )
        say(warning, style="yellow", is_error=True)
        return replace(options, cpu_limit=0.0)
    return options


def new_run(options: BenchOptions) -> BenchRun:
    """Return empty results that describe this machine and this command."""
    words = ["ringward"]
    for word in sys.argv[1:]:  # reports are passed around, so keys and contexts are masked
        name, equals, _ = word.partition("=")
        if words[-1] in _SECRETS:
            words.append("****")
        elif equals and name in _SECRETS:
            words.append(f"{name}=****")
        else:
            words.append(word)
    conditions = {
        "system": machine_state(),
        "samples": f"{options.runs} of {options.duration:g} s each, after {options.warm_up:g} s of warm-up",
        "load generators": f"{options.generators} on this machine",
    }
    if options.cpu_limit or options.scale_out or options.overload:
        conditions["CPU limit"] = f"{options.cpu_limit:g} cores for each server" if options.cpu_limit else "none"
    if options.large or options.jobs or options.aged:
        conditions |= {"samples": str(options.runs), "load generators": "1 on this machine"}
    began = datetime.now(UTC).isoformat(timespec="seconds")
    return BenchRun(machine(), began, shlex.join(words), conditions=conditions)


def run_application(*, rows: int, baseline: Path | None) -> int:
    """Print the figures of ``bench/suites/application.py``, and return the exit code."""
    problems: list[str] = []
    is_complete = False

    async def measure(stop: asyncio.Event) -> None:
        nonlocal is_complete
        figures = application.measure(Path(folder), rows=rows, baseline=baseline)
        with suppress(StopRequested):
            async with cancel_on(stop), aclosing(figures):
                async for figure in figures:
                    target = ""
                    if figure.at_least:
                        target = f"at least {figure.at_least:g}"
                    elif figure.at_most:
                        target = f"at most {figure.at_most:g}"
                    decimals = 3 if figure.value < 10 else 0
                    say(f"{figure.name:<44}{figure.value:>10.{decimals}f}  {target}".rstrip())
                    if not figure.is_met:
                        problems.append(f"missed: {figure.name.strip()}")
            is_complete = True

    with tempfile.TemporaryDirectory(prefix="ringward-bench-") as folder:
        try:
            run_until_signal(measure, loop_factory=asyncio.new_event_loop)
        except (NotStarted, PostgresMissing) as error:
            give_up(str(error))
    return _exit_code(problems, is_complete=is_complete)


def _exit_code(problems: Sequence[str], *, is_complete: bool) -> int:
    """Print the problems, and return the exit code."""
    for problem in problems:
        say(f"error: {problem}", style="red", is_error=True)
    if not is_complete:
        return INTERRUPTED
    return 1 if problems else 0


def _measure(
    options: BenchOptions,
    workloads: Sequence[Workload],
    systems: Sequence[BenchSystem],
    results: BenchRun,
    problems: list[str],
    *,
    is_check: bool,
) -> bool:
    """Run the benchmark, adding to ``results`` and ``problems``, and return False if a signal interrupted it."""
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    is_stopped = False

    async def measure(stop: asyncio.Event) -> None:
        nonlocal is_stopped
        try:
            async with cancel_on(stop):
                if large := _large_runner(options):
                    await large.run(results, problems, ProgressBar(progress), Path(folder))
                    return
                if is_check:  # two targets are measured in this process
                    results.measures[f"ringward: {MEASURE}"] = await bytes_per_answer()
                    results.measures[f"ringward: {KEY_COST}"] = scoped_key_cost_us()
                await Runner(options, results, problems, ProgressBar(progress), Path(folder)).run(workloads, systems)
        except StopRequested:
            is_stopped = True

    with (
        Progress(*columns, console=console(), disable=not stdout_is_terminal(), transient=True) as progress,
        tempfile.TemporaryDirectory(prefix="ringward-bench-") as folder,
    ):
        # On uvloop, gRPC prints a warning for each program that is started.
        run_until_signal(measure, loop_factory=asyncio.new_event_loop)
    return not is_stopped


def _print_list(workloads: Sequence[Workload], systems: Sequence[BenchSystem], options: BenchOptions) -> None:
    if large := _large_runner(options):
        say("\n".join(large.listed))
        return
    names = ", ".join(map(system_label, systems))

    def load(workload: Workload) -> str:
        if options.curve:
            return f"{CURVE_RATES[0]} to {CURVE_RATES[-1]} a second, {options.arrivals}"
        if workload.offered:
            return f"{workload.offered:g} times the capacity, {options.arrivals}"
        return f"{schedule_of(workload, options)}{' of h2load' if workload.uses_h2load else ''}"

    rows = [(str(workload), load(workload), names) for workload in workloads]
    TextTable(("WORKLOAD", "LOAD", "SYSTEMS"), rows).print()


def save_report(results: BenchRun, compared: Sequence[TargetResult], folder: Path) -> None:
    """Write the report and say where it is, or end the command."""
    logging.getLogger("matplotlib.font_manager").setLevel(logging.ERROR)  # it warns that its first start takes long
    from ringward.bench.report.report import write_report  # noqa: PLC0415 - plots would take memory during the run

    try:
        write_report(results, compared, folder)
    except OSError as error:
        give_up(f"the report could not be written: {error}")
    say(f"\nreport in {folder / 'report.html'}, {folder / 'report.md'} and {folder / 'results.json'}")


class ProgressBar:
    """Implements ``RunProgress`` as a task of a progress bar."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._task = progress.add_task("", total=None)

    def set_total(self, rows: int) -> None:
        """Set the length of the bar."""
        self._progress.update(self._task, total=rows)

    def advance(self) -> None:
        """Advance the bar by one row."""
        self._progress.advance(self._task)

    def describe(self, text: str) -> None:
        """Set the text beside the bar."""
        self._progress.update(self._task, description=text)

    def print(self, text: str) -> None:
        """Print a line above the bar."""
        self._progress.console.print(text)

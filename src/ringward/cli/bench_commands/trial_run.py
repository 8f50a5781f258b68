"""Runs a load test with targets from the command line: shows its progress, and reports its verdict."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import click

from ringward.bench.generator import GeneratorFailed
from ringward.bench.operations import RequestFailed, RequestStyle
from ringward.bench.options import BenchOptions
from ringward.bench.report.trial_tables import trial_table, verdict_text
from ringward.bench.results import BenchRun, LatencyTarget, Trial
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.running_cluster import RunningCluster
from ringward.bench.trials import MAX_CALLS, NotMeasurable, TrialPlan, TrialRunner
from ringward.bench.verdict import combined
from ringward.bench.workloads.catalogue import cluster_workloads
from ringward.cli.bench_commands.bench_run import new_run, save_report
from ringward.cli.bench_commands.question_files import read_checks
from ringward.cli.exit_codes import INTERRUPTED
from ringward.cli.progress import progress_bar
from ringward.cli.running import StopRequested, cancel_on, raise_open_file_limit, run_until_signal
from ringward.cli.terminal import TextTable, give_up, say, say_line, warn
from ringward.model.check import Context
from ringward.tools.client.connection import NodeAccess
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.local.programs import NotStarted

_EXIT_CODES = {"met": 0, "missed": 1, "no verdict": 2}
_STYLES = {"met": "green", "missed": "red", "no verdict": "yellow"}
_UPDATE_EVERY_S = 0.25
_MAX_MESSAGE = 400  # characters


def plan_of(limits_s: Mapping[float, float], given: Mapping[str, Any], *, timeout_s: float) -> TrialPlan:
    """Return the plan for a command's options, or raise UsageError.

    Args:
        limits_s: The targets by percentile. Without any, all calls must be answered within the timeout.
    """
    if not timeout_s or timeout_s < max(limits_s.values(), default=0):
        raise click.UsageError(f"--timeout must be above 0 and no shorter than the targets, got {timeout_s:g}s")
    most_per_s = MAX_CALLS // max(given["duration"], given["warm_up"])
    if (given["max_rate"] or given["rate"]) > most_per_s:
        raise click.UsageError(f"a trial may have {MAX_CALLS} calls; lower the rate, or --duration and --warm-up")
    limits_s = limits_s or {100.0: timeout_s}
    return TrialPlan(
        targets=[LatencyTarget(percentile, round(limit_s * 1e3, 6)) for percentile, limit_s in limits_s.items()],
        rate_per_s=given["rate"],
        max_rate_per_s=(given["max_rate"] or most_per_s) if given["find_rate"] else None,
        duration_s=given["duration"],
        warm_up_s=given["warm_up"],
        timeout_s=timeout_s,
        generators=given["generators"],
    )


def endpoint_of(access: NodeAccess, addresses: Sequence[str], *, is_rest: bool) -> PermifyEndpoint:
    """Return the endpoint for the tenant of ``access`` at these addresses."""
    return PermifyEndpoint(addresses, access.tenant, RequestStyle("http" if is_rest else "grpc"), access=access)


def run_checks(
    plan: TrialPlan,
    endpoint: PermifyEndpoint,
    *,
    places: Sequence[str],
    log_tenant: str,
    context: Context,
    output: Path | None,
) -> int:
    """Test a cluster with the checks in files, and return the exit code."""
    try:
        checks, warnings = read_checks(places, tenant=log_tenant or endpoint.tenant, context=context)
    except UnusableFile as error:
        give_up(*error.problems)
    for warning in warnings:
        warn(warning)
    results = _new_results(plan, endpoint)
    results.conditions["questions"] = str(checks)
    results.warnings += warnings
    say(f"questions: {checks}")
    runner = TrialRunner(plan, results, progress=_TrialPrinter(), workload="checks", parameters={})

    async def test() -> None:
        await runner.run(checks, endpoint)
        if runner.asked < checks.different:
            sent = f"only {runner.asked} of the {checks.different} different questions were sent"
            runner.warn(f"{sent}; raise --duration to send more")

    return _run(test, results, problems=[], output=output)


def run_workloads(
    plan: TrialPlan, cluster: RunningCluster, *, names: Sequence[str], tuples: int, output: Path | None
) -> int:
    """Test a cluster with the workloads of ``bench load``, and return the exit code."""
    say(f"loading {cluster.node.address} in the temporary tenant {cluster.tenant}")
    results = _new_results(plan, cluster.endpoint)
    workloads = cluster_workloads(tuples, names)

    async def test() -> None:
        with cluster.temporary_tenant():
            endpoint = await cluster.load(workloads[0].dataset)
            for each in workloads:
                runner = TrialRunner(
                    plan, results, progress=_TrialPrinter(), workload=each.name, parameters=each.parameters
                )
                await runner.run(each.source, endpoint)

    return _run(test, results, problems=cluster.problems, output=output)


def _new_results(plan: TrialPlan, endpoint: PermifyEndpoint) -> BenchRun:
    results = new_run(
        BenchOptions(runs=1, duration=plan.duration_s, warm_up=plan.warm_up_s, generators=plan.generators)
    )
    results.conditions["samples"] = f"at least {plan.duration_s:g} s each, after {plan.warm_up_s:g} s of warm-up"
    protocol = "REST" if endpoint.transport == "http" else "gRPC"
    results.conditions["cluster"] = f"tenant {endpoint.tenant} at {', '.join(endpoint.addresses)}, over {protocol}"
    results.conditions["targets"] = ", ".join(f"{each.name} {each.limit_ms:g} ms" for each in plan.targets)
    say_line(f"cluster: {results.conditions['cluster']}")
    return results


def _run(test: Callable[[], Awaitable[None]], results: BenchRun, *, problems: list[str], output: Path | None) -> int:
    """Run a test until its end or a signal, report what it has measured, and return the exit code."""
    is_stopped = False

    async def run(stop: asyncio.Event) -> None:
        nonlocal is_stopped
        if output is not None:
            # Fail before the load rather than after it.
            await asyncio.to_thread(output.mkdir, parents=True, exist_ok=True)
        try:
            async with cancel_on(stop):
                try:
                    await test()
                    results.complete = True
                except (NotMeasurable, NotStarted, GeneratorFailed, RequestFailed) as error:
                    problems.append(str(error))
        except StopRequested:
            is_stopped = True

    # Over REST, each open call has a connection. The generators inherit the limit.
    raise_open_file_limit()
    # On uvloop, gRPC prints a warning for each program that is started.
    run_until_signal(run, loop_factory=asyncio.new_event_loop)
    _print_results(results, problems)
    # An empty report must not replace an older one.
    if output is not None and results.rows:
        save_report(results, (), output)
    if is_stopped:
        return INTERRUPTED
    verdicts = [each.verdict for each in results.load_tests]
    if problems:
        verdicts.append("no verdict")
    return _EXIT_CODES[combined(verdicts)]


def _print_results(results: BenchRun, problems: Sequence[str]) -> None:
    for test in results.load_tests:
        if test.trials:
            table = trial_table(test)
            say()
            TextTable(table.columns, table.rows, right_aligned=frozenset(range(len(table.columns) - 1))).print()
            say_line(verdict_text(test), style=_STYLES[test.verdict])
    for problem in problems:
        say_line(f"error: {problem}", style="red", is_error=True)


class _TrialPrinter:
    """Implements ``TrialProgress`` with a line before and after each trial, and a bar on a terminal."""

    @asynccontextmanager
    async def running(self, text: str, duration_s: float) -> AsyncIterator[None]:
        say(f"{text}, for {duration_s:.4g} s")
        began_s = time.monotonic()

        async def keep_updating() -> None:
            with progress_bar(lambda: "", share=lambda: (time.monotonic() - began_s) / duration_s) as update_progress:
                while True:
                    update_progress()
                    await asyncio.sleep(_UPDATE_EVERY_S)

        # A TaskGroup would wrap the errors of the trial.
        updating = asyncio.create_task(keep_updating())
        try:
            yield
        finally:
            updating.cancel()
            await asyncio.wait([updating])

    def warn(self, text: str) -> None:
        warn(text)

    def finished(self, trial: Trial, messages: Mapping[str, str]) -> None:
        repeats = "" if trial.repeats is None else f", {trial.repeats} repeats"
        say(f"  {trial.verdict}: {trial.sent} sent{repeats}, {trial.answered} answered, {trial.allowed} allowed")
        # Messages may quote a context, so they stay out of the report.
        for status, count in trial.failures.items():
            warn(f"{count} of {trial.calls} calls: {messages.get(status, status)[:_MAX_MESSAGE]}")

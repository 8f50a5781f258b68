"""Tests a running cluster against latency targets, at one rate or in a search for the highest.

A *trial* is a warm-up and a measurement of one workload at one rate. verdict.py judges it.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from typing import Protocol

from ringward.bench.generator import LoadGenerator
from ringward.bench.load.load import MAX_OPEN, NOT_SENT, WRONG, LoadResult, Schedule
from ringward.bench.operations import Check, RequestFailed
from ringward.bench.rate_search import search_from
from ringward.bench.results import (
    PERCENTILES,
    BenchRun,
    LatencyTarget,
    LoadTest,
    LoadVerdict,
    Parameter,
    ResultRow,
    Trial,
)
from ringward.bench.runner import sample_of
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.verdict import BAD_QUESTION, GENERATOR_BEHIND, combined, judge, latencies_ms, min_calls
from ringward.bench.workloads.workload import OperationSource

MAX_CALLS = 2_000_000
"""The most calls of one measurement. Each is encoded beforehand, and its result is kept."""

_MAX_GAP = 1.25  # a rate is the cluster's limit only if the cluster missed a target at up to this multiple of it


class NotMeasurable(Exception):
    """The cluster cannot be reached, or refuses the key or the questions."""


@dataclass(frozen=True, slots=True)
class TrialPlan:
    """The targets of a load test, and its load.

    Attributes:
        rate_per_s: The only rate, or the first of a search.
        max_rate_per_s: The highest rate of a search; None for no search.
        timeout_s: The deadline of each call.
    """

    targets: Sequence[LatencyTarget]
    rate_per_s: float
    max_rate_per_s: float | None
    duration_s: float
    warm_up_s: float
    timeout_s: float
    generators: int


class TrialProgress(Protocol):
    """Shows the progress of a load test."""

    def running(self, text: str, duration_s: float) -> AbstractAsyncContextManager[None]:
        """Show what runs while the context lasts, which should be about this long."""

    def finished(self, trial: Trial, messages: Mapping[str, str]) -> None:
        """Show a result, with one error message for each status."""

    def warn(self, text: str) -> None:
        """Show a warning."""


class TrialRunner:
    """Runs the trials of one workload, and adds each to the results as soon as it is measured."""

    def __init__(
        self,
        plan: TrialPlan,
        results: BenchRun,
        *,
        progress: TrialProgress,
        workload: str,
        parameters: Mapping[str, Parameter],
    ) -> None:
        self._plan = plan
        self._results = results
        self._progress = progress
        self._parameters = parameters
        self._test = LoadTest(workload)
        self._asked: set[int | None] = set()  # by ``Check.number``

    @property
    def asked(self) -> int:
        """How many different checks were sent, if they have numbers."""
        return len(self._asked)

    def warn(self, text: str) -> None:
        """Show a warning, and add it to the report."""
        self._results.warnings.append(text)
        self._progress.warn(text)

    async def run(self, source: OperationSource, endpoint: PermifyEndpoint) -> None:
        """Test the workload.

        Raises:
            NotMeasurable, GeneratorFailed: There is no verdict.
            RequestFailed: An answer was wrong.
        """
        plan = self._plan
        test = self._test
        self._results.load_tests.append(test)
        for address in endpoint.addresses:
            await self._probe(source, replace(endpoint, addresses=(address,)))
        async with LoadGenerator.start(source, endpoint, plan.generators) as generator:
            if plan.max_rate_per_s is None:
                trial = await self._trial(generator, rate_per_s=plan.rate_per_s, duration_s=plan.duration_s)
                test.verdict = trial.verdict
                test.summary = _trial_summary(trial)
                return
            highest_per_s = await search_from(
                lambda rate_per_s: self._passes(generator, rate_per_s),
                first_per_s=plan.rate_per_s,
                max_per_s=plan.max_rate_per_s,
            )
        test.verdict, test.summary = search_verdict(test.trials)
        test.highest_rate_per_s = highest_per_s if test.verdict == "met" else None

    async def _probe(self, source: OperationSource, endpoint: PermifyEndpoint) -> None:
        """Raise NotMeasurable unless a node answers one check, so that a wrong address or key is no missed target."""
        problems = []
        async with endpoint.connect(1) as connection:
            for check in source.sample():
                assert isinstance(check, Check)
                self._asked.add(check.number)
                try:
                    async with asyncio.timeout(self._plan.timeout_s):
                        endpoint.answer(check, await connection.call(endpoint.request(check)))
                except (RequestFailed, ValueError, TimeoutError) as error:
                    problems.append(str(error) or f"no answer within {self._plan.timeout_s:g} s")
                    # A log may well begin with a check that failed.
                    if not (isinstance(error, RequestFailed) and error.status in BAD_QUESTION):
                        break
                else:
                    return
        raise NotMeasurable(f"{endpoint.addresses[0]} answers no check of tenant {endpoint.tenant!r}: {problems[0]}")

    async def _passes(self, generator: LoadGenerator, rate_per_s: float) -> bool:
        """Return whether a rate of the search meets the targets."""
        needed = max(map(min_calls, self._plan.targets))
        # The number of calls is random, so plan for five standard deviations more.
        duration_s = max(self._plan.duration_s, (needed + 5 * math.sqrt(needed)) / rate_per_s)
        # One hiccup of this machine should not end the search.
        for _ in range(2):
            trial = await self._trial(generator, rate_per_s=rate_per_s, duration_s=duration_s)
            if trial.verdict != "no verdict":
                return trial.verdict == "met"
        if all(each.reason != GENERATOR_BEHIND for each in trial.targets):
            raise NotMeasurable(_trial_summary(trial))
        return False

    async def _trial(self, generator: LoadGenerator, *, rate_per_s: float, duration_s: float) -> Trial:
        plan = self._plan
        workload = self._test.workload
        schedule = Schedule(
            duration_s,
            rate_per_s=rate_per_s,
            seed=len(self._test.trials),
            max_open=MAX_OPEN * plan.generators,
            deadline_s=plan.timeout_s,
            is_trial=True,
        )
        async with self._progress.running(f"{workload} at {rate_per_s:g} a second", plan.warm_up_s + duration_s):
            # The generator's own warm-up has no result, which is needed to know what has been asked.
            warm_up, _ = await self._send(generator, replace(schedule, duration_s=plan.warm_up_s))
            result, repeats = await self._send(generator, schedule)
        if failures := Counter(call.error for call in warm_up.calls if call.error):
            self.warn(f"{workload} at {rate_per_s:g} a second had failures in the warm-up: {_listed(failures)}")
        if not result.calls:
            raise NotMeasurable("too few samples: no check was due; raise --duration")
        trial = _trial_of(result, schedule, targets=plan.targets, repeats=repeats)
        wrong = warm_up.errors[WRONG] + result.errors[WRONG]
        if wrong:
            trial = replace(trial, verdict="missed")
        self._test.trials.append(trial)
        row = ResultRow(workload, "running-cluster", self._parameters, "open", rate_per_s, 0, 1, "ringward bench")
        row.samples.append(sample_of(result))
        self._results.rows.append(row)
        self._progress.finished(trial, result.messages)
        if wrong:
            self._test.verdict = "missed"
            self._test.summary = f"{wrong} answers at {rate_per_s:g} a second were wrong"
            raise RequestFailed(WRONG, self._test.summary)
        return trial

    async def _send(self, generator: LoadGenerator, schedule: Schedule) -> tuple[LoadResult, int | None]:
        """Return the result of a load, and how many of its calls were repeats, if its checks have numbers."""
        await generator.warm_up(schedule, 0.0)
        result = await generator.measure()
        numbers = [call.number for call in result.calls if call.error != NOT_SENT]
        new = set(numbers) - self._asked
        self._asked |= new
        return result, None if None in self._asked else len(numbers) - len(new)


def search_verdict(trials: Sequence[Trial]) -> tuple[LoadVerdict, str]:
    """Return the verdict on a finished search, and a summary of it."""
    best = max((each for each in trials if each.verdict == "met"), key=lambda each: each.rate_per_s, default=None)
    if best is None:
        lowest = trials[-1]
        return lowest.verdict, f"no rate that was tried meets the targets; {_trial_summary(lowest)}"
    met_per_s = best.rate_per_s
    met = f"{met_per_s:g} a second{_tolerated_failures(best)}"
    above = [each for each in trials if each.rate_per_s > met_per_s]
    if not above:
        return "met", f"the targets are met at {met}, the most that the search may try"
    missed_per_s = min((each.rate_per_s for each in above if each.verdict == "missed"), default=math.inf)
    if missed_per_s <= met_per_s * _MAX_GAP:
        return "met", f"the highest rate that meets the targets is {met}; {missed_per_s:g} misses them"
    return (
        "no verdict",
        f"the cluster's limit is unknown, but at least {met_per_s:g} a second. Above that, {GENERATOR_BEHIND}",
    )


def _trial_of(
    result: LoadResult, schedule: Schedule, *, targets: Sequence[LatencyTarget], repeats: int | None
) -> Trial:
    assert schedule.rate_per_s is not None
    calls = sorted(result.calls, key=lambda call: call.start_s)
    verdicts = [judge(calls, target, duration_s=schedule.duration_s) for target in targets]
    failures = Counter(call.error for call in calls if call.error)
    return Trial(
        rate_per_s=schedule.rate_per_s,
        duration_s=schedule.duration_s,
        verdict=combined(each.verdict for each in verdicts),
        targets=verdicts,
        latency_ms=dict(zip(PERCENTILES, latencies_ms(calls, PERCENTILES.values()), strict=True)),
        calls=len(calls),
        sent=len(calls) - failures[NOT_SENT],
        answered=len(calls) - failures.total(),
        allowed=result.allowed,
        repeats=repeats,
        failures=dict(failures),
        max_lag_ms=max(call.delay_s for call in calls) * 1e3,
    )


def _trial_summary(trial: Trial) -> str:
    """Describe the targets that decide a trial's verdict."""
    texts = []
    for each in trial.targets:
        if each.verdict != trial.verdict:
            continue
        value_ms = trial.latency_ms[each.target.name]
        measured = "a failed call" if value_ms is None else f"{value_ms:.2f} ms"
        reason = f" ({each.reason})" if each.reason else ""
        texts.append(f"{each.target.name} is {measured}, target {each.target.limit_ms:g} ms{reason}")
    return f"at {trial.rate_per_s:g} a second, {'; '.join(texts)}{_tolerated_failures(trial)}"


def _tolerated_failures(trial: Trial) -> str:
    if trial.verdict != "met" or not trial.failures:
        return ""
    return f" (with failures among the {trial.calls} calls: {_listed(trial.failures)})"


def _listed(failures: Mapping[str, int]) -> str:
    return ", ".join(f"{count} {status}" for status, count in failures.items())

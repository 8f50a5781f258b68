"""Formats the trials of a load test as a table."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.bench.report.figures import size_text
from ringward.bench.report.tables import MISSING, ReportTable
from ringward.bench.results import PERCENTILES, LoadTest, Trial

_COLUMNS = (
    "rate",
    "calls",
    *(f"{name}, ms" for name in PERCENTILES),
    "failed",
    "repeats",
    "allowed",
    "lag, ms",
    "verdict",
)
_TEXT = (
    "Latency counts from a call's intended start. Failed, refused and unsent calls count as slower than all others; a "
    "percentile that falls on one has no value. Repeats are the calls whose question was sent earlier in this run. "
    "Allowed is a share of the answers. Lag is the longest that the load generator was late in starting a call."
)


def trial_table(test: LoadTest) -> ReportTable:
    """Return the trials of a workload, ordered by rate."""
    trials = sorted(test.trials, key=lambda trial: trial.rate_per_s)
    return ReportTable(f"Trials: {test.workload}", _COLUMNS, [_cells(trial) for trial in trials], _TEXT)


def verdict_text(test: LoadTest) -> str:
    """Format the verdict on a workload."""
    return f"{test.verdict}: {test.workload}: {test.summary}"


def _cells(trial: Trial) -> Sequence[str]:
    missed = [each.target.name for each in trial.targets if each.verdict == "missed"]
    return (
        size_text(trial.rate_per_s),
        size_text(trial.calls),
        *(MISSING if value is None else f"{value:.2f}" for value in trial.latency_ms.values()),
        size_text(trial.calls - trial.answered),
        _share(trial.repeats, trial.sent),
        _share(trial.allowed, trial.answered),
        f"{trial.max_lag_ms:.1f}",
        " ".join((trial.verdict, *missed)),
    )


def _share(part: int | None, whole: int) -> str:
    return MISSING if part is None or not whole else f"{part / whole:.1%}"

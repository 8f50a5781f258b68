"""Defines the results of a benchmark run, and reads and writes them as JSON."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Literal

from ringward.bench.typed_values import UnexpectedValue, to_dataclass
from ringward.text.limits import parse_json

Parameter = str | int | float
"""A parameter of a workload or system: a size (tuples, depth, members, width, batch, writes, nodes), or a label."""

LoadVerdict = Literal["met", "missed", "no verdict"]

PERCENTILES = {"p50": 50.0, "p90": 90.0, "p95": 95.0, "p99": 99.0, "p99.9": 99.9, "max": 100.0}
"""The percentiles of a trial, by name."""

_FORMAT = 1  # the version of the JSON format


@dataclass(frozen=True, slots=True)
class ProcessUse:
    """The CPU time of a process and its children during a sample, and their peak memory so far."""

    name: str
    cpu_s: float
    peak_bytes: int


@dataclass(frozen=True, slots=True)
class CheckCounts:
    """A system's counters of checks.

    Attributes:
        asked: Checks by clients that were answered; for a peer, lookups in its cache of checks and sub-checks.
        evaluated: How many of these were not answered from a cache.
        rounds: The rounds that these evaluations took; one each if all data was in memory. None for a peer.
    """

    asked: int
    evaluated: int
    rounds: int | None = None

    def since(self, before: CheckCounts) -> CheckCounts:
        """Return the increase since an earlier reading."""
        rounds = None if self.rounds is None else self.rounds - (before.rounds or 0)
        return CheckCounts(self.asked - before.asked, self.evaluated - before.evaluated, rounds)


@dataclass(frozen=True, slots=True)
class Sample:
    """One measurement of one workload on one system.

    Attributes:
        sent: The number of requests that should have started.
        completed: How many were answered correctly.
        errors: How many failed, by status.
        dropped: How many were not sent, because too many were unanswered.
        latency: An HDR histogram of microseconds from the intended start, compressed and in base64.
        lateness_p99_ms: The 99th percentile of the time from the intended to the actual start.
        cpu_limit: The cores for each server; 0 for no limit.
        figures: Figures that can't be computed from the other fields.
        ring: The increase of each of ``RING_COUNTS`` during the sample; recorded only under a CPU limit.
    """

    sent: int
    completed: int
    errors: Mapping[str, int]
    dropped: int
    elapsed_s: float
    latency: str
    lateness_p99_ms: float
    processes: Sequence[ProcessUse]
    checks: CheckCounts | None = None
    cpu_limit: float = 0.0
    figures: Mapping[str, float] = field(default_factory=dict)
    ring: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ResultRow:
    """The samples of one workload on one system.

    Attributes:
        items: The number of tuples or checks in each request.
        generator: The program that generated the load.
    """

    workload: str
    system: str
    parameters: Mapping[str, Parameter]
    loop: Literal["open", "closed"]
    rate_per_s: float | None
    callers: int
    items: int
    generator: str
    samples: list[Sample] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class SystemRecord:
    """A measured system.

    Attributes:
        note: Its consistency, caches and other settings that matter for a comparison.
    """

    name: str
    version: str
    note: str


@dataclass(frozen=True, slots=True)
class LatencyTarget:
    """The most that one of ``PERCENTILES`` may be."""

    percentile: float
    limit_ms: float

    @property
    def name(self) -> str:
        """The name of the percentile, such as ``p99``."""
        return next(name for name, each in PERCENTILES.items() if each == self.percentile)


@dataclass(frozen=True, slots=True)
class TargetVerdict:
    """The verdict on one target in one trial, with the reason if it is not met."""

    target: LatencyTarget
    verdict: LoadVerdict
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Trial:
    """One measurement of a running cluster at one rate.

    Attributes:
        latency_ms: The ``PERCENTILES`` of all calls; None for one that falls on a failed or unsent call.
        calls: The number of calls that were due.
        repeats: How many of the sent calls had a question that the run had sent before; None if that is not counted.
        failures: The calls without an answer, by status.
        max_lag_ms: The longest time from an intended to an actual start.
    """

    rate_per_s: float
    duration_s: float
    verdict: LoadVerdict
    targets: Sequence[TargetVerdict]
    latency_ms: Mapping[str, float | None]
    calls: int
    sent: int
    answered: int
    allowed: int
    repeats: int | None
    failures: Mapping[str, int]
    max_lag_ms: float


@dataclass(slots=True)
class LoadTest:
    """The trials of one workload in their order, and the verdict on them.

    Attributes:
        highest_rate_per_s: The result of a search, if its verdict is ``met``.
    """

    workload: str
    verdict: LoadVerdict = "no verdict"
    summary: str = "the test did not finish"
    highest_rate_per_s: float | None = None
    trials: list[Trial] = field(default_factory=list)


@dataclass(slots=True)
class BenchRun:
    """The results of a whole run.

    Attributes:
        machine: Ringward's version, the processor, its cores and Python.
        began: The start, in ISO 8601.
        complete: Whether the run ended without being interrupted.
        measures: Figures that belong to no row, such as ``ringward: start to ready, s``.
        conditions: Descriptions of the machine and of the method, by name.
        load_tests: The comparison of a running cluster with the user's targets.
        warnings: How the checks that were sent differ from the user's files, and failures in warm-ups.
    """

    machine: str
    began: str
    command: str
    complete: bool = False
    systems: list[SystemRecord] = field(default_factory=list)
    rows: list[ResultRow] = field(default_factory=list)
    measures: dict[str, float] = field(default_factory=dict)
    conditions: dict[str, str] = field(default_factory=dict)
    load_tests: list[LoadTest] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class InvalidResults(ValueError):
    """A text is not the results of a run."""


def to_json(run: BenchRun) -> str:
    """Encode a run."""
    return json.dumps({"format": _FORMAT, **asdict(run)}, indent=1, allow_nan=False) + "\n"


def from_json(text: str) -> BenchRun:
    """Decode a run, or raise InvalidResults."""
    try:
        found = parse_json(text)
    except ValueError as error:
        raise InvalidResults(f"results: not JSON: {error}") from error
    try:
        if not isinstance(found, dict) or found.pop("format", None) != _FORMAT:
            raise InvalidResults(f"results: expected a table with format {_FORMAT}, as this version writes it")
        return to_dataclass(BenchRun, found, "results")
    except UnexpectedValue as error:
        raise InvalidResults(str(error)) from error

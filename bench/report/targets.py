"""Compares the results of a run with the targets of ``targets.toml``.

A ``[[target]]`` limits figures (see ``FIGURES``) of the rows of one ``workload`` and ``system``. Its other keys are:

    parameters, loop, rate_per_s, callers
                       Select only the rows that have these values.
    at_most, at_least  Limits for the median of each named figure.
    in_every_sample    Apply these two to the worst sample instead of the median.
    against            Limits relative to another row of the same run; see ``RelativeLimit``.
    is_optional        Don't fail if the system or the size was not in the run.
    benchmark          Check the target only in that benchmark. Those of scale-out and overload need a CPU limit.
                       ``local-writes`` is ``--writes --database-delay 0``.
    source             The reason for the limit.

A ``[[measure]]`` limits a number that is measured once in a run; a ``*`` in its name stands for any text.
"""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from fnmatch import fnmatchcase
from pathlib import Path
from statistics import median
from typing import Literal

from ringward.bench.report.figures import (
    FIGURES,
    MAX_FAILURES,
    failure_ratio,
    figures_of,
    lateness_ms,
    load_text,
    medians_of,
    sample_figures,
    size_text,
)
from ringward.bench.results import BenchRun, Parameter, ResultRow
from ringward.bench.typed_values import UnexpectedValue, to_dataclass

TARGETS = Path(__file__).parents[1] / "targets.toml"


class InvalidTargets(ValueError):
    """A file is not a valid list of targets; the message names the file and the entry."""


@dataclass(frozen=True, slots=True)
class RelativeLimit:
    """A limit relative to another system under the same load, or under the same workload with other parameters.

    Attributes:
        system: The system to compare with.
        at_most: The highest allowed ratio, for a figure of which less is better.
        otherwise: An absolute limit that applies if that system was not in the run.
        parameters: Parameters in which the compared row differs.
        at_least: The lowest allowed ratio, for a figure of which more is better.
        by_turn: Judge the median of the ratios within each turn, instead of the ratio of the medians. That cancels a
            drift of the machine's speed.
    """

    system: str
    figure: str
    at_most: float = 0.0
    otherwise: float | None = None
    parameters: Mapping[str, Parameter] = field(default_factory=dict)
    at_least: float = 0.0
    by_turn: bool = False


@dataclass(frozen=True, slots=True)
class PerformanceTarget:
    """Limits for the rows that have all of the given values."""

    workload: str
    system: str
    source: str
    parameters: Mapping[str, Parameter] = field(default_factory=dict)
    loop: Literal["open", "closed"] | None = None
    rate_per_s: float | None = None
    callers: int | None = None
    at_most: Mapping[str, float] = field(default_factory=dict)
    at_least: Mapping[str, float] = field(default_factory=dict)
    against: Sequence[RelativeLimit] = ()
    is_optional: bool = False
    in_every_sample: bool = False
    benchmark: Literal["scale-out", "overload", "company", "writes", "local-writes"] | None = None

    def applies_to(self, row: ResultRow) -> bool:
        """Return whether this target limits the row."""
        wanted = ((self.loop, row.loop), (self.rate_per_s, row.rate_per_s), (self.callers, row.callers))
        return (
            (self.workload, self.system) == (row.workload, row.system)
            and self.parameters.items() <= row.parameters.items()
            and all(value in (None, found) for value, found in wanted)
        )


@dataclass(frozen=True, slots=True)
class MeasureTarget:
    """A limit for one of the run's measures."""

    measure: str
    at_most: float
    source: str
    benchmark: Literal["large", "jobs", "tenants", "lease", "telemetry", "aged"] | None = None


@dataclass(frozen=True, slots=True)
class Targets:
    """The targets of a file."""

    target: Sequence[PerformanceTarget] = ()
    measure: Sequence[MeasureTarget] = ()

    def of_benchmark(self, name: str | None) -> Targets:
        """Return the targets that name this benchmark or, if there are none, those that name no benchmark."""
        target = [each for each in self.target if each.benchmark == name]
        measure = [each for each in self.measure if each.benchmark == name]
        return Targets(target, measure) if target or measure or name is None else self.of_benchmark(None)


class Outcome(Enum):
    """The result of a comparison."""

    MET = "met"
    MISSED = "missed"
    NOT_MEASURED = "not measured"
    NOT_COMPARED = "not compared"


@dataclass(frozen=True, slots=True)
class TargetResult:
    """The comparison of one limit with one row or measure.

    Attributes:
        subject: The load and system of the row, or the system of the measure.
        measured: The formatted value; empty if there is none.
    """

    outcome: Outcome
    subject: str
    figure: str
    limit: str
    measured: str = ""
    note: str = ""

    def __str__(self) -> str:
        measured = f"{self.measured}, wanted " if self.measured else "wanted "
        note = f" ({self.note})" if self.note else ""
        return f"{self.outcome.value}: {self.subject}: {self.figure}: {measured}{self.limit}{note}"

    @property
    def is_failure(self) -> bool:
        """Whether the target was missed, or should have been measured and was not."""
        return self.outcome in {Outcome.MISSED, Outcome.NOT_MEASURED}


def read_targets(path: Path = TARGETS) -> Targets:
    """Read a file of targets, or raise InvalidTargets or OSError."""
    try:
        found = tomllib.loads(path.read_text(encoding="utf-8"))
        if unknown := sorted(found.keys() - {"target", "measure"}):
            raise UnexpectedValue(f"unknown {', '.join(map(repr, unknown))}; there are [[target]] and [[measure]]")
        return Targets(
            [_target(entry, place) for place, entry in _entries(found, "target")],
            [_measure(entry, place) for place, entry in _entries(found, "measure")],
        )
    except ValueError as error:  # neither TOML nor UTF-8, or an unexpected value
        raise InvalidTargets(f"{path}: {error}") from error


def compare_with_targets(run: BenchRun, targets: Targets) -> Sequence[TargetResult]:
    """Return the result of each limit for each row or measure that it applies to, in the order of the targets."""
    results = [result for target in targets.target for result in _results(run, target)]
    for target in targets.measure:
        # A pattern that matches no measure is reported as not measured, instead of passing silently.
        for name in [each for each in run.measures if fnmatchcase(each, target.measure)] or [target.measure]:
            system, _, figure = name.partition(": ")
            value = run.measures.get(name)
            outcome = Outcome.NOT_MEASURED if value is None else _outcome(value <= target.at_most)
            measured = "" if value is None else f"{value:.4g}"
            results.append(TargetResult(outcome, system, figure, f"at most {size_text(target.at_most)}", measured))
    return results


def row_results(run: BenchRun, row: ResultRow, target: PerformanceTarget) -> Iterator[TargetResult]:
    """Yield the result of each limit of a target for one row."""
    for name, limit in target.at_most.items():
        yield _absolute(row, name, limit, is_maximum=True, in_every_sample=target.in_every_sample)
    for name, limit in target.at_least.items():
        yield _absolute(row, name, limit, is_maximum=False, in_every_sample=target.in_every_sample)
    for relative in target.against:
        yield from _relative(run, row, relative)


def _entries(found: Mapping[str, object], key: str) -> Iterator[tuple[str, object]]:
    """Yield each table of an array as a pair: its name for messages, and the table."""
    entries = found.get(key, [])
    if not isinstance(entries, list):
        raise UnexpectedValue(f"{key}: expected [[{key}]], got {entries!r}")
    for number, entry in enumerate(entries, 1):
        table = entry if isinstance(entry, dict) else {}
        names = [str(table[name]) for name in ("workload", "system", "measure") if name in table]
        place = f"{key} {number} ({', '.join(names)})" if names else f"{key} {number}"
        yield place, entry


def _target(entry: object, place: str) -> PerformanceTarget:
    target = to_dataclass(PerformanceTarget, entry, place)
    if not (target.at_most or target.at_least or target.against):
        raise UnexpectedValue(f"{place}: sets no limit; give at_most, at_least or against")
    for name, limit in target.at_most.items():
        _check_figure(name, f"{place}.at_most.{name}")
        _check_limit(limit, f"{place}.at_most.{name}")
    for name, limit in target.at_least.items():
        _check_figure(name, f"{place}.at_least.{name}", more_is_better=True)
        _check_limit(limit, f"{place}.at_least.{name}")
    for number, relative in enumerate(target.against):
        if relative.at_most and relative.at_least:
            raise UnexpectedValue(f"{place}.against[{number}]: give at_most or at_least, not both")
        key = "at_least" if relative.at_least else "at_most"
        _check_limit(relative.at_least or relative.at_most, f"{place}.against[{number}].{key}")
        _check_figure(relative.figure, f"{place}.against[{number}].figure", more_is_better=bool(relative.at_least))
        if relative.otherwise is not None:
            _check_limit(relative.otherwise, f"{place}.against[{number}].otherwise")
    return target


def _measure(entry: object, place: str) -> MeasureTarget:
    target = to_dataclass(MeasureTarget, entry, place)
    if target.at_most < 0:  # 0 is the limit for a count of failures
        raise UnexpectedValue(f"{place}.at_most: expected at least 0, got {target.at_most!r}")
    return target


def _check_figure(name: str, place: str, *, more_is_better: bool = False) -> None:
    names = [known for known, figure in FIGURES.items() if figure.more_is_better is more_is_better]
    if name not in names:
        raise UnexpectedValue(f"{place}: expected one of {', '.join(names)}, got {name!r}")


def _check_limit(limit: float, place: str) -> None:
    if limit <= 0:
        raise UnexpectedValue(f"{place}: expected more than 0, got {limit!r}")


def _results(run: BenchRun, target: PerformanceTarget) -> Iterator[TargetResult]:
    rows = [row for row in run.rows if target.applies_to(row)]
    for row in rows:
        # The targets of these two benchmarks hold only for nodes with a CPU limit.
        lacks_limit = target.benchmark in ("scale-out", "overload") and not all(each.cpu_limit for each in row.samples)
        for result in row_results(run, row, target):
            if lacks_limit:
                yield replace(result, outcome=Outcome.NOT_MEASURED, note="there was no CPU limit")
            else:
                yield result
    if not rows:
        subject = f"{load_text(target.workload, target.parameters, target.rate_per_s)} on {target.system}"
        names = [*target.at_most, *target.at_least, *(relative.figure for relative in target.against)]
        # A target without a row fails, unless it is optional and its system or size was left out of the run.
        note = _absence_note(run, target) if target.is_optional else ""
        outcome = Outcome.NOT_COMPARED if note else Outcome.NOT_MEASURED
        for name in names:
            yield TargetResult(outcome, subject, FIGURES[name].title, "a value within its limit", note=note)


def _absence_note(run: BenchRun, target: PerformanceTarget) -> str:
    """Return a note if the target's system or size was not chosen for the run, or else an empty string."""
    if not _has_system(run, target.system):
        return f"{target.system} was not in the run"
    if target.parameters and not any(target.parameters.items() <= row.parameters.items() for row in run.rows):
        return "this size was not in the run"
    return ""


def _absolute(
    row: ResultRow, name: str, limit: float, *, is_maximum: bool, in_every_sample: bool = False
) -> TargetResult:
    value = medians_of(row).get(name)
    wanted = f"at {'most' if is_maximum else 'least'} {size_text(limit)}"
    if value is None:
        return _result(row, name, wanted, Outcome.NOT_MEASURED)
    if in_every_sample:
        value = (max if is_maximum else min)(figures_of(row)[name])
        wanted = f"{wanted} in every sample"
    outcome = _outcome(value <= limit if is_maximum else value >= limit)
    measured = FIGURES[name].text(value)
    # Too many failed requests count as a miss, whatever the figure is.
    if note := _failure_note(row):
        return _result(row, name, wanted, Outcome.MISSED, measured, note)
    # Latency includes the load generator's own delay, so say when that may have caused the miss.
    if outcome is Outcome.MISSED and name.endswith("_ms") and lateness_ms(row) > limit / 2:
        note = f"the load generator itself was {lateness_ms(row):.1f} ms late"
    return _result(row, name, wanted, outcome, measured, note)


def _relative(run: BenchRun, row: ResultRow, relative: RelativeLimit) -> Iterator[TargetResult]:
    name = relative.figure
    is_maximum = not relative.at_least
    factor = relative.at_least or relative.at_most
    compared = load_text(relative.system, relative.parameters, None)
    wanted = f"at {'most' if is_maximum else 'least'} {factor:.3g} times {compared}"
    if not _has_system(run, relative.system):
        yield _result(row, name, wanted, Outcome.NOT_COMPARED, note=f"{relative.system} was not in the run")
        if relative.otherwise is not None:
            yield _absolute(row, name, relative.otherwise, is_maximum=is_maximum)
        return
    load = replace(row, parameters={**row.parameters, **relative.parameters})
    others = [other for other in run.rows if other.system == relative.system and is_same_load(load, other)]
    # The other row's figure is the divisor, so it must exist and not be 0.
    other = next((other for other in others if medians_of(other).get(name)), None)
    value = medians_of(row).get(name)
    if other is None or value is None:
        note = f"{relative.system if other is None else row.system} has no such figure under this load"
        yield _result(row, name, wanted, Outcome.NOT_MEASURED, note=note)
        return
    reference = medians_of(other)[name]
    text = FIGURES[name].text
    # Failed requests on either side make the ratio meaningless, which counts as a miss.
    note = _failure_note(row) or _failure_note(other)
    ratio = value / reference
    if relative.by_turn:
        ratios = _ratios_by_turn(row, other, name)
        if not ratios:
            yield _result(row, name, wanted, Outcome.NOT_MEASURED, note=note or "no turn has this figure of both")
            return
        ratio = median(ratios)
        wanted = f"{wanted}, turn by turn"
    outcome = Outcome.MISSED if note else _outcome(ratio <= factor if is_maximum else ratio >= factor)
    yield _result(row, name, wanted, outcome, f"{ratio:.3g} times ({text(value)} against {text(reference)})", note)


def _ratios_by_turn(row: ResultRow, other: ResultRow, name: str) -> Sequence[float]:
    """Return the ratio of a figure in each turn in which both rows have it."""
    ratios = []
    # A system that fails has no samples for the remaining turns.
    for sample, other_sample in zip(row.samples, other.samples, strict=False):
        value = sample_figures(sample, row.items).get(name)
        reference = sample_figures(other_sample, other.items).get(name)
        if value is not None and reference:
            ratios.append(value / reference)
    return ratios


def is_same_load(row: ResultRow, other: ResultRow) -> bool:
    """Return whether two rows had the same load.

    A parameter that only one of them has describes its system, and is ignored.
    """
    load = (row.workload, row.rate_per_s, row.callers, row.generator)
    other_load = (other.workload, other.rate_per_s, other.callers, other.generator)
    shared = row.parameters.keys() & other.parameters
    return load == other_load and all(row.parameters[name] == other.parameters[name] for name in shared)


def _result(
    row: ResultRow, name: str, limit: str, outcome: Outcome, measured: str = "", note: str = ""
) -> TargetResult:
    subject = f"{load_text(row.workload, row.parameters, row.rate_per_s)} on {row.system}"
    return TargetResult(outcome, subject, FIGURES[name].title, limit, measured, note)


def _failure_note(row: ResultRow) -> str:
    """Return a note if too many requests of the row failed, or else an empty string."""
    ratio = failure_ratio(row)
    return f"{ratio:.2%} of the requests to {row.system} failed or were dropped" if ratio > MAX_FAILURES else ""


def _outcome(is_met: bool) -> Outcome:
    return Outcome.MET if is_met else Outcome.MISSED


def _has_system(run: BenchRun, name: str) -> bool:
    return any(system.name == name for system in run.systems)

"""Lists the workloads, and selects those that a run measures."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from ringward.bench.options import BenchOptions
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.drive_operations import DriveChecks, DriveLookups, DriveWrites
from ringward.bench.workloads.sessions import Sessions
from ringward.bench.workloads.shapes import ShapeChecks, ShapesData
from ringward.bench.workloads.workload import Workload

PEAK = "cached-peak"

_SESSIONS_SEED = 2  # data of its own: no answers are cached for it
_BATCH = 500


def choose_workloads(options: BenchOptions) -> Sequence[Workload]:
    """The workloads that fit a pattern of the options, or all. Raises ValueError for a pattern that fits none.

    Where repeated checks are measured, h2load measures their highest rate, too, once for each dataset.
    """
    workloads = list(_with_peaks(options))
    for pattern in options.workloads:
        if not any(_fits(workload, pattern) for workload, _ in workloads):
            raise ValueError(f"no workload fits {pattern!r}; ringward bench --list shows them")
    chosen: dict[str, Workload] = {}
    for workload, origin in workloads:
        if any(_fits(workload, pattern) or _fits(origin, pattern) for pattern in options.workloads or ("*",)):
            chosen.setdefault(str(workload), workload)
    return list(chosen.values())


def all_workloads(options: BenchOptions) -> Iterator[Workload]:
    """All workloads in the sizes of the options. Those that write to a dataset come after the others on it."""
    for size in options.tuples:
        yield from _drive_workloads(size)
    for size in options.tuples:
        data = DriveData(size, _SESSIONS_SEED)
        yield Workload("sessions", {"tuples": size}, data, Sessions(data), callers=4, requests=1_500)
    shapes = ShapesData(tuple(options.depths), tuple(options.members), tuple(options.widths))
    for depth in options.depths:
        yield Workload("nesting", {"depth": depth}, shapes, ShapeChecks(shapes, "nesting", depth))
    for members in options.members:
        yield Workload("wide-group", {"members": members}, shapes, ShapeChecks(shapes, "wide-group", members))
    for width in options.widths:
        yield Workload("fan-out", {"width": width}, shapes, ShapeChecks(shapes, "fan-out", width))


def _with_peaks(options: BenchOptions) -> Iterator[tuple[Workload, Workload]]:
    """All workloads and peaks, each with the workload whose requests it sends."""
    for workload in all_workloads(options):
        yield workload, workload
        if workload.name == "cached" and options.peaks:
            parameters = {"tuples": workload.parameters["tuples"]}
            yield replace(workload, name=PEAK, parameters=parameters, uses_h2load=True), workload


def _drive_workloads(size: int) -> Iterator[Workload]:
    data, tuples = DriveData(size), {"tuples": size}
    yield Workload("cached", {**tuples, "popularity": "uniform"}, data, DriveChecks(data, cached=1))
    yield Workload("cached", {**tuples, "popularity": "zipf"}, data, DriveChecks(data, cached=1, popularity="zipf"))
    yield Workload("never-seen", tuples, data, DriveChecks(data))
    yield Workload("lookup-entities", tuples, data, DriveLookups(data))
    for part, writes in enumerate((0, 0.01, 0.1), 2):
        mixed = DriveChecks(data, part, cached=0.8, writes=writes)
        yield Workload("mixed", {**tuples, "writes": writes}, data, mixed, rate_per_s=1_000.0)
    yield Workload("cached-beside-writes", {**tuples, "writes": 0.01}, data, DriveChecks(data, cached=1, writes=0.01))
    yield Workload("bulk-write", {**tuples, "batch": _BATCH}, data, DriveWrites(data, _BATCH), items=_BATCH)


def _fits(workload: Workload, pattern: str) -> bool:
    """Match the name, or the name with all sizes."""
    return fnmatchcase(workload.name, pattern) or fnmatchcase(str(workload), pattern)

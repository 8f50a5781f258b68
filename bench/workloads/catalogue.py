"""Lists the workloads, and selects those that a run measures."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any

from ringward.bench.operations import Dataset, RequestStyle
from ringward.bench.options import BenchOptions
from ringward.bench.results import Parameter
from ringward.bench.workloads.applications import (
    Application,
    DriveApplication,
    ProjectsApplication,
    RolesApplication,
    TwoDrivesApplication,
)
from ringward.bench.workloads.company import (
    ChangedCompanyData,
    CompanyChecks,
    CompanyData,
    ManyGroupsChecks,
    TenfoldCompanyData,
)
from ringward.bench.workloads.drive import DriveData, EmptyDrive
from ringward.bench.workloads.drive_operations import (
    PARTS,
    DriveChecks,
    DriveCreations,
    DriveDeletes,
    DriveLookups,
    DriveRevokedGrants,
    DriveWrites,
)
from ringward.bench.workloads.expiring import ExpiringData
from ringward.bench.workloads.large import LargeData, LargeWrites
from ringward.bench.workloads.long_lists import LongListData, LongLookups, root_changes
from ringward.bench.workloads.requests import LookupRequests, NewRequests, RepeatedChecks, SingleWrites, UnevenChecks
from ringward.bench.workloads.sessions import Sessions
from ringward.bench.workloads.shapes import OpenTeamsData, ShapeChecks, ShapesData
from ringward.bench.workloads.workload import OperationSource, Repeats, Workload

PEAK = "cached-peak"

_SESSIONS_SEED = 2  # gives the sessions their own dataset, for which no answers are cached yet
_BATCH = 500
_WIDTH = 300  # groups that an expensive check visits
# Callers for each node. They must keep it busy for a period of its CPU limit, even while other nodes are throttled.
_SATURATING_CALLERS = 64
# Loads of --overload, as multiples of the capacity.
_OFFERED = (0.5, 0.9, 1.3, 2, 4)
_QUIET_TENANT_LOAD = 0.05  # a part of each


def choose_workloads(options: BenchOptions) -> Sequence[Workload]:
    """Return the workloads that match a pattern of the options, or all if there is no pattern.

    Where repeated checks are measured, h2load measures their highest rate, too, once for each dataset.

    Raises:
        ValueError: A pattern matches no workload, or ``--p99`` applies to none.
    """
    workloads = list(_with_peaks(options))
    for pattern in options.workloads:
        if not any(_matches(workload, pattern) for workload, _ in workloads):
            raise ValueError(f"no workload fits {pattern!r}; ringward bench --list shows them")
    chosen: dict[str, Workload] = {}
    for workload, origin in workloads:
        if any(_matches(workload, pattern) or _matches(origin, pattern) for pattern in options.workloads or ("*",)):
            # Both ``cached`` workloads of a dataset bring the same peak, which is kept once.
            chosen.setdefault(str(workload), workload)
    if options.p99 and not any(workload.has_rate_search for workload in chosen.values()):
        raise ValueError("--p99 needs a workload without a rate of its own, such as never-seen")
    return list(chosen.values())


def all_workloads(options: BenchOptions) -> Iterator[Workload]:
    """Yield all workloads of the chosen benchmark, in the sizes of the options."""
    if options.scale_out:
        yield from _scale_out_workloads(min(options.tuples), _SATURATING_CALLERS if options.cpu_limit else 16)
    elif options.overload:
        yield from _overload_workloads(min(options.tuples))
    elif options.curve:
        data = DriveData(min(options.tuples))
        yield Workload("curve", {"tuples": data.size}, data, DriveChecks(data, cached=0.8, writes=0.01))
    elif options.writes:
        yield from _write_workloads(min(options.tuples))
    elif options.company:
        yield from _company_workloads()
        yield from _paging_workloads()
    else:
        yield from _default_workloads(options)


def _default_workloads(options: BenchOptions) -> Iterator[Workload]:
    # The order matters: the runner loads a dataset once for consecutive workloads. So those that write to a dataset
    # come after the others on it.
    for size in options.tuples:
        yield from _drive_workloads(size)
    for size in options.tuples:
        data = DriveData(size, _SESSIONS_SEED)
        yield Workload("sessions", {"tuples": size}, data, Sessions(data), callers=4, requests=1_500)
    shapes = ShapesData(tuple(options.depths), tuple(options.members), tuple(options.widths))
    for parameter, checks in (
        *(("depth", ShapeChecks(shapes, "nesting", depth)) for depth in options.depths),
        *(("members", ShapeChecks(shapes, "wide-group", members)) for members in options.members),
        *(("width", ShapeChecks(shapes, "fan-out", width)) for width in options.widths),
    ):
        yield Workload(checks.shape, {parameter: checks.size}, shapes, checks, supply=checks.supply)
    for size in options.tuples:
        for application in (DriveApplication(size), ProjectsApplication(size), RolesApplication(size)):
            yield from _request_shapes(application)
    large = DriveApplication(10 * min(options.tuples))
    yield Workload("index-load", {"tuples": large.size}, large, NewRequests(large, part=1), measures_loading=True)
    yield from _expiring_workloads(min(options.tuples))  # last, because grants go on expiring for an hour


def cluster_workloads(size: int, names: Sequence[str]) -> Sequence[Workload]:
    """Return the named workloads for a running cluster, or all if none is named.

    They share one tenant, and their correct answers are known.
    """
    data = DriveData(size)
    # A part offers half of its pairs of document and user as new checks.
    # Use only half of those: the last ones are slow to find.
    supply = data.documents // PARTS * data.users // 4
    workloads = (
        Workload("cached", {"tuples": size}, data, DriveChecks(data, cached=1, is_verified=True)),
        Workload("never-seen", {"tuples": size}, data, DriveChecks(data, is_verified=True), supply=supply),
        Workload(
            "mixed",
            {"tuples": size, "writes": 0.01},
            data,
            DriveChecks(data, 2, cached=0.8, writes=0.01, is_verified=True),
            supply=4 * supply,
        ),
    )
    return [workload for workload in workloads if workload.name in names or not names]


def _overload_workloads(size: int) -> Iterator[Workload]:
    data = TwoDrivesApplication(size // 2)
    for part, offered in enumerate(_OFFERED, 1):
        checks = UnevenChecks(data, part=part, quiet_share=_QUIET_TENANT_LOAD / offered)
        yield Workload("overload", {"offered": offered}, data, checks, callers_per_node=_SATURATING_CALLERS)


def _scale_out_workloads(size: int, callers: int) -> Iterator[Workload]:
    def scaled(name: str, data: Dataset, source: OperationSource, **others: Any) -> Workload:
        return Workload(f"scale-{name}", {"tuples": size}, data, source, callers_per_node=callers, **others)

    drive = DriveApplication(size)
    roles = RolesApplication(size)
    wide = OpenTeamsData(widths=(_WIDTH,))
    yield scaled("new", drive, NewRequests(drive, part=1))
    skewed = Repeats(NewRequests(drive, part=2), count=size // 5, popularity="zipf", warmed=size // 50)
    yield scaled("skewed", drive, skewed, requests=size // 10)
    yield scaled("writes", drive, NewRequests(drive, part=3, writes=0.01))
    yield replace(scaled("tenants", roles, NewRequests(roles, part=1)), parameters={"tenants": roles.tenants})
    questions = size // 4  # of which a node's cache holds 40 %
    expensive = Repeats(ShapeChecks(wide, "fan-out", _WIDTH), count=questions, popularity="uniform", warmed=questions)
    workload = scaled("expensive", wide, expensive, nodes=3, cached_answers=size // 10)
    yield replace(workload, parameters={"width": _WIDTH, "questions": questions})


def _write_workloads(size: int) -> Iterator[Workload]:
    data = DriveData(size)
    tuples = {"tuples": size}
    yield Workload("single-write", tuples, data, DriveWrites(data, 1))
    yield Workload(
        "single-write-one-caller", tuples, data, DriveWrites(data, 1, "alone"), callers=1, counts_round_trips=True
    )
    yield Workload("grant-and-revocation", tuples, data, DriveRevokedGrants(data), callers=1)
    yield Workload("conditional-write", tuples, data, DriveCreations(data), has_preconditions=True)
    for name, relation, callers in (("single-delete", "owner", 32), ("single-delete-one-caller", "parent", 1)):
        deletes = DriveDeletes(data, relation=relation)
        yield Workload(
            name, tuples, data, deletes, callers=callers, supply=data.documents, counts_round_trips=callers == 1
        )
    yield Workload("bulk-write", {**tuples, "batch": 50}, data, DriveWrites(data, 50), items=50)
    other = Workload("other-tenant", tuples, data, DriveWrites(data, 1), rate_per_s=20.0, alternates=True)
    for activity in ("quiet", "flood", "delete"):
        source = DriveWrites(data, 1, activity)
        yield replace(other, parameters={**tuples, "neighbour": activity}, source=source, neighbour=activity)
    rows = 10 * size
    imported = LargeWrites(LargeData(rows))
    yield Workload("import", {"rows": rows}, EmptyDrive(), imported, items=rows, callers=1, nodes=1, is_import=True)


def _company_workloads() -> Iterator[Workload]:
    def checks(name: str, source: CompanyChecks, **others: Any) -> Workload:
        shared = {"shared": source.audience}
        return Workload(name, shared, source.data, source, callers=16, supply=source.supply, alternates=True, **others)

    def pair(name: str, data: CompanyData, *, part: int = 0, writes: float = 0.0, **others: Any) -> Iterator[Workload]:
        """Yield checks of folders that are shared with one team, and of folders that are shared with everybody."""
        yield checks(name, CompanyChecks(data, "team", part, writes), **others)
        yield checks(name, CompanyChecks(data, "all", part + 1, writes), **others)

    company = CompanyData()
    changed = ChangedCompanyData()
    tenfold = TenfoldCompanyData()
    yield from pair("company", company)
    yield checks("company", CompanyChecks(company, "500-teams", 2))
    yield from pair("company-no-index", company, index_share=0)  # after its restart all questions are new again
    yield from pair("company-tokens", changed, style=RequestStyle(snapshot="entity", is_at_snapshot=True))
    yield from pair("company-changes", changed, part=2, writes=0.01)
    # A workload with a style needs Permify's API, which leaves out OpenFGA and SpiceDB.
    style = RequestStyle()
    yield from pair("company-tenfold", tenfold, style=style)
    for groups, source in ((1, CompanyChecks(tenfold, "team", 2)), (5_000, ManyGroupsChecks(tenfold, "team"))):
        yield replace(checks("company-many-groups", source, style=style), parameters={"groups": groups})


def _paging_workloads() -> Iterator[Workload]:
    for data in (LongListData("subjects", 3_000), LongListData("entities", 8_000)):
        for part, (size, writes) in enumerate(((10_000, ()), (100, ()), (100, root_changes("empty")))):
            parameters: dict[str, Parameter] = {"of": data.of, "size": size, "writes": "yes" if writes else "no"}
            style = RequestStyle(page_size=size, between_pages=writes)
            yield Workload("pages", parameters, data, LongLookups(data, part), callers=1, style=style, alternates=True)


def _request_shapes(data: Application) -> Iterator[Workload]:
    """Yield a workload for each shape of request (checks, lookups, REST …) on one application's data."""

    def shape(name: str, source: OperationSource, callers: int = 16, **others: Any) -> Workload:
        return Workload(name, {"schema": data.name, "tuples": data.size}, data, source, callers=callers, **others)

    if isinstance(data, DriveApplication):  # first, because its questions are not confined to a part
        yield shape("folder-sessions", Sessions(DriveData(data.size)), requests=3_000)
    yield shape("new-check", NewRequests(data, part=1))
    yield shape("new-check-one-caller", NewRequests(data, part=2), callers=1)
    yield shape("new-check-rest", NewRequests(data, part=3), style=RequestStyle("http"))
    yield shape("repeated", RepeatedChecks(data))
    yield shape("repeated-rest", RepeatedChecks(data), style=RequestStyle("http"))
    if isinstance(data, DriveApplication):
        for name, has_context in (("http-repeated", False), ("http-context-data", True)):
            for api in ("rest", "authzen"):
                style = RequestStyle("http", is_authzen=api == "authzen")
                workload = shape(name, RepeatedChecks(data, has_context=has_context), style=style)
                yield replace(workload, parameters={**workload.parameters, "api": api})
    yield shape("repeated-token", RepeatedChecks(data), style=RequestStyle(snapshot="tenant"))
    yield shape("repeated-token-version", RepeatedChecks(data), style=RequestStyle(snapshot="tenant", has_version=True))
    yield shape("stored-tokens", NewRequests(data, "created"), style=RequestStyle(snapshot="entity"))
    yield shape("context-data", RepeatedChecks(data, has_context=True))
    if isinstance(data, ProjectsApplication):
        yield shape("context-rule", NewRequests(data, "rule"))
    yield shape("contextual-tuples", NewRequests(data, "contextual-tuples", part=4))
    yield shape("bulk-check", NewRequests(data, "bulk", part=5), supply=data.size // 20)
    yield shape("subject-permission", NewRequests(data, "subject-permission", part=6))
    # Results differ a hundredfold in size, so all systems must get the same lookups.
    lookups = 48 if isinstance(data, ProjectsApplication) else 160  # rules make these ten times as expensive
    yield shape("entity-lookup", LookupRequests(data, "entities"), requests=lookups)
    yield shape("subject-lookup", LookupRequests(data, "subjects"), requests=320)
    yield shape("repeated-beside-writes", RepeatedChecks(data, writes=0.01))
    yield shape("new-check-at-rate", NewRequests(data, part=7, writes=0.01), rate_per_s=3_000.0)
    yield shape("one-write", SingleWrites(data))
    if data.tenants == 1:  # last, because it restarts the nodes; then all questions are new again
        yield shape("over-budget", NewRequests(data, part=1), index_share=0.1)


def _with_peaks(options: BenchOptions) -> Iterator[tuple[Workload, Workload]]:
    """Yield pairs of a workload and its origin.

    A ``cached`` workload is the origin of an additional *peak* workload, in which h2load repeats one of its
    requests as fast as possible. Any other workload is its own origin.
    """
    for workload in all_workloads(options):
        yield workload, workload
        if workload.name == "cached" and options.peaks:
            parameters = {"tuples": workload.parameters["tuples"]}
            yield replace(workload, name=PEAK, parameters=parameters, uses_h2load=True), workload


def _drive_workloads(size: int) -> Iterator[Workload]:
    data = DriveData(size)
    tuples = {"tuples": size}
    yield Workload("cached", {**tuples, "popularity": "uniform"}, data, DriveChecks(data, cached=1))
    yield Workload("cached", {**tuples, "popularity": "zipf"}, data, DriveChecks(data, cached=1, popularity="zipf"))
    yield Workload("never-seen", tuples, data, DriveChecks(data))
    yield Workload("lookup-entities", tuples, data, DriveLookups(data))
    for callers, lookups in ((0, None), (4, DriveLookups(data))):
        checks = DriveChecks(data, cached=1)
        yield Workload("beside-lookups", {**tuples, "lookups": callers}, data, checks, rate_per_s=200.0, beside=lookups)
    for part, writes in enumerate((0, 0.01, 0.1), 2):
        mixed = DriveChecks(data, part, cached=0.8, writes=writes)
        yield Workload("mixed", {**tuples, "writes": writes}, data, mixed, rate_per_s=1_000.0)
    yield Workload("cached-beside-writes", {**tuples, "writes": 0.01}, data, DriveChecks(data, cached=1, writes=0.01))
    yield Workload("single-write", tuples, data, DriveWrites(data, 1))
    yield Workload("bulk-write", {**tuples, "batch": _BATCH}, data, DriveWrites(data, _BATCH), items=_BATCH)


def _expiring_workloads(size: int) -> Iterator[Workload]:
    drive = DriveData(size)
    for grants in ("permanent", "expiring"):
        data = ExpiringData(drive, expires=grants == "expiring")
        for checks, source in (("cached", DriveChecks(drive, cached=1)), ("new", DriveChecks(drive))):
            parameters: dict[str, Parameter] = {"tuples": size, "checks": checks, "grants": grants}
            yield Workload("beside-grants", parameters, data, source, has_times=True)


def _matches(workload: Workload, pattern: str) -> bool:
    """Return whether the pattern matches the workload's name, alone or with all its sizes."""
    return fnmatchcase(workload.name, pattern) or fnmatchcase(str(workload), pattern)

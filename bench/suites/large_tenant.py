"""Measures how memory and CPU time grow with the size of one tenant, for ``--large``.

The benchmark has parts, such as ``load`` and ``merge``, which ``-w`` selects. Each part starts nodes with
a certain memory budget for their index. ``bench/README.md`` lists the parts and their budgets.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from ringward.bench.node_metrics import MetricsUnavailable
from ringward.bench.operations import RequestFailed
from ringward.bench.options import BenchOptions
from ringward.bench.results import BenchRun
from ringward.bench.runner import RunProgress
from ringward.bench.suites.large_database import LargeDatabase, large_database
from ringward.bench.suites.large_node import LOAD_TIME, MeasuredNode
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.tenant_index import IndexNotLoaded
from ringward.bench.workloads.large import LargeData
from ringward.tools.local.postgres_server import PostgresMissing, server_folder
from ringward.tools.local.programs import NotStarted

FAILURES = (RequestFailed, MetricsUnavailable, IndexNotLoaded, NotStarted, PostgresMissing, OSError)

BUDGETS_OF_4_GIB = {
    "service.permission.index.max_size": 2_048 * 2**20,
    "service.permission.cache.max_cost": 4 * 2**30 // 50,
    "service.schema.cache.max_size": 409 * 2**20,
    "server.max_request_memory": 384 * 2**20,
}
"""The defaults of a node whose memory limit is 4 GiB. The limit itself is not a setting."""

# Budgets of the index in bytes for each relationship: to hold the whole tenant, and only a part of it.
_WHOLE_BYTES = 110
_PARTIAL_BYTES = 20
_BASELINE_PARTS = {f"baseline-{budget}": budget for budget in (_PARTIAL_BYTES, _WHOLE_BYTES, 200)}
_ON_ONE_NODE = ("load", "check", "lookup", "delete")
# The parts in the order in which they run. Those whose changes to the database take longest to undo come last.
_PARTS = (*_ON_ONE_NODE, "partial", *_BASELINE_PARTS, "memory-limit", "merge", "import")
_KINDS = ("check", "bulk check", "lookup")
# Up to this size, ``delete`` and ``import`` run, and ``load`` also measures the baseline.
# Above it, ``memory-limit`` runs.
_MEDIUM_SIZE = 5_000_000
_IMPORTED = 1_000_000
_RATE_PER_S = 500.0

type _Figures = AsyncGenerator[tuple[RingwardSystem, Mapping[str, float]]]


class LargeTenantRunner:
    """Measures the selected parts at each size, except the smallest, which is the reference for checks and lookups.

    The constructor raises ValueError if the options select nothing, or a system other than one node over PostgreSQL.

    Attributes:
        parts: The selected parts, by size.
        listed: Each part with its size, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        self._smallest, *sizes = sorted(set(options.tuples))
        if not sizes:
            raise ValueError(f"--large compares sizes, got only {self._smallest}: give --tuples at least twice")
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or system.name.removesuffix("-baseline") != "ringward-postgres":
                raise ValueError(f"--large measures ringward-postgres and its baseline, got {system.name}")
            self._systems.append(system)
        self.parts = _choose_parts(sizes, options.workloads or ("*",), has_baseline=len(self._systems) > 1)
        self.listed = [f"{part} tuples={size}" for size, parts in self.parts.items() for part in parts]

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Run the parts, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """
        progress.set_total(len(self.parts))
        for size, parts in self.parts.items():
            progress.describe(f"filling and measuring {size} tuples")
            # The parts that share a node form one group, and each other part is a group of its own.
            together = [part for part in parts if part in _ON_ONE_NODE]
            groups = [together] if together else []
            groups += [[part] for part in parts if part not in together]
            with ExitStack() as stack:
                parent = self._options.keep or stack.enter_context(server_folder())
                for group in groups:
                    try:
                        async with (
                            # This undoes the changes of other parts.
                            large_database(parent, LargeData(size), baseline=self._systems[0].baseline) as database,
                            aclosing(
                                _LargeSuite(self._options, self._systems, database, folder).measure(group)
                            ) as measured,
                        ):
                            async for system, figures in measured:
                                for figure, value in figures.items():
                                    name = f"{system.name}: tuples={size}: {figure}"
                                    results.measures[name] = value
                                    progress.print(f"{name} {value:.2f}")
                    except FAILURES as error:
                        problems.append(f"tuples={size}: {', '.join(group)}: {error}")
            progress.advance()
        results.complete = True


def _choose_parts(sizes: Sequence[int], patterns: Sequence[str], *, has_baseline: bool) -> Mapping[int, Sequence[str]]:
    """Return the parts that match a pattern, by size; raise ValueError for a pattern that matches none."""

    def matches(size: int, part: str, pattern: str) -> bool:
        absent = ("memory-limit",) if size <= _MEDIUM_SIZE else ("delete", "import")
        exists = part not in absent and (has_baseline or part not in _BASELINE_PARTS)
        # A pattern may select a part at all sizes ("load"), or at one ("load tuples=5000000").
        return exists and (fnmatchcase(part, pattern) or fnmatchcase(f"{part} tuples={size}", pattern))

    for pattern in patterns:
        if not any(matches(size, part, pattern) for size in sizes for part in _PARTS):
            raise ValueError(f"no workload fits {pattern!r}; ringward bench --large --list shows them")
    chosen = {size: [part for part in _PARTS if any(matches(size, part, each) for each in patterns)] for size in sizes}
    return {size: parts for size, parts in chosen.items() if parts}


@dataclass(frozen=True, slots=True)
class _LargeSuite:
    """The parts over one running database.

    Attributes:
        systems: The measured system, followed by its baseline if there is one.
        database: That of the measured system; the baseline gets its own.
    """

    options: BenchOptions
    systems: Sequence[RingwardSystem]
    database: LargeDatabase
    folder: Path

    def measure(self, parts: Sequence[str]) -> _Figures:
        """Measure some of the parts that share a node, or one other part."""
        if parts[0] in _ON_ONE_NODE:
            return self._whole(parts)
        if parts[0] in _BASELINE_PARTS:
            return self._against_baseline(parts[0])
        others = {"partial": self._partial, "memory-limit": self._limited, "merge": self._merge, "import": self._import}
        return others[parts[0]]()

    async def _whole(self, parts: Sequence[str]) -> _Figures:
        """Measure the load, and the other selected parts, on one node that holds the whole tenant."""
        system, *others = self.systems
        runs = self.options.runs
        baseline: Mapping[str, float] = {}
        if "load" in parts and self.database.data.size <= _MEDIUM_SIZE:
            for other in others:
                async with self._start(other, _ample_budget(self.database.data)) as node:
                    baseline = await node.load()
                    yield other, baseline
                    await node.require_complete()
        async with self._start(system, self._budget(_WHOLE_BYTES)) as node:
            loaded = await node.load()
            yield system, loaded
            await node.require_complete()
            if baseline:
                yield system, {"time to load, relative to the baseline": loaded[LOAD_TIME] / baseline[LOAD_TIME]}
            if kinds := [part for part in parts if part in _KINDS]:
                async with self._smallest() as reference:
                    for kind in kinds:
                        yield system, await node.compare(reference, kind=kind, runs=runs, against="the smallest size")
            if "delete" in parts:
                yield system, await node.after_delete(runs)

    async def _partial(self) -> _Figures:
        """Compare a node that holds only a part of the tenant with one that holds all of it."""
        system = self.systems[0]
        async with (
            self._loaded(system, _ample_budget(self.database.data)) as whole,
            self._loaded(system, self._budget(_PARTIAL_BYTES)) as node,
        ):
            await whole.require_complete()
            for kind in _KINDS:
                figures = await node.compare(whole, kind=kind, runs=self.options.runs, against="the whole tenant")
                yield system, _of_part("partial", figures)

    async def _against_baseline(self, part: str) -> _Figures:
        """Compare this build with the baseline, both with the budget of the part."""
        system = self.systems[0]
        budget = self._budget(_BASELINE_PARTS[part])
        async with self._loaded(self.systems[-1], budget) as baseline, self._loaded(system, budget) as node:
            for kind in _KINDS:
                figures = await node.compare(baseline, kind=kind, runs=self.options.runs, against="the baseline")
                yield system, _of_part(part, figures)

    async def _limited(self) -> _Figures:
        """Measure checks and peak memory with the default budgets of a node of 4 GiB."""
        system = self.systems[0]
        budgets = [f"--{key.replace('.', '-').replace('_', '-')}={size}B" for key, size in BUDGETS_OF_4_GIB.items()]
        async with self._loaded(system, budgets) as node, self._smallest() as reference:
            figures = await node.compare(reference, kind="check", runs=self.options.runs, against="the smallest size")
            yield system, _of_part("memory-limit", {**figures, "peak resident memory, GiB": node.peak_bytes / 2**30})

    async def _merge(self) -> _Figures:
        system = self.systems[0]
        rows = self.database.data.size // 10
        async with self._loaded(system, self._budget(_WHOLE_BYTES, added=rows)) as node:
            yield system, await node.merge(rows)
            await node.require_complete()

    async def _import(self) -> _Figures:
        system = self.systems[0]
        rows = min(_IMPORTED, self.database.data.size // 5)
        file = self.folder / "import.csv"
        rate_per_s = self.options.rate or _RATE_PER_S
        async with self._loaded(system, self._budget(_WHOLE_BYTES, added=rows)) as node:
            await node.require_complete()
            yield system, await node.beside_import(rows, file=file, rate_per_s=rate_per_s)

    def _budget(self, bytes_each: int, *, added: int = 0) -> Sequence[str]:
        """Return the option for an index of ``bytes_each`` for each relationship, counting ``added`` new ones too."""
        return _index_size(bytes_each * (self.database.data.relationships + added))

    @asynccontextmanager
    async def _start(self, system: RingwardSystem, options: Sequence[str]) -> AsyncIterator[MeasuredNode]:
        database = self.database
        async with AsyncExitStack() as stack:
            if system is not self.systems[0]:
                own = large_database(database.server.folder.parent, database.data, baseline=system.baseline)
                database = await stack.enter_async_context(own)
            yield await stack.enter_async_context(
                MeasuredNode.start(system, database, options=options, folder=self.folder)
            )

    @asynccontextmanager
    async def _loaded(self, system: RingwardSystem, options: Sequence[str]) -> AsyncIterator[MeasuredNode]:
        async with self._start(system, options) as node:
            await node.load()
            yield node

    @asynccontextmanager
    async def _smallest(self) -> AsyncIterator[MeasuredNode]:
        """Run a node that holds the whole tenant of the smallest size."""
        data = LargeData(min(self.options.tuples))
        async with (
            large_database(self.database.server.folder.parent, data, baseline=self.systems[0].baseline) as database,
            MeasuredNode.start(self.systems[0], database, options=_ample_budget(data), folder=self.folder) as node,
        ):
            await node.load()
            await node.require_complete()
            yield node


def _ample_budget(data: LargeData) -> Sequence[str]:
    """Return the option for an index budget in which any build holds the whole tenant, even a small tenant."""
    return _index_size(300 * (data.size + 1_000_000))


def _index_size(size_bytes: int) -> Sequence[str]:
    return [f"--service-permission-index-max-size={size_bytes}B"]


def _of_part(part: str, figures: Mapping[str, float]) -> Mapping[str, float]:
    return {f"{part}: {name}": value for name, value in figures.items()}

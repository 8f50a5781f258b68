"""Measures checks, writes and an import with and without the read lease, for ``--lease``.

Each distance has its own nodes and PostgreSQL server. They take turns, and get checks and writes at the same rates.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from itertools import islice, starmap
from pathlib import Path
from statistics import median
from typing import NamedTuple

from ringward.bench.load.load import WRONG, Schedule, percentile_ms
from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import Request, RequestFailed, Write
from ringward.bench.options import BenchOptions, select_parts
from ringward.bench.results import BenchRun, SystemRecord
from ringward.bench.runner import RunProgress
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.suites.loaded_tenants import LoadedTenants, grant_for
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.workloads.drive import EmptyDrive
from ringward.bench.workloads.large import LargeData
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import all_results
from ringward.proto.ringward.v1.lease_pb2 import SetLeaseRequest


class _LeaseSide(NamedTuple):
    """A distance to the database, and a lease."""

    delay_ms: int
    lease_ms: int

    def __str__(self) -> str:
        return f"distance={self.delay_ms}ms lease={self.lease_ms}ms"

    def with_and_without_lease(self, turn: int) -> Sequence[_LeaseSide]:
        """Return both, in an order that alternates from turn to turn."""
        without = self._replace(lease_ms=0)
        return (self, without) if turn % 2 else (without, self)


_LOCAL = _LeaseSide(0, 50)
_LOCAL_WITHOUT_LEASE = _LeaseSide(0, 0)
_SIDES = {"local": _LOCAL, "10ms": _LeaseSide(10, 50), "70ms": _LeaseSide(70, 400)}
_IMPORT = "import"
_SHARE_OF_CAPACITY = 0.25
_CALLERS = 32  # for each node
_WRITES_PER_S = 10
_RATE = "checks a second"
_CHECK_STATEMENTS = "statements for checks a second and node"
_LEASE_CALLS = "ringward_read_lease_calls_total"
_LEASE_WAITED = "ringward_read_lease_waits_total"
_LEASE_PROBES = Schedule(0.3, callers=4)
_MAX_LEASE_PROBES = 100

# Whatever is not recognisably part of a write counts for the checks, so that a new statement cannot go unnoticed.
_PART_OF_WRITE = (
    r"^(BEGIN|COMMIT|SET LOCAL)|ringward\.write\(|pg_advisory|pg_notify|NEW\.tenant|(INSERT INTO|UPDATE) ringward"
)
_STATEMENTS = """
SELECT sum(calls)::float8, sum(calls) FILTER (WHERE query !~ $1)::float8
FROM pg_stat_statements WHERE query !~ 'pg_stat_statements'
"""


class LeaseRunner:
    """Measures the selected systems, one after the other.

    The constructor raises ValueError for options that it cannot run.

    Attributes:
        listed: The selected parts, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        # Loading thousands of tenants from a distant database takes very long.
        patterns = options.workloads or (("local",) if options.tenants else ("*",))
        self.listed = select_parts((*_SIDES, _IMPORT), patterns, suite="--lease")
        if len(options.tuples) > 1:
            raise ValueError(f"--lease takes one size, got {len(options.tuples)}: give --tuples once")
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or not system.has_postgres or system.database_delay_ms:
                raise ValueError(f"--lease measures Ringward over PostgreSQL, at its own distances, got {system.name}")
            self._systems.append(system)

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Measure, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """
        progress.set_total(len(self._systems))
        for system in self._systems:
            label = f"{system.name} nodes={system.cluster_size}" if system.cluster_size else system.name
            progress.describe(label)
            figures: dict[str, float] = {}
            try:
                async with self._start(system, _LOCAL, folder=folder) as local:
                    results.systems.append(SystemRecord(label, local.running.version, local.running.note))
                    if self.listed != [_IMPORT]:
                        figures |= await self._compare_checks(system, local, folder=folder)
                    if _IMPORT in self.listed:
                        figures |= await self._compare_imports(local, folder)
            except FAILURES as error:
                problems.append(f"{label}: {error}")
            finally:
                for name, value in figures.items():
                    results.measures[f"{label}: {name}"] = value
                    progress.print(f"{label}: {name} {value:.2f}")
            progress.advance()
        results.complete = True

    def _start(
        self, system: RingwardSystem, side: _LeaseSide, *, folder: Path
    ) -> AbstractAsyncContextManager[LoadedTenants]:
        delayed = replace(system, database_delay_ms=side.delay_ms)
        return LoadedTenants.start(delayed, self._options, tenants=self._options.tenants or 1, folder=folder)

    async def _compare_checks(
        self, system: RingwardSystem, local: LoadedTenants, *, folder: Path
    ) -> Mapping[str, float]:
        options = self._options
        figures: dict[str, float] = {}
        saturating = Schedule(options.duration, callers=_CALLERS * len(local.running.addresses))
        for side in _LOCAL.with_and_without_lease(0):
            sample = await self._sample(local, saturating, lease_ms=side.lease_ms)
            figures |= {f"{side} saturated: {name}": sample[name] for name in (_RATE, _CHECK_STATEMENTS)}
        rate_per_s = options.rate or figures[f"{_LOCAL_WITHOUT_LEASE} saturated: {_RATE}"] * _SHARE_OF_CAPACITY
        samples: dict[_LeaseSide, list[Mapping[str, float]]] = defaultdict(list)
        async with AsyncExitStack() as stack:
            sites = {_LOCAL: local}
            for part, side in _SIDES.items():
                if side.delay_ms and part in self.listed:
                    sites[side] = await stack.enter_async_context(self._start(system, side, folder=folder))
            for turn in range(options.runs):
                schedule = Schedule(options.duration, rate_per_s=rate_per_s, arrivals=options.arrivals, seed=turn)
                for leased, site in sites.items():
                    for side in leased.with_and_without_lease(turn):
                        samples[side].append(await self._sample(site, schedule, lease_ms=side.lease_ms))
                    # Otherwise these nodes would go on renewing, and take CPU from the next distance.
                    await _set_lease(site, 0)
        return figures | _summary(samples)

    async def _sample(self, site: LoadedTenants, schedule: Schedule, *, lease_ms: int) -> Mapping[str, float]:
        await _set_lease(site, lease_ms)
        if warm_up_s := self._options.warm_up:
            await _measure(site, replace(schedule, duration_s=warm_up_s))
        return await _measure(site, schedule)

    async def _compare_imports(self, site: LoadedTenants, folder: Path) -> Mapping[str, float]:
        assert site.running.prepare_import is not None
        (size,) = self._options.tuples
        rates: dict[_LeaseSide, list[float]] = defaultdict(list)
        for turn in range(self._options.runs):
            for side in _LOCAL.with_and_without_lease(turn):
                rows = islice(LargeData(size).new_tuples(), size)
                bulk_import = await site.running.prepare_import(EmptyDrive(), rows, folder)
                await _set_lease(site, side.lease_ms)
                began_s = time.monotonic()
                await bulk_import.run(MAX_S)
                rates[side].append(size / (time.monotonic() - began_s))
                if (stored := await bulk_import.count(MAX_S)) != size:
                    raise RequestFailed(WRONG, f"the import stored {stored} of {size} rows")
        figures = {f"{side}: imported rows a second": median(own) for side, own in rates.items()}
        ratios = [without / leased for without, leased in zip(rates[_LOCAL_WITHOUT_LEASE], rates[_LOCAL], strict=True)]
        return figures | {f"{_LOCAL}: time of an import, relative to no lease": median(ratios)}


def _summary(samples: Mapping[_LeaseSide, Sequence[Mapping[str, float]]]) -> dict[str, float]:
    """Return the median of each figure, and of each turn's ratios to the local database."""
    figures: dict[str, float] = {}
    for side, own in samples.items():
        figures |= {f"{side}: {name}": median(each[name] for each in own) for name in own[0]}
        references = {}
        if side.delay_ms:
            references["local without a lease"] = samples[_LOCAL_WITHOUT_LEASE]
        if side.delay_ms and side.lease_ms:
            references["local with a lease"] = samples[_LOCAL]
        for reference, local in references.items():
            for name in ("p50 of a check", "p99 of a check"):
                ratios = [far[f"{name}, ms"] / near[f"{name}, ms"] for far, near in zip(own, local, strict=True)]
                figures[f"{side}: {name}, relative to {reference}"] = median(ratios)
    return figures


async def _set_lease(site: LoadedTenants, lease_ms: int) -> None:
    """Turn the lease on or off, and send checks until every node has followed; raise RequestFailed if one does not."""
    await site.connection.call(
        Request("/ringward.v1.Lease/Set", SetLeaseRequest(lease_ms=lease_ms).SerializeToString())
    )
    for _ in range(_MAX_LEASE_PROBES):
        before = {node: await read_metric(node, _LEASE_CALLS) for node in site.running.metrics}
        await site.send(site.checks, _LEASE_PROBES)
        uses_lease = {await read_metric(node, _LEASE_CALLS) > calls for node, calls in before.items()}
        if uses_lease == {bool(lease_ms)}:
            return
    raise RequestFailed(WRONG, f"not every node has taken up the lease of {lease_ms} ms")


async def _measure(site: LoadedTenants, schedule: Schedule) -> Mapping[str, float]:
    checks, writes = await all_results([_measure_checks(site, schedule), _measure_writes(site, schedule.duration_s)])
    return {**checks, **writes}


async def _measure_checks(site: LoadedTenants, schedule: Schedule) -> Mapping[str, float]:
    running = site.running
    calls_before = await running.metric_total(_LEASE_CALLS)
    waited_before = await running.metric_total(_LEASE_WAITED)
    ((statements_before, for_checks_before),) = await site.database.fetch(_STATEMENTS, _PART_OF_WRITE)
    began_s = time.monotonic()
    result = await site.send(site.checks, schedule)
    ((statements, for_checks),) = await site.database.fetch(_STATEMENTS, _PART_OF_WRITE)
    node_seconds = (time.monotonic() - began_s) * len(running.addresses)
    figures = {
        _RATE: result.completed / (result.ended_s - result.began_s),
        **{f"p{each} of a check, ms": percentile_ms(result.latencies_s, each) for each in (50, 99)},
        "p99 of the load generator's delay, ms": percentile_ms(result.delays_s, 99),
        _CHECK_STATEMENTS: (for_checks - for_checks_before) / node_seconds,
        "all statements a second and node": (statements - statements_before) / node_seconds,
    }
    if calls := await running.metric_total(_LEASE_CALLS) - calls_before:
        waited = await running.metric_total(_LEASE_WAITED) - waited_before
        figures["checks that waited despite the lease, %"] = 100 * waited / calls
    return figures


async def _measure_writes(site: LoadedTenants, duration_s: float) -> Mapping[str, float]:
    """Grant and revoke through the nodes in turn; raise RequestFailed unless the next node shows each write at once."""
    began_s = time.monotonic()
    latencies_s = []

    async def grant_and_revoke(node: int, start_s: float) -> None:
        check = next(site.to_grant)
        grant = Write((grant_for(check),), tenant=check.tenant)
        revocation = Write((), deletes=grant_for(check), tenant=check.tenant)
        for write, due_s in ((grant, start_s), (revocation, start_s + 1 / _WRITES_PER_S)):
            await asyncio.sleep(began_s + due_s - time.monotonic())
            sent_s = time.monotonic()
            await site.connection.call(site.endpoint.request(write)._replace(caller=node))
            latencies_s.append(time.monotonic() - sent_s)
            reply = await site.connection.call(site.endpoint.request(check)._replace(caller=node + 1))
            if site.endpoint.answer(check, reply) != (write is grant):
                raise RequestFailed(WRONG, f"a check did not show the acknowledged change of {grant_for(check)}")

    # The pairs overlap, since a write can take longer than the time between two.
    pairs = Schedule(duration_s, rate_per_s=_WRITES_PER_S / 2, arrivals="constant")
    await all_results(starmap(grant_and_revoke, enumerate(pairs.starts_s())))
    return {"p50 of a write, ms": percentile_ms(latencies_s, 50), "slowest write, ms": 1e3 * max(latencies_s)}

"""Compares the CPU of a new check on a node with many small tenants and on a node with one, for ``--tenants``.

Each node has a PostgreSQL server of its own. They take turns, and get checks and writes at the same rates.

A small tenant has only a few hundred questions about its own users, which the node with one tenant would soon have
cached. So each measured check is about a user that was never seen, and is denied. Answers that allow are verified
before and after the samples.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from statistics import fmean, median

from ringward.bench.load.load import LoadResult, Schedule, percentile_ms
from ringward.bench.machine import CpuMeter
from ringward.bench.node_metrics import read_check_counts
from ringward.bench.operations import Check, Write
from ringward.bench.options import BenchOptions
from ringward.bench.results import BenchRun, SystemRecord
from ringward.bench.runner import RunProgress
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.suites.loaded_tenants import LoadedTenants, grant_for
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.workloads.small_tenants import WINDOW_S
from ringward.cluster.task_group import all_results

_CPU = "CPU of a check, µs"
_LOADS = "ringward_index_loads_total"
_SHARE_OF_CAPACITY = 0.25
_CALLERS = 32
_WRITES_PER_S = 20
_MAX_GRANTS = 10  # older ones are revoked, so that a single tenant does not grow
_COLLECTIONS_PER_SAMPLE = 3
_DATABASE_STATE = "SELECT sum(calls)::float8, (SELECT snapshot::text FROM ringward.horizon) FROM pg_stat_statements"


class ManyTenantsRunner:
    """Measures the selected systems, one after the other.

    The constructor raises ValueError for options that it cannot run.

    Attributes:
        listed: The names of the systems, as ``--list`` prints them.
    """

    def __init__(self, options: BenchOptions) -> None:
        self._options = options
        interval_ms = round(1e3 * options.duration / _COLLECTIONS_PER_SAMPLE)
        collection = (
            "--database-garbage-collection-enabled",
            f"--database-garbage-collection-interval={interval_ms}ms",
            f"--database-garbage-collection-window={WINDOW_S}s",
        )
        self._systems: list[RingwardSystem] = []
        for system in choose_systems(options):
            if not isinstance(system, RingwardSystem) or not system.has_postgres or system.cluster_size:
                raise ValueError(f"--tenants measures one node of Ringward over PostgreSQL, got {system.name}")
            self._systems.append(replace(system, options=(*collection, *system.options)))
        self.listed = [system.name for system in self._systems]

    async def run(self, results: BenchRun, problems: list[str], progress: RunProgress, folder: Path) -> None:
        """Measure, and add measures to the results and failures to the problems.

        Args:
            folder: An empty folder for files.
        """
        progress.set_total(len(self._systems) * self._options.runs)
        for system in self._systems:
            progress.describe(f"filling and loading the tenants of {system.name}")
            try:
                async with (
                    LoadedTenants.start(system, self._options, tenants=self._options.tenants, folder=folder) as many,
                    LoadedTenants.start(system, self._options, tenants=1, folder=folder) as one,
                ):
                    results.systems.append(SystemRecord(system.name, one.running.version, one.running.note))
                    progress.describe(f"checks on {system.name}")
                    figures = await self._compare(_TenantsNode(many), _TenantsNode(one), progress=progress)
            except FAILURES as error:
                problems.append(f"{system.name}: {error}")
                continue
            for name, value in figures.items():
                results.measures[f"{system.name}: {name}"] = value
                progress.print(f"{system.name}: {name} {value:.2f}")
        results.complete = True

    async def _compare(self, many: _TenantsNode, one: _TenantsNode, *, progress: RunProgress) -> Mapping[str, float]:
        options = self._options
        figures = {}
        capacities = {}
        for node in (many, one):
            result = await node.check_beside_writes(Schedule(options.duration, callers=_CALLERS))
            capacities[node] = result.completed / (result.ended_s - result.began_s)
        # Both get the same rate, because a check costs less when more of them share a head read.
        rate_per_s = options.rate or capacities[one] * _SHARE_OF_CAPACITY
        samples: dict[_TenantsNode, list[Mapping[str, float]]] = {one: [], many: []}
        for turn in range(options.runs):
            schedule = Schedule(options.duration, rate_per_s=rate_per_s, arrivals=options.arrivals, seed=turn)
            for node in (one, many) if turn % 2 else (many, one):
                await node.check_beside_writes(replace(schedule, duration_s=options.warm_up))
                samples[node].append(await node.sample(schedule))
            progress.advance()
        for node, own in samples.items():
            await node.verify_writes()
            figures[f"tenants={node.tenants}: capacity, checks a second"] = capacities[node]
            figures |= {f"tenants={node.tenants}: {name}": fmean(each[name] for each in own) for name in own[0]}
        ratios = [own[_CPU] / other[_CPU] for own, other in zip(samples[many], samples[one], strict=True)]
        figures[f"tenants={many.tenants}: CPU of a check, relative to one tenant"] = median(ratios)
        return figures


class _TenantsNode:
    """Measures a node that holds all tenants of its database in memory."""

    def __init__(self, loaded: LoadedTenants) -> None:
        self.running = loaded.running
        self.tenants = loaded.tenants
        self._loaded = loaded
        self._granted: deque[Check] = deque()
        self._revoked: deque[Check] = deque(maxlen=_MAX_GRANTS)

    async def sample(self, schedule: Schedule) -> Mapping[str, float]:
        """Send checks and writes, and return the figures by name."""
        loads_before = await self.running.metric_total(_LOADS)
        counts_before = await read_check_counts(self.running.metrics)
        ((statements_before, horizon_before),) = await self._loaded.database.fetch(_DATABASE_STATE)
        meter = CpuMeter(self.running.processes)
        result = await self.check_beside_writes(schedule)
        cpu_us = {use.name: use.cpu_s * 1e6 / result.completed for use in meter.read()}
        ((statements, horizon),) = await self._loaded.database.fetch(_DATABASE_STATE)
        counts = await read_check_counts(self.running.metrics)
        loads = await self.running.metric_total(_LOADS) - loads_before
        evaluated = counts.evaluated - counts_before.evaluated
        return {
            "checks a second": result.completed / schedule.duration_s,
            _CPU: sum(cpu_us.values()),
            "CPU of a check in the database, µs": cpu_us["database"],
            **{f"p{each} of a check, ms": percentile_ms(result.latencies_s, each) for each in (50, 90, 99)},
            "p99 of the load generator's delay, ms": percentile_ms(result.delays_s, 99),
            "statements a second": (statements - statements_before) / schedule.duration_s,
            "cached answers, %": 100 * max(0, 1 - evaluated / result.completed),
            "tenants reloaded or not in memory": loads + await self._loaded.missing_tenants(),
            "samples without a move of the horizon, %": 100 * (horizon == horizon_before),
        }

    async def check_beside_writes(self, schedule: Schedule) -> LoadResult:
        """Send new checks by the schedule, and writes meanwhile; raise RequestFailed if any fails."""
        result, _ = await all_results(
            [self._loaded.send(self._loaded.checks, schedule), self._write(schedule.duration_s)]
        )
        assert result is not None
        return result

    async def verify_writes(self) -> None:
        """Raise RequestFailed unless answers reflect the last grants and revocations."""
        await self._loaded.send([*self._revoked, *(replace(check, expected=True) for check in self._granted)])

    async def _write(self, duration_s: float) -> None:
        """Grant and revoke, one write at a time, so that no revocation overtakes its grant."""
        began_s = time.monotonic()
        for start_s in Schedule(duration_s, rate_per_s=_WRITES_PER_S, arrivals="constant").starts_s():
            await asyncio.sleep(began_s + start_s - time.monotonic())
            if len(self._granted) < _MAX_GRANTS:
                check = next(self._loaded.to_grant)
                self._granted.append(check)
                write = Write((grant_for(check),), tenant=check.tenant)
            else:
                check = self._granted.popleft()
                self._revoked.append(check)
                write = Write((), deletes=grant_for(check), tenant=check.tenant)
            await self._loaded.connection.call(self._loaded.endpoint.request(write))

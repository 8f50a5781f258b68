"""Compares the CPU of a new check on a node with many small tenants and on a node with one, for ``--tenants``.

Each node has a PostgreSQL server of its own. They take turns, and get checks and writes at the same rates.

A small tenant has only a few hundred questions about its own users, which the node with one tenant would soon have
cached. So each measured check is about a user that was never seen, and is denied. Answers that allow are verified
before and after the samples.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from itertools import count, cycle
from pathlib import Path
from statistics import fmean, median

from ringward.bench.load.load import LoadResult, Schedule, generate_load, percentile_ms
from ringward.bench.machine import CpuMeter
from ringward.bench.node_metrics import read_check_counts
from ringward.bench.operations import BenchConnection, Check, RequestFailed, Write
from ringward.bench.options import BenchOptions
from ringward.bench.results import BenchRun, SystemRecord
from ringward.bench.runner import RunProgress
from ringward.bench.suites.large_tenant import FAILURES
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.permify import PermifyEndpoint, load_tenant
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, durable_server
from ringward.bench.tenant_index import IndexNotLoaded, wait_until_loaded
from ringward.bench.workloads.drive import PERMISSIONS
from ringward.bench.workloads.small_tenants import ADD_PAST, COPY_TENANT, SMALL_TENANT, WINDOW_S
from ringward.bench.write_loads import MAX_S
from ringward.cluster.task_group import all_results
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.settings import PostgresSettings

_CPU = "CPU of a check, µs"
_LOADS = "ringward_index_loads_total"
_SHARE_OF_CAPACITY = 0.25
_CALLERS = 32
_CLOSED_LOOP = Schedule(MAX_S, callers=4)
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
                    _TenantsNode.start(system, self._options, tenants=self._options.tenants, folder=folder) as many,
                    _TenantsNode.start(system, self._options, tenants=1, folder=folder) as one,
                ):
                    results.systems.append(SystemRecord(system.name, one.running.version, one.running.note))
                    progress.describe(f"checks on {system.name}")
                    figures = await self._compare(many, one, progress=progress)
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
    """A node that holds all tenants of its database in memory."""

    def __init__(
        self,
        running: RunningSystem,
        *,
        tenants: int,
        endpoint: PermifyEndpoint,
        connection: BenchConnection,
        database: PooledConnection,
    ) -> None:
        self.running = running
        self.tenants = tenants
        self._endpoint = endpoint
        self._connection = connection
        self._database = database
        self._checks = _new_checks(tenants, users="stranger", permissions=PERMISSIONS)
        self._to_grant = _new_checks(tenants, users="guest", permissions=("view",))
        self._granted: deque[Check] = deque()
        self._revoked: deque[Check] = deque(maxlen=_MAX_GRANTS)

    @classmethod
    @asynccontextmanager
    async def start(
        cls, system: RingwardSystem, options: BenchOptions, *, tenants: int, folder: Path
    ) -> AsyncIterator[_TenantsNode]:
        """Run a server and a node while the context lasts, and have the node load each tenant."""
        async with AsyncExitStack() as stack:
            settings = {"shared_preload_libraries": "pg_stat_statements", **options.postgres_settings}
            server = stack.enter_context(durable_server(settings))
            running = await stack.enter_async_context(system.start(folder, lambda: server))
            assert running.database is not None
            endpoint = await load_tenant(running.addresses, SMALL_TENANT, None)
            database = await open_connection(PostgresSettings(running.database.uri))
            stack.callback(database.terminate)
            copy = COPY_TENANT.format(tenant=endpoint.tenant, copies=tenants - 1)
            for statement in ("CREATE EXTENSION pg_stat_statements", copy, ADD_PAST, "VACUUM ANALYZE", "CHECKPOINT"):
                await database.execute(statement)
            connection = await stack.enter_async_context(endpoint.connect(1))
            node = cls(running, tenants=tenants, endpoint=endpoint, connection=connection, database=database)
            questions = zip(range(tenants), cycle(SMALL_TENANT.questions()))
            await node._send(Check(each, SMALL_TENANT.is_allowed(each), tenant) for tenant, each in questions)
            await wait_until_loaded(running)
            if missing := await node._missing_tenants():
                raise IndexNotLoaded(f"{missing:.0f} of {tenants} tenants were not loaded into memory")
            yield node

    async def sample(self, schedule: Schedule) -> Mapping[str, float]:
        """Send checks and writes, and return the figures by name."""
        loads_before = await self.running.metric_total(_LOADS)
        counts_before = await read_check_counts(self.running.metrics)
        ((statements_before, horizon_before),) = await self._database.fetch(_DATABASE_STATE)
        meter = CpuMeter(self.running.processes)
        result = await self.check_beside_writes(schedule)
        cpu_us = {use.name: use.cpu_s * 1e6 / result.completed for use in meter.read()}
        ((statements, horizon),) = await self._database.fetch(_DATABASE_STATE)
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
            "tenants reloaded or not in memory": loads + await self._missing_tenants(),
            "samples without a move of the horizon, %": 100 * (horizon == horizon_before),
        }

    async def check_beside_writes(self, schedule: Schedule) -> LoadResult:
        """Send new checks by the schedule, and writes meanwhile; raise RequestFailed if any fails."""
        result, _ = await all_results([self._send(self._checks, schedule), self._write(schedule.duration_s)])
        assert result is not None
        return result

    async def verify_writes(self) -> None:
        """Raise RequestFailed unless answers reflect the last grants and revocations."""
        await self._send([*self._revoked, *(replace(check, expected=True) for check in self._granted)])

    async def _write(self, duration_s: float) -> None:
        """Grant and revoke, one write at a time, so that no revocation overtakes its grant."""
        began_s = time.monotonic()
        for start_s in Schedule(duration_s, rate_per_s=_WRITES_PER_S, arrivals="constant").starts_s():
            await asyncio.sleep(began_s + start_s - time.monotonic())
            if len(self._granted) < _MAX_GRANTS:
                check = next(self._to_grant)
                self._granted.append(check)
                write = Write((_grant_for(check),), tenant=check.tenant)
            else:
                check = self._granted.popleft()
                self._revoked.append(check)
                write = Write((), deletes=_grant_for(check), tenant=check.tenant)
            await self._connection.call(self._endpoint.request(write))

    async def _send(self, checks: Iterable[Check], schedule: Schedule = _CLOSED_LOOP) -> LoadResult:
        calls = ((each, self._endpoint.request(each)) for each in checks)
        result = await generate_load(self._endpoint, self._connection, calls, schedule)
        if failed := result.sent - result.completed:
            raise RequestFailed(", ".join(result.errors) or "NOT_SENT", f"{failed} of {result.sent} checks failed")
        return result

    async def _missing_tenants(self) -> float:
        return self.tenants - await self.running.metric_total("ringward_index_tenants", state="complete")


def _new_checks(tenants: int, *, users: str, permissions: Sequence[str]) -> Iterator[Check]:
    """Yield checks of random tenants and documents, each for a new user whose id begins with ``users``."""
    rng = random.Random(users)
    for number in count():
        document = EntityRef("document", f"d{rng.randrange(SMALL_TENANT.documents)}")
        question = Question(document, rng.choice(permissions), SubjectRef("user", f"{users}{number}"))
        yield Check(question, expected=False, tenant=rng.randrange(tenants))


def _grant_for(check: Check) -> RelationTuple:
    return RelationTuple(*check.question.entity, "viewer", "user", check.question.subject.id)

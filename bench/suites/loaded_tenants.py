"""Runs PostgreSQL with small tenants and nodes that hold them all in memory, for ``--tenants`` and ``--lease``."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count, cycle
from pathlib import Path

from ringward.bench.load.load import LoadResult, Schedule, generate_load
from ringward.bench.node_metrics import read_metric
from ringward.bench.operations import BenchConnection, Check, LookupEntities, RequestFailed
from ringward.bench.options import BenchOptions
from ringward.bench.systems.permify import PermifyEndpoint, load_tenant
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import RunningSystem, durable_server, send_all
from ringward.bench.tenant_index import IndexNotLoaded, wait_until_loaded
from ringward.bench.workloads.drive import PERMISSIONS
from ringward.bench.workloads.small_tenants import ADD_PAST, COPY_TENANT, SMALL_TENANT
from ringward.bench.write_loads import MAX_S
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.settings import PostgresSettings

_CLOSED_LOOP = Schedule(MAX_S, callers=4)


class LoadedTenants:
    """A node or a cluster whose nodes each hold all tenants of the database in memory.

    Attributes:
        connection: Calls the nodes in turn, or the node whose number is a request's ``caller``.
        database: A connection without any delay. The database has ``pg_stat_statements``.
        checks: Endless checks that were never asked, and are denied.
        to_grant: More of them, which ``grant_for`` can allow.
    """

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
        self.endpoint = endpoint
        self.connection = connection
        self.database = database
        self.checks = _new_checks(tenants, users="stranger", permissions=PERMISSIONS)
        self.to_grant = _new_checks(tenants, users="guest", permissions=("view",))

    @classmethod
    @asynccontextmanager
    async def start(
        cls, system: RingwardSystem, options: BenchOptions, *, tenants: int, folder: Path
    ) -> AsyncIterator[LoadedTenants]:
        """Run a server and the nodes while the context lasts, and have each node load each tenant."""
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
            loaded = cls(running, tenants=tenants, endpoint=endpoint, connection=connection, database=database)
            questions = zip(range(tenants), cycle(SMALL_TENANT.questions()))
            await loaded.send(Check(each, SMALL_TENANT.is_allowed(each), tenant) for tenant, each in questions)
            # A ring forwards checks, but the called node answers a lookup itself, and so loads the tenant.
            user = SubjectRef("user", "u0")
            for node in range(system.cluster_size):
                lookups = (LookupEntities("folder", "owner", user, tenant=tenant) for tenant in range(tenants))
                await send_all(connection, (endpoint.request(each)._replace(caller=node) for each in lookups))
            await wait_until_loaded(running)
            if missing := await loaded.missing_tenants():
                raise IndexNotLoaded(f"{missing:.0f} of {tenants} tenants were not loaded into memory")
            yield loaded

    async def send(self, checks: Iterable[Check], schedule: Schedule = _CLOSED_LOOP) -> LoadResult:
        """Send checks; raise RequestFailed if any fails."""
        calls = ((each, self.endpoint.request(each)) for each in checks)
        result = await generate_load(self.endpoint, self.connection, calls, schedule)
        if failed := result.sent - result.completed:
            raise RequestFailed(", ".join(result.errors) or "NOT_SENT", f"{failed} of {result.sent} checks failed")
        return result

    async def missing_tenants(self) -> float:
        """Return how many tenants are not in memory, on the node that has the fewest."""
        held = [await read_metric(each, "ringward_index_tenants", state="complete") for each in self.running.metrics]
        return self.tenants - min(held)


def grant_for(check: Check) -> RelationTuple:
    """Return the tuple that allows one of ``LoadedTenants.to_grant``."""
    return RelationTuple(*check.question.entity, "viewer", "user", check.question.subject.id)


def _new_checks(tenants: int, *, users: str, permissions: Sequence[str]) -> Iterator[Check]:
    """Yield checks of random tenants and documents, each for a new user whose id begins with ``users``."""
    rng = random.Random(users)
    for number in count():
        document = EntityRef("document", f"d{rng.randrange(SMALL_TENANT.documents)}")
        question = Question(document, rng.choice(permissions), SubjectRef("user", f"{users}{number}"))
        yield Check(question, expected=False, tenant=rng.randrange(tenants))

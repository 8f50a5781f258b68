"""Schema versions are compiled when first used and kept while they are in use."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest

import ringward.engine.plan
from ringward.engine.plan import Plan
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.model.errors import ErrorCode, InvalidSchema, NotFound
from ringward.schema.compiled import RelationTarget
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaRecord
from ringward.storage.sqlite import SqliteStorage
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S

SCHEMA = "entity user {} entity doc { relation viewer @user }"


class CountingStorage(SqliteStorage):
    """Remembers which versions were read."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.versions_read = []
        self._read_schema, self.schemas.read = self.schemas.read, self._read_schema_counted

    async def _read_schema_counted(self, tenant: str, version: str) -> SchemaRecord | None:
        self.versions_read.append(version)
        return await self._read_schema(tenant, version)


@pytest.fixture
async def storage() -> AsyncIterator[CountingStorage]:
    storage = await CountingStorage.open(None)
    yield storage
    await storage.close()


async def test_a_cached_version_is_read_and_compiled_once(storage: CountingStorage) -> None:
    version = await storage.schemas.write("t1", SCHEMA)
    catalog = SchemaCatalog(storage.schemas, entries=10)
    plan = await catalog.plan("t1", version)
    assert list(plan.schema.entities) == ["user", "doc"]
    assert await catalog.plan("t1", version) is plan
    assert storage.versions_read == [version]
    assert (len(catalog), catalog.compiled) == (1, 1)


async def test_the_least_recently_used_version_is_evicted_first(storage: CountingStorage) -> None:
    one, two, three = [await storage.schemas.write("t1", SCHEMA) for _ in range(3)]
    catalog = SchemaCatalog(storage.schemas, entries=2)
    for version in (one, two, one, three):
        await catalog.plan("t1", version)
    storage.versions_read.clear()
    await catalog.plan("t1", one)
    await catalog.plan("t1", three)
    assert storage.versions_read == []
    await catalog.plan("t1", two)
    assert storage.versions_read == [two]


async def test_an_evicted_version_is_reloaded(storage: CountingStorage) -> None:
    one, two = [await storage.schemas.write("t1", SCHEMA) for _ in range(2)]
    catalog = SchemaCatalog(storage.schemas, entries=1)
    plans = [await catalog.plan("t1", version) for version in (one, two, one)]
    assert plans[0] is plans[1] is plans[2], "equal texts share a plan"
    assert storage.versions_read == [one, two, one]


async def test_an_unknown_version_is_not_found_and_not_remembered(storage: CountingStorage) -> None:
    catalog = SchemaCatalog(storage.schemas, entries=10)
    for _ in range(2):
        with pytest.raises(NotFound, match=r"'t1'.*'unknown'") as refusal:
            await catalog.plan("t1", "unknown")
        assert refusal.value.code == ErrorCode.SCHEMA_NOT_FOUND
    assert storage.versions_read == ["unknown", "unknown"]


async def test_a_version_belongs_to_its_tenant(storage: CountingStorage) -> None:
    version = await storage.schemas.write("t1", SCHEMA)
    catalog = SchemaCatalog(storage.schemas, entries=10)
    await catalog.plan("t1", version)
    with pytest.raises(NotFound, match="'t2'"):
        await catalog.plan("t2", version)


async def test_catalog_repr_shows_size_and_capacity(storage: CountingStorage) -> None:
    catalog = SchemaCatalog(storage.schemas, entries=7)
    await catalog.plan("t1", await storage.schemas.write("t1", SCHEMA))
    assert repr(catalog) == "<SchemaCatalog 1 of 7 plans>"


# --- many callers at once ---


class HeldFunction:
    """Replaces a function of the engine: counts its calls, and holds them until ``release`` is set."""

    def __init__(self, monkeypatch, name):
        self.calls = 0
        self.release = threading.Event()
        module = ringward.engine.schema_catalog if name == "compile_schema" else ringward.engine.plan
        self._function = getattr(module, name)
        monkeypatch.setattr(module, name, self)

    def __call__(self, *arguments, **options):
        self.calls += 1
        assert self.release.wait(PATIENCE_S)
        return self._function(*arguments, **options)

    async def was_called(self):
        return self.calls > 0


async def test_callers_share_one_compilation_even_if_the_first_is_cancelled(storage, monkeypatch):
    version = await storage.schemas.write("t1", SCHEMA)
    catalog, compiler = SchemaCatalog(storage.schemas, entries=10), HeldFunction(monkeypatch, "compile_schema")
    first, *others = [asyncio.create_task(catalog.plan("t1", version)) for _ in range(20)]
    await eventually(compiler.was_called)
    first.cancel()
    compiler.release.set()
    assert len(set(await asyncio.gather(*others))) == 1
    assert compiler.calls == catalog.compiled == 1


async def test_a_plan_is_cached_even_if_all_callers_are_cancelled(storage, monkeypatch):
    version = await storage.schemas.write("t1", SCHEMA)
    catalog, compiler = SchemaCatalog(storage.schemas, entries=10), HeldFunction(monkeypatch, "compile_schema")
    caller = asyncio.create_task(catalog.plan("t1", version))
    await eventually(compiler.was_called)
    caller.cancel()
    compiler.release.set()

    async def is_kept():
        return catalog.peek("t1", version, None) is not None

    await eventually(is_kept)
    await catalog.plan("t1", version)
    assert compiler.calls == 1


async def test_a_caller_whose_read_is_slow_takes_the_plan_made_meanwhile(storage, monkeypatch):
    version = await storage.schemas.write("t1", SCHEMA)
    catalog, meanwhile = SchemaCatalog(storage.schemas, entries=10), []

    async def read_slowly(tenant, version):
        monkeypatch.undo()
        meanwhile.append(await catalog.plan(tenant, version))
        return await storage.schemas.read(tenant, version)

    monkeypatch.setattr(storage.schemas, "read", read_slowly)
    assert [await catalog.plan("t1", version)] == meanwhile


async def test_a_failed_compilation_reaches_all_callers_and_is_not_kept(storage):
    version = await storage.schemas.write("t1", "entity {")
    catalog = SchemaCatalog(storage.schemas, entries=10)
    for attempt in (1, 2):
        errors = await asyncio.gather(*(catalog.plan("t1", version) for _ in range(3)), return_exceptions=True)
        assert [type(error) for error in errors] == [InvalidSchema] * 3
        assert (len(catalog), catalog.compiled) == (0, attempt)


async def test_a_long_schema_is_planned_once_for_all_callers(monkeypatch):
    monkeypatch.setattr(ringward.engine.plan, "_MAX_PREDICATES_AT_ONCE", 0)
    plan, planner = Plan(compile_schema(SCHEMA)), HeldFunction(monkeypatch, "plan_predicates")
    callers = asyncio.gather(*(plan.prepare([RelationTarget("user")]) for _ in range(20)))
    await eventually(planner.was_called)
    planner.release.set()
    await callers
    assert ("doc", "viewer") in plan.predicates_for(RelationTarget("user"))
    assert planner.calls == 1

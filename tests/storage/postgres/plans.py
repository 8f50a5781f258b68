"""Records the statements of a store, and explains them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import asyncpg

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.storage.base import Changeset
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import (
    AttributeFilter,
    EntityRead,
    Facts,
    Listing,
    PageRequest,
    TupleFilter,
)
from tests.support.store_examples import attributes, tuples
from tests.support.store_reads import scanned
from tests.support.writes import write_to

FILL = """
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
SELECT 't1', 'doc', 'd' || n % 1500, 'viewer', 'user', 'u' || n, '' FROM generate_series(1, 6000) AS n
UNION ALL SELECT 't1', 'doc', 'wide', 'viewer', 'user', 'w' || n, '' FROM generate_series(1, 6000) AS n
UNION ALL SELECT 't1', 'doc', 'h' || n, 'viewer', 'user', 'holder', '' FROM generate_series(1, 6000) AS n;
INSERT INTO ringward.attributes (tenant, entity_type, entity_id, name, kind, value)
SELECT 't1', 'doc', 'd' || n, 'public', 1, 'true' FROM generate_series(1, 1500) AS n
"""
_ADD_ATTRIBUTE = """
INSERT INTO ringward.attributes (tenant, entity_type, entity_id, name, kind, value)
SELECT 't1', 'doc', 'd' || count(*), 'public', 1, 'true' FROM ringward.attributes
"""
_PAGES = "SELECT pg_relation_size($1::text) / current_setting('block_size')::int"
_PAGES_OF_ONE_LEVEL = 2  # the metapage and the root
_SMALL = (
    "doc:narrow#viewer@user:1",
    "doc:narrow#viewer@group:1#member",
    "doc:wide#viewer@user:1",
    "doc:wide#viewer@group:1#member",
)


@dataclass
class Look:
    """One look of a plan at a table."""

    sort: str
    index: str
    condition: str
    removed_rows: int


@dataclass
class Watch:
    """The statements a store's reads ran, and the connection to explain them on."""

    connection: asyncpg.Connection
    statements: list[tuple[str, Sequence[object]]] = field(default_factory=list)

    async def explained(self, mode: str) -> list[dict[str, Any]]:
        """The plans of all statements, run once more with their arguments."""
        plans = []
        for statement, arguments in self.statements:
            await self.connection.execute(f"SET plan_cache_mode = '{mode}'; PREPARE watched AS {statement}")
            values = ", ".join(map(_literal, arguments))
            text = await self.connection.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE watched ({values})")
            await self.connection.execute("DEALLOCATE watched")
            plans.append(json.loads(text)[0]["Plan"])
        return plans

    async def looks(self, mode: str = "force_generic_plan") -> list[Look]:
        """How the tables of tuples and attributes are looked at."""
        return [
            Look(
                node["Node Type"],
                node.get("Index Name", ""),
                node.get("Index Cond", ""),
                node.get("Rows Removed by Filter", 0),
            )
            for plan in await self.explained(mode)
            for node in plan_nodes(plan)
            if node.get("Relation Name") in ("tuples", "attributes")
        ]

    async def blocks(self) -> int:
        """How many blocks the statements touch, as they are prepared here."""
        plans = await self.explained("force_generic_plan")
        return sum(plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] for plan in plans)


class WatchedStore:
    """A store whose reads can be listened to."""

    def __init__(self, store: PostgresStorage, connection: asyncpg.Connection) -> None:
        self.store = store
        self.connection = connection
        self.snapshot = Snapshot(1, 1)

    async def fill(self) -> None:
        """Many entities with few subjects, one with many, a subject with many entities."""
        await self.connection.execute(FILL)
        await self.take_snapshot()

    async def fill_unevenly(self) -> None:
        """Add attributes until ``attributes_by_entity`` has one level more than the narrower ``attributes_by_name``.

        A planner without statistics then takes the latter for cheaper. The same happens at each further level.
        """
        while await self.connection.fetchval(_PAGES, "ringward.attributes_by_entity") == _PAGES_OF_ONE_LEVEL:
            await self.connection.execute(_ADD_ATTRIBUTE)
        assert await self.connection.fetchval(_PAGES, "ringward.attributes_by_name") == _PAGES_OF_ONE_LEVEL
        await self.take_snapshot()

    async def take_snapshot(self) -> None:
        """Read at the state of now from here on."""
        written = Changeset(tuples(*_SMALL), attributes("doc:narrow$public|boolean:true"))
        self.snapshot = await write_to(self.store, "t1", [written])

    async def read(self, *reads: EntityRead) -> tuple[Sequence[Facts], Watch]:
        watch = self._watch()
        return await self.store.read("t1", self.snapshot, reads), watch

    async def whole(self, *entities: EntityRef) -> Watch:
        watch = self._watch()
        await self.store.read_versions("t1", self.snapshot, entities)
        return watch

    async def scan(self) -> Watch:
        watch = self._watch()
        await scanned(self.store, self.snapshot)
        return watch

    async def ids(self, listing: Listing, beyond: str, about: int) -> tuple[Sequence[str], Watch]:
        watch = self._watch()
        (id_range,) = await self.store.list_ids("t1", self.snapshot, [listing], beyond=beyond, about=about)
        return id_range.ids, watch

    async def page(self, where: TupleFilter | AttributeFilter) -> Watch:
        watch = self._watch()
        if isinstance(where, TupleFilter):
            await self.store.read_tuples("t1", self.snapshot, where, PageRequest(10))
        else:
            await self.store.read_attributes("t1", self.snapshot, where, PageRequest(10))
        return watch

    def _watch(self) -> Watch:
        watch = Watch(self.connection)
        pool = self.store._pools.reader
        fetch = type(pool).fetch

        async def watched(statement: str, *arguments: object) -> list[asyncpg.Record]:
            watch.statements.append((statement, arguments))
            return await fetch(pool, statement, *arguments)

        pool.fetch = watched  # type: ignore[method-assign]  # a mock would not know the connection
        return watch


def plan_nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for part in plan.get("Plans", ()):
        yield from plan_nodes(part)


def _literal(value: object) -> str:
    """An argument as SQL."""
    match value:
        case int():
            return f"'{value}'"
        case str():
            return "'" + value.replace("'", "''") + "'"
        case (int(), int(), tuple(in_progress)):
            return f"'{value[0]}:{value[1]}:{','.join(map(str, in_progress))}'"
        case list() | tuple():
            return _literal("{" + ",".join(json.dumps(one, ensure_ascii=False) for one in value) + "}")
    raise TypeError(value)


MODES = ("force_generic_plan", "force_custom_plan")

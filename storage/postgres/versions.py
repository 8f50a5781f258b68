"""Reads row versions at a snapshot: all of a tenant page by page, or those of single entities.

A scan follows the index by entity, and each page starts behind the last key of the one before. The key ends with the
expiry, which may be set during the scan. That moves no row across a page boundary: the transactions that change one
item have increasing ids, so its live version stays its last when it expires.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.storage.encoding import attribute_version_of, decode_value
from ringward.storage.postgres.heads import HeadReader
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.reading import SnapshotReads
from ringward.storage.postgres.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import LIVE, raised_versions, visible
from ringward.storage.statement_batcher import KeyedStatementBatcher
from ringward.storage.tables import ATTRIBUTES, TUPLES, Table
from ringward.storage.versions import MAX_ENTITY_ROWS, AttributeVersion, TupleVersion, Versions

_TUPLES_PER_PAGE = 2000  # the event loop decodes a page in about two milliseconds
_ATTRIBUTES_PER_PAGE = 1000
_ENTITIES_PER_STATEMENT = 500

_COUNT = f"""
SELECT count(*) FROM (
    SELECT FROM ringward.tuples WHERE tenant = $1 AND expired = '{LIVE}'
    UNION ALL SELECT FROM ringward.attributes WHERE tenant = $1 AND expired = '{LIVE}'
    LIMIT $2
) AS live
"""  # noqa: S608 - names are constants

# The order and the limit keep the planner to one descent into the index by entity. Attributes have no subject relation.
_OF_ENTITY = f"tenant = $2 AND entity_type = line.entity_type AND entity_id = line.entity_id AND {visible('{at}')}"
_ENTITIES = f"""
SELECT place, found.* FROM unnest($3::text[], $4::text[]) WITH ORDINALITY AS line (entity_type, entity_id, place)
CROSS JOIN LATERAL ((
    SELECT relation, subject_type, subject_id, subject_relation, created FROM ringward.tuples WHERE {_OF_ENTITY}
    ORDER BY relation, subject_relation, subject_type, subject_id LIMIT {MAX_ENTITY_ROWS + 1}
) UNION ALL (
    SELECT name, kind::text, value, NULL, created FROM ringward.attributes WHERE {_OF_ENTITY}
    ORDER BY name, expired LIMIT {MAX_ENTITY_ROWS + 1}
)) AS found
"""  # noqa: S608 - names are constants


class PostgresVersionReader:
    """Implements ``VersionReader`` except for heads. A name that can't be stored finds nothing."""

    def __init__(self, writer: Pool, reads: SnapshotReads, heads: HeadReader) -> None:
        self._writer = writer
        self._reads = reads
        self._heads = heads
        self._batcher = KeyedStatementBatcher(self._read_entities, at_once=1, most=_ENTITIES_PER_STATEMENT)

    async def count(self, tenant: str, limit: int) -> int:
        """See ``VersionReader.count_versions``."""
        ((count,),) = await self._writer.fetch(_COUNT, _or_null(tenant), limit)
        return int(count)

    async def scan(self, tenant: str, snapshot: Snapshot) -> AsyncGenerator[Versions]:
        """See ``VersionReader.scan_versions``."""
        for table, size in ((TUPLES, _TUPLES_PER_PAGE), (ATTRIBUTES, _ATTRIBUTES_PER_PAGE)):
            statement, key = _page_statement(table), table.indexes[0].columns
            after: list[object] = [*("" for _ in key), 0]
            while rows := await self._reads.fetch(snapshot, statement, _or_null(tenant), size, *after):
                if table is TUPLES:
                    page = Versions(tuples=[row[:8] for row in rows])
                else:
                    page = Versions(attributes=[attribute_version_of(row[:7]) for row in rows])
                yield raised_versions(page, self._heads.id_offset)
                if len(rows) < size:
                    break
                after = [rows[-1][column] for column in (*key, "expired")]

    async def read(self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]) -> Sequence[Versions | None]:
        """See ``VersionReader.read_versions``."""
        found: list[Versions | None] = []
        for start in range(0, len(entities), _ENTITIES_PER_STATEMENT):
            some = await self._batcher.ask((tenant, snapshot), entities[start : start + _ENTITIES_PER_STATEMENT])
            assert some is not None, "each entity has a limit of its own"
            found += some
        return found

    async def _read_entities(
        self, scope: tuple[str, Snapshot], entities: Sequence[EntityRef]
    ) -> Sequence[Versions | None]:
        tenant, snapshot = scope
        asked = [entity for entity in dict.fromkeys(entities) if is_searchable(*entity)]
        types, ids = [entity[0] for entity in asked], [entity[1] for entity in asked]
        rows = await self._reads.fetch(snapshot, _ENTITIES, _or_null(tenant), types, ids)
        offset = self._heads.id_offset
        found: dict[EntityRef, tuple[list[TupleVersion], list[AttributeVersion]]] = {one: ([], []) for one in entities}
        for row in rows:
            place, name, first, second, third, created = row[:6]
            entity_type, entity_id = entity = asked[place - 1]
            if third is None:
                value = decode_value(int(first), second)
                found[entity][1].append((entity_type, entity_id, name, value, created + offset, 0))
            else:
                found[entity][0].append((entity_type, entity_id, name, first, second, third, created + offset, 0))
        return [
            Versions(tuples, attributes) if len(tuples) + len(attributes) <= MAX_ENTITY_ROWS else None
            for tuples, attributes in map(found.__getitem__, entities)
        ]


def _page_statement(table: Table) -> str:
    """Return the statement for a page. Parameters: $2 the tenant, $3 the size, then the key to start behind.

    The subquery hides the size from the planner, which would sort the tenant if it expected fewer rows than that.
    """
    key = (*table.indexes[0].columns, "expired")
    return f"""
    SELECT {", ".join(table.columns)}, created,
        CASE WHEN pg_visible_in_snapshot(expired, {{at}}) THEN expired ELSE '0' END AS seen_expired, expired
    FROM ringward.{table.name}
    WHERE tenant = $2 AND ({", ".join(key)}) > ({", ".join(f"${4 + place}" for place in range(len(key)))})
        AND pg_visible_in_snapshot(created, {{at}})
    ORDER BY {", ".join(key)} LIMIT (SELECT $3::int)
    """  # noqa: S608 - names are constants


def _or_null(tenant: str) -> str | None:
    return tenant if is_searchable(tenant) else None

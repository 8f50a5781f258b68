"""Reads row versions at a snapshot: all of some entity types page by page, or those of single entities.

A scan follows the index by entity, and each page starts behind the last key of the one before. The key ends with the
expiry, which may be set during the scan. That moves no row across a page boundary: the transactions that change one
item have increasing ids, so its live version stays its last when it expires.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Iterable, Mapping, Sequence

import asyncpg

from ringward.model.errors import SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import in_slices
from ringward.storage.encoding import decode_value
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.head_query import GAP, GAP_CHANGES
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import LIVE, raised, snapshot_of, visible, wire_of
from ringward.storage.statement_batcher import KeyedStatementBatcher
from ringward.storage.tables import ATTRIBUTES, COSTLY_SORT, TUPLES, Table
from ringward.storage.versions import (
    ALL_TYPES,
    CHANGES_PER_PAGE,
    MAX_ENTITY_ROWS,
    AttributeVersion,
    Gap,
    TupleVersion,
    TypeRange,
    VersionPage,
    Versions,
    unpack_ids,
)

_ATTRIBUTES_PER_PAGE = 1000  # values may be long
_ENTITIES_PER_STATEMENT = 500
_PAGES_PER_SLICE = 200
_ENTRIES_PER_EXPIRY_PAGE = 50_000  # some 50 ms of the server

_NUL = "decode('00', 'hex')"


def _joined(texts: Iterable[str]) -> str:
    """Return the SQL for the first six columns of a ``VersionPage``."""
    return ", ".join(f"string_agg(textsend({text}), {_NUL}) || {_NUL} AS texts_{n}" for n, text in enumerate(texts))


# The first columns of a statement about a gap, which prove that none of its rows was removed.
_PROOF = f"""
snapshot, {TIMELINE} AS timeline, id_offset,
EXISTS (SELECT FROM ringward.deletions_of_tenants WHERE tenant = $1 AND NOT pg_visible_in_snapshot(id, $2))
"""
_CHANGED = f"({GAP_CHANGES}) AS changed (text_0, text_1, text_2, kind, id, relation, created, expired)"

# Parameters: those of GAP, $4 the most rows, $5 the most bytes, $6 the entity types or null. No index orders
# the rows of a transaction, so one statement returns them all. Finding them is quick, and joining them into pages is
# not, so that begins only if they are few enough. Not even that is needed if a transaction has recorded too many.
_CHANGED_PAGES = f"""
WITH {GAP}, recorded AS MATERIALIZED (
    SELECT EXISTS (
        SELECT FROM gap, jsonb_each_text(changed_types) WHERE $6::text[] IS NULL OR key = ANY ($6)
        GROUP BY id HAVING sum(value::bigint) > $4::bigint
    ) AS has_too_many_rows
), found AS MATERIALIZED (
    SELECT * FROM {_CHANGED.format("NOT (TABLE recorded)")}
    WHERE $6::text[] IS NULL OR text_0 = ANY ($6) LIMIT (SELECT $4::bigint + 1)
), size AS MATERIALIZED (
    SELECT (TABLE recorded) OR count(*) > $4::bigint AS has_too_many_rows FROM found
), pages AS MATERIALIZED (
    SELECT {_joined(f"text_{place}" for place in range(6))},
        string_agg(xid8send(created), '') AS created, string_agg(xid8send(expired), '') AS expired
    FROM (
        SELECT text_0, text_1, text_2, CASE WHEN relation IS NULL THEN '' ELSE kind END AS text_3,
            CASE WHEN relation IS NULL THEN kind || ':' || id ELSE id END AS text_4, coalesce(relation, '') AS text_5,
            created, expired, (row_number() OVER () - 1) / {CHANGES_PER_PAGE} AS page
        FROM found WHERE NOT (TABLE size)
    ) AS numbered GROUP BY page
), proof AS MATERIALIZED (
    SELECT {_PROOF}, (TABLE size) OR (
        SELECT sum({" + ".join(f"length(texts_{place})" for place in range(6))} + 2 * length(created)) > $5::bigint
        FROM pages
    ) AS is_too_many
    FROM {HORIZON}
)
SELECT proof.*, pages.* FROM proof LEFT JOIN pages ON NOT is_too_many
"""  # noqa: S608 - names are constants

# Parameters: those of GAP, $4 the most rows. Checks wait for this, so large transactions have counted their own rows.
_CHANGED_TYPES = f"""
WITH {GAP} SELECT {_PROOF}, counted.* FROM {HORIZON} LEFT JOIN (
    SELECT text_0, sum(count)::bigint FROM (
        (SELECT text_0, 1 AS count FROM {_CHANGED.format("changed_types IS NULL")} LIMIT (SELECT $4::bigint + 1))
        UNION ALL SELECT key, value::int FROM gap, jsonb_each_text(changed_types)
    ) AS found GROUP BY 1
) AS counted ON true
"""  # noqa: S608 - names are constants

# Parameters: $1 the tenant, $2 the limit, $3 and $4 the range of types. Each step to the next type is one descent into
# the index by entity; the orders keep the planner to that index.
_FIRST_TYPE = "least({})".format(
    ", ".join(
        f"(SELECT entity_type FROM ringward.{table.name} WHERE tenant = $1 AND entity_type {{0}} AND entity_type < $4"  # noqa: S608
        " ORDER BY entity_type, entity_id LIMIT 1)"
        for table in (TUPLES, ATTRIBUTES)
    )
)
_OF_TYPE = f"tenant = $1 AND entity_type = found AND expired = '{LIVE}' ORDER BY entity_id LIMIT (SELECT $2::bigint)"
_COUNT = f"""
WITH RECURSIVE types (found) AS (
    SELECT {_FIRST_TYPE.format(">= $3")}
    UNION ALL SELECT {_FIRST_TYPE.format("> found")} FROM types WHERE found IS NOT NULL
)
SELECT found, (SELECT count(*) FROM (
    (SELECT FROM ringward.tuples WHERE {_OF_TYPE}) UNION ALL (SELECT FROM ringward.attributes WHERE {_OF_TYPE}) LIMIT $2
) AS live) FROM types WHERE found IS NOT NULL
"""  # noqa: S608 - names are constants


def _of_entity(table: Table) -> str:
    """Return the SQL from FROM on for the visible rows of an entity, which is one descent into the index by entity."""
    search = table.indexes[0].search(["$2", "line.entity_type", "line.entity_id"])
    return f"FROM ringward.{table.name} {COSTLY_SORT} WHERE {visible('{at}')} AND {search} LIMIT {MAX_ENTITY_ROWS + 1}"


# Attributes have no subject relation.
_ENTITIES = f"""
SELECT place, found.* FROM unnest($3::text[], $4::text[]) WITH ORDINALITY AS line (entity_type, entity_id, place)
CROSS JOIN LATERAL (
    (SELECT relation, subject_type, subject_id, subject_relation, created {_of_entity(TUPLES)})
    UNION ALL (SELECT name, kind::text, value, NULL, created {_of_entity(ATTRIBUTES)})
) AS found
"""  # noqa: S608 - names are constants


class PostgresVersionReader:
    """Implements ``VersionReader`` except for heads.

    A name that can't be stored finds nothing.
    """

    def __init__(self, writer: Pool, reads: SnapshotReads, heads: HeadReader) -> None:
        self._writer = writer
        self._reads = reads
        self._heads = heads
        self._batcher = KeyedStatementBatcher(self._read_entities, at_once=1, max_size=_ENTITIES_PER_STATEMENT)

    async def count(self, tenant: str, limit: int, types: TypeRange = ALL_TYPES) -> Mapping[str, int]:
        """See ``VersionReader.count_versions``."""
        return {row[0]: row[1] for row in await self._writer.fetch(_COUNT, _or_null(tenant), limit, *types) if row[1]}

    async def scan_expiries(self, tenant: str, types: TypeRange, *, per_entity: int) -> AsyncGenerator[Sequence[int]]:
        """See ``VersionReader.scan_expiries``."""
        for table in (TUPLES, ATTRIBUTES):
            statement = _expiries_statement(table)
            after = [types.first, *("" for _ in table.indexes[0].columns[1:])]
            while after:
                arguments = (_or_null(tenant), _ENTRIES_PER_EXPIRY_PAGE, per_entity, types.end, *after)
                ((expiries, after),) = await self._writer.fetch(statement, *arguments)
                ids = unpack_ids(expiries or b"")
                offset = self._heads.id_offset
                yield [xid + offset for xid in ids] if offset else ids

    async def scan(
        self, tenant: str, snapshot: Snapshot, size: int = 2000, types: TypeRange = ALL_TYPES, *, expired_from: int = 0
    ) -> AsyncGenerator[VersionPage]:
        """See ``VersionReader.scan_versions``."""
        for table, limit in ((TUPLES, size), (ATTRIBUTES, min(size, _ATTRIBUTES_PER_PAGE))):
            statement = _page_statement(table)
            key = [*map(table.columns.index, table.indexes[0].columns)]
            after: list[object] = [types.first, *("" for _ in key[1:]), 0]
            scope = (_or_null(tenant), limit, types.end, expired_from)
            while rows := await self._reads.fetch(snapshot, statement, *scope, *after):
                page = VersionPage(*rows[0][:8])
                count, last_expiry = rows[0][8:10]
                yield page.raised(self._heads.id_offset)
                if count < limit:
                    break
                # The next page starts after the last row, whose key is the last NUL-terminated text of each column.
                last_key = [_last_text(page[column]) for column in key]
                after = [*last_key, last_expiry]

    async def read_changes(
        self, tenant: str, gap: Gap, *, max_rows: int, max_bytes: int, types: Collection[str] | None = None
    ) -> Sequence[VersionPage] | None:
        """See ``IndexedStore.read_changes``."""
        offset = self._heads.id_offset
        wanted = None if types is None else list(types)
        rows = await self._fetch_gap(_CHANGED_PAGES, tenant, gap, max_rows, max_bytes, wanted)
        is_too_many = rows[0][4]
        # The statement compares the sum of the pages' sizes, which is null if there are no changes.
        if is_too_many is None:
            return ()
        pages: list[VersionPage] = []
        async for some in in_slices(() if is_too_many else rows, _PAGES_PER_SLICE):
            pages += (VersionPage(*row[5:]).raised(offset) for row in some)
        return pages or None

    async def count_changes(self, tenant: str, gap: Gap, *, max_rows: int) -> Mapping[str, int] | None:
        """See ``VersionReader.count_changes``."""
        rows = await self._fetch_gap(_CHANGED_TYPES, tenant, gap, max_rows)
        counts = {row[4]: row[5] for row in rows if row[5]}
        return counts if sum(counts.values()) <= max_rows else None

    async def _fetch_gap(self, statement: str, tenant: str, gap: Gap, *more: object) -> Sequence[asyncpg.Record]:
        """Run a statement whose rows begin with ``_PROOF``.

        Raises SnapshotExpired unless the proof shows that all changes of the gap are still there.
        """
        offset = self._heads.id_offset
        first, last = (wire_of(raised(snapshot, -offset)) for snapshot in (gap.since, gap.until.snapshot))
        rows = await self._writer.fetch(statement, _or_null(tenant), first, last, *more)
        horizon, timeline, stored_offset, is_deleted = rows[0][:4]
        is_collected = not gap.since.covers(raised(snapshot_of(horizon), offset))
        # The rows are complete only on the same timeline, with the same offset, and without a deletion of the tenant.
        if is_collected or timeline != gap.until.timeline or stored_offset != offset or is_deleted:
            raise SnapshotExpired(f"the changes of tenant {tenant!r} after transaction {gap.since.xmax - 1} are gone")
        return rows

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
        types = [entity[0] for entity in asked]
        ids = [entity[1] for entity in asked]
        rows = await self._reads.fetch(snapshot, _ENTITIES, _or_null(tenant), types, ids)
        offset = self._heads.id_offset
        found: dict[EntityRef, tuple[list[TupleVersion], list[AttributeVersion]]] = {one: ([], []) for one in entities}
        for row in rows:
            place, name, first, second, third, created = row[:6]
            entity_type, entity_id = entity = asked[place - 1]
            # Only attributes have null in place of the subject relation.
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
    """Return the statement for a page.

    Its parameters are $2 the tenant, $3 the size, $4 the type to end before, $5 ``expired_from``, and then the key to
    start after.

    The subquery hides the size from the planner, which would sort the tenant if it expected fewer rows than that.
    """
    key = (*table.indexes[0].columns, "expired")
    texts = table.columns if table is TUPLES else (*key[:3], "''", "kind || ':' || value", "''")
    expired_from = f"(SELECT greatest($5::bigint - id_offset, 0)::text::xid8 FROM {HORIZON})"  # noqa: S608 - a constant
    return f"""
    SELECT {_joined(texts)}, string_agg(xid8send(created), '') AS created,
        string_agg(xid8send(CASE WHEN pg_visible_in_snapshot(expired, {{at}}) THEN expired ELSE '0' END), '') AS seen,
        count(*) AS count, (array_agg(expired))[count(*)] AS last_expiry
    FROM (
        SELECT {", ".join(table.columns)}, created, expired FROM ringward.{table.name}
        WHERE tenant = $2 AND ({", ".join(key)}) > ({", ".join(f"${6 + place}" for place in range(len(key)))})
            AND entity_type < $4 AND expired >= least({expired_from}, pg_snapshot_xmin({{at}}))
            AND pg_visible_in_snapshot(created, {{at}})
            AND (expired >= {expired_from} OR NOT pg_visible_in_snapshot(expired, {{at}}))
        ORDER BY {", ".join(key)} LIMIT (SELECT $3::int)
    ) AS page HAVING count(*) > 0
    """  # noqa: S608 - names are constants


def _expiries_statement(table: Table) -> str:
    """Return the statement for a page of expiries and its last key, which is null at the end.

    Its parameters are $1 the tenant, $2 the number of index entries to read, $3 the most expiries of an entity, $4 the
    type to end before, and then the key to start after.
    """
    columns = table.indexes[0].columns
    key = ", ".join(columns)
    after = ", ".join(f"${5 + place}" for place in range(len(columns)))
    entries = (
        f"FROM ringward.{table.name} WHERE tenant = $1 AND ({key}) > ({after}) AND entity_type < $4 ORDER BY {key}"
    )
    return f"""
    SELECT (
        SELECT string_agg(expiries, '') FROM (
            SELECT substr(string_agg(xid8send(expired), ''), 1, 8 * least($3::bigint, $2::int)::int) AS expiries
            FROM (SELECT entity_type, entity_id, expired {entries}, expired LIMIT (SELECT $2::int)) AS page
            WHERE expired < '{LIVE}' GROUP BY entity_type, entity_id
        ) AS of_entities
    ), (SELECT ARRAY[{key}] FROM (SELECT {key} {entries}, expired OFFSET (SELECT $2::int - 1) LIMIT 1) AS last)
    """  # noqa: S608 - names are constants


def _last_text(column: bytes) -> str:
    """Return the last of the NUL-terminated texts in a column of a ``VersionPage``."""
    return column[column.rfind(0, 0, -1) + 1 : -1].decode()


def _or_null(tenant: str) -> str | None:
    return tenant if is_searchable(tenant) else None

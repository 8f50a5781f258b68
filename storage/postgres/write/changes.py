"""Builds the statements that change tuples and attributes in one transaction, many rows at a time.

The transaction holds the locks on everything it changes (``locks.py``). So no other transaction changes these rows
meanwhile, and every live row it finds was created by a transaction with a lower id.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, TypeVar

import asyncpg

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.changes import last_values
from ringward.storage.encoding import encode_value
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.write.filters import live_matching
from ringward.storage.reads import AttributeFilter, DataFilter
from ringward.storage.schedule import PENDING, SCHEDULE
from ringward.storage.tables import TUPLES, restriction_of, table_of

T = TypeVar("T")

# Identities are given out in the order of writing, which is what pages and the feed are sorted by.
_WRITE_TUPLES = """
INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
SELECT $1, entity_type, entity_id, relation, subject_type, subject_id, subject_relation
FROM unnest($2::text::text[], $3::text::text[], $4::text::text[], $5::text::text[], $6::text::text[], $7::text::text[])
    WITH ORDINALITY AS written (entity_type, entity_id, relation, subject_type, subject_id, subject_relation, place)
WHERE {guard} ORDER BY place
ON CONFLICT (tenant, entity_type, entity_id, relation, subject_relation, subject_type, subject_id, expired) DO NOTHING
"""
_WRITE_ATTRIBUTES = """
INSERT INTO ringward.attributes (tenant, entity_type, entity_id, name, kind, value)
SELECT $1, entity_type, entity_id, name, kind, value
FROM unnest($2::text[], $3::text[], $4::text[], $5::smallint[], $6::text[]) WITH ORDINALITY
    AS written (entity_type, entity_id, name, kind, value, place)
WHERE {guard} ORDER BY place
"""
# LIMIT makes each key one descent into an index; without it a planner without statistics reads the whole table.
# Only the index by entity has that order, and sorting is disabled: by old statistics, others may seem as cheap.
_LIVE_TUPLES = f"""
SELECT live.*
FROM unnest($2::text[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[])
    AS gone (entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
CROSS JOIN LATERAL (
    SELECT * FROM ringward.tuples
    WHERE tenant = $1 AND entity_type = gone.entity_type AND entity_id = gone.entity_id AND relation = gone.relation
        AND subject_relation = gone.subject_relation AND subject_type = gone.subject_type
        AND subject_id = gone.subject_id AND expired >= '{LIVE}'
    ORDER BY expired LIMIT 1
) AS live
"""  # noqa: S608 - names are constants
_LIVE_ATTRIBUTES = f"""
SELECT live.*
FROM unnest($2::text[], $3::text[], $4::text[]) AS gone (entity_type, entity_id, name)
CROSS JOIN LATERAL (
    SELECT * FROM ringward.attributes
    WHERE tenant = $1 AND entity_type = gone.entity_type AND entity_id = gone.entity_id AND name = gone.name
        AND expired >= '{LIVE}'
    ORDER BY expired LIMIT 1
) AS live
"""  # noqa: S608 - names are constants

# No snapshot sees a row that one transaction writes and deletes, so it is removed; others are kept for old snapshots.
_FORGET = """
DELETE FROM ringward.{table}
WHERE tenant = $1 AND {{guard}}
    AND id = ANY (ARRAY(SELECT id FROM ({live}) AS own WHERE created = pg_current_xact_id()))
"""
# An update by primary key, written as an upsert in which every row conflicts: a conflict is always found through the
# key's index. An UPDATE planned while the table was small reads all rows of the tenant, even once for each key.
_EXPIRE = """
INSERT INTO ringward.{table} OVERRIDING SYSTEM VALUE SELECT DISTINCT ON (id) * FROM ({live}) AS live WHERE {{guard}}
ON CONFLICT (tenant, id) DO UPDATE SET expired = pg_current_xact_id()
"""
_FORGET_TUPLES = _FORGET.format(table="tuples", live=_LIVE_TUPLES)
_EXPIRE_TUPLES = _EXPIRE.format(table="tuples", live=_LIVE_TUPLES)
_FORGET_ATTRIBUTES = _FORGET.format(table="attributes", live=_LIVE_ATTRIBUTES)
_EXPIRE_ATTRIBUTES = _EXPIRE.format(table="attributes", live=_LIVE_ATTRIBUTES)

USE_INDEXES = "SET LOCAL enable_seqscan = off; SET LOCAL jit = off;"  # a disabled scan's cost would trigger the JIT
PLAN_FOR_FILTERS = f"{USE_INDEXES} SET LOCAL plan_cache_mode = force_custom_plan;"
"""SQL to run before statements with filters. A plan cached while the table was small might scan the whole tenant."""

COUNT_DELETED = "SELECT count(*) FROM changed WHERE is_item"
"""SQL for how many items the statement ``changed`` has deleted by filter."""

_NO_SORT = "SET LOCAL enable_sort = off;"
FIND_BY_KEY = USE_INDEXES + _NO_SORT
"""SQL to run before statements that look up rows by key, and choose their index by its order."""

_ROWS_PER_STATEMENT = 1000  # what the event loop encodes in about a millisecond


class ChangeStatement(NamedTuple):
    """A statement that changes rows of the tenant ``$1``.

    Attributes:
        template: SQL that changes nothing unless the condition put in place of ``{guard}`` holds.
        arguments: The parameters from ``$2`` on.
        is_counted: Whether it returns the column that ``COUNT_DELETED`` reads.
    """

    template: str
    arguments: Sequence[object]
    is_counted: bool = False


async def execute_changes(connection: asyncpg.Connection, tenant: str, changes: Iterable[ChangeStatement]) -> int:
    """Run statements in order; return how many items they deleted by filter."""
    deleted = 0
    for template, arguments, is_counted in changes:
        statement = template.format(guard="true")
        if is_counted:
            deleted += await connection.fetchval(f"WITH changed AS ({statement}) {COUNT_DELETED}", tenant, *arguments)
        else:
            await connection.execute(statement, tenant, *arguments)
    return deleted


def planner_settings(change: AtomicChange) -> str:
    """Return SQL to run before the statements of a change, in their transaction; empty if none looks up rows.

    Plans are cached. One made for a table that was analysed while nearly empty would keep scanning it as it grows.
    """
    if change.preconditions or change.deletes:
        return PLAN_FOR_FILTERS + _NO_SORT
    looks_up = any(each.attributes_written or each.attributes_deleted or each.tuples_deleted for each in change.writes)
    return FIND_BY_KEY if looks_up else ""


def changeset_statements(changesets: Sequence[Changeset]) -> Iterator[ChangeStatement]:
    """Yield the statements that apply changesets in order."""
    builder = _StatementBuilder()
    for changes in changesets:
        if changes.tuples_written:
            yield from builder.write_tuples(changes.tuples_written)
        if changes.attributes_written:
            yield from builder.write_attributes(changes.attributes_written)
        if changes.tuples_deleted:
            yield from builder.delete_tuples(changes.tuples_deleted)
        if changes.attributes_deleted:
            yield from builder.delete_attributes(changes.attributes_deleted)


def deletion_statements(deletions: Sequence[Deletion]) -> Iterator[ChangeStatement]:
    """Yield the statements for deletions, which must run before the transaction creates rows.

    Deletions that name a single row share statements.
    """
    keys = [_single_key(each.where) for each in deletions]
    for kind, template in ((RelationTuple, _EXPIRE_TUPLES), (EntityAttribute, _EXPIRE_ATTRIBUTES)):
        for part in _parts([key for key in keys if key and isinstance(key, kind) and is_searchable(*key)]):
            yield _over_rows(f"{template} RETURNING true AS is_item", part)._replace(is_counted=True)
    yield from (expiry_statement(*each) for each, key in zip(deletions, keys, strict=True) if key is None)


def expiry_statement(
    where: DataFilter, kept: Sequence[RelationTuple] = (), *, of_times: bool = False
) -> ChangeStatement:
    """Return the statement that deletes what matches a filter, except ``kept``.

    It must run before the transaction creates rows.

    Args:
        of_times: Delete from the schedule instead. Only pending rows count as deleted items there, since the others
            have a tuple that is counted.
    """
    is_item = f"state = '{PENDING}'" if of_times else "true"
    table, more = (SCHEDULE, ", due_at = NULL") if of_times else (table_of(where), "")
    condition, arguments = live_matching(restriction_of(where))
    if kept:
        lists = ", ".join(f"${len(arguments) + 2 + place}::text[]" for place in range(len(TUPLES.columns)))
        condition += f" AND ({', '.join(TUPLES.columns)}) NOT IN (SELECT * FROM unnest({lists}))"  # noqa: S608 - constants
        arguments += zip(*kept, strict=True)
    return ChangeStatement(
        f"UPDATE ringward.{table.name} SET expired = pg_current_xact_id(){more}"  # noqa: S608 - names are constants
        f" WHERE {condition} AND {{guard}} RETURNING {is_item} AS is_item",
        arguments,
        is_counted=True,
    )


def _single_key(where: DataFilter) -> RelationTuple | EntityAttribute | None:
    """Return the key of the one row that a filter names; None if it may match several."""
    if isinstance(where, AttributeFilter) and where.entity_type and len(where.entity_ids) == len(where.names) == 1:
        return EntityAttribute(where.entity_type, where.entity_ids[0], where.names[0])
    return where if isinstance(where, RelationTuple) else None


class _StatementBuilder:
    """Builds the statements of one transaction, and tracks whether it may have to delete rows that it created."""

    def __init__(self) -> None:
        self._has_tuples = False
        self._has_attributes = False

    def write_tuples(self, tuples: Sequence[RelationTuple]) -> Iterator[ChangeStatement]:
        for part in _parts(tuples):
            yield ChangeStatement(_WRITE_TUPLES, [*map(_array_literal, zip(*part, strict=True))])
            self._has_tuples = True

    def write_attributes(self, attributes: Iterable[Attribute]) -> Iterator[ChangeStatement]:
        last = last_values(attributes)
        # A new value replaces the old one, whose row must expire first: only one live row may have the key.
        yield from self.delete_attributes(tuple(last))
        for part in _parts([(*key, *encode_value(value)) for key, value in last.items()]):
            yield _over_rows(_WRITE_ATTRIBUTES, part)
            self._has_attributes = True

    def delete_tuples(self, tuples: Sequence[RelationTuple]) -> Iterator[ChangeStatement]:
        for part in _parts(tuples):
            if self._has_tuples:
                yield _over_rows(_FORGET_TUPLES, part)
            yield _over_rows(_EXPIRE_TUPLES, part)

    def delete_attributes(self, keys: Sequence[EntityAttribute]) -> Iterator[ChangeStatement]:
        for part in _parts(keys):
            if self._has_attributes:
                yield _over_rows(_FORGET_ATTRIBUTES, part)
            yield _over_rows(_EXPIRE_ATTRIBUTES, part)


def _over_rows(template: str, rows: Sequence[Sequence[object]]) -> ChangeStatement:
    """Return a statement that takes rows column by column."""
    return ChangeStatement(template, tuple(zip(*rows, strict=True)))


def _array_literal(texts: Sequence[str]) -> str:
    """Return texts without NUL as the literal of an array.

    The driver's own encoding takes ten times as long, and locks are held meanwhile.
    """
    return '{"' + "\0".join(texts).replace("\\", "\\\\").replace('"', '\\"').replace("\0", '","') + '"}'


def _parts(rows: Sequence[T]) -> Iterator[Sequence[T]]:
    for start in range(0, len(rows), _ROWS_PER_STATEMENT):
        yield rows[start : start + _ROWS_PER_STATEMENT]

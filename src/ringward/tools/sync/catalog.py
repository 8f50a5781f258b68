"""Describes the application's tables, from PostgreSQL's catalog."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name
from ringward.sdk.outbox.tables import quoted
from ringward.tools.sync.connections import BlockingConnection

_TABLE = """
SELECT c.oid, nspname::text, relname::text, relkind IN ('r', 'p')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass($1)
"""
_NAMES = "SELECT relname::text FROM pg_class WHERE relkind IN ('r', 'p') AND pg_table_is_visible(oid)"
_COLUMNS = """
WITH RECURSIVE types (number, id, is_array) AS (
  SELECT attnum, atttypid, false FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
  UNION ALL
  SELECT number, CASE WHEN typtype = 'd' THEN typbasetype ELSE typelem END, is_array OR typtype <> 'd'
  FROM types JOIN pg_type ON oid = id WHERE typtype = 'd' OR typcategory = 'A'
)
SELECT attname::text, CASE WHEN typtype = 'e' THEN 'enum' ELSE typname::text END, is_array, NOT attnotnull,
  typname = 'citext' OR EXISTS (SELECT FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic),
  EXISTS (SELECT FROM pg_index WHERE indrelid = $1 AND indisunique AND indnkeyatts = 1 AND indkey[0] = attnum
          AND indpred IS NULL),
  ARRAY(SELECT coalesce((SELECT a.attname::text FROM pg_attribute a WHERE a.attrelid = $1 AND a.attnum = indkey[0]), '')
        FROM pg_index WHERE indrelid = $1 AND number IN (indkey[0], indkey[1])),
  ARRAY(SELECT confrelid FROM pg_constraint WHERE conrelid = $1 AND contype = 'f' AND number = ANY (conkey))
FROM types JOIN pg_type t ON t.oid = id JOIN pg_attribute ON attrelid = $1 AND attnum = number
WHERE typtype <> 'd' AND typcategory <> 'A'
"""


class CatalogColumn(NamedTuple):
    """A column.

    Attributes:
        type: PostgreSQL's name for the type of the values or of their elements, such as ``int4``; or ``enum``.
        is_caseless: Whether different texts may be equal.
        indexed_after: The first column of each index in which this one is the first or the second.
        references: The ids of the tables that its foreign keys refer to.
    """

    name: str
    type: str
    is_array: bool
    is_nullable: bool
    is_caseless: bool
    is_unique: bool
    indexed_after: Sequence[str]
    references: Sequence[int]


class CatalogTable(NamedTuple):
    """A table."""

    id: int
    schema: str
    name: str
    columns: Mapping[str, CatalogColumn]

    @property
    def sql(self) -> str:
        """Its name in a statement."""
        return quoted(self.schema, self.name)

    def column(self, name: str) -> CatalogColumn:
        """Return a column, or raise InvalidRequest."""
        if name not in self.columns:
            raise InvalidRequest(f"the table {self.name} has no column {name!r}{_hint(name, [*self.columns])}")
        return self.columns[name]


def read_table(connection: BlockingConnection, name: str) -> CatalogTable:
    """Return the table ``NAME`` or ``SCHEMA.NAME``, or raise InvalidRequest."""
    found = connection.fetch(_TABLE, quoted(*name.split(".", 1)))
    if not found:
        names = [each for (each,) in connection.fetch(_NAMES)]
        raise InvalidRequest(f"the database has no table {name!r}{_hint(name, names)}")
    table_id, schema, table, is_table = found[0]
    if not is_table:
        raise InvalidRequest(f"{name} is not a table, so no trigger sees its changes; use `ringward reconcile` for it")
    columns = map(CatalogColumn._make, connection.fetch(_COLUMNS, table_id))
    return CatalogTable(table_id, schema, table, {each.name: each for each in columns})


def _hint(name: str, names: Sequence[str]) -> str:
    by_lower = {each.lower(): each for each in names}
    near = by_lower.get(name.lower()) or closest_name(name, names)
    return f"; did you mean {near!r}?" if near else ""

"""Counts the rows that a new schema version must not orphan or revive, inside the transaction that stores it.

Both stores run the same statement. It puts rows that every schema treats alike into one group, so no row leaves the
database, and the caller judges each group by a sample.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.storage.base import RowGroup
from ringward.storage.encoding import attribute_of
from ringward.storage.reads import DataFilter
from ringward.storage.schedule import PENDING, SCHEDULE
from ringward.storage.tables import ATTRIBUTES, TUPLES, Table, table_of

_OF_TUPLES = f"""
SELECT entity_type, min(entity_id), relation, subject_type, min(subject_id), subject_relation, count(*) FROM {{}}
GROUP BY entity_type, relation, subject_type, subject_relation, subject_id = '{WILDCARD}'
"""  # noqa: S608 - a constant
_OF_ATTRIBUTES = """
SELECT entity_type, min(entity_id), name, kind, min(value), count(*) FROM {}
GROUP BY entity_type, name, kind, value IN ('false', '""', '0', '0.0', '-0.0', '[]')
"""


def tables_to_group(where: DataFilter) -> Sequence[tuple[Table, str]]:
    """Return the tables that have the live and the pending rows of a filter, each with SQL to add to its condition."""
    if table_of(where) is ATTRIBUTES:
        return [(ATTRIBUTES, "")]
    return [(TUPLES, ""), (SCHEDULE, f" AND state = '{PENDING}'")]


def grouping(table: Table, rows: str) -> str:
    """Return the statement that groups rows, given the SQL that selects them, from after ``FROM``."""
    return (_OF_ATTRIBUTES if table is ATTRIBUTES else _OF_TUPLES).format(rows)


def groups_of(table: Table, result: Iterable[Iterable[Any]]) -> list[RowGroup]:
    """Return the groups in the result of ``grouping``."""
    sample_of = attribute_of if table is ATTRIBUTES else RelationTuple._make
    return [RowGroup(sample_of(columns), size) for *columns, size in result]

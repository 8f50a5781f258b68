"""The tables of tuples and attributes as both stores have them: columns, indexes, and filters on them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ringward.model.tuples import RelationTuple
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter

Restriction = Mapping[str, Sequence[str]]
"""Columns and the values allowed in each; none of the lists is empty."""

COSTLY_SORT = "CROSS JOIN generate_series(1, (SELECT 1)) AS once"
"""SQL for PostgreSQL, to follow a table: makes the planner take the index that has the order of the statement.

Without statistics, the planner expects one row from any index that begins with the tenant and the type, and sorting one
row is free. So it takes the index with the fewest levels, even if each search then reads the whole type. This join has
one row, but the planner expects a thousand.
"""


class Index(NamedTuple):
    """An index that starts with the tenant and then these columns.

    The second of them is an id, for which a filter may give a list of values.
    """

    name: str
    columns: tuple[str, ...]

    def search(self, values: Sequence[str]) -> str:
        """Return the SQL after WHERE for the rows that have these values in the tenant and the leading columns.

        The last value is given as a range, so that its column remains in the order, which then no other index has.
        PostgreSQL may still read another index and sort, unless sorting is disabled or ``COSTLY_SORT`` is joined.
        """
        *equal, (last, value) = zip(("tenant", *self.columns), values, strict=False)
        tests = [*(f"{column} = {each}" for column, each in equal), f"{last} BETWEEN {value} AND {value}"]
        return f"{' AND '.join(tests)} ORDER BY {', '.join(self.columns[self.columns.index(last) :])}"


class Table(NamedTuple):
    """A table with a row for each version of an item.

    Attributes:
        columns: The columns that make up the item, in order.
        scan_indexes: Further indexes, which only ``paging.py`` and ``key_scans.py`` choose from.
    """

    name: str
    columns: tuple[str, ...]
    indexes: tuple[Index, ...]
    scan_indexes: tuple[Index, ...] = ()

    def indexes_for(self, restriction: Restriction) -> Sequence[Index]:
        """Return the indexes that narrow a search by their first two columns: a type and ids."""
        return [index for index in self.indexes if all(column in restriction for column in index.columns[:2])]


TUPLES = Table(
    name="tuples",
    columns=("entity_type", "entity_id", "relation", "subject_type", "subject_id", "subject_relation"),
    indexes=(
        Index(
            "tuples_by_entity",
            ("entity_type", "entity_id", "relation", "subject_relation", "subject_type", "subject_id"),
        ),
        Index(
            "tuples_by_subject",
            ("subject_type", "subject_id", "subject_relation", "entity_type", "relation", "entity_id"),
        ),
    ),
)
ATTRIBUTES = Table(
    name="attributes",
    columns=("entity_type", "entity_id", "name", "kind", "value"),
    indexes=(Index("attributes_by_entity", ("entity_type", "entity_id", "name")),),
    scan_indexes=(Index("attributes_by_name", ("entity_type", "name", "entity_id")),),
)


def table_of(where: DataFilter) -> Table:
    """Return the table whose rows a filter selects."""
    return ATTRIBUTES if isinstance(where, AttributeFilter) else TUPLES


def restriction_of(where: DataFilter) -> Restriction:
    """Return what a filter allows in each column that it restricts."""
    if isinstance(where, RelationTuple):
        return {column: (value,) for column, value in zip(TUPLES.columns, where, strict=True)}
    if isinstance(where, TupleFilter):
        parts = {
            "entity_type": _as_values(where.entity_type),
            "entity_id": where.entity_ids,
            "relation": _as_values(where.relation),
            "subject_type": _as_values(where.subject_type),
            "subject_id": where.subject_ids,
            "subject_relation": _as_values(where.subject_relation),
        }
    else:
        parts = {"entity_type": _as_values(where.entity_type), "entity_id": where.entity_ids, "name": where.names}
    return {column: values for column, values in parts.items() if values}


def _as_values(value: str) -> Sequence[str]:
    return (value,) if value else ()

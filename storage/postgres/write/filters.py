"""Finds and deletes the live rows that match filters, inside a write transaction.

Filters of the same form share a statement.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import asyncpg

from ringward.model.attributes import EntityAttribute
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion
from ringward.storage.base import RowGroup
from ringward.storage.postgres.migrations.write_function import RELEASE_ENTRY
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.write.transaction_record import TransactionRecord
from ringward.storage.reads import DataFilter
from ringward.storage.row_groups import grouping, groups_of, tables_to_group
from ringward.storage.schedule import PENDING, SCHEDULE
from ringward.storage.tables import TUPLES, Restriction, Table, restriction_of, table_of

_KEY = ", ".join(TUPLES.columns)
_TUPLE_KEYS = f"""
SELECT {_KEY} FROM ringward.tuples WHERE {{0}}
UNION ALL SELECT {_KEY} FROM ringward.schedule WHERE {{0}} AND state = '{PENDING}'
"""  # noqa: S608 - names are constants
_ATTRIBUTE_KEYS = "SELECT entity_type, entity_id, name FROM ringward.attributes WHERE {0}"

ON_EXPIRY = {"tuples": f", {RELEASE_ENTRY}", "attributes": "", "schedule": ", due_at = NULL"}
"""SQL for each table, which follows the assignment of ``expired``."""


async def have_matches(connection: asyncpg.Connection, tenant: str, filters: Sequence[DataFilter]) -> Sequence[bool]:
    """Return for each filter whether a live row matches it."""
    found: set[int] = set()
    for table, given, condition, arguments in _batches(filters):
        rows = f"SELECT FROM ringward.{table.name} WHERE {condition} LIMIT 1"
        statement = f"SELECT place FROM {given} CROSS JOIN LATERAL ({rows}) AS found"  # noqa: S608 - the same
        found.update(place for (place,) in await connection.fetch(statement, tenant, *arguments))
    return [place in found for place in range(len(filters))]


async def read_matches(
    connection: asyncpg.Connection, tenant: str, filters: Sequence[DataFilter], *, limit: int
) -> Sequence[tuple[int, RelationTuple | EntityAttribute]]:
    """Return up to ``limit`` keys that match, pending relationships included, each with the place of its filter."""
    found: list[tuple[int, RelationTuple | EntityAttribute]] = []
    for table, given, condition, arguments in _batches(filters):
        rows = (_TUPLE_KEYS if table is TUPLES else _ATTRIBUTE_KEYS).format(condition)
        statement = f"SELECT place, found.* FROM {given} CROSS JOIN LATERAL ({rows} OFFSET 0) AS found"  # noqa: S608 - constants
        statement += f" LIMIT ${len(arguments) + 2}"
        for place, *key in await connection.fetch(statement, tenant, *arguments, limit - len(found)):
            found.append((place, RelationTuple(*key) if table is TUPLES else EntityAttribute(*key)))
    return found


async def delete_matches(
    connection: asyncpg.Connection, record: TransactionRecord, deletions: Iterable[Deletion]
) -> int:
    """Delete any number of rows and their times, before the transaction adds any; return how many items those were."""
    deleted = 0
    for where, kept in deletions:
        condition, arguments = live_matching(restriction_of(where))
        if kept:
            lists = ", ".join(f"${len(arguments) + 2 + place}::text[]" for place in range(len(TUPLES.columns)))
            condition += f" AND ({_KEY}) NOT IN (SELECT * FROM unnest({lists}))"  # noqa: S608 - constants
            arguments += zip(*kept, strict=True)
        table = table_of(where)
        for each in (table, SCHEDULE) if table is TUPLES and record.has_times else (table,):
            # The other rows of the schedule have a tuple, which is counted.
            is_item = f"state = '{PENDING}'" if each is SCHEDULE else "true"
            statement = f"""WITH changed AS (
                UPDATE ringward.{each.name} SET expired = pg_current_xact_id(){ON_EXPIRY[each.name]}
                WHERE {condition} RETURNING {is_item} AS is_item
            ) SELECT count(*) FROM changed WHERE is_item"""  # noqa: S608 - names are constants
            deleted += await connection.fetchval(statement, record.tenant, *arguments)
    return deleted


async def read_groups(connection: asyncpg.Connection, tenant: str, where: DataFilter) -> Sequence[RowGroup]:
    """Return the groups of the live and the pending rows that match a filter."""
    condition, arguments = live_matching(restriction_of(where))
    groups = []
    for table, also in tables_to_group(where):
        statement = grouping(table, f"ringward.{table.name} WHERE {condition}{also}")
        groups += groups_of(table, await connection.fetch(statement, tenant, *arguments))
    return groups


def live_matching(restriction: Restriction) -> tuple[str, list[object]]:
    """Return the condition for live rows of the tenant ``$1`` within a restriction, and its arguments from ``$2``.

    A single value is compared with ``=``: for ``= ANY``, a planner without statistics scans the tenant.
    """
    condition = f"tenant = $1 AND expired = '{LIVE}'"
    arguments: list[object] = []
    for number, (column, values) in enumerate(_storable(restriction).items(), start=2):
        is_single = len(values) == 1
        condition += f" AND {column} = ${number}" if is_single else f" AND {column} = ANY (${number}::text[])"
        arguments.append(values[0] if is_single else values)
    return condition, arguments


class _FilterBatch(NamedTuple):
    """Filters that one statement can test.

    Attributes:
        given: SQL for a table with a row for each filter, which has the filter's ``place``.
        condition: SQL for the rows that match the filter in a row of ``given``.
    """

    table: Table
    given: str
    condition: str
    arguments: Sequence[object]


def _batches(filters: Sequence[DataFilter]) -> Iterator[_FilterBatch]:
    """Yield a batch for each set of filters that differ only in single values.

    The values that they share are plain parameters, so that the planner sees them.
    """
    by_form: dict[tuple[Table, object], dict[int, Restriction]] = {}
    for place, where in enumerate(filters):
        restriction = _storable(restriction_of(where))
        form = tuple((column, None if len(values) == 1 else values) for column, values in restriction.items())
        by_form.setdefault((table_of(where), form), {})[place] = restriction
    for (table, _), by_place in by_form.items():
        first, *others = by_place.values()
        varying = [column for column in first if any(other[column] != first[column] for other in others)]
        condition, arguments = live_matching({column: first[column] for column in first if column not in varying})
        arguments.append(list(by_place))
        lists = f"${len(arguments) + 1}::integer[]"
        for column in varying:
            arguments.append([restriction[column][0] for restriction in by_place.values()])
            lists += f", ${len(arguments) + 1}::text[]"
            condition += f" AND {column} = given.{column}"
        yield _FilterBatch(table, f"unnest({lists}) AS given ({', '.join(['place', *varying])})", condition, arguments)


def _storable(restriction: Restriction) -> Restriction:
    """Return a restriction without values that contain NUL, which no stored name does.

    A list that becomes empty matches nothing.
    """
    return {column: tuple(value for value in values if "\0" not in value) for column, values in restriction.items()}

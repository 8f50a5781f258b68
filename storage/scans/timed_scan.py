"""Scans a relation for the relationships that have or had times (``IndexedStore.scan_timed``).

They are in the schedule, as live or expired rows, until garbage collection removes them. The history keeps them longer.
Neither has an index by relation, so a scan reads through the entity type, a page at a time.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from ringward.model.history import ItemKind
from ringward.model.turns import give_way
from ringward.storage.reads import TimedPair

ROWS_PER_READ = 500  # about a millisecond

IN_RELATION = "entity_type = $3 AND relation = $4 AND subject_type = $5 AND subject_relation = $6"
"""SQL: selects one relation. In all statements $2 is the tenant, and $3 to $6 are the fields of a ``TypedRelation``."""

HAS_TIMES = f"kind = {ItemKind.RELATIONSHIP:d} AND value IS NOT NULL"
"""SQL: selects the history's entries of relationships with times."""


class IndexScan(NamedTuple):
    """A scan of rows in the order of an index.

    Attributes:
        where: SQL that selects a range of the index.
        key: The index's columns after those in ``where``.
        wanted: SQL that tests each row.
    """

    table: str
    index_name: str
    where: str
    key: Sequence[str]
    wanted: str = IN_RELATION


OF_SCHEDULE = IndexScan(
    table="schedule",
    index_name="schedule_by_entity",
    where="tenant = $2 AND entity_type = $3",
    key=("entity_id", "relation", "subject_relation", "subject_type", "subject_id"),
)
OF_HISTORY = IndexScan(
    table="history",
    index_name="history_by_entity",
    where=OF_SCHEDULE.where,
    key=("entity_id", "changed_at", "id"),
    wanted=f"{IN_RELATION} AND {HAS_TIMES}",
)

Fetch = Callable[[str, Sequence[object]], Awaitable[Sequence[Any]]]
"""Returns the rows of a statement, given its parameters from $7 on."""


async def timed_pages(
    fetch: Fetch, scan: IndexScan, *, source: str, after: Sequence[object] = ()
) -> AsyncIterator[Sequence[TimedPair]]:
    """Yield the wanted rows after a key, a page at a time.

    Args:
        source: The SQL that follows FROM, with ``{table}`` and ``{index}`` to fill in.
    """
    key = ", ".join(scan.key)
    table = source.format(table=scan.table, index=scan.index_name)
    following = f"AND ({key}) > ({', '.join(f'${7 + place}' for place in range(len(scan.key)))})"
    while True:
        # The subquery hides the limit from PostgreSQL's planner, which would sort the range if it expected fewer rows.
        statement = f"""
        SELECT entity_id AS entity, subject_id AS subject, {scan.wanted} AS is_wanted, {key} FROM {table}
        WHERE {scan.where} {following if after else ""} ORDER BY {key} LIMIT (SELECT {ROWS_PER_READ})
        """  # noqa: S608 - names are constants
        rows = await fetch(statement, after)
        yield [(row[0], row[1]) for row in rows if row[2]]
        if len(rows) < ROWS_PER_READ:
            return
        after = rows[-1][3 : 3 + len(scan.key)]
        await give_way()

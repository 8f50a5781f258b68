"""Runs the steps of ``storage/scans/key_scans.py`` and ``storage/scans/id_scans.py``, each as one statement."""

from __future__ import annotations

from functools import lru_cache

import asyncpg

from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.snapshots import LIVE, visible
from ringward.storage.scans.id_scans import ROWS_PER_STEP, IdScan, Rows
from ringward.storage.scans.key_scans import Key, KeyStep, KeyStepResult, prefix_end
from ringward.storage.tables import Index, Table

_MAX_ROWS = 2000  # what the driver decodes in two or three milliseconds
_MAX_COUNTED = 20_000  # some 10 ms of the server

# The parameters are the tenant, the size, the key to start at, and the rest. Subqueries hide the size from the planner,
# which would sort the tenant if it expected fewer rows than that.
_STEP = """
SELECT (SELECT ARRAY[{key}] {entries} OFFSET (SELECT $3::int - 1) LIMIT 1) AS last_key, found.*
FROM (SELECT) AS one LEFT JOIN (
  SELECT {wanted}
  FROM (SELECT {columns}, created, expired {entries} FETCH FIRST (SELECT $3::int) ROWS WITH TIES) AS scanned
  WHERE {visible} {rest}
) AS found ON true
"""
_FIRST_KEY = 4
# The parameters are the tenant, the ids, the type, the further values, and the start. The order and the inner limit
# make each id one descent into the index, whatever the planner's statistics say.
_ID_STEP = """
SELECT found.* FROM unnest($3::text[]) WITH ORDINALITY AS one (id, place) CROSS JOIN LATERAL (
  SELECT {columns} FROM ringward.{table}
  WHERE tenant = $2 AND {id_column} = one.id{equal} AND ({key}) >= ({start}) AND {version}
  ORDER BY {key} LIMIT (SELECT {size})
) AS found ORDER BY place LIMIT (SELECT {size})
"""


class PostgresKeyScanner:
    """Implements ``KeyScanner``.

    Raises as ``SnapshotReads.fetch``.
    """

    def __init__(self, reads: SnapshotReads) -> None:
        self._reads = reads

    def max_step(self, *, only_counts: bool) -> int:
        """See KeyScanner."""
        return _MAX_COUNTED if only_counts else _MAX_ROWS

    async def step(self, tenant: str, snapshot: Snapshot, step: KeyStep) -> KeyStepResult:
        """See KeyScanner."""
        statement = _statement(
            step.table,
            step.order,
            step.fixed,
            (*step.rest,),
            has_prefix=bool(step.prefix),
            only_counts=step.only_counts,
        )
        bounds = (step.prefix, prefix_end(step.prefix)) if step.prefix else ()
        found = await self._reads.fetch(
            snapshot, statement, tenant, step.size, *step.start, *step.rest.values(), *bounds
        )
        last_key = found[0]["last_key"] and tuple(found[0]["last_key"])
        if step.only_counts:
            return KeyStepResult((), found[0]["matches"], last_key)
        # A step without matches still returns one row, which has only the last key.
        rows = [row[1 : 2 + len(step.table.columns)] for row in found if row[1] is not None]
        return KeyStepResult(rows, len(rows), last_key)

    async def id_step(self, tenant: str, snapshot: Snapshot, scan: IdScan, start: Key) -> Rows:
        """See KeyScanner."""
        statement = _id_statement(scan, version=visible("{at}"))
        return await self._reads.fetch(snapshot, statement, tenant, scan.ids, scan.type, *scan.further, *start)


async def read_live_ids(connection: asyncpg.Connection, tenant: str, scan: IdScan, start: Key) -> Rows:
    """Run a step of ``id_scans.py`` on the live rows, in a transaction that holds the tenant's lock."""
    statement = _id_statement(scan, version="expired >= $1")
    return await connection.fetch(statement, LIVE, tenant, scan.ids, scan.type, *scan.further, *start)


def _id_statement(scan: IdScan, *, version: str) -> str:
    type_column, id_column, *others = scan.order.columns
    places = [f"${place}::text" for place, _ in enumerate(scan.order.columns[1:], _FIRST_KEY)]
    fixed = (type_column, *others[: len(scan.further)])
    return _ID_STEP.format(
        columns=", ".join(scan.table.columns),
        table=scan.table.name,
        id_column=id_column,
        equal="".join(f" AND {column} = {place}" for column, place in zip(fixed, places, strict=False)),
        key=", ".join(scan.open_columns),
        start=", ".join(places[len(fixed) :]),
        version=version,
        size=ROWS_PER_STEP,
    )


@lru_cache(maxsize=256)
def _statement(
    table: Table, index: Index, fixed: int, rest: tuple[str, ...], *, has_prefix: bool, only_counts: bool
) -> str:
    places = [f"${place}::text" for place, _ in enumerate((*index.columns, *rest, "from", "to"), _FIRST_KEY)]
    equal = "".join(f" AND {column} = {place}" for column, place in zip(index.columns[:fixed], places, strict=False))
    key = ", ".join(index.columns[fixed:])
    start = ", ".join(places[fixed : len(index.columns)])
    lists = zip(rest, places[len(index.columns) :], strict=False)
    conditions = "".join(f" AND {column} IN (SELECT unnest({place}[]))" for column, place in lists)
    return _STEP.format(
        key=key,
        entries=f"FROM ringward.{table.name} WHERE tenant = $2{equal} AND ({key}) >= ({start}) ORDER BY {key}",
        wanted="count(*) AS matches" if only_counts else f"{', '.join(table.columns)}, id",
        columns=", ".join(table.columns if only_counts else (*table.columns, "id")),  # no index has the id
        visible=visible("{at}"),
        rest=conditions + (f" AND entity_id >= {places[-2]} AND entity_id < {places[-1]}" if has_prefix else ""),
    )

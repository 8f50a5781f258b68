"""Lowers the transaction ids that a database stores, so that all of them lie below the server's counter.

All of it happens in one transaction that locks the tables, so an interruption leaves nothing half done. Each table is
rewritten once by ALTER TABLE, which keeps its permissions, settings and partitions, and is four times as fast as an
UPDATE.

Every id is lowered by the same number, and ``ringward.horizon.id_offset`` grows by it. Nodes add the offset to the ids
that callers see, so snap tokens keep their meaning. Ids that would become too low belong to the oldest row versions.
They become the lowest id, which every snapshot sees, and the horizon moves past them. The stored moments are
removed. The repair then adds one for the new horizon, from which ``read/times.py`` finds the later states.
"""

from __future__ import annotations

import asyncpg

from ringward.model.errors import StorageFailed
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.epochs import CONCURRENT
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.snapshots import LIVE, raised, snapshot_of, wire_of

LOWEST = 3
"""The first id that PostgreSQL gives to a transaction."""

_COLUMNS = {
    "transactions": ("id",),
    "deletions_of_tenants": ("id",),
    "tuples": ("created", "expired"),
    "attributes": ("created", "expired"),
    "schedule": ("created", "expired"),
}
_LOCK = f"""
SET LOCAL lock_timeout = '10s';
LOCK TABLE ringward.horizon, ringward.moments, {", ".join(f"ringward.{table}" for table in _COLUMNS)}
    IN ACCESS EXCLUSIVE MODE
"""
_IS_OWNER = f"""
SELECT id_offset >= 0 AND (
    SELECT bool_and(pg_has_role(relowner, 'USAGE')) FROM pg_class
    WHERE relnamespace = 'ringward'::regnamespace AND relkind IN ('r', 'p')
) FROM {HORIZON}
"""  # noqa: S608 - a constant
_READ_HORIZON = f"SELECT * FROM {HORIZON}"  # noqa: S608 - a constant
_REPLACE_HORIZON = "INSERT INTO ringward.horizon VALUES (DEFAULT, $1, DEFAULT, $2, {})"  # by position, as HORIZON

LACKS_FIRST_MOMENT = """id_offset > 0 AND NOT EXISTS (
    SELECT FROM ringward.moments
    WHERE snapshot::text = horizon.snapshot::text OR pg_snapshot_xmax(snapshot) < pg_snapshot_xmax(horizon.snapshot)
)"""
"""SQL: whether ids were lowered, and no moment reaches back to the row ``horizon``."""

# The moment needs a time by which all that the horizon sees had committed, but the times of removed transactions are
# unknown. ``witness`` is the first transaction, from the horizon's newest on, that ran beside none of those. Moments
# are ordered by number, so this one gets the lowest.
ADD_FIRST_MOMENT = f"""
INSERT INTO ringward.moments (number, seen_at, snapshot) OVERRIDING SYSTEM VALUE
SELECT coalesce((SELECT min(number) FROM ringward.moments), 1) - 1,
    coalesce((SELECT max(created_at) FROM ringward.transactions WHERE id <= witness.id), clock_timestamp()),
    horizon.snapshot
FROM {HORIZON} LEFT JOIN LATERAL (
    SELECT id FROM ringward.transactions AS recorded
    WHERE id >= (pg_snapshot_xmax(horizon.snapshot)::text::bigint - 1)::text::xid8 AND '{LOWEST}' < ALL ({CONCURRENT})
    ORDER BY id LIMIT 1
) AS witness ON true
WHERE {LACKS_FIRST_MOMENT}
"""  # noqa: S608 - constants
"""SQL: stores the horizon as a moment, if that is missing."""


async def ensure_owner(connection: asyncpg.Connection) -> None:
    """Raise StorageFailed unless the user owns the tables."""
    if not await connection.fetchval(_IS_OWNER):
        raise StorageFailed("the user of the database may not rewrite its tables; it must own the schema ringward")


async def lock_tables(connection: asyncpg.Connection) -> None:
    """Lock the tables against all other access until the transaction ends."""
    await connection.execute(_LOCK)


async def lower_ids(connection: asyncpg.Connection, by: int) -> None:
    """Lower all ids by a number, in a transaction that has locked the tables."""
    # The other columns are the mark and, from migration 12 on, the read lease.
    ((_, wire, _, id_offset, *kept),) = await connection.fetch(_READ_HORIZON)
    for table, columns in _COLUMNS.items():
        ended = columns[-1]
        # Remove the rows that no snapshot from the new horizon on can see, as garbage collection would.
        await connection.execute(f"DELETE FROM ringward.{table} WHERE {ended} <= '{by + LOWEST}'")  # noqa: S608 - names and a number
        changes = ", ".join(f"ALTER COLUMN {column} TYPE xid8 USING {_lowered(column, by)}" for column in columns)
        await connection.execute(f"ALTER TABLE ringward.{table} {changes}")
    # TRUNCATE gives ``horizon`` a new file, and so begins a new timeline.
    await connection.execute("TRUNCATE ringward.horizon, ringward.moments")
    horizon = _horizon_after(snapshot_of(wire), by)
    parameters = ", ".join(f"${number}" for number, _ in enumerate(kept, 3))
    await connection.execute(_REPLACE_HORIZON.format(parameters), wire_of(horizon), id_offset + by, *kept)


def _lowered(column: str, by: int) -> str:
    return (
        f"CASE WHEN {column} = '{LIVE}' THEN {column}"
        f" ELSE greatest({column}::text::bigint - {by}, {LOWEST})::text::xid8 END"
    )


def _horizon_after(horizon: Snapshot, by: int) -> Snapshot:
    """Return the lowered horizon, which sees the lowest id."""
    lowered = raised(horizon, -by)
    if lowered.xmin > LOWEST:
        return lowered
    bound = max(lowered.xmax, LOWEST + 1)
    return Snapshot(bound, bound)

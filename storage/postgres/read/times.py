"""Finds the state at a time, and when tuples and attributes were written.

A transaction counts as committed when it was recorded, as it holds all of its locks by then: what it depends on was
recorded before. A large one is dated again right before its commit (``write/transaction_record.py``). The moments of
garbage collection (``write/collection.py``) stand in for the times of transactions that were collected.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import cast

from ringward.model.attributes import Attribute
from ringward.model.current_call import waiting_for
from ringward.model.erasure import TenantHorizon
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.waiting import poll_while
from ringward.storage.base import StoredSince, state_expired
from ringward.storage.postgres.epochs import CONCURRENT, with_origins
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import (
    LIVE,
    is_possible,
    raised,
    snapshot_of,
    visible,
    visible_version,
    wire_of,
)
from ringward.storage.schedule import DUE_AT
from ringward.storage.tables import TUPLES

_MAX_OVERLAP = 1000  # more transactions never run at once, since each needs a connection

# $1 is the time. Times have no index, but follow the ids except among transactions that overlap. So a binary search
# finds ``newest``, the highest id up to that time: one of the rows from ``low`` on is that old, and none from ``high``.
# ``hidden`` has the lower ids that were dated after the time, and those still running. A long transaction may be far
# below ``newest``, but is among its concurrent ones; rows of early releases don't list those. ``base`` is the last
# moment up to the time.
_STATE_AT = f"""
WITH RECURSIVE search (low, high) AS (
    SELECT 0::bigint, coalesce((SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1)::text::bigint, 0) + 1
    UNION ALL
    SELECT CASE WHEN is_reached THEN middle ELSE low END, CASE WHEN is_reached THEN high ELSE middle END
    FROM search, LATERAL (SELECT (low + high) / 2) AS half (middle), LATERAL (
        SELECT EXISTS (SELECT FROM (
            SELECT created_at FROM ringward.transactions WHERE id >= middle::text::xid8 ORDER BY id LIMIT {_MAX_OVERLAP}
        ) AS following WHERE created_at <= $1) OFFSET 0
    ) AS probe (is_reached)
    WHERE high > low + 1
),
recorded AS MATERIALIZED (
    SELECT * FROM ringward.transactions WHERE id <= (SELECT max(low) FROM search)::text::xid8 ORDER BY id DESC LIMIT 1
)
SELECT (SELECT snapshot FROM ringward.moments WHERE seen_at <= $1 ORDER BY number DESC LIMIT 1) AS base,
    (SELECT id FROM recorded) AS newest, horizon.snapshot AS horizon, id_offset,
    (SELECT id FROM ringward.transactions WHERE tenant = '' ORDER BY id DESC LIMIT 1) AS reset,
    ARRAY(
        SELECT id FROM (
            (
                SELECT * FROM ringward.transactions WHERE id < (SELECT id FROM recorded)
                ORDER BY id DESC LIMIT {_MAX_OVERLAP}
            )
            UNION ALL
            SELECT other.* FROM recorded, LATERAL ({CONCURRENT}) AS running (id), LATERAL (
                SELECT * FROM ringward.transactions WHERE id >= running.id ORDER BY id LIMIT 1
            ) AS other
        ) AS overlapping WHERE created_at > $1
        UNION SELECT pg_snapshot_xip(pg_current_snapshot())
    ) AS hidden
FROM {HORIZON}
"""  # noqa: S608 - constants

# Parameters: $1 the keys of locks, $2 the time. A write takes one of these locks before it is dated, and releases it
# after its commit is visible. The start of another role's transaction is hidden, and counts as early enough.
_WRITING = """
SELECT DISTINCT virtualtransaction FROM pg_locks LEFT JOIN pg_stat_activity USING (pid)
WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = ANY ($1::bigint[])
    AND coalesce(xact_start <= $2, true)
"""

_ID_OFFSET = f"SELECT id_offset FROM {HORIZON}"  # noqa: S608 - a constant

# Parameters: $1 tenant, $2 and $3 the snapshots.
_SEEN_BY_ONE = f"""
SELECT horizon.snapshot, (
    SELECT id FROM ringward.transactions
    WHERE tenant = $1 AND id >= least(pg_snapshot_xmin($2), pg_snapshot_xmin($3))
        AND id < greatest(pg_snapshot_xmax($2), pg_snapshot_xmax($3))
        AND pg_visible_in_snapshot(id, $2) <> pg_visible_in_snapshot(id, $3)
    ORDER BY id LIMIT 1
) FROM {HORIZON}
"""  # noqa: S608 - a constant

_NOTHING = Snapshot(1, 1)
"""What the horizon is before the first collection."""

_OLDEST_TIME = f"""
SELECT greatest(
    (SELECT min(seen_at) FROM ringward.moments WHERE snapshot::text = nullif(horizon.snapshot::text, '1:1:')),
    (
        SELECT max(created_at) FROM ringward.deletions_of_tenants JOIN ringward.transactions USING (tenant, id)
        WHERE tenant = $1
    )
) FROM {HORIZON}
"""  # noqa: S608 - a constant

# After a failover that lost the deletion, its id may have no transaction. The next one then gives the time.
_HORIZONS = f"""
SELECT deletions.id, (SELECT id_offset FROM {HORIZON}), (
    SELECT created_at FROM ringward.transactions WHERE id >= deletions.id ORDER BY id LIMIT 1
) FROM ringward.deletions_of_tenants AS deletions WHERE tenant = $1 ORDER BY deletions.id
"""  # noqa: S608 - a constant

# A transaction that ran concurrently with the newest has a lower id, but may have ended later. With "=" in the
# subquery, a plan that is made while the table is small would scan it.
_TIME_OF = f"""
SELECT greatest(created_at, (
    SELECT max(other.created_at) FROM ({CONCURRENT}) AS running (id), LATERAL (
        SELECT id, created_at FROM ringward.transactions WHERE id >= running.id ORDER BY id LIMIT 1
    ) AS other WHERE other.id = running.id AND pg_visible_in_snapshot(other.id, {{at}})
)) AS created_at FROM (
    SELECT * FROM ringward.transactions
    WHERE id < pg_snapshot_xmax({{at}}) AND pg_visible_in_snapshot(id, {{at}}) ORDER BY id DESC LIMIT 1
) AS recorded
"""  # noqa: S608 - a constant

# Parameters: $2 tenant, $3 time. Live rows are found by ``due_at``, which the others have lost. Ranges with two
# unknown ends keep the planner from scanning the table.
_IS_DUE = f"""
SELECT true AS is_due FROM (
    SELECT * FROM ringward.schedule WHERE tenant = $2 AND due_at >= (SELECT 0::bigint) AND due_at <= $3
    UNION ALL SELECT * FROM ringward.schedule
    WHERE tenant = $2 AND expired >= pg_snapshot_xmin({{at}}) AND expired < '{LIVE}'
        AND expired < (SELECT '{LIVE}'::xid8)
) AS versions
WHERE {visible("{at}")} AND {DUE_AT} <= $3 LIMIT 1
"""  # noqa: S608 - constants

# Parameters: $2 tenant, then the columns of the facts' keys.
_SINCE = f"""
SELECT place, committed.created_at, CASE WHEN committed.created_at IS NULL THEN (
    SELECT seen_at FROM ringward.moments WHERE pg_visible_in_snapshot(found.created, snapshot) ORDER BY number LIMIT 1
) END AS seen_at
FROM unnest({{arrays}}) WITH ORDINALITY AS fact ({{columns}}, place)
CROSS JOIN LATERAL (
    SELECT created FROM {{table}} WHERE tenant = $2 AND {{key}} AND {visible_version("{at}")}
) AS found
LEFT JOIN LATERAL (
    SELECT created_at FROM ringward.transactions WHERE tenant = $2 AND id = found.created OFFSET 0
) AS committed ON true
"""  # noqa: S608 - names are constants


def _since(table: str, columns: Sequence[str]) -> str:
    parts = {
        "table": f"ringward.{table}",
        "columns": ", ".join(columns),
        "arrays": ", ".join(f"${place}::text[]" for place in range(3, 3 + len(columns))),
        "key": " AND ".join(f"{column} = fact.{column}" for column in columns),
    }
    statement = _SINCE
    for part, text in parts.items():
        statement = statement.replace(f"{{{part}}}", text)
    return statement


_SINCE_OF_TUPLES = _since("tuples", TUPLES.columns)
_SINCE_OF_ATTRIBUTES = _since("attributes", ("entity_type", "entity_id", "name"))


class PostgresTimeReader:
    """Reads the times of transactions.

    Args:
        lock_keys: Returns the advisory locks of a tenant of which each of its writes takes one.
    """

    def __init__(self, writer: Pool, reads: SnapshotReads, lock_keys: Callable[[str], Sequence[int]]) -> None:
        self._lock_keys = lock_keys
        self._writer = writer
        self._reads = reads

    async def now(self) -> datetime:
        """See TimeReader; raises as ``Pool.fetch``."""
        ((time,),) = await self._writer.fetch("SELECT clock_timestamp()")
        return cast("datetime", time)

    async def wait_for_writes(self, tenant: str, time: datetime) -> None:
        """See TimeReader; raises as ``Pool.fetch``."""
        keys = self._lock_keys(tenant)
        awaited: set[str] | None = None

        async def is_running() -> bool:
            nonlocal awaited
            running = {name for (name,) in await self._writer.fetch(_WRITING, keys, time)}
            # Only those of the first round count, or a stream of another role's writes would never end the wait.
            awaited = running if awaited is None else awaited & running
            return bool(awaited)

        with waiting_for("store"):
            await poll_while(is_running)

    async def snapshot_at(self, time: datetime) -> Snapshot:
        """See TimeReader; also raises as ``Pool.fetch``."""
        (row,) = await self._writer.fetch(_STATE_AT, time)
        horizon = snapshot_of(row["horizon"])
        base = snapshot_of(row["base"]) if row["base"] else _NOTHING
        newest = max(base.xmax - 1, row["newest"] or 0)
        hidden = frozenset(xid for xid in row["hidden"] if xid < newest)
        found = Snapshot(min(hidden, default=newest + 1), newest + 1, hidden)
        # Without a moment before the time, the search is complete only if nothing was ever collected.
        if not (found.covers(horizon) and (row["base"] or horizon == _NOTHING)):
            raise state_expired(time)
        # A reset is dated when it is inserted, which may be long before its commit. Its moment has the right time.
        if row["reset"] and horizon.sees(row["reset"]) and not base.sees(row["reset"]):
            raise state_expired(time)
        return (await with_origins(self._writer.fetch, [raised(found, row["id_offset"])], row["id_offset"]))[0]

    async def is_same_state(self, tenant: str, snapshot: Snapshot, other: Snapshot) -> bool:
        """See TimeReader; raises as ``Pool.fetch``."""
        ((id_offset,),) = await self._writer.fetch(_ID_OFFSET)
        stored = [raised(each, -id_offset) for each in (snapshot, other)]
        if not all(map(is_possible, stored)):
            return False
        ((horizon, xid),) = await self._writer.fetch(_SEEN_BY_ONE, tenant, *map(wire_of, stored))
        return xid is None and all(each.covers(snapshot_of(horizon)) for each in stored)

    async def oldest_time(self, tenant: str) -> datetime | None:
        """See TimeReader; raises as ``Pool.fetch``."""
        ((time,),) = await self._writer.fetch(_OLDEST_TIME, tenant)
        return cast("datetime | None", time)

    async def horizons(self, tenant: str) -> Sequence[TenantHorizon]:
        """See TimeReader; raises as ``Pool.fetch``."""
        rows = await self._writer.fetch(_HORIZONS, tenant)
        return [TenantHorizon(xid + id_offset, time) for xid, id_offset, time in rows if time]

    async def is_due(self, tenant: str, snapshot: Snapshot, time: int) -> bool:
        """See TimeReader; raises as ``SnapshotReads.fetch``."""
        return bool(await self._reads.fetch(snapshot, _IS_DUE, tenant, time))

    async def time_of(self, snapshot: Snapshot) -> datetime | None:
        """See TimeReader; raises as ``SnapshotReads.fetch``."""
        rows = await self._reads.fetch(snapshot, _TIME_OF)
        return rows[0]["created_at"] if rows else None

    async def stored_since(
        self, tenant: str, snapshot: Snapshot, facts: Sequence[RelationTuple | Attribute]
    ) -> Sequence[StoredSince | None]:
        """See TimeReader; raises as ``SnapshotReads.fetch``."""
        found: list[StoredSince | None] = [None] * len(facts)
        keys = [fact.key if isinstance(fact, Attribute) else fact for fact in facts]
        for statement, length in ((_SINCE_OF_TUPLES, len(TUPLES.columns)), (_SINCE_OF_ATTRIBUTES, 3)):
            places = [place for place, key in enumerate(keys) if len(key) == length and is_searchable(*key)]
            if not places:
                continue
            columns = zip(*(keys[place] for place in places), strict=True)
            for row in await self._reads.fetch(snapshot, statement, tenant, *map(list, columns)):
                # If the transaction's row was collected, the first moment that sees it gives an upper bound.
                time = row["created_at"] or row["seen_at"]
                if time is not None:
                    found[places[row["place"] - 1]] = StoredSince(time, is_at_latest=row["created_at"] is None)
        return found

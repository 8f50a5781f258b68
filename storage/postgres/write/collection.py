"""Collects garbage: moves the horizon first, in a transaction of its own, then removes what lies behind it.

Each pass stores the current snapshot and its time, which is called a *moment*. The horizon moves to the newest moment
that is older than the window. Every snapshot taken after a moment includes what the moment includes, so none is
rejected before it is as old as the window. The time at which a transaction began would not do: it may have committed
within the window, and snapshots taken before that do not see it. As a consequence, the first pass after a long pause
only stores a moment.

All databases of a server share its transaction ids, so the snapshot of a write may list another database's transaction
as in progress. A moment goes on listing those of the newest write, even after they have ended. Otherwise that write's
snapshot would not cover the horizon, and would expire although it shows the same data.

The last moment of each hour is kept for ever, so that ``read/times.py`` can estimate when an old transaction committed.

Moments are compared by number, not by clock: one that follows a younger one counts as equally young. So after a clock
was set back, the horizon stays where it is for as long.

A statement that finds the old horizon began before the new one was committed, and rows are removed only after that, so
it still finds them. A lock in each transaction lets one node of the cluster collect at a time.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

import asyncpg

from ringward.model.pacer import paced_step
from ringward.model.snapshot import Snapshot
from ringward.storage.base import CollectionReport
from ringward.storage.postgres.epochs import CONCURRENT
from ringward.storage.postgres.horizon import HORIZON, SNAPSHOT_COLUMN
from ringward.storage.postgres.snapshots import LIVE, snapshot_of, trimmed, wire_of
from ringward.storage.postgres.write.writer import PostgresWriter

_ROWS_PER_STEP = 1000  # of each table; about 20 ms of the server

_TRY_LOCK = "SELECT pg_try_advisory_xact_lock(x'72776764'::int, 1)"  # two numbers, unlike the locks of writers

_READ_STATE = f"""
SELECT pg_current_snapshot() AS view, (SELECT snapshot FROM {HORIZON}) AS horizon,
    (SELECT snapshot FROM ringward.moments ORDER BY number DESC LIMIT 1) AS noted, recorded.id AS newest,
    ARRAY(({CONCURRENT}) EXCEPT SELECT id FROM ringward.transactions WHERE id = ANY (ARRAY({CONCURRENT}))) AS unrecorded
FROM (VALUES (1)) AS one LEFT JOIN (SELECT * FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS recorded ON true
"""  # noqa: S608 - a constant
_READ_HORIZON = f"SELECT snapshot FROM {HORIZON}"  # noqa: S608 - a constant
_NOTE = "INSERT INTO ringward.moments (snapshot) VALUES ($1)"
NEWEST_OLD_MOMENT = """
SELECT number, snapshot FROM ringward.moments
WHERE number < ALL (SELECT number FROM ringward.moments WHERE seen_at > clock_timestamp() - make_interval(secs => $1))
ORDER BY number DESC LIMIT 1
"""
"""SQL: the moment to which the horizon may move with a window of $1 seconds; no row if none is old enough."""

_FORGET_MOMENTS = """
DELETE FROM ringward.moments USING (
    SELECT number, seen_at, lead(seen_at) OVER (ORDER BY number) AS next FROM ringward.moments WHERE number <= $1
) AS old
WHERE moments.number = old.number AND date_trunc('hour', old.seen_at) = date_trunc('hour', old.next)
"""
# A reset (``truncation.py``) takes no lock of ours, and may have moved the horizon further since it was read.
_MOVE = "UPDATE ringward.horizon SET {0} = $1 WHERE {0}::text = $2::pg_snapshot::text RETURNING true"
_FORGET_DELETIONS = "DELETE FROM ringward.deletions_of_tenants WHERE pg_visible_in_snapshot(id, $1::pg_snapshot)"

_REMOVE_ROWS = """
DELETE FROM ringward.{table} USING (
    SELECT tenant, id FROM ringward.{table}
    WHERE {ended} < pg_snapshot_xmax($1::pg_snapshot) AND pg_visible_in_snapshot({ended}, $1::pg_snapshot){condition}
    ORDER BY {ended} LIMIT $2
) AS gone WHERE {table}.tenant = gone.tenant AND {table}.id = gone.id
"""
_REMOVE_TUPLES, _REMOVE_ATTRIBUTES, _REMOVE_SCHEDULE = (
    _REMOVE_ROWS.format(table=table, ended="expired", condition=f" AND expired < '{LIVE}'")  # as in the index
    for table in ("tuples", "attributes", "schedule")
)
# Keeps the row of the horizon's newest transaction ($3), since a head is derived from the newest row. Also keeps the
# rows of transactions that ran concurrently with that one or its successors, which would otherwise count as lost.
_KEPT = f""" AND id < $3 AND id <> ALL (ARRAY(
    SELECT DISTINCT xid FROM (SELECT * FROM ringward.transactions WHERE id >= $3 ORDER BY id LIMIT 1000) AS recorded,
        LATERAL ({CONCURRENT}) AS kept (xid) WHERE xid < $3
))"""  # noqa: S608 - a constant
_REMOVE_TRANSACTIONS = _REMOVE_ROWS.format(table="transactions", ended="id", condition=_KEPT)


class Collector:
    """Collects the garbage of one database.

    Args:
        rows_per_step: How many rows of each table one transaction removes.
    """

    def __init__(self, writer: PostgresWriter, *, rows_per_step: int = _ROWS_PER_STEP) -> None:
        self._writer = writer
        self._rows_per_step = rows_per_step

    async def collect(self, window_s: float) -> CollectionReport:
        """See ``Storage.collect_garbage``.

        It does nothing while another node collects. If it is cancelled or fails, it leaves expired rows for the next
        pass. Raises as ``PostgresWriter.run``.
        """
        horizon = await self._writer.run(partial(_move_horizon, window_s=window_s))
        tuples = attributes = 0
        while True:
            async with paced_step():
                removed = await self._writer.run(partial(_remove, limit=self._rows_per_step))
            tuples += removed.tuples
            attributes += removed.attributes
            if max(removed) < self._rows_per_step:
                return CollectionReport(horizon, tuples, attributes)


class _CollectedRows(NamedTuple):
    """How many rows of each table a step removed."""

    tuples: int
    attributes: int
    schedule: int
    transactions: int


_NOTHING = _CollectedRows(0, 0, 0, 0)


async def _move_horizon(connection: asyncpg.Connection, *, window_s: float) -> Snapshot:
    """Store the current moment, and move the horizon to the newest one older than the window, never back; return it."""
    is_ours = await connection.fetchval(_TRY_LOCK)
    (now,) = await connection.fetch(_READ_STATE)
    horizon = snapshot_of(now["horizon"])
    if not is_ours:
        return horizon
    view = snapshot_of(now["view"])
    noted = snapshot_of(now["noted"]) if now["noted"] else None
    # Ids that were in progress during the newest write stay hidden (see the module's docstring), unless an earlier
    # moment sees them: each moment must cover those before it.
    hidden = (xid for xid in now["unrecorded"] if not (noted or horizon).sees(xid))
    moment = trimmed(view._replace(in_progress=view.in_progress.union(hidden)), now["newest"] or 0)
    if noted != moment:  # an idle database needs no writes
        await connection.execute(_NOTE, wire_of(moment))
    # The statement returns one row, or none if no moment is old enough.
    for number, wire in await connection.fetch(NEWEST_OLD_MOMENT, window_s):
        await connection.execute(_FORGET_MOMENTS, number)
        moved = snapshot_of(wire)
        if moved != horizon and moved.covers(horizon):
            move = _MOVE.format(await connection.fetchval(SNAPSHOT_COLUMN))
            if await connection.fetchval(move, wire, now["horizon"]):
                return moved
    return horizon


async def _remove(connection: asyncpg.Connection, *, limit: int) -> _CollectedRows:
    """Remove some of the rows that no snapshot from the horizon on can see."""
    if not await connection.fetchval(_TRY_LOCK):
        return _NOTHING
    # Each step reads the horizon again, since a failover may have lost its move.
    wire = await connection.fetchval(_READ_HORIZON)
    horizon = snapshot_of(wire)
    await connection.execute(_FORGET_DELETIONS, wire)
    return _CollectedRows(
        tuples=_count(await connection.execute(_REMOVE_TUPLES, wire, limit)),
        attributes=_count(await connection.execute(_REMOVE_ATTRIBUTES, wire, limit)),
        schedule=_count(await connection.execute(_REMOVE_SCHEDULE, wire, limit)),
        transactions=_count(await connection.execute(_REMOVE_TRANSACTIONS, wire, limit, horizon.xmax - 1)),
    )


def _count(status: str) -> int:
    """Return the number of rows in the status of a statement, such as ``DELETE 5``."""
    return int(status.rpartition(" ")[2])

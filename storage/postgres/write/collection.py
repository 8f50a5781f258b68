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

Rows are listed many steps ahead, and removed by their addresses (``ctid``). A search for each step would pass again
over the index entries of the rows removed so far, which stay there until the next vacuum.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import asyncpg

from ringward.model.pacer import paced_step
from ringward.model.snapshot import Snapshot
from ringward.storage.base import CollectionReport
from ringward.storage.postgres.epochs import CONCURRENT
from ringward.storage.postgres.horizon import HORIZON, SNAPSHOT_COLUMN
from ringward.storage.postgres.snapshots import LIVE, snapshot_of, trimmed, wire_of
from ringward.storage.postgres.write.changes import FIND_BY_KEY, USE_INDEXES
from ringward.storage.postgres.write.writer import PostgresWriter

_ROWS_PER_STEP = 1000  # of each table; about 20 ms of the server
_STEPS_PER_LIST = 50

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

# Parameters: $1 the horizon, $2 the id to begin at, $3 the rows of a step, $4 the rows of all steps. The arrays are
# returned as text, which the driver needs no time to decode.
_LIST = """
SELECT array_agg(tenant)::text, array_agg(address)::text, array_agg(ended)::text, max(ended::text::bigint) FROM (
    SELECT *, (row_number() OVER (ROWS UNBOUNDED PRECEDING) - 1) / $3::int AS step FROM (
        SELECT tenant, ctid AS address, {ended} AS ended FROM ringward.{table}
        WHERE {ended} >= $2 AND {ended} < pg_snapshot_xmax($1::pg_snapshot)
            AND pg_visible_in_snapshot({ended}, $1::pg_snapshot) AND {condition}
        ORDER BY {ended} LIMIT (SELECT $4::int)
    ) AS garbage
) AS numbered GROUP BY step ORDER BY step
"""
# An address may have been given to another row since it was listed, so the row must still have the listed transaction.
# The tenant selects the partition, if the table has any.
_REMOVE = """
DELETE FROM ringward.{table}
USING unnest($1::text::text[], $2::text::tid[], $3::text::xid8[]) AS gone (tenant, address, ended)
WHERE {table}.ctid = gone.address AND {table}.tenant = gone.tenant AND {table}.{ended} = gone.ended
"""
# With old statistics, an index by tenant may seem as cheap as the addresses.
_ONLY_ADDRESSES = f"{USE_INDEXES} SET LOCAL enable_indexscan = off; SET LOCAL enable_bitmapscan = off;"

# Keeps the row of the horizon's newest transaction, since a head is derived from the newest row. Also keeps the rows
# of transactions that ran concurrently with that one or its successors, which would otherwise count as lost.
_NEWEST = "(pg_snapshot_xmax($1::pg_snapshot)::text::bigint - 1)::text::xid8"
_IS_NOT_KEPT = f"""id < {_NEWEST} AND id <> ALL (ARRAY(
    SELECT DISTINCT xid FROM (
        SELECT * FROM ringward.transactions WHERE id >= {_NEWEST} ORDER BY id LIMIT 1000
    ) AS recorded, LATERAL ({CONCURRENT}) AS kept (xid) WHERE xid < {_NEWEST}
))"""  # noqa: S608 - a constant


class _GarbageTable(NamedTuple):
    """A table that has garbage.

    Attributes:
        ended: The column with the transaction that the horizon must see.
        condition: SQL that a row must also meet.
    """

    table: str
    ended: str = "expired"
    condition: str = f"expired < '{LIVE}'"  # as in the index


class _RemovalStep(NamedTuple):
    """The rows that one transaction removes, as the literals of three arrays; and the highest id in ``ended``."""

    tenants: str
    addresses: str
    ended: str
    last_id: int


_TUPLES, _ATTRIBUTES, _SCHEDULE = map(_GarbageTable, ("tuples", "attributes", "schedule"))
_TRANSACTIONS = _GarbageTable("transactions", "id", _IS_NOT_KEPT)


class Collector:
    """Collects the garbage of one database.

    Args:
        rows_per_step: How many rows of each table one transaction removes.
    """

    def __init__(self, writer: PostgresWriter, *, rows_per_step: int = _ROWS_PER_STEP) -> None:
        self._writer = writer
        self._rows_per_step = rows_per_step

    async def collect(self, window_s: float, report: CollectionReport) -> None:
        """See ``Storage.collect_garbage``; the report gets the horizon with the stored ids.

        It does nothing while another node collects. If it is cancelled or fails, it leaves expired rows for the next
        pass. Raises as ``PostgresWriter.run``.
        """
        report.horizon = await self._writer.run(partial(_move_horizon, window_s=window_s))
        with suppress(_LeftToOthers):
            await self._writer.run(partial(_forget_deletions, horizon=report.horizon))
            async for rows in self._removals(_TUPLES, report.horizon):
                report.tuples_removed += rows
            async for rows in self._removals(_ATTRIBUTES, report.horizon):
                report.attributes_removed += rows
            for table in (_SCHEDULE, _TRANSACTIONS):
                async for _ in self._removals(table, report.horizon):
                    pass

    async def _removals(self, table: _GarbageTable, horizon: Snapshot) -> AsyncIterator[int]:
        """Remove the garbage of a table, and yield the number of rows after each step."""
        first_id = 0
        while True:
            async with paced_step():
                steps = await self._writer.run(partial(self._list, table, horizon=horizon, first_id=first_id))
            removed = 0
            for step in steps:
                async with paced_step():
                    rows = await self._writer.run(partial(_remove, table, step, horizon=horizon))
                removed += rows
                yield rows
            # If no row could be removed, the next list would be the same.
            if len(steps) < _STEPS_PER_LIST or not removed:
                return
            first_id = steps[-1].last_id

    async def _list(
        self, table: _GarbageTable, connection: asyncpg.Connection, *, horizon: Snapshot, first_id: int
    ) -> Sequence[_RemovalStep]:
        """Return the next steps, from the rows that a transaction has ended on."""
        await connection.execute(FIND_BY_KEY)
        sizes = (self._rows_per_step, self._rows_per_step * _STEPS_PER_LIST)
        rows = await connection.fetch(_LIST.format(**table._asdict()), wire_of(horizon), first_id, *sizes)
        return [_RemovalStep(*row) for row in rows]


class _LeftToOthers(Exception):
    """Ends a pass, since another node is collecting, or the horizon has gone back."""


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


async def _forget_deletions(connection: asyncpg.Connection, *, horizon: Snapshot) -> None:
    """Remove the records of the tenants' deletions that the horizon sees."""
    await _ensure_ours(connection, horizon)
    await connection.execute(_FORGET_DELETIONS, wire_of(horizon))


async def _remove(
    table: _GarbageTable, step: _RemovalStep, connection: asyncpg.Connection, *, horizon: Snapshot
) -> int:
    """Remove the rows of a step, and return how many were still there."""
    await _ensure_ours(connection, horizon)
    await connection.execute(_ONLY_ADDRESSES)
    status = await connection.execute(_REMOVE.format(**table._asdict()), step.tenants, step.addresses, step.ended)
    return int(status.rpartition(" ")[2])


async def _ensure_ours(connection: asyncpg.Connection, horizon: Snapshot) -> None:
    """Take the lock of garbage collection, or raise _LeftToOthers."""
    if not await connection.fetchval(_TRY_LOCK):
        raise _LeftToOthers
    # Each step reads the horizon again, since a failover may have lost its move.
    if not snapshot_of(await connection.fetchval(_READ_HORIZON)).covers(horizon):
        raise _LeftToOthers

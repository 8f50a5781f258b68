"""Runs a statement at a snapshot, and proves that its rows are complete and final.

A statement's own view of the database is taken when it begins, and the proof comes with its rows. It has two snapshots:
the *horizon*, which the requested snapshot must cover, since otherwise rows that it sees may have been removed; and the
*view* of the statement itself, which must cover the requested snapshot, since otherwise transactions that it sees may
be missing.

A standby does not know which of the transactions that it replays are in progress: only ids below the xmin of its view
count as seen. And the newest transaction of the snapshot must be on record there, since a server that does not replay
the writer's log may have given its id to other work. Where that is not so the statement returns no rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

import asyncpg

from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.row_security import HIDES_ROWS, rows_hidden
from ringward.storage.postgres.snapshots import newest_seen, raised, snapshot_of, wire_of

# The proof is the first row, in which all columns of the statement are null: the join finds nothing, as the planner
# knows. It costs about 20 µs, and nothing per row. ``is_complete`` is null if row-level security may hide rows.
_PROVEN = """
WITH answer AS MATERIALIZED ({statement}),
proof AS MATERIALIZED (
    SELECT pg_current_snapshot() AS view, pg_is_in_recovery() AS is_standby, {horizon} AS horizon, id_offset,
        CASE WHEN NOT {hides_rows} THEN NOT pg_is_in_recovery() OR (
            pg_snapshot_xmin(pg_current_snapshot()) > {newest}::xid8
            AND EXISTS (SELECT FROM ringward.transactions WHERE id = {newest}::xid8)
        ) END AS is_complete,
        {more} AS more
    FROM {horizon_table}
)
SELECT answer.*, proof.view AS view_, proof.is_standby AS is_standby_, proof.horizon AS horizon_,
    proof.id_offset AS id_offset_, proof.is_complete AS is_complete_, proof.more AS more_
FROM proof LEFT JOIN answer ON false
UNION ALL
SELECT answer.*, NULL, NULL, NULL, NULL, NULL, NULL FROM answer WHERE (SELECT is_complete FROM proof)
"""

# A deleted tenant loses its rows at once. For an earlier snapshot, its horizon is the current view, so the read fails.
_OF_TENANT = "tenant = $2"
_HORIZON_OF_TENANT = f"""CASE WHEN EXISTS (
    SELECT FROM ringward.deletions_of_tenants WHERE {_OF_TENANT} AND NOT pg_visible_in_snapshot(id, {{at}})
) THEN pg_current_snapshot() ELSE snapshot END"""
# The same for a snapshot that names the erasures after it. The read fails if there are any others.
_HORIZON_ACROSS_ERASURES = f"""CASE WHEN {{erasures}}::bigint[] <> ARRAY(
    SELECT id::text::bigint FROM ringward.deletions_of_tenants
    WHERE {_OF_TENANT} AND NOT pg_visible_in_snapshot(id, {{at}}) ORDER BY 1
) THEN pg_current_snapshot() ELSE snapshot END"""  # noqa: S608 - a constant

NO_ROWS = "SELECT 1 AS nothing WHERE {at} IS NULL"
"""A statement that is run for its proof alone."""

NOTHING_MORE = "NULL::text[]"


class SnapshotQuery(NamedTuple):
    """A statement to run at a snapshot.

    Attributes:
        statement: SQL in which ``{at}`` stands for the snapshot. Its columns need names, and each returned row has
            further columns after them.
        arguments: They begin at $2, and the statement must use all of them.
        more: SQL for a text[] that is returned beside the rows.
    """

    snapshot: Snapshot
    statement: str
    arguments: tuple[object, ...] = ()
    more: str = NOTHING_MORE


class SnapshotResult(NamedTuple):
    """The result of a statement; the rows are complete if view and horizon prove it.

    Attributes:
        is_complete: False if a standby has not replayed all that the snapshot sees.
        id_offset: As stored on the server.
        more: The value of ``SnapshotQuery.more``.
    """

    view: Snapshot
    horizon: Snapshot
    rows: Sequence[asyncpg.Record]
    is_standby: bool
    is_complete: bool
    id_offset: int
    more: Sequence[str]


async def ask(pool: Pool, query: SnapshotQuery, id_offset: int) -> SnapshotResult:
    """Run the statement for a snapshot whose transaction ids are higher than the stored ones by an offset.

    The result means nothing if the server has another offset. Raises as ``Pool.fetch``.
    """
    arguments = query.arguments
    stored = raised(query.snapshot, -id_offset)
    crosses_erasures = bool(query.snapshot.erasures) and _OF_TENANT in query.statement
    if crosses_erasures:
        arguments = (*arguments, [xid - id_offset for xid in query.snapshot.erasures])
    text = _proven(query.statement, 2 + len(arguments), query.more, crosses_erasures)
    proof, *rows = await pool.fetch(text, wire_of(stored), *arguments, newest_seen(stored))
    if proof["is_complete_"] is None:
        raise rows_hidden()
    view = snapshot_of(proof["view_"])
    # A standby does not know which transactions are in progress, so only ids below its xmin count as seen.
    if proof["is_standby_"]:
        view = Snapshot(view.xmin, view.xmin)
    return SnapshotResult(
        view=raised(view, id_offset),
        horizon=raised(snapshot_of(proof["horizon_"]), id_offset),
        rows=rows,
        is_standby=proof["is_standby_"],
        is_complete=proof["is_complete_"],
        id_offset=proof["id_offset_"],
        more=proof["more_"],
    )


@lru_cache(maxsize=1024)
def _proven(statement: str, newest: int, more: str, crosses_erasures: bool) -> str:
    whole = _PROVEN.replace("{newest}", f"${newest}").replace("{more}", more)
    whole = whole.replace("{horizon_table}", HORIZON).replace("{hides_rows}", HIDES_ROWS)
    if crosses_erasures:
        whole = whole.replace("{horizon}", _HORIZON_ACROSS_ERASURES.replace("{erasures}", f"${newest - 1}"))
    whole = whole.replace("{horizon}", _HORIZON_OF_TENANT if _OF_TENANT in statement else "snapshot")
    return whole.replace("{statement}", statement).replace("{at}", "$1::pg_snapshot")


def is_searchable(*texts: str) -> bool:
    """Return whether the database could hold each of the texts: none has NUL or half a surrogate pair.

    Other text makes the whole statement fail, and equals nothing that is stored.
    """
    joined = "".join(texts)
    if "\0" in joined:
        return False
    if joined.isascii():
        return True
    try:
        joined.encode()
    except UnicodeEncodeError:
        return False
    return True

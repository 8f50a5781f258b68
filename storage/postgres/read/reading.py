"""Reads data at snapshots: from the replica if it has everything that the snapshot sees, otherwise from the writer.

If the writer does not cover a snapshot, the snapshot is of another database, or sees a transaction that still runs.
No snapshot from this store does the latter.

While the writer cannot be reached (``is_writer_lost``), a call does not wait for it here either. It still tries the
writer briefly: one that has become a standby returns no heads, but all other data.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Sequence

import asyncpg

from ringward.model.current_call import is_writer_lost
from ringward.model.errors import ErrorCode, InvalidRequest, TokenFault, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.horizon import TIMELINE
from ringward.storage.postgres.pool.pools import Pools
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.replica import ReplicaReader, RetryPause
from ringward.storage.postgres.read.snapshot_query import SnapshotQuery, SnapshotResult, ask
from ringward.storage.postgres.snapshots import ensure_readable, visible
from ringward.storage.schedule import PENDING
from ringward.storage.tables import TUPLES

_TIMELINE = f"ARRAY[{TIMELINE}]"
_LOST_WRITER_S = 0.5  # the time limit of a statement on a lost writer, and the pause after one that failed

# The schedule adds the pending relationships that have started, and takes away the tuples that have ended. Its active
# rows grant nothing by themselves, since they outlive a TRUNCATE of the tuples. It has the same indexes as the tuples.
# The two parts have no conditions of their own: only then does the planner merge them in the order of an index.
_HOLDS = "coalesce(starts_at <= {time}, true) AND coalesce(ends_at > {time}, true)"
_TUPLES_AT_TIME = f"""(
    SELECT * FROM (
        SELECT tenant, {", ".join(TUPLES.columns)}, created, expired, NULL::boolean AS holds FROM ringward.tuples
        UNION ALL SELECT tenant, {", ".join(TUPLES.columns)}, created, expired, state = '{PENDING}' AND {_HOLDS}
        FROM ringward.schedule
    ) AS stored WHERE coalesce(holds, NOT EXISTS (
        SELECT FROM ringward.schedule
        WHERE tenant = $2 AND {" AND ".join(f"{column} = stored.{column}" for column in TUPLES.columns)}
            AND {visible("{at}")} AND NOT ({_HOLDS}) OFFSET 0
    ))
) AS tuples"""  # noqa: S608 - names are constants


class SnapshotReads:
    """Runs statements at snapshots.

    Attributes:
        replica: None if all statements run on the writer.
    """

    def __init__(self, pools: Pools, heads: HeadReader) -> None:
        self.replica = ReplicaReader(pools, heads) if pools.reader is not pools.writer else None
        self._writer = pools.writer
        self._heads = heads
        self._lost_writer = RetryPause()

    async def fetch(self, snapshot: Snapshot, statement: str, *arguments: object) -> Sequence[asyncpg.Record]:
        """Return the rows of a statement at a snapshot; ``SnapshotQuery`` says how to write the statement.

        Raises SnapshotExpired for a snapshot that is lost or behind the horizon, InvalidRequest for one of another
        database, and as ``Pool.fetch``.
        """
        query = SnapshotQuery(snapshot, statement, arguments, _TIMELINE)
        # A replica may show the snapshot, and yet lack the erasures after it.
        if self.replica is not None and not snapshot.erasures:
            rows = await self.replica.rows(query)
            if rows is not None:
                return rows
        return (await self._ask_writer(query)).rows

    def fetch_at_time(
        self, snapshot: Snapshot, statement: str, *arguments: object
    ) -> Awaitable[Sequence[asyncpg.Record]]:
        """Return rows as ``fetch`` does, with the tuples of the tenant ``$2`` as of the snapshot's time, if any."""
        if not snapshot.time or "ringward.tuples" not in statement:
            return self.fetch(snapshot, statement, *arguments)
        tuples = _TUPLES_AT_TIME.replace("{time}", f"${len(arguments) + 2}::bigint")
        return self.fetch(snapshot, statement.replace("ringward.tuples", tuples), *arguments, snapshot.time)

    async def _ask_writer(self, query: SnapshotQuery) -> SnapshotResult:
        """Run a query on the writer, and validate its result.

        Raises as ``fetch``.
        """
        offset = self._heads.id_offset
        result = await (self._ask_lost_writer(query) if is_writer_lost() else ask(self._writer, query, offset))
        timeline = result.more[0]
        # The former primary may have given the snapshot's ids to other transactions, so its rows can't be used.
        if timeline == self._heads.former_timeline:
            self._writer.replace_connections()
            raise Unavailable("a connection to the writer still led to the former primary", ErrorCode.EXECUTION)
        # A repair has lowered the stored ids, so the statement ran at the wrong snapshot.
        if result.id_offset != offset:
            self._heads.id_offset = result.id_offset
            return await self._ask_writer(query)
        is_lost = await self._heads.epochs.is_lost(self._writer.fetch, timeline, query.snapshot)
        # A standby may only lag, so it cannot prove that the snapshot is lost.
        if is_lost and result.is_standby:
            raise _writer_lost()
        try:
            ensure_readable(query.snapshot, view=result.view, horizon=result.horizon, is_lost=is_lost)
        except InvalidRequest as error:
            if error.token_fault is not TokenFault.LOST:
                raise
            # Only the writer can prove a loss. A read-only server may be the former primary, and the snapshot of the
            # new one.
            if is_writer_lost():
                raise _writer_lost() from error
            # If the server is read-only, or counts from a lower id than its data, this raises that error instead.
            await self._heads.read("")
            raise
        return result

    async def _ask_lost_writer(self, query: SnapshotQuery) -> SnapshotResult:
        """Try a writer that counts as lost, with a short time limit and a pause after each failure."""
        if self._lost_writer.is_on:
            raise _writer_lost()
        self._lost_writer.begin(_LOST_WRITER_S)
        try:
            async with asyncio.timeout(_LOST_WRITER_S):
                result = await ask(self._writer, query, self._heads.id_offset)
        except (Unavailable, TimeoutError) as error:
            self._lost_writer.failed(_LOST_WRITER_S)
            raise _writer_lost() from error
        self._lost_writer.succeeded()
        return result


def _writer_lost() -> Unavailable:
    return Unavailable(
        "the store PostgreSQL cannot be reached, and no replica shows what is needed", ErrorCode.EXECUTION
    )

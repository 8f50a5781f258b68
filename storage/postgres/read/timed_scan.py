"""Scans a relation for the relationships that have or had times (see ``storage/scans/timed_scan.py``)."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

import asyncpg

from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.snapshots import raised, snapshot_of
from ringward.storage.reads import TimedPair, TypedRelation
from ringward.storage.scans.timed_scan import HAS_TIMES, IN_RELATION, OF_HISTORY, OF_SCHEDULE, timed_pages

_MAX_RECENT = 5_000  # transactions or rows; with more, the whole relation is scanned

# $7 and $8 are xmax and the ids in progress of the earlier snapshot. OFFSET 0 leaves only the index by creation to use.
_RECENT = f"""
WITH unseen AS MATERIALIZED (
    (
        SELECT id FROM ringward.transactions
        WHERE tenant = $2 AND id >= (SELECT greatest($7::bigint - id_offset, 0)::text::xid8 FROM {HORIZON})
            AND id < pg_snapshot_xmax({{at}})
        ORDER BY id LIMIT (SELECT $9::int)
    ) UNION ALL SELECT greatest(late - id_offset, 0)::text::xid8 FROM unnest($8::bigint[]) AS late, {HORIZON}
)
SELECT snapshot AS horizon, id_offset, (SELECT count(*) FROM unseen) AS transactions, ARRAY(
    SELECT ARRAY[entity_id, subject_id] FROM unseen CROSS JOIN LATERAL (
        SELECT * FROM ringward.schedule WHERE created BETWEEN unseen.id AND unseen.id ORDER BY created OFFSET 0
    ) AS added WHERE tenant = $2 AND {IN_RELATION} LIMIT (SELECT $9::int)
) AS pairs FROM {HORIZON}
"""  # noqa: S608 - names are constants

# Returns a row if garbage was collected, so that the schedule may have lost rows.
_MAY_LACK_ROWS = f"SELECT 1 AS found FROM {HORIZON} WHERE pg_snapshot_xmax(snapshot) > '1' AND {{at}} IS NOT NULL"  # noqa: S608
# This is the condition of the index ``history_with_times``, so the scan passes no other entries.
_OF_HISTORY = OF_HISTORY._replace(where=f"{OF_HISTORY.where} AND {HAS_TIMES}")


class PostgresTimedScanner:
    """Reads the relationships that have or had times."""

    def __init__(self, reads: SnapshotReads) -> None:
        self._reads = reads

    async def scan(
        self, tenant: str, snapshot: Snapshot, relation: TypedRelation, *, since: Snapshot | None = None
    ) -> AsyncGenerator[Sequence[TimedPair]]:
        """See ``IndexedStore.scan_timed``.

        Raises as ``SnapshotReads.fetch``.
        """

        async def fetch(statement: str, more: Sequence[object]) -> Sequence[asyncpg.Record]:
            return await self._reads.fetch(snapshot, statement, tenant, *relation, *more)

        if since is not None:
            (row,) = await fetch(_RECENT, (since.xmax, [*since.in_progress], _MAX_RECENT))
            horizon = raised(snapshot_of(row["horizon"]), row["id_offset"])
            # The recent rows are enough only if none were collected since, and neither limit was reached.
            if since.covers(horizon) and max(row["transactions"], len(row["pairs"])) < _MAX_RECENT:
                yield [(entity, subject) for entity, subject in row["pairs"]]
                return
        async for page in timed_pages(fetch, OF_SCHEDULE, source="ringward.{table}"):
            yield page
        # Asked last, since garbage may be collected during the scan above.
        if await self._reads.fetch(snapshot, _MAY_LACK_ROWS):
            async for page in timed_pages(fetch, _OF_HISTORY, source="ringward.{table}"):
                yield page

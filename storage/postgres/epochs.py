"""Finds out which transactions of earlier timelines have survived (docs/adr/0029).

Each row of ``ringward.transactions`` has its *epoch*, a hash of the timeline, and in ``concurrent`` the lower ids that
were in progress when it was recorded. An epoch's newest row therefore tells what is left of it: all transactions up to
that row, except the concurrent ones that have no row.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import Sequence

from ringward.model.errors import ErrorCode, Unavailable
from ringward.model.snapshot import Epochs, Snapshot
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.sequences import Fetch
from ringward.storage.postgres.snapshots import raised

CONCURRENT = """
SELECT greatest(xid - recorded.concurrent[1] + recorded.id::text::bigint, 0)::text::xid8 FROM (
    SELECT unnest(recorded.concurrent[4:])
    UNION ALL SELECT generate_series(recorded.concurrent[3], recorded.concurrent[1] - 1)
) AS unseen (xid)
"""
"""SQL: the lower ids that were in progress when the row ``recorded`` of ``transactions`` was inserted.

Its column ``concurrent`` has the row's original id, then the xmin, the xmax and the ids in progress of its snapshot.
If a repair has lowered the row's id since, the results are lowered by as much.
"""

# With "=" in the subquery, a plan that is made while the table is small would scan it.
ORIGIN = f"""concat_ws(',', recorded.epoch, (
    SELECT string_agg(found.id::text, ',' ORDER BY found.id) FROM ({CONCURRENT}) AS concurrent (id)
    CROSS JOIN LATERAL (SELECT id FROM ringward.transactions WHERE id >= concurrent.id ORDER BY id LIMIT 1) AS found
    WHERE found.id = concurrent.id
))"""
"""SQL: the epoch of the row ``recorded``, and those of its concurrent transactions that have committed."""

_ROW = "LATERAL (SELECT * FROM ringward.transactions WHERE id >= ({})::text::xid8 ORDER BY id LIMIT 1) AS recorded"
_ORIGINS = f"SELECT recorded.id, {ORIGIN} FROM unnest($1::bigint[]) AS newest, {_ROW.format('newest')}"

# Returns the newest row of each epoch. The rows of an epoch follow each other, so a binary search finds it without an
# index on epochs: the row ``low`` has the epoch, and no row from ``high`` on has.
_ENDS = f"""
WITH RECURSIVE search (epoch, low, high) AS (
    SELECT NULL::bigint, 0::bigint, 1::bigint
    UNION ALL
    SELECT CASE WHEN is_done THEN recorded.epoch ELSE search.epoch END,
        CASE WHEN is_done OR is_inside THEN found ELSE low END,
        CASE WHEN is_done THEN (SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1)::text::bigint + 1
            WHEN is_inside THEN high ELSE (low + high + 1) / 2 END
    FROM search, {_ROW.format("(low + high + 1) / 2")}, CAST(recorded.id::text AS bigint) AS found,
        LATERAL (SELECT high = low + 1 AS is_done, recorded.epoch = search.epoch AND found < high AS is_inside) AS step
)
SELECT {TIMELINE} AS timeline, hashtextextended({TIMELINE}, 0) & {2**61 - 1} AS current, id_offset, ends.*
FROM {HORIZON} LEFT JOIN (
    SELECT low, ARRAY({CONCURRENT}) AS concurrent, {ORIGIN} AS origin, recorded.created_at
    FROM search, {_ROW.format("low")} WHERE high = low + 1 AND low > 0
) AS ends ON true ORDER BY low
"""


class EpochReader:
    """Caches the epochs of the writer's timeline.

    Methods raise as ``fetch``, and Unavailable if the timeline ends.

    Attributes:
        last_write_time: See ``StoreHead``.
    """

    def __init__(self) -> None:
        self.last_write_time = 0.0
        self._timeline = ""
        self._epochs = Epochs()
        self._head: Snapshot | None = None  # for which they were read

    async def at_head(self, fetch: Fetch, timeline: str, head: Snapshot) -> Epochs:
        """Return the epochs at a head, from the cache if possible."""
        known = self._head if timeline == self._timeline else None
        # Until the timeline's first write, a restore or a subscription may still add rows to earlier epochs. So until
        # then every new head reads the epochs again.
        if known is None or (known != head and known.epoch != self._epochs.current):
            await self._read(fetch, timeline)
            self._head = head
        return self._epochs

    def confirms(self, timeline: str, snapshot: Snapshot) -> bool:
        """Return whether a timeline is known to have all transactions of a snapshot."""
        return not snapshot.epoch or (timeline == self._timeline and self._epochs.has(snapshot))

    async def is_lost(self, fetch: Fetch, timeline: str, snapshot: Snapshot) -> bool:
        """Return whether a timeline lacks transactions of a snapshot, or has collected its whole epoch."""
        if self.confirms(timeline, snapshot):
            return False
        # The cache may be outdated, so only a fresh read can prove a loss.
        await self._read(fetch, timeline)
        return not self.confirms(timeline, snapshot)

    async def _read(self, fetch: Fetch, timeline: str) -> None:
        rows = await fetch(_ENDS)
        survivors = {}
        if rows[0]["timeline"] != timeline:
            raise Unavailable("the database was replaced between two statements", ErrorCode.EXECUTION)
        # If no transaction is on record, the only row has a null ``low``.
        ends = [each for each in rows if each["low"]]
        for row in ends:
            epoch, *committed = map(int, row["origin"].split(","))
            missing = frozenset(row["concurrent"]).difference(committed)
            xmax = row["low"] + 1
            if epoch != row["current"]:
                survivors[epoch] = raised(Snapshot(min(missing, default=xmax), xmax, missing), row["id_offset"])
        self._epochs = Epochs(rows[0]["current"], survivors)
        self.last_write_time = max((row["created_at"].timestamp() for row in ends), default=0.0)
        self._timeline = timeline
        self._head = None


def with_origin(snapshot: Snapshot, origin: str | None, id_offset: int) -> Snapshot:
    """Return a snapshot with its epoch and late transactions, given the ``ORIGIN`` of its newest transaction."""
    epoch, *committed = map(int, (origin or "0").split(","))
    return snapshot._replace(epoch=epoch, late=tuple(filter(snapshot.sees, (xid + id_offset for xid in committed))))


async def with_origins(fetch: Fetch, snapshots: Sequence[Snapshot], id_offset: int) -> list[Snapshot]:
    """Return the snapshots as ``with_origin`` does, with one read for all their origins."""
    newest = [max(each.xmax - 1 - id_offset, 0) for each in snapshots]
    origins = {row[0]: row[1] for row in await fetch(_ORIGINS, newest)}
    return [with_origin(each, origins.get(xid), id_offset) for each, xid in zip(snapshots, newest, strict=True)]

"""Reads from a replica, as long as it follows the writer and has caught up, and measures how far it lags.

The address of a replica may later lead to a server that assigns its own transaction ids: a standby that was promoted,
one that stayed with the old writer after a failover, or a server that is filled by logical replication. For such a
server the ids in a snapshot mean something else, and it would answer from old data. So every result names the writer
whose data it shows.

``ringward.horizon`` has the start time of the writer. Nodes with a replica set it whenever they find a new writer, and
standbys receive it with the writer's log. A result is used if it comes from a standby with the start time of the
present writer, or from the writer itself. This needs no permissions but those on our own tables. The system identifier
would not do, since a promoted standby keeps it. Neither would the timeline, which a standby reports only from its next
restartpoint on, and some managed services not at all.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress

import asyncpg
import structlog

from ringward.model.current_call import is_writer_lost
from ringward.model.errors import StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.pool.pools import Pools
from ringward.storage.postgres.read.heads import HeadReader
from ringward.storage.postgres.read.snapshot_query import NO_ROWS, SnapshotQuery, SnapshotResult, ask
from ringward.storage.postgres.snapshots import ensure_readable

log = structlog.get_logger(__name__)

_STANDBY = "standby"
_WRITER = "writer"
_PROMOTED = "promoted"
# What the server is, and whose data it has, in the form of ``horizon.TIMELINE``.
_ORIGIN = f"""ARRAY[
    CASE WHEN pg_is_in_recovery() THEN '{_STANDBY}'
        WHEN writer_started = pg_postmaster_start_time() THEN '{_WRITER}' ELSE '{_PROMOTED}' END,
    concat(extract(epoch FROM writer_started), ' ', pg_relation_filepath('ringward.horizon'))
]"""
_RECORD_WRITER_START = """
UPDATE ringward.horizon SET writer_started = pg_postmaster_start_time()
WHERE writer_started IS DISTINCT FROM pg_postmaster_start_time()
"""

# Why a replica is not used, by whether it is a standby.
_TROUBLE = {
    True: "it does not follow the server that takes writes, or has not caught up since that was started",
    False: "it takes writes itself: it was promoted, or never was a standby of the server that takes writes",
}

_PAUSE_S = 5.0
_PAUSE_WITHOUT_WRITER_S = 0.5  # while the writer is lost too
_ARRIVAL_S = 1.0  # within which the start time of a new writer should reach the replica
_WARNING_INTERVAL_S = 60.0  # the least time between two warnings
_BEFORE_ALL = Snapshot(1, 1)


class RetryPause:
    """A circuit breaker: pauses requests to a failing server, then lets one statement try it again."""

    def __init__(self) -> None:
        self._until = 0.0  # the loop's time

    @property
    def is_on(self) -> bool:
        """Whether requests are paused."""
        return asyncio.get_running_loop().time() < self._until

    def begin(self, pause_s: float) -> bool:
        """Record that a statement is sent; return whether it is the one that tries the server again."""
        is_trial = self._until > 0
        if is_trial:
            # Keep the others paused until the result of the trial is known.
            self.failed(pause_s)
        return is_trial

    def failed(self, pause_s: float) -> None:
        """Stop requests for ``pause_s``."""
        self._until = asyncio.get_running_loop().time() + pause_s

    def succeeded(self) -> None:
        """Allow all requests again."""
        self._until = 0.0


class ReplicaReader:
    """Runs reads on the replica, if it can answer them.

    Attributes:
        counts: How many statements were tried on it, by result; see ``StoreCounts``.
        view: The newest snapshot that it showed as a standby of the writer; None before the first.
        trouble: Why it is not used although it answers; empty if it is used.
    """

    def __init__(self, pools: Pools, heads: HeadReader) -> None:
        self._pools = pools
        self._heads = heads
        self._pause = RetryPause()
        self._recorded = ""  # the timeline of the writer that this node recorded last
        self._arrives_by = 0.0  # the loop's time at which a standby should show it
        self.counts = {"answered": 0, "behind": 0, "failed": 0, "unrelated": 0}
        self.view: Snapshot | None = None
        self.trouble = ""
        self._silent_until = 0.0  # the loop's time

    async def rows(self, query: SnapshotQuery) -> Sequence[asyncpg.Record] | None:
        """Return the rows of a statement; None if the writer has to be asked.

        Raises SnapshotExpired.
        """
        if self._pause.is_on:
            return None
        is_trial = self._pause.begin(_PAUSE_S)
        try:
            result = await self._ask(query)
        except (Unavailable, StorageFailed) as error:
            # Log once for each outage: a failed trial is part of one that was logged.
            if not is_trial:
                log.warning("the replica fails, the writer answers", reason=str(error))
            # If the writer is lost too, only the replica can answer, so it is tried again sooner.
            self._pause.failed(_PAUSE_WITHOUT_WRITER_S if is_writer_lost() else _PAUSE_S)
            self.counts["failed"] += 1
            return None
        if not await self._is_trusted(result):
            return None
        self._pause.succeeded()
        if not self._shows(query.snapshot, result):
            self.counts["behind"] += 1
            return None
        self.counts["answered"] += 1
        ensure_readable(query.snapshot, view=result.view, horizon=result.horizon)
        return result.rows

    async def refresh(self) -> None:
        """Update ``view``.

        Raises as ``Pool.fetch``.
        """
        await self.read_view()

    async def read_view(self) -> Snapshot | None:
        """Return the snapshot that the replica shows now; None if it is not used.

        Raises as ``Pool.fetch``.
        """
        if self._pause.is_on:
            return None
        result = await self._ask(SnapshotQuery(_BEFORE_ALL, NO_ROWS))
        return result.view if await self._is_trusted(result) else None

    async def record_writer_start(self) -> None:
        """Store the start time of the present writer in the database, unless this node has done so already.

        Raises as ``HeadReader.read`` and ``Pool.transaction``.
        """
        await self._heads.read("")
        if self._recorded == self._heads.timeline:
            return
        # Set before the await, so that concurrent callers do not write it too.
        self._recorded = self._heads.timeline
        self._arrives_by = asyncio.get_running_loop().time() + _ARRIVAL_S
        try:
            async with self._pools.writer.transaction() as connection:
                await connection.execute(_RECORD_WRITER_START)
        except BaseException:
            self._recorded = ""
            raise

    async def _ask(self, query: SnapshotQuery) -> SnapshotResult:
        return await ask(self._pools.reader, query._replace(more=_ORIGIN), self._heads.id_offset)

    async def _is_trusted(self, result: SnapshotResult) -> bool:
        """Return whether a result comes from a server whose data can be trusted, and pause the replica if not.

        Those are the writer and its standbys, and a promoted standby while the writer cannot be reached.
        """
        role, timeline = result.more
        if timeline != self._heads.timeline or (role == _PROMOTED and not is_writer_lost()):
            await self._pause_untrusted(role, timeline)
            return False
        if role == _STANDBY:
            self.view = result.view
        if role != _PROMOTED:
            self.trouble = ""
        return True

    def _shows(self, snapshot: Snapshot, result: SnapshotResult) -> bool:
        """Return whether the result has everything that the snapshot sees.

        A promoted server reuses the ids of transactions that it never received, so only what it showed as a standby
        counts.
        """
        if not result.is_complete or not result.view.covers(snapshot):
            return False
        role, timeline = result.more
        if not self._heads.epochs.confirms(timeline, snapshot):
            return False
        return role != _PROMOTED or (self.view is not None and self.view.covers(snapshot))

    async def _pause_untrusted(self, role: str, timeline: str) -> None:
        """Pause a server that does not show the writer's start time, and report it unless that may be on its way."""
        self._pause.failed(_PAUSE_WITHOUT_WRITER_S if is_writer_lost() else _ARRIVAL_S)
        # The writer may be new, with no node having recorded its start time yet.
        if not is_writer_lost():
            with suppress(Unavailable, StorageFailed):
                await self.record_writer_start()
        # Right after it was recorded, even a healthy standby has yet to replay it.
        if timeline != self._heads.timeline and asyncio.get_running_loop().time() < self._arrives_by:
            self.counts["behind"] += 1
            return
        self.counts["unrelated"] += 1
        self._note_trouble(_TROUBLE[role == _STANDBY])

    def _note_trouble(self, reason: str) -> None:
        """Store the reason, and log it at most once in ``_WARNING_INTERVAL_S``."""
        now_s = asyncio.get_running_loop().time()
        # If the address leads to several servers, the trouble comes and goes with every connection.
        if not self.trouble and now_s > self._silent_until:
            log.warning("the replica is not used, the writer answers", reason=reason)
            self._silent_until = now_s + _WARNING_INTERVAL_S
        self.trouble = reason


_MAX_UNSEEN_HEADS = 1000  # heads that the replica does not show yet; further ones are not stored


class ReplicaLag:
    """Measures for how long the replica has lacked a head that callers could ask for.

    Heads of the writer are stored with the time they were read; the lag is the age of the oldest one that the replica
    does not show yet. This needs none of the server's own figures. Managed databases hide those, and they ignore a long
    transaction, beyond which the replica cannot tell what it shows. The more often the lag is measured, the more exact
    it is.
    """

    def __init__(self, heads: HeadReader, replica: ReplicaReader, clock: Callable[[], float] = time.monotonic) -> None:
        self._heads = heads
        self._replica = replica
        self._clock = clock
        self._unseen_heads: deque[tuple[float, Snapshot]] = deque()

    def __repr__(self) -> str:
        return f"<ReplicaLag over {len(self._unseen_heads)} heads>"

    async def measure_s(self) -> float:
        """Measure the lag now, and return it.

        The lag of a replica that does not answer, or is not used, keeps growing. Raises as ``HeadReader.read``.
        """
        head = (await self._heads.read("")).snapshot
        is_new = not self._unseen_heads or self._unseen_heads[-1][1] != head
        if is_new and len(self._unseen_heads) < _MAX_UNSEEN_HEADS:
            self._unseen_heads.append((self._clock(), head))
        try:
            view = await self._replica.read_view()
        except Unavailable, StorageFailed:
            view = None
        while view and self._unseen_heads and view.covers(self._unseen_heads[0][1]):
            self._unseen_heads.popleft()
        return self._clock() - self._unseen_heads[0][0] if self._unseen_heads else 0.0

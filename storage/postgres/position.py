"""Defines the *position* of the server: within a timeline, equal positions prove that nothing was committed.

A position begins with ``pg_current_snapshot()``: xmax, one above the largest transaction id that has ended, and the ids
below it that are in progress. While xmax stays the same, ids can only leave that list, since a new transaction gets a
higher one. So every commit changes the snapshot, and it never returns to an earlier value, unless the server crashes:

1. A write commits as 728, and is flushed. Its notification, or any other transaction, commits as 729 and is not.
2. A node reads ``730:730:``.
3. A backend is killed. The server recovers without a restart, so the timeline stays, and 729 is the next id again.
4. A revocation commits as 729, and the node reads ``730:730:``.

So a position also names the last recovery, by the place in the write-ahead log at which it ended. Each recovery writes
a checkpoint there, so the next one ends elsewhere. Some managed services do not reveal that place. There a position
names the session instead, since no session outlives a crash.

The snapshots of heads and tokens need no such care. They end at a commit of the store, which was flushed before it
became visible, and recovery gives only higher ids. That does not hold if ``synchronous_commit`` is off.
"""

from __future__ import annotations

from typing import NamedTuple

from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.snapshots import parse_snapshot

POSITION = (
    "concat(pg_current_snapshot(), ' ', pg_last_wal_replay_lsn(), ' ', current_setting('synchronous_commit') = 'off')"
)
"""SQL: the position, as text."""

POSITION_BY_SESSION = """(
    SELECT concat(pg_current_snapshot(), ' ', pid, '/', extract(epoch FROM backend_start), ' ',
        CASE WHEN current_setting('synchronous_commit') = 'off' THEN 'unknown' END)
    FROM pg_stat_get_activity(pg_backend_pid())
)"""
"""SQL: the same for a server that refuses ``POSITION``. It is slower, and differs between sessions."""


class Position(NamedTuple):
    """A parsed position.

    Attributes:
        view: The server's ``pg_current_snapshot()``.
        recovery: Differs between two positions if the server may have recovered from a crash between them.
        is_lossy: Whether a crash can lose commits, since ``synchronous_commit`` is off. False if the position
            names a session, since a new session is no sign of a crash.
        is_durable_session: Whether the position names a session, and ``synchronous_commit`` is not off.
    """

    view: Snapshot
    recovery: str
    is_lossy: bool
    is_durable_session: bool

    @classmethod
    def parse(cls, text: str) -> Position:
        """Return the position for its text."""
        view, recovery, is_lossy = text.split(" ")
        return cls(parse_snapshot(view), recovery, is_lossy=is_lossy == "t", is_durable_session=not is_lossy)

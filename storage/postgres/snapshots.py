"""Converts snapshots from and to PostgreSQL's form, and compares and changes them."""

from __future__ import annotations

from ringward.model.errors import ErrorCode, InvalidRequest, SnapshotExpired, TokenFault, Unavailable
from ringward.model.snapshot import LOST, Snapshot
from ringward.storage.versions import Versions

Wire = tuple[int, int, tuple[int, ...]]
"""A ``pg_snapshot`` as the driver takes and gives it: xmin, xmax, ids in progress in ascending order."""

LIVE = 9223372036854775807
"""The ``expired`` of a live row: no snapshot sees a transaction of that number."""

_WRAPAROUND = 2**32  # the ids in one wraparound of PostgreSQL's 32-bit counter; unrelated to the epochs of timelines


def wire_of(snapshot: Snapshot) -> Wire:
    """Return a snapshot as a ``pg_snapshot`` argument.

    PostgreSQL rejects bounds whose lower 32 bits are zero, and gives no transaction such an id: after 2**32 - 1 comes
    2**32 + 3. The snapshot right after the last transaction before a wraparound has such bounds, so the next number is
    sent instead, which means the same; ``snapshot_of`` undoes it.

    Raises InvalidRequest for a snapshot that PostgreSQL cannot have produced.
    """
    xmin, xmax, in_progress = snapshot[:3]
    if not 0 < xmin <= xmax < LIVE:
        raise InvalidRequest(
            f"the snap token for {snapshot} was given by another kind of database", token_fault=TokenFault.FOREIGN
        )
    ids = sorted(in_progress)
    if xmin % _WRAPAROUND and xmax % _WRAPAROUND:
        return xmin, xmax, tuple(ids)
    if xmin % _WRAPAROUND == 0:
        xmin += 1
    if xmax % _WRAPAROUND == 0:
        xmax += 1
    return xmin, xmax, tuple(xid for xid in ids if xid % _WRAPAROUND)


def is_possible(snapshot: Snapshot) -> bool:
    """Return whether PostgreSQL can have produced the snapshot."""
    xmin, xmax, in_progress = snapshot[:3]
    return 0 < xmin <= xmax < LIVE and all(xmin <= xid < xmax for xid in in_progress)


def text_of(snapshot: Snapshot) -> str:
    """Return a possible snapshot as text that casts to ``pg_snapshot``; the driver does not support arrays of those."""
    xmin, xmax, in_progress = wire_of(snapshot)
    return f"{xmin}:{xmax}:{','.join(map(str, in_progress))}"


def snapshot_of(wire: Wire) -> Snapshot:
    """Return the snapshot in a ``pg_snapshot`` column."""
    xmin, xmax, in_progress = wire
    # A bound such as 2**32 + 1 can only come from ``wire_of``, which has added 1 to it.
    if xmax > _WRAPAROUND and 1 in (xmin % _WRAPAROUND, xmax % _WRAPAROUND):
        xmin, xmax = (bound - (bound > _WRAPAROUND and bound % _WRAPAROUND == 1) for bound in (xmin, xmax))
    return Snapshot(xmin, xmax, frozenset(in_progress))


def parse_snapshot(text: str) -> Snapshot:
    """Return the snapshot for the text form of a ``pg_snapshot``."""
    xmin, xmax, in_progress = text.split(":")
    return snapshot_of((int(xmin), int(xmax), tuple(map(int, in_progress.split(","))) if in_progress else ()))


def snapshot_with(taken: Snapshot, own: int) -> Snapshot:
    """Return a snapshot that sees a transaction and all that the snapshot taken by it sees.

    Ids between the two were not known to have committed when it was taken, so they count as in progress.
    """
    started_since = range(taken.xmax, own)
    return Snapshot(taken.xmin, max(taken.xmax, own + 1), taken.in_progress.difference((own,)).union(started_since))


def trimmed(snapshot: Snapshot, newest: int) -> Snapshot:
    """Return the snapshot with its xmax just above the newest transaction of the store that it sees.

    The result sees the same data of the store. But it stays the same while ids are used for other things: bundles,
    garbage collection, vacuum, other tables of the database.

    Args:
        newest: The id of that transaction; 0 if the snapshot sees none.
    """
    in_progress = frozenset(xid for xid in snapshot.in_progress if xid < newest)
    return Snapshot(min(in_progress, default=newest + 1), newest + 1, in_progress)


def raised(snapshot: Snapshot, by: int) -> Snapshot:
    """Return the snapshot with a number added to every id.

    Ids that would fall below 1 become 1, which each horizon sees.
    """
    if not by:
        return snapshot
    xmin, xmax = (max(1, bound + by) for bound in snapshot[:2])
    moved = (max(1, xid + by) for xid in snapshot.in_progress)
    return Snapshot(xmin, xmax, frozenset(xid for xid in moved if xid < xmax))


def raised_versions(versions: Versions, by: int) -> Versions:
    """Return row versions with every transaction id raised by a number."""
    if not by:
        return versions
    return Versions(
        tuple((*row[:6], row[6] + by, row[7] and row[7] + by) for row in versions.tuples),
        tuple((*row[:4], row[4] + by, row[5] and row[5] + by) for row in versions.attributes),
    )


def newest_seen(snapshot: Snapshot) -> int:
    """Return the largest id that a snapshot sees: a server that has finished all up to it covers the snapshot."""
    newest = snapshot.xmax - 1
    while newest in snapshot.in_progress:
        newest -= 1
    return newest


def visible(at: str, row: str = "") -> str:
    """Return SQL that is true for the rows that a snapshot sees.

    Args:
        at: SQL for the snapshot.
        row: The table's alias with its dot, if any.
    """
    # The last condition implies the first. But an index can test the first, and so skips the old versions of a key.
    return (
        f"{row}expired >= pg_snapshot_xmin({at})"
        f" AND pg_visible_in_snapshot({row}created, {at}) AND NOT pg_visible_in_snapshot({row}expired, {at})"
    )


def visible_version(at: str) -> str:
    """Return SQL that ends a query for one whole key, and selects the version that a snapshot sees.

    Only the index by entity has this order. It leads past the key's old versions, which another index would read.
    """
    return f"{visible(at)} ORDER BY expired LIMIT 1"


def ensure_readable(snapshot: Snapshot, *, view: Snapshot, horizon: Snapshot, is_lost: bool = False) -> None:
    """Raise unless a statement with this view and horizon has returned all rows of a snapshot.

    Raises:
        InvalidRequest: The snapshot is of another database.
        Unavailable: It sees a running transaction, which no snapshot from this store does.
        SnapshotExpired: It is behind the horizon, or lost.
    """
    # A snapshot whose whole epoch was collected looks lost too. It is behind the horizon, and is reported as too old.
    if is_lost and snapshot.covers(horizon):
        raise SnapshotExpired(f"the snap token {LOST}", token_fault=TokenFault.LOST)
    if snapshot.xmax > view.xmax:
        raise InvalidRequest(
            f"the snap token for transaction {snapshot.xmax - 1} was given by another database: the newest transaction"
            f" here is {view.xmax - 1}",
            token_fault=TokenFault.LOST,
        )
    if not view.covers(snapshot):
        raise Unavailable(f"the snap token for {snapshot} sees a transaction that still runs", ErrorCode.EXECUTION)
    if not snapshot.covers(horizon):
        raise SnapshotExpired(
            f"the snap token for transaction {snapshot.xmax - 1} is too old: history before transaction {horizon.xmax}"
            " has been collected or erased, or the database was reset by SQL",
            token_fault=TokenFault.EXPIRED,
        )

"""Defines snapshots of the data, and the opaque tokens that carry them to clients and back."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from ringward.model.errors import InvalidRequest


class Snapshot(NamedTuple):
    """The set of visible transactions: all below xmin, none from xmax on, and between them those not in progress.

    Snapshots are only partially ordered, so they offer ``covers()``; comparing two with ``<`` means nothing.
    A store that numbers its commits uses ``Snapshot.at_commit``. Source: PostgreSQL, pg_snapshot.

    Attributes:
        time: If not 0, a ``GraphReader`` shows the starts and ends up to this Unix time as if they had been applied.
        epoch: The epoch of the newest transaction, ``xmax - 1``; 0 if it is unknown.
        late: The visible transactions that ran concurrently with the newest. A backup that has the newest and the late
            ones has all.
        erasures: The ids of all of one tenant's horizons after the snapshot, in order (``TimeReader.horizons``). With
            them, a store reads what the erasures have left instead of refusing. No token carries them.
    """

    xmin: int
    xmax: int
    in_progress: frozenset[int] = frozenset()
    time: int = 0
    epoch: int = 0
    late: tuple[int, ...] = ()
    erasures: tuple[int, ...] = ()

    @classmethod
    def at_commit(cls, number: int, epoch: int = 0) -> Snapshot:
        """Return the snapshot that sees commits 1 to ``number`` of a store with sequential commits; 0 sees none."""
        return cls(number + 1, number + 1, epoch=epoch)

    def sees(self, xid: int) -> bool:
        """Return whether a transaction had committed when the snapshot was taken."""
        return xid < self.xmin or (xid < self.xmax and xid not in self.in_progress)

    def covers(self, other: Snapshot) -> bool:
        """Return whether every transaction that is visible in ``other`` is visible here."""
        # The usual case, at a tenth of the cost of the general one.
        if not (self.in_progress or other.in_progress):
            return self.xmax >= other.xmin and self.xmax >= other.xmax
        # All ids from our xmax up to theirs are hidden here, so each of them must be in progress there.
        hidden_there = sum(self.xmax <= xid < other.xmax for xid in other.in_progress)
        return (
            self.xmax >= other.xmin
            and hidden_there == max(0, other.xmax - self.xmax)
            and not any(other.sees(xid) for xid in self.in_progress)
        )


class Epochs(NamedTuple):
    """The history of a database.

    An epoch is the id of a timeline, below 2**61 (docs/adr/0029).

    Attributes:
        survivors: For each earlier epoch that is not yet collected, a snapshot that sees the transactions of that epoch
            that the database still has.
    """

    current: int = 0
    survivors: Mapping[int, Snapshot] = {}

    def has(self, snapshot: Snapshot) -> bool:
        """Return whether all transactions that a snapshot sees have survived restores and failovers."""
        if snapshot.epoch == self.current or not snapshot.epoch:
            return True
        left = self.survivors.get(snapshot.epoch)
        return left is not None and left.sees(snapshot.xmax - 1) and all(map(left.sees, snapshot.late))


LOST = "includes writes that were lost in a restore or a failover, or was given by another database"
"""Why a token of a lost history is refused."""


class DatabaseId(NamedTuple):
    """Identifies the database that a snapshot belongs to.

    Attributes:
        mark: See ``Storage.mark``. A copy of the database has the same mark.
        timeline: See ``StoreHead``.
    """

    mark: int
    timeline: str

    def __str__(self) -> str:
        return f"database {self.mark:x} on timeline {self.timeline!r}"


def encode_snap_token(snapshot: Snapshot, mark: int | None = None) -> str:
    """Return the token for a snapshot: base64 of ``xid:xmin:xmax:xip,…`` in decimal, opaque to clients.

    ``xid`` is the newest transaction below xmax, which must have committed, as it has in every snapshot from a store.

    Further values are appended to the ``xip`` list as ids above xmax, where they hide no transaction. In
    order, these are the late ids, the epoch, the time and the mark. A late id is mirrored at xmax, so that with xmax
    100 the id 97 is written as 103. Each of the other values is added to the start of a range of its own.

    Args:
        mark: The mark of the store, below 2**62.
    """
    ids = sorted(snapshot.in_progress)
    if snapshot.epoch:
        ids += [*(2 * snapshot.xmax - xid for xid in snapshot.late), _EPOCHS.start + snapshot.epoch]
    if snapshot.time:
        ids.append(_TIMES.start + snapshot.time)
    if mark is not None:
        ids.append(_MARKS_FROM + mark)
    in_progress = ",".join(map(str, ids))
    text = f"{snapshot.xmax - 1}:{snapshot.xmin}:{snapshot.xmax}:{in_progress}"
    return base64.b64encode(text.encode()).decode()


def decode_snap_token(token: str) -> Snapshot:
    """Return the snapshot in a token, or in the contract's legacy form, a transaction id in 8 bytes.

    A token of the four-part form always sees its own transaction, the first part. Raises InvalidRequest, quoting the
    token, for anything else.
    """
    try:
        raw = base64.b64decode(token, validate=True)
        if _is_short(raw):
            return Snapshot.at_commit(int.from_bytes(raw, "little"))
        return _parse_parts(raw.decode("ascii"))
    except (binascii.Error, ValueError) as error:
        raise InvalidRequest(f"malformed snap token {token[:200]!r}") from error


def parse_snap_token(token: str, mark: int) -> tuple[Snapshot, bool]:
    """Return the results of ``decode_snap_token`` and ``is_of_store``, cached unless the token is long."""
    return (_parse_cached if len(token) <= _MAX_CACHED_TOKEN else _parse_cached.__wrapped__)(token, mark)


@lru_cache(4_096)
def _parse_cached(token: str, mark: int) -> tuple[Snapshot, bool]:
    snapshot = decode_snap_token(token)
    # A token that ends in this store's mark needs none of the further tests of is_of_store.
    last = base64.b64decode(token).rpartition(b":")[2].rpartition(b",")[2]
    return snapshot, last == b"%d" % (_MARKS_FROM + mark) or is_of_store(token, mark)


def is_of_store(token: str, mark: int, *, accepts_short: bool = False) -> bool:
    """Return whether a token may come from the store with this mark.

    Raises the same errors as ``decode_snap_token``.

    Args:
        accepts_short: Accept the contract's legacy form, although no release ever issued it.
    """
    if is_of_permify(token):
        return accepts_short and _is_short(base64.b64decode(token))
    last = int(base64.b64decode(token).rpartition(b":")[2].rpartition(b",")[2] or 0)
    # Applications may have stored tokens of 0.1.0. Those have no mark, and are accepted by any store.
    return last < _MARKS_FROM or last - _MARKS_FROM == mark


def is_of_permify(token: str) -> bool:
    """Return whether a token has a form that no release of Ringward issues.

    Ours have a mark, except those of the first release, whose own transaction is the last below xmax and has committed.
    Permify lists its own transaction as in progress: ``2901:2901:2902:2901``. Raises the same errors as
    ``decode_snap_token``.
    """
    decode_snap_token(token)
    raw = base64.b64decode(token)
    if _is_short(raw):
        return True
    own, _, xmax, *ids = (int(part) for part in raw.replace(b",", b":").split(b":") if part)
    is_marked = bool(ids) and ids[-1] >= _MARKS_FROM
    return not is_marked and (own != xmax - 1 or own in ids)


def _is_short(raw: bytes) -> bool:
    return len(raw) == 8 and not _FOUR_PARTS.issuperset(raw)


def _parse_parts(text: str) -> Snapshot:
    own_text, xmin_text, xmax_text, xip_text = text.split(":")
    parts = [own_text, xmin_text, xmax_text, *(xip_text.split(",") if xip_text else ())]
    if not all(part.isdecimal() and len(part) <= 20 for part in parts):
        raise ValueError(text)
    own, xmin, xmax, *in_progress = (int(part) for part in parts)
    # The token comes from a client, so bound the size of the set that is built from it.
    if not xmin <= xmax or own - xmax > _MAX_STARTED_SINCE or len(in_progress) > MAX_IN_PROGRESS:
        raise ValueError(text)
    started_since = range(xmax, own)  # ids between the snapshot and its own transaction: not known to have committed
    hidden = {xid for xid in in_progress if xmin <= xid < xmax}.union(started_since) - {own}
    # Ids from xmax on are not transactions: they carry the values that encode_snap_token has appended.
    time = next((xid - _TIMES.start for xid in in_progress[-2:] if xid >= xmax and xid in _TIMES), 0)
    epoch = next((xid - _EPOCHS.start for xid in in_progress[-3:] if xid >= xmax and xid in _EPOCHS), 0)
    late = tuple(2 * xmax - xid for xid in in_progress if xmax < xid < min(2 * xmax, _EPOCHS.start)) if epoch else ()
    # A token always sees its own transaction, even one at or above xmax.
    return Snapshot(xmin, max(xmax, own + 1), frozenset(hidden), time, epoch, late)


MAX_IN_PROGRESS = 100_000
"""How many transactions in progress a token may name: ten times as many as PostgreSQL servers have connections."""

_MAX_CACHED_TOKEN = 240  # characters
_MAX_STARTED_SINCE = 10_000
_MARKS_FROM = 2**63
_EPOCHS = range(2**61, 2**62)
_TIMES = range(2**62, 2**62 + 2**40)
_FOUR_PARTS = frozenset(b"0123456789:,")  # what a token of the four-part form is made of

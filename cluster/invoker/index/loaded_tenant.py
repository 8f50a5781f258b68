"""Keeps the index of one tenant in step with its head: applies changes, and notes what is left to do.

A head read brings at most 20 000 changed rows. After more, or a failover, the tracker starts a new ``TenantHead``.
If the history proves that nothing was lost, the index goes on with that one, and the *gap* between the two is read
afterwards. Until then it is unknown what the gap touches, so the index answers nothing.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.cluster.invoker.head_tracker import TenantHead
from ringward.cluster.invoker.index.journal import Journal
from ringward.cluster.invoker.index.packed_index import PackedIndex
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import StoreHead, VersionPage, Versions

ROWS_PER_TURN = 100  # applied in about a millisecond

MIN_PACKED_ROWS = 200_000
"""Smaller tenants keep a record for each entity, which is faster to read and needs no NumPy."""

MIN_MERGED_BYTES = 2**23
MERGED_SHARE = 1 / 4
"""Changes are merged once they take this share of the memory of the packed rows, and at least MIN_MERGED_BYTES."""


class Gap(NamedTuple):
    """The changes that a head shows and an earlier snapshot does not."""

    since: Snapshot
    until: StoreHead


@dataclass(slots=True, eq=False)
class LoadedTenant:
    """An index and its state. head: the one that it follows. counted_rows: how many it had before it was loaded.

    horizon: versions that expired behind it may be missing; None while loading. unread: the first gap that is not in
    the journal yet, and all changes after it. build_bytes: the memory for a new index; None unless one is being built.
    """

    head: TenantHead
    index: TenantIndex | PackedIndex
    counted_rows: int
    loaded_at: float
    horizon: Snapshot | None = None
    journal: Journal = field(default_factory=Journal)
    unread: deque[Gap | VersionPage] = field(default_factory=deque)
    unread_bytes: int = 0
    build_bytes: int | None = None
    next_packing_at: float = 0.0

    @property
    def size_bytes(self) -> int:
        """About how much memory is used or reserved."""
        return self.index.size_bytes + self.journal.size_bytes + self.unread_bytes + (self.build_bytes or 0)

    @property
    def rows(self) -> int:
        """About how many live rows the tenant has."""
        return self.counted_rows if self.horizon is None else self.index.relationships + self.index.attributes

    @property
    def needs_packing(self) -> bool:
        """Whether it has outgrown its records, or has enough changes for a merge."""
        if self.horizon is None or self.unread or self.build_bytes is not None:
            return False
        if isinstance(self.index, TenantIndex):
            return self.rows >= MIN_PACKED_ROWS
        return self.index.changed_bytes + self.journal.page_bytes > _merged_bytes(self.index)

    @property
    def can_catch_up(self) -> bool:
        """Whether there is a page to apply. Records that a running merge would soon free are limited."""
        index = self.index
        is_full = isinstance(index, PackedIndex) and index.changed_bytes > _merged_bytes(index)
        return bool(self.journal.pending and self.horizon) and not (is_full and self.build_bytes is not None)

    def follow(self, changes: Versions) -> None:
        """Take the changes of a head read. A few are applied at once, if none are before them."""
        journal = self.journal
        is_current = self.horizon is not None and not (journal.pending or self.unread)
        is_applied = is_current and len(changes.tuples) + len(changes.attributes) <= ROWS_PER_TURN
        if is_applied:
            self.index.apply(changes)
        for page in VersionPage.split(changes, ROWS_PER_TURN) if journal.keeps_applied or not is_applied else ():
            if self.unread:
                self.unread.append(page)
                self.unread_bytes += page.size_bytes
            else:
                self.add(page)
            if is_applied:
                journal.take()

    def add(self, page: VersionPage) -> None:
        """Append a page to the journal."""
        if self.build_bytes is None:
            self.journal.make_room(self.rows)
        self.journal.add(page)

    def resume(self, head: TenantHead) -> bool:
        """Follow a head that has replaced the last one; False if the changes between them may be incomplete."""
        old, new = self.head.reading.head, head.reading.head
        if head.lineage != self.head.lineage or not new.includes(old.snapshot) or head.expiry_of(old.snapshot):
            return False
        if new.timeline != old.timeline and not (old.snapshot.epoch and self.horizon):
            return False
        self.head = head
        self.unread.append(Gap(old.snapshot, new))
        return True


def _merged_bytes(index: PackedIndex) -> float:
    return max(MIN_MERGED_BYTES, MERGED_SHARE * index.packed_bytes)

"""Keeps the index of one tenant in step with its head: applies changes, and notes what is left to do.

Changes must be applied in order. So those that come after a gap wait in ``unread`` until it is read (``gaps.py``).
After a failover, the tracker starts a new ``TenantHead``. If the history proves that nothing was lost, the index goes
on with that one, and what lies between the two is a gap too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from ringward.cluster.invoker.head_tracker import TenantHead, UnreadGap
from ringward.cluster.invoker.index.journal import Journal
from ringward.cluster.invoker.index.packed_index import PackedIndex
from ringward.cluster.invoker.index.tenant_index import TenantIndex
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import Gap, VersionPage, Versions

ROWS_PER_TURN = 100  # applied in about a millisecond

MIN_PACKED_ROWS = 200_000
"""Smaller tenants keep a record for each entity, which is faster to read and needs no NumPy."""

MIN_MERGED_BYTES = 2**23
MERGED_SHARE = 1 / 4
"""Changes are merged once they take this share of the memory of the packed rows, and at least MIN_MERGED_BYTES."""


@dataclass(slots=True, eq=False)
class LoadedTenant:
    """An index and its state. head: the one that it follows. counted_rows: how many it had before it was loaded.

    horizon: versions that expired behind it may be missing; None while loading. unread: gaps and pages that are not in
    the journal yet, in order. build_bytes: the memory for a new index; None unless one is being built.
    """

    head: TenantHead
    index: TenantIndex | PackedIndex
    counted_rows: int
    loaded_at: float
    horizon: Snapshot | None = None
    journal: Journal = field(default_factory=Journal)
    unread: deque[UnreadGap | VersionPage] = field(default_factory=deque)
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

    def follow(self, changes: Versions | UnreadGap) -> None:
        """Take the changes of a head read. A few are applied at once, if none are before them."""
        if isinstance(changes, UnreadGap):
            self.unread.append(changes)
            return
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
                self._add(page)
            if is_applied:
                journal.take()

    def fill(self, gap: UnreadGap, pages: Sequence[VersionPage]) -> None:
        """Put the pages of a gap in its place."""
        place = self.unread.index(gap)
        self.unread.rotate(-place)
        self.unread.popleft()
        self.unread.extendleft(reversed(pages))
        self.unread.rotate(place)
        self.unread_bytes += sum(page.size_bytes for page in pages)

    def take_unread(self, count: int) -> bool:
        """Move up to so many unread pages to the journal, stopping at a gap. Returns whether more can be moved."""
        while self.unread and isinstance(page := self.unread[0], VersionPage):
            if (count := count - 1) < 0:
                return True
            self.unread.popleft()
            self.unread_bytes -= page.size_bytes
            self._add(page)
        return False

    def resume(self, head: TenantHead) -> UnreadGap | None:
        """Follow a head that has replaced the last one; return the gap up to it, or None if that may be incomplete."""
        old, new = self.head.reading.head, head.reading.head
        since = next((each.gap.since for each in self.unread if isinstance(each, UnreadGap)), old.snapshot)
        if head.lineage != self.head.lineage or not new.includes(old.snapshot) or head.expiry_of(since):
            return None
        if new.timeline != old.timeline and not (old.snapshot.epoch and self.horizon):
            return None
        pages = [*takewhile(lambda each: isinstance(each, VersionPage), self.unread)]
        self.head, head.last_gap = head, UnreadGap(Gap(since, new), 0)
        self.unread = deque([*pages, head.last_gap])
        self.unread_bytes = sum(page.size_bytes for page in pages if isinstance(page, VersionPage))
        return head.last_gap

    def _add(self, page: VersionPage) -> None:
        if self.build_bytes is None:
            self.journal.make_room(self.rows)
        self.journal.add(page)


def _merged_bytes(index: PackedIndex) -> float:
    return max(MIN_MERGED_BYTES, MERGED_SHARE * index.packed_bytes)

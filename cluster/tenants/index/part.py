"""Defines a part of a tenant in memory: an index of some entity types, and its pending changes."""

from __future__ import annotations

from dataclasses import dataclass, field

from ringward.cluster.tenants.index.journal import Journal
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import VersionPage, Versions

ROWS_PER_SLICE = 100  # applied in about a millisecond

MIN_MERGED_BYTES = 2**20
MERGED_SHARE = 1 / 4
"""Changes are merged once they take this share of the memory of the packed rows, and at least MIN_MERGED_BYTES."""

ROOMY_MERGED_BYTES = 2**24
"""Replaces MIN_MERGED_BYTES while the budget has room to spare, or a small type would be merged every 4 000 rows."""


@dataclass(slots=True, eq=False)
class Part:
    """An index of some entity types, with its journal and its loading state.

    Attributes:
        counted_rows: The number of rows that was counted before loading.
        horizon: Versions that expired behind it may be missing. None while the part is loading, and answers nothing.
        loaded_since: The versions whose expiry it sees were not loaded (``old_versions.py``).
        build_bytes: The memory reserved for a new packed index; None unless one is being built.
        next_packing_at: No merge or packing is attempted before this time.
        scanned_sequence: The number of the tenant's last change that the part's scan shows.
    """

    index: TenantIndex | PackedIndex
    counted_rows: int
    journal: Journal = field(default_factory=Journal)
    horizon: Snapshot | None = None
    build_bytes: int | None = None
    next_packing_at: float = 0.0
    scanned_sequence: int = 0
    loaded_since: Snapshot = Snapshot(0, 0)  # noqa: RUF009 - immutable

    @property
    def size_bytes(self) -> int:
        """About how much memory is used or reserved."""
        return self.index.size_bytes + self.journal.size_bytes + (self.build_bytes or 0)

    @property
    def rows(self) -> int:
        """About how many live rows it has."""
        return self.counted_rows if self.horizon is None else self.index.relationships + self.index.attributes

    def needs_merge(self, spare_bytes: int) -> bool:
        """Return whether the part is packed, and has enough changes for a merge.

        Args:
            spare_bytes: The memory that changes may take in any case, since the budget has it to spare.
        """
        index = self.index
        if not isinstance(index, PackedIndex) or self.build_bytes is not None:
            return False
        allowed_bytes = max(merged_bytes(index), min(spare_bytes, ROOMY_MERGED_BYTES))
        return index.changed_bytes + self.journal.page_bytes > allowed_bytes

    @property
    def can_catch_up(self) -> bool:
        """Whether there is a pending page that may be applied now."""
        index = self.index
        # During a merge, limit the records of the old index, which is about to be freed.
        is_full = isinstance(index, PackedIndex) and index.changed_bytes > merged_bytes(index)
        return bool(self.journal.pending and self.horizon) and not (is_full and self.build_bytes is not None)

    def follow(self, changes: Versions) -> None:
        """Take the changes of a head read, and apply them at once if they are few and none are pending."""
        journal = self.journal
        is_current = self.horizon is not None and not journal.pending
        is_applied = is_current and len(changes.tuples) + len(changes.attributes) <= ROWS_PER_SLICE
        if is_applied:
            self.index.apply(changes)
        # The journal of a packed part needs applied changes too, for the next merge.
        if is_applied and not journal.keeps_applied:
            return
        for page in VersionPage.split(changes, ROWS_PER_SLICE):
            self.add(page)
            if is_applied:
                journal.take()

    def add(self, page: VersionPage) -> None:
        """Take a page of changes, which is applied later."""
        # A merge makes applied pages pending again, so their stamps must survive until it ends.
        if self.build_bytes is None:
            self.journal.make_room(self.rows)
        self.journal.add(page)


def merged_bytes(index: PackedIndex) -> float:
    """Return how much memory the changes of a packed index may take before they are merged."""
    return max(MIN_MERGED_BYTES, MERGED_SHARE * index.packed_bytes)

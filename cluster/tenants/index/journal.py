"""Keeps the changes of a part that its index has not applied yet, and those that the next merge needs.

While changes are pending, the index still answers for the entities and subjects that they don't touch. A table records
for each key, at two places chosen by its hash, a *stamp*: the number of the last page that touched it. So nothing has
to be removed from it, and keys that collide only cost a read of the store.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from ringward.cluster.tenants.index.packed.packed_keys import zeroed
from ringward.storage.versions import VersionPage

AS_SUBJECT = "@"
"""The prefix that tells a subject's key from an entity's: "@user:1" is user:1 as a subject.

"@:" stands for the value of any attribute.
"""

_ROWS_PER_STAMP = 3
_MIN_STAMPS = 64


class Journal:
    """Holds pages of row versions in order of arrival.

    Args:
        keeps_applied: Whether applied pages stay until the next ``rebase``, for a merge.
    """

    def __init__(self, *, keeps_applied: bool = False) -> None:
        self.pending: deque[VersionPage] = deque()
        self.keeps_applied = keeps_applied
        self.page_bytes = 0
        self._kept: list[VersionPage] = []
        self._applied = 0  # pages are numbered from 1
        self._stamps = memoryview(b"").cast("Q")

    @property
    def size_bytes(self) -> int:
        """About how much memory is used."""
        return self.page_bytes + self._stamps.nbytes

    @property
    def pages(self) -> Sequence[VersionPage]:
        """The kept pages, then the pending ones."""
        return [*self._kept, *self.pending]

    def make_room(self, rows: int) -> None:
        """Size the table of stamps for a part with this many rows.

        Call it before the first ``add``, and never between ``pages`` and ``rebase``.
        """
        stamps = max(_MIN_STAMPS, rows // _ROWS_PER_STAMP)
        # A new table has no stamps, so it can replace the old one only while nothing is pending.
        if not self.pending and stamps > 2 * len(self._stamps):
            self._stamps = memoryview(zeroed(8 * stamps)).cast("Q")

    def add(self, page: VersionPage) -> None:
        """Append a pending page."""
        self.pending.append(page)
        self.page_bytes += page.size_bytes
        stamps = self._stamps
        count = len(self._stamps)
        number = self._applied + len(self.pending)
        keys = page.entities()
        # Columns 3 and 4 are the subjects' types and ids. An attribute has no subject type, so its key becomes "@:".
        subjects = zip(page.texts(3), page.texts(4), strict=True)
        keys.update([f"{AS_SUBJECT}{kind}:{kind and name}" for kind, name in subjects])
        for hashed in map(hash, keys):
            stamps[hashed % count] = stamps[hashed // count % count] = number

    def touches(self, key: str) -> bool:
        """Return whether pending pages may change an entity or a subject.

        Call it only while there are pending pages.
        """
        stamps = self._stamps
        hashed = hash(key)
        count = len(self._stamps)
        return stamps[hashed % count] > self._applied and stamps[hashed // count % count] > self._applied

    def take(self) -> VersionPage:
        """Remove and return the oldest pending page, which the caller must apply before its next await."""
        page = self.pending.popleft()
        self._applied += 1
        if self.keeps_applied:
            self._kept.append(page)
        else:
            self.page_bytes -= page.size_bytes
        return page

    def rebase(self, packed: int) -> None:
        """Continue with a new index that contains the first ``packed`` of ``pages``.

        All other pages become pending for it.
        """
        # This becomes the number of the last packed page. It goes down if the old index has applied later pages, so
        # that their stamps count as pending again.
        self._applied += packed - len(self._kept)
        self.pending = deque(self.pages[packed:])
        self._kept = []
        self.page_bytes = sum(page.size_bytes for page in self.pending)

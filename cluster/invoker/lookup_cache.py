"""Caches the windows of a lookup between its pages, within the memory of the answer cache.

The key names the snapshot, so no write invalidates an entry. ``choose_state`` refuses a snapshot that was collected, or
that precedes an erasure or the tenant's deletion, before this cache is asked. A question about the past that crosses an
erasure does not use the cache. Another timeline has another log.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from sys import getsizeof

from ringward.cluster.invoker.cache import AnswerCache, CacheKey, WindowsEntry
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import InvalidationLog
from ringward.engine.lookup.paging import ListKind, Window
from ringward.model.check import NO_CONTEXT
from ringward.model.lookup import EntitiesRequest, SubjectsRequest

MAX_READ_AHEAD = 50_000
"""The number of candidates that a further page prefetches.

The engine reads fewer after a small traversal.
"""

_MAX_WINDOWS = 8  # of one list, for retries and for callers at different positions
_WINDOW_BYTES = 900  # when empty, with an entry and its key
_ID_BYTES = 66  # an empty string, its alignment and its place in a list
_USUAL_ID_BYTES = _ID_BYTES + 36


@dataclass(slots=True)
class LookupCache:
    """Implements ``WindowCache`` for one page.

    Attributes:
        log: The invalidation log of the tenant whose head confirms the snapshot.
    """

    cache: AnswerCache
    request: EntitiesRequest | SubjectsRequest
    at: ResolvedRequest
    log: InvalidationLog
    _digest: str = ""

    @property
    def read_ahead(self) -> int:
        """See ``WindowCache``."""
        if not self.at.state.is_at_token:
            return 0  # a start or an end has moved this page to the head, and may move the next one too
        return min(MAX_READ_AHEAD, self.cache.window_share_bytes // _USUAL_ID_BYTES)

    def find(self, kind: ListKind, beyond: str) -> Window | None:
        """See ``WindowCache``."""
        key = self._key(kind)
        for window, _ in self._cached(key):
            if window.continues(beyond):
                self.cache.windows.move_to_end(key)
                return window
        return None

    def keep(self, kind: ListKind, window: Window) -> None:
        """See ``WindowCache``."""
        max_bytes = self.cache.window_share_bytes
        # Keep the beginning of a window that is too large. Ids differ in length, so one cut may not be enough.
        while (size_bytes := _bytes_of(window)) > max_bytes:
            ids = window.ids[: int(0.9 * len(window.ids) * max_bytes / size_bytes)]
            if not ids:
                return
            window = Window(ids, {one for one in ids if one in window.unsure}, window.beyond, ids[-1])
        key = self._key(kind)
        windows = [(window, size_bytes)]
        for older, older_bytes in self._cached(key)[: _MAX_WINDOWS - 1]:
            if older.beyond != window.beyond and size_bytes + older_bytes <= max_bytes:
                windows.append((older, older_bytes))
                size_bytes += older_bytes
        self.cache.keep_windows(key, WindowsEntry(windows, self.log, size_bytes))

    def _cached(self, key: CacheKey) -> Sequence[tuple[Window, int]]:
        entry = self.cache.windows.get(key)
        return entry.windows if entry is not None and entry.log is self.log else ()

    def _key(self, kind: ListKind) -> CacheKey:
        """Return a key that covers the state, and every field of the request except its position."""
        if not self._digest:
            request = self.request
            version = self.at.state.schema_version
            asked = replace(request, beyond="", snap_token="", schema_version=version, context=NO_CONTEXT)
            _, xmax, in_progress, time = self.at.snapshot[:4]
            text = repr((asked, request.context.digest, xmax, sorted(in_progress), time))
            self._digest = blake2b(text.encode(), digest_size=16).hexdigest()
        return f"{self._digest}\0{kind}"


def _bytes_of(window: Window) -> int:
    text = "".join(window.ids) + window.beyond + (window.through or "")
    ids_bytes = len(text) + _ID_BYTES * len(window.ids)
    # Outside ASCII, Python may store four bytes for each character.
    return _WINDOW_BYTES + (ids_bytes if text.isascii() else 4 * ids_bytes) + getsizeof(window.unsure)

"""Caches the windows of a lookup between its pages, within the memory of the answer cache.

A window holds at the snapshot at which it was found. It also holds at later heads, for as long as the tenant's
invalidation log shows no change to what its traversal has read. So a page always equals that of an empty cache.

``choose_state`` refuses a snapshot that was collected, or that precedes an erasure or the tenant's deletion, before
this cache is asked. A question about the past that crosses an erasure does not use the cache. Another timeline has
another log.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from sys import getsizeof

from ringward.cluster.invoker.cache import AnswerCache, CachedWindow, CacheKey, WindowsEntry
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import InvalidationLog
from ringward.engine.lookup.paging import ListKind, Window
from ringward.engine.lookup.traversal import LookupDependencies
from ringward.model.check import NO_CONTEXT
from ringward.model.lookup import EntitiesRequest, SubjectsRequest

MAX_READ_AHEAD = 50_000
"""The number of candidates that a further page prefetches.

The engine reads fewer after a small traversal.
"""

_MAX_WINDOWS = 8  # of one list, for retries and for callers at different positions
_WINDOW_BYTES = 2_000  # when empty, with an entry, its key and its dependencies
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

    def read_ahead(self, kind: ListKind) -> int:
        """See ``WindowCache``."""
        if self.at.snapshot.time and not self.at.state.is_at_token:
            return 0  # a start or an end is due, so the next page will be of another time
        for last in self._cached(self._key(kind))[:1]:
            if last.window.beyond and not last.is_reused and not self._holds(last):
                return 0  # the previous page has read in vain, since writes come faster than pages
        return min(MAX_READ_AHEAD, self.cache.window_share_bytes // _USUAL_ID_BYTES)

    def find(self, kind: ListKind, beyond: str) -> Window | None:
        """See ``WindowCache``."""
        key = self._key(kind)
        for cached in self._cached(key):
            if cached.window.continues(beyond) and self._holds(cached):
                self.cache.windows.move_to_end(key)
                cached.is_reused = True
                return cached.window
        return None

    def keep(self, kind: ListKind, window: Window, dependencies: LookupDependencies) -> None:
        """See ``WindowCache``."""
        at = self.at
        max_bytes = self.cache.window_share_bytes
        extra_bytes = dependencies.size_bytes
        # Dependencies must leave room for the window, which is of use without them until the next write.
        is_tracked = extra_bytes <= max_bytes - min(_bytes_of(window), max_bytes // 2)
        extra_bytes = extra_bytes if is_tracked else 0
        # Keep the beginning of a window that is too large. Ids differ in length, so one cut may not be enough.
        while (size_bytes := _bytes_of(window)) > (room := max_bytes - extra_bytes):
            ids = window.ids[: int(0.9 * len(window.ids) * room / size_bytes)]
            if not ids:
                return
            window = Window(ids, {one for one in ids if one in window.unsure}, window.beyond, ids[-1])
        size_bytes += extra_bytes
        key = self._key(kind)
        windows = [
            CachedWindow(
                window, at.snapshot, at.snapshot, self._step(), dependencies if is_tracked else None, size_bytes
            )
        ]
        for older in self._cached(key)[: _MAX_WINDOWS - 1]:
            if size_bytes + older.size_bytes <= max_bytes:
                windows.append(older)
                size_bytes += older.size_bytes
        self.cache.keep_windows(key, WindowsEntry(windows, self.log, size_bytes))

    def _holds(self, cached: CachedWindow) -> bool:
        """Return whether a window holds at this page's snapshot, and extend its interval if the log allows that."""
        snapshot = self.at.snapshot
        if snapshot.time != cached.since.time or not snapshot.covers(cached.since):
            return False
        if cached.until.covers(snapshot):
            return True
        step = self._step()
        if step is None or cached.step is None or step < cached.step:
            return False
        found = cached.dependencies
        if step > cached.step and not (found and self.log.is_lookup_unchanged(cached.step, found)):
            cached.step = cached.dependencies = None
            return False
        cached.until = snapshot
        cached.step = step
        return True

    def _step(self) -> int | None:
        """Return this page's step in the log, which shows no starts and ends that are merely due."""
        return None if self.at.snapshot.time else self.at.step

    def _cached(self, key: CacheKey) -> Sequence[CachedWindow]:
        entry = self.cache.windows.get(key)
        return entry.windows if isinstance(entry, WindowsEntry) and entry.log is self.log else ()

    def _key(self, kind: ListKind) -> CacheKey:
        """Return a key that covers the schema version, and every field of the request except its position."""
        if not self._digest:
            request = self.request
            version = self.at.state.schema_version
            asked = replace(
                request, beyond="", snap_token="", page_version="", schema_version=version, context=NO_CONTEXT
            )
            self._digest = blake2b(repr((asked, request.context.digest)).encode(), digest_size=16).hexdigest()
        return f"{self._digest}\0{kind}"


def _bytes_of(window: Window) -> int:
    text = "".join(window.ids) + window.beyond + (window.through or "")
    ids_bytes = len(text) + _ID_BYTES * len(window.ids)
    # Outside ASCII, Python may store four bytes for each character.
    return _WINDOW_BYTES + (ids_bytes if text.isascii() else 4 * ids_bytes) + getsizeof(window.unsure)

"""Caches parsed requests, since reading a check costs more than answering it from the cache.

The result of parsing depends on the bytes alone, and common checks arrive in the same bytes again and again. But most
checks are never repeated, and keeping each of them for a while costs a tenth of its CPU. So a request is kept only when
it comes for the second time.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Generic, TypeVar

from ringward.text.value_forms import usable_memory_bytes

T = TypeVar("T")

# For each RPC. A parsed request usually takes 1 kB, so they get a hundredth of the memory at most.
MAX_CACHED_REQUESTS = min(10_000, usable_memory_bytes() // 100_000)
MAX_CACHED_REQUEST_BYTES = 512  # larger requests carry contexts, which rarely repeat


class RequestCache(OrderedDict[Hashable, T], Generic[T]):
    """The parsed requests of one RPC, oldest first; read it with ``get``."""

    def __init__(self) -> None:
        super().__init__()
        self._seen: set[int] = set()

    def offer(self, key: Hashable, request: T) -> None:
        """Keep a request if its key was offered recently."""
        if hash(key) in self._seen:
            self[key] = request
            if len(self) > MAX_CACHED_REQUESTS:
                self.popitem(last=False)
        elif len(self._seen) < 2 * MAX_CACHED_REQUESTS:
            self._seen.add(hash(key))
        else:
            self._seen.clear()

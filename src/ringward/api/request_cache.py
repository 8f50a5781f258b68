"""Caches parsed requests, since reading a check costs more than answering it from the cache.

The result of parsing depends on the bytes alone, and common checks arrive in the same bytes again and again. But most
checks are never repeated, and keeping them would only make work for the garbage collector. So a request is kept only
when it comes for the second time.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable

from ringward.text.memory_limit import usable_memory_bytes

MAX_CACHED_REQUEST_BYTES = 512  # larger requests carry contexts, which rarely repeat


def max_cached_requests() -> int:
    """Return the limit for each RPC. A parsed request usually takes 1 kB, so they get a hundredth of the memory."""
    return min(10_000, usable_memory_bytes() // 100_000)


class RequestCache[T]:
    """Remembers the results of a parser, and evicts the least recently used."""

    def __init__(self, parse: Callable[..., T]) -> None:
        self._parse = parse
        self._capacity = max_cached_requests()
        self._requests: OrderedDict[Hashable, T] = OrderedDict()
        self._seen: set[int] = set()  # the hashes of recent keys

    def read(self, key: Hashable, *arguments: object) -> T:
        """Return the request that is kept for a key, or else parse the arguments."""
        request = self._requests.get(key)
        if request is not None:
            self._requests.move_to_end(key)
            return request
        request = self._parse(*arguments)
        if hash(key) in self._seen:
            self._requests[key] = request
            if len(self._requests) > self._capacity:
                self._requests.popitem(last=False)
        elif len(self._seen) < 2 * self._capacity:
            self._seen.add(hash(key))
        else:
            self._seen.clear()
        return request

"""Limits the open streams of all connections together, without letting one connection shut out the others."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from ringward.model.errors import LimitExceeded


class FairLimit:
    """A limit of ``limit`` open streams, shared among connections.

    Once it is reached, only connections with less than an equal share may open another. Streams that are open stay
    open, so the total can exceed the limit: with a limit of 100, one connection opens 100, a second 50, and a third 34.

    Args:
        what: The name of the streams in error messages.
    """

    def __init__(self, limit: int, what: str) -> None:
        self._limit = limit
        self._what = what
        self._open = 0
        self._by_connection: Counter[str] = Counter()

    def __repr__(self) -> str:
        return f"<FairLimit {self._open} of {self._limit} {self._what}>"

    @contextmanager
    def place(self, connection: str) -> Iterator[None]:
        """Count a stream of a connection while the context lasts, or raise LimitExceeded."""
        own = self._by_connection[connection]
        connections = len(self._by_connection) + (own == 0)
        is_full = self._open >= self._limit
        has_its_share = own * connections >= self._limit
        if is_full and has_its_share:
            text = f"there are {self._open} {self._what}, and this connection has its share, please retry later"
            raise LimitExceeded(text, retry_after_s=1)
        self._open += 1
        self._by_connection[connection] += 1
        try:
            yield
        finally:
            self._open -= 1
            self._by_connection[connection] -= 1
            if not self._by_connection[connection]:
                del self._by_connection[connection]

"""Decides how fast a bulk job calls a node, so that checks come first.

The job marks its calls as background work. A node that has checks to answer delays such calls, and names a batch size
in its answers. It knows nothing of the checks of other nodes, which only a fixed rate protects.

A slow job may outlast its snapshot, and nothing tells how long that is kept: any node may collect garbage, with a
window of its own, and an erasure ends it at once. So a job that loses its snapshot starts again at full speed.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Mapping

from ringward.sdk.errors import CallFailed, TokenRefusal, token_refusal

_log = logging.getLogger(__name__)

SMALL_BATCH = 100
"""The most items of a write that other nodes learn from one head read."""

# At a fixed rate, batches are small unless that would take fewer or more calls than these.
_MIN_CALLS_PER_S = 10
_MAX_CALLS_PER_S = 50


class JobPace:
    """The pace of one command's bulk calls; ``NodeClient.paced`` returns a client that follows it.

    Args:
        is_marked: Whether the calls are marked as background work.
        rate: The most rows to write in a second; None for no limit.
        is_quiet: Whether to give way without saying so, in a command that has no --full-speed.
    """

    def __init__(self, *, is_marked: bool = False, rate: int | None = None, is_quiet: bool = False) -> None:
        self._is_quiet = is_quiet
        self.is_marked = is_marked
        self._rate = rate
        self._has_answer = False
        self._has_given_way = False
        self._asked_size: int | None = None
        self._next_write_s = -math.inf

    def is_giving_way(self) -> bool:
        """Return whether the node's last answer said that it delays the calls."""
        return self.is_marked and self._asked_size is not None

    def has_slowed(self) -> bool:
        """Return whether the job may have taken longer than at full speed."""
        return self._has_given_way or self._rate is not None

    def stop_giving_way(self) -> bool:
        """Mark no further calls if the job has given way so far, and return whether it has."""
        if not (self.is_marked and self._has_given_way):
            return False
        self.is_marked = False
        _log.warning(
            "the job lost its snapshot while it gave way to checks, so it takes a new one and runs at full speed"
        )
        return True

    def repeat_if_expired[T](self, work: Callable[[], T]) -> T:
        """Run work that takes a snapshot and reads it; if that expires after giving way, repeat it at full speed."""
        try:
            return work()
        except CallFailed as error:
            if token_refusal(error) not in (TokenRefusal.EXPIRED, TokenRefusal.ERASED):
                raise
            had_given_way = self.stop_giving_way()
            if not had_given_way:
                raise
        return work()

    def max_items(self) -> int | None:
        """Return the most items for the next write, or None if any number will do."""
        limits = []
        if self.is_marked:
            # Until it has answered, the node may be busy.
            limits.append(self._asked_size if self._has_answer else SMALL_BATCH)
        if self._rate:
            small = min(SMALL_BATCH, math.ceil(self._rate / _MIN_CALLS_PER_S))
            limits.append(max(small, self._rate // _MAX_CALLS_PER_S))
        return min(filter(None, limits), default=None)

    def reserve(self, rows: int, *, now_s: float) -> float:
        """Reserve the time for a write, and return the seconds until it may begin; this is not thread-safe."""
        if not self._rate:
            return 0.0
        # Unused time is not saved up, or a burst would follow each stall.
        begin_s = max(self._next_write_s, now_s)
        self._next_write_s = begin_s + rows / self._rate
        return begin_s - now_s

    def record_answer(self, headers: Mapping[str, str]) -> None:
        """Take the batch size from the headers of an answer."""
        size = headers.get("ringward-batch-size")
        if size is None:
            self._asked_size = None
        else:
            self._asked_size = max(int(size), 1) if size.isdecimal() else SMALL_BATCH
        self._has_answer = True
        if self.is_giving_way() and not self._has_given_way:
            self._has_given_way = True
            if not self._is_quiet:
                _log.info("giving way to checks; --full-speed turns that off")

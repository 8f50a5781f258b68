"""Spreads the questions about a popular subject over several nodes, according to its share of the requests.

Normally one node answers all questions about a subject, since they share sub-checks. A subject that is asked about very
often, such as a service account, would overload that node. Its questions are therefore divided into parts, each small
compared with what a node gets anyway, and each part has an owner of its own.

A node only counts the requests of its own callers. That is enough to bound the load in the whole cluster: if no node
sends more than a certain part of its requests to the owner of one part, neither do all nodes together, however unevenly
callers are connected. Nodes that see different shares may divide a subject differently. They then ask different owners
about some of its questions, which costs cache hits and nothing else.

``placement.py`` divides popular tenants by the same rule, with a second instance.
"""

from __future__ import annotations

from collections.abc import Hashable

from ringward.cluster.invoker.routing.recent_counts import WINDOW, RecentCounts

MAX_PART_SHARE = 1 / 8
"""The most that one part of a subject may add to a node's load, relative to the node's fair share of all requests.

Smaller parts balance better, larger ones share more sub-checks. It is no setting, since the size of the cluster and how
popular its subjects are have been taken into account already.
"""
EVERYWHERE = 1 << 16
"""A number of parts so large that each node owns its fair share of them."""
# Parts are merged in pairs once a merged part would be below this share of the largest that is allowed. With this
# hysteresis, a subject near the bound is not divided and merged repeatedly.
_MERGED_BELOW = 2 / 3
_SWEPT_PER_CHANGE = 32  # subjects, on average


class SubjectSpread:
    """Counts requests by subject, and decides into how many parts each subject is divided.

    Subjects are given as routing keys.

    Args:
        window: The number of requests that are remembered.
        largest_part: See ``MAX_PART_SHARE``.
    """

    def __init__(self, window: int = WINDOW, largest_part: float = MAX_PART_SHARE) -> None:
        self._window = window
        self._largest_part = largest_part
        self._counts = RecentCounts[Hashable](window)
        self._parts: dict[Hashable, int] = {}  # of the subjects that are divided
        self._changes = 0  # of ``_parts``, since the last sweep

    def __len__(self) -> int:
        """Return the number of subjects that are divided."""
        return len(self._parts)

    def count(self, subject: Hashable, fair_share: float) -> int:
        """Count a request about a subject, and return into how many parts its questions are divided from now on.

        Args:
            fair_share: The share of all requests, 0 to 1, that the subject's first owner should get.
        """
        share = self._counts.count(subject) / self._window
        before = self._parts.get(subject, 1)
        largest = self._largest_part * fair_share
        if before == 1 and share <= largest:  # true for nearly all subjects
            return 1
        if (parts := _parts_of(share, largest, before)) != before:
            self._divide(subject, parts)
        return self.parts(subject, fair_share)

    def parts(self, subject: Hashable, fair_share: float) -> int:
        """Return into how many parts the questions about a subject are divided now: a power of two."""
        parts = self._parts.get(subject, 1)
        # A subject with more parts than half the number of nodes is spread over all nodes.
        is_for_most_nodes = parts > 1 and 2 * parts * fair_share > 1
        return EVERYWHERE if is_for_most_nodes else parts

    def _divide(self, subject: Hashable, parts: int) -> None:
        """Store a subject's number of parts, and now and then forget the subjects that are no longer asked about."""
        if parts > 1:
            self._parts[subject] = parts
        else:
            del self._parts[subject]
        self._changes += 1
        # A ring of hundreds of nodes divides thousands of subjects: too many to visit at each change.
        if self._changes * _SWEPT_PER_CHANGE >= len(self._parts):
            self._changes = 0
            self._parts = {one: many for one, many in self._parts.items() if self._counts.recent(one)}


def _parts_of(share: float, largest: float, parts: int) -> int:
    """Return the number of parts, a power of two, that keeps each part of a share at or below ``largest``.

    Args:
        parts: The current number, from which the result differs as little as possible.
    """
    while share > largest * parts:
        parts *= 2
    while parts > 1 and share < largest * _MERGED_BELOW * parts / 2:
        parts //= 2
    return parts

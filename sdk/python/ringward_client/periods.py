"""Converts the start and the end of a relationship to and from the value of its flat row, and merges periods."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, isinf
from typing import NamedTuple


class RowPeriod(NamedTuple):
    """When a relationship holds, in whole Unix seconds. A start that has passed is left out."""

    start: float = -inf
    end: float = inf

    @classmethod
    def parse(cls, text: str) -> RowPeriod:
        """Return the period that has this ``text``."""
        start, _, end = text.partition("/")
        return cls(int(start) if start else -inf, int(end) if end else inf)

    @property
    def text(self) -> str:
        """``START/END``, of which either may be missing; empty for a permanent relationship."""
        start, end = ("" if isinf(each) else str(int(each)) for each in self)
        return f"{start}/{end}" if start or end else ""

    @property
    def is_pending(self) -> bool:
        """Whether the start has not been reached."""
        return not isinf(self.start)


def first_period(periods: Iterable[RowPeriod]) -> tuple[RowPeriod, bool]:
    """Return the earliest period, merged with those that overlap or touch it, and whether another follows a gap."""
    first, *others = sorted(periods)
    for each in others:
        if each.start > first.end:
            return first, True
        first = first._replace(end=max(first.end, each.end))
    return first, False

"""Reads the candidates of a lookup window by window, and caches the windows for further pages.

The traversal before the first window costs the same for a page of any size. So a first page caches the candidates that
it has found beyond its end, and a further page that finds none cached reads a large window. A window holds candidates,
not verdicts: each page runs its own checks, and meets their errors.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence, Set
from typing import Literal, NamedTuple, Protocol

from ringward.engine.lookup.traversal import LookupDependencies
from ringward.model.turns import give_way

ListKind = Literal["allowed", "only", "except"]
"""What a list holds: the known ids that are allowed, the only allowed subjects, or the exceptions from everyone."""

IDS_PER_PART = 200
"""Candidates that are checked together."""

_MIN_IDS_PER_PART = 64


class Window(NamedTuple):
    """The sorted candidates of a range of ids.

    Attributes:
        unsure: The candidates that need a check. The others are in the list.
        beyond: The range begins after this id.
        through: The range ends with this id; None at the end of the list.
    """

    ids: Sequence[str]
    unsure: Set[str]
    beyond: str
    through: str | None

    def continues(self, beyond: str) -> bool:
        """Return whether the list continues in this window after an id."""
        return self.beyond <= beyond and (self.through is None or beyond < self.through)


class WindowCache(Protocol):
    """The windows of one lookup that hold at one snapshot and schema version."""

    def read_ahead(self, kind: ListKind) -> int:
        """Return about how many candidates are worth reading for later pages."""

    def find(self, kind: ListKind, beyond: str) -> Window | None:
        """Return a window that continues after an id."""

    def keep(self, kind: ListKind, window: Window, dependencies: LookupDependencies) -> None:
        """Cache a window, or as much of its beginning as fits."""


async def candidate_parts(
    read: Callable[[str, int], Awaitable[Window]],
    dependencies: LookupDependencies,
    *,
    beyond: str,
    about: int,
    cache: WindowCache | None = None,
    kind: ListKind = "allowed",
) -> AsyncGenerator[tuple[Sequence[str], Set[str]]]:
    """Yield the candidates after an id in parts: some ids in order, and a set that shows which of them need a check.

    Args:
        read: Takes an id and a size, and returns the window after that id with about that many candidates.
        dependencies: Where ``read`` records what it reads.
        about: About how many ids the caller will take.
    """
    is_further = bool(beyond)
    # A page after the first checks its candidates in parts of about its own size, but reads ahead for later pages.
    part_size = min(max(about, _MIN_IDS_PER_PART), IDS_PER_PART) if is_further else IDS_PER_PART
    seen = 0
    through: str | None = beyond
    while through is not None:
        window = cache.find(kind, through) if cache and is_further else None
        if window is None:
            window = await read(through, max(about, cache.read_ahead(kind)) if cache and is_further else about)
            seen += len(window.ids)
            # A first page caches a window only if it has found more candidates than it will take.
            if cache and (is_further or seen > about):
                cache.keep(kind, window, dependencies)
        for start in range(bisect_right(window.ids, through), len(window.ids), part_size):
            await give_way()
            yield window.ids[start : start + part_size], window.unsure
        through = window.through

"""Holds back the changes of a tenant that its parts cannot take yet, and tracks which entity types they concern.

The changes of one type must be applied in order, and those of different types in any order. So a gap holds back only
the later changes of its own types, once those are known. With a gap G and small changes a and b:

    G: any type    a: group    b: document     nothing answers, and nothing moves
    G: document    a: group    b: document     a moves, and then groups answer
    G: document, read          b: document     G moves and then b, and then documents answer

A type answers at the head only while no change that may concern it is here.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from collections.abc import Collection, Iterable, Set
from contextlib import suppress
from dataclasses import dataclass, field

from ringward.cluster.tenants.heads.tenant_head import HeadReading
from ringward.model.current_call import waiting_for
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import Gap, VersionPage


@dataclass(slots=True, eq=False)
class UnreadGap:
    """A gap that the index does not have yet.

    Attributes:
        before: The tenant's last reading that does not show the gap.
        is_known: Set once the index knows which entity types it touches, or ``is_read`` is set.
        is_read: Set once the index has it, or has given up on it.
    """

    gap: Gap
    before: HeadReading
    noticed_at: float = field(default_factory=time.monotonic)
    is_known: asyncio.Event = field(default_factory=asyncio.Event)
    is_read: asyncio.Event = field(default_factory=asyncio.Event)

    def left_s(self, limit_s: float) -> float:
        """Return how much longer ``wait`` would wait at most."""
        return 0.0 if self.is_known.is_set() else max(0.0, self.noticed_at + limit_s - time.monotonic())

    async def wait(self, limit_s: float) -> None:
        """Wait until the gap's types are known, but at most until ``limit_s`` after it was noticed."""
        if left_s := self.left_s(limit_s):
            await _wait_for(self.is_known, left_s)

    async def wait_until_read(self, limit_s: float) -> bool:
        """Wait up to ``limit_s`` for ``is_read``, and return whether it is set."""
        return await _wait_for(self.is_read, limit_s)

    def end(self) -> None:
        """Record that the index has read the gap or given up on it, and wake its waiters."""
        self.is_known.set()
        self.is_read.set()


@dataclass(slots=True, eq=False)
class HeldChange:
    """A gap, some types of one, or the rows of one type in a small change.

    Attributes:
        sequence: Its number among the tenant's changes, in order of arrival.
        types: The types that it may concern; None for any. Rows of other types in its pages are ignored.
        pages: The pages that have not moved to the journals yet; None until a gap is read.
    """

    sequence: int
    gap: UnreadGap | None = None
    types: Set[str] | None = None
    pages: deque[VersionPage] | None = None


class UnreadChanges:
    """The held changes of a tenant, in order of arrival.

    A tenant has such a queue only while it is not empty.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self.changes: deque[HeldChange] = deque()
        self._types = Counter[str]()
        self._untyped = 0

    @property
    def gaps(self) -> list[UnreadGap]:
        """The gaps that are not read yet."""
        return [each.gap for each in self.changes if each.gap and each.pages is None]

    @property
    def first_gap(self) -> UnreadGap | None:
        """The oldest change, if it is a gap that is not read yet."""
        first = self.changes[0]
        return first.gap if first.pages is None else None

    def concerns(self, entity_type: str) -> bool:
        """Return whether a held change may have rows of a type."""
        return bool(self._untyped or self._types[entity_type])

    def hides(self, entity_type: str, snapshot: Snapshot) -> bool:
        """Return whether a held change keeps the parts from showing a type as a snapshot sees it."""
        if not self.concerns(entity_type):
            return False
        first = next(each for each in self.changes if each.types is None or entity_type in each.types)
        # Pages come in any order. If only some have moved, a new row may have replaced one whose expiry is still here,
        # and then the part is wrong for earlier snapshots too.
        if first.gap is None or first.pages is not None:
            return True
        return not first.gap.gap.since.covers(snapshot)

    def add(self, change: HeldChange) -> None:
        """Append a change."""
        self.changes.append(change)
        self._count(change, 1)
        self.size_bytes += sum(page.size_bytes for page in change.pages or ())

    def narrow(self, gap: UnreadGap, types: Collection[str]) -> None:
        """Record that the parts need only these types of a gap's rows."""
        change = self.change_of(gap)
        self._count(change, -1)
        change.types = frozenset(types if change.types is None else change.types & set(types))
        self._count(change, 1)

    def fill(self, gap: UnreadGap, pages: Iterable[VersionPage], types: Collection[str] | None = None) -> None:
        """Give a gap the pages of some of its known types, by default of all.

        The other types are still awaited.
        """
        change = self.change_of(gap)
        if types is not None and change.types is not None:
            others = change.types - set(types)
            if others:
                # Split the change, so that the types that are read can move while the others wait.
                rest = HeldChange(change.sequence, gap, others)
                self.narrow(gap, types)
                self.changes.insert(self.changes.index(change) + 1, rest)
                self._count(rest, 1)
        change.pages = deque(pages)
        self.size_bytes += sum(page.size_bytes for page in change.pages)

    def next_movable(self) -> HeldChange | None:
        """Return the oldest change that has its pages, and shares no type with an earlier one."""
        blocked: set[str] = set()
        for place, change in enumerate(self.changes):
            is_free = place == 0 or (change.types is not None and blocked.isdisjoint(change.types))
            if is_free and change.pages is not None:
                return change
            # A change of unknown types blocks everything behind it.
            if change.types is None:
                break
            blocked.update(change.types)
        return None

    def take(self, change: HeldChange) -> VersionPage | None:
        """Return the next page of a movable change, which the caller must pass on before its next await.

        Once the change has no pages left, remove it and return None.
        """
        if not change.pages:
            self.changes.remove(change)
            self._count(change, -1)
            return None
        page = change.pages.popleft()
        self.size_bytes -= page.size_bytes
        return page

    def change_of(self, gap: UnreadGap) -> HeldChange:
        """Return the held change of a gap that still awaits its pages."""
        return next(each for each in self.changes if each.gap is gap and each.pages is None)

    def _count(self, change: HeldChange, sign: int) -> None:
        if change.types is None:
            self._untyped += sign
        for entity_type in change.types or ():
            self._types[entity_type] += sign


async def _wait_for(event: asyncio.Event, limit_s: float) -> bool:
    """Wait up to ``limit_s`` for an event, and return whether it is set."""
    with suppress(TimeoutError), waiting_for("store"):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()

"""The invalidation log of one tenant: which dependency keys were changed, and up to which snapshot that is known.

The log moves on in *steps*, from one head to the next, each head covering the one before. Step n holds the keys that
are changed by transactions which head n sees and head n-1 does not. Cached answers rest on one consequence:

    What head m sees and a snapshot S does not was changed in the steps after k, if S covers head k.

Proof: S sees every transaction that head k sees. So a transaction that S does not see came in one of the steps k+1 to
m. Hence an answer that holds up to S, and depends on no key changed in those steps, holds up to head m.

Memory is bounded: older steps are forgotten, and no answer is carried on from there. A bulk change, a garbage
collection that overtook the reader, or the deletion of the tenant is a step that may have changed anything.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Collection
from math import inf

from ringward.model.snapshot import Snapshot
from ringward.storage.base import Head, HeadUpdate, StoreState

MOST_KEYS_REMEMBERED = 200_000
"""Changed keys that a log remembers, some 150 bytes each; a written tuple changes about eight.

Answers that nobody asks for while so many keys change are given up; a higher value keeps them longer.
"""
_MOST_HEADS = 10_000  # steps whose heads are remembered


class InvalidationLog:
    """The log of one tenant. It never awaits: changes are read elsewhere and applied in one go.

    head: the newest head read. history: see ``storage.base.HeadUpdate``; a log belongs to one history. steps: how many
    steps there were. is_relied_on: True once a cached answer may be carried on from a step; until then changed keys
    need not be remembered. read_at: when the reading of the first head began, in seconds of the clock that ages are
    told by. incarnation: of the tenant; another object once it may have been deleted and begun anew. state: one of the
    store at which the head was the newest, or older than that; None if none is known.
    """

    __slots__ = (
        "_forgotten",
        "_heads",
        "_most_keys",
        "_older",
        "_older_end",
        "_read_at",
        "_recent",
        "head",
        "history",
        "incarnation",
        "is_relied_on",
        "state",
        "steps",
    )

    def __init__(
        self, head: Head, history: str, *, read_at: float = -inf, most_keys: int = MOST_KEYS_REMEMBERED
    ) -> None:
        self.head = head
        self.history = history
        self.incarnation = object()
        self.state: StoreState | None = None
        self.steps = 0
        self.is_relied_on = False
        self._most_keys = most_keys
        self._heads: deque[Snapshot] = deque([head.snapshot])  # the last is that of the present step
        self._read_at: deque[float] = deque([read_at])  # aligned with the heads
        # The last step that changed a key, in two generations: when the recent one is full, the older one is dropped.
        self._recent: dict[int, int] = {}
        self._older: dict[int, int] = {}
        self._older_end = 0  # the last step in the older generation
        self._forgotten = 0  # keys changed up to this step may be missing

    @property
    def read_at(self) -> float:
        """When the latest reading began that found no more than the present head: it shows all writes until then."""
        return self._read_at[-1]

    def confirm(self, read_at: float, state: StoreState | None = None) -> None:
        """Note that the present head covers the state found by a reading that began at this time.

        state: of the store, found before the reading began. If it is found again, nothing was committed in between.
        """
        self._read_at[-1] = max(self._read_at[-1], read_at)
        if state is not None and state.history == self.history:
            self.state = state

    def newest_shown_by(self, view: Snapshot) -> tuple[Snapshot, float] | None:
        """The newest head that a view covers, and its ``read_at``; None if that is too long ago to tell."""
        count = self._count_covered_by(view)
        return (self._heads[count - 1], self._read_at[count - 1]) if count else None

    def includes(self, news: HeadUpdate) -> bool:
        """True if the present head already covers the news."""
        return news.history == self.history and self.head.snapshot.covers(news.head.snapshot)

    def take_schema_version(self, head: Head, read_at: float) -> None:
        """Take over the version of a head with the present snapshot, unless a reading that began later has ended."""
        present = self.head.snapshot
        if head.schema_version != self.head.schema_version and head.snapshot == present and read_at >= self.read_at:
            self.head = Head(present, head.schema_version)  # the same snapshot object: entries compare identity

    def can_advance_to(self, news: HeadUpdate) -> bool:
        """True if the head of the news covers the present one, in the same history."""
        return news.history == self.history and news.head.snapshot.covers(self.head.snapshot)

    def advance(self, head: Head, changed: Collection[int] | None) -> None:
        """Make a step to a head that covers the present one. changed: None if anything may have changed."""
        self.steps += 1
        self.head = head
        self._heads.append(head.snapshot)
        self._read_at.append(self._read_at[-1])
        if len(self._heads) > _MOST_HEADS:
            self._heads.popleft()
            self._read_at.popleft()
        if changed is None:
            self._recent, self._older = {}, {}
            self._forgotten = self._older_end = self.steps
            self.is_relied_on = False
            return
        self._recent.update(dict.fromkeys(changed, self.steps))
        if len(self._recent) > self._most_keys // 2:
            self._forgotten, self._older_end = self._older_end, self.steps
            self._older, self._recent = self._recent, {}

    def step_at(self, snapshot: Snapshot) -> int | None:
        """The last step whose head the snapshot covers; None if that is too long ago to tell."""
        if snapshot is self.head.snapshot:
            return self.steps
        count = self._count_covered_by(snapshot)
        return self.steps - len(self._heads) + count if count else None

    def is_unchanged_since(self, step: int, keys: Collection[int]) -> bool:
        """True if none of the keys was changed after a step, as far as the log remembers."""
        if step == self.steps:
            return True
        if step < self._forgotten:
            return False
        return _is_unchanged(self._recent, step, keys) and _is_unchanged(self._older, step, keys)

    def _count_covered_by(self, snapshot: Snapshot) -> int:
        """How many of the heads remembered a snapshot covers: the first ones, since each head covers those before."""
        return bisect_right(self._heads, False, key=lambda head: not snapshot.covers(head))

    def __repr__(self) -> str:
        return f"InvalidationLog(step {self.steps}, {len(self._recent) + len(self._older)} changed keys)"


def _is_unchanged(changed: dict[int, int], step: int, keys: Collection[int]) -> bool:
    return changed.keys().isdisjoint(keys) or all(changed.get(key, 0) <= step for key in keys)

"""Caches the decisions of checks and sub-checks.

An entry holds for an interval of steps of its tenant's ``InvalidationLog``. The interval is extended lazily, when a
request is at a later step and the log shows no relevant change in between. So a write costs nothing here, however many
entries it invalidates (docs/adr/0010-the-exact-cache.md). Steps show only the starts and ends that transactions have
applied. A decision that depends on one that is merely due is neither used nor kept.

Most questions are never repeated, so a cheap entry starts on *probation*, a short FIFO queue as in S3-FIFO. At the end
of the queue it is dropped, unless it was used again or the ghost filter shows that its key was dropped before.

Answers and sub-checks may each fill the whole cache while the others need no room. Otherwise each gets half, so that
the many sub-checks never evict what callers ask for. The *windows* of lookups are the candidates for their next pages
(``lookup_cache.py``), and a list of grants counts as one. They may use free room too, and up to a quarter of a full
cache. Answers and sub-checks then divide the rest.
"""

from __future__ import annotations

from array import array
from collections import OrderedDict, deque
from collections.abc import Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import combinations
from math import inf
from typing import NamedTuple

from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import InvalidationLog
from ringward.engine.decisions import ANY_ENTITY, MAX_ENTITIES, Decision
from ringward.engine.grants.values import GrantList
from ringward.engine.lookup.paging import Window
from ringward.engine.lookup.traversal import LookupDependencies
from ringward.engine.records import EntityKey
from ringward.model.check import Question
from ringward.model.current_call import current_call
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef

CacheKey = str
"""Scope, subject, entity, permission and arguments, separated by NUL, which occurs in no name and no id."""

_ENTRY_BYTES = 440  # an entry and its decision, its place in a table, and its key and tuple when empty
_ENTITY_BYTES = 8  # the keys themselves mostly belong to the index
_TEXT_BYTES = 57  # a string without its characters, and its place in a tuple

# The lengths of the probation queues. Their entries together take about 10 MB.
_PROBATION_ANSWERS = 10_000
_PROBATION_SUB_CHECKS = 5_000
_COSTLY_COUNT = 100  # visited predicates; a check of a document in nested folders and groups visits up to 50
_MAX_GHOSTS = 4_000_000
# All ways to set three bits of a word. A key's hash selects one word of the ghost filter, and one of these masks.
_GHOST_MASKS = [1 << a | 1 << b | 1 << c for a, b, c in combinations(range(30), 3)]


def scope_of(tenant: str, at: ResolvedRequest, context_digest: str) -> str:
    """Return the prefix of a request's cache keys.

    It names the snapshot only if that shows other data than the head, so that entries at the head survive writes.
    """
    snapshot = ""
    if at.step is None:
        _, xmax, in_progress, time = at.snapshot[:4]
        in_progress_digest = (
            blake2b(repr(sorted(in_progress)).encode(), digest_size=16).hexdigest() if in_progress else ""
        )
        snapshot = f"{xmax}:{in_progress_digest}:{time}"
    return f"{tenant}\0{at.state.schema_version}\0{context_digest}\0{snapshot}"


def cache_key(scope: str, subject: SubjectRef, entity: EntityKey, name: str) -> CacheKey:
    """Return the key of a check or sub-check."""
    subject_type, subject_id, relation = subject
    return f"{scope}\0{subject_type}\0{subject_id}\0{relation}\0{entity}\0{name}"


def question_key(scope: str, question: Question) -> CacheKey:
    """Return the key of a caller's question, including its arguments."""
    key = cache_key(scope, question.subject, ":".join(question.entity), question.permission)
    return "\0".join((key, *question.arguments)) if question.arguments else key


@dataclass(frozen=True, slots=True)
class CacheCounts:
    """The current size of a cache, and its counters since the node started.

    Attributes:
        answers: Entries for the questions of callers. The next four counters are about these entries.
        asked: Lookups.
        given: Hits.
        closed: Lookups that found an unusable entry, mostly because a write had invalidated it.
        evicted: Entries that were evicted to make room.
        sub_checks: Entries for sub-checks.
        sub_checks_asked: Lookups of sub-checks.
        sub_checks_given: Hits of sub-checks.
    """

    answers: int = 0
    size_bytes: int = 0
    asked: int = 0
    given: int = 0
    closed: int = 0
    evicted: int = 0
    sub_checks: int = 0
    sub_checks_asked: int = 0
    sub_checks_given: int = 0

    @property
    def sub_checks_missed(self) -> int:
        """The number of sub-check lookups that found no usable entry."""
        return self.sub_checks_asked - self.sub_checks_given


class CacheEntry:
    """A decision that holds from step ``since`` to step ``until`` of a tenant's log.

    Attributes:
        hits: How often the decision was reused.
    """

    __slots__ = ("decision", "hits", "log", "since", "size_bytes", "until")

    def __init__(self, key: CacheKey, decision: Decision, log: InvalidationLog, step: int) -> None:
        # Bound the size of an entry and the cost of validating it: depend on every entity instead.
        if len(decision.entities) > MAX_ENTITIES:
            decision = replace(decision, entities=(ANY_ENTITY,))
        self.decision = decision
        self.log = log
        self.since = self.until = step
        self.hits = 0
        self.size_bytes = _ENTRY_BYTES + len(key) + _ENTITY_BYTES * len(decision.entities)
        if decision.reason:
            self.size_bytes += sum(map(len, decision.reason)) + _TEXT_BYTES * len(decision.reason)


class GhostFilter:
    """Remembers which keys were dropped from probation.

    It is a blocked Bloom filter with 4 bytes for each key, and is cleared when full. Under 1 % of new keys are false
    positives.
    """

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._words = array("I")
        self._room = 0

    def test_and_add(self, key: CacheKey) -> bool:
        """Add a key, and return whether it was there already."""
        if not self._room:
            self._words = array("I", [0]) * self._capacity
            self._room = self._capacity
        rest, place = divmod(hash(key), self._capacity)
        word = self._words[place]
        mask = _GHOST_MASKS[rest % len(_GHOST_MASKS)]
        if word & mask == mask:
            return True
        self._words[place] = word | mask
        self._room -= 1
        return False


class CacheTable(OrderedDict[CacheKey, CacheEntry]):
    """Holds entries, from the least to the most recently used.

    ``CacheCounts`` describes the counters.

    Attributes:
        probation: The keys of the newest cheap entries, oldest first. Some may have been evicted.
    """

    __slots__ = ("asked", "closed", "evicted", "given", "max_probation", "probation", "size_bytes")

    def __init__(self, max_probation: int) -> None:
        super().__init__()
        self.max_probation = max_probation
        self.probation: deque[CacheKey] = deque()
        self.size_bytes = self.asked = self.given = self.closed = self.evicted = 0

    def evict(self) -> None:
        """Remove the least recently used entry."""
        self.size_bytes -= self.popitem(last=False)[1].size_bytes
        self.evicted += 1
        # An evicted key stays in the queue, so shorten that too once it is longer than the table.
        if len(self.probation) > len(self):
            self.probation.popleft()

    def drop_unused(self, ghosts: GhostFilter) -> None:
        """End the probation of the oldest hundredth of the queue, and drop the entries that were not reused."""
        # In a batch, since one entry at a time would cause more misses of the CPU's cache.
        keys = [self.probation.popleft() for _ in range(self.max_probation // 100 + 1)]
        for key, entry in zip(keys, list(map(self.get, keys)), strict=True):
            if not entry or entry.hits:
                continue
            # A key that was dropped before does repeat, only later than its probation ends.
            if ghosts.test_and_add(key):
                continue
            if self.pop(key, None):
                self.size_bytes -= entry.size_bytes


@dataclass(slots=True, eq=False)
class CachedWindow:
    """A window that holds from the snapshot ``since`` to the snapshot ``until``.

    Attributes:
        step: The step of ``until`` in the tenant's log; None if it has none, so that the interval cannot be extended.
        dependencies: None if the window depends on everything.
        is_reused: Whether another page has used the window.
    """

    window: Window
    since: Snapshot
    until: Snapshot
    step: int | None
    dependencies: LookupDependencies | None
    size_bytes: int
    is_reused: bool = False


class WindowsEntry(NamedTuple):
    """The windows of one list, newest first."""

    windows: Sequence[CachedWindow]
    log: InvalidationLog
    size_bytes: int


class GrantsEntry(NamedTuple):
    """A list of grants, or a part of it, with the state at which it was found (``grant_pages.py``).

    Attributes:
        first: The index of the first of ``found.grants`` in the whole list.
        length: The length of the whole list.
        step: See ``CachedWindow``.
    """

    found: GrantList
    first: int
    length: int
    digest: str
    snapshot: Snapshot
    step: int | None
    log: InvalidationLog
    size_bytes: int


class AnswerCache:
    """Holds the most recently used answers, sub-checks and lookup windows.

    Use it from one event loop.

    Args:
        max_bytes: The approximate limit for the memory of all entries.
        max_entries: The limit for the number of answers to callers.
    """

    def __init__(self, *, max_bytes: int, max_entries: int) -> None:
        self.max_bytes = max_bytes
        self.max_entries = max_entries
        self.answers = CacheTable(_PROBATION_ANSWERS)
        self.sub_checks = CacheTable(_PROBATION_SUB_CHECKS)
        self.windows: OrderedDict[CacheKey, WindowsEntry | GrantsEntry] = OrderedDict()
        self.window_bytes = 0
        self._ghosts = GhostFilter(min(max_bytes // _ENTRY_BYTES, _MAX_GHOSTS))

    def __repr__(self) -> str:
        return f"AnswerCache({len(self.answers)} answers and {len(self.sub_checks)} sub-checks)"

    @property
    def window_share_bytes(self) -> int:
        """The memory limit for the windows of one list, and for all windows in a full cache."""
        return self.max_bytes // 4

    @property
    def counts(self) -> CacheCounts:
        """The current size and counters."""
        answers = self.answers
        sub_checks = self.sub_checks
        return CacheCounts(
            answers=len(answers),
            size_bytes=answers.size_bytes + sub_checks.size_bytes + self.window_bytes,
            asked=answers.asked,
            given=answers.given,
            closed=answers.closed,
            evicted=answers.evicted,
            sub_checks=len(sub_checks),
            sub_checks_asked=sub_checks.asked,
            sub_checks_given=sub_checks.given,
        )

    def find(
        self, table: CacheTable, key: CacheKey, at: ResolvedRequest, subject: SubjectRef, depth: float = inf
    ) -> Decision | None:
        """Return the cached decision that holds at a request's snapshot, or None.

        A decision is also a miss if it took more levels than ``depth``, or lacks a reason that the call wants.
        """
        table.asked += 1
        entry = table.get(key)
        if entry is None:
            return None
        decision = entry.decision
        if (
            decision.levels > depth
            or not _holds(entry, at, subject)
            or (decision.reason is None and current_call().wants_reasons)
        ):
            table.closed += 1
            return None
        table.given += 1
        entry.hits += 1
        table.move_to_end(key)
        return decision

    def keep(self, table: CacheTable, key: CacheKey, at: ResolvedRequest, decision: Decision) -> None:
        """Cache a decision, unless the key already has one of a later step."""
        # No head confirms the snapshot, so it may be of another timeline.
        if at.tenant is None:
            return
        if at.due is not None and _depends_on_due(decision, at, _subject_of(key)):
            return
        entry = CacheEntry(key, decision, at.tenant.log, at.step or 0)
        # Entity keys usually belong to the index. These may not, so count their memory here.
        if at.owns_keys:
            entities = entry.decision.entities
            entry.size_bytes += sum(map(len, entities)) + _TEXT_BYTES * len(entities)
        if entry.size_bytes > self.max_bytes:
            return
        if (known := table.get(key)) is not None:
            # A slow evaluation must not replace the result of a later one.
            if known.log is entry.log and known.until > entry.until:
                return
            # The key was asked for again. Count that as a hit, so that the entry survives its probation.
            entry.hits = known.hits + 1
            table.size_bytes -= table.pop(key).size_bytes
        elif decision.count < _COSTLY_COUNT and not at.has_read:
            # Only cheap decisions go on probation. A costly one stays until it is evicted.
            if len(table.probation) >= table.max_probation:
                table.drop_unused(self._ghosts)
            table.probation.append(key)
        table[key] = entry
        table.size_bytes += entry.size_bytes
        if len(self.answers) > self.max_entries:
            self.answers.evict()
        self._shrink()

    def keep_windows(self, key: CacheKey, entry: WindowsEntry | GrantsEntry) -> None:
        """Replace the windows of a list."""
        if key in self.windows:
            self.window_bytes -= self.windows.pop(key).size_bytes
        self.windows[key] = entry
        self.window_bytes += entry.size_bytes
        self._shrink()

    def _shrink(self) -> None:
        answers = self.answers
        sub_checks = self.sub_checks
        while answers.size_bytes + sub_checks.size_bytes > (room := self.max_bytes - self.window_bytes):
            if self.window_bytes > self.window_share_bytes:
                self.window_bytes -= self.windows.popitem(last=False)[1].size_bytes
            elif sub_checks.size_bytes > room // 2:
                sub_checks.evict()
            else:
                answers.evict()


def _holds(entry: CacheEntry, at: ResolvedRequest, subject: SubjectRef) -> bool:
    """Return whether an entry holds at a request's step, and extend its interval if the log allows that."""
    log = entry.log
    # An older snapshot has no step. The key names that snapshot, so such entries and requests all use step 0.
    step = at.step or 0
    if at.tenant is None or at.tenant.log is not log or step < entry.since:
        return False
    if step > entry.until:
        entities = entry.decision.entities
        arrows = at.plan.arrow_relations
        if not log.is_unchanged(entry.until, entities, f"{subject.type}:{subject.id}", arrows):
            return False
        # The log has just shown no relevant change up to its newest step, which may be later than the request's.
        entry.until = log.step
    return at.due is None or not _depends_on_due(entry.decision, at, subject)


def _depends_on_due(decision: Decision, at: ResolvedRequest, subject: SubjectRef) -> bool:
    return at.due is not None and at.due.affects(decision.entities, subject, at.plan.arrow_relations)


def _subject_of(key: CacheKey) -> SubjectRef:
    return SubjectRef._make(key.split("\0")[4:7])

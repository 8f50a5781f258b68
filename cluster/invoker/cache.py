"""The answer cache: decided checks, each with the interval of snapshots in which its answer holds.

An answer holds at S exactly when S covers ``since``, the snapshot it was found at, and ``until`` covers S. ``until`` is
moved on lazily, when a later snapshot is asked for and the invalidation log shows that nothing the answer depends on
was changed in between. So a write costs nothing here however many answers it ends. Why no stale answer can be given:
docs/adr/0010-the-exact-cache.md.

There are two sorts of entries: answers that callers asked for, and sub-checks that were decided on the way to them.
Either may fill the whole cache while the other needs no room; where both do, each has half of it, so that the many
sub-checks never push out what callers ask for.
"""

from __future__ import annotations

from array import array
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Self

from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.results import KeptAnswer, Validity
from ringward.engine.decisions import ALLOWED, DENIED, CachedDecision, Decision, Outcome, Reason
from ringward.model.check import CheckAnswer, Question, Verdict
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef

CacheKey = str
"""A scope followed by entity type, entity id, permission and arguments, each part ended or separated by NUL, which
occurs in no name and no id. Neither the snapshot nor the depth is part of it."""

_SCOPE_PARTS = 6  # tenant, schema version, digest of the context, subject type, subject id, subject relation
_QUESTION_PARTS = 3  # entity type, entity id, permission


def scope_of(tenant: str, schema_version: str, context_digest: str, subject: SubjectRef) -> str:
    """The common beginning of the keys of all checks about one subject, in one context and under one schema version."""
    return "\0".join((tenant, schema_version, context_digest, *subject, ""))


def cache_key(tenant: str, schema_version: str, context_digest: str, question: Question) -> CacheKey:
    """The key of a question; equal for questions that have the same answer wherever the stored data is equal."""
    scope = scope_of(tenant, schema_version, context_digest, question.subject)
    return scope + "\0".join((*question.entity, question.permission, *question.arguments))


def tenant_of(key: CacheKey) -> str:
    """The tenant of a cached answer."""
    return key.partition("\0")[0]


def subject_of(key: CacheKey) -> SubjectRef:
    """The subject that the question of a cache key is about."""
    return SubjectRef._make(key.split("\0", _SCOPE_PARTS)[3:_SCOPE_PARTS])


def entity_of(key: CacheKey) -> EntityRef:
    """The entity that the question of a cache key is about."""
    return EntityRef._make(key.split("\0", _SCOPE_PARTS + 2)[_SCOPE_PARTS : _SCOPE_PARTS + 2])


def key_to_wire(key: CacheKey) -> Sequence[str]:
    """The parts of a key in the order in which nodes exchange them: the subject after the permission."""
    parts = key.split("\0")
    question = parts[_SCOPE_PARTS : _SCOPE_PARTS + _QUESTION_PARTS]
    return (*parts[:3], *question, *parts[3:_SCOPE_PARTS], *parts[_SCOPE_PARTS + _QUESTION_PARTS :])


def key_from_wire(parts: Sequence[str]) -> CacheKey:
    """The key with these parts. Raises ValueError if there are too few."""
    if len(parts) < _SCOPE_PARTS + _QUESTION_PARTS:
        raise ValueError(f"a key has at least {_SCOPE_PARTS + _QUESTION_PARTS} parts, not {len(parts)}")
    return "\0".join((*parts[:3], *parts[6:9], *parts[3:6], *parts[9:]))


class IntervalEntry:
    """Something that was found at a snapshot, and where it holds.

    keys: what it depends on. invalidations: the tenant's log, to whose history both snapshots belong. step: of the log,
    from which on changes matter; None if that is too long ago to tell, and ``until`` stays where it is.
    """

    __slots__ = ("invalidations", "keys", "since", "step", "until")

    def __init__(self, keys: Sequence[int], snapshot: Snapshot, invalidations: InvalidationLog) -> None:
        self.since = self.until = snapshot
        self.keys = keys
        self.invalidations = invalidations
        self.step = invalidations.step_at(snapshot)
        invalidations.is_relied_on = True

    def holds_at(self, snapshot: Snapshot) -> bool:
        """True if it is known to hold at a snapshot of the log's history."""
        if snapshot is self.until:
            return True
        if not snapshot.covers(self.since):
            return False
        return self.until.covers(snapshot) or (self._moves_on() and self.until.covers(snapshot))

    def holds_now(self) -> bool:
        """True if it holds at the present head of its log, as far as is known."""
        return self.until is self.invalidations.head.snapshot or self._moves_on()

    def _moves_on(self) -> bool:
        """Move ``until`` on to the present head, if nothing was changed up to there."""
        log = self.invalidations
        present = log.head.snapshot
        if self.step is None or not log.is_unchanged_since(self.step, self.keys):
            return False
        if not present.covers(self.until):
            return False  # another node knows a later head than this one
        self.until, self.step = present, log.steps
        return True


class CacheEntry(IntervalEntry):
    """One decided check and what makes its answer hold. Fulfils ``engine.decisions.CachedDecision``.

    levels: the least depth of a request that may use it. check_count: see ``CheckAnswer``. times_given: how often a
    caller got it. token_ids: of transactions in progress, in a snapshot that a snap token has brought and no other
    entry shares. reason: what decided it; None if nobody wanted to know.
    """

    __slots__ = ("check_count", "levels", "outcome", "reason", "times_given", "token_ids")

    def __init__(self, decision: CachedDecision, snapshot: Snapshot, invalidations: InvalidationLog) -> None:
        IntervalEntry.__init__(self, array("Q", decision.keys), snapshot, invalidations)
        self.outcome: Outcome = decision.outcome
        self.levels = decision.levels
        self.reason = decision.reason
        self.check_count = 1
        self.times_given = 0
        self.token_ids = 0 if snapshot is invalidations.head.snapshot else len(snapshot.in_progress)

    @classmethod
    def of_peer(
        cls,
        answer: CheckAnswer,
        levels: int,
        validity: Validity,
        invalidations: InvalidationLog,
        reason: Reason | None = None,
    ) -> Self:
        """The entry of an answer that another node found; both have the same history."""
        outcome = ALLOWED if answer.outcome is Verdict.ALLOWED else DENIED
        entry = cls(Decision(outcome, levels, validity.keys, reason), validity.until, invalidations)
        entry.since = validity.since
        entry.check_count = answer.check_count
        return entry

    @property
    def answer(self) -> CheckAnswer:
        """The answer as callers get it."""
        return _answer(self.outcome, self.check_count)

    def validity(self) -> Validity:
        """What another node needs to keep this answer too."""
        return Validity(self.since, self.until, self.invalidations.history, self.keys)

    def for_peer(self, key: CacheKey) -> KeptAnswer:
        """The entry under a key, as it is sent to another node."""
        return KeptAnswer(key, self.levels, self.answer, self.validity())


@dataclass(frozen=True, slots=True)
class CacheCounts:
    """What a cache holds now, and how often it was asked, and gave an answer, since the node started.

    closed: how often it had an answer that does not hold at the snapshot asked for, mostly since something it depends
    on was written. evicted: answers that made room for others. All of these count answers to callers; sub_checks and
    those after it are the same for sub-checks.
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
    sub_checks_evicted: int = 0

    @property
    def sub_checks_missed(self) -> int:
        """How often there was no answer to a sub-check, or one that does not hold."""
        return self.sub_checks_asked - self.sub_checks_given


class AnswerCache:
    """The most recently used answers and sub-checks, within some memory. Used from one event loop.

    max_bytes: about how much memory entries take, their own bookkeeping included. max_entries: how many answers to
    callers there are at most. keeps_reasons: whether to keep answers with what decided them.
    """

    def __init__(self, *, max_bytes: int, max_entries: int, keeps_reasons: bool = False) -> None:
        self.keeps_reasons = keeps_reasons
        self.max_bytes = max_bytes
        self.max_entries = max_entries
        self._answers = _Entries()
        self._sub_checks = _Entries()
        self._closed = 0

    def find(self, key: CacheKey, depth: int, snapshot: Snapshot, invalidations: InvalidationLog) -> CacheEntry | None:
        """The entry that answers a caller's question at a snapshot of a log's history, for a request of some depth."""
        answers = self._answers
        answers.asked += 1
        entry = answers.get(key)
        if entry is None:
            entry = self._sub_checks.get(key)
            if entry is None:
                return None
        if entry.invalidations is not invalidations or entry.levels > depth or not entry.holds_at(snapshot):
            self._closed += 1
            return None
        answers.given += 1
        self._use(key, entry)
        return entry

    def count_given(self, keys: Sequence[CacheKey]) -> None:
        """Count answers that ``find`` has given before, and that are given again without asking it."""
        answers = self._answers
        answers.asked += len(keys)
        answers.given += len(keys)
        for key in keys:
            if (entry := self.look_at(key)) is not None:  # else it has made room for others meanwhile
                self._use(key, entry)

    def _use(self, key: CacheKey, entry: CacheEntry) -> None:
        """Note that a caller gets an answer, which then is among those that callers ask for."""
        entry.times_given += 1
        if key in self._answers:
            self._answers.move_to_end(key)
        else:
            self._sub_checks.remove(key)
            self._put(self._answers, key, entry)

    def find_sub_check(self, key: CacheKey, snapshot: Snapshot, invalidations: InvalidationLog) -> CacheEntry | None:
        """The entry of a sub-check at a snapshot of a log's history, whatever depth it takes."""
        entries = self._sub_checks
        entries.asked += 1
        entry = entries.get(key)
        if entry is None:
            entries = self._answers
            entry = entries.get(key)
            if entry is None:
                return None
        if entry.invalidations is not invalidations or not entry.holds_at(snapshot):
            return None
        self._sub_checks.given += 1
        entries.move_to_end(key)
        return entry

    def keep(self, key: CacheKey, entry: CacheEntry, *, is_sub_check: bool = False) -> None:
        """Keep an entry, unless one that holds longer is there."""
        known = self.look_at(key)
        if known is not None:
            if known.invalidations is entry.invalidations and known.holds_now() and not entry.holds_now():
                return
            entry.times_given = known.times_given
            is_sub_check = is_sub_check and key in self._sub_checks
            (self._answers if key in self._answers else self._sub_checks).remove(key)
        self._put(self._sub_checks if is_sub_check else self._answers, key, entry)

    def promote(
        self, key: CacheKey, check_count: int, snapshot: Snapshot, invalidations: InvalidationLog
    ) -> CacheEntry | None:
        """Count a sub-check among the answers that callers ask for, and give its entry.

        None if there is no entry that holds at the snapshot: another evaluation may have kept a later answer instead.
        """
        entry = self.look_at(key)
        if entry is None or entry.invalidations is not invalidations or not entry.holds_at(snapshot):
            return None
        entry.check_count = check_count
        if key in self._answers:
            return entry
        self._sub_checks.remove(key)
        self._put(self._answers, key, entry)
        return entry

    def adopt(
        self,
        kept: KeptAnswer,
        invalidations: InvalidationLog,
        reason: Reason | None = None,
        *,
        is_sub_check: bool = False,
    ) -> bool:
        """Keep another node's answer. False if it is refused: it is a failure, or of another history than the log."""
        if kept.validity.history != invalidations.history or not isinstance(kept.answer.outcome, Verdict):
            return False
        entry = CacheEntry.of_peer(kept.answer, kept.depth, kept.validity, invalidations, reason)
        self.keep(kept.key, entry, is_sub_check=is_sub_check)
        return True

    def has(self, key: CacheKey) -> bool:
        """True if there is any entry for a check; it need not hold any more."""
        return key in self._answers or key in self._sub_checks

    def keys(self) -> Sequence[CacheKey]:
        """The keys of all answers to callers at this moment."""
        return list(self._answers)

    def look_at(self, key: CacheKey) -> CacheEntry | None:
        """The entry for a check, whether it holds or not; this does not count as using it."""
        return self._answers.get(key) or self._sub_checks.get(key)

    @property
    def counts(self) -> CacheCounts:
        """The figures at this moment."""
        answers, sub_checks = self._answers, self._sub_checks
        return CacheCounts(
            answers=len(answers),
            size_bytes=answers.size_bytes + sub_checks.size_bytes,
            asked=answers.asked,
            given=answers.given,
            closed=self._closed,
            evicted=answers.evicted,
            sub_checks=len(sub_checks),
            sub_checks_asked=sub_checks.asked,
            sub_checks_given=sub_checks.given,
            sub_checks_evicted=sub_checks.evicted,
        )

    def __len__(self) -> int:
        return len(self._answers) + len(self._sub_checks)

    def __iter__(self) -> Iterator[CacheKey]:
        yield from self._answers
        yield from self._sub_checks

    def __repr__(self) -> str:
        used = self._answers.size_bytes + self._sub_checks.size_bytes
        return (
            f"AnswerCache({len(self._answers)} answers and {len(self._sub_checks)} sub-checks, "
            f"{used / 2**20:.1f} of {self.max_bytes / 2**20:.1f} MiB)"
        )

    def _put(self, entries: _Entries, key: CacheKey, entry: CacheEntry) -> None:
        size = size_of(key, entry)
        if size > self.max_bytes:
            return
        entries[key] = entry
        entries.size_bytes += size
        answers, sub_checks = self._answers, self._sub_checks
        while len(answers) > self.max_entries:
            answers.evict()
        while answers.size_bytes + sub_checks.size_bytes > self.max_bytes:
            (sub_checks if sub_checks.size_bytes > self.max_bytes // 2 else answers).evict()


class _Entries(OrderedDict[CacheKey, CacheEntry]):
    """Entries from the least to the most recently used. asked, given, evicted: see ``CacheCounts``."""

    def __init__(self) -> None:
        super().__init__()
        self.size_bytes = 0
        self.asked = self.given = self.evicted = 0

    def remove(self, key: CacheKey) -> None:
        """Take an entry out."""
        self.size_bytes -= size_of(key, self.pop(key))

    def evict(self) -> None:
        """Take the least recently used entry out."""
        key, entry = self.popitem(last=False)
        self.size_bytes -= size_of(key, entry)
        self.evicted += 1


_ENTRY_BYTES = 380
"""An entry, its places in the two tables of an ordered dictionary, and what its key and its array take when empty."""

_TEXT_BYTES = 57  # an ASCII text when empty, and its place in a tuple

_BYTES_PER_TOKEN_ID = 70  # a number, and its place in a set


def size_of(key: CacheKey, entry: CacheEntry) -> int:
    """About how much memory an entry takes, its key and its share of the cache's own tables included."""
    size = _ENTRY_BYTES + len(key) + 8 * len(entry.keys) + _BYTES_PER_TOKEN_ID * entry.token_ids
    return size + sum(_TEXT_BYTES + len(fact) for fact in entry.reason) if entry.reason else size


@lru_cache(1_000)
def _answer(outcome: Outcome, check_count: int) -> CheckAnswer:
    """One object for all answers that read alike."""
    return CheckAnswer(Verdict.ALLOWED if outcome == ALLOWED else Verdict.DENIED, check_count)

"""Sums up a replay in bounded memory: counts of all checks, and the first flips of each permission."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.insight.replay.comparison import AccessChange, Flip, ReplayCounts, ReplayedBatch, UnjudgedCheck
from ringward.insight.replay.record_reader import DamagedLine, LoggedCheck
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, CheckResult

MAX_LISTED = 2_000
"""Questions that are kept of each permission and change; further ones are only counted."""

_MAX_IN_ALL = 50_000  # questions, of which each takes about 1 KB; beyond them a group has only its first ones
_FIRST = 20

_ORDER = [*AccessChange]


class GroupKey(NamedTuple):
    """What flips have in common that are reported together."""

    change: AccessChange
    entity_type: str
    permission: str


class AskedQuestion(NamedTuple):
    """A question, however often it was asked. arguments: of rule calls."""

    tenant: str
    subject: str
    entity: str
    arguments: Sequence[str] = ()


@dataclass(slots=True)
class ListedFlip:
    """A question whose answer changes. flip: the first of its checks."""

    flip: Flip
    checks: int = 0


@dataclass(slots=True)
class FlipGroup:
    """The flips of one permission that go the same way.

    estimated: how many such checks there were, if the log is a sample. listed: the first questions; they have
    ``listed_checks`` of the checks.
    """

    checks: int = 0
    estimated: float = 0
    listed: dict[AskedQuestion, ListedFlip] = field(default_factory=dict)
    listed_checks: int = 0

    @property
    def is_whole(self) -> bool:
        """True if all questions are listed."""
        return self.listed_checks == self.checks

    @property
    def is_sampled(self) -> bool:
        """True if there were more checks than records."""
        return self.estimated - self.checks >= 1


@dataclass(slots=True)
class SampledAnswers:
    """How many checks with one answer were recorded, and for how many they stand."""

    checks: int = 0
    estimated: float = 0


@dataclass(slots=True)
class ReplaySummary:
    """What a replay found. schema, node: what was asked. original: the node that it is compared with, if another.

    listed: questions in all groups. tenants: two at most. cut, damaged: see ``RecordReader``. unjudged: the first
    distinct ones.
    """

    schema: str
    node: str
    original: str = ""
    counts: ReplayCounts = field(default_factory=ReplayCounts)
    sampled: dict[CheckResult, SampledAnswers] = field(default_factory=dict)
    groups: dict[GroupKey, FlipGroup] = field(default_factory=dict)
    listed: int = 0
    tenants: set[str] = field(default_factory=set)
    cut: Sequence[str] = ()
    damaged: Sequence[DamagedLine] = ()
    damaged_count: int = 0
    unjudged: list[UnjudgedCheck] = field(default_factory=list)

    @property
    def is_complete(self) -> bool:
        """True if every record was read and judged."""
        return not (self.counts.unjudged or self.damaged_count or self.cut)

    @property
    def is_unchanged(self) -> bool:
        """True if it is known that no recorded check changes."""
        return self.is_complete and not self.groups

    def add(self, batch: ReplayedBatch) -> Sequence[Flip]:
        """Add the outcome of some checks; return the flips, with the reasons that are known by now."""
        self.counts.add(batch.counts)
        for unjudged in batch.unjudged:
            if len(self.unjudged) < _FIRST and unjudged not in self.unjudged:
                self.unjudged.append(unjudged)
        if len(self.tenants) < 2:
            self.tenants.update(check.decision.tenant_id for check in batch.checks[:1])  # all are of one
        for check in batch.checks:
            answers = self.sampled.setdefault(check.decision.can, SampledAnswers())
            answers.checks += 1
            answers.estimated += _weight(check)
        return [self._add_flip(flip) for flip in batch.flips]

    def wants_reason(self, check: LoggedCheck, change: AccessChange) -> bool:
        """True if the question would be listed and is not yet. May be called from other threads."""
        group = self.groups.get(_key_of(check, change))
        return group is None or (self._has_room(group) and question_of(check) not in group.listed)

    def in_order(self) -> Sequence[tuple[GroupKey, FlipGroup]]:
        """The groups: lost access first."""
        return sorted(self.groups.items(), key=lambda item: (_ORDER.index(item[0].change), *item[0][1:]))

    def checks_that(self, change: AccessChange) -> int:
        """How many checks change in this way."""
        return sum(group.checks for key, group in self.groups.items() if key.change is change)

    def _has_room(self, group: FlipGroup) -> bool:
        count = len(group.listed)
        return count < _FIRST or (count < MAX_LISTED and self.listed < _MAX_IN_ALL)

    def _add_flip(self, flip: Flip) -> Flip:
        group = self.groups.setdefault(_key_of(flip.check, flip.change), FlipGroup())
        group.checks += 1
        group.estimated += _weight(flip.check)
        question = question_of(flip.check)
        if question not in group.listed:
            if not self._has_room(group):
                return flip
            flip.check.decision.ClearField("context")  # which may be large, and has served its purpose
            group.listed[question] = ListedFlip(flip)
            self.listed += 1
        listed = group.listed[question]
        listed.checks += 1
        group.listed_checks += 1
        return flip if flip.reason else flip._replace(reason=listed.flip.reason)


def question_of(check: LoggedCheck) -> AskedQuestion:
    """The question that a record is about."""
    decision = check.decision
    return AskedQuestion(decision.tenant_id, decision.subject, decision.entity, tuple(decision.arguments))


def answer_text(result: CheckResult) -> str:
    """A result in one word."""
    return {CHECK_RESULT_ALLOWED: "allowed", CHECK_RESULT_DENIED: "denied"}.get(result, "failed")


def _key_of(check: LoggedCheck, change: AccessChange) -> GroupKey:
    return GroupKey(change, check.decision.entity.partition(":")[0], check.decision.permission)


def _weight(check: LoggedCheck) -> float:
    """For how many checks a record stands."""
    rate = check.decision.sampling_rate
    return 1 / rate if 0 < rate < 1 else 1

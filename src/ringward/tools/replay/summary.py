"""Sums up a replay in bounded memory: counts of all checks, and the first flips of each permission."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, CheckResult
from ringward.tools.replay.comparison import AccessChange, Flip, ReplayCounts, ReplayedBatch, UnjudgedCheck
from ringward.tools.replay.record_reader import DamagedLine, LoggedCheck

MAX_LISTED = 2_000
"""How many questions are listed for each permission and change; further ones are only counted."""

_MAX_LISTED_TOTAL = 50_000  # listed questions of all groups, of about 1 KB each
_FIRST = 20  # questions that a group may list even beyond that total; also the limit on listed unjudged checks

_ORDER = [*AccessChange]


class GroupKey(NamedTuple):
    """The key by which flips are grouped in a report."""

    change: AccessChange
    entity_type: str
    permission: str


class AskedQuestion(NamedTuple):
    """The key of a question within a group, which its repeated checks share.

    Attributes:
        arguments: The arguments, if it calls a rule.
    """

    tenant: str
    subject: str
    entity: str
    arguments: Sequence[str] = ()


@dataclass(slots=True)
class ListedFlip:
    """A question whose answer changes.

    Attributes:
        flip: The first of its checks.
        checks: How many checks asked it.
    """

    flip: Flip
    checks: int = 0


@dataclass(slots=True)
class FlipGroup:
    """The flips of one permission in one direction.

    Attributes:
        estimated: How many such checks there really were, if the log is a sample.
        listed: The first questions.
        listed_checks: How many of the checks belong to these.
    """

    checks: int = 0
    estimated: float = 0
    listed: dict[AskedQuestion, ListedFlip] = field(default_factory=dict)
    listed_checks: int = 0

    @property
    def is_whole(self) -> bool:
        """Whether all questions are listed."""
        return self.listed_checks == self.checks

    @property
    def is_sampled(self) -> bool:
        """Whether there were more checks than records."""
        return self.estimated - self.checks >= 1


@dataclass(slots=True)
class SampledAnswers:
    """How many checks with one answer were recorded, and for how many they stand."""

    checks: int = 0
    estimated: float = 0


@dataclass(slots=True)
class ReplaySummary:
    """What a replay found.

    Attributes:
        schema: The name of the new schema; empty for the node's latest.
        node: The node that gave the new answers.
        original: The node that gave the old answers, if that is another one.
        listed: The number of listed questions in all groups.
        tenants: At most two, which is enough to know whether reports must name tenants.
        cut: See ``RecordReader``.
        damaged: See ``RecordReader``.
        unjudged: The first distinct checks that were not judged.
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
        """Whether every record was read and judged."""
        return not (self.counts.unjudged or self.damaged_count or self.cut)

    @property
    def is_unchanged(self) -> bool:
        """Whether it is certain that no recorded check changes."""
        return self.is_complete and not self.groups

    def add(self, batch: ReplayedBatch) -> Sequence[Flip]:
        """Add the outcome of a batch, and return its flips with the reasons that are known by now."""
        self.counts.add(batch.counts)
        for unjudged in batch.unjudged:
            if len(self.unjudged) < _FIRST and unjudged not in self.unjudged:
                self.unjudged.append(unjudged)
        if len(self.tenants) < 2:
            self.tenants.update(check.decision.tenant_id for check in batch.checks[:1])  # a batch has one tenant
        for check in batch.checks:
            answers = self.sampled.setdefault(check.decision.can, SampledAnswers())
            answers.checks += 1
            answers.estimated += _weight(check)
        return [self._add_flip(flip) for flip in batch.flips]

    def wants_reason(self, check: LoggedCheck, change: AccessChange) -> bool:
        """Return whether a question would be listed and is not yet.

        This may be called from other threads.
        """
        group = self.groups.get(_key_of(check, change))
        return group is None or (self._has_room(group) and question_of(check) not in group.listed)

    def in_order(self) -> Sequence[tuple[GroupKey, FlipGroup]]:
        """Return the groups in the order of a report, lost access first."""
        return sorted(self.groups.items(), key=lambda item: (_ORDER.index(item[0].change), *item[0][1:]))

    def checks_that(self, change: AccessChange) -> int:
        """Return how many checks change in this way."""
        return sum(group.checks for key, group in self.groups.items() if key.change is change)

    def _has_room(self, group: FlipGroup) -> bool:
        count = len(group.listed)
        return count < _FIRST or (count < MAX_LISTED and self.listed < _MAX_LISTED_TOTAL)

    def _add_flip(self, flip: Flip) -> Flip:
        group = self.groups.setdefault(_key_of(flip.check, flip.change), FlipGroup())
        group.checks += 1
        group.estimated += _weight(flip.check)
        question = question_of(flip.check)
        if question not in group.listed:
            if not self._has_room(group):
                return flip
            # The flip is kept until the end. Its context may be large, and is no longer needed.
            flip.check.decision.ClearField("context")
            group.listed[question] = ListedFlip(flip)
            self.listed += 1
        listed = group.listed[question]
        listed.checks += 1
        group.listed_checks += 1
        # No reason is requested for a question that is already listed, so use that of its first check.
        return flip if flip.reason else flip._replace(reason=listed.flip.reason)


def question_of(check: LoggedCheck) -> AskedQuestion:
    """Return the question of a record."""
    decision = check.decision
    return AskedQuestion(decision.tenant_id, decision.subject, decision.entity, tuple(decision.arguments))


def answer_text(result: CheckResult) -> str:
    """Return a result as one word."""
    return {CHECK_RESULT_ALLOWED: "allowed", CHECK_RESULT_DENIED: "denied"}.get(result, "failed")


def _key_of(check: LoggedCheck, change: AccessChange) -> GroupKey:
    return GroupKey(change, check.decision.entity.partition(":")[0], check.decision.permission)


def _weight(check: LoggedCheck) -> float:
    """Return how many checks a sampled record stands for."""
    rate = check.decision.sampling_rate
    return 1 / rate if 0 < rate < 1 else 1

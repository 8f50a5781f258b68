"""Replays recorded checks on a node, and finds those whose answer changes.

What a check is compared with depends on whether it can be repeated. If its moment can still be read, that is its
recorded answer. If not, both schemas are asked over the same data: the new one, and the one of then. Otherwise a write
since then would pass for an effect of the schema. A check for which one side is unknown is reported as not judged.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

import grpc

from ringward.insight.replay.record_reader import LoggedCheck
from ringward.node_access.connection import CallFailed, NodeClient
from ringward.node_access.retries import TRANSIENT, RetryingCaller
from ringward.proto.base.v1.base_pb2 import (
    CHECK_RESULT_ALLOWED,
    CHECK_RESULT_DENIED,
    CheckResult,
)
from ringward.proto.ringward.v1 import insight_pb2 as pb

_METHOD = "/ringward.v1.Insight/Replay"
_TOO_MUCH = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.OUT_OF_RANGE)  # for one call


class AccessChange(StrEnum):
    """How the answer to a check changes. FAILS: it had an answer, and has none any more."""

    LOST = "lost"
    GAINED = "gained"
    FAILS = "fails"


class Flip(NamedTuple):
    """A check whose answer changes. reason: of the new answer; empty if it was not wanted.

    before, after: the answers that are compared; unspecified for none.
    """

    change: AccessChange
    check: LoggedCheck
    before: CheckResult
    after: CheckResult
    reason: str
    is_at_present: bool


class UnjudgedCheck(NamedTuple):
    """A check whose answer may or may not change. question: as ``user:ann view document:plan``."""

    tenant: str
    question: str
    reason: str


@dataclass(slots=True)
class ReplayCounts:
    """How checks were replayed. at_present: over the newest data, as their moment could not be read.

    masked: without a part of their context. unjudged: an answer is unknown, mostly for lack of such a part.
    by_record: compared with their recorded answer although they can't be repeated, as the schema of then has none.
    """

    checks: int = 0
    at_present: int = 0
    masked: int = 0
    unjudged: int = 0
    by_record: int = 0

    def add(self, other: ReplayCounts) -> None:
        """Add the counts of other checks."""
        self.checks += other.checks
        self.at_present += other.at_present
        self.masked += other.masked
        self.unjudged += other.unjudged
        self.by_record += other.by_record


@dataclass(frozen=True, slots=True)
class ReplayedBatch:
    """The outcome of some checks."""

    checks: Sequence[LoggedCheck]
    counts: ReplayCounts = field(default_factory=ReplayCounts)
    flips: list[Flip] = field(default_factory=list)
    unjudged: list[UnjudgedCheck] = field(default_factory=list)


class ReplayComparison:
    """Compares answers. Its methods may be called from several threads.

    asked: the node that answers now, under the text of a schema or, without one, under its latest. original: the node
    that answers under the schema of then. wants_reason: whether the reason of a change is worth a call.
    """

    def __init__(
        self,
        asked: NodeClient,
        original: NodeClient,
        *,
        schema: str,
        wants_reason: Callable[[LoggedCheck, AccessChange], bool],
    ) -> None:
        self._nodes = (asked, original)
        waits_for = TRANSIENT - {grpc.StatusCode.DEADLINE_EXCEEDED}
        self._asked = RetryingCaller(asked, waits_for=waits_for)
        self._original = self._asked if asked is original else RetryingCaller(original, waits_for=waits_for)
        self._schema = schema
        self._wants_reason = wants_reason

    def ensure_possible(self, check: LoggedCheck) -> None:
        """Raise CallFailed at once if the nodes can't be reached, don't let us ask, or refuse the schema."""
        for node, schema in zip(self._nodes, (self._schema, ""), strict=True):
            request = pb.ReplayRequest(tenant_id=check.decision.tenant_id, schema=schema, decisions=[check.decision])
            try:
                node.call(_METHOD, request, pb.ReplayResponse)
            except CallFailed as error:
                if self._nodes[0] is self._nodes[1] or node.address in str(error):
                    raise
                raise CallFailed(f"{node.address}: {error}", error.code, error.reason) from error

    def stop(self) -> None:
        """Make no more attempts at what fails."""
        self._asked.stop()
        self._original.stop()

    def compare(self, checks: Sequence[LoggedCheck]) -> ReplayedBatch:
        """Replay checks of one tenant. Raises CallFailed."""
        decisions = [check.decision for check in checks]
        answers = self._answers_now(decisions)
        batch = ReplayedBatch(checks)
        batch.counts.checks = len(checks)
        batch.counts.at_present = sum(answer.at_present for answer in answers)
        batch.counts.masked = sum(decision.masked for decision in decisions)
        unrepeatable = [
            place
            for place, (decision, answer) in enumerate(zip(decisions, answers, strict=True))
            if answer.at_present or not decision.can
        ]
        former = dict(zip(unrepeatable, self._answers_then([decisions[p] for p in unrepeatable]), strict=True))
        for place, (check, answer) in enumerate(zip(checks, answers, strict=True)):
            decision = check.decision
            then = former.get(place)
            if reason := _why_unjudged(decision, then, answer):
                question = f"{decision.subject} {decision.permission or '*'} {decision.entity}"
                batch.unjudged.append(UnjudgedCheck(decision.tenant_id, question, reason))
                continue
            before = decision.can
            if then is not None and then.can:
                before = then.can
            elif then is not None and before:
                batch.counts.by_record += 1
            if change := change_between(before, answer.can):
                batch.flips.append(Flip(change, check, before, answer.can, answer.error, answer.at_present))
        batch.counts.unjudged = len(batch.unjudged)
        self._add_reasons(batch.flips)
        return batch

    def _add_reasons(self, flips: list[Flip]) -> None:
        wanted = [
            place for place, flip in enumerate(flips) if not flip.reason and self._wants_reason(flip.check, flip.change)
        ]
        decisions = []
        for place in wanted:
            decision = pb.Decision()
            decision.CopyFrom(flips[place].check.decision)
            decision.can = flips[place].before
            decisions.append(decision)
        for place, answer in zip(wanted, self._answers_now(decisions, explains=True), strict=True):
            flips[place] = flips[place]._replace(reason=answer.sentence or answer.error)

    def _answers_now(self, decisions: Sequence[pb.Decision], *, explains: bool = False) -> list[pb.ReplayedDecision]:
        request = pb.ReplayRequest(schema=self._schema, decisions=decisions, explain=explains)
        if not self._schema:
            for decision in request.decisions:
                decision.schema_version = ""
        return self._answers(self._asked, request)

    def _answers_then(self, decisions: Sequence[pb.Decision]) -> list[pb.ReplayedDecision]:
        return self._answers(self._original, pb.ReplayRequest(decisions=decisions))

    def _answers(self, caller: RetryingCaller, request: pb.ReplayRequest) -> list[pb.ReplayedDecision]:
        """The answers, by several calls if one is too much."""
        decisions = request.decisions
        if not decisions:
            return []
        request.tenant_id = decisions[0].tenant_id
        try:
            return list(caller.call(_METHOD, request, pb.ReplayResponse).decisions)
        except CallFailed as error:
            if error.code not in _TOO_MUCH or len(decisions) == 1:
                raise
        middle = len(decisions) // 2
        found = []
        for part in (decisions[:middle], decisions[middle:]):
            smaller = pb.ReplayRequest(schema=request.schema, decisions=part, explain=request.explain)
            found += self._answers(caller, smaller)
        return found


def change_between(before: CheckResult, after: CheckResult) -> AccessChange | None:
    """What a new answer means for the subject; None if nothing changes. Without an answer there is no access."""
    if after == before:
        return None
    if after == CHECK_RESULT_ALLOWED:
        return AccessChange.GAINED
    if after == CHECK_RESULT_DENIED:
        return AccessChange.LOST if before == CHECK_RESULT_ALLOWED else None
    return AccessChange.FAILS


def _why_unjudged(decision: pb.Decision, then: pb.ReplayedDecision | None, now: pb.ReplayedDecision) -> str:
    """Why two answers cannot be compared; empty if they can. then: None if the recorded answer stands for it."""
    if not decision.permission:
        return "the call failed before its permissions were known"
    for answer in (now, then):
        if decision.masked and answer is not None and not answer.independent_of_masked:
            return answer.error or "the node is too old to tell whether the masked context matters"
    if then is not None and decision.can and _fail_alike(then, now):
        return now.error
    return ""


def _fail_alike(first: pb.ReplayedDecision, second: pb.ReplayedDecision) -> bool:
    """True if neither has an answer, for the same reason: ``failed to evaluate expression: …``."""
    return bool(second.error) and first.error.partition(":")[0] == second.error.partition(":")[0]

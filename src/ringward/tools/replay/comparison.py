"""Replays recorded checks on a node, and finds those whose answer changes.

If a check's snapshot can still be read, its new answer is compared with the recorded one. If not, both the new schema
and the recorded version are evaluated over the present data; otherwise a later write would look like an effect of the
schema. A check for which one side is unknown is reported as not judged.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

import grpc

from ringward.proto.base.v1.base_pb2 import (
    CHECK_RESULT_ALLOWED,
    CHECK_RESULT_DENIED,
    CheckResult,
)
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.retries import TRANSIENT, RetryingCaller
from ringward.tools.replay.record_reader import LoggedCheck

_METHOD = "/ringward.v1.Insight/Replay"
# The statuses of a batch that is too slow or too large.
_BATCH_TOO_LARGE = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.OUT_OF_RANGE)


class AccessChange(StrEnum):
    """How the answer to a check changes.

    FAILS means that it had an answer, and now gets an error.
    """

    LOST = "lost"
    GAINED = "gained"
    FAILS = "fails"


class Flip(NamedTuple):
    """A check whose answer changes.

    Attributes:
        before: The old answer; unspecified for an error.
        after: The new answer; unspecified for an error.
        reason: Why the new answer is given; empty if that was not requested.
        is_at_present: Whether it was replayed over the newest data.
    """

    change: AccessChange
    check: LoggedCheck
    before: CheckResult
    after: CheckResult
    reason: str
    is_at_present: bool


class UnjudgedCheck(NamedTuple):
    """A check for which it is unknown whether its answer changes.

    Attributes:
        question: A text like ``user:ann view document:plan``.
    """

    tenant: str
    question: str
    reason: str


@dataclass(slots=True)
class ReplayCounts:
    """How many checks were replayed, and in which ways.

    Attributes:
        at_present: Replayed over the newest data, since their snapshot could not be read.
        masked: Replayed without a part of their context.
        unjudged: Not compared, since an answer is unknown; mostly for lack of such a part.
        by_record: Replayed over the newest data and yet compared with their recorded answer, since the recorded schema
            version gave none.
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
    """The outcome of one batch of checks."""

    checks: Sequence[LoggedCheck]
    counts: ReplayCounts = field(default_factory=ReplayCounts)
    flips: list[Flip] = field(default_factory=list)
    unjudged: list[UnjudgedCheck] = field(default_factory=list)


class ReplayComparison:
    """Compares old and new answers; its methods may be called from several threads.

    Args:
        asked: The node that gives the new answers.
        original: The node that answers under the recorded schema versions.
        schema: The text of the new schema; empty for the latest version of ``asked``.
        wants_reason: Returns whether the reason of a flip is worth another call.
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
        # A timeout is not retried as it is: ``_answers`` splits the batch instead.
        retried_codes = TRANSIENT - {grpc.StatusCode.DEADLINE_EXCEEDED}
        self._asked = RetryingCaller(asked, retried_codes=retried_codes)
        self._original = self._asked if asked is original else RetryingCaller(original, retried_codes=retried_codes)
        self._schema = schema
        self._wants_reason = wants_reason

    def ensure_possible(self, check: LoggedCheck) -> None:
        """Raise CallFailed, without retries, if a node is unreachable, denies access or rejects the schema."""
        for node, schema in zip(self._nodes, (self._schema, ""), strict=True):
            request = pb.ReplayRequest(tenant_id=check.decision.tenant_id, schema=schema, decisions=[check.decision])
            try:
                node.call(_METHOD, request, pb.ReplayResponse)
            except CallFailed as error:
                # With two nodes, the error must say which one failed.
                if self._nodes[0] is self._nodes[1] or node.address in str(error):
                    raise
                raise CallFailed(f"{node.address}: {error}", error.code, error.reason) from error

    def stop(self) -> None:
        """Stop retrying failed calls."""
        self._asked.stop()
        self._original.stop()

    def compare(self, checks: Sequence[LoggedCheck]) -> ReplayedBatch:
        """Replay checks of one tenant, and compare their answers.

        Raises:
            CallFailed: A call failed despite retries.
        """
        decisions = [check.decision for check in checks]
        answers = self._new_answers(decisions)
        batch = ReplayedBatch(checks)
        batch.counts.checks = len(checks)
        batch.counts.at_present = sum(answer.at_present for answer in answers)
        batch.counts.masked = sum(decision.masked for decision in decisions)
        # The recorded answer is no baseline if the check was replayed over newer data, or if it had failed. Evaluate
        # those checks under their recorded schema version too.
        unrepeatable = [
            index
            for index, (decision, answer) in enumerate(zip(decisions, answers, strict=True))
            if answer.at_present or not decision.can
        ]
        baselines = dict(zip(unrepeatable, self._baseline_answers([decisions[p] for p in unrepeatable]), strict=True))
        for index, (check, answer) in enumerate(zip(checks, answers, strict=True)):
            decision = check.decision
            baseline = baselines.get(index)
            if reason := _why_unjudged(decision, baseline, answer):
                question = f"{decision.subject} {decision.permission or '*'} {decision.entity}"
                batch.unjudged.append(UnjudgedCheck(decision.tenant_id, question, reason))
                continue
            before = decision.can
            if baseline is not None and baseline.can:
                before = baseline.can
            elif baseline is not None and before:
                batch.counts.by_record += 1
            if change := change_between(before, answer.can):
                batch.flips.append(Flip(change, check, before, answer.can, answer.error, answer.at_present))
        batch.counts.unjudged = len(batch.unjudged)
        self._add_reasons(batch.flips)
        return batch

    def _add_reasons(self, flips: list[Flip]) -> None:
        wanted = [
            index for index, flip in enumerate(flips) if not flip.reason and self._wants_reason(flip.check, flip.change)
        ]
        decisions = []
        for index in wanted:
            decision = pb.Decision()
            decision.CopyFrom(flips[index].check.decision)
            # The node explains only answers that differ from ``can``, so pass the baseline that was really used.
            decision.can = flips[index].before
            decisions.append(decision)
        for index, answer in zip(wanted, self._new_answers(decisions, explains=True), strict=True):
            flips[index] = flips[index]._replace(reason=answer.sentence or answer.error)

    def _new_answers(self, decisions: Sequence[pb.Decision], *, explains: bool = False) -> list[pb.ReplayedDecision]:
        request = pb.ReplayRequest(schema=self._schema, decisions=decisions, explain=explains)
        # Without a text, the node would use each record's own version. An empty version selects the latest.
        if not self._schema:
            for decision in request.decisions:
                decision.schema_version = ""
        return self._answers(self._asked, request)

    def _baseline_answers(self, decisions: Sequence[pb.Decision]) -> list[pb.ReplayedDecision]:
        return self._answers(self._original, pb.ReplayRequest(decisions=decisions))

    def _answers(self, caller: RetryingCaller, request: pb.ReplayRequest) -> list[pb.ReplayedDecision]:
        """Return the answers to a request, halving it recursively while it is too large or too slow."""
        decisions = request.decisions
        if not decisions:
            return []
        request.tenant_id = decisions[0].tenant_id
        try:
            return list(caller.call(_METHOD, request, pb.ReplayResponse).decisions)
        except CallFailed as error:
            if error.code not in _BATCH_TOO_LARGE or len(decisions) == 1:
                raise
        middle = len(decisions) // 2
        found = []
        for part in (decisions[:middle], decisions[middle:]):
            smaller = pb.ReplayRequest(schema=request.schema, decisions=part, explain=request.explain)
            found += self._answers(caller, smaller)
        return found


def change_between(before: CheckResult, after: CheckResult) -> AccessChange | None:
    """Return how a subject's access changes between two answers, or None if it does not.

    An error gives no access, so a denial after an error is no change.
    """
    if after == before:
        return None
    if after == CHECK_RESULT_ALLOWED:
        return AccessChange.GAINED
    if after == CHECK_RESULT_DENIED:
        return AccessChange.LOST if before == CHECK_RESULT_ALLOWED else None
    return AccessChange.FAILS


def _why_unjudged(decision: pb.Decision, baseline: pb.ReplayedDecision | None, now: pb.ReplayedDecision) -> str:
    """Return why two answers cannot be compared; empty if they can.

    Args:
        baseline: The answer under the recorded schema version; None if the recorded answer is the baseline.
    """
    if not decision.permission:
        return "the call failed before its permissions were known"
    for answer in (now, baseline):
        if decision.masked and answer is not None and not answer.independent_of_masked:
            return answer.error or "the node is too old to tell whether the masked context matters"
    # The check once had an answer, and now fails alike under both schemas, so the new schema is not the cause.
    if baseline is not None and decision.can and _fail_alike(baseline, now):
        return now.error
    return ""


def _fail_alike(first: pb.ReplayedDecision, second: pb.ReplayedDecision) -> bool:
    """Return whether both checks failed with the same message up to its first colon."""
    return bool(second.error) and first.error.partition(":")[0] == second.error.partition(":")[0]

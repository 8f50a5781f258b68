"""Checks whether subjects have permissions on entities; one walk answers all questions of a request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Protocol

from ringward.engine.check.direct import DirectChecks
from ringward.engine.check.gates import Gate
from ringward.engine.check.nodes import SubCheck
from ringward.engine.check.subject_walk import SubjectWalk
from ringward.engine.check.walk import Read, Tally, Walk
from ringward.engine.decisions import ALLOWED, FAILED, DecisionCache, SubCheckCache
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.engine.rewrites import RuleLeaf
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError, DepthExhausted
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import EntityRead, Facts
from ringward.telemetry.spans import current_span


class FactReader(Protocol):
    """The part of ``SnapshotReader`` that checks need."""

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Return the facts for each read, in the same order."""


async def check(
    reader: FactReader,
    plan: Plan,
    snapshot: Snapshot,
    request: CheckRequest,
    tally: Tally | None = None,
    *,
    cache: DecisionCache | None = None,
) -> tuple[CheckAnswer, ...]:
    """One answer per question, in order, all at the given snapshot and schema. tally: the cost is added to it.

    A question that cannot be decided (unknown name, depth, a failing rule) has its error in its answer. Errors that end
    the whole walk are raised: SnapshotExpired, StorageFailed, Unavailable, LimitExceeded. A cancelled check stops at
    its next read or after some hundred nodes.
    """
    overlay = overlay_of(request.context, plan.schema)
    subjects = {question.subject for question in request.questions}
    await plan.prepare(
        {RelationTarget(subject.type, subject.relation) for subject in subjects}, fits_schema=overlay.fits_schema
    )
    read = partial(reader.read, request.tenant, snapshot)
    tally = tally or Tally()
    links = cache.links if cache else None
    sub_checks = {subject: cache.for_subject(subject) if cache else None for subject in subjects}
    direct = _direct(plan, request, cache, sub_checks)
    if direct is not None and (answers := await _decided(direct, read, tally)) is not None:
        return answers
    walk = Walk(plan, read, overlay, request.depth, tally, links)
    subject_walks = {subject: SubjectWalk(walk, subject, each) for subject, each in sub_checks.items()}
    try:
        for (_, _, name), (entity_read, found) in direct.facts.items() if direct else ():
            subject_walks[entity_read.subject].learn(name, entity_read, found)
        roots = [_root(plan, subject_walks[question.subject], question) for question in request.questions]
        await walk.run(
            [root for root in roots if isinstance(root, Gate)], tuple(subject_walks.values()) if cache else ()
        )
        if cache:
            _cache_decisions(subject_walks, roots, request)
        walked = [
            _answer(root, subject_walks[question.subject].count)
            for root, question in zip(roots, request.questions, strict=True)
        ]
    finally:
        for subject_walk in subject_walks.values():
            subject_walk.close()
        walk.close()
    failed = [number for number, answer in enumerate(walked) if isinstance(answer.outcome, AuthzError)]
    if failed and walk.relies_on_others:
        # Evaluated again without cache, so that neither a failure nor its text depends on what was cached.
        again = request.with_questions(*(request.questions[number] for number in failed))
        for number, answer in zip(failed, await check(reader, plan, snapshot, again, tally), strict=True):
            walked[number] = answer
    return tuple(walked)


def _direct(
    plan: Plan,
    request: CheckRequest,
    cache: DecisionCache | None,
    sub_checks: Mapping[SubjectRef, SubCheckCache | None],
) -> DirectChecks | None:
    """What may decide a request without a walk; None for a request that takes one."""
    if cache is None or len(sub_checks) != 1 or request.context is not NO_CONTEXT or current_span() is not None:
        return None  # a trace shows the rounds of a walk
    ((subject, decisions),) = sub_checks.items()
    if subject.relation or decisions is None or not decisions.keeps_sub_checks:
        return None
    return DirectChecks(plan, request, cache, decisions)


async def _decided(direct: DirectChecks, read: Read, tally: Tally) -> tuple[CheckAnswer, ...] | None:
    """The answers; None if it takes a walk."""
    before = tally.reads

    async def read_all(reads: Sequence[EntityRead]) -> Sequence[Facts]:
        tally.reads += 1
        tally.entities_read += len(reads)
        return await read(reads)

    try:
        answers = await direct.answers(read_all, batches_before=before)
    finally:
        direct.close()
    if answers is not None:
        tally.rounds += tally.reads - before or (0 if tally.rounds else 1)
    return answers


def _root(plan: Plan, subject_walk: SubjectWalk, question: Question) -> Gate | AuthzError:
    """The node of a question: a member of the entity, or a rule over its attributes."""
    entity, name = question.entity, question.permission
    schema = plan.schema
    try:
        if schema.definition(entity.type).has_member(name) or question.subject == (*entity, name):
            return subject_walk.sub_check(entity.type, entity.id, name) or _settled(question)
    except AuthzError as error:
        return error
    if name in schema.rules:
        call = RuleLeaf.of(schema.rules[name], tuple(question.arguments))
        return subject_walk.rule_call(entity.type, entity.id, call)
    return schema.unknown_member(entity.type, name)


def _settled(question: Question) -> Gate:
    """A decided gate where no walk is needed: a userset contains itself, and a subject out of reach is denied."""
    gate = Gate(ALLOWED)
    if question.subject == (*question.entity, question.permission):
        gate.settle(ALLOWED)
    gate.close()
    return gate


def _cache_decisions(
    subject_walks: Mapping[SubjectRef, SubjectWalk], roots: Sequence[Gate | AuthzError], request: CheckRequest
) -> None:
    for subject_walk in subject_walks.values():
        subject_walk.cache_sub_checks()
    for root, question in zip(roots, request.questions, strict=True):
        if isinstance(root, Gate):
            subject_walks[question.subject].cache_answer(question, root)


def _answer(root: Gate | AuthzError, count: int) -> CheckAnswer:
    if isinstance(root, AuthzError):
        return CheckAnswer(root, 1)
    if root.outcome == FAILED:
        return CheckAnswer(_failure_of(root), max(1, count))
    return CheckAnswer(Verdict.ALLOWED if root.outcome == ALLOWED else Verdict.DENIED, max(1, count))


def _failure_of(root: Gate) -> AuthzError:
    """The error of a gate that FAILED: the first in schema order, whichever arrived first.

    A gate without any failed because it depends on its own exclusion, which no depth is enough to decide.
    """
    visited = {root}
    stack = [root]
    while stack:
        gate = stack.pop()
        if gate.error is not None:
            return gate.error
        failed = [child for child in gate.operands() if child.outcome == FAILED]
        stack += [child for child in reversed(failed) if child not in visited]
        visited.update(failed)
    name = f"{root} " if isinstance(root, SubCheck) else ""
    return DepthExhausted(f"{name}depends on its own exclusion; no depth is enough to decide it")

"""Decides checks recursively, by facts at hand and cached sub-checks, without a walk.

Most checks of an application need no more: the folders and groups around a document are known from earlier checks. A
walk costs several times as much for each entity, as it prepares for everything: sub-checks that others evaluate,
permissions that depend on each other, data that has to be fetched from far away. What is undecided here is left to it.
It begins with the facts and decisions that were found here.

An undecided operand leaves its gate undecided, unless another operand decides it. So outcomes are those of the walk.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from ringward.engine.check.reads import Member, follow, side_by_side
from ringward.engine.check.reasons import MOST_FACTS
from ringward.engine.check.walk import Read
from ringward.engine.decisions import (
    ALLOWED,
    DENIED,
    CachedDecision,
    Decision,
    DecisionCache,
    Outcome,
    Reason,
    SubCheckCache,
)
from ringward.engine.dependencies import MOST_KEYS, keys_of_read
from ringward.engine.plan import Plan
from ringward.engine.rewrites import (
    ArrowLeaf,
    AttributeLeaf,
    GatePlan,
    Leaf,
    MemberPlan,
    PermissionLeaf,
    PermissionPlan,
    RelationLeaf,
    RelationPlan,
)
from ringward.model.attributes import Attribute, AttributeKind
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import EntityRead, Facts

_MOST_STEPS = 1_000  # operands and members looked at for one request, in some milliseconds
_STEPS_PER_TURN = 50  # without letting other tasks run
_MOST_BATCHES = 10
_EXPLORES_FROM = 2  # batches; from then on, the store is asked where unknown entities lead
_DEEPEST = 40  # levels, each of which takes some of Python's stack


class _Derivation(NamedTuple):
    """What a member's plan makes of some facts, whichever entity has them.

    used: the decisions of sub-checks that it rests on. reason: if wanted; it alone names the entity.
    """

    plan: MemberPlan
    facts: Facts
    outcome: Outcome
    levels: int
    used: Sequence[CachedDecision]
    reason: Reason | None


class DirectChecks:
    """The questions of a request without context, about one subject that is no userset.

    facts: what was read, by the member it was read for.
    """

    def __init__(self, plan: Plan, request: CheckRequest, cache: DecisionCache, sub_checks: SubCheckCache) -> None:
        self.facts: dict[Member, tuple[EntityRead, Facts]] = {}
        self._questions = request.questions
        self._subject: SubjectRef = request.questions[0].subject
        self._target = RelationTarget(self._subject.type)
        self._depth = request.depth
        self._plan = plan
        self._members = plan.members_for(self._target)
        self._sub_checks = sub_checks
        self._links = cache.links
        self._at_hand = cache.at_hand
        self._decided: dict[Member, CachedDecision] = {}
        self._open: set[Member] = set()  # undecided in this round, or being evaluated
        self._missing: dict[Member, EntityRead] = {}
        self._used: list[CachedDecision] = []  # by what is being evaluated
        self._tells = sub_checks.keeps_reasons
        self._told: list[str] = []  # the stored facts that decided it, if they are wanted
        self._lowest = 0  # level that what is being evaluated has come to
        self._previous: _Derivation | None = None  # of a question; the documents of a folder mostly have equal facts
        self._count = 0
        self._steps = 0

    async def answers(self, read_all: Read, *, batches_before: int = 0) -> tuple[CheckAnswer, ...] | None:
        """The answers if all questions can be decided, else None. What is decided is cached in any case.

        batches_before: how many were read for the request already.
        """
        if any((each.entity.type, each.permission) not in self._members or each.arguments for each in self._questions):
            return None
        undecided = await self._undecided(self._questions)
        for batches in range(_MOST_BATCHES):
            if not undecided:
                break
            reads, unknown = self._reads()
            if not reads or self._steps > _MOST_STEPS:
                return None
            reading = read_all(list(reads.values()))
            if self._links is not None and unknown and batches_before + batches >= _EXPLORES_FROM:
                found, _ = await side_by_side(reading, self._links.explore(unknown, self._plan.followed))
            else:
                found = await reading
            for (member, read), facts in zip(reads.items(), found, strict=True):
                self.facts[member] = read, facts
                if self._links is not None:
                    self._links.learn(read.entity_type, read.entity_id, facts)
            undecided = await self._undecided(undecided)
        if undecided:
            return None
        allowed, denied = CheckAnswer(Verdict.ALLOWED, self._count), CheckAnswer(Verdict.DENIED, self._count)
        decisions = [self._decided[(*each.entity, each.permission)] for each in self._questions]
        return tuple(allowed if decision.outcome == ALLOWED else denied for decision in decisions)

    def close(self) -> None:
        """Wake those that wait for a sub-check: a walk that goes on may not come to it."""
        self._sub_checks.close()

    def _reads(self) -> tuple[dict[Member, EntityRead], Sequence[tuple[str, str]]]:
        """What is missing, with what it probably leads to; and the entities whose links are unknown."""
        reads = dict(self._missing)
        if self._links is None:
            return reads, ()
        visited = set(reads)

        def add(member: Member, plan: MemberPlan) -> bool:
            if member in visited or self._sub_checks.has(*member):
                return False
            visited.add(member)
            read = self._read_for(member, plan)
            if self._at_hand is None or self._at_hand(read) is None:
                reads[member] = read
            return True

        starts = [(member[0], member[1], self._members[member[0], member[2]]) for member in reads]
        unknown = follow(starts, self._links, self._members, add, levels=self._depth)
        return reads, unknown

    def _read_for(self, member: Member, plan: MemberPlan) -> EntityRead:
        return EntityRead(member[0], member[1], self._subject, plan.wanted)

    async def _undecided(self, questions: Sequence[Question]) -> Sequence[Question]:
        undecided = []
        self._open.clear()
        self._missing.clear()
        turn_ends = self._steps + _STEPS_PER_TURN
        for question in questions:
            if self._member(*question.entity, question.permission, 0) is None:
                undecided.append(question)
            if self._steps > turn_ends:
                turn_ends = self._steps + _STEPS_PER_TURN
                await asyncio.sleep(0)
        return undecided

    def _member(self, entity_type: str, entity_id: str, name: str, level: int) -> CachedDecision | None:
        """The decision of a member of an entity, so many levels below the question; None if it is undecided."""
        member = (entity_type, entity_id, name)
        decision = self._decided.get(member)
        if decision is None:
            if member in self._open or level > min(_DEEPEST, self._depth) or self._steps > _MOST_STEPS:
                return None
            self._open.add(member)
            self._steps += 1
            found = self._sub_checks.find(entity_type, entity_id, name)
            if isinstance(found, asyncio.Future):  # another evaluation deals with it, and a walk can wait
                return None
            if found is None:
                found = self._evaluated(member, self._members[entity_type, name], level)
            decision = found
            if decision is None:
                return None
            self._decided[member] = decision
            self._count += 1
        lowest = level + decision.levels
        if lowest > self._depth:
            return None
        self._lowest = max(self._lowest, lowest)
        return decision

    def _evaluated(self, member: Member, plan: MemberPlan, level: int) -> Decision | None:
        entity_type, entity_id, name = member
        facts = self._facts_of(member, plan)
        if facts is None:
            return None
        derived = self._previous
        if level or self._tells or derived is None or derived.plan is not plan or derived.facts != facts:
            derived = self._derived(member, plan, facts, level)
        if derived is None:
            return None
        if not level:
            self._previous = derived
        keys = set(keys_of_read(entity_type, entity_id, self._subject, plan.wanted))
        for decision in derived.used:
            keys.update(decision.keys)
        if len(keys) > MOST_KEYS:
            keys = set(self._plan.type_keys(self._target, (entity_type, name)))
        decided = Decision(derived.outcome, derived.levels, keys, derived.reason)
        self._sub_checks.keep(entity_type, entity_id, name, decided)
        return decided

    def _derived(self, member: Member, plan: MemberPlan, facts: Facts, level: int) -> _Derivation | None:
        name = member[2]
        used, self._used = self._used, []
        told, self._told = self._told, []
        lowest, self._lowest = self._lowest, level + plan.levels
        if isinstance(plan, PermissionPlan):
            outcome = self._gate(plan.gate, member, facts, level)
        elif isinstance(plan, RelationPlan):
            outcome = self._relation(name, member, facts, level)
        else:
            outcome = self._attribute(name, member, facts)
        used, self._used = self._used, used
        told, self._told = self._told, told
        lowest, self._lowest = self._lowest, lowest
        if outcome is None:
            return None
        reason = tuple(dict.fromkeys(told))[:MOST_FACTS] if self._tells else None
        return _Derivation(plan, facts, outcome, lowest - level, used, reason)

    def _facts_of(self, member: Member, plan: MemberPlan) -> Facts | None:
        if (known := self.facts.get(member)) is not None:
            return known[1]
        read = self._read_for(member, plan)
        facts = self._at_hand(read) if self._at_hand is not None else None
        if facts is None:
            self._missing[member] = read
        return facts

    def _gate(self, plan: GatePlan, member: Member, facts: Facts, level: int) -> Outcome | None:
        """The outcome of a union, intersection or exclusion; its permission lies at this level."""
        relations, others = plan.open_operands(facts, self._depth - level)
        if not relations.isdisjoint(facts.memberships):
            self._count += 1
            if self._tells:
                self._tell(member, min(relations & facts.memberships), self._subject)
            return ALLOWED
        self._count += len(relations)
        start, told_start = len(self._used), len(self._told)
        is_decided = True
        for operands, is_excluded in ((others, False), (plan.excluded, True)):
            for operand in operands:
                before, told_before = len(self._used), len(self._told)
                outcome = self._operand(operand, member, facts, level)
                if outcome is None:
                    is_decided = False
                elif (ALLOWED - outcome if is_excluded else outcome) == plan.decisive:
                    del self._used[start:before], self._told[told_start:told_before]  # nothing else decided the gate
                    return plan.decisive
                elif is_excluded:
                    del self._told[told_before:]
        return ALLOWED - plan.decisive if is_decided else None

    def _operand(self, operand: GatePlan | Leaf, member: Member, facts: Facts, level: int) -> Outcome | None:
        self._steps += 1
        if isinstance(operand, ArrowLeaf):  # class patterns of ``match`` take several times as long
            ends = facts.subjects.get(operand.relation, ())
            held = [(end, operand.name) for end in ends if (end.type, end.relation) in operand.targets]
            return self._any(operand.relation, held, member, level + 1)
        if isinstance(operand, RelationLeaf):
            return self._relation(operand.name, member, facts, level + 1)
        if isinstance(operand, GatePlan):
            return self._gate(operand, member, facts, level)
        if isinstance(operand, PermissionLeaf):
            return self._permission(operand.name, member, facts, level + 1)
        if isinstance(operand, AttributeLeaf):
            self._lowest = max(self._lowest, level + 1)
            return self._attribute(operand.name, member, facts)
        return None  # a rule

    def _permission(self, name: str, member: Member, facts: Facts, level: int) -> Outcome | None:
        """The outcome of another permission of the entity, which lies at this level; the facts are for it as well."""
        plan = self._members.get((member[0], name))
        if not isinstance(plan, PermissionPlan):
            return DENIED
        if level > _DEEPEST or self._steps > _MOST_STEPS:  # permissions may refer to each other
            return None
        self._count += 1
        self._lowest = max(self._lowest, level + plan.levels)
        return self._gate(plan.gate, member, facts, level)

    def _relation(self, name: str, member: Member, facts: Facts, level: int) -> Outcome | None:
        """Whether a relation at this level holds the subject, directly or in a userset."""
        self._lowest = max(self._lowest, level)
        if name in facts.memberships:
            if self._tells:
                self._tell(member, name, self._subject)
            return ALLOWED
        usersets = facts.usersets.get(name)
        if not usersets or not isinstance(plan := self._members.get((member[0], name)), RelationPlan):
            return DENIED
        held = [(each, each.relation) for each in usersets if each[::2] in plan.targets]
        return self._any(name, held, member, level + 1)

    def _attribute(self, name: str, member: Member, facts: Facts) -> Outcome | None:
        value = facts.attributes.get(name)
        if value is None:
            return DENIED
        if value.kind is not AttributeKind.BOOLEAN:
            return None
        if self._tells and value.value:
            self._told.append(str(Attribute(member[0], member[1], name, value)))
        return ALLOWED if value.value else DENIED

    def _any(self, relation: str, held: Iterable[tuple[SubjectRef, str]], member: Member, level: int) -> Outcome | None:
        """The outcome of the union of members of the entities that a relation leads to, all at this level."""
        start, told_start = len(self._used), len(self._told)
        is_decided = True
        for end, name in held:
            if (end.type, name) not in self._members:
                continue
            decision = self._member(end.type, end.id, name, level)
            if decision is None:
                is_decided = False
                continue
            if decision.outcome == ALLOWED:
                del self._used[start:], self._told[told_start:]
                if self._tells:
                    self._tell(member, relation, end)
            self._used.append(decision)
            self._told += decision.reason or ()
            if decision.outcome == ALLOWED:
                return ALLOWED
        return DENIED if is_decided else None

    def _tell(self, member: Member, relation: str, subject: SubjectRef) -> None:
        self._told.append(str(RelationTuple(member[0], member[1], relation, *subject)))

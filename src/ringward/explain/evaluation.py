"""Evaluates questions about one subject at one snapshot, with facts left out or added, and caches its reads."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Any, cast

from ringward.engine.check.check import answer_of, check
from ringward.engine.check.pruning import Pruner
from ringward.engine.check.reads import NO_FACTS, FactBatcher, Place, Tally
from ringward.engine.check.walk import Walk, walk_question
from ringward.engine.decisions import ALLOWED, DENIED, Outcome
from ringward.engine.overlay import Overlay, RuleRuns, is_admitted, overlay_of
from ringward.engine.plan import Plan
from ringward.engine.records import contextual_records
from ringward.engine.rewrites import RuleLeaf
from ringward.engine.wildcards import wildcard_reader
from ringward.explain.explanation import Fact, FactChange
from ringward.model.attributes import Attribute, EntityAttribute, PlainValue
from ringward.model.check import CheckAnswer, CheckRequest, Context, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.schema.rules.rules import Rule
from ringward.storage.reads import EntityRead, Facts, GraphReader, IdRange, Listing, Wanted

CallKey = tuple[str, tuple[PlainValue, ...]]
"""A rule's name and arguments. Within one request, calls with the same key have the same result."""


def call_key(rule: Rule, values: Mapping[str, PlainValue]) -> CallKey:
    """Return the key of a call."""
    return rule.name, tuple(values.values())


class ExplainEvaluation:
    """Evaluates the questions of one explanation, which share their reads and decided outcomes.

    Args:
        request: The check to explain. Its subject and context apply to all further questions.
        without: Facts to treat as if they were not stored.

    Attributes:
        tally: What the evaluations have cost so far.
    """

    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: CheckRequest,
        without: Iterable[Fact] = (),
    ) -> None:
        (question,) = request.questions
        self.plan = plan
        self.subject: SubjectRef = question.subject
        self._target = RelationTarget(self.subject.type, self.subject.relation)
        self.request = request
        self.overlay: Overlay = overlay_of(request.context, plan.schema)
        self.tally = Tally()
        self._snapshot = snapshot
        self._reader = _EditedReader(reader, frozenset(_key_of(fact) for fact in without), {})
        self._facts = FactBatcher(partial(self._reader.read, request.tenant, snapshot), plan, self.overlay, self.tally)
        list_ids = partial(reader.list_ids, request.tenant, snapshot)
        self._pruner = Pruner(list_ids, plan, contextual_records(request.context), self.tally)
        self._decided: dict[Place, Outcome] = {}
        self._assumed: Mapping[CallKey, bool] = {}

    def __repr__(self) -> str:
        return f"<Evaluation for {self.subject}, {self.tally}>"

    async def answer(self) -> CheckAnswer:
        """Answer the request's own question.

        This uses the walk, so that the outcomes of the members nearest to the question are recorded too.
        """
        await self.plan.prepare([self._target])
        (question,) = self.request.questions
        return answer_of(
            await walk_question(self._facts, question, self.request.depth, pruner=self._pruner, decided=self._decided)
        )

    async def answer_about(self, member: tuple[EntityRef, str]) -> CheckAnswer:
        """Check whether the subject has a relation, permission or attribute."""
        request = self.request.with_questions(Question(*member, self.subject))
        (answer,) = await check(self._reader, self.plan, self._snapshot, request)
        return answer

    async def outcomes(self, members: Sequence[tuple[EntityRef, str]]) -> Sequence[Outcome]:
        """Return the subject's outcome for each relation, permission or attribute, given as (entity, name)."""
        with closing(
            Walk(self._facts, self.subject, self.request.depth, pruner=self._pruner, decided=self._decided)
        ) as walk:
            nodes = [walk.node(*entity, name) for entity, name in members]
            await walk.run([node for node in nodes if node])
        outcomes: list[Outcome] = []
        for node, (entity, name) in zip(nodes, members, strict=True):
            if node:
                outcomes.append(cast(Outcome, node.outcome))
            else:
                # The plan omits members that cannot allow the subject, but a userset always contains itself.
                outcomes.append(ALLOWED if self.subject == (*entity, name) else DENIED)
        return outcomes

    async def reachable(self, members: Sequence[tuple[EntityRef, str]]) -> Sequence[tuple[EntityRef, str]]:
        """Return the members that pruning does not deny.

        The others stay denied whichever facts are left out.
        """
        denied, _ = await self._pruner.prune(self.subject, [(*entity, name) for entity, name in members])
        return [member for member, is_denied in zip(members, denied, strict=True) if not is_denied]

    def known_outcome(self, member: tuple[EntityRef, str]) -> Outcome | None:
        """Return a member's outcome in an earlier evaluation, or None if none has decided it."""
        (entity_type, entity_id), name = member
        return self._decided.get((entity_type, entity_id, name))

    async def facts(self, members: Sequence[tuple[EntityRef, str]]) -> Sequence[Facts]:
        """Return the stored facts of each member's entity that can matter to that member and the subject.

        These are the same reads that a check makes, so after a check they are cached.
        """
        await self.plan.prepare([self._target])
        plans = self.plan.predicates_for(self._target)
        found = [plans.get((entity.type, name)) for entity, name in members]
        facts = iter(
            await self._read([(one[0], plan.wanted) for one, plan in zip(members, found, strict=True) if plan])
        )
        return [next(facts) if plan else NO_FACTS for plan in found]

    def is_covered(self, name: str, member: tuple[EntityRef, str]) -> bool:
        """Return whether the ``facts`` of a member also include those of the member ``name`` of the same entity.

        They may not, since a plan leaves out operands that cannot allow the subject.
        """
        plans = self.plan.predicates_for(self._target)
        plan = plans.get((member[0].type, member[1]))
        return (member[0].type, name) not in plans or (plan is not None and name in plan.covers)

    async def facts_for(self, entity: EntityRef, rule: RuleLeaf) -> Facts:
        """Return the stored facts of an entity that a rule call reads."""
        (facts,) = await self._read([(entity, rule.wanted)])
        return facts

    async def _read(self, reads: Sequence[tuple[EntityRef, Wanted]]) -> Sequence[Facts]:
        wanted = [EntityRead(*entity, self.subject, wanted) for entity, wanted in reads]
        read = partial(self._reader.read, self.request.tenant, self._snapshot)
        return await wildcard_reader(read, self.plan.schema)(wanted)

    def changed(self, changes: Collection[FactChange]) -> ExplainEvaluation:
        """Return an evaluation of the same question as if the changes were stored."""
        added = [change.fact for change in changes if change.adds]
        removed = {_key_of(change.fact) for change in changes if not change.adds}
        return self._other(self._context_with(added), self._reader.without(removed))

    def reduced_to(self, facts: Collection[Fact]) -> ExplainEvaluation:
        """Return an evaluation of the same question as if only these facts were stored."""
        return self._other(self._context_with(facts), _NothingStored())

    def assuming(self, results: Mapping[CallKey, bool]) -> ExplainEvaluation:
        """Return an evaluation of the same question as if these rule calls had these results.

        Only its ``outcomes`` assume them, and those of the evaluations made from it. ``answer_about`` does not.
        """
        return self._other(self.request.context, self._reader, results)

    def _context_with(self, facts: Collection[Fact]) -> Context:
        """Return the request's context with facts that count as stored ones do: only if the schema admits them."""
        context = self.request.context
        tuples = (fact for fact in facts if isinstance(fact, RelationTuple) and is_admitted(self.plan.schema, fact))
        attributes = (fact for fact in facts if isinstance(fact, Attribute))
        return Context((*context.tuples, *tuples), (*attributes, *context.attributes), context.data)

    def _other(
        self, context: Context, reader: GraphReader, assumed: Mapping[CallKey, bool] | None = None
    ) -> ExplainEvaluation:
        other = ExplainEvaluation(reader, self.plan, self._snapshot, replace(self.request, context=context))
        other._assumed = assumed or self._assumed
        if other._assumed:
            other.overlay.rules = _AssumedRuleRuns(context.data, other._assumed)
        return other


class _AssumedRuleRuns(RuleRuns):
    """Gives some rule calls an assumed result, and runs the others."""

    def __init__(self, data: Mapping[str, Any], assumed: Mapping[CallKey, bool]) -> None:
        super().__init__(data)
        self._assumed = assumed

    def holds(self, rule: Rule, values: Mapping[str, PlainValue]) -> bool:
        """As ``RuleRuns.holds``."""
        assumed = self._assumed.get(call_key(rule, values))
        return super().holds(rule, values) if assumed is None else assumed


_FactKey = RelationTuple | EntityAttribute


def _key_of(fact: Fact) -> _FactKey:
    return fact.key if isinstance(fact, Attribute) else fact


class _EditedReader:
    """A reader that caches each read, and hides some facts from the results."""

    def __init__(self, reader: GraphReader, left_out: Collection[_FactKey], cache: dict[EntityRead, Facts]) -> None:
        self._reader = reader
        self._left_out = frozenset(left_out)
        self._entities = {(key[0], key[1]) for key in self._left_out}
        self._cache = cache
        # Listings are not filtered: only pruning uses them, and extra ids merely make it prune less.
        self.list_ids = reader.list_ids

    def without(self, facts: Collection[_FactKey]) -> _EditedReader:
        """Return a reader that also hides these facts, and shares this one's cache."""
        return _EditedReader(self._reader, self._left_out.union(facts), self._cache)

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """As ``GraphReader.read``."""
        unknown = [read for read in dict.fromkeys(reads) if read not in self._cache]
        if unknown:
            found = await self._reader.read(tenant, snapshot, unknown)
            self._cache.update(zip(unknown, found, strict=True))
        return [self._edited(read, self._cache[read]) for read in reads]

    def _edited(self, read: EntityRead, facts: Facts) -> Facts:
        if (read.entity_type, read.entity_id) not in self._entities:
            return facts
        entity = (read.entity_type, read.entity_id)

        def kept(relation: str, subjects: Sequence[SubjectRef]) -> list[SubjectRef]:
            return [one for one in subjects if RelationTuple(*entity, relation, *one) not in self._left_out]

        return Facts(
            memberships={name for name in facts.memberships if kept(name, [read.subject])},
            usersets={name: found for name, all_ in facts.usersets.items() if (found := kept(name, all_))},
            subjects={name: found for name, all_ in facts.subjects.items() if (found := kept(name, all_))},
            attributes={
                name: value
                for name, value in facts.attributes.items()
                if EntityAttribute(*entity, name) not in self._left_out
            },
        )


class _NothingStored:
    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:  # noqa: ARG002
        """As ``GraphReader.read``."""
        return [Facts(frozenset(), {}, {}, {}) for _ in reads]

    async def list_ids(self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], **_: Any) -> list[IdRange]:  # noqa: ARG002
        """As ``GraphReader.list_ids``."""
        return [IdRange((), None)] * len(listings)

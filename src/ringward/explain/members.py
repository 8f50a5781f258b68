"""Reads the members around a question as formulas over stored facts and other members.

A formula has the shape of the schema's rewrite, with the stored data filled in. A relation becomes a union of the
tuples that name the subject or its wildcard, and of the usersets that it holds. An arrow becomes a union over the
entities that it leads to.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from ringward.engine.decisions import ALLOWED, DENIED, FAILED, Outcome
from ringward.engine.rewrites import RuleLeaf
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import Fact
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue, EntityAttribute, PlainValue
from ringward.model.errors import AuthzError
from ringward.model.tuples import WILDCARD, EntityRef, EntityRelation, RelationTuple, SubjectRef
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    RelationTarget,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
    text_of,
)
from ringward.storage.reads import Facts

Place = tuple[EntityRef, str]
"""A relation, permission or attribute of an entity."""


@dataclass(frozen=True, slots=True)
class StoredFact:
    """A relationship or boolean attribute as a leaf of a formula.

    Attributes:
        holds: Whether it is present, in the store or in the context.
        can_be_added: Whether a proposal may add it: the schema admits it, and no contextual value overrides it.
    """

    fact: Fact
    holds: bool
    is_contextual: bool = False
    can_be_added: bool = False


@dataclass(frozen=True, slots=True)
class MemberOf:
    """A reference to another relation, permission or attribute.

    Attributes:
        link: The relationship that leads there, for a userset or an arrow.
        is_of_subject: Whether it is a member of the subject's own entity, which needs no link.
    """

    place: Place
    link: StoredFact | None = None
    is_of_subject: bool = False


@dataclass(frozen=True, slots=True)
class RuleResult:
    """The outcome of a rule call for an entity.

    Attributes:
        message: The error, if the rule failed.
        attributes: Those of its arguments that have a value.
    """

    call: RuleLeaf
    entity: EntityRef
    outcome: Outcome
    message: str
    attributes: Sequence[Attribute]

    @property
    def name(self) -> str:
        """The call as the schema writes it, such as ``inside(networks)``."""
        return text_of(RuleCall(self.call.rule.name, self.call.arguments))

    @property
    def values(self) -> dict[str, PlainValue]:
        """The value of each parameter, which is the zero of its kind for a missing attribute."""
        zeros = {name: kind.zero for name, kind in self.call.rule.parameters.items()}
        return zeros | {one.name: one.value.value for one in self.attributes}

    @property
    def unset(self) -> set[str]:
        """The arguments whose attributes have no value."""
        return {*self.call.arguments} - {one.name for one in self.attributes}


@dataclass(frozen=True, slots=True)
class AnyOf:
    """True if one operand is."""

    operands: Sequence[Formula]


@dataclass(frozen=True, slots=True)
class AllOf:
    """True if all operands are."""

    operands: Sequence[Formula]


@dataclass(frozen=True, slots=True)
class Not:
    """True if the operand is not."""

    operand: Formula


@dataclass(frozen=True, slots=True)
class Leaf:
    """A leaf of a rewrite, with the formula that it expands to.

    Attributes:
        name: The leaf as the schema writes it, such as ``parent.view``.
    """

    name: str
    rewrite: RewriteLeaf
    formula: Formula


Formula = StoredFact | MemberOf | RuleResult | AnyOf | AllOf | Not | Leaf

ALWAYS = AllOf(())
NEVER = AnyOf(())


@dataclass(frozen=True, slots=True)
class ReadMember:
    """A member that has been read: its outcome and its formula."""

    place: Place
    outcome: Outcome
    formula: Formula


class Members:
    """The members that have been read so far, and the outcome of each member that they refer to.

    Args:
        evaluates: Whether to evaluate members that no check has decided. If False, they get the outcome FAILED, which
            then stands for "unknown".

    Attributes:
        read: The members whose formulas have been built.
        outcomes: The outcomes of those, and of the unread members that their formulas refer to.
        values: The attributes that those formulas read; None for one that is not set.
    """

    def __init__(self, evaluation: ExplainEvaluation, *, evaluates: bool = True) -> None:
        self.evaluation = evaluation
        self.evaluates = evaluates
        self.read: dict[Place, ReadMember] = {}
        self.outcomes: dict[Place, Outcome] = {}
        self.values: dict[Place, AttributeValue | None] = {}

    def __repr__(self) -> str:
        return f"<Members: {len(self.read)} read>"

    async def explore(self, places: Collection[Place]) -> None:
        """Read these places, and the members of the same entities that they refer to, and find the outcomes of all.

        It takes one batch of reads, and one walk for members of other entities that no evaluation has needed before.
        """
        unread = [place for place in dict.fromkeys(places) if place not in self.read]
        formulas = self._formulas_of(zip(unread, await self.evaluation.facts(unread), strict=True))
        referred = (one.place for formula in formulas.values() for one in members_in(formula))
        elsewhere = [one for one in dict.fromkeys(referred) if one not in formulas and one not in self.outcomes]
        await self._find_outcomes(elsewhere)
        await self._find_outcomes(self._settle(formulas))
        self.read.update(
            {place: ReadMember(place, self.outcomes[place], formula) for place, formula in formulas.items()}
        )

    def _formulas_of(self, facts_of: Iterable[tuple[Place, Facts]]) -> dict[Place, Formula]:
        """Return the formulas of the places, and of the members of the same entity that the same facts cover."""
        formulas: dict[Place, Formula] = {}
        stack = [(place, facts, place) for place, facts in facts_of]
        while stack:
            place, facts, read_for = stack.pop()
            if place not in formulas and place not in self.read:
                formulas[place] = formula = self._formula(place, facts)
                named = (one.place for one in members_in(formula) if not (one.link or one.is_of_subject))
                stack += [(one, facts, read_for) for one in named if self.evaluation.is_covered(one[1], read_for)]
        return formulas

    def _settle(self, formulas: dict[Place, Formula]) -> list[Place]:
        """Compute the outcomes of formulas from their operands, and return the places that a cycle leaves open."""
        # Here FAILED only means "not evaluated". Now that the member has a formula, its facts may decide it.
        if not self.evaluates:
            for place in formulas:
                if self.outcomes.get(place) == FAILED:
                    del self.outcomes[place]
        # Operands were mostly added after the formulas that use them, so in reverse few passes are needed.
        waiting = [place for place in reversed(formulas) if place not in self.outcomes]
        while waiting:
            left = []
            for place in waiting:
                known = self.evaluation.known_outcome(place)
                if known is None and all(one.place in self.outcomes for one in members_in(formulas[place])):
                    known = self.outcome(formulas[place])
                if known is None:
                    left.append(place)
                else:
                    self.outcomes[place] = known
            # No progress: the rest depend on each other, and the caller has to get their outcomes from the engine.
            if len(left) == len(waiting):
                break
            waiting = left
        return waiting

    async def _find_outcomes(self, places: Sequence[Place]) -> None:
        if not self.evaluates:
            known = ((place, self.evaluation.known_outcome(place)) for place in places)
            self.outcomes.update((place, FAILED if outcome is None else outcome) for place, outcome in known)
        elif places:
            self.outcomes.update(dict.fromkeys(places, DENIED))
            asked = [place for place in places if self._exists(place)]
            self.outcomes.update(zip(asked, await self.evaluation.outcomes(asked), strict=True))

    async def rule(self, entity: EntityRef, name: str, arguments: tuple[str, ...]) -> RuleResult:
        """Evaluate a rule for an entity."""
        call = RuleLeaf.of(self.evaluation.plan.schema.rules[name], arguments)
        return self._rule(name, arguments, entity, await self.evaluation.facts_for(entity, call))

    def outcome(self, formula: Formula) -> Outcome:
        """Return the outcome of a formula, given those of all members that it refers to.

        Outcomes are ordered DENIED < FAILED < ALLOWED, so a union is a maximum and an intersection a minimum.
        """
        while isinstance(formula, Leaf):
            formula = formula.formula
        match formula:  # the most frequent cases first
            case MemberOf():
                return self.outcomes[formula.place]
            case AnyOf():
                return max(map(self.outcome, formula.operands), default=DENIED)
            case StoredFact():
                return ALLOWED if formula.holds else DENIED
            case AllOf():
                return min(map(self.outcome, formula.operands), default=ALLOWED)
            case Not():
                return ALLOWED - self.outcome(formula.operand)
            case RuleResult():
                return formula.outcome

    def _exists(self, place: Place) -> bool:
        entity, name = place
        definition = self.evaluation.plan.schema.entities.get(entity.type)
        return (definition is not None and definition.has_member(name)) or self.evaluation.subject == (*entity, name)

    def _formula(self, place: Place, facts: Facts) -> Formula:
        entity, name = place
        # A userset as the subject always contains itself.
        if (*entity, name) == self.evaluation.subject:
            return ALWAYS
        if not self._exists(place):
            return NEVER
        definition = self.evaluation.plan.schema.entities[entity.type]
        if name in definition.permissions:
            return self._rewrite(definition.permissions[name], entity, definition, facts)
        if name in definition.relations:
            return self._relation(entity, name, definition, facts)
        return self._attribute(entity, name, facts)

    def _rewrite(self, rewrite: Rewrite, entity: EntityRef, definition: EntityDefinition, facts: Facts) -> Formula:
        match rewrite:
            case SetOperation(operator, operands):
                formulas = [self._rewrite(operand, entity, definition, facts) for operand in operands]
                if operator is RewriteOperator.UNION:
                    return AnyOf(formulas)
                if operator is RewriteOperator.EXCLUSION:
                    formulas[1:] = map(Not, formulas[1:])
                return AllOf(formulas)
            case ComputedUserset(name):
                return Leaf(name, rewrite, MemberOf((entity, name)))
            case ComputedAttribute(name):
                return Leaf(name, rewrite, self._attribute(entity, name, facts))
            case Arrow(relation, name):
                ends = [
                    MemberOf((EntityRef(end.type, end.id), name), link)
                    for end, link in self._subjects(entity, relation, definition, facts.subjects)
                ]
                return Leaf(text_of(rewrite), rewrite, AnyOf(ends))
            case SubjectArrow():
                return Leaf(text_of(rewrite), rewrite, self._of_subject(rewrite))
            case RuleCall(rule, arguments):
                return Leaf(text_of(rewrite), rewrite, self._rule(rule, arguments, entity, facts))

    def _of_subject(self, arrow: SubjectArrow) -> Formula:
        subject = self.evaluation.subject
        if subject.type != arrow.type or subject.relation:
            return NEVER
        return MemberOf((EntityRef(subject.type, subject.id), arrow.name), is_of_subject=True)

    def _relation(self, entity: EntityRef, name: str, definition: EntityDefinition, facts: Facts) -> Formula:
        subject = self.evaluation.subject
        contextual = self.evaluation.overlay.subjects.get(EntityRelation(*entity, name), ())
        wildcard = subject._replace(id=WILDCARD)
        held = [subject] if subject in contextual or name in facts.memberships else []
        if definition.is_wildcard(name, wildcard) and wildcard in (*contextual, *facts.usersets.get(name, ())):
            held.append(wildcard)
        # A wildcard that is not stored is left out, so that no proposal makes an entity public.
        direct = [
            StoredFact(
                RelationTuple(*entity, name, *one),
                holds=one in held,
                is_contextual=one in contextual,
                can_be_added=definition.admits(name, one),
            )
            for one in dict.fromkeys((subject, *held))
        ]
        usersets = [
            MemberOf((EntityRef(one.type, one.id), one.relation), link)
            for one, link in self._subjects(entity, name, definition, facts.usersets)
            if one.relation and one != subject
        ]
        return AnyOf((*direct, *usersets))

    def _subjects(
        self,
        entity: EntityRef,
        relation: str,
        definition: EntityDefinition,
        stored: Mapping[str, Sequence[SubjectRef]],
    ) -> Iterator[tuple[SubjectRef, StoredFact]]:
        """Yield the contextual subjects of a relation and the stored ones that the schema admits, with their tuples."""
        targets = definition.relations[relation]
        contextual = self.evaluation.overlay.subjects.get(EntityRelation(*entity, relation), ())
        admitted = [one for one in stored.get(relation, ()) if RelationTarget(one.type, one.relation) in targets]
        for one in dict.fromkeys((*contextual, *admitted)):
            yield one, StoredFact(RelationTuple(*entity, relation, *one), holds=True, is_contextual=one in contextual)

    def _value(self, entity: EntityRef, name: str, facts: Facts) -> AttributeValue | None:
        """Return an attribute's value in the context or else in the store, and record it."""
        value = self.evaluation.overlay.attributes.get(EntityAttribute(*entity, name)) or facts.attributes.get(name)
        self.values[entity, name] = value
        return value

    def _attribute(self, entity: EntityRef, name: str, facts: Facts) -> Formula:
        key = EntityAttribute(*entity, name)
        overlay = self.evaluation.overlay
        value = self._value(entity, name, facts)
        if value is not None and value.kind is not AttributeKind.BOOLEAN:
            # A value of another type makes the member fail. A StoredFact cannot, so refer to the member's outcome.
            return MemberOf((entity, name))
        set_true = Attribute(*key, AttributeValue(AttributeKind.BOOLEAN, True))
        return StoredFact(
            set_true,
            holds=value is not None and bool(value.value),
            is_contextual=key in overlay.attributes,
            can_be_added=key not in overlay.attributes,
        )

    def _rule(self, name: str, arguments: tuple[str, ...], entity: EntityRef, facts: Facts) -> RuleResult:
        overlay = self.evaluation.overlay
        call = RuleLeaf.of(self.evaluation.plan.schema.rules[name], arguments)
        values = ((one, self._value(entity, one, facts)) for one in arguments)
        attributes = [Attribute(*entity, one, value) for one, value in values if value is not None]
        try:
            outcome = ALLOWED if overlay.rule_holds(call, entity, facts.attributes) else DENIED
            message = ""
        except AuthzError as error:
            outcome = FAILED
            message = str(error)
        return RuleResult(call, entity, outcome, message, attributes)


def members_in(formula: Formula) -> Iterator[MemberOf]:
    """Yield the members that a formula refers to, in order."""
    stack = [formula]
    while stack:
        match one := stack.pop():  # the most frequent cases first
            case MemberOf():
                yield one
            case Leaf():
                stack.append(one.formula)
            case AnyOf() | AllOf():
                stack += reversed(one.operands)
            case Not():
                stack.append(one.operand)

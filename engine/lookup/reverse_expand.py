"""Inverts rewrites, so that they lead from a subject to the entities on which it has a permission.

For one goal, a predicate of an entity type, the rewrites become an expression over sets of entity ids: unions,
intersections and differences of leaves. A leaf is a set that can be listed (the entities whose relation holds given
subjects, those with an attribute), the set of another predicate, or a rule, whose set cannot be listed.

*Intermediate sets* are those that tuples lead on from: the groups that contain the subject, the folders it may see.
They are found first and completely (``engine/lookup/closure.py``). What remains is one expression over the type of the
goal, evaluated window by window in order of id (``engine/lookup/windows.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from typing import NamedTuple

from ringward.engine.plan import Plan
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    RelationTarget,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)

Predicate = tuple[str, str]
"""An entity type and the name of one of its relations, permissions or attributes."""


class TupleEdge(NamedTuple):
    """Tuples that lead from subjects of one type and relation to the entities whose relation holds them.

    Attributes:
        source: The predicate whose set the subjects come from; None for the subject of the lookup.
        is_wildcard: Whether the tuples hold the wildcard instead of the subject of the lookup.
    """

    entity_type: str
    relation: str
    subject: RelationTarget
    source: Predicate | None
    is_wildcard: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class ThroughTuples:
    """The entities that the edges lead to."""

    edges: tuple[TupleEdge, ...]


@dataclass(frozen=True, slots=True, eq=False)
class IntermediateSet:
    """The intermediate set of a predicate of the same type."""

    predicate: Predicate


@dataclass(frozen=True, slots=True, eq=False)
class SubjectItself:
    """The entity of a subject that is a userset: ``doc:1#viewer`` is a viewer of doc:1 by definition."""


@dataclass(frozen=True, slots=True, eq=False)
class WhereTrue:
    """The entities whose boolean attribute is true."""

    entity_type: str
    attribute: str


@dataclass(frozen=True, slots=True, eq=False)
class WhereRule:
    """The entities for which a rule holds."""

    entity_type: str
    call: RuleCall


@dataclass(frozen=True, slots=True, eq=False)
class WhereSubjectHas:
    """All entities of a type if the subject has a predicate on its own entity, else none."""

    entity_type: str
    name: str


SetLeaf = ThroughTuples | IntermediateSet | SubjectItself | WhereTrue | WhereRule | WhereSubjectHas


@dataclass(frozen=True, slots=True, eq=False)
class UnionOfSets:
    """A union, which is empty if it has no parts.

    Attributes:
        is_plain: Whether it consists only of unions and of leaves that can be listed. Then an id that is certain for a
            leaf is certain for the whole.
        effort: See ``effort_of``. The other operations have the same field.
    """

    parts: tuple[Expression, ...]
    is_plain: bool
    effort: int

    @classmethod
    def of(cls, parts: Iterable[Expression]) -> UnionOfSets:
        """Return the union of the parts."""
        found = tuple(parts)
        return cls(found, all(map(is_plain, found)), max(map(effort_of, found), default=0))


@dataclass(frozen=True, slots=True, eq=False)
class IntersectionOfSets:
    """Intersection; the part that takes the least effort to list comes first."""

    parts: tuple[Expression, ...]
    effort: int

    @classmethod
    def of(cls, parts: Iterable[Expression]) -> IntersectionOfSets:
        """Return the intersection of one or more parts."""
        found = tuple(sorted(parts, key=effort_of))
        return cls(found, effort_of(found[0]))


@dataclass(frozen=True, slots=True, eq=False)
class DifferenceOfSets:
    """The ids in ``base`` that are not in ``excluded``."""

    base: Expression
    excluded: Expression
    effort: int

    @classmethod
    def of(cls, base: Expression, excluded: Expression) -> DifferenceOfSets:
        """Return ``base not excluded``."""
        return cls(base, excluded, effort_of(base))


Expression = UnionOfSets | IntersectionOfSets | DifferenceOfSets | SetLeaf


def is_plain(expression: Expression) -> bool:
    """Return whether a set is a union of sets that can be listed."""
    if isinstance(expression, UnionOfSets):
        return expression.is_plain
    return not isinstance(expression, IntersectionOfSets | DifferenceOfSets | WhereRule)


def effort_of(expression: Expression) -> int:
    """Rank how much may have to be listed for a set: 2 for all entities, 1 for those with an attribute, else 0."""
    match expression:
        case UnionOfSets() | IntersectionOfSets() | DifferenceOfSets():
            return expression.effort
        case WhereRule() | WhereSubjectHas():
            return 2
        case WhereTrue():
            return 1
        case _:
            return 0


@dataclass(frozen=True, slots=True)
class ReverseExpansion:
    """The expressions of one goal for one type of subject.

    Attributes:
        intermediate: The expression that defines each intermediate set.
    """

    goal: Expression
    intermediate: Mapping[Predicate, Expression]

    @property
    def intermediate_types(self) -> set[str]:
        """The entity types on the way to the goal."""
        return {kind for kind, _ in self.intermediate}

    def subject_predicates(self) -> list[str]:
        """Return the predicates of the subject's own entity that the expressions depend on."""
        leaves = (leaf for one in (self.goal, *self.intermediate.values()) for leaf in all_leaves(one))
        return sorted({leaf.name for leaf in leaves if isinstance(leaf, WhereSubjectHas)})


def reverse_expand(plan: Plan, goal: Predicate, subject: SubjectRef) -> ReverseExpansion:
    """Return the expressions for a goal, which must be a predicate of its type; the plan caches them."""
    return plan.derived(_expand_goal, goal, RelationTarget(subject.type, subject.relation))


def _expand_goal(plan: Plan, goal: Predicate, target: RelationTarget) -> ReverseExpansion:
    return _GoalExpansion(plan, target).whole(goal)


def driving_leaves(expression: Expression) -> Iterator[SetLeaf]:
    """Yield leaves whose sets together contain the whole set.

    These are all parts of a union, the cheapest part of an intersection, and the base of a difference.
    """
    return _leaves(
        expression, lambda found: (found.parts[0],) if isinstance(found, IntersectionOfSets) else (found.base,)
    )


def all_leaves(expression: Expression) -> Iterator[SetLeaf]:
    """Yield all leaves of an expression."""
    return _leaves(
        expression, lambda found: found.parts if isinstance(found, IntersectionOfSets) else (found.base, found.excluded)
    )


def _leaves(
    expression: Expression, parts_of: Callable[[IntersectionOfSets | DifferenceOfSets], tuple[Expression, ...]]
) -> Iterator[SetLeaf]:
    """Yield each leaf once, even if its predicate is part of several expressions."""
    seen: set[int] = set()
    stack = [expression]
    while stack:
        found = stack.pop()
        if id(found) in seen:
            continue
        seen.add(id(found))
        match found:
            case UnionOfSets():
                stack += found.parts
            case IntersectionOfSets() | DifferenceOfSets():
                stack += parts_of(found)
            case _:
                yield found


_MAX_NESTING = 100
"""The most predicates that are expanded within each other.

The next one becomes an intermediate set, which bounds the stack.
"""


class _GoalExpansion:
    """Expands one goal.

    A predicate that occurs again during its own expansion is on a cycle, and so becomes an intermediate set too.
    """

    def __init__(self, plan: Plan, target: RelationTarget) -> None:
        self._schema: CompiledSchema = plan.schema
        self._target = target
        self._predicates: Set[Predicate] = plan.predicates_for(target).keys()
        self._intermediate: set[Predicate] = set()
        self._open: list[Predicate] = []
        self._expanded: dict[Predicate, Expression] = {}

    def whole(self, goal: Predicate) -> ReverseExpansion:
        """Return the expressions of the goal and of all intermediate sets."""
        # A predicate may turn out to be an intermediate set after it was inlined elsewhere, so repeat until no new one
        # appears.
        while True:
            before = len(self._intermediate)
            self._expanded = {}
            expression = self._predicate(goal)
            intermediate: dict[Predicate, Expression] = {}
            stack = [*_intermediate_in(expression)]
            while stack:
                predicate = stack.pop()
                if predicate not in intermediate:
                    intermediate[predicate] = self._definition(predicate)
                    stack += _intermediate_in(intermediate[predicate])
            if len(self._intermediate) == before:
                return ReverseExpansion(expression, intermediate)

    def _predicate(self, predicate: Predicate) -> Expression:
        """Return the set of a predicate, as an operand of another predicate of its entity."""
        if predicate in self._open or len(self._open) == _MAX_NESTING:
            self._intermediate.add(predicate)
        if predicate in self._intermediate:
            return IntermediateSet(predicate)
        if predicate not in self._expanded:
            self._expanded[predicate] = self._definition(predicate)
        return self._expanded[predicate]

    def _definition(self, predicate: Predicate) -> Expression:
        if predicate not in self._predicates:
            return UnionOfSets.of(())
        self._open.append(predicate)
        kind, name = predicate
        entity = self._schema.entities[kind]
        if name in entity.permissions:
            definition = self._rewrite(kind, entity.permissions[name])
        elif name in entity.relations:
            definition = self._relation(kind, name)
        else:
            definition = WhereTrue(kind, name)
        self._open.pop()
        if self._target == predicate:
            return UnionOfSets.of((SubjectItself(), definition))
        return definition

    def _rewrite(self, kind: str, rewrite: Rewrite) -> Expression:
        match rewrite:
            case SetOperation(operator, operands):
                first, *others = [self._rewrite(kind, operand) for operand in operands]
                if operator is RewriteOperator.UNION:
                    return UnionOfSets.of((first, *others))
                if operator is RewriteOperator.INTERSECTION:
                    return IntersectionOfSets.of((first, *others))
                return DifferenceOfSets.of(first, others[0] if len(others) == 1 else UnionOfSets.of(others))
            case ComputedUserset(name) | ComputedAttribute(name):
                return self._predicate((kind, name))
            case Arrow(relation, name):
                return self._tuple_to_userset(kind, relation, name)
            case SubjectArrow(subject_type, name):
                fits = self._target == RelationTarget(subject_type)
                return WhereSubjectHas(kind, name) if fits else UnionOfSets.of(())
            case RuleCall():
                return WhereRule(kind, rewrite)

    def _relation(self, kind: str, name: str) -> Expression:
        declared = self._schema.entities[kind].relations[name]
        edges = []
        for target in sorted(set(declared)):
            if target == self._target:
                edges.append(TupleEdge(kind, name, target, None))
            if target.relation and target in self._predicates:
                edges.append(self._edge(kind, name, target, source=target))
        if not self._target.relation and self._target.type in self._schema.entities[kind].wildcards.get(name, ()):
            edges.append(TupleEdge(kind, name, self._target, None, is_wildcard=True))
        return ThroughTuples(tuple(edges))

    def _tuple_to_userset(self, kind: str, relation: str, name: str) -> Expression:
        """Return the set of an arrow.

        An arrow leads to the entity that a tuple points at, and ignores the subject relation of the tuple.
        """
        declared = self._schema.entities[kind].relations[relation]
        return ThroughTuples(
            tuple(
                self._edge(kind, relation, target, source=(target.type, name))
                for target in sorted(set(declared))
                if (target.type, name) in self._predicates
            )
        )

    def _edge(self, kind: str, relation: str, target: RelationTarget, *, source: Predicate) -> TupleEdge:
        self._intermediate.add((source[0], source[1]))
        return TupleEdge(kind, relation, target, (source[0], source[1]))


def _intermediate_in(expression: Expression) -> Iterator[Predicate]:
    for leaf in all_leaves(expression):
        match leaf:
            case IntermediateSet(predicate):
                yield predicate
            case ThroughTuples(edges):
                yield from (edge.source for edge in edges if edge.source is not None)
            case _:
                pass

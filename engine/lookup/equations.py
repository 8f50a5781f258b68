"""Turns the rewrites of one entity into equations over sets of subjects: a check for all subjects at once.

Each place that the permission leads to, such as ``folder:2#view``, gets one equation for its set of subjects. The
subjects that relations hold directly are left open, and are listed later, window by window. The equations are built in
rounds of batched reads, as in a check.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.engine.check.reads import KnownFacts
from ringward.engine.decisions import ALLOWED
from ringward.engine.overlay import Overlay
from ringward.engine.plan import Plan
from ringward.engine.rewrites import (
    ArrowLeaf,
    AttributeLeaf,
    AttributePlan,
    GatePlan,
    Leaf,
    PermissionLeaf,
    PermissionPlan,
    PredicatePlan,
    RelationLeaf,
    RelationPlan,
    RuleLeaf,
    SubjectLeaf,
)
from ringward.engine.wildcards import Read, wildcard_reader
from ringward.model.attributes import EntityAttribute
from ringward.model.errors import AuthzError, ErrorCode, LimitExceeded
from ringward.model.tuples import EntityRef, EntityRelation, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import EntityRead, Facts

MAX_PLACES = 250_000
"""The limit on the places of one system, at about a kilobyte each, unless the caller has its own."""

OWN_ENTITY = " "
"""In a place, the id that stands for each subject's own entity, as in ``@user.name``; it is not a valid id."""

STRANGER = ""
"""The id of a subject that no tuple names."""

_PLACES_PER_READ = 200
_PLACES_PER_SLICE = 25
_PREDICATE_LEAVES = (RelationLeaf, PermissionLeaf, AttributeLeaf)

Place = tuple[str, str, str]
"""Entity type, entity id, and the name of a predicate or of a part of one."""


class SubjectIds(NamedTuple):
    """The subjects with the ids, or with ``is_complement`` all others."""

    ids: frozenset[str]
    is_complement: bool = False

    def has(self, subject_id: str) -> bool:
        """Return whether an id is in the set."""
        return (subject_id in self.ids) is not self.is_complement

    def among(self, ids: set[str]) -> set[str]:
        """Return the given ids that are in the set."""
        return ids - self.ids if self.is_complement else ids & self.ids

    def complement(self) -> SubjectIds:
        """Return the set of all subjects that are not in this one."""
        return SubjectIds(self.ids, not self.is_complement)


NOBODY = SubjectIds(frozenset())
EVERYBODY = NOBODY.complement()


def union(sets: Iterable[SubjectIds]) -> SubjectIds:
    """Return the subjects that are in any of the sets."""
    listed: list[frozenset[str]] = []
    complements: list[frozenset[str]] = []
    for ids, is_complement in sets:
        (complements if is_complement else listed).append(ids)
    if not complements:
        return SubjectIds(frozenset().union(*listed))
    # A subject is missing from the union only if every complement leaves it out and no other set lists it.
    return SubjectIds(complements[0].intersection(*complements[1:]).difference(*listed), is_complement=True)


def intersection(sets: Iterable[SubjectIds]) -> SubjectIds:
    """Return the subjects that are in all of the sets."""
    return union(found.complement() for found in sets).complement()


class Extent(NamedTuple):
    """The subjects that are certainly in a set, and those that possibly are; those between need a check.

    The algebra is that of outcomes (``engine/decisions.py``), subject by subject.
    """

    certain: SubjectIds
    possible: SubjectIds

    @classmethod
    def of(cls, ids: Iterable[str]) -> Extent:
        """Return the extent of exactly these subjects."""
        found = SubjectIds(frozenset(ids))
        return cls(found, found)


NONE = Extent(NOBODY, NOBODY)
ALL = Extent(EVERYBODY, EVERYBODY)
UNDECIDED = Extent(NOBODY, EVERYBODY)
"""Every subject needs a check."""


@dataclass(frozen=True, slots=True)
class DirectSubjects:
    """The direct subjects of a relation: stored ones if the schema admits them, and those given by the context."""

    relation: EntityRelation
    is_stored: bool
    given: frozenset[str]


@dataclass(frozen=True, slots=True)
class CombinedSets:
    """A union, or an intersection of the operands and of the complements of the excluded ones.

    A CombinedSets within an excluded one has no excluded operands itself: it has a place of its own instead.
    """

    is_union: bool
    operands: tuple[Equation, ...]
    excluded: tuple[Equation, ...] = ()


@dataclass(frozen=True, slots=True)
class SetReference:
    """The set at a place."""

    place: Place


Equation = DirectSubjects | CombinedSets | SetReference | Extent


@dataclass(slots=True)
class Equations:
    """A system of equations.

    Attributes:
        by_place: The equation of each place, that of the permission first.
        direct: The relations whose direct subjects are the unknowns.
        has_exclusion: Whether any equation has an excluded operand.
        has_subject_arrow: Whether any equation depends on each subject's own entity.
    """

    by_place: dict[Place, Equation] = field(default_factory=dict)
    direct: list[DirectSubjects] = field(default_factory=list)
    has_exclusion: bool = False
    has_subject_arrow: bool = False


async def equations_for(
    read: Read,
    plan: Plan,
    target: RelationTarget,
    overlay: Overlay,
    *places: Place,
    is_solved: Callable[[Place], bool] | None = None,
    max_places: int | None = None,
) -> Equations:
    """Build the equations of some places for one type of subject.

    Raises what the reader raises, and LimitExceeded.

    Args:
        is_solved: Returns whether the caller will give the solver the set at a place. Such a place gets no equation.
        max_places: The node's setting, which replaces ``MAX_PLACES``; 0 for no limit.
    """
    await plan.prepare([target])
    builder = _Builder(read, plan, target, overlay, is_solved, max_places=max_places)
    for place in places:
        builder.refer_to(place)
    while builder.waiting:
        await builder.build_some()
    return builder.equations


def _any_of(operands: Sequence[Equation]) -> Equation:
    return operands[0] if len(operands) == 1 else CombinedSets(is_union=True, operands=tuple(operands))


class _Builder:
    def __init__(
        self,
        read: Read,
        plan: Plan,
        target: RelationTarget,
        overlay: Overlay,
        is_solved: Callable[[Place], bool] | None,
        *,
        max_places: int | None,
    ) -> None:
        self._max_places = MAX_PLACES if max_places is None else max_places
        self._advice = "" if max_places is None else "; raise service.permission.max_traversal_nodes"
        self._is_solved = is_solved
        self._read = wildcard_reader(read, plan.schema)
        self._stranger = SubjectRef(target.type, STRANGER)
        self._target = target
        self._overlay = overlay
        self._predicates: Mapping[tuple[str, str], PredicatePlan] = plan.predicates_for(target)
        self._known: dict[EntityRef, KnownFacts] = {}
        self.equations = Equations()
        self.waiting: list[tuple[Place, PredicatePlan]] = []

    def refer_to(self, place: Place) -> SetReference | Extent:
        """Return a reference to the set at a place; NONE if its predicate can never allow the subject.

        A new place is queued, and its equation is built later.
        """
        plan = self._predicates.get((place[0], place[2]))
        if plan is None:
            return NONE
        if place not in self.equations.by_place and not (self._is_solved and self._is_solved(place)):
            self.equations.by_place[place] = NONE  # a placeholder until it is built
            self.waiting.append((place, plan))
            if 0 < self._max_places < len(self.equations.by_place):
                message = f"the lookup visits more than {self._max_places} relations and permissions{self._advice}"
                raise LimitExceeded(message, ErrorCode.MAX_TRAVERSAL_NODES_EXCEEDED)
        return SetReference(place)

    async def build_some(self) -> None:
        """Build the equations of some waiting places, after one read of the facts that are missing."""
        part = self.waiting[:_PLACES_PER_READ]
        self.waiting = self.waiting[_PLACES_PER_READ:]
        reads: list[EntityRead] = []
        readers: list[KnownFacts] = []
        for (kind, entity_id, name), plan in part:
            known = self._known.setdefault(EntityRef(kind, entity_id), KnownFacts())
            if name not in known.covered:
                known.cover(plan.covers)
                reads.append(EntityRead(kind, entity_id, self._stranger, plan.wanted))
                readers.append(known)
        if reads:
            for known, facts in zip(readers, await self._read(reads), strict=True):
                known.learn(facts)
        for number, (place, plan) in enumerate(part, 1):
            if self._overlay.rules.is_slice_over or number % _PLACES_PER_SLICE == 0:
                await give_way()
            equation = self._predicate(place, plan, self._known[EntityRef(*place[:2])].facts)
            if (place[0], place[2]) == self._target:  # group:1#member is within group:1#member, by definition
                equation = _any_of([Extent.of((place[1],)), equation])
            self.equations.by_place[place] = equation

    def _predicate(self, place: Place, plan: PredicatePlan, facts: Facts) -> Equation:
        match plan:
            case RelationPlan():
                return self._relation(EntityRelation(*place), plan, facts)
            case PermissionPlan(gate):
                return self._gate(place, gate, facts)
            case AttributePlan():
                return self._attribute(place, facts)

    def _relation(self, relation: EntityRelation, plan: RelationPlan, facts: Facts) -> Equation:
        given = self._overlay.subjects.get(relation, ())
        if plan.wildcard and plan.wildcard in (*given, *facts.usersets.get(relation.relation, ())):
            return ALL
        stored = [found for found in facts.usersets.get(relation.relation, ()) if (found[0], found[2]) in plan.targets]
        usersets = dict.fromkeys(found for found in (*given, *stored) if found.relation)
        direct = DirectSubjects(
            relation,
            is_stored=self._target in plan.targets,
            given=frozenset(found.id for found in given if (found.type, found.relation) == self._target),
        )
        operands: list[Equation] = [self.refer_to(found) for found in usersets]
        if direct.is_stored or direct.given:
            self.equations.direct.append(direct)
            operands.append(direct)
        return _any_of(operands)

    def _gate(self, place: Place, gate: GatePlan, facts: Facts) -> Equation:
        self.equations.has_exclusion |= bool(gate.excluded)
        return CombinedSets(
            is_union=gate.decisive == ALLOWED,
            operands=tuple(self._operand(place, operand, facts) for operand in gate.operands),
            excluded=tuple(self._excluded(place, operand, facts) for operand in gate.excluded),
        )

    def _excluded(self, place: Place, operand: GatePlan | Leaf, facts: Facts) -> Equation:
        if not isinstance(operand, GatePlan):
            return self._operand(place, operand, facts)
        # An excluded gate gets a place of its own, so that exclusions never nest within one equation (see
        # CombinedSets).
        kind, entity_id, name = place
        apart = (kind, entity_id, f"{name} / {len(self.equations.by_place)}")  # no predicate has a blank in its name
        self.equations.by_place[apart] = NONE  # reserves the number before nested gates take theirs
        self.equations.by_place[apart] = self._gate(place, operand, facts)
        return SetReference(apart)

    def _operand(self, place: Place, operand: GatePlan | Leaf, facts: Facts) -> Equation:
        kind, entity_id, _ = place
        if isinstance(operand, _PREDICATE_LEAVES):
            return self.refer_to((kind, entity_id, operand.name))
        match operand:
            case GatePlan():
                return self._gate(place, operand, facts)
            case ArrowLeaf(relation, name, targets):
                ends = self._ends(EntityRelation(kind, entity_id, relation), facts, targets)
                return _any_of([self.refer_to((*end, name)) for end in ends])
            case SubjectLeaf(name):
                self.equations.has_subject_arrow = True
                own = (self._target.type, OWN_ENTITY, name)
                return SetReference(own) if self._is_solved and self._is_solved(own) else UNDECIDED
            case RuleLeaf():
                return self._rule(EntityRef(kind, entity_id), operand, facts)

    def _ends(self, relation: EntityRelation, facts: Facts, targets: Set[RelationTarget]) -> Sequence[EntityRef]:
        stored = [found for found in facts.subjects.get(relation.relation, ()) if (found[0], found[2]) in targets]
        found = (*self._overlay.subjects.get(relation, ()), *stored)
        return tuple(dict.fromkeys(EntityRef(subject.type, subject.id) for subject in found))

    def _attribute(self, place: Place, facts: Facts) -> Extent:
        try:
            return ALL if self._overlay.is_true(EntityAttribute(*place), facts) else NONE
        except AuthzError:
            # Leave the error to the check of each subject, where another operand may still decide.
            return UNDECIDED

    def _rule(self, entity: EntityRef, call: RuleLeaf, facts: Facts) -> Extent:
        try:
            return ALL if self._overlay.rule_holds(call, entity, facts.attributes) else NONE
        except AuthzError:
            return UNDECIDED

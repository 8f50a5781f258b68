"""Collects the missing and blocking parts of a denied permission."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.explain.explanation import Fact
from ringward.explain.members import (
    AllOf,
    AnyOf,
    Formula,
    Leaf,
    MemberOf,
    Members,
    Not,
    Place,
    RuleResult,
    StoredFact,
)
from ringward.model.tuples import EntityRef
from ringward.schema.compiled import Arrow, ComputedUserset, RelationTarget, SubjectArrow


@dataclass(slots=True)
class Causes:
    """The reasons why a formula is denied, each list with the nearest first.

    Attributes:
        exclusions: Operands of ``not`` that hold.
        relations: Relations that lack the subject.
        rules: Rule calls that are false.
        attributes: Boolean attributes that are not true.
        links: Empty relations that an arrow follows.
        unread: Denied permissions whose formulas were not read.
    """

    exclusions: list[tuple[EntityRef, Formula]] = field(default_factory=list)
    relations: list[Place] = field(default_factory=list)
    rules: list[RuleResult] = field(default_factory=list)
    attributes: list[Place] = field(default_factory=list)
    links: list[Place] = field(default_factory=list)
    unread: list[Place] = field(default_factory=list)


class OpposingLeaf(NamedTuple):
    """A fact or a rule call that counts against a denied formula.

    Attributes:
        way: The members that lead to it.
    """

    leaf: StoredFact | RuleResult
    way: tuple[Place, ...]


def causes_of(members: Members, formula: Formula, entity: EntityRef) -> Causes:
    """Return why a formula is denied, as far as the members already read show.

    Args:
        entity: The entity that the formula belongs to.
    """
    causes = Causes()
    seen: set[Place] = set()
    queue = deque([(entity, formula)])
    while queue:
        entity, formula = queue.popleft()
        # The facts of operands that the plan leaves out are not read, so nothing may be said about them.
        if members.outcome(formula) != DENIED or not _can_hold(members, formula, entity.type):
            continue
        # Parts of the same formula go to the front of the queue and other members to its end, so that causes come in
        # the schema's order, nearest first.
        match formula:
            case Not(operand):
                causes.exclusions.append((entity, operand))
            case Leaf(name, _, StoredFact()):
                causes.attributes.append((entity, name))
            case Leaf(_, Arrow(relation), AnyOf([])):
                causes.links.append((entity, relation))
            case RuleResult():
                causes.rules.append(formula)
            case Leaf(formula=inner):
                queue.appendleft((entity, inner))
            case AnyOf(operands) | AllOf(operands):
                queue.extendleft((entity, one) for one in reversed(operands))
            case MemberOf(place) if place not in seen:
                seen.add(place)
                queue += _visit(causes, members, place)
    return causes


def opposing_leaves(members: Members, formula: Formula, entity: EntityRef) -> Iterator[OpposingLeaf]:
    """Yield the leaves that count against a denied formula behind any number of ``not``, nearest first.

    Parts that already have the outcome that the formula needs of them are skipped, with all their leaves.
    """
    seen: set[tuple[Place, bool]] = set()
    queue: deque[tuple[Formula, bool, tuple[Place, ...]]] = deque([(formula, True, ())])
    while queue:
        formula, wanted, way = queue.popleft()
        owner = way[-1][0] if way else entity
        if members.outcome(formula) == (ALLOWED if wanted else DENIED):
            continue
        if wanted and not _can_hold(members, formula, owner.type):
            continue
        match formula:
            case StoredFact() | RuleResult():
                yield OpposingLeaf(formula, way)
            case Not(operand):
                queue.appendleft((operand, not wanted, way))
            case Leaf(formula=inner):
                queue.appendleft((inner, wanted, way))
            case AnyOf(operands) | AllOf(operands):
                queue.extendleft((one, wanted, way) for one in reversed(operands))
            case MemberOf(place) if place in members.read and (place, wanted) not in seen:
                seen.add((place, wanted))
                queue.append((members.read[place].formula, wanted, (*way, place)))


def rules_against(members: Members, formula: Formula, entity: EntityRef) -> Sequence[RuleResult]:
    """Return the decided rule calls that count against a denied formula, each once, nearest first.

    A rule that is always true is left out: it only serves to write a complement, as in ``always() not allows``.
    """
    leaves = (one.leaf for one in opposing_leaves(members, formula, entity))
    rules = (one for one in leaves if isinstance(one, RuleResult) and one.outcome != FAILED)
    return list({(one.entity, one.name): one for one in rules if one.call.rule.body != "true"}.values())


def missing_facts(members: Members, place: Place) -> set[Fact]:
    """Return the absent facts that count against a denied place. None of them is in a branch that holds."""
    leaves = (one.leaf for one in opposing_leaves(members, MemberOf(place), place[0]))
    return {one.fact for one in leaves if isinstance(one, StoredFact) and not one.holds}


def is_in_reach(members: Members, entity_type: str, name: str) -> bool:
    """Return whether a relation or permission can allow any subject of the question's type."""
    evaluation = members.evaluation
    reach = evaluation.plan.schema.reach.get((entity_type, name))
    target = RelationTarget(evaluation.subject.type, evaluation.subject.relation)
    return reach is not None and (reach.anyone or target in reach.targets)


def _visit(causes: Causes, members: Members, place: Place) -> list[tuple[EntityRef, Formula]]:
    """Record a denied member if it is a cause; return its formula if it has been read."""
    definition = members.evaluation.plan.schema.entities.get(place[0].type)
    if _is_attribute(members, place):
        causes.attributes.append(place)
    elif definition is not None and place[1] in definition.relations:
        causes.relations.append(place)
    elif place not in members.read:
        causes.unread.append(place)
    return [(place[0], members.read[place].formula)] if place in members.read else []


def _is_attribute(members: Members, place: Place) -> bool:
    definition = members.evaluation.plan.schema.entities.get(place[0].type)
    return definition is not None and place[1] in definition.attributes


def _can_hold(members: Members, formula: Formula, entity_type: str) -> bool:
    """Return whether the schema lets a formula hold for the subject's type with any data."""
    match formula:
        case MemberOf((entity, name)):
            return is_in_reach(members, entity.type, name) or _is_attribute(members, formula.place)
        case Leaf(_, ComputedUserset(name)):
            return is_in_reach(members, entity_type, name)
        case Leaf(_, Arrow(relation, name)):
            targets = members.evaluation.plan.schema.entities[entity_type].relations[relation]
            return any(is_in_reach(members, target.type, name) for target in targets)
        case Leaf(_, SubjectArrow(), inner):
            return _can_hold(members, inner, entity_type)
        case AnyOf(operands):
            return any(_can_hold(members, one, entity_type) for one in operands)
        case AllOf(operands):
            return all(_can_hold(members, one, entity_type) for one in operands)
    return True

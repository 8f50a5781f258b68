"""Collects the missing and blocking parts of a denied permission."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from ringward.engine.decisions import DENIED
from ringward.insight.explain.members import (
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
    """Why a formula is denied; each list has the nearest first.

    exclusions: operands of ``not`` that hold. relations: those that lack the subject. rules: calls that are false.
    attributes: booleans that are not true. links: empty relations that an arrow follows. unread: denied permissions
    beyond what was read.
    """

    exclusions: list[tuple[EntityRef, Formula]] = field(default_factory=list)
    relations: list[Place] = field(default_factory=list)
    rules: list[RuleResult] = field(default_factory=list)
    attributes: list[Place] = field(default_factory=list)
    links: list[Place] = field(default_factory=list)
    unread: list[Place] = field(default_factory=list)


def causes_of(members: Members, formula: Formula, entity: EntityRef) -> Causes:
    """The causes among the members that have been read. entity: the one that the formula belongs to."""
    causes = Causes()
    seen: set[Place] = set()
    queue = deque([(entity, formula)])
    while queue:
        entity, formula = queue.popleft()
        # The facts of operands that the plan leaves out are not read, so nothing may be said about them.
        if members.outcome(formula) != DENIED or not _can_hold(members, formula, entity.type):
            continue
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


def is_in_reach(members: Members, entity_type: str, name: str) -> bool:
    """False if the schema gives a relation or permission to no subject of the type that is asked about."""
    evaluation = members.evaluation
    reach = evaluation.plan.schema.reach.get((entity_type, name))
    target = RelationTarget(evaluation.subject.type, evaluation.subject.relation)
    return not evaluation.overlay.fits_schema or (reach is not None and (reach.anyone or target in reach.targets))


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

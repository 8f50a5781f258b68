"""Finds what keeps a subject from a permission that it nearly has: owner of a folder, but blocked on it."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED
from ringward.insight.explain.members import AllOf, AnyOf, Formula, Leaf, MemberOf, Members, Not, Place


class Barrier(NamedTuple):
    """An intersection that holds in part. place: where it stands. way: the places that lead there, itself included."""

    place: Place
    intersection: AllOf
    way: frozenset[Place]


def nearest_barrier(members: Members, root: Place) -> Barrier | None:
    """The barrier next to a place that is denied, among the members that have been read."""
    reached_from: dict[Place, Place | None] = {root: None}
    queue = deque([root])
    while queue:
        place = queue.popleft()
        member = members.read.get(place)
        if member is None:
            continue
        if (intersection := _partly_true(members, member.formula)) is not None:
            return Barrier(place, intersection, frozenset(_way_to(place, reached_from)))
        for below in _denied_members(members, member.formula):
            if below not in reached_from:
                reached_from[below] = place
                queue.append(below)
    return None


def _way_to(place: Place | None, reached_from: dict[Place, Place | None]) -> Iterator[Place]:
    while place is not None:
        yield place
        place = reached_from[place]


def _partly_true(members: Members, formula: Formula) -> AllOf | None:
    """The first intersection with an operand that holds and one that does not.

    If that is a permission of the same entity, the barrier is to be found there.
    """
    if members.outcome(formula) == ALLOWED or not isinstance(formula, AllOf | AnyOf):
        return None
    if isinstance(formula, AllOf):
        against = [one for one in formula.operands if members.outcome(one) != ALLOWED]
        holds = any(members.outcome(one) == ALLOWED and not isinstance(one, Not) for one in formula.operands)
        if holds and not any(_is_permission(members, one) for one in against):
            return formula
    return next(filter(None, (_partly_true(members, one) for one in formula.operands)), None)


def _is_permission(members: Members, formula: Formula) -> bool:
    if not (isinstance(formula, Leaf) and isinstance(formula.formula, MemberOf)):
        return False
    entity, name = formula.formula.place
    return name in members.evaluation.plan.schema.entities[entity.type].permissions


def _denied_members(members: Members, formula: Formula) -> Iterator[Place]:
    match formula:
        case MemberOf(place) if members.outcomes[place] != ALLOWED:
            yield place
        case AnyOf(operands) | AllOf(operands):
            for operand in operands:
                yield from _denied_members(members, operand)
        case Leaf(formula=inner):
            yield from _denied_members(members, inner)

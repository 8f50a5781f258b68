"""Finds what blocks a permission that a subject nearly has, as when a folder's owner is banned from it."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED
from ringward.explain.members import AllOf, AnyOf, Formula, Leaf, MemberOf, Members, Not, Place


class Barrier(NamedTuple):
    """A denied intersection of which some operands hold, such as ``owner not banned`` for a banned owner.

    Attributes:
        place: The member whose formula contains it.
        way: The places on the path from the question to it, including ``place``.
    """

    place: Place
    intersection: AllOf
    way: frozenset[Place]


def nearest_barrier(members: Members, root: Place) -> Barrier | None:
    """Return the barrier nearest to a denied place, searching breadth first among the members already read."""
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
    """Return the first intersection in a formula with one operand that holds and one that does not.

    An intersection is skipped if a failing operand is itself a permission, as ``edit`` may be in ``owner and edit``.
    The search then goes on in that permission's formula.
    """
    if members.outcome(formula) == ALLOWED or not isinstance(formula, AllOf | AnyOf):
        return None
    if isinstance(formula, AllOf):
        against = [one for one in formula.operands if members.outcome(one) != ALLOWED]
        # A ``not`` holds for anybody who is not excluded, so it does not show that the subject nearly has access.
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

"""Finds changes of the stored data that would allow what is denied."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import cast

from ringward.engine.decisions import ALLOWED, DENIED
from ringward.engine.plan import Plan, cached_exclusions
from ringward.explain.dependents import kind_of, place_of
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import FactChange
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
from ringward.explain.rule_values import values_for
from ringward.explain.search import IMPOSSIBLE, NOTHING_NEEDED, FactSet, Search, Sets
from ringward.explain.witness import MAX_AT_ONCE, MAX_MEMBERS
from ringward.model.attributes import Attribute
from ringward.model.check import Verdict
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.compiled import RuleCall, leaves_of
from ringward.schema.dependencies import MemberKind, reachable

Changes = tuple[FactChange, ...]

_MAX_ALTERNATIVES = 6  # for each of the two orders in which candidates are searched
_MAX_ATTEMPTS = 4  # rounds of follow-up changes, after which a candidate is given up
_ENOUGH_MEMBERS = 100  # members to read before the first search for changes
_PRIVILEGED_NAME = re.compile("admin|owner|manager|maintainer|super|root", re.IGNORECASE)


class ChangeLeaves:
    """Implements ``Leaves`` for a search for changes: each leaf needs the change that gives it the wanted outcome."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._values: dict[tuple[object, ...], Sequence[Attribute]] = {}

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """Return the change that adds or removes a fact; a contextual fact cannot be removed."""
        if fact.holds == wanted:
            return NOTHING_NEEDED
        if wanted:
            return (frozenset((FactChange(adds=True, fact=fact.fact),)),) if fact.can_be_added else IMPOSSIBLE
        return IMPOSSIBLE if fact.is_contextual else (frozenset((FactChange(adds=False, fact=fact.fact),)),)

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """Return the attribute changes that give a rule the wanted outcome."""
        if rule.outcome == (ALLOWED if wanted else DENIED):
            return NOTHING_NEEDED
        key = (rule.entity, rule.call.rule.name, rule.call.arguments, wanted)
        if key not in self._values:
            self._values[key] = values_for(rule, self._members.evaluation, wanted=wanted)
        changes = frozenset(FactChange(adds=True, fact=value) for value in self._values[key])
        return (changes,) if changes else IMPOSSIBLE

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """Return no change for an unread member: it has the wanted outcome already, or counts as impossible."""
        return NOTHING_NEEDED if self._members.outcomes[place] == (ALLOWED if wanted else DENIED) else IMPOSSIBLE


def breadth_of(changes: Iterable[FactChange], evaluation: ExplainEvaluation) -> int:
    """Return how many subjects the changes concern: 0 for the subject alone, 1 for a userset, 2 for everybody.

    Most attributes and parent links concern everybody.
    """
    facts = (one.fact for one in changes if not _is_personal(one, evaluation))
    return max((1 if isinstance(one, RelationTuple) and one.subject_relation else 2 for one in facts), default=0)


def _is_personal(change: FactChange, evaluation: ExplainEvaluation) -> bool:
    subject = evaluation.subject
    place = place_of(change)
    if isinstance(change.fact, Attribute) and subject == (*place[0], ""):
        return evaluation.plan.reverse.is_private(kind_of(place))
    return change.names(subject)


def privileged_names_in(changes: Iterable[FactChange]) -> int:
    """Count the added relations with a name like ``admin``.

    The count breaks ties between proposals, since applications also check such roles directly.
    """
    return sum(one.adds and bool(_PRIVILEGED_NAME.search(one.fact[2])) for one in changes)


def privilege_of(changes: Collection[FactChange], evaluation: ExplainEvaluation) -> tuple[int, int]:
    """Return a sort key: how many permissions of the schema depend on the changes, then their privileged names."""
    reverse = evaluation.plan.reverse
    permissions = {kind for one in changes for kind in reverse.permissions_using(kind_of(place_of(one)))}
    return len(permissions), privileged_names_in(changes)


def sorted_changes(changes: Iterable[object]) -> Changes:
    """Return changes in the order in which they are shown, removals first."""
    return tuple(
        sorted((cast(FactChange, change) for change in changes), key=lambda change: (change.adds, str(change)))
    )


async def candidate_changes(members: Members, place: Place, *, read_all: bool) -> Sequence[Changes]:
    """Read what denies a place, and return unconfirmed sets of changes that may allow it.

    These are the smallest and nearest sets, then those that the fewest permissions of the schema depend on. Both orders
    prefer sets that name only the subject.

    Args:
        read_all: Whether to look for paths beyond the nearest.
    """
    evaluation = members.evaluation
    leaves = ChangeLeaves(members)
    distances: dict[EntityRef, int] = {}  # each entity's rank in the order of reading; the loop below fills it

    def nearest(facts: FactSet) -> tuple[object, ...]:
        changes = cast("frozenset[FactChange]", facts)
        distance = sum(distances.get(place_of(one)[0], 0) for one in changes)
        privilege = privilege_of(changes, evaluation)
        return breadth_of(changes, evaluation), len(changes), distance, privilege, sorted(map(str, changes))

    def least_privileged(facts: FactSet) -> tuple[object, ...]:
        changes = cast("frozenset[FactChange]", facts)
        return breadth_of(changes, evaluation), privilege_of(changes, evaluation), nearest(facts)

    def best(rank: Callable[[FactSet], tuple[object, ...]]) -> list[Changes]:
        return [*map(sorted_changes, Search(members.read, leaves, max_sets=_MAX_ALTERNATIVES, rank=rank).solve(place))]

    seen = {place}
    waiting = [place]  # the members still to be read, of which the first form the frontier
    frontier = waiting
    while True:
        for entity, _ in frontier:
            distances.setdefault(entity, len(distances))
        await members.explore(frontier)
        # New members go first, so that a wide level does not use up the limit before any path is read to its end.
        waiting = _unread_to_flip(members, frontier, seen) + waiting[MAX_AT_ONCE:]
        frontier = waiting[:MAX_AT_ONCE]
        if frontier and len(seen) <= (MAX_MEMBERS if read_all else _ENOUGH_MEMBERS):
            continue
        found = best(nearest)
        is_simple = bool(found) and len(found[0]) <= 1 and not breadth_of(found[0], evaluation)
        # With a candidate in hand, members that are only queued count towards the limit too, which ends it sooner.
        size = len(seen) if found else len(members.read)
        if not frontier or is_simple or size > MAX_MEMBERS:
            # A full list may have crowded out changes that grant less, so those get a search of their own.
            return found if len(found) < _MAX_ALTERNATIVES else [*dict.fromkeys(found + best(least_privileged))]


async def read_rules(members: Members, place: Place) -> None:
    """Read further members between a denied place and the rules that count against it, within a limit.

    The search for changes ends at its first simple change if there are many members, which may be before any rule.
    """
    over_rules = members.evaluation.plan.derived(_members_over_rules)
    seen = {place}
    frontier = [place] if kind_of(place) in over_rules else []
    left = _ENOUGH_MEMBERS
    while frontier := [one for one in _unread_to_flip(members, frontier, seen) if kind_of(one) in over_rules][:left]:
        await members.explore(frontier)
        left -= len(frontier)


async def confirmed_changes(
    evaluation: ExplainEvaluation, place: Place, candidates: Sequence[Changes]
) -> Sequence[Changes]:
    """Return the candidates that really allow the place, in order, each without the changes that it does not need."""
    enough: list[Changes] = []
    for changes in candidates:
        if _only_add(evaluation, place, changes) or await _allows(evaluation, place, changes):
            enough.append(changes)
        # A change can have side effects, such as bringing the subject under an exclusion. Repairing that takes further
        # searches, so only the best candidate gets them.
        elif changes == candidates[0]:
            enough += await _completed(evaluation, place, changes)
    return [*dict.fromkeys([await _pruned(evaluation, place, changes) for changes in enough])]


def _members_over_rules(plan: Plan) -> frozenset[MemberKind]:
    """Return the relations and permissions that can depend on a rule."""
    calling = [
        (entity.name, name)
        for entity in plan.schema.entities.values()
        for name, rewrite in entity.permissions.items()
        if any(isinstance(leaf, RuleCall) for leaf in leaves_of(rewrite))
    ]
    return frozenset(reachable(calling, plan.reverse.edges.__getitem__))


def _unread_to_flip(members: Members, places: Iterable[Place], seen: set[Place]) -> list[Place]:
    """Return the unread members whose outcome may have to flip for these places to flip.

    Every member that is visited is added to ``seen``.
    """
    unread: list[Place] = []
    stack = [*places]
    while stack:
        place = stack.pop()
        for one in _members_to_flip(members, members.read[place].formula, wanted=members.outcomes[place] != ALLOWED):
            if one not in seen:
                seen.add(one)
                (stack if one in members.read else unread).append(one)
    return unread


def _members_to_flip(members: Members, formula: Formula, *, wanted: bool) -> Iterator[Place]:
    """Yield the members whose outcome may have to flip for a formula to have the wanted outcome."""
    if members.outcome(formula) == (ALLOWED if wanted else DENIED):
        return
    match formula:
        case MemberOf(place):
            yield place
        case AnyOf(operands) | AllOf(operands):
            for operand in operands:
                yield from _members_to_flip(members, operand, wanted=wanted)
        case Leaf(formula=inner):
            yield from _members_to_flip(members, inner, wanted=wanted)
        case Not(operand):
            yield from _members_to_flip(members, operand, wanted=not wanted)


async def _allows(evaluation: ExplainEvaluation, place: Place, changes: Sequence[FactChange]) -> bool:
    answer = await evaluation.changed(changes).answer_about(place)
    return answer.outcome is Verdict.ALLOWED


def _only_add(evaluation: ExplainEvaluation, place: Place, changes: Sequence[FactChange]) -> bool:
    """Return whether the changes only add relationships that stand behind no ``not`` of the place.

    Such changes cannot take access away, so no check is needed to confirm them.
    """
    excluding = cached_exclusions(evaluation.plan, (place[0].type, place[1])).members
    return all(
        one.adds and isinstance(one.fact, RelationTuple) and (one.fact.entity_type, one.fact.relation) not in excluding
        for one in changes
    )


async def _completed(evaluation: ExplainEvaluation, place: Place, changes: Changes) -> Sequence[Changes]:
    """Add the follow-up changes that a candidate needs, and return it in a list; empty if that does not succeed."""
    for _ in range(_MAX_ATTEMPTS):
        further = await candidate_changes(Members(evaluation.changed(changes)), place, read_all=False)
        if not further or set(further[0]) <= set(changes):
            break
        changes = sorted_changes({*changes, *further[0]})
        if await _allows(evaluation, place, changes):
            return [changes]
    return []


async def _pruned(evaluation: ExplainEvaluation, place: Place, changes: Changes) -> Changes:
    """Return the changes without those that the place does not need."""
    if len(changes) <= 1:
        return changes
    for change in changes:
        fewer = tuple(one for one in changes if one != change)
        if await _allows(evaluation, place, fewer):
            return await _pruned(evaluation, place, fewer)
    return changes

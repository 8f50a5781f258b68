"""Finds changes of the stored data that would allow what is denied."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import cast

from ringward.engine.decisions import ALLOWED, DENIED
from ringward.insight.explain.dependents import kind_of, place_of, reverse_schema
from ringward.insight.explain.evaluation import ExplainEvaluation
from ringward.insight.explain.explanation import FactChange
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
from ringward.insight.explain.rule_values import values_for
from ringward.insight.explain.search import IMPOSSIBLE, NOTHING_NEEDED, FactSet, Search, Sets
from ringward.insight.explain.witness import MAX_AT_ONCE, MAX_MEMBERS, exclusions_of
from ringward.model.attributes import Attribute
from ringward.model.check import Verdict
from ringward.model.tuples import EntityRef, RelationTuple

Changes = tuple[FactChange, ...]

_MAX_ALTERNATIVES = 6  # for each of the two orders in which candidates are searched
_MAX_ATTEMPTS = 4  # after which changes that need further changes are given up
_ENOUGH_MEMBERS = 100  # read before the nearest changes are looked for
_PRIVILEGED_NAME = re.compile("admin|owner|manager|maintainer|super|root", re.IGNORECASE)


class Reversal:
    """The leaves of a formula that is to come out otherwise: each takes the change that makes it so."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._values: dict[tuple[object, ...], Sequence[Attribute]] = {}

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """Add or remove the fact, unless the request brought it."""
        if fact.holds == wanted:
            return NOTHING_NEEDED
        if wanted:
            return (frozenset((FactChange(adds=True, fact=fact.fact),)),) if fact.can_be_added else IMPOSSIBLE
        return IMPOSSIBLE if fact.is_contextual else (frozenset((FactChange(adds=False, fact=fact.fact),)),)

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """Give attributes other values."""
        if rule.outcome == (ALLOWED if wanted else DENIED):
            return NOTHING_NEEDED
        key = (rule.entity, rule.call.rule.name, rule.call.arguments, wanted)
        if key not in self._values:
            self._values[key] = values_for(rule, self._members.evaluation, wanted=wanted)
        changes = frozenset(FactChange(adds=True, fact=value) for value in self._values[key])
        return (changes,) if changes else IMPOSSIBLE

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """No change is known for what was not read."""
        return NOTHING_NEEDED if self._members.outcomes[place] == (ALLOWED if wanted else DENIED) else IMPOSSIBLE


def breadth_of(changes: Iterable[FactChange], evaluation: ExplainEvaluation) -> int:
    """Whom changes are about: 0 the subject, 1 a userset, 2 everybody, as with most attributes and parent links."""
    facts = (one.fact for one in changes if not _is_personal(one, evaluation))
    return max((1 if isinstance(one, RelationTuple) and one.subject_relation else 2 for one in facts), default=0)


def _is_personal(change: FactChange, evaluation: ExplainEvaluation) -> bool:
    subject = evaluation.subject
    place = place_of(change)
    if isinstance(change.fact, Attribute) and subject == (*place[0], ""):
        return reverse_schema(evaluation.plan).is_private(kind_of(place))
    return change.names(subject)


def privileged_names_in(changes: Iterable[FactChange]) -> int:
    """How many added relations have a name like ``admin``. It breaks ties: applications also check roles directly."""
    return sum(one.adds and bool(_PRIVILEGED_NAME.search(one.fact[2])) for one in changes)


async def candidate_changes(members: Members, place: Place, *, read_all: bool) -> Sequence[Changes]:
    """Read what keeps a place from being allowed, and return unconfirmed sets of changes that may allow it.

    These are the smallest and nearest sets, then those that the fewest permissions of the schema depend on. Sets that
    name only the subject are preferred in both. read_all: whether to look for ways beyond the nearest.
    """
    evaluation = members.evaluation
    reverse = reverse_schema(evaluation.plan)
    reversal = Reversal(members)

    def nearest(facts: FactSet) -> tuple[object, ...]:
        changes = cast("frozenset[FactChange]", facts)
        distance = sum(distances.get(place_of(one)[0], 0) for one in changes)
        return breadth_of(changes, evaluation), len(changes), distance, power(changes), sorted(map(str, changes))

    def weakest(facts: FactSet) -> tuple[object, ...]:
        changes = cast("frozenset[FactChange]", facts)
        return breadth_of(changes, evaluation), power(changes), nearest(facts)

    def power(changes: frozenset[FactChange]) -> tuple[int, int]:
        permissions = {kind for one in changes for kind in reverse.permissions_using(kind_of(place_of(one)))}
        return len(permissions), privileged_names_in(changes)

    def best(rank: Callable[[FactSet], tuple[object, ...]]) -> list[Changes]:
        return [*map(_sorted, Search(members.read, reversal, most=_MAX_ALTERNATIVES, rank=rank).solve(place))]

    distances: dict[EntityRef, int] = {}  # how many entities are nearer
    seen = {place}
    frontier = waiting = [place]
    while True:
        for entity, _ in frontier:
            distances.setdefault(entity, len(distances))
        await members.explore(frontier)
        waiting = _open(members, frontier, seen) + waiting[MAX_AT_ONCE:]
        frontier = waiting[:MAX_AT_ONCE]
        if frontier and len(seen) <= (MAX_MEMBERS if read_all else _ENOUGH_MEMBERS):
            continue
        found = best(nearest)
        is_simple = bool(found) and len(found[0]) <= 1 and not breadth_of(found[0], evaluation)
        # With a candidate in hand, members that are only queued count towards the limit too, which ends it sooner.
        size = len(seen) if found else len(members.read)
        if not frontier or is_simple or size > MAX_MEMBERS:
            # A full list may have crowded out changes that grant less, so those get a search of their own.
            return found if len(found) < _MAX_ALTERNATIVES else [*dict.fromkeys(found + best(weakest))]


async def confirmed_changes(
    evaluation: ExplainEvaluation, place: Place, candidates: Sequence[Changes]
) -> Sequence[Changes]:
    """The candidates that allow the place, in order, each reduced until none of its changes can be left out."""
    enough: list[Changes] = []
    for changes in candidates:
        if _only_add(evaluation, place, changes) or await _allows(evaluation, place, changes):
            enough.append(changes)
        elif changes == candidates[0]:
            enough += await _completed(evaluation, place, changes)
    return [*dict.fromkeys([await _pruned(evaluation, place, changes) for changes in enough])]


def _open(members: Members, places: Iterable[Place], seen: set[Place]) -> list[Place]:
    """The unread members that would have to come out otherwise, or may, for these places to do; all become seen."""
    unread: list[Place] = []
    stack = [*places]
    while stack:
        place = stack.pop()
        for one in _undesired(members, members.read[place].formula, wanted=members.outcomes[place] != ALLOWED):
            if one not in seen:
                seen.add(one)
                (stack if one in members.read else unread).append(one)
    return unread


def _undesired(members: Members, formula: Formula, *, wanted: bool) -> Iterator[Place]:
    """The members that would have to come out otherwise, or may, for a formula to come out as wanted."""
    if members.outcome(formula) == (ALLOWED if wanted else DENIED):
        return
    match formula:
        case MemberOf(place):
            yield place
        case AnyOf(operands) | AllOf(operands):
            for operand in operands:
                yield from _undesired(members, operand, wanted=wanted)
        case Leaf(formula=inner):
            yield from _undesired(members, inner, wanted=wanted)
        case Not(operand):
            yield from _undesired(members, operand, wanted=not wanted)


async def _allows(evaluation: ExplainEvaluation, place: Place, changes: Sequence[FactChange]) -> bool:
    answer = await evaluation.changed(changes).answer_about(place)
    return answer.outcome is Verdict.ALLOWED


def _only_add(evaluation: ExplainEvaluation, place: Place, changes: Sequence[FactChange]) -> bool:
    """True for new relationships that cannot exclude anybody from a place. They need not be tried out."""
    excluding = exclusions_of(evaluation.plan, (place[0].type, place[1])).members
    return evaluation.overlay.fits_schema and all(
        one.adds and isinstance(one.fact, RelationTuple) and (one.fact.entity_type, one.fact.relation) not in excluding
        for one in changes
    )


async def _completed(evaluation: ExplainEvaluation, place: Place, changes: Changes) -> Sequence[Changes]:
    """The changes with those that they make necessary in turn, if that comes to an end."""
    for _ in range(_MAX_ATTEMPTS):
        further = await candidate_changes(Members(evaluation.changed(changes)), place, read_all=False)
        if not further or set(further[0]) <= set(changes):
            break
        changes = _sorted({*changes, *further[0]})
        if await _allows(evaluation, place, changes):
            return [changes]
    return []


async def _pruned(evaluation: ExplainEvaluation, place: Place, changes: Changes) -> Changes:
    """The changes without those that are not needed."""
    for change in changes if len(changes) > 1 else ():
        fewer = tuple(one for one in changes if one != change)
        if await _allows(evaluation, place, fewer):
            return await _pruned(evaluation, place, fewer)
    return changes


def _sorted(changes: Iterable[object]) -> Changes:
    return tuple(
        sorted((cast(FactChange, change) for change in changes), key=lambda change: (change.adds, str(change)))
    )

"""Finds the witness of an allowed check: the fewest facts that allow it by themselves."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import cast

from ringward.engine.decisions import ALLOWED, DENIED, Outcome
from ringward.engine.plan import cached_exclusions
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
    members_in,
)
from ringward.explain.search import IMPOSSIBLE, NOTHING_NEEDED, FactSet, Search, Sets
from ringward.model.check import Verdict
from ringward.model.errors import LimitExceeded

MAX_MEMBERS = 5_000
"""The limit on the relations and permissions that one explanation reads; each takes about 10 µs."""

MAX_AT_ONCE = 250
"""How many members of a wide frontier are read at a time, so that some path is read to its end within the limit."""


class ProofLeaves:
    """Implements ``Leaves`` for a search for proofs: each leaf needs the facts that give it its present outcome."""

    def __init__(self, members: Members) -> None:
        self._members = members

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """Return the fact itself if it is to be true; an absent fact is false without proof."""
        if fact.holds != wanted:
            return IMPOSSIBLE
        return (frozenset((fact.fact,)),) if wanted else NOTHING_NEEDED

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """Return the attributes that a rule read, if it has the wanted outcome."""
        return (frozenset(rule.attributes),) if rule.outcome == _outcome(wanted) else IMPOSSIBLE

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """Accept an unread member only as false, which needs no proof."""
        return NOTHING_NEEDED if not wanted and self._members.outcomes[place] == DENIED else IMPOSSIBLE


async def known_witness_of(members: Members, place: Place) -> tuple[Search, Sequence[Fact]] | None:
    """Return a witness like ``witness_of`` from what the check has already evaluated, or None if that is too little.

    A check tries the shortest paths first, so it ends before it has evaluated the longer ones.
    """
    search = await read_proofs(members, place)
    best = _best_proof(search, place)
    return (search, _facts(best)) if best is not None and await _is_enough(members, place, best) else None


async def witness_of(members: Members, place: Place, *, read_all: bool = False) -> tuple[Search, Sequence[Fact]]:
    """Return a search that has proofs of other members too, and the fewest facts that allow an allowed place.

    Args:
        read_all: Whether to read all paths, and not stop once no shorter one can be found.

    Raises:
        LimitExceeded: It would read more than ``MAX_MEMBERS``.
    """
    search = await read_proofs(members, place, read_all=read_all)
    best = _best_proof(search, place)
    if best is not None and await _is_enough(members, place, best):
        return search, _facts(best)
    # Some facts are needed only to keep an exclusion false, as ``verified`` is in ``member not (member not verified)``.
    # So read everything that counts, and prove the false members as well.
    await _read_everything(members, place)
    best = _best_proof(Search(members.read, ProofLeaves(members), max_sets=1, rank=rank_of_proof), place)
    if best is None or not await _is_enough(members, place, best):
        # As a last resort, all facts that were read: not minimal, but they are what the check was allowed with.
        best = frozenset(_all_facts(members))
    return search, _facts(best)


def rank_of_proof(facts: FactSet) -> tuple[object, ...]:
    """Return the sort key of a proof: its size, then its text, so that the result is deterministic."""
    return len(facts), sorted(map(str, facts))


async def read_proofs(members: Members, place: Place, *, read_all: bool = False) -> Search:
    """Read what allows the place, nearest first, until nothing unread can give a shorter proof."""
    links = {place: 0}  # how many relationships lead to each member
    frontier = [place]
    waiting: list[Place] = []
    reaches_subject = False
    while True:
        known = len(members.read)
        await members.explore(frontier)
        waiting = _following(members, frontier, links) + waiting[MAX_AT_ONCE:]
        frontier = waiting[:MAX_AT_ONCE]
        new = islice(members.read.values(), known, None)
        reaches_subject = reaches_subject or any(_is_proved_here(member.formula) for member in new)
        # No proof can exist before some path has reached a leaf that holds, so don't search yet.
        if frontier and not reaches_subject and len(members.read) + len(frontier) <= MAX_MEMBERS:
            continue
        search = Search(members.read, ProofLeaves(members), max_sets=1, rank=rank_of_proof)
        proofs = search.solve(place)
        # A proof through an unread member has at least the links that lead there, so it cannot be shorter.
        if not frontier or (proofs and not read_all and len(proofs[0]) <= min(links[one] for one in waiting)):
            return search
        if len(members.read) + len(frontier) > MAX_MEMBERS:
            if proofs:
                return search
            raise LimitExceeded(f"the explanation would read more than {MAX_MEMBERS} relations and permissions")


def _best_proof(search: Search, place: Place) -> FactSet | None:
    proofs = search.solve(place)
    return proofs[0] if proofs else None


def _is_proved_here(formula: Formula) -> bool:
    """Return whether a formula has a leaf that can end a proof without another member."""
    stack = [formula]
    while stack:
        match one := stack.pop():
            case StoredFact(holds=True) | RuleResult() | AllOf(()):
                return True
            case Leaf():
                stack.append(one.formula)
            case AnyOf() | AllOf():
                stack += one.operands
    return False


def _following(members: Members, frontier: Iterable[Place], links: dict[Place, int]) -> list[Place]:
    """Return the unread members that may prove those just read.

    Args:
        links: How many relationships lead to each member. New members are added.
    """
    following: list[Place] = []
    queue = deque(frontier)
    while queue:
        place = queue.popleft()
        for one in _holding(members, members.read[place].formula):
            if one.place not in links:
                links[one.place] = links[place] + (one.link is not None)
                (queue if one.place in members.read else following).append(one.place)
    return following


def _holding(members: Members, formula: Formula) -> Iterable[MemberOf]:
    """Yield the allowed members that count in favour of a formula."""
    match formula:
        case MemberOf(place) if members.outcomes[place] == ALLOWED:
            yield formula
        case AnyOf(operands) | AllOf(operands):
            for operand in operands:
                yield from _holding(members, operand)
        case Leaf(formula=inner):
            yield from _holding(members, inner)
        case Not(Not(inner)):
            yield from _holding(members, inner)


async def _read_everything(members: Members, place: Place) -> None:
    seen = {place}
    frontier = [place]
    while frontier:
        await members.explore(frontier)
        found = {one.place for parent in frontier for one in members_in(members.read[parent].formula)}
        frontier = [*await members.evaluation.reachable(sorted(found - seen))]
        seen.update(frontier)
        if len(seen) > MAX_MEMBERS:
            raise LimitExceeded(f"the explanation would read more than {MAX_MEMBERS} relations and permissions")


async def _is_enough(members: Members, place: Place, facts: FactSet) -> bool:
    """Return whether the facts allow the place when nothing else is stored."""
    evaluation = members.evaluation
    if cached_exclusions(evaluation.plan, (place[0].type, place[1])).are_plain:
        # No check is needed: what was denied behind a plain ``not`` stays denied when less is stored.
        return True
    answer = await evaluation.reduced_to(_facts(facts)).answer_about(place)
    return answer.outcome is Verdict.ALLOWED


def _all_facts(members: Members) -> Iterable[Fact]:
    stack = [member.formula for member in members.read.values()]
    while stack:
        match stack.pop():
            case StoredFact(fact, holds=True):
                yield fact
            case RuleResult(attributes=attributes):
                yield from attributes
            case AnyOf(operands) | AllOf(operands):
                stack += operands
            case Not(inner) | Leaf(formula=inner):
                stack.append(inner)
            case MemberOf(link=StoredFact(fact)):
                yield fact


def _facts(found: FactSet) -> list[Fact]:
    return sorted((cast(Fact, fact) for fact in found), key=str)


def _outcome(wanted: bool) -> Outcome:
    return ALLOWED if wanted else DENIED

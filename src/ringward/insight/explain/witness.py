"""Finds the fewest stored facts that allow something by themselves, whatever else is stored."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple, cast

from ringward.engine.decisions import ALLOWED, DENIED, Outcome
from ringward.engine.plan import Plan
from ringward.insight.explain.explanation import Fact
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
    members_in,
)
from ringward.insight.explain.search import IMPOSSIBLE, NOTHING_NEEDED, FactSet, Search, Sets
from ringward.model.check import Verdict
from ringward.model.errors import LimitExceeded
from ringward.schema.compiled import (
    Arrow,
    ComputedUserset,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)

MAX_MEMBERS = 5_000
"""Relations and permissions that one explanation reads, some 10 microseconds each."""

MAX_AT_ONCE = 250
"""Of a wider frontier so many are followed first, so that some way is read to its end within the limit."""


class Proof:
    """The leaves of a proof."""

    def __init__(self, members: Members) -> None:
        self._members = members

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """The fact itself, if it is to hold."""
        if fact.holds != wanted:
            return IMPOSSIBLE
        return (frozenset((fact.fact,)),) if wanted else NOTHING_NEEDED

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """The attributes that the rule saw."""
        return (frozenset(rule.attributes),) if rule.outcome == _outcome(wanted) else IMPOSSIBLE

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """Only what does not hold needs no proof."""
        return NOTHING_NEEDED if not wanted and self._members.outcomes[place] == DENIED else IMPOSSIBLE


async def known_witness_of(members: Members, place: Place) -> tuple[Search, Sequence[Fact]] | None:
    """As ``witness_of``, from what the check of the place has evaluated; None if that does not tell it.

    A check goes the shortest ways first, so it ends before it has evaluated the longer ones.
    """
    search = await read_proofs(members, place)
    (best, *_) = search.solve(place) or (None,)
    return (search, _facts(best)) if best is not None and await _is_enough(members, place, best) else None


async def witness_of(members: Members, place: Place, *, read_all: bool = False) -> tuple[Search, Sequence[Fact]]:
    """The fewest facts that allow a place, which is allowed; and the search, for what allows other members.

    read_all: whether to read all ways to it, not only as far as a shorter one may be found. Raises LimitExceeded.
    """
    search = await read_proofs(members, place, read_all=read_all)
    (best, *_) = search.solve(place) or (None,)
    if best is not None and await _is_enough(members, place, best):
        return search, _facts(best)
    # What is excluded may be kept from holding by facts, too. So all that counts is read, and proved either way.
    await _read_everything(members, place)
    (best, *_) = Search(members.read, Proof(members), most=1, rank=rank_of_proof).solve(place) or (None,)
    if best is None or not await _is_enough(members, place, best):
        best = frozenset(_all_facts(members))
    return search, _facts(best)


def rank_of_proof(facts: FactSet) -> tuple[object, ...]:
    """The fewest facts first, then by text, so that the result is the same each time."""
    return len(facts), sorted(map(str, facts))


async def read_proofs(members: Members, place: Place, *, read_all: bool = False) -> Search:
    """Read what allows the place, nearest first, until nothing unread can give a shorter proof."""
    links = {place: 0}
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
        if frontier and not reaches_subject and len(members.read) + len(frontier) <= MAX_MEMBERS:
            continue
        search = Search(members.read, Proof(members), most=1, rank=rank_of_proof)
        proofs = search.solve(place)
        if not frontier or (proofs and not read_all and len(proofs[0]) <= min(links[one] for one in waiting)):
            return search
        if len(members.read) + len(frontier) > MAX_MEMBERS:
            if proofs:
                return search
            raise LimitExceeded(f"the explanation would read more than {MAX_MEMBERS} relations and permissions")


def _is_proved_here(formula: Formula) -> bool:
    """False if a formula, or a part of it, can only be proved by other members."""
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
    """The unread members that may allow those just read; links: how many relationships lead to each."""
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
    """The members that a formula needs to hold, and that do."""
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
    evaluation = members.evaluation
    if evaluation.overlay.fits_schema and exclusions_of(evaluation.plan, (place[0].type, place[1])).are_plain:
        return True  # what was denied behind a ``not`` is denied as well if less is stored
    answer = await evaluation.reduced_to(_facts(facts)).answer_about(place)
    return answer.outcome is Verdict.ALLOWED


class Exclusions(NamedTuple):
    """What a relation or permission depends on behind a ``not``.

    members: relations and permissions, by (entity type, name). are_plain: True if there is no rule and no further
    ``not`` among it.
    """

    members: frozenset[tuple[str, str]]
    are_plain: bool


def exclusions_of(plan: Plan, member: tuple[str, str]) -> Exclusions:
    """What excludes a member of an entity type, given as (entity type, name); cached."""
    return plan.derived(_find_exclusions, member)


def _find_exclusions(plan: Plan, member: tuple[str, str]) -> Exclusions:
    schema = plan.schema
    seen: set[tuple[tuple[str, str], int]] = set()
    are_plain = True
    stack = [(member, 0)]
    while stack:
        one = stack.pop()
        (kind, name), negations = one
        definition = schema.entities.get(kind)
        if one in seen or definition is None:
            continue
        seen.add(one)
        usersets = (target for target in definition.relations.get(name, ()) if target.relation)
        stack += [((target.type, target.relation), negations) for target in usersets]
        for leaf, further in negated_leaves(definition.permissions[name]) if name in definition.permissions else ():
            negated = min(2, negations + further)
            are_plain = are_plain and not (negated > 1 or (negated and isinstance(leaf, RuleCall)))
            match leaf:
                case Arrow(relation, below):
                    ends = definition.relations[relation]
                    stack += [((kind, relation), negated), *(((end.type, below), negated) for end in ends)]
                case SubjectArrow(subject_type, below):
                    stack.append(((subject_type, below), negated))
                case ComputedUserset(below):
                    stack.append(((kind, below), negated))
    return Exclusions(frozenset(one for one, negations in seen if negations), are_plain)


def negated_leaves(rewrite: Rewrite, negations: int = 0) -> Iterator[tuple[RewriteLeaf, int]]:
    """The leaves of a rewrite, each with how many ``not`` stand before it."""
    if not isinstance(rewrite, SetOperation):
        yield rewrite, negations
        return
    for number, operand in enumerate(rewrite.operands):
        is_excluded = rewrite.operator is RewriteOperator.EXCLUSION and number > 0
        yield from negated_leaves(operand, negations + is_excluded)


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

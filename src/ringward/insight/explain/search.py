"""Finds the smallest sets of facts that prove a formula, or of changes that would make it true or false.

Each member gets its best few sets, made of those of the members it refers to, again and again until nothing changes.
What it takes to be true starts as impossible and what it takes to be false as nothing. So members that refer to each
other add nothing to each other, as in the semantics of checks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import product
from typing import Protocol

from ringward.insight.explain.explanation import Fact, FactChange
from ringward.insight.explain.members import (
    AllOf,
    AnyOf,
    Formula,
    Leaf,
    MemberOf,
    Not,
    Place,
    ReadMember,
    RuleResult,
    StoredFact,
)

FactSet = frozenset[Fact | FactChange]
Sets = Sequence[FactSet]
"""Sets any of which will do, the best first; none if nothing will."""

NOTHING_NEEDED: Sets = (frozenset(),)
IMPOSSIBLE: Sets = ()

_MAX_ROUNDS = 50
_MAX_TURNS = 8  # each passes one more exclusion within an exclusion


_Side = tuple[Place, bool]  # a member, and whether it is to be true or false


class Leaves(Protocol):
    """What the leaves of formulas take. wanted: whether the leaf is to be true or to be false."""

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """The sets for a stored fact."""

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """The sets for a rule."""

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """The sets for a member that has not been read."""


class Search:
    """The best sets for each member. most: how many sets to keep for each. rank: orders sets; lower is better."""

    def __init__(
        self,
        members: Mapping[Place, ReadMember],
        leaves: Leaves,
        *,
        most: int,
        rank: Callable[[FactSet], tuple[object, ...]],
    ) -> None:
        self._members = members
        self._leaves = leaves
        self._most = most
        self._rank = lru_cache(maxsize=None)(rank)
        self._found: dict[tuple[Place, bool], Sets] = {}

    def __repr__(self) -> str:
        return f"<Search among {len(self._members)} members>"

    def solve(self, place: Place, *, wanted: bool = True) -> Sets:
        """The best sets for a member."""
        lowest_first, refer_to_each_other = self._needed((place, wanted))
        if refer_to_each_other:
            self._alternate(lowest_first)
        else:
            self._update(lowest_first)
        return self._of_member(place, wanted=wanted)

    def _alternate(self, sides: Sequence[_Side]) -> None:
        """Settle what is to be false, then what is to be true, in turns.

        Sets for being false are too hopeful until they have settled, and a cycle of true members would keep such a set.
        """
        false, true = ([one for one in sides if one[1] is wanted] for wanted in (False, True))
        for _ in range(_MAX_TURNS if false else 1):
            for one in false:
                self._found.pop(one, None)
            self._settle(false)
            if not self._settle(true):
                return

    def _settle(self, sides: Sequence[_Side]) -> bool:
        """Update until nothing changes; True if anything did."""
        rounds = 0
        while rounds < _MAX_ROUNDS and self._update(sides):
            rounds += 1
        return rounds > 0

    def _update(self, sides: Iterable[_Side]) -> bool:
        changed = False
        for place, wanted in sides:
            found = self.sets(self._members[place].formula, wanted=wanted)
            if found != self._of_member(place, wanted=wanted):
                self._found[place, wanted] = found
                changed = True
        return changed

    def _needed(self, root: _Side) -> tuple[Sequence[_Side], bool]:
        """What the sets of a member are made of, those referred to first; and whether any refer to each other."""
        done: dict[_Side, bool] = {}  # False while what it refers to is being visited
        in_cycle = False
        stack = [root]
        order: list[_Side] = []
        while stack:
            one = stack[-1]
            if one in done or one[0] not in self._members:
                stack.pop()
                if done.get(one) is False:
                    done[one] = True
                    order.append(one)
                continue
            done[one] = False
            for below in _sides(self._members[one[0]].formula, wanted=one[1]):
                in_cycle = in_cycle or done.get(below) is False
                if below not in done:
                    stack.append(below)
        return order, in_cycle

    def sets(self, formula: Formula, *, wanted: bool) -> Sets:
        """The best sets for a formula, by those found for members so far."""
        while isinstance(formula, Leaf):
            formula = formula.formula
        match formula:  # the most frequent first
            case MemberOf(place, link):
                found = self._of_member(place, wanted=wanted)
                if link is None:
                    return found
                pair = (self._leaves.fact(link, wanted=wanted), found)
                return self._all(pair) if wanted else self._any(pair)
            case AnyOf(operands) | AllOf(operands):
                parts = [self.sets(operand, wanted=wanted) for operand in operands]
                return self._any(parts) if isinstance(formula, AnyOf) == wanted else self._all(parts)
            case StoredFact():
                return self._leaves.fact(formula, wanted=wanted)
            case RuleResult():
                return self._leaves.rule(formula, wanted=wanted)
            case Not(operand):
                return self.sets(operand, wanted=not wanted)

    def _of_member(self, place: Place, *, wanted: bool) -> Sets:
        if place not in self._members:
            return self._leaves.unread(place, wanted=wanted)
        return self._found.get((place, wanted), IMPOSSIBLE if wanted else NOTHING_NEEDED)

    def _any(self, alternatives: Iterable[Sets]) -> Sets:
        found = {one for sets in alternatives for one in sets}
        return NOTHING_NEEDED if frozenset() in found else self._best(found)

    def _all(self, parts: Iterable[Sets]) -> Sets:
        joined: Sets = NOTHING_NEEDED
        for sets in parts:
            if not sets:
                return IMPOSSIBLE
            if sets != NOTHING_NEEDED:
                joined = self._best({one | other for one, other in product(joined, sets)})
        return joined

    def _best(self, sets: set[FactSet]) -> Sets:
        if len(sets) <= 1:
            return tuple(sets)
        return tuple(sorted(sets, key=self._rank)[: self._most])


def _sides(formula: Formula, *, wanted: bool) -> Iterator[_Side]:
    """The members a formula refers to, each as it is to come out."""
    stack = [(formula, wanted)]
    while stack:
        one, side = stack.pop()
        match one:  # the most frequent first
            case MemberOf():
                yield one.place, side
            case Leaf():
                stack.append((one.formula, side))
            case AnyOf() | AllOf():
                stack += [(operand, side) for operand in reversed(one.operands)]
            case Not():
                stack.append((one.operand, not side))

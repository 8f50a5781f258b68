"""Finds the smallest sets of facts that prove a formula, or of changes that would make it true or false.

This is a fixed-point iteration: each member's best few sets are combined from those of the members that it refers to,
until nothing changes. Being true starts as impossible, and being false as needing nothing. So members on a cycle do not
prove each other, as in the semantics of checks.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import product
from typing import Protocol

from ringward.explain.members import (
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

FactSet = frozenset[Hashable]
"""What ``Leaves`` puts into a set: facts, changes of facts, or results of rules."""

Sets = Sequence[FactSet]
"""Alternative sets, each of which is enough, the best first; empty if none is."""

NOTHING_NEEDED: Sets = (frozenset(),)
IMPOSSIBLE: Sets = ()

_MAX_ROUNDS = 50
_MAX_PASSES = 8  # each resolves one more level of nested exclusions


_Goal = tuple[Place, bool]  # a member, and whether it is to be true or false


class Leaves(Protocol):
    """Says which sets the leaves of formulas need.

    In each method, ``wanted`` is whether the leaf is to be true or false.
    """

    def fact(self, fact: StoredFact, *, wanted: bool) -> Sets:
        """Return the sets for a stored fact."""

    def rule(self, rule: RuleResult, *, wanted: bool) -> Sets:
        """Return the sets for a rule call."""

    def unread(self, place: Place, *, wanted: bool) -> Sets:
        """Return the sets for a member that has not been read."""


class Search:
    """Finds the best sets for each member.

    Args:
        max_sets: How many sets to keep for each member.
        rank: The sort key of sets; lower is better.
    """

    def __init__(
        self,
        members: Mapping[Place, ReadMember],
        leaves: Leaves,
        *,
        max_sets: int,
        rank: Callable[[FactSet], tuple[object, ...]],
    ) -> None:
        self._members = members
        self._leaves = leaves
        self._max_sets = max_sets
        self._rank = lru_cache(maxsize=None)(rank)
        self._found: dict[tuple[Place, bool], Sets] = {}

    def __repr__(self) -> str:
        return f"<Search among {len(self._members)} members>"

    def solve(self, place: Place, *, wanted: bool = True) -> Sets:
        """Return the best sets for a member."""
        lowest_first, has_cycle = self._goals_below((place, wanted))
        # Without a cycle, one pass in dependency order reaches the fixed point.
        if has_cycle:
            self._alternate(lowest_first)
        else:
            self._update(lowest_first)
        return self._of_member(place, wanted=wanted)

    def _alternate(self, goals: Sequence[_Goal]) -> None:
        """Solve goals that depend on each other: first the false goals to their fixed point, then the true, and repeat.

        A false goal starts as needing nothing, so its sets are too small until they have converged. If true goals were
        updated meanwhile, they would take over such a set, and a cycle of them would never drop it.
        """
        false_goals = [(place, wanted) for place, wanted in goals if not wanted]
        true_goals = [(place, wanted) for place, wanted in goals if wanted]
        for _ in range(_MAX_PASSES if false_goals else 1):
            for one in false_goals:
                self._found.pop(one, None)
            self._settle(false_goals)
            if not self._settle(true_goals):
                return

    def _settle(self, goals: Sequence[_Goal]) -> bool:
        """Update until nothing changes, and return whether anything did."""
        rounds = 0
        while rounds < _MAX_ROUNDS and self._update(goals):
            rounds += 1
        return rounds > 0

    def _update(self, goals: Iterable[_Goal]) -> bool:
        changed = False
        for place, wanted in goals:
            found = self.sets(self._members[place].formula, wanted=wanted)
            if found != self._of_member(place, wanted=wanted):
                self._found[place, wanted] = found
                changed = True
        return changed

    def _goals_below(self, root: _Goal) -> tuple[Sequence[_Goal], bool]:
        """Return the goals that a root depends on, in post-order, and whether they have a cycle."""
        done: dict[_Goal, bool] = {}  # False while its operands are being visited
        in_cycle = False
        stack = [root]
        order: list[_Goal] = []
        while stack:
            one = stack[-1]
            if one in done or one[0] not in self._members:
                stack.pop()
                if done.get(one) is False:
                    done[one] = True
                    order.append(one)
                continue
            done[one] = False
            for below in _goals_in(self._members[one[0]].formula, wanted=one[1]):
                in_cycle = in_cycle or done.get(below) is False
                if below not in done:
                    stack.append(below)
        return order, in_cycle

    def sets(self, formula: Formula, *, wanted: bool) -> Sets:
        """Return the best sets for a formula, given those found for members so far."""
        while isinstance(formula, Leaf):
            formula = formula.formula
        match formula:  # the most frequent cases first
            case MemberOf(place, link):
                found = self._of_member(place, wanted=wanted)
                if link is None:
                    return found
                pair = (self._leaves.fact(link, wanted=wanted), found)
                # To be true, both the link and the member must be. To be false, either is enough.
                return self._all(pair) if wanted else self._any(pair)
            case AnyOf(operands) | AllOf(operands):
                parts = [self.sets(operand, wanted=wanted) for operand in operands]
                # A true union and a false intersection need one operand; the other two cases need all.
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
        return tuple(sorted(sets, key=self._rank)[: self._max_sets])


def _goals_in(formula: Formula, *, wanted: bool) -> Iterator[_Goal]:
    """Yield the members that a formula refers to, each with the outcome that is wanted of it."""
    stack = [(formula, wanted)]
    while stack:
        one, is_wanted = stack.pop()
        match one:  # the most frequent cases first
            case MemberOf():
                yield one.place, is_wanted
            case Leaf():
                stack.append((one.formula, is_wanted))
            case AnyOf() | AllOf():
                stack += [(operand, is_wanted) for operand in reversed(one.operands)]
            case Not():
                stack.append((one.operand, not is_wanted))

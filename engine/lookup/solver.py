"""Solves equations over sets of subjects: the least solution, and the well-founded one where there are exclusions.

Places on common cycles are solved together, after all places they lead to. Their sets grow from nobody until nothing
changes. With an exclusion on the cycle, both ends of every extent are approached in turns: the possible subjects grow
while the excluded ones count as the certain ones only, then the certain subjects while the excluded ones count as all
possible ones. Subjects that remain between the two have no answer. ``settle_cycles`` in ``engine/check/gates.py`` does
the same for one subject. Source: Van Gelder, The Alternating Fixpoint of Logic Programs with Negation, 1993.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from ringward.engine.lookup.equations import (
    NOBODY,
    NONE,
    CombinedSets,
    DirectSubjects,
    Equation,
    Equations,
    Extent,
    Place,
    SetReference,
    SubjectSet,
    intersection,
    union,
)
from ringward.model.turns import give_way
from ringward.schema.components import components

Holding = Mapping[DirectSubjects, frozenset[str]]
"""The subjects that relations hold directly, within the window that is solved."""

_CERTAIN, _POSSIBLE = range(2)  # the ends of an Extent
_EQUATIONS_PER_TURN = 200


class Solver:
    """Solves one set of equations, again for each window."""

    def __init__(self, equations: Equations) -> None:
        self._equations = equations.by_place
        successors = {place: tuple(_references(equation)) for place, equation in self._equations.items()}
        self._order = list(components(successors))
        self._in_cycles = {
            place
            for component in self._order
            for place in component
            if len(component) > 1 or place in successors[place]
        }

    async def at(self, wanted: Place, holding: Holding) -> Extent:
        """The set at a place; NONE if it has no equation."""
        found: dict[Place, Extent] = {}
        for number, component in enumerate(self._order, 1):
            if component[0] in self._in_cycles:
                await self._solve(component, _Evaluation(self._equations, found, holding))
            else:
                (place,) = component
                found[place] = _Evaluation(self._equations, found, holding).extent(self._equations[place])
            if number % _EQUATIONS_PER_TURN == 0:
                await give_way()
        return found.get(wanted, NONE)

    async def _solve(self, component: Sequence[Place], evaluation: _Evaluation) -> None:
        certain: dict[Place, SubjectSet] = dict.fromkeys(component, NOBODY)
        while True:
            possible = await evaluation.grown(component, _POSSIBLE, excluded=certain)
            raised = await evaluation.grown(component, _CERTAIN, excluded=possible)
            if raised == certain:
                break
            certain = raised
        evaluation.found.update({place: Extent(certain[place], possible[place]) for place in component})


class _Evaluation:
    """Evaluates equations with the sets found for the places they lead to."""

    def __init__(self, equations: Mapping[Place, Equation], found: dict[Place, Extent], holding: Holding) -> None:
        self._equations = equations
        self.found = found
        self._holding = holding
        self._has_met_undecided = False  # until then, both ends of an extent are the same

    def extent(self, equation: Equation) -> Extent:
        """The extent of an equation all of whose places are found."""
        certain = self._side(equation, _CERTAIN, {}, {})
        return Extent(certain, self._side(equation, _POSSIBLE, {}, {}) if self._has_met_undecided else certain)

    async def grown(
        self, component: Sequence[Place], side: int, *, excluded: Mapping[Place, SubjectSet]
    ) -> dict[Place, SubjectSet]:
        """One side of the sets of a component, grown from nobody; in exclusions its places count as ``excluded``."""
        growing: dict[Place, SubjectSet] = dict.fromkeys(component, NOBODY)
        dependents: dict[Place, list[Place]] = {place: [] for place in component}
        for place in component:
            for below in _references(self._equations[place]):
                if below in dependents:
                    dependents[below].append(place)
        waiting = dict.fromkeys(component)
        evaluated = 0
        while waiting:
            place, _ = waiting.popitem()
            value = self._side(self._equations[place], side, growing, excluded)
            if value != growing[place]:
                growing[place] = value
                waiting.update(dict.fromkeys(dependents[place]))
            evaluated += 1
            if evaluated % _EQUATIONS_PER_TURN == 0:
                await give_way()
        return growing

    def _side(
        self,
        equation: Equation,
        side: int,
        growing: Mapping[Place, SubjectSet],
        excluded: Mapping[Place, SubjectSet],
    ) -> SubjectSet:
        match equation:
            case Extent():
                return self._end(equation, side)
            case DirectSubjects():
                return SubjectSet(self._holding[equation])
            case SetReference(place):
                value = growing.get(place)
                return self._end(self.found[place], side) if value is None else value
            case CombinedSets(is_union, operands, excluded_operands):
                parts = [self._side(operand, side, growing, excluded) for operand in operands]
                parts += [self._side(one, 1 - side, excluded, excluded).complement() for one in excluded_operands]
                return union(parts) if is_union else intersection(parts)

    def _end(self, extent: Extent, side: int) -> SubjectSet:
        self._has_met_undecided |= extent.certain is not extent.possible
        return extent[side]


def _references(equation: Equation) -> Iterator[Place]:
    match equation:
        case SetReference(place):
            yield place
        case CombinedSets(_, operands, excluded):
            for part in (*operands, *excluded):
                yield from _references(part)
        case _:
            pass

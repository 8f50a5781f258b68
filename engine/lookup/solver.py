"""Solves equations over sets of subjects: the least solution, and the well-founded one where there are exclusions.

Each set has two *sides*: the subjects that are certainly in it, and those that possibly are. Places on common cycles
are solved together, after all places they lead to. Their sets start empty and grow until nothing changes.

With an exclusion on the cycle, two passes alternate. The first grows the possible side, excluding only the certain
subjects. The second grows the certain side, excluding all possible subjects. Subjects that end up possible but not
certain have no answer. ``settle_cycles`` in ``engine/check/gates.py`` does the same for one subject.
Source: Van Gelder, The Alternating Fixpoint of Logic Programs with Negation, 1993.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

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
    SubjectIds,
    intersection,
    union,
)
from ringward.model.turns import give_way
from ringward.schema.components import components

_CERTAIN, _POSSIBLE = range(2)  # the indexes of the two sides in an Extent
_EQUATIONS_PER_SLICE = 25


@dataclass(frozen=True, slots=True)
class SetAlgebra[S]:
    """The operations of one representation of sets of subjects.

    Attributes:
        convert: Converts ids to that representation.
    """

    convert: Callable[[SubjectIds], S]
    union: Callable[[Sequence[S]], S]
    intersection: Callable[[Sequence[S]], S]
    complement: Callable[[S], S]


_OF_IDS = SetAlgebra(lambda subjects: subjects, union, intersection, SubjectIds.complement)


class Solver:
    """Solves one set of equations, again for each window."""

    def __init__(self, equations: Equations) -> None:
        self._equations = equations.by_place
        self._order: list[tuple[Sequence[Place], bool]] = []

    async def at(self, wanted: Place, holding: Mapping[DirectSubjects, frozenset[str]]) -> Extent:
        """Return the set at a place; NONE if it has no equation.

        Args:
            holding: The direct subjects of each relation within the window.
        """
        found: dict[Place, tuple[SubjectIds, SubjectIds]] = {}
        await self.solve(_OF_IDS, lambda direct: SubjectIds(holding[direct]), found)
        return Extent(*found.get(wanted, NONE))

    async def solve[S](
        self, algebra: SetAlgebra[S], holding: Callable[[DirectSubjects], S], found: dict[Place, tuple[S, S]]
    ) -> None:
        """Add the certain and possible subjects of each place to ``found``, which has the places solved before."""
        self._order = self._order or await self._sort()
        evaluation = _EquationEvaluation(self._equations, found, holding, algebra)
        for number, (component, is_cycle) in enumerate(self._order, 1):
            if is_cycle:
                await evaluation.solve_cycle(component)
            else:
                evaluation.solve(*component)
            if number % _EQUATIONS_PER_SLICE == 0:
                await give_way()

    async def _sort(self) -> list[tuple[Sequence[Place], bool]]:
        """Return the strongly connected components, each after those it refers to, and with whether it is a cycle."""
        successors: dict[Place, list[Place]] = {}
        for place, equation in self._equations.items():
            successors[place] = [below for below in _references(equation) if below in self._equations]
            if len(successors) % _EQUATIONS_PER_SLICE == 0:
                await give_way()
        order: list[tuple[Sequence[Place], bool]] = []
        for component in components(successors):
            order.append((component, len(component) > 1 or component[0] in successors[component[0]]))
            if len(order) % _EQUATIONS_PER_SLICE == 0:
                await give_way()
        return order


@dataclass(slots=True)
class _EquationEvaluation[S]:
    """Evaluates equations with the sets found for the places they lead to."""

    _equations: Mapping[Place, Equation]
    _found: dict[Place, tuple[S, S]]
    _holding: Callable[[DirectSubjects], S]
    _algebra: SetAlgebra[S]
    _has_met_undecided: bool = False  # while False, both sides are equal, so one evaluation is enough

    def solve(self, place: Place) -> None:
        """Solve a place that is on no cycle."""
        equation = self._equations[place]
        self._has_met_undecided = False
        certain = self._side(equation, _CERTAIN, {}, {})
        possible = self._side(equation, _POSSIBLE, {}, {}) if self._has_met_undecided else certain
        self._found[place] = certain, possible

    async def solve_cycle(self, component: Sequence[Place]) -> None:
        """Solve the places of one strongly connected component, by the alternating fixpoint."""
        certain = dict.fromkeys(component, self._algebra.convert(NOBODY))
        while True:
            possible = await self._least_fixed_point(component, _POSSIBLE, excluded=certain)
            raised = await self._least_fixed_point(component, _CERTAIN, excluded=possible)
            if raised == certain:
                break
            certain = raised
        self._found.update({place: (certain[place], possible[place]) for place in component})

    async def _least_fixed_point(
        self, component: Sequence[Place], side: int, *, excluded: Mapping[Place, S]
    ) -> dict[Place, S]:
        """Return the least fixed point of one side of a component's sets.

        Args:
            side: ``_CERTAIN`` or ``_POSSIBLE``.
            excluded: The fixed sets that the component's places have where they are excluded.
        """
        growing = dict.fromkeys(component, self._algebra.convert(NOBODY))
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
            if evaluated % _EQUATIONS_PER_SLICE == 0:
                await give_way()
        return growing

    def _side(self, equation: Equation, side: int, growing: Mapping[Place, S], excluded: Mapping[Place, S]) -> S:
        algebra = self._algebra
        if isinstance(equation, SetReference):
            if (value := growing.get(equation.place)) is not None:
                return value
            extent = self._found[equation.place]
            self._has_met_undecided |= extent[_CERTAIN] is not extent[_POSSIBLE]
            return extent[side]
        if isinstance(equation, CombinedSets):
            parts = [self._side(operand, side, growing, excluded) for operand in equation.operands]
            # A complement swaps the sides: a subject is certainly outside a set only if it is not possibly in it.
            parts += [algebra.complement(self._side(one, 1 - side, excluded, excluded)) for one in equation.excluded]
            return algebra.union(parts) if equation.is_union else algebra.intersection(parts)
        if isinstance(equation, DirectSubjects):
            return self._holding(equation)
        self._has_met_undecided |= equation.certain is not equation.possible
        return algebra.convert(equation[side])


def _references(equation: Equation) -> Iterator[Place]:
    if isinstance(equation, SetReference):
        yield equation.place
    elif isinstance(equation, CombinedSets):
        for part in (*equation.operands, *equation.excluded):
            yield from _references(part)

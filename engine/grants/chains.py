"""Gives each relationship and condition of a graph its effect, flags, period and chain.

There can be exponentially many chains to a place, so only the best ones are kept, as in a multi-criteria shortest path
search. One chain *covers* another if it has the same effect, no further flag and no further gate (see gates.py), and
lasts at least as long. The search is breadth first, so of equal chains the shortest is kept.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ringward.engine.check.reads import Place
from ringward.engine.grants.gates import Gate, Gates, gates_in
from ringward.engine.grants.graph import GrantEdge, GrantGraph
from ringward.engine.grants.rows import ADVICE
from ringward.engine.grants.values import Chain, Grant, GrantEffect
from ringward.model.errors import LimitExceeded
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.turns import give_way

MAX_CHAIN = 1_000
"""The relationships of one chain. A grant must fit into a response."""

MAX_STEPS = 1_000_000
"""The chains that one list may try or compare, in a few seconds."""

MAX_ALTERNATIVES = 8
"""The chains to one place that are kept only for their gates. Each level of a hierarchy could double their number."""

_MAX_GATES = 32  # that are remembered of one chain
_STEPS_PER_SLICE = 200


class _Way(NamedTuple):
    """A chain, and what it makes of the grants at its end; all but the gates are fields of a ``Grant``."""

    effect: GrantEffect
    is_partial: bool
    is_bannable: bool
    period: Period
    chain: Chain | None
    gates: frozenset[Gate] = frozenset()

    def covers(self, other: _Way) -> bool:
        return self.covers_but_for_gates(other) and self.gates <= other.gates

    def covers_but_for_gates(self, other: _Way) -> bool:
        has_no_further_flag = self.is_partial <= other.is_partial and self.is_bannable <= other.is_bannable
        return self.effect is other.effect and has_no_further_flag and self.period.covers(other.period)


async def grants_in(graph: GrantGraph, root: Place) -> list[Grant]:
    """Return the grants that a place of a graph leads to, the nearest places first.

    Raises LimitExceeded for a chain that is too long, or too many chains.
    """
    search = _ChainSearch(graph, await gates_in(graph, root))
    grants = []
    for place, ways in (await search.best_ways(root)).items():
        for grant in search.grants_at(place, ways):
            grants.append(grant)
            if search.is_slice_over():
                await give_way()
    return grants


class _ChainSearch:
    def __init__(self, graph: GrantGraph, gates: Gates) -> None:
        self._graph = graph
        self._gates = gates
        self._steps = 0
        self._slice_ends = _STEPS_PER_SLICE

    async def best_ways(self, root: Place) -> dict[Place, list[_Way]]:
        """Return for each place the ways that no other one covers."""
        best: dict[Place, list[_Way]] = {}
        queue = deque([(root, _Way(GrantEffect.GRANT, False, False, ALWAYS, None))])
        while queue:
            place, way = queue.popleft()
            if self.is_slice_over():
                await give_way()
            if not self._keep(way, best.setdefault(place, [])):
                continue
            if way.chain and way.chain.length > MAX_CHAIN:
                raise LimitExceeded(f"grants are inherited through more than {MAX_CHAIN} relationships")
            within: list[tuple[Place, _Way]] = []
            for edge in self._graph.edges.get(place, ()):
                if further := self._along(way, place, edge):
                    (queue if edge.link else within).append((edge.target, further))
                if self.is_slice_over():
                    await give_way()
            # A step within an entity does not lengthen the chain, so it comes before those that do.
            queue.extendleft(reversed(within))
        return best

    def grants_at(self, place: Place, ways: Sequence[_Way]) -> Iterator[Grant]:
        """Yield the grants of a relation or a condition."""
        graph = self._graph
        entity = EntityRef(*place[:2])
        name = place[2]
        if self._gates and len(ways) > 1:
            ways = _distinct(ways)
        if place in graph.conditions:
            yield from (Grant(entity, name, None, *way[:-1]) for way in ways)
        for subject in graph.subjects_at(place):
            own = graph.period_of(RelationTuple(*place, *subject)) if graph.has_periods else ALWAYS
            for way in ways if own == ALWAYS else self._within(own, ways):
                yield Grant(entity, name, subject, *way[:-1])

    def is_slice_over(self) -> bool:
        """Count a step, and return whether it is time to let other tasks run."""
        self._steps += 1
        if self._steps < self._slice_ends:
            return False
        if self._steps > MAX_STEPS:
            raise LimitExceeded(f"too many different chains lead to the grants of the permission; {ADVICE}")
        self._slice_ends = self._steps + _STEPS_PER_SLICE
        return True

    def _along(self, way: _Way, place: Place, edge: GrantEdge) -> _Way | None:
        """Return a way that goes on along an edge; None if its relationships never hold together."""
        effect, is_partial, is_bannable, period, chain, gates = way
        position = edge.position
        if position.negations:
            is_ban = (effect is GrantEffect.BAN) != (position.negations % 2 == 1)
            effect = GrantEffect.BAN if is_ban else GrantEffect.EXCEPTION
            is_partial = is_bannable = False
            gates = frozenset()
        if self._gates and len(gates) < _MAX_GATES and (passed := self._gates.get((place, position))):
            gates |= passed
        if edge.link:
            if (common := period.intersection(self._graph.period_of(edge.link))) is None:
                return None
            period = common
            chain = Chain(str(edge.link), chain, chain.length + 1 if chain else 1)
        return _Way(
            effect, is_partial or position.is_partial, is_bannable or position.is_bannable, period, chain, gates
        )

    def _within(self, period: Period, ways: Sequence[_Way]) -> list[_Way]:
        """Return the best ways to a relationship that has a period of its own."""
        best: list[_Way] = []
        for way in ways:
            self._steps += 1
            if (common := way.period.intersection(period)) is not None:
                self._keep(way._replace(period=common), best)
        return best

    def _keep(self, way: _Way, best: list[_Way]) -> bool:
        """Add a way to the best ones unless one of them covers it, and return whether it was added."""
        if best:
            self._steps += len(best)
            if any(other.covers(way) for other in best):
                return False
            others = [other for other in best if not way.covers(other)]
            if sum(other.covers_but_for_gates(way) for other in others) >= MAX_ALTERNATIVES:
                return False
            best[:] = others
        best.append(way)
        return True


def _distinct(ways: Sequence[_Way]) -> list[_Way]:
    """Return the ways without those that add nothing to another one with the same relationships."""
    best: dict[tuple[str, ...], list[_Way]] = {}
    for way in ways:
        alike = best.setdefault(tuple(way.chain.links()) if way.chain else (), [])
        if not any(other.covers_but_for_gates(way) for other in alike):
            alike[:] = [*(other for other in alike if not way.covers_but_for_gates(other)), way]
    return [way for alike in best.values() for way in alike]

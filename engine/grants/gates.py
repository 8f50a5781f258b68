"""Finds the bans and conditions that each step of a graph must pass, so that chains can be told apart by them.

In ``(viewer or parent.view) not banned``, the step to a parent passes the *gate* ``banned``. In ``parent.view and
member`` it passes ``member``. Two gates are the same if they lead to the same stored rows, as with a ban that two
folders inherit from their parent. A ``not`` that leads to nothing is no gate.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator

from ringward.engine.check.reads import Place
from ringward.engine.grants.graph import GrantGraph, LeafPosition
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.schema.compiled import RewriteOperator

type Gate = tuple[RewriteOperator, int]
"""The operator beside which it stands, and the number of what it leads to."""

type Gates = dict[tuple[Place, LeafPosition], frozenset[Gate]]

_NOTHING = 0
_TRUE_ATTRIBUTE = 1  # one is as good as another
_STEPS_PER_SLICE = 200


async def gates_in(graph: GrantGraph, root: Place) -> Gates:
    """Return the gates of the steps from each permission and position; none if no choice of chains depends on them."""
    if graph.has_subject or not await _has_alternatives(graph):
        return {}
    contents = _Contents(graph)
    await contents.number_from(root)
    gates: Gates = {}
    async for places in in_slices([*graph.edges], _STEPS_PER_SLICE):
        for place in places:
            targets: defaultdict[LeafPosition, set[int]] = defaultdict(set)
            for edge in graph.edges[place]:
                targets[edge.position].add(contents.numbers[edge.target])
            for position in targets:
                if position.is_partial or position.is_bannable:
                    gates[place, position] = frozenset(_gates_at(position, targets, contents))
    return gates


async def _has_alternatives(graph: GrantGraph) -> bool:
    """Return whether two relationships lead to the same entity."""
    first: dict[tuple[str, str], RelationTuple] = {}
    for edges in graph.edges.values():
        async for some in in_slices(edges, _STEPS_PER_SLICE):
            if any(edge.link and first.setdefault(edge.target[:2], edge.link) != edge.link for edge in some):
                return True
    return False


def _gates_at(position: LeafPosition, targets: dict[LeafPosition, set[int]], contents: _Contents) -> Iterator[Gate]:
    """Yield a gate for each other operand of the ``and`` and ``not`` around a leaf, within its last negation."""
    for depth, (operator, own) in reversed([*enumerate(position.path)]):
        if operator is RewriteOperator.EXCLUSION and own:
            return
        if operator is RewriteOperator.UNION:
            continue
        operands: defaultdict[int, set[int]] = defaultdict(set)
        for other, numbers in targets.items():
            if other.path[:depth] == position.path[:depth] and other.path[depth][1] != own:
                operands[other.path[depth][1]] |= numbers
        for number in map(contents.union, operands.values()):
            if number != _NOTHING or operator is RewriteOperator.INTERSECTION:
                yield operator, number


class _Contents:
    """Numbers the places, so that those with the same number lead to the same rows and conditions."""

    def __init__(self, graph: GrantGraph) -> None:
        self.numbers: dict[Place, int] = {}
        self._graph = graph
        self._known: dict[Hashable, int] = {}

    async def number_from(self, root: Place) -> None:
        """Give a number to all that a place leads to, depth first."""
        stack = [(root, False)]
        steps = 0
        while stack:
            place, is_leaving = stack.pop()
            edges = self._graph.edges.get(place)
            if is_leaving:
                self.numbers[place] = self.union(self.numbers[edge.target] for edge in edges or ())
            elif place not in self.numbers:
                # A permission keeps this number only within a cycle that leads back to it.
                self.numbers[place] = self._of_end(place) if edges is None else self._number(place)
                if edges is not None:
                    stack += [(place, True), *((edge.target, False) for edge in edges)]
            steps += 1
            if steps % _STEPS_PER_SLICE == 0:
                await give_way()

    def union(self, numbers: Iterable[int]) -> int:
        """Return the number for all that some numbers stand for."""
        parts = frozenset(numbers) - {_NOTHING}
        return self._number(parts) if len(parts) > 1 else next(iter(parts), _NOTHING)

    def _of_end(self, place: Place) -> int:
        if place in self._graph.conditions:
            return _TRUE_ATTRIBUTE if place[2].isidentifier() else self._number(place)
        return self._number(place) if self._graph.subjects_at(place) else _NOTHING

    def _number(self, content: Hashable) -> int:
        return self._known.setdefault(content, _TRUE_ATTRIBUTE + 1 + len(self._known))

"""Finds the strongly connected components of a graph.

It takes one pass, with an explicit stack since chains may be long.
Source: Tarjan, Depth-first search and linear graph algorithms, 1972.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass


def components[N: Hashable](successors: Mapping[N, Iterable[N]]) -> Iterator[list[N]]:
    """Yield each component after all components that it leads to.

    Every successor must also be a key of ``successors``.
    """
    numbers: dict[N, int] = {}
    waiting: dict[N, None] = {}  # visited, component not yet known; in order of visit
    for root in successors:
        if root in numbers:
            continue
        trail = [_enter(root, successors, numbers, waiting)]
        while trail:
            visit = trail[-1]
            following = next(visit.successors, None)
            if following is None:
                trail.pop()
                if trail:
                    trail[-1].lowest = min(trail[-1].lowest, visit.lowest)
                if visit.lowest == numbers[visit.node]:
                    # Nothing below this node leads back above it, so it is the root of a component.
                    yield _leave(visit.node, waiting)
            elif following not in numbers:
                trail.append(_enter(following, successors, numbers, waiting))
            elif following in waiting:
                visit.lowest = min(visit.lowest, numbers[following])


@dataclass(slots=True)
class _Visit[N: Hashable]:
    """One frame of the depth-first search.

    Attributes:
        lowest: Tarjan's lowlink: the lowest number of a waiting node that is known to be reachable from this one.
    """

    node: N
    successors: Iterator[N]
    lowest: int


def _enter[N: Hashable](
    node: N, successors: Mapping[N, Iterable[N]], numbers: dict[N, int], waiting: dict[N, None]
) -> _Visit[N]:
    number = numbers[node] = len(numbers)
    waiting[node] = None
    return _Visit(node, iter(successors[node]), number)


def _leave[N: Hashable](root: N, waiting: dict[N, None]) -> list[N]:
    component = []
    while True:
        node, _ = waiting.popitem()
        component.append(node)
        if node == root:
            return component

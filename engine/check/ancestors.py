"""Collects the ancestors of a subject: the entities at which it may hold a predicate, such as its groups and theirs.

The search goes up from the subject, through only those slots that the predicate reads. It follows one required
operand of each intersection and ignores exclusions, so it finds a superset. The predicate is denied elsewhere.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from functools import cached_property
from typing import NamedTuple

from ringward.engine.decisions import ANY_ENTITY, MAX_ENTITIES, holders_key
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Record
from ringward.engine.unions import Intersection, Union

Edge = tuple[Union, str]
"""A predicate, and a slot of its entity type that it reads."""


class ReverseGraph(NamedTuple):
    """The ways up from a subject to one predicate.

    starts: edges that may hold the subject, or the wildcard given with them. own: predicates that a userset holds at
    its own entity. edges: for each predicate on the way, those that lead to it. readers: predicates by entity type
    and slot.
    """

    starts: Sequence[tuple[Edge, EntityKey | None]]
    own: Sequence[Union]
    edges: Mapping[Union, Sequence[Edge]]
    readers: Mapping[tuple[str, str], Sequence[Union]]


def reverse_graph(_: Plan, root: Union) -> ReverseGraph | None:
    """The graph of a predicate, for ``Plan.derived``; None if it can hold without a path of tuples to the subject."""
    unbounded = _unbounded(root)
    if root in unbounded:
        return None
    starts: list[tuple[Edge, EntityKey | None]] = []
    own = []
    predicates = [root]
    edges: dict[Union, list[Edge]] = {root: []}
    readers = defaultdict(list)
    for predicate in predicates:
        for part in _required_parts(predicate, unbounded):
            starts += [((predicate, slot), None) for slot in part.direct]
            starts += [((predicate, slot), wildcard) for slot, wildcard in part.wildcards.items()]
            if part.contains_subject:
                own.append(predicate)
            for slot, following, _levels in part.hops:
                if following not in edges:
                    predicates.append(following)
                edges.setdefault(following, []).append((predicate, slot))
            for slot in (*part.direct, *part.wildcards, *(hop[0] for hop in part.hops)):
                readers[predicate.entity_type, slot].append(predicate)
    return ReverseGraph(starts, own, edges, dict(readers))


class Ancestors:
    """A search that can be resumed. Its caller makes the ``lookups`` from ``done`` on, and adds what they find.

    found: the entities of each predicate. lookups: each asks which entities hold a key in the slot of an edge.
    steps: the work so far. exceeded: the highest limit of steps that was too low.
    """

    def __init__(self, graph: ReverseGraph, subject: EntityKey, contextual: Mapping[EntityKey, Record]) -> None:
        self.found: dict[Union, dict[EntityKey, None]] = {predicate: {} for predicate in graph.edges}
        self.lookups = [(edge, wildcard or subject) for edge, wildcard in graph.starts]
        self.steps = len(self.lookups)
        self.done = self.exceeded = 0
        self._edges = graph.edges
        for predicate in graph.own:
            self.add(predicate, (subject,))
        for entity, record in contextual.items():
            for slot in record:
                for predicate in graph.readers.get((entity.partition(":")[0], slot), ()):
                    self.add(predicate, (entity,))

    @property
    def is_complete(self) -> bool:
        """True if ``found`` has all ancestors."""
        return self.done == len(self.lookups)

    @cached_property
    def dependencies(self) -> Sequence[EntityKey]:
        """The keys that change if a new tuple adds an ancestor; only for a complete search."""
        if len(self.lookups) > MAX_ENTITIES:
            return (ANY_ENTITY,)
        return [holders_key(predicate.entity_type, slot, key) for (predicate, slot), key in self.lookups]

    def can_grow(self, limit: int) -> bool:
        """True if it is worth going on up to a limit. Limits must double, so that failed lookups are few."""
        return not self.is_complete and limit >= 2 * self.exceeded and limit > self.steps

    def add(self, predicate: Union, entities: Collection[EntityKey]) -> None:
        """Add entities at which the subject may hold a predicate."""
        found = self.found[predicate]
        edges = self._edges[predicate]
        lookups = self.lookups
        before = len(lookups)
        for entity in entities:
            if entity not in found:
                found[entity] = None
                for edge in edges:
                    lookups.append((edge, entity))
        self.steps += len(entities) + len(lookups) - before


def _required_parts(predicate: Union, unbounded: Set[Union]) -> Iterator[Union]:
    """A predicate, and one operand of each intersection in it. Operands that name subjects tend to be the smallest."""
    seen = {predicate}
    stack = [predicate]
    while stack:
        yield (part := stack.pop())
        for operands in _required_operands(part):
            chosen = max((one for one in operands if one not in unbounded), key=lambda one: bool(one.direct))
            if chosen not in seen:
                seen.add(chosen)
                stack.append(chosen)


def _unbounded(root: Union) -> Set[Union]:
    """The unions below a predicate that an attribute, a rule or an arrow to the subject can allow by itself."""
    users: dict[Union, list[tuple[Union, Sequence[Union]]]] = {root: []}  # each with the unions that it needs together
    unions = [root]
    for union in unions:
        for needed in (*([hop[1]] for hop in union.hops), *_required_operands(union)):
            for one in needed:
                if one not in users:
                    unions.append(one)
                users.setdefault(one, []).append((union, needed))
    stack = [one for one in unions if not all(isinstance(condition, Intersection) for condition in one.conditions)]
    unbounded = set(stack)
    while stack:
        for user, needed in users[stack.pop()]:
            if user not in unbounded and unbounded.issuperset(needed):
                unbounded.add(user)
                stack.append(user)
    return unbounded


def _required_operands(union: Union) -> Iterable[Sequence[Union]]:
    intersections = (one for one in union.conditions if isinstance(one, Intersection))
    return ([operand for operand, is_excluded in one.operands if not is_excluded] for one in intersections)

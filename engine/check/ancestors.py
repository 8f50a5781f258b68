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
    """The paths that lead up from a subject to one predicate.

    Attributes:
        starts: The edges that may hold the subject. An edge that is paired with a wildcard may hold that instead.
        own: The predicates that the subject holds without a tuple, as ``group:1#member`` holds ``member`` at group:1.
        edges: For each predicate on a path, the edges that hop to it.
        readers: The predicates that read each slot, by entity type and slot.
    """

    starts: Sequence[tuple[Edge, EntityKey | None]]
    own: Sequence[Union]
    edges: Mapping[Union, Sequence[Edge]]
    readers: Mapping[tuple[str, str], Sequence[Union]]


def reverse_graph(_: Plan, root: Union) -> ReverseGraph | None:
    """Return the reverse graph of a predicate; None if it can hold without a path of tuples to the subject.

    The unused first argument is the plan, which ``Plan.derived`` passes.
    """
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
    """A resumable search for the ancestors of a subject.

    The caller runs the ``lookups`` from index ``done`` on, and passes their results to ``add``.

    Attributes:
        found: The entities found so far, by predicate.
        lookups: The queue of lookups. Each asks which entities hold a key in the slot of an edge.
        steps: The work done so far.
        exceeded: The highest limit of steps that proved too low.
    """

    def __init__(self, graph: ReverseGraph, subject: EntityKey, contextual: Mapping[EntityKey, Record]) -> None:
        self.found: dict[Union, dict[EntityKey, None]] = {predicate: {} for predicate in graph.edges}
        self.lookups = [(edge, wildcard or subject) for edge, wildcard in graph.starts]
        self.steps = len(self.lookups)
        self.done = self.exceeded = 0
        self._edges = graph.edges
        for predicate in graph.own:
            self.add(predicate, (subject,))
        # No lookup finds contextual tuples. A superset is enough, so add their entities whatever subject they hold.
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
        """Return whether it is worth continuing up to a limit of steps.

        After a limit was exceeded, the next one must be twice as high, so that few lookups are wasted.
        """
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
    """Yield a predicate, and one required operand of each intersection in it."""
    seen = {predicate}
    stack = [predicate]
    while stack:
        yield (part := stack.pop())
        for operands in _required_operands(part):
            # Prefer an operand that holds subjects directly: it tends to have the fewest entities.
            chosen = max((one for one in operands if one not in unbounded), key=lambda one: bool(one.direct))
            if chosen not in seen:
                seen.add(chosen)
                stack.append(chosen)


def _unbounded(root: Union) -> Set[Union]:
    """Return the unions below a predicate that can hold without a path of tuples to the subject.

    An attribute, a rule or an arrow to the subject can allow such a union by itself.
    """
    # First map each union to those that use it. Each user comes with the group of unions that must all hold for that
    # use: the one target of a hop, or the required operands of an intersection.
    users: dict[Union, list[tuple[Union, Sequence[Union]]]] = {root: []}
    unions = [root]
    for union in unions:
        for needed in (*([hop[1]] for hop in union.hops), *_required_operands(union)):
            for one in needed:
                if one not in users:
                    unions.append(one)
                users.setdefault(one, []).append((union, needed))
    # Then propagate upwards. A user is unbounded only if a whole group is: one bounded operand bounds an intersection.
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

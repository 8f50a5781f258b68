"""Finds the relations and permissions that a change of the data can affect, by following the schema in reverse."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cachetools import LRUCache

from ringward.engine.plan import Plan
from ringward.insight.explain.evaluation import ExplainEvaluation
from ringward.insight.explain.explanation import FactChange
from ringward.insight.explain.members import Place
from ringward.insight.explain.witness import negated_leaves
from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef
from ringward.schema.compiled import Arrow, RewriteLeaf, RuleCall, SubjectArrow
from ringward.storage.reads import EntitiesHolding, IdRange

MAX_ENTITIES = 25
"""How many entities are followed for each relation or permission of the schema."""

_MAX_PLACES = 250  # beyond these, one entity is followed for each relation or permission
_MAX_CACHED_MEMBERS = 64  # the dependents of all members would take quadratic memory

MemberKind = tuple[str, str]
"""An entity type, and one of its relations, permissions or attributes."""

ListIds = Callable[[Sequence[EntitiesHolding]], Awaitable[Sequence[IdRange]]]
"""Returns the first ids of each listing, at the snapshot that is explained."""


class Influence(NamedTuple):
    """A place that a change can affect.

    Attributes:
        grants: True if the change can grant it, False if it can revoke it.
        on_others: Whether it can affect subjects other than that of the question.
    """

    place: Place
    grants: bool
    on_others: bool


class Edge(NamedTuple):
    """An edge from a member to one that depends on it.

    Attributes:
        kind: The dependent member.
        negates: Whether granting the source can revoke the dependent member.
        via: The relation and subject relation of the tuples that link the two entities; None within one entity.
        is_everywhere: Whether it leads to that member of every entity, as ``@user.name`` does.
        leaf: The operand by which a dependent permission refers to the source.
    """

    kind: MemberKind
    negates: bool = False
    via: tuple[str, str] | None = None
    is_everywhere: bool = False
    leaf: RewriteLeaf | None = None


class _RemoteEdge(NamedTuple):
    """An edge that leads to other entities, with the type that it starts from and the ``Influence`` that it carries."""

    edge: Edge
    source_type: str
    grants: bool
    on_others: bool


class ReverseSchema:
    """The dependency graph of a schema, with edges from each member to its dependents.

    Attributes:
        edges: For each member, the members that use its outcome.
        arrows: For each relation, the permissions that follow it to other entities.
    """

    def __init__(self, plan: Plan) -> None:
        self.edges: dict[MemberKind, list[Edge]] = defaultdict(list)
        self.arrows: dict[MemberKind, list[Edge]] = defaultdict(list)
        self._schema = schema = plan.schema
        self._permissions: LRUCache[MemberKind, frozenset[MemberKind]] = LRUCache(_MAX_CACHED_MEMBERS)
        for entity in schema.entities.values():
            for relation, targets in entity.relations.items():
                for target in targets:
                    if target.relation:
                        self.edges[target].append(Edge((entity.name, relation), via=(relation, target.relation)))
            for permission in entity.permissions:
                self._add_permission(entity.name, permission)

    def permissions_using(self, kind: MemberKind) -> frozenset[MemberKind]:
        """Return the permissions of all entity types that can depend on a member, whatever is stored."""
        if kind not in self._permissions:
            self._permissions[kind] = frozenset(filter(self.is_permission, self.dependents(kind)))
        return self._permissions[kind]

    def dependents(self, kind: MemberKind) -> set[MemberKind]:
        """Return a member, and all relations and permissions that can depend on it."""
        return reachable([kind], self.edges.__getitem__)

    def is_private(self, kind: MemberKind) -> bool:
        """Return whether a member of a subject's entity affects other entities, and only by ``@type.name`` arrows.

        Changing such a member changes only that subject's access to other entities.
        """
        edges = [edge for one in (kind, *self.permissions_using(kind)) if one[0] == kind[0] for edge in self.edges[one]]
        return any(edge.is_everywhere for edge in edges) and not any(edge.via for edge in edges)

    def is_permission(self, kind: MemberKind) -> bool:
        """Return whether a member is a permission, and not a relation or an attribute."""
        return kind[1] in self._schema.entities[kind[0]].permissions

    def _add_permission(self, entity_type: str, permission: str) -> None:
        entity = self._schema.entities[entity_type]
        for leaf, negations in negated_leaves(entity.permissions[permission]):
            edge = Edge((entity_type, permission), negates=bool(negations % 2), leaf=leaf)
            match leaf:
                case Arrow(relation, name):
                    self.arrows[entity_type, relation].append(edge)
                    for target in entity.relations[relation]:
                        self.edges[target.type, name].append(edge._replace(via=(relation, target.relation)))
                case SubjectArrow(kind, name):
                    self.edges[kind, name].append(edge._replace(is_everywhere=True))
                case RuleCall(_, arguments):
                    for name in arguments:  # another value can turn a rule either way
                        self.edges[entity_type, name] += [edge, edge._replace(negates=not edge.negates)]
                case _:
                    self.edges[entity_type, leaf.name].append(edge)


def reachable(members: Iterable[MemberKind], edges_of: Callable[[MemberKind], Iterable[Edge]]) -> set[MemberKind]:
    """Return the members, and all that their edges lead to, directly or transitively."""
    seen = set(members)
    stack = list(seen)
    while stack:
        found = {edge.kind for edge in edges_of(stack.pop())} - seen
        seen |= found
        stack += found
    return seen


def reverse_schema(plan: Plan) -> ReverseSchema:
    """Return the reverse dependency graph of a plan's schema, which the plan caches."""
    return plan.derived(ReverseSchema)


def place_of(change: FactChange) -> Place:
    """Return the relation or attribute that a change edits."""
    return EntityRef(*change.fact[:2]), change.fact[2]


def kind_of(place: Place) -> MemberKind:
    """Return the entity type and member name of a place."""
    return place[0].type, place[1]


async def influences_of(
    changes: Iterable[FactChange], evaluation: ExplainEvaluation, list_ids: ListIds
) -> tuple[Sequence[Influence], bool]:
    """Return the places that the changes can affect, nearest first, and whether that list is complete."""
    reverse = reverse_schema(evaluation.plan)
    found: dict[Influence, None] = {}
    places: set[Place] = set()
    counts: Counter[MemberKind] = Counter()
    # The graph has no edges for contextual tuples that the schema does not admit.
    is_complete = evaluation.overlay.fits_schema
    frontier = [one for change in changes for one in _direct_influences(change, evaluation)]
    while frontier:
        # Edges to other entities need the store, so they are collected and followed in one batch for each level.
        remote: dict[_RemoteEdge, list[str]] = defaultdict(list)
        for one in frontier:  # dependents on the same entity are appended while this runs
            entity = one.place[0]
            kind = kind_of(one.place)
            if one in found:
                continue
            if one.place not in places:
                if counts[kind] >= (MAX_ENTITIES if len(places) < _MAX_PLACES else 1):
                    is_complete = False
                    continue
                counts[kind] += 1
                places.add(one.place)
            found[one] = None
            for edge in reverse.edges[kind]:
                grants = one.grants != edge.negates
                if edge.is_everywhere:
                    # The entities of a whole type are not listed, so only that of the question is followed.
                    is_complete = False
                    frontier += _at_question(edge, entity, evaluation, grants=grants)
                elif edge.via is None:
                    frontier.append(Influence((entity, edge.kind[1]), grants, one.on_others))
                else:
                    remote[_RemoteEdge(edge, entity.type, grants, one.on_others)].append(entity.id)
        if not remote:
            break
        frontier, is_all = await _follow(remote, evaluation, list_ids)
        is_complete = is_complete and is_all
    return list(found), is_complete


def _at_question(edge: Edge, source: EntityRef, evaluation: ExplainEvaluation, *, grants: bool) -> Iterator[Influence]:
    """Yield the influence of an ``@type.name`` edge on the question's entity, if the source is its subject."""
    (question,) = evaluation.request.questions
    if question.subject == (*source, "") and question.entity.type == edge.kind[0]:
        yield Influence((question.entity, edge.kind[1]), grants, on_others=False)


def _direct_influences(change: FactChange, evaluation: ExplainEvaluation) -> Iterator[Influence]:
    place = place_of(change)
    if isinstance(change.fact, Attribute):
        yield Influence(place, change.adds and bool(change.fact.value.value), on_others=True)
        return
    yield Influence(place, change.adds, on_others=not change.names(evaluation.subject))
    # The relationship may also be a link, such as a parent. What arrows find over it changes for every subject.
    for edge in reverse_schema(evaluation.plan).arrows[kind_of(place)]:
        yield Influence((place[0], edge.kind[1]), change.adds != edge.negates, on_others=True)


async def _follow(
    remote: Mapping[_RemoteEdge, Sequence[str]], evaluation: ExplainEvaluation, list_ids: ListIds
) -> tuple[list[Influence], bool]:
    """Follow edges over stored and contextual tuples, and return the influences found and whether that is all.

    Args:
        remote: For each edge, the ids of the entities to start from.
    """
    listings = [
        EntitiesHolding(edge.kind[0], edge.via[0], subject_type, edge.via[1], tuple(sorted(ids)))
        for (edge, subject_type, _, _), ids in remote.items()
        if edge.via
    ]
    distinct = list(dict.fromkeys(listings))
    ranges = dict(zip(distinct, await list_ids(distinct), strict=True))
    found = [
        Influence((EntityRef(listing.entity_type, entity_id), edge.kind[1]), grants, on_others)
        for (edge, _, grants, on_others), listing in zip(remote, listings, strict=True)
        for entity_id in (*ranges[listing].ids, *_contextual_ids(listing, evaluation))
    ]
    return found, all(one.through is None for one in ranges.values())


def _contextual_ids(listing: EntitiesHolding, evaluation: ExplainEvaluation) -> Iterator[str]:
    shape = (listing.entity_type, listing.relation, listing.subject_type, listing.subject_relation)
    for row in evaluation.request.context.tuples:
        has_shape = (row.entity_type, row.relation, row.subject_type, row.subject_relation) == shape
        if has_shape and row.subject_id in listing.subject_ids:
            yield row.entity_id

"""Finds the relations and permissions that a change of the data can affect, by following the schema in reverse."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import FactChange
from ringward.explain.members import Place
from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef
from ringward.schema.dependencies import Edge, MemberKind
from ringward.storage.reads import EntitiesHolding, IdRange

MAX_ENTITIES = 25
"""How many entities are followed for each relation or permission of the schema."""

_MAX_PLACES = 250  # beyond these, one entity is followed for each relation or permission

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


class _RemoteEdge(NamedTuple):
    """An edge that leads to other entities, with the type that it starts from and the ``Influence`` that it carries."""

    edge: Edge
    source_type: str
    grants: bool
    on_others: bool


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
    reverse = evaluation.plan.reverse
    found: dict[Influence, None] = {}
    places: set[Place] = set()
    counts: Counter[MemberKind] = Counter()
    is_complete = True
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
    for edge in evaluation.plan.reverse.arrows[kind_of(place)]:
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

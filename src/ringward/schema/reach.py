"""Computes which subjects each relation and permission can possibly allow: a least fixed point, found in one pass.

The members of a schema form a graph: an edge leads from a member to those whose subjects it takes over. Members on a
common cycle reach the same subjects, so the strongly connected components are found first, and each then joins what it
names itself with what its successors reach.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ringward.model.turns import give_way_on_thread
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    Reach,
    RelationTarget,
    Rewrite,
    RuleCall,
    SubjectArrow,
    leaves_of,
)
from ringward.schema.components import components

MAX_WORK = 500_000
"""The most set elements that the pass may join.

Beyond that, the remaining members are taken to reach everything, which is safe since ``Reach`` is an upper bound. Only
a schema with thousands of chained relations gets there.
"""

_ANYONE = RelationTarget("")  # no entity has an empty name
_Member = tuple[str, str]


class _Sources(NamedTuple):
    """The sources of one member's subjects.

    Attributes:
        own: The types of subject that it adds itself, including its own userset.
        others: The members whose subjects it takes over.
    """

    own: frozenset[RelationTarget]
    others: Sequence[_Member]


def relation_reach(
    relations: Mapping[_Member, Sequence[RelationTarget]],
) -> Mapping[_Member, frozenset[RelationTarget]]:
    """Return the subjects that each relation can hold, directly or through the usersets of other relations."""
    sources = {member: _of_relation(member, targets) for member, targets in relations.items()}
    return _closure(
        {member: _Sources(own, [one for one in others if one in sources]) for member, (own, others) in sources.items()}
    )


def schema_reach(entities: Mapping[str, EntityDefinition]) -> Mapping[tuple[str, str], Reach]:
    """Return the reach of every relation and permission, by entity type and name."""
    sources: dict[_Member, _Sources] = {}
    for entity in entities.values():
        give_way_on_thread()
        for name, targets in entity.relations.items():
            wildcards = map(RelationTarget, entity.wildcards.get(name, ()))
            sources[entity.name, name] = _of_relation((entity.name, name), (*targets, *wildcards))
        for name, rewrite in entity.permissions.items():
            sources[entity.name, name] = _of_permission((entity.name, name), rewrite, entities)
    closure = _closure(sources)
    distinct = {found: Reach(found - {_ANYONE}, anyone=_ANYONE in found) for found in set(closure.values())}
    return {member: distinct[found] for member, found in closure.items()}


def _of_relation(member: _Member, targets: Sequence[RelationTarget]) -> _Sources:
    usersets = [(target.type, target.relation) for target in targets if target.relation]
    return _Sources(frozenset([RelationTarget(*member), *targets]), usersets)


def _of_permission(member: _Member, rewrite: Rewrite, entities: Mapping[str, EntityDefinition]) -> _Sources:
    own = {RelationTarget(*member)}
    others = list[_Member]()
    for leaf in leaves_of(rewrite):
        match leaf:
            case ComputedUserset(name):
                others.append((member[0], name))
            case Arrow(relation, name):
                for target in entities[member[0]].relations[relation]:
                    owner = entities[target.type]
                    if name in owner.relations or name in owner.permissions:
                        others.append((target.type, name))
                    elif name in owner.attributes:
                        own.add(_ANYONE)
            case SubjectArrow(kind):
                own.add(RelationTarget(kind))
            case ComputedAttribute() | RuleCall():
                own.add(_ANYONE)
    return _Sources(frozenset(own), others)


def _closure(sources: Mapping[_Member, _Sources]) -> dict[_Member, frozenset[RelationTarget]]:
    found: dict[_Member, frozenset[RelationTarget]] = {}
    everything = frozenset({_ANYONE}).union(*(source.own for source in sources.values()))
    work = 0
    for component in components({member: source.others for member, source in sources.items()}):
        give_way_on_thread()
        parts = [sources[member].own for member in component]
        # Successors within this component are not in ``found`` yet, and their own subjects are in ``parts`` already.
        parts += {found[other] for member in component for other in sources[member].others if other in found}
        work += sum(map(len, parts))
        joined = parts[0].union(*parts) if work <= MAX_WORK else everything
        found.update(dict.fromkeys(component, joined))
    return {member: found[member] for member in sources}

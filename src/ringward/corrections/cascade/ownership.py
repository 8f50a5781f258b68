"""Decides which entities a cascade removes, by following their links upwards.

An entity is removed if it belongs to a removed entity and to no remaining one. Links may form cycles, so the rule is
applied to all ancestors of an entity together, in two steps:

1. An entity from which no links lead up to a removed entity stays.
2. So does every entity from which links lead up to one of those. All others are removed.

With ``folder:a`` and ``folder:b`` in each other, and ``folder:a`` also in a removed project, both are removed.

Entities have few ancestors. Deciding from above would instead read everything that belongs to a shared project.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Set

from ringward.history.facts import FactReader, FoundFact
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.dependencies import MemberKind

_Edges = Mapping[EntityRef, Collection[EntityRef]]


class Ownership:
    """The decisions about the entities that a cascade has met.

    Args:
        roots: The entities that are removed, whatever they belong to.
        belongs_to: The relations of the links.

    Attributes:
        removed: The entities that are known to be removed.
    """

    def __init__(self, reader: FactReader, roots: Iterable[EntityRef], belongs_to: Set[MemberKind]) -> None:
        self.removed = set(roots)
        self._reader = reader
        self._belongs_to = belongs_to
        self._staying: dict[EntityRef, Collection[EntityRef]] = {}  # each with its owners

    def links_among(self, facts: Iterable[FoundFact]) -> list[RelationTuple]:
        """Return the facts that say that their entity belongs to their subject."""
        rows = (item for item, _ in facts if isinstance(item, RelationTuple))
        return [row for row in rows if (row.entity_type, row.relation) in self._belongs_to]

    async def decide(self, entities: Iterable[EntityRef]) -> None:
        """Decide about some entities and their ancestors."""
        owners = await self._ancestry_of(entities)
        parts: dict[EntityRef, list[EntityRef]] = defaultdict(list)
        for part, its_owners in owners.items():
            for owner in its_owners:
                parts[owner].append(part)
        under_removed = _below((each for each in parts if each in self.removed), parts)
        unrelated = owners.keys() - under_removed
        staying = unrelated | _below([*unrelated, *(each for each in parts if each in self._staying)], parts)
        self._staying.update((each, owners[each]) for each in staying)
        self.removed |= owners.keys() - staying

    def remaining_owner(self, part: EntityRef) -> EntityRef:
        """Return an owner for whose sake a part of a removed entity stays."""
        owners = self._staying[part]
        return min(owner for owner in owners if owner not in self.removed and owner != part)

    async def _ancestry_of(self, entities: Iterable[EntityRef]) -> _Edges:
        """Return the owners of each undecided entity among some entities and their ancestors."""
        owners: dict[EntityRef, set[EntityRef]] = {}
        while unread := [each for each in set(entities) if each not in owners and not self._is_decided(each)]:
            owners.update((each, set()) for each in unread)
            for entity_type, relation in self._belongs_to:
                ids = {each.id for each in unread if each.type == entity_type}
                async for facts in self._reader.of_relation(entity_type, ids, relation):
                    for link in self.links_among(facts):
                        owners[link.entity].add(link.subject_entity)
            entities = [owner for each in unread for owner in owners[each]]
        return owners

    def _is_decided(self, entity: EntityRef) -> bool:
        return entity in self.removed or entity in self._staying


def _below(owners: Iterable[EntityRef], parts: _Edges) -> set[EntityRef]:
    """Return the entities that belong to any of some owners, directly or through others."""
    found: set[EntityRef] = set()
    stack = list(owners)
    while stack:
        new = [part for part in parts.get(stack.pop(), ()) if part not in found]
        found.update(new)
        stack += new
    return found

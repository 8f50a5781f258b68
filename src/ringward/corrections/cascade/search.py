"""Finds the rows that a cascade deletes, and the restrictions that remaining entities lose by that.

The search goes down from the named entities, the *roots*. For each removed entity it reads its own facts, and the
*references* to it: the relationships that have it as their subject. The links among those lead to its parts.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import AsyncIterator, Callable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import NamedTuple

from ringward.corrections.bans import BanFinder, EntityContents, FoundBan
from ringward.corrections.cascade.ownership import Ownership
from ringward.corrections.undo_selection import MAX_CHANGES
from ringward.engine.plan import Plan
from ringward.history.facts import FactReader, FoundFact
from ringward.model.attributes import Attribute
from ringward.model.errors import LimitExceeded
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.model.undo import RowKey
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import member_of

_ENTITIES_AT_ONCE = 400
_FACTS_PER_SLICE = 400


class CascadeScope(NamedTuple):
    """What a caller asks to remove.

    Attributes:
        belongs_to: The relations of the links, under the names of the latest schema.
    """

    roots: Sequence[EntityRef]
    belongs_to: Set[MemberKind]


@dataclass(slots=True)
class TypeCount:
    """What the entities of one type lose; see ``CascadeCount`` in cascade.proto."""

    entities: int = 0
    relationships: int = 0
    attributes: int = 0
    references: int = 0


class FoundCascade(NamedTuple):
    """What a cascade does in one state of its tenant.

    Attributes:
        keys: The rows to delete.
        shared: The parts of removed entities that stay, each with an owner that remains.
        owners_of_roots: The remaining entities that each root belongs to. A root without any row is left out.
    """

    keys: list[RowKey]
    counts: Mapping[str, TypeCount]
    shared: Mapping[EntityRef, EntityRef]
    restrictions: Sequence[FoundBan]
    owners_of_roots: Mapping[EntityRef, Set[EntityRef]]


async def find_cascade(reader: FactReader, plan: Plan, scope: CascadeScope) -> FoundCascade:
    """Return what a cascade does.

    Raises:
        LimitExceeded: It would delete more rows than one undo can restore.
    """
    return await _CascadeSearch(reader, plan, scope).run()


async def free_in_slices(pop: Callable[[], object], count: int) -> None:
    """Empty a container; freeing 60 000 rows at once would stop all checks for 40 ms."""
    for done in range(count):
        pop()
        if not done % _FACTS_PER_SLICE:
            await give_way()


class _CascadeSearch:
    def __init__(self, reader: FactReader, plan: Plan, scope: CascadeScope) -> None:
        self._reader = reader
        self._plan = plan
        self._roots = frozenset(scope.roots)
        self._ownership = Ownership(reader, scope.roots, scope.belongs_to)
        self._removed = self._ownership.removed
        self._unread = deque(scope.roots)
        self._visited = set(scope.roots)
        self._facts: dict[RowKey, FoundFact] = {}
        self._shared: dict[EntityRef, EntityRef] = {}
        self._first_link: RelationTuple | None = None  # of a removed part; the roots are read first, so it leads to one

    async def run(self) -> FoundCascade:
        while self._unread:
            entities = [self._unread.popleft() for _ in range(min(len(self._unread), _ENTITIES_AT_ONCE))]
            async for facts in self._reader.references(entities):
                await self._follow(self._ownership.links_among(facts))
                await self._add(facts)
            async for facts in self._reader.own_facts(entities):
                await self._add(facts)
        owners_of_roots = await self._owners_of_roots()
        counts = await self._counts(empty_roots=self._roots - owners_of_roots.keys())
        restrictions = await self._lost_restrictions()
        found = FoundCascade(list(self._facts), counts, self._shared, restrictions, owners_of_roots)
        await free_in_slices(self._facts.popitem, len(self._facts))
        await free_in_slices(self._visited.pop, len(self._visited))
        await free_in_slices(self._removed.pop, len(self._removed))
        return found

    async def _follow(self, links: Sequence[RelationTuple]) -> None:
        """Queue the parts that are removed, and note those that stay."""
        await self._ownership.decide(link.entity for link in links)
        await give_way()
        for link in links:
            part = link.entity
            if part not in self._removed:
                self._shared[part] = self._ownership.remaining_owner(part)
            elif part not in self._visited:
                self._visited.add(part)
                self._unread.append(part)
                self._first_link = self._first_link or link

    async def _add(self, facts: Sequence[FoundFact]) -> None:
        self._facts.update((fact.key, fact) for fact in facts)
        if len(self._facts) > MAX_CHANGES:
            raise LimitExceeded(
                f"more than {MAX_CHANGES} rows would be deleted, which is the limit of one cascade and of its undo;"
                f" nothing was deleted. {await self._smaller_steps()}"
            )

    async def _smaller_steps(self) -> str:
        """Return how to get below the limit."""
        if link := self._first_link:
            return (
                f"Remove the parts first, each by a cascade with the same relations, such as {link.entity}. The"
                f" relationships {_references_like(link)} name them; skip a part that has another owner too"
            )
        patterns: Counter[str] = Counter()
        async for facts in self._slices():
            for fact in facts:
                is_reference = fact.entity not in self._roots
                patterns[_references_like(fact.item) if is_reference else _own_facts_like(fact.item)] += 1
        ((pattern, _),) = patterns.most_common(1)
        return f"Name fewer entities, or first delete some of their rows by a pattern, such as {pattern}"

    async def _owners_of_roots(self) -> Mapping[EntityRef, Set[EntityRef]]:
        owners: dict[EntityRef, set[EntityRef]] = {}
        async for facts in self._slices():
            for item, _ in facts:
                # The entity is at the places 0 and 1 of a fact, and the subject of a relationship at 3 and 4.
                for side in (item[:2], item[3:5]) if isinstance(item, RelationTuple) else (item[:2],):
                    if side in self._roots:
                        owners.setdefault(EntityRef(*side), set())
            for link in self._ownership.links_among(facts):
                if link[:2] in self._roots and link.subject_entity not in self._removed:
                    owners[link.entity].add(link.subject_entity)
        return owners

    async def _counts(self, *, empty_roots: Set[EntityRef]) -> Mapping[str, TypeCount]:
        counts: dict[str, TypeCount] = defaultdict(TypeCount)
        async for entities in in_slices([*(self._removed - empty_roots)], _FACTS_PER_SLICE):
            for entity in entities:
                counts[entity.type].entities += 1
        async for facts in self._slices():
            for item, _ in facts:
                count = counts[item.entity_type]
                if item[:2] not in self._removed:
                    count.references += 1
                elif isinstance(item, Attribute):
                    count.attributes += 1
                else:
                    count.relationships += 1
        return counts

    async def _lost_restrictions(self) -> Sequence[FoundBan]:
        """Return the bans among the deleted facts through which removed entities affect remaining ones.

        Those are the references. A permission with ``@user.NAME`` also reads a removed user without any reference.
        """
        schema = self._plan.schema
        excluded = self._plan.restrictions
        known = EntityContents(schema, self._removed)
        reaching: dict[FoundFact, None] = {}
        async for facts in self._slices():
            # No other fact is a ban, or decides whether a link is one. This also leaves out the old names of a rename.
            restricting = [fact for fact in facts if excluded.may_deny(member_of(fact.item))]
            known.add(restricting)
            for fact in restricting:
                if fact.item[:2] not in self._removed or fact.item.entity_type in schema.subject_arrow_types:
                    reaching[fact.translated(schema.new_names)] = None
        return await BanFinder(self._reader, self._plan, targets=known, emptied=self._removed).bans(reaching)

    def _slices(self) -> AsyncIterator[Sequence[FoundFact]]:
        return in_slices(list(self._facts.values()), _FACTS_PER_SLICE)


def _references_like(item: RelationTuple | Attribute) -> str:
    assert isinstance(item, RelationTuple), "only a relationship has a subject"
    return f"{item.entity_type}#{item.relation}@{item.subject_entity}"


def _own_facts_like(item: RelationTuple | Attribute) -> str:
    return str(item.key if isinstance(item, Attribute) else item.entity_relation)

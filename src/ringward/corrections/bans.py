"""Finds the bans among relationships and attributes: those whose deletion can widen access.

With ``permission view = viewer not blocked``, the relationship ``doc:1#blocked@user:ann`` is a ban. The search starts
at such a fact and follows the schema in reverse, over stored and pending relationships, until it reaches an exclusion.
So ann's membership in a group is a ban only if that very group is blocked somewhere. But if the schema uses a relation
for nothing except exclusions, the search follows the schema alone, and every relationship of it is a ban.

No check is evaluated. So a ban counts even while nothing grants what it denies. An attribute that a rule reads counts
too, since the rule may negate it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import NamedTuple

from ringward.engine.plan import Plan
from ringward.history.facts import FactReader, FoundFact
from ringward.model.attributes import Attribute
from ringward.model.tuples import EntityRef, RelationTuple, id_batches
from ringward.model.turns import give_way
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    Rewrite,
    RewriteOperator,
    SetOperation,
    text_of,
)
from ringward.schema.dependencies import Edge, MemberKind
from ringward.schema.restrictions import is_default, member_of
from ringward.storage.reads import AttributeFilter, TupleFilter

_ANY_ENTITY = ""
_MAX_DEPTH = 100  # of nested operands; each takes up to four frames of Python's stack


class FoundBan(NamedTuple):
    """A fact whose deletion can widen access.

    Attributes:
        denies: One permission that it restricts, as ``type.name``.
        operand: The operand of that permission by which it does.
    """

    fact: FoundFact
    denies: str
    operand: str


def filters_of(*entities: EntityRef) -> Iterator[TupleFilter | AttributeFilter]:
    """Yield filters that together select all facts of some entities."""
    for type_, ids in id_batches(entities):
        yield TupleFilter(type_, ids)
        yield TupleFilter(subject_type=type_, subject_ids=ids)
        yield AttributeFilter(type_, ids)


class EntityContents:
    """Entities all of whose facts are known, so that it is known which of their members hold for nobody."""

    def __init__(self, schema: CompiledSchema, entities: Container[EntityRef] = frozenset()) -> None:
        self._schema = schema
        self._entities = entities
        self._stored: dict[tuple[str, ...], list[RelationTuple | Attribute]] = defaultdict(list)
        self._may_hold: dict[tuple[EntityRef, str], bool] = {}

    def add(self, facts: Iterable[FoundFact]) -> None:
        """Add facts. All must be added before the first call of ``may_hold``."""
        for item, _ in facts:
            if not is_default(item):
                # A tuple and an attribute both begin with entity type, entity id and member name.
                self._stored[item.entity_type, item.entity_id, item[2]].append(item)

    def may_hold(self, entity: EntityRef, name: str, depth: int = 0) -> bool:
        """Return False if a member of an entity certainly holds for no subject."""
        if entity not in self._entities:
            return True
        definition = self._schema.entities.get(entity.type)
        if definition is None or name not in definition.permissions:
            return (*entity, name) in self._stored
        if (entity, name) not in self._may_hold:
            # In a cycle, the inner visit finds True. That may be too much, but never too little.
            self._may_hold[entity, name] = True
            self._may_hold[entity, name] = self._may_allow(entity, definition.permissions[name], depth + 1)
        return self._may_hold[entity, name]

    def _may_allow(self, entity: EntityRef, rewrite: Rewrite, depth: int) -> bool:
        if depth > _MAX_DEPTH:
            return True
        match rewrite:
            case SetOperation(RewriteOperator.EXCLUSION, operands):
                return self._may_allow(entity, operands[0], depth + 1)
            case SetOperation(operator, operands):
                combine = any if operator is RewriteOperator.UNION else all
                return combine(self._may_allow(entity, each, depth + 1) for each in operands)
            case ComputedUserset(name) | ComputedAttribute(name):
                return self.may_hold(entity, name, depth)
            case Arrow(relation, name):
                links = self._stored.get((*entity, relation), ())
                targets = (link.subject_entity for link in links if isinstance(link, RelationTuple))
                return any(self.may_hold(target, name, depth) for target in targets)
        # A rule, or a member of the subject, needs no fact of the entity.
        return True


class BanFinder:
    """Finds the bans among facts that are deleted together.

    Args:
        targets: The entities whose facts are known. A link to one of them carries no restriction that cannot hold
            there: ``doc:1#owner@user:ann`` is a ban by ``not owner.suspended`` only if ann may be suspended.
        emptied: The entities that lose all their facts, and whose own bans are of no interest unless a permission of
            them can hold without any fact.
    """

    def __init__(
        self,
        reader: FactReader,
        plan: Plan,
        *,
        targets: EntityContents | None = None,
        emptied: Container[EntityRef] = frozenset(),
    ) -> None:
        self._reader = reader
        self._reverse = plan.reverse
        self._excluded = plan.restrictions
        self._targets = targets or EntityContents(plan.schema)
        self._emptied = emptied
        self._afterwards = EntityContents(plan.schema, emptied)
        self._harmless: set[tuple[MemberKind, str]] = set()
        # The members of a large group all start at the same edges, so their links are read only once.
        self._found: dict[tuple[str, tuple[Edge, ...]], Edge | None] = {}

    async def bans(self, facts: Iterable[FoundFact]) -> list[FoundBan]:
        """Return the bans among facts, which must have the names of the schema."""
        bans = []
        for fact in facts:
            await give_way()
            if is_default(fact.item) or not self._excluded.may_deny(member_of(fact.item)):
                continue
            start = (fact.item.entity_id, tuple(self._edges_from(fact.item)))
            if start not in self._found:
                self._found[start] = await self._first_exclusion(*start)
            if edge := self._found[start]:
                assert edge.leaf, "only an operand negates"
                bans.append(FoundBan(fact, ".".join(edge.kind), text_of(edge.leaf)))
        return bans

    async def _first_exclusion(self, entity_id: str, edges: Sequence[Edge]) -> Edge | None:
        """Search from a fact, depth first, and return the first edge that has it behind a ``not``, or None."""
        stack = [(edge, entity_id) for edge in edges]
        seen = set()
        while stack:
            await give_way()
            edge, id_ = stack.pop()
            entity = EntityRef(edge.kind[0], id_)
            is_emptied = id_ != _ANY_ENTITY and entity in self._emptied
            # A permission that holds for nobody afterwards has not grown, whatever it has excluded. The search goes on,
            # since that permission may itself be excluded further up.
            if edge.negates and (not is_emptied or self._afterwards.may_hold(entity, edge.kind[1])):
                return edge
            # Every use of this member leads to an exclusion, so it is a ban on any entity: no links need to be read.
            if not is_emptied and self._excluded.is_only_excluded(edge.kind):
                entity = entity._replace(id=_ANY_ENTITY)
            place = (edge.kind, entity.id)
            if place in seen or place in self._harmless:
                continue
            seen.add(place)
            for above in self._reverse.edges[edge.kind]:
                # Following an edge may read the store, so skip those from which the schema leads to no exclusion.
                if self._excluded.leads_to_exclusion(above):
                    stack += [(above, each) for each in await self._follow(above, entity)]
        # No exclusion was reached from any of these places, so the searches for later facts can skip them.
        self._harmless |= seen
        return None

    def _edges_from(self, item: RelationTuple | Attribute) -> Iterator[Edge]:
        """Yield edges to the fact's own member, and to the permissions whose arrows find something over it."""
        yield Edge(member_of(item))
        if isinstance(item, RelationTuple):
            for edge in self._reverse.arrows[member_of(item)]:
                assert isinstance(edge.leaf, Arrow)
                if self._targets.may_hold(item.subject_entity, edge.leaf.name):
                    yield edge

    async def _follow(self, edge: Edge, start: EntityRef) -> Sequence[str]:
        """Return the ids of the entities to which an edge leads."""
        if edge.is_everywhere or start.id == _ANY_ENTITY:
            return [_ANY_ENTITY]
        if edge.via is None:
            return [start.id]
        relation, subject_relation = edge.via
        return await self._reader.holders(edge.kind[0], relation, start, subject_relation)


async def bans_of_subject(
    reader: FactReader, plan: Plan, subject: EntityRef, facts: Sequence[FoundFact]
) -> list[FoundBan]:
    """Return the bans among all facts of one subject; during a rename, under their new names."""
    if names := plan.schema.new_names:
        facts = list({(own := fact.translated(names)).key: own for fact in facts}.values())
    known = EntityContents(plan.schema, {subject})
    known.add(facts)
    return await BanFinder(reader, plan, targets=known).bans(facts)

"""Finds the bans among relationships and attributes: those whose deletion can widen access.

With ``permission view = viewer not blocked``, the relationship ``doc:1#blocked@user:ann`` is a ban. The search starts
at such a fact and follows the schema in reverse, over stored and pending relationships, until it reaches an exclusion.
So ann's membership in a group is a ban only if that very group is blocked somewhere. But if the schema uses a relation
for nothing except exclusions, the search follows the schema alone, and every relationship of it is a ban.

No check is evaluated. So a ban counts even while nothing grants what it denies. An attribute that a rule reads counts
too, since the rule may negate it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple, TypeVar

from ringward.engine.plan import Plan
from ringward.insight.explain.dependents import Edge, MemberKind, reachable, reverse_schema
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.turns import give_way
from ringward.storage.base import Storage
from ringward.storage.reads import AttributeFilter, Page, PageRequest, TupleFilter

T = TypeVar("T")

_PAGE_SIZE = 200
_ANY_ENTITY = ""


class SubjectFact(NamedTuple):
    """A relationship or attribute of a subject.

    Attributes:
        is_pending: Whether it is a relationship whose start has not been applied yet.
        denies: For a ban, one permission that it restricts, as ``type.name``.
    """

    item: RelationTuple | Attribute
    is_pending: bool = False
    denies: str = ""

    @property
    def key(self) -> RelationTuple | EntityAttribute:
        """The key under which the fact is stored."""
        return self.item.key if isinstance(self.item, Attribute) else self.item


class FactReader:
    """Reads a tenant's facts at one snapshot; errors of the store propagate."""

    def __init__(self, storage: Storage, tenant: str, snapshot: Snapshot) -> None:
        self._tuples = partial(storage.read_tuples, tenant, snapshot)
        self._pending = partial(storage.schedule.read_pending, tenant, snapshot)
        self._attributes = partial(storage.read_attributes, tenant, snapshot)

    async def facts_of(self, subject: EntityRef) -> list[SubjectFact]:
        """Return the facts that have the subject on either side."""
        as_entity, as_subject, attributes = filters_of(subject)
        facts = [*await self.relationships(as_entity), *await self.relationships(as_subject)]
        facts += map(SubjectFact, await _all_pages(partial(self._attributes, attributes)))
        return list(dict.fromkeys(facts))

    async def relationships(self, where: TupleFilter) -> list[SubjectFact]:
        """Return the stored, then the pending relationships that match."""
        stored = await _all_pages(partial(self._tuples, where))
        pending = await _all_pages(partial(self._pending, where))
        return [*map(SubjectFact, stored), *(SubjectFact(row, is_pending=True) for row, _ in pending)]


def filters_of(subject: EntityRef) -> tuple[TupleFilter, TupleFilter, AttributeFilter]:
    """Return filters that together select all facts of a subject."""
    type_ = subject.type
    ids = (subject.id,)
    return TupleFilter(type_, ids), TupleFilter(subject_type=type_, subject_ids=ids), AttributeFilter(type_, ids)


def member_of(item: RelationTuple | Relationship | EntityAttribute | Attribute) -> MemberKind:
    """Return the entity type of a row or key, and its relation or attribute."""
    key = item.key if isinstance(item, Relationship) else item
    return key.entity_type, key[2]


def is_default(item: object) -> bool:
    """Return whether the item is an attribute with its zero value, whose deletion changes nothing."""
    return isinstance(item, Attribute) and item.value.value == item.value.kind.zero


class ExcludedMembers:
    """Finds out from the schema alone whether a member can lead to an exclusion."""

    def __init__(self, plan: Plan) -> None:
        self._reverse = reverse_schema(plan)
        self._new_names = plan.schema.new_names
        self._excludable: dict[MemberKind, bool] = {}
        self._only_excluded: dict[MemberKind, bool] = {}

    def may_be_ban(self, row: RelationTuple) -> bool:
        """Return whether a relationship is a ban for some stored data."""
        return self.may_deny(member_of(self._new_names.relation_tuple(row)))

    def may_deny(self, kind: MemberKind) -> bool:
        """Return whether the rows of a relation or attribute are bans for some stored data."""
        arrows = self._reverse.arrows[kind]
        return self.is_excludable(kind) or any(edge.negates or self.is_excludable(edge.kind) for edge in arrows)

    def is_excludable(self, kind: MemberKind) -> bool:
        """Return whether the schema has a path from a member to an exclusion, whatever is stored."""
        if kind not in self._excludable:
            above = self._reverse.dependents(kind)
            self._excludable[kind] = any(edge.negates for each in above for edge in self._reverse.edges[each])
        return self._excludable[kind]

    def is_only_excluded(self, kind: MemberKind) -> bool:
        """Return whether every use of a member leads to an exclusion."""
        if kind not in self._only_excluded:
            granted = reachable([kind], lambda one: (edge for edge in self._reverse.edges[one] if not edge.negates))
            self._only_excluded[kind] = all(map(self.is_excludable, granted))
        return self._only_excluded[kind]


class BanFinder:
    """Finds the bans among some facts.

    Args:
        subject: Set if the facts are all those of one subject, and are deleted together.
    """

    def __init__(
        self, reader: FactReader, plan: Plan, *, subject: EntityRef | None, facts: Sequence[SubjectFact]
    ) -> None:
        self._reader = reader
        self._schema = plan.schema
        self._reverse = reverse_schema(plan)
        self._subject = subject
        self._facts = [fact for fact in facts if not is_default(fact.item)]
        # A tuple and an attribute both begin with entity type, entity id and member name.
        self._own_members = {fact.item[2] for fact in self._facts if fact.item[:2] == subject}
        self._harmless: set[tuple[MemberKind, str]] = set()
        self._excluded = ExcludedMembers(plan)

    async def bans(self) -> list[SubjectFact]:
        """Return the bans, each with one permission that it restricts."""
        bans = []
        # The members of a large group all start at the same edges, so their links are read only once.
        found: dict[tuple[str, tuple[Edge, ...]], MemberKind | None] = {}
        for fact in self._facts:
            await give_way()
            start = (fact.item.entity_id, tuple(self._edges_from(fact.item)))
            if start not in found:
                found[start] = await self._first_exclusion(*start)
            if denied := found[start]:
                bans.append(fact._replace(denies=".".join(denied)))
        return bans

    async def _first_exclusion(self, entity_id: str, edges: Sequence[Edge]) -> MemberKind | None:
        """Search from a fact, depth first, and return the first permission that has it behind a ``not``, or None."""
        stack = [(edge, entity_id) for edge in edges]
        seen = set()
        while stack:
            edge, id_ = stack.pop()
            if edge.negates:
                return edge.kind
            # Every use of this member leads to an exclusion, so it is a ban on any entity: no links need to be read.
            if self._excluded.is_only_excluded(edge.kind):
                id_ = _ANY_ENTITY
            place = (edge.kind, id_)
            if place in seen or place in self._harmless:
                continue
            seen.add(place)
            for above in self._reverse.edges[edge.kind]:
                # Following an edge may read the store, so skip those from which the schema leads to no exclusion.
                if above.negates or self._excluded.is_excludable(above.kind):
                    stack += [(above, each) for each in await self._follow(above, EntityRef(edge.kind[0], id_))]
        # No exclusion was reached from any of these places, so the searches for later facts can skip them.
        self._harmless |= seen
        return None

    def _edges_from(self, item: RelationTuple | Attribute) -> Iterator[Edge]:
        """Yield edges to the fact's own member, and to the permissions whose arrows pass over it."""
        yield Edge((item.entity_type, item[2]))
        if isinstance(item, Attribute):
            return
        # The subject is the entity, as in ``user:ann#manager@user:bob``. Any arrow over the relation loses a target.
        if item.subject[:2] != self._subject:
            yield from self._reverse.arrows[item.entity_type, item.relation]
        # The relationship points at the subject, as in ``doc:1#owner@user:ann``. An arrow such as ``owner.suspended``
        # matters only if that member can hold on ann: it is a permission, or she has a fact for it.
        elif definition := self._schema.entities.get(item.subject_type):
            for name in (*sorted(self._own_members), *definition.permissions):
                for edge in self._reverse.edges[item.subject_type, name]:
                    if edge.kind[0] == item.entity_type and edge.via == (item.relation, item.subject_relation):
                        yield edge

    async def _follow(self, edge: Edge, start: EntityRef) -> Sequence[str]:
        """Return the ids of the entities to which an edge leads."""
        if edge.is_everywhere or start.id == _ANY_ENTITY:
            return [_ANY_ENTITY]
        if edge.via is None:
            return [start.id]
        where = TupleFilter(edge.kind[0], (), edge.via[0], start.type, (start.id,), edge.via[1])
        return [link.item.entity_id for link in await self._reader.relationships(where)]


async def _all_pages(read: Callable[[PageRequest], Awaitable[Page[T]]]) -> list[T]:
    items: list[T] = []
    token: str | None = ""
    while token is not None:
        await give_way()
        page = await read(PageRequest(_PAGE_SIZE, token))
        items += page.items
        token = page.next_token or None
    return items

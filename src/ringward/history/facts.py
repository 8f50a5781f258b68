"""Reads all relationships and attributes of some entities, including the relationships that start later."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence, Set
from functools import partial
from typing import NamedTuple, Self

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.renames.names import NameTranslation
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.base import Storage
from ringward.storage.encoding import attribute_of
from ringward.storage.scans.id_scans import IdScan, ReadIdStep, scan_ids
from ringward.storage.schedule import PENDING, SCHEDULE, ScheduleRow
from ringward.storage.tables import ATTRIBUTES, TUPLES

_BY_ENTITY = 0
_BY_SUBJECT = 1


class FoundFact(NamedTuple):
    """A stored relationship or attribute.

    Attributes:
        is_pending: Whether it is a relationship whose start has not been applied yet.
    """

    item: RelationTuple | Attribute
    is_pending: bool = False

    @property
    def key(self) -> RelationTuple | EntityAttribute:
        """The key under which the fact is stored."""
        return self.item.key if isinstance(self.item, Attribute) else self.item

    @property
    def entity(self) -> EntityRef:
        """The entity that has the fact."""
        return EntityRef(self.item.entity_type, self.item.entity_id)

    def translated(self, names: NameTranslation) -> FoundFact:
        """Return the fact with other names; during a rename, twins become equal."""
        item = self.item
        return self._replace(item=names.attribute(item) if isinstance(item, Attribute) else names.relation_tuple(item))


class FactReader:
    """Reads one state of a tenant, some hundred facts at a time; errors of the store propagate."""

    def __init__(self, read_step: ReadIdStep) -> None:
        self._read_step = read_step

    @classmethod
    def at(cls, storage: Storage, tenant: str, snapshot: Snapshot) -> Self:
        """Return the reader of a snapshot."""
        return cls(partial(storage.keys.id_step, tenant, snapshot))

    async def facts_of(self, *entities: EntityRef) -> list[FoundFact]:
        """Return the facts that have one of some entities on either side."""
        facts = [fact async for some in self.own_facts(entities) for fact in some]
        facts += [fact async for some in self.references(entities) for fact in some]
        return list(dict.fromkeys(facts))

    async def timed_keys_of(self, *entities: EntityRef) -> list[RelationTuple]:
        """Return the relationships with one of some entities on either side whose times are stored."""
        by_type = _ids_by_type(entities).items()
        scans = (self._times(side, type_, ids) for type_, ids in by_type for side in (_BY_ENTITY, _BY_SUBJECT))
        return [row.relationship for scan in scans async for rows in scan for row in rows]

    async def own_facts(self, entities: Iterable[EntityRef]) -> AsyncIterator[Sequence[FoundFact]]:
        """Yield the relationships and attributes of some entities."""
        for type_, ids in _ids_by_type(entities).items():
            async for facts in self._relationships(_BY_ENTITY, type_, ids):
                yield facts
            async for rows in scan_ids(self._read_step, IdScan(ATTRIBUTES, ATTRIBUTES.indexes[0], type_, ids)):
                yield [FoundFact(attribute_of(row[: len(ATTRIBUTES.columns)])) for row in rows]

    async def references(self, entities: Iterable[EntityRef]) -> AsyncIterator[Sequence[FoundFact]]:
        """Yield the relationships whose subject is one of some entities, or a userset of one."""
        for type_, ids in _ids_by_type(entities).items():
            async for facts in self._relationships(_BY_SUBJECT, type_, ids):
                yield facts

    def of_relation(self, entity_type: str, ids: Set[str], relation: str) -> AsyncIterator[Sequence[FoundFact]]:
        """Yield the relationships of one relation of some entities."""
        return self._relationships(_BY_ENTITY, entity_type, ids, relation)

    async def holders(self, entity_type: str, relation: str, subject: EntityRef, subject_relation: str) -> list[str]:
        """Return the ids of the entities whose relation has exactly a subject."""
        found = self._relationships(_BY_SUBJECT, subject.type, {subject.id}, subject_relation, entity_type, relation)
        return [fact.item.entity_id async for facts in found for fact in facts]

    async def _relationships(
        self, side: int, type_: str, ids: Set[str], *further: str
    ) -> AsyncIterator[Sequence[FoundFact]]:
        """Yield the stored, then the pending relationships of a scan."""
        width = len(TUPLES.columns)
        async for rows in scan_ids(self._read_step, IdScan(TUPLES, TUPLES.indexes[side], type_, ids, further)):
            yield [FoundFact(RelationTuple._make(row[:width])) for row in rows]
        async for timed in self._times(side, type_, ids, *further):
            yield [FoundFact(row.relationship, is_pending=True) for row in timed if row.state == PENDING]

    async def _times(self, side: int, type_: str, ids: Set[str], *further: str) -> AsyncIterator[Iterable[ScheduleRow]]:
        index = (*SCHEDULE.indexes, *SCHEDULE.scan_indexes)[side]
        async for rows in scan_ids(self._read_step, IdScan(SCHEDULE, index, type_, ids, further)):
            yield map(ScheduleRow.of, rows)


def _ids_by_type(entities: Iterable[EntityRef]) -> Mapping[str, Set[str]]:
    ids: dict[str, set[str]] = defaultdict(set)
    for entity in entities:
        ids[entity.type].add(entity.id)
    return ids

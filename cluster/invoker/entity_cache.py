"""Keeps the relationships of entities, so that checks about other subjects need not read them again.

The folders above a document and the groups that may see them are the same for everybody. Entities with few
relationships are read as a whole and kept, each with the interval of snapshots in which it is known not to have
changed, as answers are (``cache.py``). So what is given from here is what the store would give. Of entities with many
relationships it is only remembered that they are wide; they are read for each subject, by what a check needs to know.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence

from ringward.cluster.invoker.cache import IntervalEntry
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.engine.check.check import FactReader
from ringward.engine.check.reads import side_by_side
from ringward.engine.dependencies import key_of_entity
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.reads import Center, EntityRead, EntityReader, Facts, Relationships, Surroundings, Wanted


class CachedEntity(IntervalEntry):
    """The relationships of one entity. They are few, so a scan costs less than an index would.

    is_wide: there are too many to keep them. size: how many there are; the entity itself takes as much memory as some.
    """

    __slots__ = ("_relationships", "is_wide", "size")

    def __init__(
        self, relationships: Relationships | None, key: int, snapshot: Snapshot, invalidations: InvalidationLog
    ) -> None:
        IntervalEntry.__init__(self, (key,), snapshot, invalidations)
        self._relationships = relationships or ()
        self.is_wide = relationships is None
        self.size = 3 + len(self._relationships)

    def facts(self, subject: SubjectRef, wanted: Wanted) -> Facts:
        """What a read of the entity gives."""
        memberships: set[str] = set()
        usersets: dict[str, list[SubjectRef]] = {}
        subjects: dict[str, list[SubjectRef]] = {}
        for relation, held in self._relationships:
            if held == subject and relation in wanted.memberships:
                memberships.add(relation)
            if held.relation and relation in wanted.usersets:
                usersets.setdefault(relation, []).append(held)
            if relation in wanted.subjects:
                subjects.setdefault(relation, []).append(held)
        return Facts(memberships, usersets, subjects, {})


class EntityCache:
    """The entities used last, of all tenants, with at most so many relationships together."""

    def __init__(self, reader: EntityReader, most_relationships: int) -> None:
        self.reader = reader
        self._most = most_relationships
        self._size = 0
        self._entities: OrderedDict[str, CachedEntity] = OrderedDict()

    def find(self, tenant: str, entity_type: str, entity_id: str) -> CachedEntity | None:
        """An entity, whether its relationships still hold or not."""
        key = f"{tenant}\0{entity_type}\0{entity_id}"
        entity = self._entities.get(key)
        if entity is not None:
            self._entities.move_to_end(key)
        return entity

    def keep(self, tenant: str, ref: EntityRef, entity: CachedEntity) -> None:
        """Keep an entity in place of those used least recently."""
        key = f"{tenant}\0{ref.type}\0{ref.id}"
        if (known := self._entities.pop(key, None)) is not None:
            self._size -= known.size
        self._entities[key] = entity
        self._size += entity.size
        while self._size > self._most:
            self._size -= self._entities.popitem(last=False)[1].size

    def __len__(self) -> int:
        return len(self._entities)


class CachedFactReader:
    """Reads facts for evaluations: of cached entities at once, of others from the store.

    invalidations: the tenant's log, to whose history the snapshot belongs. is_for_one_check: an entity that turns out
    to be wide costs a second round trip, which a single check pays once at most. From then on it reads for its subject
    alone, and leaves the caching to later checks.
    """

    def __init__(
        self, cache: EntityCache, reader: FactReader, invalidations: InvalidationLog, *, is_for_one_check: bool = False
    ) -> None:
        self._cache = cache
        self._reader = reader
        self._invalidations = invalidations
        self._is_for_one_check = is_for_one_check
        self._has_found_wide = False

    def at_hand(self, tenant: str, snapshot: Snapshot, read: EntityRead) -> Facts | None:
        """What a read would give, if the entity is cached."""
        entity = self._cache.find(tenant, read.entity_type, read.entity_id)
        if (
            entity is None
            or entity.is_wide
            or read.wanted.attributes
            or entity.invalidations is not self._invalidations
            or not entity.holds_at(snapshot)
        ):
            return None
        return entity.facts(read.subject, read.wanted)

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See ``SnapshotReader.read``."""
        facts: dict[EntityRead, Facts] = {}
        unknown: list[EntityRead] = []
        others: list[EntityRead] = []
        for read in reads:
            if (found := self.at_hand(tenant, snapshot, read)) is not None:
                facts[read] = found
            else:
                (unknown if self._may_read_whole(tenant, read) else others).append(read)
        if unknown and others:
            whole, rest = await side_by_side(
                self._read_whole(tenant, snapshot, unknown), self._read_for_subject(tenant, snapshot, others)
            )
            facts |= whole | rest
        elif unknown:
            facts |= await self._read_whole(tenant, snapshot, unknown)
        elif others:
            facts |= await self._read_for_subject(tenant, snapshot, others)
        return [facts[read] for read in reads]

    def has(self, tenant: str, snapshot: Snapshot, ref: EntityRef) -> bool:
        """Whether an entity is cached, be it only that it is wide."""
        entity = self._cache.find(tenant, *ref)
        return entity is not None and entity.invalidations is self._invalidations and entity.holds_at(snapshot)

    async def read_surroundings(self, tenant: str, snapshot: Snapshot, center: Center) -> Surroundings:
        """See ``EntityReader.read_surroundings``; all that is found is cached."""
        found = await self._cache.reader.read_surroundings(tenant, snapshot, center)
        for ref, relationships in found.entities.items():
            self._keep(tenant, snapshot, ref, relationships)
        return found

    def _may_read_whole(self, tenant: str, read: EntityRead) -> bool:
        if read.wanted.attributes or (self._is_for_one_check and self._has_found_wide):
            return False
        entity = self._cache.find(tenant, read.entity_type, read.entity_id)
        return entity is None or not entity.is_wide

    async def _read_whole(
        self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]
    ) -> dict[EntityRead, Facts]:
        by_entity: dict[EntityRef, list[EntityRead]] = {}
        for read in reads:
            by_entity.setdefault(EntityRef(read.entity_type, read.entity_id), []).append(read)
        found = await self._cache.reader.read_entities(tenant, snapshot, list(by_entity))
        facts: dict[EntityRead, Facts] = {}
        wide: list[EntityRead] = []
        for (ref, of_entity), relationships in zip(by_entity.items(), found, strict=True):
            entity = self._keep(tenant, snapshot, ref, relationships)
            if entity.is_wide:
                wide += of_entity
            else:
                facts |= {read: entity.facts(read.subject, read.wanted) for read in of_entity}
        if wide:
            self._has_found_wide = True
            facts |= await self._read_for_subject(tenant, snapshot, wide)
        return facts

    async def _read_for_subject(
        self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]
    ) -> dict[EntityRead, Facts]:
        return dict(zip(reads, await self._reader.read(tenant, snapshot, reads), strict=True))

    def _keep(
        self, tenant: str, snapshot: Snapshot, ref: EntityRef, relationships: Relationships | None
    ) -> CachedEntity:
        entity = CachedEntity(relationships, key_of_entity(*ref), snapshot, self._invalidations)
        self._cache.keep(tenant, ref, entity)
        return entity

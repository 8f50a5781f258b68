"""Reads the stored data for a comparison, and groups the entities that must have the same subjects."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence, Set
from dataclasses import dataclass
from hashlib import blake2b

from ringward.engine.lookup.equations import STRANGER
from ringward.engine.plan import Plan
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import FIRST_SUBJECTS, EntityRead, Facts, GraphReader, IdRange, Listing, Wanted

_IDS_PER_READ = 500
_ENTITIES_PER_READ = 100


@dataclass(frozen=True, slots=True)
class TenantSnapshot:
    """One tenant's data at one snapshot; errors of the reader propagate."""

    reader: GraphReader
    tenant: str
    snapshot: Snapshot

    async def read(self, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Read facts like ``GraphReader.read``, after giving way to other tasks."""
        await give_way()
        return await self.reader.read(self.tenant, self.snapshot, reads)

    async def list_ids(self, listings: Sequence[Listing], beyond: str = "") -> Sequence[IdRange]:
        """List ids like ``GraphReader.list_ids``, after giving way to other tasks."""
        await give_way()
        return await self.reader.list_ids(self.tenant, self.snapshot, listings, beyond=beyond, about=_IDS_PER_READ)

    async def pages(self, listing: Listing, beyond: str | None = "") -> AsyncIterator[Sequence[str]]:
        """Yield the pages of a listing after the id ``beyond``; none if that is None."""
        while beyond is not None:
            ((ids, beyond),) = await self.list_ids([listing], beyond)
            yield ids

    async def group_alike(
        self, kind: str, ids: Sequence[str], *, schemas: Sequence[ComparedSchema], target: RelationTarget
    ) -> dict[str, int]:
        """Group the entities whose rows are equal for a subject type, and return each group's size by its first id.

        For example, documents of one folder that differ only in their owners are one group for usersets.
        """
        # Each entity contains its own userset, so no two have the same subjects.
        if target.relation and target.type == kind:
            return dict.fromkeys(ids, 1)
        definitions = [(one, entity) for one in schemas if (entity := one.plan.schema.entities.get(kind))]
        relations = {one.originals.name(kind, name) for one, entity in definitions for name in entity.relations}
        attributes = {one.originals.name(kind, name) for one, entity in definitions for name in entity.attributes}
        wanted = Wanted(subjects=tuple(sorted(relations)), attributes=tuple(sorted(attributes)), is_partial=True)
        arrows = {one.originals.name(kind, name) for one in schemas for name in one.plan.arrow_relations}
        nobody = SubjectRef(kind, STRANGER)
        first_ids: dict[bytes, str] = {}
        sizes: dict[str, int] = {}
        for start in range(0, len(ids), _ENTITIES_PER_READ):
            part = ids[start : start + _ENTITIES_PER_READ]
            found = await self.read([EntityRead(kind, one, nobody, wanted) for one in part])
            for one, facts in zip(part, found, strict=True):
                # A partial read may have cut a list of that length, so equal facts would not prove equal rows.
                is_alone = one == STRANGER or max(map(len, facts.subjects.values()), default=0) >= FIRST_SUBJECTS
                first = one if is_alone else first_ids.setdefault(_digest(facts, arrows, target), one)
                sizes[first] = sizes.get(first, 0) + 1
        return sizes


@dataclass(frozen=True, slots=True, eq=False)
class ComparedSchema:
    """The stored version or the draft, with the data as it finds them.

    Attributes:
        names: Translates the names in the results to those of this schema.
        originals: Translates the names that have yet to get copies to those of the stored rows.
    """

    plan: Plan
    data: TenantSnapshot
    names: NameTranslation
    originals: NameTranslation = NO_TRANSLATION

    def target(self, target: RelationTarget) -> RelationTarget:
        """Return this schema's name for a subject type of the results."""
        return target._replace(relation=self.names.name(*target))


def _digest(facts: Facts, arrows: Set[str], target: RelationTarget) -> bytes:
    """Hash an entity's facts, without the rows that only hold a plain subject of another type."""
    rows = [
        (name, *subject)
        for name, subjects in facts.subjects.items()
        for subject in subjects
        if subject.relation or name in arrows or (subject.type, "") == target
    ]
    values = [(name, value.kind, value.value) for name, value in facts.attributes.items()]
    return blake2b(repr((rows, values)).encode(), digest_size=16).digest()

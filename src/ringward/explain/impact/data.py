"""Defines the two sides of a comparison, reads their data, and groups the entities that have the same subjects."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from hashlib import blake2b
from typing import Protocol

from ringward.engine.lookup.equations import STRANGER, Place, SubjectIds
from ringward.engine.plan import Plan
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.schema.dependencies import MemberKind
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
        self,
        kind: str,
        ids: Sequence[str],
        *,
        sides: Sequence[ComparedSide],
        target: RelationTarget,
        among: Set[str] | None,
    ) -> dict[str, int]:
        """Group the entities whose rows are equal for a subject type, and return each group's size by its first id.

        For example, documents of one folder that differ only in their owners are one group for usersets.

        Args:
            among: If given, rows that hold other plain subjects of the type are ignored too.
        """
        # Each entity contains its own userset, so no two have the same subjects.
        if target.relation and target.type == kind:
            return dict.fromkeys(ids, 1)
        definitions = [(one, entity) for one in sides if (entity := one.plan.schema.entities.get(kind))]
        relations = {one.originals.name(kind, name) for one, entity in definitions for name in entity.relations}
        attributes = {one.originals.name(kind, name) for one, entity in definitions for name in entity.attributes}
        wanted = Wanted(subjects=tuple(sorted(relations)), attributes=tuple(sorted(attributes)), is_partial=True)
        arrows = {one.originals.name(kind, name) for one in sides for name in one.plan.arrow_relations}
        nobody = SubjectRef(kind, STRANGER)
        first_ids: dict[bytes, str] = {}
        sizes: dict[str, int] = {}
        for start in range(0, len(ids), _ENTITIES_PER_READ):
            part = ids[start : start + _ENTITIES_PER_READ]
            found = await self.read([EntityRead(kind, one, nobody, wanted) for one in part])
            for one, facts in zip(part, found, strict=True):
                # A partial read may have cut a list of that length, so equal facts would not prove equal rows.
                is_alone = one == STRANGER or max(map(len, facts.subjects.values()), default=0) >= FIRST_SUBJECTS
                first = one if is_alone else first_ids.setdefault(_digest(facts, arrows, target, among), one)
                sizes[first] = sizes.get(first, 0) + 1
        return sizes


@dataclass(frozen=True, slots=True, eq=False)
class ComparedSide:
    """A schema with the data as it finds them: the stored state, or that after a draft or a change of data.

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


class SideDifference(Protocol):
    """Where the two sides of a comparison may differ. Anything else has the same answer on both.

    Attributes:
        members: The members that may differ on some entity.
        linked: The members that an arrow or a userset of another entity can refer to, whether or not they differ.
        reported: The members that get a result, in order.
        passes: The names to compare among ``reported``, by subject type and entity type. Plain subject types come
            first.
        edited: The type and id of the entities whose own rows differ.
    """

    members: Set[MemberKind]
    linked: Set[MemberKind]
    reported: Sequence[MemberKind]
    passes: Mapping[tuple[RelationTarget, str], Sequence[str]]
    edited: Set[tuple[str, str]]

    def sources(self) -> Iterable[Place] | None:
        """Return places such that a subject with the same decided answer at each has it everywhere; None if unknown."""

    def entity_ids(self, entity_type: str, names: Sequence[str]) -> Iterable[str] | None:
        """Return at least the entities of a type on which any of some members may differ; None for all."""

    def differs(self, place: Place) -> bool:
        """Return whether the subjects at a place may differ."""

    def subjects(self, member: MemberKind, target: RelationTarget, *, gaining: bool) -> SubjectIds:
        """Return the subjects of a type that may gain a member, or lose it: a finite set, or everybody."""


def _digest(facts: Facts, arrows: Set[str], target: RelationTarget, among: Set[str] | None) -> bytes:
    """Hash an entity's facts, without the rows that only hold a plain subject that is not compared."""
    rows = [
        (name, *subject)
        for name, subjects in facts.subjects.items()
        for subject in subjects
        if subject.relation
        or name in arrows
        or ((subject.type, "") == target and (among is None or subject.id in among or subject.id == WILDCARD))
    ]
    values = [(name, value.kind, value.value) for name, value in facts.attributes.items()]
    return blake2b(repr((rows, values)).encode(), digest_size=16).digest()

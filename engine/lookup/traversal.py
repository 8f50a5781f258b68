"""Records what the traversal of a lookup reads, so that its windows can be reused until one of these facts changes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from sys import getsizeof

from ringward.engine.plan import Plan
from ringward.engine.records import slot_of
from ringward.model.lookup import EntitiesRequest
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.storage.reads import (
    EntitiesHolding,
    EntityRead,
    Facts,
    GraphReader,
    IdRange,
    Listing,
    SubjectsHeld,
    WithAttribute,
)

_ID_BYTES = 57  # a string without its characters


@dataclass(slots=True, eq=False)
class LookupDependencies:
    """The facts that decide which candidates a traversal finds.

    Attributes:
        entities: By type, the ids of the entities that were read.
        subjects: By entity type and slot, the ids of the subjects whose holders were listed.
        types: The types of which every entity matters, in its attributes, usersets and wildcards, and in ``aspects``.
        aspects: The further relations and subjects that matter there; see ``InvalidationLog``.
        has_known_ids: Whether all known ids of a type were listed, which any row can change.
    """

    entities: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    subjects: defaultdict[tuple[str, str], set[str]] = field(default_factory=lambda: defaultdict(set))
    types: set[str] = field(default_factory=set)
    aspects: set[str] = field(default_factory=set)
    has_known_ids: bool = False

    @property
    def size_bytes(self) -> int:
        """The memory of the ids, if the index shares none of them."""
        sets = (*self.entities.values(), *self.subjects.values())
        return sum(getsizeof(ids) + _ID_BYTES * len(ids) + getsizeof("".join(ids)) for ids in sets)

    def add_checks(self, entity_type: str, request: EntitiesRequest, plan: Plan) -> None:
        """Add all that a check of the request's subject can read, starting at any entity of a type."""
        subject = request.subject
        self.aspects.update(plan.arrow_relations, [f"{subject.type}:{subject.id}"])
        waiting = {entity_type, subject.type}
        reached = set(waiting)
        while waiting:
            if definition := plan.schema.entities.get(waiting.pop()):
                new = {target.type for targets in definition.relations.values() for target in targets} - reached
                waiting |= new
                reached |= new
        self.types |= reached


@dataclass(slots=True, eq=False)
class Traversal:
    """Reads the facts of one tenant at one snapshot, and records them as dependencies."""

    reader: GraphReader
    tenant: str
    snapshot: Snapshot
    dependencies: LookupDependencies = field(default_factory=LookupDependencies)

    async def list_ids(self, listings: Sequence[Listing], beyond: str, about: int) -> Sequence[IdRange]:
        """See ``GraphReader.list_ids``."""
        found = self.dependencies
        for listing in listings:
            if isinstance(listing, SubjectsHeld):
                found.entities[listing.entity_type].add(listing.entity_id)
            elif isinstance(listing, EntitiesHolding):
                slot = slot_of(listing.relation, listing.subject_type, listing.subject_relation)
                found.subjects[listing.entity_type, slot].update(listing.subject_ids)
            elif isinstance(listing, WithAttribute):
                found.types.add(listing.entity_type)
            else:
                found.has_known_ids = True
        await give_way()
        ranges = await self.reader.list_ids(self.tenant, self.snapshot, listings, beyond=beyond, about=about)
        await give_way()
        return ranges

    async def read(self, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See ``GraphReader.read``."""
        for read in reads:
            self.dependencies.entities[read.entity_type].add(read.entity_id)
        return await self.reader.read(self.tenant, self.snapshot, reads)

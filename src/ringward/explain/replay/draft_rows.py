"""Presents the stored rows as they would be after a draft's renames have copied them.

Replays and comparisons evaluate the draft itself on these rows, so their answers, reasons and errors are those of a
node that has stored it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from ringward.model.renames.log import RenameLog
from ringward.model.renames.names import DataName, NameTranslation, NameUse
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.schema.compiled import CompiledSchema
from ringward.storage.reads import (
    EntityRead,
    Facts,
    GraphReader,
    IdRange,
    KnownEntities,
    KnownSubjects,
    Listing,
    Wanted,
    WithAttribute,
)


class DraftRenames:
    """What storing a draft would do to the renames of a tenant; implements ``SchemaNames`` for the rows that it reads.

    Attributes:
        schema: The draft.
        log: The tenant's log after the draft.
        filled: The names that would get copies of rows.
        originals: Translates those that the draft declares to the names that have their rows.

    Raises:
        FailedPrecondition: The tenant's renames don't allow the draft as its next version.
    """

    def __init__(self, draft: CompiledSchema, stored: RenameLog) -> None:
        step = stored.step_to("(the draft)", draft)
        self.schema = draft
        self.renames = draft.renames
        self.log = stored.followed_by(step) if step else stored
        self.filled = step.filled if step else ()
        copied = [each for each in self.filled if draft.has_name(each.name)]
        self._originals = {each.name: each.twin for each in copied}
        self.originals = NameTranslation({each.name[1:]: each.twin.name for each in copied})

    def has_name(self, name: DataName) -> bool:
        """Return whether the draft declares a name, or would copy its rows."""
        return self.schema.has_name(name) or name in self._originals.values()

    def with_copies(self, row: RelationTuple) -> Sequence[RelationTuple]:
        """Return a stored row, and its forms under the names that would get copies."""
        relations = self._names_of(row.entity_type, row.relation)
        usersets = self._names_of(row.subject_type, row.subject_relation)
        return [row._replace(relation=one, subject_relation=other) for one in relations for other in usersets]

    def _names_of(self, kind: str, name: str) -> list[str]:
        return [
            name,
            *(copy for (each, copy), original in self.originals.names.items() if (each, original) == (kind, name)),
        ]

    def reader_over(self, stored: GraphReader) -> GraphReader:
        """Return a reader of the rows as the draft would find them; the same object if it needs no copies."""
        return _CopiedRowsReader(stored, self._originals) if self._originals else stored


class _CopiedRowsReader:
    """Implements ``GraphReader`` by reading the original rows wherever their copies are asked for.

    What is computed from its rows holds for no stored state, and must stay out of the node's caches.

    Args:
        originals: For each name that is to get copies, the name that has its rows.
    """

    def __init__(self, reader: GraphReader, originals: Mapping[DataName, DataName]) -> None:
        self._reader = reader
        self._relations, self._usersets, self._attributes = (
            NameTranslation({copy[1:]: original.name for copy, original in originals.items() if copy.use is use})
            for use in (NameUse.RELATION, NameUse.USERSET, NameUse.ATTRIBUTE)
        )
        self._userset_copies = {(kind, original): copy for (kind, copy), original in self._usersets.names.items()}
        self._selections: dict[tuple[str, Wanted], Wanted] = {}

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See GraphReader."""
        found = await self._reader.read(tenant, snapshot, [self._original_read(read) for read in reads])
        return [self._copied_facts(read, facts) for read, facts in zip(reads, found, strict=True)]

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        """See GraphReader."""
        originals = [self._original_listing(listing) for listing in listings]
        return await self._reader.list_ids(tenant, snapshot, originals, beyond=beyond, about=about)

    def _original_read(self, read: EntityRead) -> EntityRead:
        kind = read.entity_type
        wanted = read.wanted
        # Stores cache their statements by the identity of a selection, so each is translated only once.
        if (kind, wanted) not in self._selections:
            self._selections[kind, wanted] = Wanted(
                _translated(self._relations, kind, wanted.memberships),
                _translated(self._relations, kind, wanted.usersets),
                _translated(self._relations, kind, wanted.subjects),
                _translated(self._attributes, kind, wanted.attributes),
                # Copied usersets sort elsewhere, so the start of a stored list is not the start of the new one.
                is_partial=wanted.is_partial and not self._usersets,
            )
        return read._replace(subject=self._usersets.subject(read.subject), wanted=self._selections[kind, wanted])

    def _copied_facts(self, read: EntityRead, facts: Facts) -> Facts:
        kind = read.entity_type
        wanted = read.wanted
        return Facts(
            {name for name in wanted.memberships if self._relations.name(kind, name) in facts.memberships},
            self._with_copies(_selected(self._relations, kind, wanted.usersets, facts.usersets)),
            self._with_copies(_selected(self._relations, kind, wanted.subjects, facts.subjects)),
            _selected(self._attributes, kind, wanted.attributes, facts.attributes),
        )

    def _with_copies(self, lists: Mapping[str, Sequence[SubjectRef]]) -> Mapping[str, Sequence[SubjectRef]]:
        """Return lists of subjects in which the usersets of each new name are the copies of those of the old one."""
        if not self._usersets:
            return lists
        found = {}
        for name, subjects in lists.items():
            kept = [one for one in subjects if (one.type, one.relation) not in self._usersets.names]
            copies = [
                one._replace(relation=copy)
                for one in kept
                if (copy := self._userset_copies.get((one.type, one.relation)))
            ]
            if kept:
                found[name] = sorted(kept + copies, key=lambda one: (one.relation, one.type, one.id))
        return found

    def _original_listing(self, listing: Listing) -> Listing:
        if isinstance(listing, KnownEntities):
            return listing
        if isinstance(listing, WithAttribute):
            return replace(listing, name=self._attributes.name(listing.entity_type, listing.name))
        userset = self._usersets.name(listing.subject_type, listing.subject_relation)
        if isinstance(listing, KnownSubjects):
            return replace(listing, subject_relation=userset)
        relation = self._relations.name(listing.entity_type, listing.relation)
        return replace(listing, relation=relation, subject_relation=userset)


def _translated(originals: NameTranslation, entity_type: str, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(sorted({originals.name(entity_type, name) for name in names}))


def _selected[T](
    originals: NameTranslation, entity_type: str, names: Sequence[str], found: Mapping[str, T]
) -> dict[str, T]:
    """Return what was found under the original of each name."""
    return {name: found[original] for name in names if (original := originals.name(entity_type, name)) in found}

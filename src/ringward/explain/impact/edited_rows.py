"""Presents the stored rows as they would be after a change of data."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from ringward.model.attributes import AttributeValue, EntityAttribute
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.model.turns import in_slices
from ringward.storage.edits import RowEdits
from ringward.storage.reads import (
    EntitiesHolding,
    EntityRead,
    Facts,
    GraphReader,
    IdRange,
    KnownEntities,
    Listing,
    SubjectsHeld,
    Wanted,
    WithAttribute,
)

_ROWS_PER_SLICE = 500


@dataclass(slots=True)
class RowDifference:
    """The rows in which two states of a tenant differ.

    Attributes:
        removed: An ordered set.
        values: The new value of each attribute that differs; None if it is deleted.
        entities: The type and id of each entity that has any of these rows.
    """

    added: list[RelationTuple] = field(default_factory=list)
    removed: dict[RelationTuple, None] = field(default_factory=dict)
    values: dict[EntityAttribute, AttributeValue | None] = field(default_factory=dict)
    entities: set[tuple[str, str]] = field(default_factory=set)

    def add(self, row: RelationTuple, *, holds: bool) -> None:
        """Add a relationship that holds in the second state, or that does not."""
        if holds:
            self.added.append(row)
        else:
            self.removed[row] = None
        self.entities.add(row[:2])

    @classmethod
    async def at(cls, edits: RowEdits, time: int, *, or_later: bool = False) -> RowDifference:
        """Return how the rows with a change differ from those without it, at a Unix time.

        Args:
            or_later: Also includes the differences of all later times. A row may then be both added and removed.
        """
        found = cls()
        async for rows in in_slices(list(edits.tuples), _ROWS_PER_SLICE):
            for row in rows:
                edit = edits.tuples[row]
                for before, after in set(map(edit.holds_at, edit.times_from(time) if or_later else [time])):
                    if before != after:
                        found.add(row, holds=after)
        async for keys in in_slices(list(edits.attributes), _ROWS_PER_SLICE):
            for key in keys:
                old, new = edits.attributes[key]
                if old != new:
                    found.values[key] = new
                    found.entities.add(key[:2])
        return found


class EditedRowsReader:
    """Implements ``GraphReader`` for a check and for ``BatchLookup``, by applying a difference to what it reads.

    Facts and ``SubjectsHeld`` are exact. Other listings may keep ids whose rows are removed: they only name candidates.
    What is computed from these rows holds for no stored state, and must stay out of the node's caches.
    """

    def __init__(self, reader: GraphReader, difference: RowDifference) -> None:
        self._reader = reader
        self._values = difference.values
        self._entities: set[tuple[str, str]] = set()
        self._removed: set[RelationTuple] = set()
        # By entity and relation, and by whether the subject is a userset.
        self._added: dict[tuple[str, str, str, bool], set[SubjectRef]] = defaultdict(set)
        # The entity ids of the added rows, by their other fields.
        self._holding: dict[tuple[str, ...], set[str]] = defaultdict(set)
        self._whole: dict[Wanted, Wanted] = {}
        self.advance(difference)

    def advance(self, step: RowDifference) -> None:
        """Also add and remove the relationships of a further difference, at a cost that depends only on its size."""
        self._entities |= step.entities
        self._removed.update(step.removed)
        for row in step.removed:
            self._added.get((*row[:3], bool(row.subject_relation)), set()).discard(row.subject)
        for row in step.added:
            self._added[*row[:3], bool(row.subject_relation)].add(row.subject)
            self._holding[row.entity_type, *row[2:]].add(row.entity_id)

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """See GraphReader."""
        edited = self._entities
        whole = [self._whole_read(read) if read[:2] in edited else read for read in reads]
        found = zip(reads, await self._reader.read(tenant, snapshot, whole), strict=True)
        return [self._edited_facts(read, facts) if read[:2] in edited else facts for read, facts in found]

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        """See GraphReader."""
        ranges = await self._reader.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)
        found = []
        for listing, stored in zip(listings, ranges, strict=True):
            edited = self._edited_range(listing, stored, beyond)
            # A range must have an id if any is left.
            while not edited.ids and (start := edited.through) is not None:
                (further,) = await self._reader.list_ids(tenant, snapshot, [listing], beyond=start, about=about)
                edited = self._edited_range(listing, further, start)
            found.append(edited)
        return found

    def _whole_read(self, read: EntityRead) -> EntityRead:
        """Return a read that cuts no list, since a cut list would look complete once rows are removed from it."""
        if not read.wanted.is_partial:
            return read
        # Stores cache their statements by the identity of a selection.
        if read.wanted not in self._whole:
            self._whole[read.wanted] = replace(read.wanted, is_partial=False)
        return read._replace(wanted=self._whole[read.wanted])

    def _edited_facts(self, read: EntityRead, facts: Facts) -> Facts:
        entity = read[:2]
        wanted = read.wanted

        def added(relation: str, *, is_userset: bool) -> Collection[SubjectRef]:
            return self._added.get((*entity, relation, is_userset), ())

        def subjects(relation: str, stored: Iterable[SubjectRef], *more: SubjectRef) -> list[SubjectRef]:
            kept = (one for one in stored if (*entity, relation, *one) not in self._removed)
            found = {*kept, *added(relation, is_userset=True), *more}
            return sorted(found, key=lambda one: (one.relation, one.type, one.id))

        memberships = {
            name
            for name in wanted.memberships
            if read.subject in added(name, is_userset=bool(read.subject.relation))
            or (name in facts.memberships and (*entity, name, *read.subject) not in self._removed)
        }
        usersets = {name: subjects(name, facts.usersets.get(name, ())) for name in wanted.usersets}
        every = {
            name: subjects(name, facts.subjects.get(name, ()), *added(name, is_userset=False))
            for name in wanted.subjects
        }
        values = {
            name: self._values.get(EntityAttribute(*entity, name), facts.attributes.get(name))
            for name in wanted.attributes
        }
        attributes = {name: value for name, value in values.items() if value is not None}
        return Facts(memberships, _without_empty(usersets), _without_empty(every), attributes)

    def _edited_range(self, listing: Listing, stored: IdRange, beyond: str) -> IdRange:
        ids = stored.ids
        if isinstance(listing, SubjectsHeld):
            if (listing.entity_type, listing.entity_id) not in self._entities:
                return stored
            start = (listing.entity_type, listing.entity_id, listing.relation, listing.subject_type)
            ids = [one for one in ids if (*start, one, listing.subject_relation) not in self._removed]
        added = sorted(self._added_ids(listing))
        end = len(added) if stored.through is None else bisect_right(added, stored.through)
        return IdRange(sorted({*ids, *added[bisect_right(added, beyond) : end]}), stored.through)

    def _added_ids(self, listing: Listing) -> Iterator[str]:
        values = self._values
        match listing:
            case SubjectsHeld(kind, entity_id, relation, subject_type, subject_relation):
                subjects = self._added.get((kind, entity_id, relation, bool(subject_relation)), ())
                yield from (one.id for one in subjects if (one.type, one.relation) == (subject_type, subject_relation))
            case EntitiesHolding(kind, relation, subject_type, subject_relation, subject_ids):
                for one in subject_ids:
                    yield from self._holding.get((kind, relation, subject_type, one, subject_relation), ())
            case KnownEntities(kind):
                yield from (key[1] for key in self._added if key[0] == kind)
                yield from (key[3] for key in self._holding if key[2] == kind)
                yield from (key.entity_id for key, value in values.items() if value and key.entity_type == kind)
            case WithAttribute(kind, name):
                yield from (key.entity_id for key in values if (key.entity_type, key.name) == (kind, name))
            case _:
                raise TypeError(f"a comparison does not list {listing}")


def _without_empty(lists: Mapping[str, Sequence[SubjectRef]]) -> Mapping[str, Sequence[SubjectRef]]:
    return {name: subjects for name, subjects in lists.items() if subjects}

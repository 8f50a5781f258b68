"""Compares a listing with records and due rows, to correct it for an older snapshot or a time.

The reverse index has only the current rows. So ``reader.py`` takes as candidates the current keys, those that have left
since the snapshot, and those that have started. It tests each doubtful one against the record of its entity.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from functools import cached_property

from ringward.cluster.tenants.heads.schedule_window import DueChanges
from ringward.cluster.tenants.index.tenant_index import IndexedListing, slot_listed_by
from ringward.engine.decisions import holders_key
from ringward.engine.records import EntityKey, Record, slot_of
from ringward.model.tuples import RelationTuple
from ringward.storage.reads import EntitiesHolding, SubjectsHeld, WithAttribute


class ListingTest:
    """Tests the candidates of one listing.

    Attributes:
        entity: The entity whose subjects are listed; empty if the candidates are entities themselves.
        started: The keys that a due start adds.
        has_due: Whether a due start or end may change the list.
        last_uncertain: The second of the last of those that is uncertain; 0 if there is none.
    """

    def __init__(self, listing: IndexedListing, due: DueChanges | None) -> None:
        self._listing = listing
        self._slot = slot_listed_by(listing)
        self.entity = f"{listing.entity_type}:{listing.entity_id}" if isinstance(listing, SubjectsHeld) else ""
        self.started: list[EntityKey] = []
        self.has_due = False
        self.last_uncertain = 0
        for rows in map(due.of, self._due_keys()) if due else ():
            if self._slot in rows.slots:
                self.has_due = True
                self.started += map(self._key_of, filter(self._is_in_slot, rows.started))
                seconds = (second for row, second in rows.uncertain.items() if self._is_in_slot(row))
                self.last_uncertain = max((self.last_uncertain, *seconds))

    def passes(self, key: EntityKey, record: Record) -> bool:
        """Return whether a candidate is in the list, given the record of its entity."""
        held = record.get(self._slot)
        if held is None:
            return False
        if isinstance(self._listing, WithAttribute):
            return held.value is True or not self._listing.is_true
        if self.entity:
            return key in held
        # Either side may be large.
        subjects = self._subjects
        return any(each in held for each in subjects) if len(subjects) < len(held) else not subjects.isdisjoint(held)

    @cached_property
    def _subjects(self) -> Set[EntityKey]:
        listing = self._listing
        if not isinstance(listing, EntitiesHolding):
            return set()
        return set(map(f"{listing.subject_type}:".__add__, listing.subject_ids))

    def _due_keys(self) -> Iterable[str]:
        if self.entity:
            return (self.entity,)
        return (holders_key(self._listing.entity_type, self._slot, subject) for subject in self._subjects)

    def _is_in_slot(self, row: RelationTuple) -> bool:
        return slot_of(row.relation, row.subject_type, row.subject_relation) == self._slot

    def _key_of(self, row: RelationTuple) -> EntityKey:
        return f"{row.subject_type}:{row.subject_id}" if self.entity else f"{row.entity_type}:{row.entity_id}"

"""A reference model of listings over plain lists, to compare the stores with."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.storage.reads import (
    EntitiesHolding,
    KnownEntities,
    KnownSubjects,
    Listing,
    SubjectsHeld,
    WithAttribute,
    WithSeveral,
)


def listed(listing: Listing, tuples: Iterable[RelationTuple], attributes: Iterable[Attribute]) -> list[str]:
    """All ids of a listing, in byte order."""
    rows, values = list(tuples), list(attributes)
    match listing:
        case EntitiesHolding(entity_type, relation, subject_type, subject_relation, subject_ids):
            found = {
                row.entity_id
                for row in rows
                if (row.entity_type, row.relation) == (entity_type, relation)
                and (row.subject_type, row.subject_relation) == (subject_type, subject_relation)
                and row.subject_id in subject_ids
            }
        case WithAttribute(entity_type, name, is_true):
            found = {
                value.entity_id
                for value in values
                if (value.entity_type, value.name) == (entity_type, name) and (not is_true or value.value.value is True)
            }
        case KnownEntities(entity_type):
            found = {row.entity_id for row in rows if row.entity_type == entity_type}
            found |= {row.subject_id for row in rows if row.subject_type == entity_type}
            found |= {value.entity_id for value in values if value.entity_type == entity_type}
        case SubjectsHeld(entity_type, entity_id, relation, subject_type, subject_relation):
            found = {
                row.subject_id
                for row in rows
                if row.entity_relation == (entity_type, entity_id, relation)
                and (row.subject_type, row.subject_relation) == (subject_type, subject_relation)
            }
        case KnownSubjects(subject_type, subject_relation):
            found = {
                row.subject_id
                for row in rows
                if (row.subject_type, row.subject_relation) == (subject_type, subject_relation)
            }
        case WithSeveral():
            counts = Counter(row[1] for row in set(rows) if WithSeveral(row[0], row[2], row[3], row[5]) == listing)
            found = {entity_id for entity_id, count in counts.items() if count > 1}
    return sorted(found, key=str.encode)

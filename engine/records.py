"""Defines entity records, the form in which compiled permissions read the relationships and attributes of one entity.

A record maps attribute names to values, and *slots* to the keys of subjects. A slot is a relation together with one
type of subject, so a compiled permission never sees tuples that its schema version does not admit:

    {"parent@folder": ("folder:2",), "viewer@group#member": ("group:a", "group:b"), "public": AttributeValue(...)}
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain, islice
from operator import itemgetter
from typing import Any

from ringward.model.check import Context
from ringward.model.tuples import SubjectRef
from ringward.storage.reads import Facts, Wanted

EntityKey = str
"""``type:id``. Names of types have no colon."""

Record = Mapping[str, Any]
"""Values are ``AttributeValue`` or ``Collection[EntityKey]``. Valid until the next await."""

Peek = Callable[[EntityKey], Record | None]
"""Returns the record of an entity at one snapshot; None if it is not in memory. Valid until the next await."""

PeekHolders = Callable[[str, str, EntityKey, int], Sequence[EntityKey] | None]
"""Lists the entities of a type that hold a subject in a slot, at one snapshot; None if they are not in memory.

The arguments are the entity type, the slot, the subject and a limit. The result may have further entities, and may stop
at the limit. Valid until the next await.
"""

EMPTY_RECORD: Record = {}

_CACHED_SLOTS = 10_000  # up to 600 bytes each
_MAX_PARTIAL = 500  # subjects of a slot in a partial read; listing a million would block the event loop
_STORED_ORDER = itemgetter(2, 0, 1)  # of a SubjectRef: relation, type, id


@lru_cache(_CACHED_SLOTS)
def slot_of(relation: str, subject_type: str, subject_relation: str) -> str:
    """Return the slot for one type of subject in a relation.

    The result is cached, so that records share the strings.
    """
    return f"{relation}@{subject_type}#{subject_relation}" if subject_relation else f"{relation}@{subject_type}"


@lru_cache(_CACHED_SLOTS)
def parse_slot(slot: str) -> tuple[str, str, str]:
    """Split a slot into its relation, subject type and subject relation.

    The subject type is empty for the name of an attribute.
    """
    relation, _, target = slot.partition("@")
    subject_type, _, subject_relation = target.partition("#")
    return relation, subject_type, subject_relation


def tuple_text(entity: EntityKey, slot: str, subject: EntityKey) -> str:
    """Return the text form of a relationship."""
    relation, _, subject_relation = parse_slot(slot)
    return f"{entity}#{relation}@{subject}#{subject_relation}" if subject_relation else f"{entity}#{relation}@{subject}"


def record_from_facts(facts: Facts, subject: SubjectRef) -> Record:
    """Convert the facts that were read from the store for one subject to a record."""
    record: dict[str, Any] = dict(facts.attributes)
    memberships = ((relation, (subject,)) for relation in facts.memberships)
    for relation, subjects in chain(memberships, facts.usersets.items(), facts.subjects.items()):
        for held in subjects:
            _add(record, relation, held)
    return record


def facts_from_record(record: Record, subject: SubjectRef, wanted: Wanted) -> Facts:
    """Return the facts that the store would return for a read of the record's entity."""
    memberships: set[str] = set()
    usersets: dict[str, Sequence[SubjectRef]] = {}
    subjects: dict[str, Sequence[SubjectRef]] = {}
    attributes = {name: record[name] for name in wanted.attributes if name in record} if wanted.attributes else {}
    for slot, held in record.items():
        relation, kind, subject_relation = parse_slot(slot)
        if not kind:
            # An attribute, not a slot.
            continue
        is_same_type = kind == subject.type and subject_relation == subject.relation
        if is_same_type and relation in wanted.memberships and f"{kind}:{subject.id}" in held:
            memberships.add(relation)
        if subject_relation and relation in wanted.usersets:
            _add_subjects(usersets, slot, held)
        if relation in wanted.subjects:
            _add_subjects(subjects, slot, islice(held, _MAX_PARTIAL) if wanted.is_partial else held)
    return Facts(memberships, usersets, subjects, attributes)


def contextual_records(context: Context) -> Mapping[EntityKey, Record]:
    """Return the contextual tuples and attributes of a request as records, by entity."""
    records: dict[EntityKey, dict[str, Any]] = {}
    for row in context.tuples:
        _add(records.setdefault(f"{row.entity_type}:{row.entity_id}", {}), row.relation, row.subject)
    for entity_type, entity_id, name, value in context.attributes:
        if "@" not in name:  # no schema has such an attribute, and it must not be taken for a slot
            records.setdefault(f"{entity_type}:{entity_id}", {})[name] = value
    return records


def merge_records(stored: Record, contextual: Record) -> Record:
    """Return a record with the subjects of both; contextual attributes replace stored ones."""
    both = {slot: _Joined(held, stored[slot]) for slot, held in contextual.items() if "@" in slot and slot in stored}
    return {**stored, **contextual, **both}


def _add(record: dict[str, Any], relation: str, subject: SubjectRef) -> None:
    record.setdefault(slot_of(relation, subject.type, subject.relation), {})[f"{subject.type}:{subject.id}"] = None


def _add_subjects(by_relation: dict[str, Sequence[SubjectRef]], slot: str, held: Iterable[EntityKey]) -> None:
    relation, kind, subject_relation = parse_slot(slot)
    if found := [SubjectRef(kind, key[len(kind) + 1 :], subject_relation) for key in held]:
        found += by_relation.get(relation, ())
        # A relation can have several slots, and ``Facts`` lists all their subjects in the store's order.
        found.sort(key=_STORED_ORDER)
        by_relation[relation] = found


class _Joined:
    """Two collections as one, without a copy: the stored one may be large."""

    def __init__(self, first: Collection[EntityKey], second: Collection[EntityKey]) -> None:
        self._first = first
        self._second = second

    def __contains__(self, key: object) -> bool:
        return key in self._first or key in self._second

    def __iter__(self) -> Iterator[EntityKey]:
        return chain(self._first, self._second)

    def __len__(self) -> int:
        return len(self._first) + len(self._second)

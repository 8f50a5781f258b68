"""Finds the kinds of stored data that count under one version of a schema and not under another.

It only compares the schemas. The node reads the rows from its store, and the commands read them through the API.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from ringward.model.attributes import Attribute
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.compiled import CompiledSchema, EntityDefinition

MAX_COUNTED = 10_000
"""How many stored rows of one kind are counted."""


@dataclass(frozen=True, slots=True)
class DataKind:
    """The rows of one attribute or relation, or of one subject type of a relation.

    Empty fields match anything. A filter with these fields may find other rows too; test each with ``includes``.
    """

    before: EntityDefinition
    after: EntityDefinition
    attribute: str = ""
    relation: str = ""
    subject_type: str = ""
    subject_id: str = ""
    subject_relation: str = ""

    @property
    def entity_type(self) -> str:
        """The type that has the attribute or relation."""
        return self.before.name

    @property
    def pattern(self) -> str:
        """The kind as text, such as ``document#viewer@user:*`` or ``document$public``."""
        if self.attribute:
            return f"{self.entity_type}${self.attribute}"
        parts = zip("#@:#", (self.relation, self.subject_type, self.subject_id, self.subject_relation), strict=True)
        return self.entity_type + "".join(separator + part for separator, part in parts if part)

    def includes(self, row: RelationTuple | Attribute) -> bool:
        """Return whether a row that the filter found is of this kind.

        A row that ``before`` does not admit either was an orphan already, and does not count.
        """
        if isinstance(row, Attribute):
            return row.value.kind == self.before.attributes[self.attribute]
        if not self.subject_type:
            return self.before.admits(self.relation, row.subject)
        # A row for type:* belongs to the wildcard's kind if either version declares that, and otherwise to the plain
        # type's.
        is_wildcard = any(each.is_wildcard(self.relation, row.subject) for each in (self.before, self.after))
        return row.subject_relation == self.subject_relation and is_wildcard == bool(self.subject_id)


def orphaned_kinds(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of data that only the first version admits, and the wildcards that become plain ids.

    No row is of two kinds.
    """
    for name, old in sorted(before.entities.items()):
        new = after.entities.get(name) or _empty(name)
        for relation, targets in sorted(old.relations.items()):
            if relation not in new.relations:
                yield DataKind(old, new, relation=relation)
                continue
            for target in dict.fromkeys(targets):
                if target not in new.relations[relation]:
                    yield DataKind(
                        old, new, relation=relation, subject_type=target.type, subject_relation=target.relation
                    )
            for kind in _wildcards_only_in(old, new, relation):
                yield DataKind(old, new, relation=relation, subject_type=kind, subject_id=WILDCARD)
        for attribute, declared in sorted(old.attributes.items()):
            if new.attributes.get(attribute) != declared:
                yield DataKind(old, new, attribute=attribute)


def new_wildcards(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of rows whose subject ``type:*`` is a wildcard only under the second version."""
    for name, new in sorted(after.entities.items()):
        old = before.entities.get(name) or _empty(name)
        for relation in sorted(new.wildcards):
            for kind in _wildcards_only_in(new, old, relation):
                yield DataKind(old, new, relation=relation, subject_type=kind, subject_id=WILDCARD)


def _wildcards_only_in(entity: EntityDefinition, other: EntityDefinition, relation: str) -> list[str]:
    return sorted({*entity.wildcards.get(relation, ())} - {*other.wildcards.get(relation, ())})


def _empty(name: str) -> EntityDefinition:
    return EntityDefinition(name, {}, {}, {})

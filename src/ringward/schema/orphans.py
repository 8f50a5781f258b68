"""Finds the kinds of stored data that count under one version of a schema and not under another.

It only compares the schemas. The node reads the rows from its store, and the commands read them through the API.

While a rename is live, each row is stored under both names. Neither is an orphan as long as one of them counts.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from ringward.model.attributes import Attribute
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import CompiledSchema, EntityDefinition, RelationTarget
from ringward.schema.rename_steps import RenameEffect, rename_steps, started_renames

MAX_COUNTED = 10_000
"""How many stored rows of one kind are counted."""

_Entities = Mapping[str, EntityDefinition]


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

    @property
    def member(self) -> tuple[str, str]:
        """The entity type, and the name of the attribute or relation."""
        return self.entity_type, self.attribute or self.relation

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

    No row is of two kinds. If a node would refuse the second version because it drops both names of a rename, their
    rows are left out.
    """
    refused = {
        (step.rename.entity_type, step.rename.new)
        for step in rename_steps(before, after)
        if step.effect is RenameEffect.IS_REFUSED
    }
    for kind in _only_in(before.entities, with_both_names(after, (*before.renames, *after.renames))):
        if refused.isdisjoint((kind.member, (kind.subject_type, kind.subject_relation))):
            yield kind


def revived_kinds(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of data that only the second version admits, under the names that their rows have until then."""
    return _only_in(_with_stored_names(before, after), with_both_names(before, before.renames))


def new_wildcards(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of rows whose subject ``type:*`` is a wildcard only under the second version."""
    earlier = with_both_names(before, before.renames)
    for name, new in sorted(_with_stored_names(before, after).items()):
        old = earlier.get(name) or _empty(name)
        for relation in sorted(new.wildcards):
            for kind in _wildcards_only_in(new, old, relation):
                yield DataKind(old, new, relation=relation, subject_type=kind, subject_id=WILDCARD)


def copied_kinds(before: CompiledSchema, after: CompiledSchema) -> Iterator[DataKind]:
    """Yield the kinds of rows that the second version copies, because it adds a ``renamed from`` clause.

    No row is of two kinds.
    """
    started = started_renames(before, after)
    # If the clause of a finished rename is back, the new name has the rows, and the old one gets the copies.
    returned = {(each.entity_type, each.new) for each in started if each.new in each.declared_in(before)}
    yield from _kinds_with(_with_stored_names(before, after), {(each.entity_type, each.old) for each in started})
    yield from _kinds_with(after.entities, returned)


def _kinds_with(entities: _Entities, originals: set[tuple[str, str]]) -> Iterator[DataKind]:
    """Yield the kinds of rows that have one of some members, as their own or in their userset."""
    for name, entity in sorted(entities.items()) if originals else ():
        for relation, targets in sorted(entity.relations.items()):
            if (name, relation) in originals:
                yield DataKind(entity, entity, relation=relation)
                continue
            for kind, userset in sorted(originals.intersection(targets)):
                yield DataKind(entity, entity, relation=relation, subject_type=kind, subject_relation=userset)
        yield from (DataKind(entity, entity, attribute=each) for each in entity.attributes if (name, each) in originals)


def copy_notice(count: int, *, is_truncated: bool) -> str:
    """Return the sentence that announces the copy of so many rows."""
    rows = f"{'at least ' * is_truncated}{count} stored row{'s' * (count != 1)}"
    return f"the rename copies {rows}; the tenant's writes wait until the copy is done"


def ban_notice(kind: DataKind, *, is_certain: bool) -> str:
    """Return the sentence that says that some orphans are bans, or may be."""
    verb = "are" if is_certain else "may be"
    return f"the rows of {kind.pattern} {verb} bans: without them, subjects that they deny can gain access"


def rename_hint(kind: DataKind) -> str:
    """Return the advice to use ``renamed from`` for some orphans; empty unless a rename can be their cause."""
    _, name = kind.member
    candidates = kind.after.attributes if kind.attribute else kind.after.relations
    # A rename leaves a member of the same sort, under a name that the entity type did not have.
    if kind.subject_type or kind.after.has_member(name) or all(map(kind.before.has_member, candidates)):
        return ""
    return f"to rename {kind.pattern} and keep its rows, end the line of the new name with `renamed from {name}`"


def _only_in(entities: _Entities, others: _Entities) -> Iterator[DataKind]:
    for name, old in sorted(entities.items()):
        new = others.get(name) or _empty(name)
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


def _to_stored_names(before: CompiledSchema, after: CompiledSchema) -> NameTranslation:
    """Return the translation of the names whose rows the second version has yet to copy."""
    return NameTranslation({(each.entity_type, each.new): each.old for each in started_renames(before, after)})


def _with_stored_names(before: CompiledSchema, after: CompiledSchema) -> _Entities:
    """Return the entity types of the second version, with the old names of the members that it starts to rename."""
    if not (stored := _to_stored_names(before, after)):
        return after.entities

    def translated(targets: tuple[RelationTarget, ...]) -> tuple[RelationTarget, ...]:
        return tuple(RelationTarget(each.type, stored.name(*each)) for each in targets)

    return {
        kind: replace(
            entity,
            relations={stored.name(kind, name): translated(targets) for name, targets in entity.relations.items()},
            attributes={stored.name(kind, name): value for name, value in entity.attributes.items()},
            wildcards={stored.name(kind, name): types for name, types in entity.wildcards.items()},
        )
        for kind, entity in after.entities.items()
    }


def _wildcards_only_in(entity: EntityDefinition, other: EntityDefinition, relation: str) -> list[str]:
    return sorted({*entity.wildcards.get(relation, ())} - {*other.wildcards.get(relation, ())})


def _empty(name: str) -> EntityDefinition:
    return EntityDefinition(name, {}, {}, {})

"""Checks the ``renamed from`` clauses of a schema, and refuses those that have no single meaning."""

from __future__ import annotations

from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidSchema
from ringward.model.renames.names import Rename
from ringward.schema.compiled import CompiledSchema
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText, did_you_mean
from ringward.schema.syntax.ast import AttributeNode, EntityNode, Name, PermissionNode, SchemaNode


def renames_of(schema: SchemaNode, faults: Faults) -> tuple[Rename, ...]:
    """Return the renames of a schema, sorted."""
    renames = [rename for entity in schema.entities for rename in _in_entity(entity, schema.source, faults)]
    return tuple(sorted(renames))


def ensure_old_names_exist(latest: CompiledSchema, new: CompiledSchema) -> None:
    """Raise FailedPrecondition for a clause that would copy nothing, as after a typo in the old name.

    The rows of the name that was meant would stop counting. The clause is harmless in a new entity type, and if the
    latest version has the new name already.
    """
    for rename in new.renames:
        entity = latest.entities.get(rename.entity_type)
        if entity is None or rename.is_among(latest.renames):
            continue
        kind, members = ("attribute", entity.attributes) if rename.is_attribute else ("relation", entity.relations)
        # The old name of a live rename counts, so that a chain gets its own error from the store.
        if not {latest.new_names.name(entity.name, rename.old), rename.new} & members.keys():
            hint = did_you_mean(rename.old, members) or "remove the clause if there is nothing to rename"
            raise FailedPrecondition(
                f"{rename.new!r} is renamed from {rename.old!r}, but the latest version has no {kind}"
                f" {rename.pattern(rename.old)}; {hint}"
            )


def _in_entity(entity: EntityNode, source: SchemaText, faults: Faults) -> list[Rename]:
    entity_type = entity.name.text
    declared = {member.name.text for member in entity.members}
    by_old_name: dict[str, Rename] = {}
    for member in entity.members:
        if isinstance(member, PermissionNode) or member.renamed_from is None:
            continue
        old = member.renamed_from
        new = member.name.text
        if old.text in declared:
            message = f"`{new}` is renamed from `{old.text}`, which entity `{entity_type}` still declares"
            hint = (
                "the old name belongs to the rename until a later version drops the clause;"
                " to swap names or to use one again, finish one rename before the next"
            )
            faults.add(_fault(source, old, message, hint))
        elif earlier := by_old_name.get(old.text):
            message = f"`{earlier.new}` and `{new}` are both renamed from `{old.text}`"
            faults.add(_fault(source, old, message, "an old name has one new name; remove one of the clauses"))
        else:
            by_old_name[old.text] = Rename(entity_type, old.text, new, isinstance(member, AttributeNode))
    return list(by_old_name.values())


def _fault(source: SchemaText, old: Name, message: str, hint: str) -> InvalidSchema:
    return source.fault(old.span.start, message, code=ErrorCode.SCHEMA_COMPILE, hint=hint, summary=message)

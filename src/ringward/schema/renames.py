"""Checks the ``renamed from`` clauses of a schema, and refuses those that have no single meaning."""

from __future__ import annotations

from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.model.renames.names import Rename
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText
from ringward.schema.syntax.ast import AttributeNode, EntityNode, Name, PermissionNode, SchemaNode


def renames_of(schema: SchemaNode, faults: Faults) -> tuple[Rename, ...]:
    """Return the renames of a schema, sorted."""
    renames = [rename for entity in schema.entities for rename in _in_entity(entity, schema.source, faults)]
    return tuple(sorted(renames))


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

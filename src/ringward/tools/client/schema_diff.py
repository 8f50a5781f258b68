"""Compares two versions of a schema, statement by statement."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ringward.api.convert_schema import schema_to_proto
from ringward.model.renames.names import Rename
from ringward.proto.base.v1 import base_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.rename_steps import RenameEffect, RenameOutcome, rename_steps
from ringward.tools.client.schema_text import SchemaPart, parts_of


@dataclass(frozen=True, slots=True)
class SchemaChange:
    """A statement that was added, removed or changed between two versions.

    Attributes:
        part: The statement's title, such as ``permission document.view``.
        entity: The entity that the statement is a member of; empty for entities and rules.
        before: The old text; empty if the statement was added.
        after: The new text; empty if the statement was removed.
        step: The rename of this member that the second version starts or ends, if any.
        is_only_renamed: Whether the statements differ only in the name and the ``renamed from`` clause.
    """

    part: str
    entity: str
    before: str
    after: str
    step: RenameOutcome | None = None
    is_only_renamed: bool = False


def changes_between(before: pb.SchemaDefinition, after: pb.SchemaDefinition) -> Sequence[SchemaChange]:
    """Return the removed, changed and added statements, in this order.

    Raises:
        NotPrintable: A rule cannot be printed.
    """
    return _changes(*({part.title: part for part in parts_of(schema)} for schema in (before, after)))


def compiled_changes(before: CompiledSchema | None, after: CompiledSchema) -> Sequence[SchemaChange]:
    """Return the statements whose rename starts or ends, and then the others as ``changes_between`` does.

    Args:
        before: None for a tenant's first schema.

    Raises:
        NotPrintable: A rule cannot be printed.
    """
    new = _declared_parts(after)
    if before is None:
        return _changes({}, new)
    old = _declared_parts(before)
    renamed = []
    for step in rename_steps(before, after):
        rename = step.rename
        # The statement under the new name, or else that under the old one, in each version.
        titles = [_title(rename, rename.new), _title(rename, rename.old)]
        first, second = (next((parts.pop(one).text for one in titles if one in parts), "") for parts in (old, new))
        is_only_renamed = _definition(first) == _definition(second)
        title = titles[1] if step.effect is RenameEffect.ROLLS_BACK else titles[0]
        renamed.append(SchemaChange(title, rename.entity_type, first, second, step, is_only_renamed))
    return [*renamed, *_changes(old, new)]


def statements_of(schema: pb.SchemaDefinition) -> list[tuple[str, str]]:
    """Return the title and normalized text of each statement.

    The result is equal for two schemas that have no changes between them.

    Raises:
        NotPrintable: A rule cannot be printed.
    """
    return [(part.title, _normalized(part)) for part in parts_of(schema)]


def _changes(old: Mapping[str, SchemaPart], new: Mapping[str, SchemaPart]) -> list[SchemaChange]:
    removed = [SchemaChange(title, part.entity, part.text, "") for title, part in old.items() if title not in new]
    changed = [
        SchemaChange(title, part.entity, part.text, new[title].text)
        for title, part in old.items()
        if title in new and _normalized(part) != _normalized(new[title])
    ]
    added = [SchemaChange(title, part.entity, "", part.text) for title, part in new.items() if title not in old]
    return [*removed, *changed, *added]


def _declared_parts(schema: CompiledSchema) -> dict[str, SchemaPart]:
    """Return the statements of a schema by title, with their ``renamed from`` clauses."""
    parts = {part.title: part for part in parts_of(schema_to_proto(schema, old_names=False))}
    for rename in schema.renames:
        part = parts[_title(rename, rename.new)]
        parts[part.title] = part._replace(text=f"{part.text} renamed from {rename.old}")
    return parts


def _title(rename: Rename, name: str) -> str:
    return SchemaPart("attribute" if rename.is_attribute else "relation", rename.entity_type, name, "").title


def _definition(statement: str) -> list[str]:
    """Return the sorted targets of a relation, or the kind of an attribute."""
    return sorted(statement.partition(" renamed from ")[0].split()[2:])


def _normalized(part: SchemaPart) -> str:
    """Return a statement's text with the targets of a relation sorted, since their order has no meaning."""
    if part.kind != "relation":
        return part.text
    word, name, *targets = part.text.split()
    return " ".join([word, name, *sorted(targets)])

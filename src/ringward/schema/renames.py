"""Checks the ``renamed from`` clauses of a schema, and refuses those that have no single meaning."""

from __future__ import annotations

from collections.abc import AsyncIterable, Sequence
from dataclasses import replace

from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidSchema
from ringward.model.renames.log import RenameLog
from ringward.model.renames.names import Rename
from ringward.schema.compiled import CompiledSchema
from ringward.schema.declarations import DeclarationFinder
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText, did_you_mean
from ringward.schema.syntax.ast import AttributeNode, EntityNode, Name, PermissionNode, SchemaNode


def renames_of(schema: SchemaNode, faults: Faults) -> tuple[Rename, ...]:
    """Return the renames of a schema, sorted."""
    renames = [rename for entity in schema.entities for rename in _in_entity(entity, schema.source, faults)]
    return tuple(sorted(renames))


def with_other_names(schema: CompiledSchema, log: RenameLog, *, has_ended_too: bool = False) -> CompiledSchema:
    """Return a schema that takes the name that it lacks of each live rename for an old name.

    Args:
        has_ended_too: Whether it takes all names that a member has had. A rename moves orphaned rows too, so a copy
            has rows that only an earlier version admits, under a name that this version does not know.
    """
    clauses = set(schema.renames)
    renames = {each for step in log.steps for each in step.live} if has_ended_too else log.live
    for entity_type, old, new, is_attribute in renames:
        names = log.all_names_of(entity_type, old) if has_ended_too else {old, new}
        declared = [name for name in names if schema.declares(entity_type, name, is_attribute=is_attribute)]
        if len(declared) == 1:
            clauses |= {Rename(entity_type, name, declared[0], is_attribute) for name in names if name != declared[0]}
    return replace(schema, renames=tuple(sorted(clauses))) if len(clauses) > len(schema.renames) else schema


async def ensure_old_names_exist(
    latest: CompiledSchema, new: CompiledSchema, *, log: RenameLog, versions: AsyncIterable[str]
) -> None:
    """Raise FailedPrecondition for a clause that would copy nothing, as after a typo in the old name.

    The rows of the name that was meant would stop counting. The clause is harmless in a new entity type. If the latest
    version has the new name already, the clause comes late, and its old name must be one that the tenant has had.

    Args:
        versions: The texts of the tenant's versions. They are read only for a late clause.
    """
    late = []
    for rename in new.renames:
        entity = latest.entities.get(rename.entity_type)
        if entity is None or rename.is_among(latest.renames):
            continue
        members = entity.attributes if rename.is_attribute else entity.relations
        # The old name of a live rename counts, so that a chain gets its own error from the store.
        if latest.new_names.name(entity.name, rename.old) in members:
            continue
        if rename.new not in members:
            hint = did_you_mean(rename.old, members) or "remove the clause if there is nothing to rename"
            raise _no_old_name(rename, "the latest version has no", hint)
        if rename.old not in log.all_names_of(entity.name, rename.new):
            late.append(rename)
    if late:
        await _ensure_ever_declared(late, versions)


async def _ensure_ever_declared(renames: Sequence[Rename], versions: AsyncIterable[str]) -> None:
    finder = DeclarationFinder({rename.old for rename in renames})
    declared = {declaration[:3] async for text in versions for declaration in finder.find(text)}
    for rename in renames:
        if (rename.entity_type, _keyword(rename), rename.old) not in declared:
            raise _no_old_name(rename, "no version has had the", "correct the old name, or remove the clause")


def _keyword(rename: Rename) -> str:
    return "attribute" if rename.is_attribute else "relation"


def _no_old_name(rename: Rename, who_lacks: str, hint: str) -> FailedPrecondition:
    missing = f"{who_lacks} {_keyword(rename)} {rename.pattern(rename.old)}"
    return FailedPrecondition(f"{rename.new!r} is renamed from {rename.old!r}, but {missing}; {hint}")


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

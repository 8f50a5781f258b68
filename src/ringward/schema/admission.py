"""Validates tuples and attributes against a schema when they are written.

Only types, relations and kinds are checked. The entities need not exist. The old name of a renamed member counts
as the new one.

A row that a schema admits may still be *ineffective*: it looks like a restriction, and restricts nobody. Writes refuse
such rows too, but restores and copies keep them, so they have functions of their own.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import NamedTuple

from ringward.model.attributes import Attribute, AttributeKind
from ringward.model.check import Context
from ringward.model.errors import ErrorCode, InvalidRequest, LimitExceeded, NotFound
from ringward.model.suggestions import MAX_NAME_LENGTH
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.compiled import CompiledSchema, EntityDefinition, RelationTarget
from ringward.schema.compiler import compile_schema
from ringward.schema.restrictions import Restrictions
from ringward.schema.source import did_you_mean
from ringward.schema.warnings import is_undeclared_wildcard, plain_id_warning


def admit_tuple(schema: CompiledSchema, relation_tuple: RelationTuple) -> None:
    """Raise an error unless the schema admits a tuple.

    Raises, in this order: NotFound for an undeclared entity type; InvalidRequest for a tuple whose subject is its own
    entity and relation; NotFound for a name that is not a relation, and for a subject that the relation does not take.
    """
    if schema.renames:
        relation_tuple = schema.new_names.relation_tuple(relation_tuple)
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation = relation_tuple
    definition = _definition(schema, entity_type)
    if relation == subject_relation and entity_id == subject_id and entity_type == subject_type:
        message = f"entity and subject cannot be equal: {relation_tuple}"
        raise InvalidRequest(message, ErrorCode.ENTITY_AND_SUBJECT_CANNOT_BE_EQUAL)
    targets = definition.relations.get(relation)
    if targets is None:
        message = f"{definition.name!r} has no relation {relation!r}"
        raise _unknown(message, _why_no_relation(definition, relation), ErrorCode.RELATION_DEFINITION_NOT_FOUND)
    subject = (subject_type, subject_relation)
    if subject not in targets and not definition.is_wildcard(relation, relation_tuple.subject):
        taken = ", ".join(map(_target_text, definition.targets_with_wildcards(relation)))
        message = f"relation {definition.name}#{relation} takes {taken}, not {_target_text(RelationTarget(*subject))}"
        raise NotFound(message, ErrorCode.SUBJECT_TYPE_NOT_FOUND)


def admit_attribute(schema: CompiledSchema, attribute: Attribute) -> None:
    """Raise NotFound unless the schema admits an attribute value.

    It checks, in this order, the entity type, the name of the attribute, and the kind of the value.
    """
    if schema.renames:
        attribute = schema.new_names.attribute(attribute)
    definition = _definition(schema, attribute.entity_type)
    declared = definition.attributes.get(attribute.name)
    if declared is None:
        message = f"{definition.name!r} has no attribute {attribute.name!r}"
        hint = did_you_mean(attribute.name, definition.attributes)
        raise _unknown(message, hint, ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND)
    if attribute.value.kind != declared:
        message = f"attribute {attribute.key.entity_type}${attribute.name} is {declared.keyword}, got {attribute.value}"
        raise NotFound(message, ErrorCode.ATTRIBUTE_TYPE_MISMATCH)


def admit_row(schema: CompiledSchema, row: RelationTuple | Attribute) -> None:
    """Do as ``admit_tuple`` or ``admit_attribute`` does."""
    if isinstance(row, Attribute):
        admit_attribute(schema, row)
    else:
        admit_tuple(schema, row)


def admit_subject_type(schema: CompiledSchema, subject_type: str, relation: str) -> None:
    """Raise NotFound unless the schema has a type of subjects, such as ``user`` or ``team#member``."""
    if not schema.has_subject_type(subject_type, relation):
        definition = _definition(schema, subject_type)
        hint = did_you_mean(relation, (*definition.relations, *definition.permissions))
        message = f"entity type {subject_type!r} has no relation or permission {relation!r}"
        raise _unknown(message, hint, ErrorCode.RELATION_DEFINITION_NOT_FOUND)


def admit_scope_types(schema: CompiledSchema, types: Iterable[str]) -> None:
    """Raise NotFound unless the schema has all entity types of a lookup's scope."""
    if unknown := set(types).difference(schema.entities):
        kind = min(unknown)
        message = f"the scope has the unknown entity type {kind[:MAX_NAME_LENGTH]!r}"
        raise _unknown(message, did_you_mean(kind, schema.entities), ErrorCode.ENTITY_DEFINITION_NOT_FOUND)


def ensure_effective(schema: CompiledSchema, restrictions: Restrictions, row: RelationTuple | Attribute) -> None:
    """Raise InvalidRequest (VALIDATION) for a value with NaN, and for a ban with a ``*`` that is no wildcard.

    Args:
        restrictions: Those of ``schema``.
    """
    if isinstance(row, Attribute):
        ensure_not_nan(row)
    if WILDCARD in row and restrictions.may_be_ban(row) and (reason := _why_star_is_plain(schema, row)):
        raise InvalidRequest(f"this ban would ban nobody: {reason}", ErrorCode.VALIDATION)


def altered_ban_fault(suspicion: str, *, option: str) -> str:
    """Return why a command refuses a row that may be a ban, and whose id or value looks altered.

    Args:
        option: The command's option that takes the row as it is.
    """
    return f"{suspicion}. The row may be a ban, which would then miss its target; correct it, or pass {option}"


def has_nan(attribute: Attribute) -> bool:
    """Return whether a value is NaN, or is a list that has it."""
    kind, value = attribute.value
    if kind.element is not AttributeKind.DOUBLE:
        return False
    return any(math.isnan(float(item)) for item in (value if isinstance(value, tuple) else (value,)))


def ensure_not_nan(attribute: Attribute) -> None:
    """Raise InvalidRequest (VALIDATION) if ``has_nan``."""
    if has_nan(attribute):
        message = f"attribute {attribute.key} has NaN, with which every comparison in a rule is false; write a number"
        raise InvalidRequest(message, ErrorCode.VALIDATION)


def ensure_effective_in_latest(
    row: RelationTuple | Attribute, *, pinned: Restrictions, latest: CompiledSchema, restrictions: Restrictions
) -> None:
    """Raise for a row that is written under an older version, may be a ban, and has no effect under the latest one.

    Raises NotFound if the latest version does not admit the row, and otherwise as ``ensure_effective``.

    Args:
        pinned: The restrictions of the older version.
        restrictions: Those of ``latest``.
    """
    if not (pinned.may_be_ban(row) or restrictions.may_be_ban(row)):
        return
    try:
        admit_row(latest, row)
    except NotFound as error:
        key = row.key if isinstance(row, Attribute) else row
        message = f"{key} would ban nobody, since the latest schema version does not admit it: {error}"
        code = ErrorCode.ENTITY_DEFINITION_NOT_FOUND if error.code is ErrorCode.SCHEMA_NOT_FOUND else error.code
        raise NotFound(message, code) from error
    ensure_effective(latest, restrictions, row)


class Misfit(NamedTuple):
    """A contextual row that a version does not admit, and the error that says why."""

    row: RelationTuple | Attribute
    error: NotFound


def contextual_misfits(schema: CompiledSchema, restrictions: Restrictions, context: Context) -> list[Misfit]:
    """Return the rows of a context that the schema does not admit, and by whose names it restricts nothing.

    For any other row that could not be written, this raises what a write would raise, and names the row.
    """
    misfits = []
    rows: list[RelationTuple | Attribute] = [*context.tuples, *context.attributes]
    for row in rows:
        try:
            admit_row(schema, row)
            ensure_effective(schema, restrictions, row)
        except (InvalidRequest, NotFound) as error:
            key = row.key if isinstance(row, Attribute) else row
            named = type(error)(f"the contextual row {key} does not fit the schema: {error}", error.code)
            if isinstance(named, InvalidRequest) or restrictions.may_be_ban(key):
                raise named from error
            misfits.append(Misfit(row, named))
    return misfits


def is_only_a_grant(row: RelationTuple | Attribute, texts: Iterable[str]) -> bool:
    """Return whether some of these stored schemas admit a row, and it may be a ban under none of those."""
    is_admitted = False
    for text in texts:
        try:
            schema = compile_schema(text)
            admit_row(schema, row)
        except InvalidRequest, LimitExceeded, NotFound:
            continue
        if Restrictions(schema).may_be_ban(row.key if isinstance(row, Attribute) else row):
            return False
        is_admitted = True
    return is_admitted


def _why_star_is_plain(schema: CompiledSchema, row: RelationTuple | Attribute) -> str:
    """Return why a ``*`` that seems to stand for all entities of a type does not; empty if there is no such ``*``."""
    if row.entity_id == WILDCARD:
        kind = row.entity_type
        return (
            f"{kind}:* is one {kind} with the id *, not every {kind}, since only a subject can be a wildcard;"
            f" write {row[2]!r} for each {kind}, or for a parent that they share"
        )
    if isinstance(row, Attribute) or row.subject_id != WILDCARD:
        return ""
    if row.subject_relation:
        return f"{row} names one {row.subject_type} with the id *, since a userset is never a wildcard"
    row = schema.new_names.relation_tuple(row)
    return plain_id_warning(row) if is_undeclared_wildcard(schema, row) else ""


def _definition(schema: CompiledSchema, entity_type: str) -> EntityDefinition:
    if found := schema.entities.get(entity_type):
        return found
    if entity_type in schema.rules:
        raise NotFound(f"{entity_type!r} is a rule, not an entity type", ErrorCode.ENTITY_DEFINITION_NOT_FOUND)
    hint = did_you_mean(entity_type, schema.entities)
    raise _unknown(f"the schema has no entity type {entity_type!r}", hint, ErrorCode.SCHEMA_NOT_FOUND)


def _why_no_relation(definition: EntityDefinition, name: str) -> str:
    if name in definition.permissions:
        return "it is a permission; tuples are written to relations"
    if name in definition.attributes:
        return "it is an attribute; tuples are written to relations"
    return did_you_mean(name, definition.relations)


def _unknown(message: str, hint: str, code: ErrorCode) -> NotFound:
    return NotFound(f"{message}; {hint}" if hint else message, code)


def _target_text(target: RelationTarget) -> str:
    return f"@{target.type}#{target.relation}" if target.relation else f"@{target.type}"

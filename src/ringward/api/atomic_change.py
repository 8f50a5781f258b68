"""Reads the filters of the Changes service, and rejects those that are too broad or use names that the schema lacks.

A misspelt filter would match nothing: its delete would revoke nothing, and its ``must_not_exist`` would always hold.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence

from ringward.convert import (
    attribute_filter_from_proto,
    tuple_filter_from_proto,
    tuple_from_proto,
)
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.proto.ringward.v1 import changes_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.declarations import DeclarationFinder
from ringward.schema.source import did_you_mean
from ringward.storage.atomic import Precondition, filter_text, is_broad
from ringward.storage.base import SchemaStore, schema_texts
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter

_MAX_FILTERS = 10_000


def filters_to_delete(request: pb.DeleteRequest) -> list[DataFilter]:
    """Convert the filters of a Delete.

    Raises InvalidRequest (VALIDATION) if there are none or too many, and as ``filter_from_proto``.
    """
    if not 0 < len(request.filters) <= _MAX_FILTERS:
        raise InvalidRequest(f"expected 1 to {_MAX_FILTERS} filters, got {len(request.filters)}", ErrorCode.VALIDATION)
    return [filter_from_proto(message, needs_id=False) for message in request.filters]


def precondition_from_proto(message: pb.Precondition) -> Precondition:
    """Convert a precondition.

    Raises as ``filter_from_proto``.
    """
    must_exist = message.HasField("must_exist")
    return Precondition(filter_from_proto(message.must_exist if must_exist else message.must_not_exist), must_exist)


def filter_from_proto(message: pb.DataFilter, *, needs_id: bool = True) -> DataFilter:
    """Convert a filter, which must name entities or subjects by type and id.

    Such a filter cannot match a whole tenant, and a store finds its rows through an index. Raises InvalidRequest
    (VALIDATION) for a broader one.

    Args:
        needs_id: If false, the filter only has to restrict something.
    """
    if message.HasField("tuple"):
        return tuple_from_proto(message.tuple)
    where: TupleFilter | AttributeFilter
    if message.HasField("tuple_filter"):
        where = tuple_filter_from_proto(message.tuple_filter)
        ids = [*where.entity_ids, *where.subject_ids]
    else:
        where = attribute_filter_from_proto(message.attribute_filter)
        ids = [*where.entity_ids]
    if "" in ids:
        raise InvalidRequest(f"filter {filter_text(where)!r} has an empty id", ErrorCode.VALIDATION)
    if not needs_id and where.is_empty:
        raise InvalidRequest("a delete needs a filter that restricts something", ErrorCode.VALIDATION)
    if needs_id and is_broad(where):
        raise InvalidRequest(
            f"filter {filter_text(where)!r} is too broad: give the type and id of an entity or of a subject",
            ErrorCode.VALIDATION,
        )
    return where


def periods_of(relationships: Iterable[Relationship]) -> Mapping[RelationTuple, Period]:
    """Return the times of the relationships that have any.

    Raises InvalidRequest (VALIDATION), naming the relationship, if it has two different ones.
    """
    periods: dict[RelationTuple, Period] = {}
    for row, period in relationships:
        if periods.setdefault(row, period) != period:
            raise InvalidRequest(f"relationship {row} is given twice, with different times", ErrorCode.VALIDATION)
    return {row: period for row, period in periods.items() if period != ALWAYS}


def admit_filter(schema: CompiledSchema, where: DataFilter) -> None:
    """Raise NotFound, naming the filter, for a type, relation or attribute that the schema does not declare."""

    def require(kind: str, name: str, declared: Collection[str], code: ErrorCode) -> None:
        if name not in declared:
            message = f"filter {filter_text(where)!r}: unknown {kind} {name!r}"
            hint = did_you_mean(name, declared)
            raise NotFound(f"{message}; {hint}" if hint else message, code)

    if where.entity_type:
        require("entity type", where.entity_type, schema.entities, ErrorCode.ENTITY_DEFINITION_NOT_FOUND)
    # Without an entity type, a name is valid if any type declares it.
    entities = [schema.entities[where.entity_type]] if where.entity_type else schema.entities.values()
    if isinstance(where, AttributeFilter):
        attributes = {name for entity in entities for name in _with_old_names(schema, entity.name, entity.attributes)}
        for name in where.names:
            require("attribute", name, attributes, ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND)
        return
    if where.relation:
        relations = {name for entity in entities for name in _with_old_names(schema, entity.name, entity.relations)}
        require("relation", where.relation, relations, ErrorCode.RELATION_DEFINITION_NOT_FOUND)
    if where.subject_type:
        require("subject type", where.subject_type, schema.entities, ErrorCode.SUBJECT_TYPE_NOT_FOUND)
    if where.subject_relation:
        subjects = [schema.entities[where.subject_type]] if where.subject_type else schema.entities.values()
        # The relation of a subject, as in group:1#member, may also be a permission.
        members = {name for entity in subjects for name in _with_old_names(schema, entity.name, entity.relations)}
        members.update(name for entity in subjects for name in entity.permissions)
        require("subject relation", where.subject_relation, members, ErrorCode.RELATION_DEFINITION_NOT_FOUND)


def _with_old_names(schema: CompiledSchema, entity_type: str, names: Collection[str]) -> Iterable[str]:
    yield from names
    yield from (each.old for each in schema.renames if each.entity_type == entity_type and each.new in names)


async def ensure_can_match(
    schemas: SchemaStore, tenant: str, schema: CompiledSchema, filters: Iterable[DataFilter]
) -> None:
    """Raise NotFound for a filter that cannot match under this schema or any other version of the tenant's."""
    for where in await unmatched_in_any_version(schemas, tenant, schema, filters):
        if error := mismatch(schema, where):
            raise error


async def unmatched_in_any_version(
    schemas: SchemaStore, tenant: str, schema: CompiledSchema, filters: Iterable[DataFilter]
) -> Sequence[DataFilter]:
    """Return the filters that cannot match under this schema or any other version of the tenant's."""
    left = [where for where in filters if mismatch(schema, where)]
    if not left:
        return left
    # Rows that were written under another version may still be stored, so a filter may name them.
    finder = DeclarationFinder(
        {name for where in left for name in _names_in(where) if name},
        {where.entity_type for where in left if isinstance(where, TupleFilter) and _joins_types(where)},
    )
    tried = {finder.find(schema.text)}
    async for text in schema_texts(schemas, tenant):
        # Versions that declare these names in the same way give the same result, so only one of them is compiled.
        declarations = finder.find(text)
        if declarations in tried:
            continue
        tried.add(declarations)
        older = await asyncio.to_thread(compile_schema, text)
        if not (left := [where for where in left if mismatch(older, where)]):
            break
    return left


def _names_in(where: DataFilter) -> Iterable[str]:
    if isinstance(where, AttributeFilter):
        return where.entity_type, *where.names
    return where.entity_type, where.relation, where.subject_type, where.subject_relation


def mismatch(schema: CompiledSchema, where: DataFilter) -> NotFound | None:
    """Return the error, which names the filter, if it cannot match under a schema."""
    try:
        admit_filter(schema, where)
        _admit_subject(schema, where)
    except NotFound as error:
        return error
    return None


def _admit_subject(schema: CompiledSchema, where: DataFilter) -> None:
    """Raise NotFound, naming the filter, if it names a relation or an entity type that cannot hold its subjects."""
    if isinstance(where, AttributeFilter) or not (where.subject_type and (where.relation or where.entity_type)):
        return
    new_name = schema.new_names.name
    targets = [
        target
        for entity in schema.entities.values()
        if where.entity_type in ("", entity.name)
        for relation in entity.relations
        if new_name(entity.name, where.relation) in ("", relation)
        for target in entity.targets_with_wildcards(relation)
    ]
    is_exact = isinstance(where, RelationTuple)
    # A filter without subject ids also matches the wildcard.
    ids = (where.subject_id,) if isinstance(where, RelationTuple) else where.subject_ids or (WILDCARD,)
    types = {where.subject_type}
    if WILDCARD in ids:
        types.add(f"{where.subject_type}:{WILDCARD}")
    relations = {target.relation for target in targets if target.type in types}
    # An empty subject relation means "none" in a tuple, but "any" in a filter.
    matches_any_relation = not is_exact and not where.subject_relation
    subject_relation = new_name(where.subject_type, where.subject_relation)
    can_match = bool(relations) if matches_any_relation else subject_relation in relations
    if not can_match:
        # Print each target as in a schema: "user" or "group#member".
        accepted = ", ".join(dict.fromkeys("#".join(filter(None, target)) for target in targets))
        subject = "#".join(filter(None, (where.subject_type, where.subject_relation)))
        why = (
            f"the relation takes {accepted}"
            if where.relation
            else f"no relation of {where.entity_type} takes {subject}"
        )
        raise NotFound(f"filter {filter_text(where)!r} cannot match: {why}", ErrorCode.SUBJECT_TYPE_NOT_FOUND)


def _joins_types(where: TupleFilter) -> bool:
    """Return whether a filter names the types of entity and subject, and no relation between them."""
    return bool(where.entity_type and where.subject_type and not where.relation)

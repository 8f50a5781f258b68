"""Reads the filters of the Changes service, and rejects those that are too broad or use names that the schema lacks.

A misspelt filter would match nothing: its delete would revoke nothing, and its ``must_not_exist`` would always hold.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping

from ringward.convert import (
    attribute_filter_from_proto,
    tuple_filter_from_proto,
    tuple_from_proto,
)
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import changes_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.declarations import DeclarationFinder
from ringward.schema.source import did_you_mean
from ringward.storage.atomic import Precondition, filter_text, is_broad
from ringward.storage.base import SchemaStore, schema_versions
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
    faults = [(where, fault) for where in filters if (fault := _mismatch(schema, where))]
    if not faults:
        return
    # Rows that were written under another version may still be stored, so a filter may name them.
    finder = DeclarationFinder({name for where, _ in faults for name in _names_in(where) if name})
    tried = {finder.find(schema.text)}
    async for record in schema_versions(schemas, tenant):
        await give_way()
        # Versions that declare these names in the same way give the same result, so only one of them is compiled.
        declarations = finder.find(record.text)
        if declarations in tried:
            continue
        tried.add(declarations)
        older = await asyncio.to_thread(compile_schema, record.text)
        faults = [(where, fault) for where, fault in faults if _mismatch(older, where)]
        if not faults:
            return
    raise faults[0][1]


def _names_in(where: DataFilter) -> Iterable[str]:
    if isinstance(where, AttributeFilter):
        return where.entity_type, *where.names
    return where.entity_type, where.relation, where.subject_type, where.subject_relation


def _mismatch(schema: CompiledSchema, where: DataFilter) -> NotFound | None:
    try:
        admit_filter(schema, where)
        _admit_subject(schema, where)
    except NotFound as error:
        return error
    return None


def _admit_subject(schema: CompiledSchema, where: DataFilter) -> None:
    """Raise NotFound, naming the filter, if it names a relation and subjects that this relation cannot hold."""
    if isinstance(where, AttributeFilter) or not (where.relation and where.subject_type):
        return
    new_name = schema.new_names.name
    targets = [
        target
        for entity in schema.entities.values()
        if where.entity_type in ("", entity.name) and new_name(entity.name, where.relation) in entity.relations
        for target in entity.targets_with_wildcards(new_name(entity.name, where.relation))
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
        message = f"filter {filter_text(where)!r} cannot match: the relation takes {accepted}"
        raise NotFound(message, ErrorCode.SUBJECT_TYPE_NOT_FOUND)

"""Reads the filters of Changes.Apply, and rejects those that are too broad or use names that the schema lacks.

A misspelt filter would match nothing: its delete would revoke nothing, and its ``must_not_exist`` would always hold.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from ringward.api.convert import (
    attribute_filter_from_proto,
    period_from_proto,
    tuple_filter_from_proto,
    tuple_from_proto,
)
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import changes_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.source import did_you_mean
from ringward.storage.atomic import Precondition, filter_text
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter


def precondition_from_proto(message: pb.Precondition) -> Precondition:
    """Return the precondition. Raises as ``filter_from_proto``."""
    must_exist = message.HasField("must_exist")
    return Precondition(filter_from_proto(message.must_exist if must_exist else message.must_not_exist), must_exist)


def filter_from_proto(message: pb.DataFilter) -> DataFilter:
    """Return the filter. Raises InvalidRequest (VALIDATION) unless it names entities or subjects by type and id.

    Such a filter cannot match a whole tenant, and a store finds its rows through an index.
    """
    if message.HasField("tuple"):
        return tuple_from_proto(message.tuple)
    where: TupleFilter | AttributeFilter
    if message.HasField("tuple_filter"):
        where = tuple_filter_from_proto(message.tuple_filter)
        sides = [(where.entity_type, where.entity_ids), (where.subject_type, where.subject_ids)]
    else:
        where = attribute_filter_from_proto(message.attribute_filter)
        sides = [(where.entity_type, where.entity_ids)]
    if any("" in ids for _, ids in sides):
        raise InvalidRequest(f"filter {filter_text(where)!r} has an empty id", ErrorCode.VALIDATION)
    if not any(kind and ids for kind, ids in sides):
        raise InvalidRequest(
            f"filter {filter_text(where)!r} is too broad: give the type and id of an entity or of a subject",
            ErrorCode.VALIDATION,
        )
    return where


def periods_from_proto(writes: Iterable[pb.RelationshipWrite]) -> Mapping[RelationTuple, Period]:
    """Return the times of the relationships that have any.

    Raises InvalidRequest (VALIDATION), naming the relationship, for invalid times or two different ones.
    """
    periods: dict[RelationTuple, Period] = {}
    for write in writes:
        row = tuple_from_proto(write.tuple)
        try:
            period = period_from_proto(write)
        except InvalidRequest as error:
            raise InvalidRequest(f"relationship {row}: {error}", ErrorCode.VALIDATION) from error
        if periods.setdefault(row, period) != period:
            raise InvalidRequest(f"relationship {row} is given twice, with different times", ErrorCode.VALIDATION)
    return {row: period for row, period in periods.items() if period != ALWAYS}


def size_of(where: DataFilter) -> int:
    """Return how many items a filter counts as in the limit of a write: the length of its longest list."""
    if isinstance(where, RelationTuple):
        return 1
    return max(len(where.entity_ids), len(where.subject_ids if isinstance(where, TupleFilter) else where.names))


def admit_filter(schema: CompiledSchema, where: DataFilter) -> None:
    """Raise NotFound, naming the filter, for a type, relation or attribute that the schema does not declare."""

    def require(kind: str, name: str, declared: Collection[str], code: ErrorCode) -> None:
        if name not in declared:
            message = f"filter {filter_text(where)!r}: unknown {kind} {name!r}"
            hint = did_you_mean(name, declared)
            raise NotFound(f"{message}; {hint}" if hint else message, code)

    if where.entity_type:
        require("entity type", where.entity_type, schema.entities, ErrorCode.ENTITY_DEFINITION_NOT_FOUND)
    entities = [schema.entities[where.entity_type]] if where.entity_type else schema.entities.values()
    if isinstance(where, AttributeFilter):
        attributes = {name for entity in entities for name in entity.attributes}
        for name in where.names:
            require("attribute", name, attributes, ErrorCode.ATTRIBUTE_DEFINITION_NOT_FOUND)
        return
    if where.relation:
        relations = {name for entity in entities for name in entity.relations}
        require("relation", where.relation, relations, ErrorCode.RELATION_DEFINITION_NOT_FOUND)
    if where.subject_type:
        require("subject type", where.subject_type, schema.entities, ErrorCode.SUBJECT_TYPE_NOT_FOUND)
    if where.subject_relation:
        subjects = [schema.entities[where.subject_type]] if where.subject_type else schema.entities.values()
        members = {name for entity in subjects for name in (*entity.relations, *entity.permissions)}
        require("subject relation", where.subject_relation, members, ErrorCode.RELATION_DEFINITION_NOT_FOUND)

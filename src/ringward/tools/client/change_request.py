"""Builds the requests that change data from patterns and items, as commands and validation files give them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache

from ringward.convert import attribute_to_proto, fill_period, fill_tuple, tuple_to_proto, varint
from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import DataWriteRequest, DataWriteRequestMetadata
from ringward.proto.ringward.v1 import changes_pb2 as pb
from ringward.tools.client.data_text import DataItem, DataPattern

APPLY = "/ringward.v1.Changes/Apply"
ADD = "/ringward.v1.Changes/Add"
IMPORT = "/ringward.v1.Changes/ImportRelationships"
DELETE = "/ringward.v1.Changes/Delete"

_MAX_FRAMES = 20_000  # combinations of names and lengths of ids whose encoding is cached


@dataclass(frozen=True, slots=True)
class PatternChange:
    """An atomic change with preconditions.

    A pattern that names only an entity, such as ``document:1``, selects its relationships and its attributes. In
    ``require`` it selects only the relationships.

    Attributes:
        require: Patterns that must each match something.
        forbid: Patterns that must match nothing.
        delete: Patterns whose matches are deleted.
    """

    require: Sequence[DataPattern] = ()
    forbid: Sequence[DataPattern] = ()
    delete: Sequence[DataPattern] = ()
    write: Sequence[DataItem] = ()

    @property
    def is_empty(self) -> bool:
        """Whether the change has no preconditions, deletes or writes."""
        return not (self.require or self.forbid or self.delete or self.write)

    def __str__(self) -> str:
        """Return the change as one line, such as ``delete doc:1#parent; write doc:1#parent@folder:a``."""
        parts = {"require": self.require, "forbid": self.forbid, "delete": self.delete, "write": self.write}
        return "; ".join(f"{verb} {', '.join(map(str, items))}" for verb, items in parts.items() if items)


def joined(changes: Sequence[PatternChange]) -> PatternChange:
    """Return one change with the deletes and writes of several that have no preconditions."""
    return PatternChange(
        delete=[pattern for change in changes for pattern in change.delete],
        write=[item for change in changes for item in change.write],
    )


def apply_request(tenant: str, change: PatternChange) -> pb.ApplyRequest:
    """Return the request that applies a change.

    Raises:
        InvalidRequest: A pattern is a malformed relationship.
    """
    required = [pb.Precondition(must_exist=_filters(pattern)[0]) for pattern in change.require]
    forbidden = [pb.Precondition(must_not_exist=where) for pattern in change.forbid for where in _filters(pattern)]
    request = pb.ApplyRequest(
        tenant_id=tenant,
        preconditions=required + forbidden,
        deletes=[where for pattern in change.delete for where in _filters(pattern)],
    )
    _fill_writes(request, change.write)
    return request


def add_request(tenant: str, items: Sequence[DataItem]) -> pb.AddRequest:
    """Return the request that writes items without shortening the period of a stored relationship."""
    request = pb.AddRequest(tenant_id=tenant)
    _fill_writes(request, items)
    return request


def change_part(tenant: str, change: PatternChange, *, added: Sequence[DataItem] = ()) -> pb.ChangePart:
    """Return the message that applies a change without preconditions, and writes more items as ``add_request`` does."""
    applied = apply_request(tenant, change)
    additions = add_request(tenant, added)
    return pb.ChangePart(
        tenant_id=tenant,
        deletes=applied.deletes,
        relationships=applied.relationships,
        additions=additions.relationships,
        attributes=[*applied.attributes, *additions.attributes],
    )


def write_request(tenant: str, items: Sequence[DataItem], version: str = "") -> DataWriteRequest:
    """Return the request of ``base.v1`` that writes items, which must have no times.

    Args:
        version: The schema version that must admit them; empty for the latest.
    """
    request = DataWriteRequest(
        tenant_id=tenant,
        metadata=DataWriteRequestMetadata(schema_version=version),
        attributes=[attribute_to_proto(item) for item in items if isinstance(item, Attribute)],
    )
    request.MergeFromString(_encoded_tuples([item.key for item in items if isinstance(item, Relationship)]))
    return request


def delete_request(tenant: str, patterns: Sequence[DataPattern]) -> pb.DeleteRequest:
    """Return the request that deletes what ``data read`` prints for the patterns."""
    return pb.DeleteRequest(tenant_id=tenant, filters=[where for each in patterns for where in _read_filters(each)])


def _fill_writes(request: pb.ApplyRequest | pb.AddRequest, items: Sequence[DataItem]) -> None:
    for item in items:
        if isinstance(item, Attribute):
            request.attributes.append(attribute_to_proto(item))
        else:
            write = request.relationships.add()
            fill_tuple(write.tuple, item.key)
            fill_period(write, item.period)


def _encoded_tuples(rows: Iterable[RelationTuple]) -> bytes:
    """Return the field ``tuples`` of a DataWriteRequest in protobuf's wire format.

    Parsing this takes half the time of setting the fields one by one, and imports have millions of rows.
    """
    pieces: list[bytes] = []
    for entity_type, entity_id, relation, subject_type, subject_id, subject_relation in rows:
        entity = entity_id.encode()
        subject = subject_id.encode()
        head, middle, tail = _frame(entity_type, len(entity), relation, subject_type, len(subject), subject_relation)
        pieces += (head, entity, middle, subject, tail)
    return b"".join(pieces)


@lru_cache(_MAX_FRAMES)
def _frame(
    entity_type: str, entity_bytes: int, relation: str, subject_type: str, subject_bytes: int, subject_relation: str
) -> tuple[bytes, bytes, bytes]:
    """Return the bytes of an encoded tuple before, between and after its two ids, given their lengths."""
    entity = _text_field(1, entity_type) + _field_start(2, entity_bytes)
    subject = _text_field(1, subject_type) + _field_start(2, subject_bytes)
    tail = _text_field(3, subject_relation)
    head = _field_start(1, len(entity) + entity_bytes) + entity
    middle = _text_field(2, relation) + _field_start(3, len(subject) + subject_bytes + len(tail)) + subject
    size = len(head) + entity_bytes + len(middle) + subject_bytes + len(tail)
    return _field_start(DataWriteRequest.TUPLES_FIELD_NUMBER, size) + head, middle, tail


def _text_field(number: int, text: str) -> bytes:
    content = text.encode()
    return _field_start(number, len(content)) + content


def _field_start(number: int, size: int) -> bytes:
    """Return the tag of a length-delimited field, and its length."""
    return varint(number << 3 | 2) + varint(size)


def _filters(pattern: DataPattern) -> list[pb.DataFilter]:
    """Return the filters of a pattern, with the relationship filter first.

    A pattern that is a complete relationship selects exactly that relationship.
    """
    if pattern.is_relationship:
        return [pb.DataFilter(tuple=tuple_to_proto(RelationTuple.parse(str(pattern))))]
    return _read_filters(pattern)


def _read_filters(pattern: DataPattern) -> list[pb.DataFilter]:
    """Return the filters that a read would use, in which the subject ``group:a`` also matches ``group:a#member``."""
    filters = []
    if (tuples := pattern.tuple_filter) is not None:
        filters.append(pb.DataFilter(tuple_filter=tuples))
    if (attributes := pattern.attribute_filter) is not None:
        filters.append(pb.DataFilter(attribute_filter=attributes))
    return filters

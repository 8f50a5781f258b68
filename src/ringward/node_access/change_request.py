"""Builds the requests of the Changes service from patterns and items, as commands and validation files give them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ringward.convert import attribute_to_proto, period_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.node_access.data_text import DataItem, DataPattern
from ringward.proto.ringward.v1 import changes_pb2 as pb

APPLY = "/ringward.v1.Changes/Apply"
ADD = "/ringward.v1.Changes/Add"
DELETE = "/ringward.v1.Changes/Delete"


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


def apply_request(tenant: str, change: PatternChange) -> pb.ApplyRequest:
    """Return the request that applies a change.

    Raises:
        InvalidRequest: A pattern is a malformed relationship.
    """
    required = [pb.Precondition(must_exist=_filters(pattern)[0]) for pattern in change.require]
    forbidden = [pb.Precondition(must_not_exist=where) for pattern in change.forbid for where in _filters(pattern)]
    return pb.ApplyRequest(
        tenant_id=tenant,
        preconditions=required + forbidden,
        deletes=[where for pattern in change.delete for where in _filters(pattern)],
        relationships=[_write_of(item) for item in change.write if not isinstance(item, Attribute)],
        attributes=[attribute_to_proto(item) for item in change.write if isinstance(item, Attribute)],
    )


def add_request(tenant: str, items: Sequence[DataItem]) -> pb.AddRequest:
    """Return the request that writes items without shortening the period of a stored relationship."""
    written = apply_request(tenant, PatternChange(write=items))
    return pb.AddRequest(tenant_id=tenant, relationships=written.relationships, attributes=written.attributes)


def delete_request(tenant: str, patterns: Sequence[DataPattern]) -> pb.DeleteRequest:
    """Return the request that deletes what ``data read`` prints for the patterns."""
    return pb.DeleteRequest(tenant_id=tenant, filters=[where for each in patterns for where in _read_filters(each)])


def _write_of(item: Relationship) -> pb.RelationshipWrite:
    starts_at, ends_at = period_to_proto(item.period)
    return pb.RelationshipWrite(tuple=tuple_to_proto(item.key), starts_at=starts_at, ends_at=ends_at)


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

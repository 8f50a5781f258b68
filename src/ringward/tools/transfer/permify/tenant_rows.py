"""Converts Permify's rows to relationships and attributes, for the import and the comparison."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any

from google.protobuf import any_pb2, json_format

from ringward.convert import value_from_any
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import ELLIPSIS_RELATION, RelationTuple
from ringward.schema.compiled import CompiledSchema, RelationTarget
from ringward.tools.client.data_text import DataItem
from ringward.tools.transfer.permify.database import ATTRIBUTES, RELATIONSHIPS, PermifySnapshot, PermifyTable
from ringward.tools.transfer.source import Rejected, Row, new_tuple

COPIED = 1 << 64
"""The position after all rows."""

_FIRST_ATTRIBUTE = 1 << 63  # added to an attribute's row id, which puts it after all relationships

Records = Iterable[Sequence[Any]]


class PermifyRows:
    """Relationships, then attributes, as an ``ImportSource``; a position combines a row's table and its id.

    Args:
        read: Returns a table's records with ids above the given one, in the form of ``PermifySnapshot.live``.
    """

    columns: Sequence[str] = (*RELATIONSHIPS.key, "attribute", "kind", "value")

    def __init__(self, read: Callable[[PermifyTable, int], Records]) -> None:
        self._read = read

    @classmethod
    def live(cls, snapshot: PermifySnapshot, tenant: str) -> PermifyRows:
        """Return the source of all rows that a tenant has in the snapshot."""
        return cls(lambda table, after: snapshot.live(table, tenant, after))

    @classmethod
    def written(cls, snapshot: PermifySnapshot, tenant: str, since: str) -> PermifyRows:
        """Return the source of the live rows that were written after an earlier moment."""
        return cls(lambda table, _: snapshot.written(table, tenant, since))

    def schemas(self) -> Sequence[str]:
        """Return no schemas, since ``definitions.py`` imports them."""
        return ()

    def share_read(self) -> float | None:
        """Return None, since the caller measures progress across all tenants."""
        return None

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        if after < _FIRST_ATTRIBUTE:
            for record in self._read(RELATIONSHIPS, after):
                item = relationship_of(record)
                yield new_tuple(Row, (record[0], (item,), item.key, ""))
        if after < COPIED:
            for record in self._read(ATTRIBUTES, max(after - _FIRST_ATTRIBUTE, 0)):
                yield Row(_FIRST_ATTRIBUTE + record[0], (attribute_of(record),), _cells(record))


def deleted_items(snapshot: PermifySnapshot, tenant: str, since: str) -> Iterator[DataItem]:
    """Yield the items deleted after an earlier moment, with a placeholder as the value of each attribute."""
    yield from map(relationship_of, snapshot.deleted(RELATIONSHIPS, tenant, since))
    for _, entity_type, entity_id, name, _ in snapshot.deleted(ATTRIBUTES, tenant, since):
        yield Attribute(entity_type, entity_id, name, _ANY_VALUE)


def live_items(snapshot: PermifySnapshot, tenant: str) -> Iterator[DataItem | Rejected]:
    """Return all relationships and attributes of a tenant."""
    return chain(
        map(relationship_of, snapshot.live(RELATIONSHIPS, tenant)), map(attribute_of, snapshot.live(ATTRIBUTES, tenant))
    )


def relationship_of(record: Sequence[Any]) -> Relationship:
    """Return the relationship in a record, which has an id and then the key columns."""
    key = new_tuple(RelationTuple, record[1:])
    if key.subject_relation == ELLIPSIS_RELATION:
        key = key._replace(subject_relation="")
    return new_tuple(Relationship, (key, ALWAYS))


def attribute_of(record: Sequence[Any]) -> Attribute | Rejected:
    """Return the attribute in a record, which has an id, the key columns, and the value as JSON."""
    _, entity_type, entity_id, name, text = record
    value = parse_any_value(text)
    return value if isinstance(value, Rejected) else Attribute(entity_type, entity_id, name, value)


@lru_cache(maxsize=10_000)  # most are true, false or a small number
def parse_any_value(text: str | None) -> AttributeValue | Rejected:
    """Parse Permify's form of a value: ``{"@type": "type.googleapis.com/base.v1.BooleanValue", "data": true}``."""
    try:
        return value_from_any(json_format.Parse(text or "null", any_pb2.Any()))
    except (ValueError, TypeError, json_format.ParseError) as error:
        return Rejected(f"the value cannot be read: {error}")


def _cells(record: Sequence[Any]) -> Sequence[str]:
    _, entity_type, entity_id, name, text = record
    value = parse_any_value(text)
    if isinstance(value, Rejected):
        return (entity_type, entity_id, "", "", "", "", name, "", text or "")
    plain = value.value if isinstance(value.value, str) else json.dumps(value.value)
    return (entity_type, entity_id, "", "", "", "", name, value.kind.keyword, plain)


_ANY_VALUE = AttributeValue.parse(AttributeKind.BOOLEAN, ["true"])


def describe_outdated_rows(snapshot: PermifySnapshot, tenant: str, schema: CompiledSchema) -> Iterator[str]:
    """Yield a message for each group of rows that Permify's checks follow, but the latest schema no longer admits.

    Rows of a member that no longer exists count in neither system.
    """
    for entity_type, relation, subject_type, subject_relation, count in snapshot.relationship_shapes(tenant):
        entity = schema.entities.get(entity_type)
        subject = RelationTarget(subject_type, "" if subject_relation == ELLIPSIS_RELATION else subject_relation)
        if entity and relation in entity.relations and subject not in entity.relations[relation]:
            yield _outdated_message(count, f"{entity_type}#{relation}@{'#'.join(filter(None, subject))}")
    for entity_type, name, example, count in snapshot.attribute_shapes(tenant):
        entity = schema.entities.get(entity_type)
        value = parse_any_value(example)
        declared = entity.attributes.get(name) if entity else None
        if declared and not isinstance(value, Rejected) and value.kind is not declared:
            yield _outdated_message(count, f"{entity_type}${name}|{value.kind.keyword}")


def _outdated_message(count: int, shape: str) -> str:
    return (
        f"{count} rows of {shape} do not fit the latest schema. Permify follows them and Ringward does not, so access "
        "that they deny is GRANTED here, and access that they give ends. In Permify, admit them again or delete them"
    )

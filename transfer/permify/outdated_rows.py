"""Finds rows that Permify's checks follow and Ringward's ignore, because the latest schema no longer admits them."""

from __future__ import annotations

from collections.abc import Iterator

from ringward.model.tuples import ELLIPSIS_RELATION
from ringward.schema.compiled import CompiledSchema, RelationTarget
from ringward.transfer.permify.database import PermifySnapshot
from ringward.transfer.permify.tenant_rows import read_any
from ringward.transfer.source import Rejected


def describe_outdated_rows(snapshot: PermifySnapshot, tenant: str, schema: CompiledSchema) -> Iterator[str]:
    """One message for each group of such rows. Rows of a member that no longer exists count in neither system."""
    for entity_type, relation, subject_type, subject_relation, count in snapshot.relationship_shapes(tenant):
        entity = schema.entities.get(entity_type)
        subject = RelationTarget(subject_type, "" if subject_relation == ELLIPSIS_RELATION else subject_relation)
        if entity and relation in entity.relations and subject not in entity.relations[relation]:
            yield _message(count, f"{entity_type}#{relation}@{'#'.join(filter(None, subject))}")
    for entity_type, name, example, count in snapshot.attribute_shapes(tenant):
        entity, value = schema.entities.get(entity_type), read_any(example)
        declared = entity.attributes.get(name) if entity else None
        if declared and not isinstance(value, Rejected) and value.kind is not declared:
            yield _message(count, f"{entity_type}${name}|{value.kind.keyword}")


def _message(count: int, shape: str) -> str:
    return (
        f"{count} rows of {shape} do not fit the latest schema. Permify follows them and Ringward does not, so access "
        "that they deny is GRANTED here, and access that they give ends. In Permify, admit them again or delete them"
    )

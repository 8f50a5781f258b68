"""Compares two versions of a schema, statement by statement."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ringward.node_access.schema_text import SchemaPart, parts_of
from ringward.proto.base.v1 import base_pb2 as pb


@dataclass(frozen=True, slots=True)
class SchemaChange:
    """A statement that one of two versions has, or both in other words. Absent texts are empty.

    part: such as ``permission document.view``. entity: whose member it is, if it is one.
    """

    part: str
    entity: str
    before: str
    after: str


def changes_between(before: pb.SchemaDefinition, after: pb.SchemaDefinition) -> Sequence[SchemaChange]:
    """What was removed, changed and added, in this order. Raises NotPrintable as ``parts_of``."""
    old, new = ({part.title: part for part in parts_of(schema)} for schema in (before, after))
    removed = [SchemaChange(title, part.entity, part.text, "") for title, part in old.items() if title not in new]
    changed = [
        SchemaChange(title, part.entity, part.text, new[title].text)
        for title, part in old.items()
        if title in new and _in_any_order(part) != _in_any_order(new[title])
    ]
    added = [SchemaChange(title, part.entity, "", part.text) for title, part in new.items() if title not in old]
    return [*removed, *changed, *added]


def statements_of(schema: pb.SchemaDefinition) -> list[tuple[str, str]]:
    """Titles and texts, equal for two schemas that have no changes between them. Raises as ``parts_of``."""
    return [(part.title, _in_any_order(part)) for part in parts_of(schema)]


def _in_any_order(part: SchemaPart) -> str:
    """The text; targets of a relation are sorted, as their order says nothing."""
    if part.kind != "relation":
        return part.text
    word, name, *targets = part.text.split()
    return " ".join([word, name, *sorted(targets)])

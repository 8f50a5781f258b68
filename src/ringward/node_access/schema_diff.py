"""Compares two versions of a schema, statement by statement."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ringward.node_access.schema_text import SchemaPart, parts_of
from ringward.proto.base.v1 import base_pb2 as pb


@dataclass(frozen=True, slots=True)
class SchemaChange:
    """A statement that was added, removed or changed between two versions.

    Attributes:
        part: The statement's title, such as ``permission document.view``.
        entity: The entity that the statement is a member of; empty for entities and rules.
        before: The old text; empty if the statement was added.
        after: The new text; empty if the statement was removed.
    """

    part: str
    entity: str
    before: str
    after: str


def changes_between(before: pb.SchemaDefinition, after: pb.SchemaDefinition) -> Sequence[SchemaChange]:
    """Return the removed, changed and added statements, in this order.

    Raises:
        NotPrintable: A rule cannot be printed.
    """
    old, new = ({part.title: part for part in parts_of(schema)} for schema in (before, after))
    removed = [SchemaChange(title, part.entity, part.text, "") for title, part in old.items() if title not in new]
    changed = [
        SchemaChange(title, part.entity, part.text, new[title].text)
        for title, part in old.items()
        if title in new and _normalized(part) != _normalized(new[title])
    ]
    added = [SchemaChange(title, part.entity, "", part.text) for title, part in new.items() if title not in old]
    return [*removed, *changed, *added]


def statements_of(schema: pb.SchemaDefinition) -> list[tuple[str, str]]:
    """Return the title and normalized text of each statement.

    The result is equal for two schemas that have no changes between them.

    Raises:
        NotPrintable: A rule cannot be printed.
    """
    return [(part.title, _normalized(part)) for part in parts_of(schema)]


def _normalized(part: SchemaPart) -> str:
    """Return a statement's text with the targets of a relation sorted, since their order has no meaning."""
    if part.kind != "relation":
        return part.text
    word, name, *targets = part.text.split()
    return " ".join([word, name, *sorted(targets)])

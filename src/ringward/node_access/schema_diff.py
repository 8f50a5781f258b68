"""Compares two versions of a schema, and finds stored data that the new one does not admit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from ringward.model.tuples import RelationTuple
from ringward.node_access.connection import NodeClient
from ringward.node_access.data_text import DataPattern, Stored, without_times
from ringward.node_access.pages import read_items
from ringward.node_access.schema_text import SchemaPart, declares_wildcard, parts_of
from ringward.proto.base.v1 import base_pb2 as pb

MOST_COUNTED = 10_000
"""How many stored items of one kind are counted."""


@dataclass(frozen=True, slots=True)
class SchemaChange:
    """A statement that one of two versions has, or both in other words. Absent texts are empty.

    part: such as ``permission document.view``. entity: whose member it is, if it is one.
    """

    part: str
    entity: str
    before: str
    after: str


@dataclass(frozen=True, slots=True)
class Orphans:
    """Stored data of one kind that a schema does not admit. count: up to MOST_COUNTED. example: its text."""

    what: str
    count: int
    example: str

    def __str__(self) -> str:
        """Such as ``12 relationships document#owner@team, such as document:1#owner@team:a``."""
        more = " or more" if self.count == MOST_COUNTED else ""
        return f"{self.count}{more} stored {self.what}, such as {self.example}"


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


def _in_any_order(part: SchemaPart) -> str:
    """The text; targets of a relation are sorted, as their order says nothing."""
    if part.kind != "relation":
        return part.text
    word, name, *targets = part.text.split()
    return " ".join([word, name, *sorted(targets)])


def orphans_of(node: NodeClient, before: pb.SchemaDefinition, after: pb.SchemaDefinition) -> Iterator[Orphans]:
    """Stored data that the first version admits and the second does not, and wildcards that become plain ids."""
    for what, lost in _lost(before, after):
        found: list[Stored] = []
        count = 0
        for item in map(without_times, read_items(node, lost)):
            if isinstance(item, RelationTuple) and lost.subject_type and item.subject_relation != lost.subject_relation:
                continue  # a filter without a relation finds usersets, too
            if lost.subject_type and not lost.subject_id and _is_wildcard_in(item, before, after):
                continue  # the loss of a wildcard is counted by itself
            count += 1
            found = found or [item]
            if count == MOST_COUNTED:
                break
        if found:
            yield Orphans(what, count, str(found[0]))


def _is_wildcard_in(item: Stored, *schemas: pb.SchemaDefinition) -> bool:
    if not (isinstance(item, RelationTuple) and item.looks_like_wildcard):
        return False
    return any(declares_wildcard(schema, item) for schema in schemas)


def _lost(before: pb.SchemaDefinition, after: pb.SchemaDefinition) -> Iterator[tuple[str, DataPattern]]:
    """The kinds of data that only the first version admits."""
    for type_, entity in sorted(before.entity_definitions.items()):
        kept = after.entity_definitions.get(type_, pb.EntityDefinition())
        for name, relation in sorted(entity.relations.items()):
            if name not in kept.relations:
                yield f"relationships {type_}#{name}", DataPattern(type_, relation=name)
                continue
            targets = {(target.type, target.relation) for target in kept.relations[name].relation_references}
            for target in relation.relation_references:
                if (target.type, target.relation) not in targets:
                    kind, _, wildcard = target.type.partition(":")
                    pattern = DataPattern(type_, "", name, kind, wildcard, target.relation)
                    yield f"relationships {pattern}", pattern
        for name, attribute in sorted(entity.attributes.items()):
            if name not in kept.attributes or kept.attributes[name].type != attribute.type:
                yield f"attributes {type_}${name}", DataPattern(type_, attribute=name)

"""Reads the stored data that some checks depend on, and writes it with them as a file for ``ringward validate``."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any

from google.protobuf import json_format

from ringward.convert import attribute_from_proto, tuple_from_proto
from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiler import compile_schema
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import Stored
from ringward.tools.client.pages import pages, read_schema
from ringward.tools.client.schema_diff import changes_between
from ringward.tools.client.schema_text import print_definition

MAX_STORED = 5000
"""Reading around a question stops at this many relationships and attributes."""

_PAGE_SIZE = 1000
_MAX_LISTED = 3


@dataclass(frozen=True, slots=True)
class StoredAround:
    """The schema and data that a system's answers to some questions can depend on.

    Attributes:
        fit: The items that the schema admits.
        unfit: The items that it no longer admits.
        is_whole: False if reading stopped at MAX_STORED.
    """

    schema: base_pb2.SchemaDefinition
    fit: frozenset[Stored]
    unfit: frozenset[Stored]
    is_whole: bool


def read_around(node: NodeClient, questions: Sequence[RelationTuple], *, version: str) -> StoredAround:
    """Read the data that the questions depend on, by following relationships from their entities.

    Relationships to plain subjects, such as users, are read only for the subjects of the questions. A subject is plain
    if its type has no relations, permissions or attributes.

    Raises:
        CallFailed: A read failed.
        NotPrintable: The schema has a rule that cannot be printed.
    """
    schema = read_schema(node, version)
    asked: dict[str, set[str]] = defaultdict(set)
    for question in questions:
        asked[question.subject_type].add(question.subject_id)
    stored: set[Stored] = set()
    seen: set[EntityRef] = set()
    frontier = {question.entity for question in questions}
    while frontier and len(stored) < MAX_STORED:
        seen |= frontier
        found = {
            item
            for entities in _by_type(frontier)
            for item in islice(_stored_of(node, schema, entities, asked), MAX_STORED)
        }
        frontier = {EntityRef(*item.subject[:2]) for item in found if isinstance(item, RelationTuple)} - seen
        stored |= found
    fit = frozenset(_admitted(schema, stored))
    return StoredAround(schema, fit, frozenset(stored - fit), is_whole=len(stored) < MAX_STORED)


def _admitted(definition: base_pb2.SchemaDefinition, stored: Collection[Stored]) -> Iterator[Stored]:
    if not stored:
        return
    schema = compile_schema(print_definition(definition))
    for item in stored:
        with suppress(AuthzError):
            if isinstance(item, RelationTuple):
                admit_tuple(schema, item)
            else:
                admit_attribute(schema, item)
            yield item


def describe_stored_difference(first: StoredAround, second: StoredAround, *, name: str) -> str:
    """Describe how the second system's schema or data differs from the first's, or return "" if it does not."""
    changes = changes_between(first.schema, second.schema)
    if changes:
        return f"{name} has another schema: {_some([change.part for change in changes])}"
    parts = [(f"{name} lacks", first.fit - second.fit), (f"only {name} has", second.fit - first.fit)]
    return "; ".join(f"{what} {_some(sorted(map(str, items)))}" for what, items in parts if items)


def validation_file(
    stored: StoredAround, expected: Mapping[RelationTuple, bool], request: Any, *, description: str
) -> str:
    """Return the text of a validation file that asserts the expected answers.

    Args:
        request: The request that raised the questions. Its context and depth are kept.
    """
    lines = ["schema: |", *(f"  {line}".rstrip() for line in print_definition(stored.schema).splitlines())]
    data = sorted(stored.fit, key=str)
    for heading, kind in (("relationships", RelationTuple), ("attributes", Attribute)):
        texts = (_text_of(item) for item in data if isinstance(item, kind))
        if items := [text for text in texts if text]:
            lines += ["", f"{heading}:", *(f"  - {_quoted(text)}" for text in items)]
    lines += ["", "scenarios:", f"  - name: {_quoted(str(next(iter(expected))))}"]
    lines += [f"    description: {_quoted(description)}", "    checks:"]
    for question, is_allowed in expected.items():
        lines += [
            f"      - entity: {_quoted(str(question.entity))}",
            f"        subject: {_quoted(str(question.subject))}",
        ]
        if depth := getattr(request.metadata, "depth", 0):
            lines.append(f"        depth: {depth}")
        if request.HasField("context"):
            lines.append(f"        context: {json.dumps(_context(request.context), ensure_ascii=False)}")
        lines += ["        assertions:", f"          {question.relation}: {str(is_allowed).lower()}"]
    return "\n".join(lines) + "\n"


def _by_type(entities: Iterable[EntityRef]) -> Iterator[base_pb2.EntityFilter]:
    """Return one filter for the entities of each type."""
    ids: dict[str, list[str]] = defaultdict(list)
    for entity in sorted(entities):
        ids[entity.type].append(entity.id)
    return (base_pb2.EntityFilter(type=type_, ids=found) for type_, found in ids.items())


def _stored_of(
    node: NodeClient,
    schema: base_pb2.SchemaDefinition,
    entities: base_pb2.EntityFilter,
    asked: Mapping[str, set[str]],
) -> Iterator[Stored]:
    """Yield the entities' relationships and attributes, whether or not they fit the schema.

    Relationships are limited to the subjects asked about, and to types of subject that have members of their own.
    """
    definition = schema.entity_definitions.get(entities.type)
    if definition is None:
        return
    subjects = [base_pb2.SubjectFilter(type=type_, ids=sorted(ids)) for type_, ids in asked.items()]
    subjects += [
        base_pb2.SubjectFilter(type=name) for name, other in schema.entity_definitions.items() if _has_members(other)
    ]
    for subject in subjects:
        request = pb.RelationshipReadRequest(
            tenant_id=node.tenant,
            metadata=pb.RelationshipReadRequestMetadata(),
            filter=base_pb2.TupleFilter(entity=entities, subject=subject),
            page_size=_PAGE_SIZE,
        )
        for page in pages(node, "/base.v1.Data/ReadRelationships", request, pb.RelationshipReadResponse):
            yield from map(tuple_from_proto, page.tuples)
    if definition.attributes:
        wanted = pb.AttributeReadRequest(
            tenant_id=node.tenant,
            metadata=pb.AttributeReadRequestMetadata(),
            filter=base_pb2.AttributeFilter(entity=entities),
            page_size=_PAGE_SIZE,
        )
        for values in pages(node, "/base.v1.Data/ReadAttributes", wanted, pb.AttributeReadResponse):
            yield from map(attribute_from_proto, values.attributes)


def _has_members(definition: base_pb2.EntityDefinition) -> bool:
    return bool(definition.relations or definition.permissions or definition.attributes)


def _context(context: base_pb2.Context) -> dict[str, Any]:
    return {
        "tuples": [str(tuple_from_proto(item)) for item in context.tuples],
        "attributes": [text for item in context.attributes if (text := _text_of(attribute_from_proto(item)))],
        "data": json_format.MessageToDict(context.data),
    }


def _text_of(item: Stored) -> str:
    """Return an item's text form, or "" if that does not parse back to the same item."""
    text = str(item)
    try:
        return text if type(item).parse(text) == item else ""
    except InvalidRequest:
        return ""


def _some(texts: Sequence[str]) -> str:
    more = f" and {len(texts) - _MAX_LISTED} more" if len(texts) > _MAX_LISTED else ""
    return ", ".join(texts[:_MAX_LISTED]) + more


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)

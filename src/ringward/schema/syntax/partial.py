"""Applies partial writes, which add, replace and delete members in the entities of a schema.

Entities are taken in order of name, and within one entity all writes, then all updates, then all deletes, so the result
does not depend on the order a map was sent in. A string holds exactly one member; where Permify ignores what
stands before or after its first statement, more is an error here.

The text is edited in place, so the rest keeps its comments and layout.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.schema.source import SchemaText, TextSpan, did_you_mean
from ringward.schema.syntax.ast import EntityNode, Member, SchemaNode, new_name_of
from ringward.schema.syntax.parser import parse_member, parse_schema

_REST_OF_LINE = re.compile(r"[ \t;]*(?://[^\n]*)?\n")
_BLANKS = re.compile(r"[ \t]*")
_MAX_INDENT = 16


@dataclass(frozen=True, slots=True)
class Partial:
    """What to change in one entity: member statements to write and to update, member names to delete."""

    write: Sequence[str] = ()
    update: Sequence[str] = ()
    delete: Sequence[str] = ()


class _Statement(NamedTuple):
    """A member and its text."""

    node: Member
    text: str


def apply_partials(schema: str | SchemaNode, partials: Mapping[str, Partial]) -> str:
    """Return the text of a schema with the changes to each entity applied; it still has to be compiled.

    An update of a member to another kind (a relation to a permission, say) leaves both in the text, which then fails to
    compile as a duplicate: delete and write in two calls. Raises InvalidRequest for a written name that exists and for
    a key that names a rule; NotFound for an entity, or a name to update or delete, that does not exist; InvalidSchema
    for a base without entities and for a string that is not one member statement, its position within that string.
    """
    base = parse_schema(schema) if isinstance(schema, str) else schema
    if not base.entities:
        message = "no entity references found in schema"
        code = ErrorCode.NO_ENTITY_REFERENCES_FOUND_IN_SCHEMA
        raise base.source.fault(0, message, code=code)
    edits = (edit for name in sorted(partials) for edit in _edits(base.source, _entity(base, name), partials[name]))
    return base.source.edited(edits)


def _entity(schema: SchemaNode, name: str) -> EntityNode:
    for entity in schema.entities:
        if entity.name.text == name:
            return entity
    if any(rule.name.text == name for rule in schema.rules):
        message = f"{name!r} is a rule; a partial write changes entities"
        raise InvalidRequest(message, ErrorCode.CANNOT_CONVERT_TO_ENTITY_STATEMENT)
    hint = did_you_mean(name, (entity.name.text for entity in schema.entities))
    raise NotFound(f"the schema has no entity {name!r}; {hint}".rstrip("; "), ErrorCode.ENTITY_STATEMENT_NOT_FOUND)


def _edits(source: SchemaText, entity: EntityNode, partial: Partial) -> Iterator[tuple[TextSpan, str]]:
    """Yield the replacements that change one entity.

    A new member follows the last one of its kind, or else ends the entity.
    """
    written = {member.name.text: _Statement(member, source.at(member.span)) for member in entity.members}
    wanted, moved = _changed(written, entity, partial)
    # Where to insert new members of each kind, and with which indentation.
    places: dict[type[Member], tuple[int, str]] = {}
    for old in entity.members:
        start, end = old.span
        indent = _indent_before(source, start)
        rest = _REST_OF_LINE.match(source.text, end)
        new = wanted.pop(old.name.text, None)
        if new is None:
            # Delete the whole line, with its comment, if the member is alone on it.
            yield TextSpan(start - len(indent), rest.end()) if rest and indent is not None else old.span, ""
            continue
        if new.node is not old:
            # If more text follows on the line, a space keeps the new member apart from it.
            yield old.span, new.text if rest else f"{new.text} "
        if rest and indent is not None:
            places[type(old)] = rest.end(), indent
        else:
            # The last member of this kind shares its line, so new ones go to the end of the entity.
            places.pop(type(old), None)
    closing = entity.span.end - 1
    outer = _indent_before(source, closing)
    # A kind of member without a place goes before the closing brace, indented like the other members if possible.
    last_indent = next((indent for _, indent in places.values()), f"{outer or ''}  ")
    last_place = closing - len(outer or ""), last_indent
    added = [(*places.get(type(new.node), last_place), new.text) for new in (*wanted.values(), *moved)]
    if outer is None and any(offset == closing for offset, _, _ in added):
        # The closing brace shares its line, so start a new one for the added members.
        yield TextSpan(closing, closing), "\n"
    for offset, indent, text in added:
        yield TextSpan(offset, offset), f"{indent}{text}\n"


def _indent_before(source: SchemaText, offset: int) -> str | None:
    """Return the whitespace from the start of the line to an offset; None if there is other text, or too much."""
    start = offset - source.position(offset)[1] + 1
    blanks = _BLANKS.fullmatch(source.text, start, offset) if offset - start <= _MAX_INDENT else None
    return blanks[0] if blanks else None


def _changed(
    written: Mapping[str, _Statement], entity: EntityNode, partial: Partial
) -> tuple[dict[str, _Statement], list[_Statement]]:
    """Return the members after the changes, by name, and the updates that would change the kind of a member."""
    members = dict(written)
    for new in map(_statement, partial.write):
        name = new.node.name.text
        if name in members:
            message = f"{entity.name.text}#{name} exists already; update it instead"
            raise InvalidRequest(message, ErrorCode.ALREADY_EXIST)
        members[name] = new
    moved = []
    for new in map(_statement, partial.update):
        name = new.node.name.text
        _require(name, members, entity)
        if type(members[name].node) is type(new.node):
            members[name] = new
        else:
            moved.append(new)
    for name in partial.delete:
        _require(name, members, entity)
        del members[name]
    return members, moved


def _statement(text: str) -> _Statement:
    node = parse_member(text)
    return _Statement(node, SchemaText.of(text).at(node.span))


def _require(name: str, members: Mapping[str, _Statement], entity: EntityNode) -> None:
    if name not in members:
        new_name = new_name_of(name, (each.node for each in members.values()))
        hint = f"it is renamed to {new_name!r}" if new_name else did_you_mean(name, members)
        message = f"{entity.name.text!r} has no member {name!r}; {hint}".rstrip("; ")
        raise NotFound(message, ErrorCode.REFERENCE_NOT_FOUND)

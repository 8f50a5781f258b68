"""Builds relationships and attributes from rows, by templates such as ``document:{id}#owner@user:{owner}``.

A template is split at its separators before any cell is filled in, so a separator in a cell cannot change the shape of
the result. Only where a template has no colon does the cell supply both type and id: ``{entity}#{relation}@{subject}``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import repeat
from operator import itemgetter

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.suggestions import closest_name
from ringward.model.tuples import ELLIPSIS_RELATION, EntityRef, RelationTuple, SubjectRef
from ringward.text.limits import parse_json
from ringward.tools.client.data_text import DataItem, parse_item
from ringward.tools.transfer.files.command_output import KETO_SUBJECT_SET
from ringward.tools.transfer.source import new_tuple, plain_relationship

KindOf = Callable[[str, str], AttributeKind | None]
"""Returns the kind that the schema declares for an entity type and attribute name, or None if it has none."""

Cells = Sequence[str]

SHAPE = "TYPE:ID#RELATION@TYPE:ID[#RELATION] or TYPE:ID$ATTRIBUTE|[KIND:]VALUE, with {COLUMN} for what a column holds"

_WORD_BREAK = re.compile(r"[\W_]+|(?<=[a-z])(?=[A-Z])")
_REFERENCE = re.compile(r"\{([^{}]+)\}")
_PLACEHOLDERS = range(0xE000, 0xF900)  # private-use characters, which stand for columns while a template is parsed
_PLACEHOLDER = re.compile(f"([{chr(_PLACEHOLDERS[0])}-{chr(_PLACEHOLDERS[-1])}])")

_ENTITIES = ("entity", "object", "resource")  # the first is ours, the others are OpenFGA's and SpiceDB's
_SUBJECTS = ("subject", "user")
_WHOLE = ("relationship", "tuple")

_DECIMAL_COMMA = re.compile(r"[+-]?(?![1-9]\d{0,2},\d{3}$)\d+,\d+")  # not 1,234, which may be a thousand
_ARRAY_ITEM = re.compile(r'\s*+(?:"((?>[^"\\]|\\.)*+)"\s*|([^",{}]++)),', re.DOTALL)


@dataclass(frozen=True, slots=True)
class RowTemplate:
    """Builds a relationship or attribute from a row's cells.

    Attributes:
        make: Builds the item. Raises InvalidRequest for cells that cannot be parsed.
        needed: The indexes of the columns that must be filled for the template to match.
        used: The indexes of all columns that it reads.
        pattern: Its text, with a placeholder for each column.
    """

    make: Callable[[Cells], DataItem]
    needed: Sequence[int]
    used: Sequence[int]
    pattern: str

    def item_of(self, cells: Cells) -> DataItem | None:
        """Return the row's item, or None if a needed cell is empty, raising as ``make`` does."""
        for place in self.needed:
            if not cells[place]:
                return None
        return self.make(cells)

    def texts_of(self, columns: Sequence[Cells]) -> Sequence[str]:
        """Fill in the template for many rows at once, given the cells of each column.

        A result that ``plain_relationship`` can parse is the row's item. There are no results if a needed cell is
        empty, or if a cell has a separator that would change the meaning of the text.
        """
        if not all(all(columns[place]) for place in self.needed):
            return ()
        for part, separators in _separators_by_part(self.pattern):
            for place in _places_in(part):
                if any(map("".join(columns[place]).__contains__, separators)):
                    return ()
        pieces = [
            columns[places[0]] if (places := _places_in(piece)) else repeat(piece, len(columns[0]))
            for piece in _PLACEHOLDER.split(self.pattern)
            if piece
        ]
        texts = map("".join, zip(*pieces, strict=True))
        # An empty subject relation means the subject itself.
        return [*map(str.removesuffix, texts, repeat("#"))] if self.pattern.count("#") == 2 else [*texts]


def column_name(cell: str) -> str:
    """Return a column's normalized name: ``Entity Type`` and ``entity-type`` become ``entity_type``."""
    return re.sub(r"[\s\-]+", "_", cell.strip().lower())


def words_of(text: str) -> str:
    """Return the words of a name in lower case: ``validFrom`` and ``VALID_FROM`` are ``valid from``."""
    return _WORD_BREAK.sub(" ", text).strip().lower()


def template_of(text: str, columns: Sequence[str], kind_of: KindOf) -> RowTemplate:
    """Parse a template, or raise InvalidRequest if it is malformed or names an unknown column."""
    places = {name: place_of(name, columns) for name in _REFERENCE.findall(text)}
    pattern = _with_placeholders(text, places)
    required = pattern
    if pattern.count("#") == 2 and re.search(r"#\{[^{}]*relation\}$", text, re.IGNORECASE):
        required = pattern[:-1]  # an empty subject relation means the subject itself
    return RowTemplate(_maker(pattern, text, kind_of), _places_in(required), _places_in(pattern), pattern)


def templates_for(columns: Sequence[str], kind_of: KindOf) -> Sequence[RowTemplate]:
    """Return the templates that well-known column names such as ``entity_type`` imply; none if some are missing."""
    # Reversed, so that the first of two columns with the same name wins.
    places = {column_name(name): place for place, name in reversed(list(enumerate(columns)))}

    def known(*names: str) -> str:
        return next((name for name in names if name in places), "")

    def owner(words: Sequence[str]) -> str:
        kind = known(*(f"{word}_type" for word in words))
        name = known(*(f"{word}_id" for word in words))
        if kind and name:
            return f"{{{kind}}}:{{{name}}}"
        whole = known(*words)
        return f"{{{whole}}}" if whole else ""

    entity = owner(_ENTITIES)
    subject = owner(_SUBJECTS)
    userset = known(*(f"{word}_relation" for word in _SUBJECTS))
    # Each entry is a template, and the one column that must be filled for a row to match it.
    found = []
    if whole := known(*_WHOLE):
        found.append((f"{{{whole}}}", whole))
    if entity and subject and "relation" in places:
        ending = f"#{{{userset}}}" if userset else ""
        found.append((f"{entity}#{{relation}}@{subject}{ending}", "relation"))
    elif places.keys() >= {*references_in([KETO_SUBJECT_SET])}:
        found.append((KETO_SUBJECT_SET, "relation"))
    if entity and "attribute" in places and "value" in places:
        kind = "{kind}:" if "kind" in places else ""
        found.append((f"{entity}${{attribute}}|{kind}{{value}}", "attribute"))
    templates = []
    for text, needed in found:
        pattern = _with_placeholders(text, places)
        templates.append(RowTemplate(_maker(pattern, text, kind_of), [places[needed]], _places_in(pattern), pattern))
    return templates


def references_in(templates: Sequence[str]) -> Sequence[str]:
    """Return the names of the columns that the templates refer to."""
    return [name for text in templates for name in _REFERENCE.findall(text)]


def place_of(name: str, columns: Sequence[str]) -> int:
    """Return the index of a column, given its name or its number from 1, or raise InvalidRequest."""
    names = [column_name(column) for column in columns]
    if column_name(name) in names:
        return names.index(column_name(name))
    if name.isdecimal() and 1 <= int(name) <= len(columns):
        return int(name) - 1
    near = closest_name(column_name(name), names)
    raise InvalidRequest(f"there is no column {name!r}{f'; did you mean {near!r}?' if near else ''}")


def _with_placeholders(text: str, places: dict[str, int]) -> str:
    """Replace each reference with one placeholder character, so that a column's name cannot act as a separator."""
    return _REFERENCE.sub(lambda found: chr(_PLACEHOLDERS[places[found[1]]]), text)


def _places_in(pattern: str) -> Sequence[int]:
    return sorted({ord(character) - _PLACEHOLDERS.start for character in pattern if ord(character) in _PLACEHOLDERS})


def _maker(pattern: str, text: str, kind_of: KindOf) -> Callable[[Cells], DataItem]:
    """Compile a pattern with placeholders into a function that builds an item; ``text`` is quoted in errors."""
    owner, hash_sign, rest = pattern.partition("#")
    if "$" in owner:
        return _attribute_maker(pattern, text, kind_of)
    if not hash_sign and len(pattern) == 1:
        whole = _part(pattern)
        return lambda cells: plain_relationship(whole(cells)) or parse_item(whole(cells))
    relation_text, at_sign, subject_text = rest.partition("@")
    if not (owner and at_sign and relation_text and subject_text):
        raise InvalidRequest(f"expected {SHAPE}, got {text!r}")
    return _relationship_maker(owner, relation_text, subject_text)


def _separators_by_part(pattern: str) -> Sequence[tuple[str, str]]:
    """Return the parts of a relationship's pattern, each with the characters that would end it in the text form."""
    entity, hash_sign, rest = pattern.partition("#")
    if not hash_sign:
        return ()
    relation, _, subject = rest.partition("@")
    subject, _, userset = subject.partition("#")
    parts = [(entity, "#"), (relation, "@"), (userset, "#")]
    if ":" in entity:
        parts.append((entity.partition(":")[0], ":"))
    if ":" in subject:
        parts += [(subject.partition(":")[0], ":"), (subject, "#")]
    return parts


def _relationship_maker(entity: str, relation: str, subject: str) -> Callable[[Cells], Relationship]:
    subject, _, userset = subject.partition("#")
    entity_type, has_entity_id, entity_id = entity.partition(":")
    subject_type, has_subject_id, subject_id = subject.partition(":")
    parts = _parts([entity_type, entity_id, relation, subject_type, subject_id, userset])

    def make(cells: Cells) -> Relationship:
        entity_type, entity_id, relation, subject_type, subject_id, userset = parts(cells)
        if not has_entity_id:
            entity_type, entity_id = _split_entity(entity_type)
        if userset == ELLIPSIS_RELATION:
            userset = ""
        if not has_subject_id:
            subject_type, subject_id, userset = _split_subject(subject_type, userset)
        key = new_tuple(RelationTuple, (entity_type, entity_id, relation, subject_type, subject_id, userset))
        return new_tuple(Relationship, (key, ALWAYS))

    return make


def _attribute_maker(pattern: str, text: str, kind_of: KindOf) -> Callable[[Cells], DataItem]:
    owner, _, rest = pattern.partition("$")
    name_text, bar, typed = rest.partition("|")
    kind_text, colon, value_text = typed.partition(":")
    if not (owner and name_text and bar and typed):
        raise InvalidRequest(f"expected {SHAPE}, got {text!r}")
    entity = _entity(owner)
    name = _part(name_text)
    value = _part(value_text if colon else typed)
    kind = _part(kind_text) if colon else lambda _: ""

    def make(cells: Cells) -> Attribute:
        type_, id_ = entity(cells)
        return Attribute(type_, id_, name(cells), read_value(kind(cells), value(cells), kind_of(type_, name(cells))))

    return make


def read_value(kind_text: str, value: str, declared: AttributeKind | None) -> AttributeValue:
    """Parse the attribute value in a cell, or raise InvalidRequest.

    A list is ``a,b``, ``["a", "b"]`` or PostgreSQL's ``{a,b}``.

    Args:
        kind_text: The kind that the row gives; empty to use the declared one.
        declared: The kind that the schema declares, if any.
    """
    kind = AttributeKind.parse(kind_text) if kind_text else declared
    if kind is None:
        raise InvalidRequest("the schema has no such attribute, and the row does not say of which kind it is")
    # Spreadsheets in many locales write 1,5 for 1.5.
    if kind is AttributeKind.DOUBLE and _DECIMAL_COMMA.fullmatch(value):
        value = value.replace(",", ".")
    if not kind.is_array:
        return AttributeValue.parse(kind, [value])
    if value.startswith("["):
        try:
            items = parse_json(value)
        except ValueError as error:
            raise InvalidRequest(f"expected a list, got {value[:200]!r}: {error}") from error
        if any(item is None or isinstance(item, list | dict) for item in items):
            raise InvalidRequest(f"expected a flat list without null, got {value!r}")
        # Turn the items back into text, so that they are converted like those of the other forms.
        return AttributeValue.parse(kind, [item if isinstance(item, str) else json.dumps(item) for item in items])
    if value.startswith("{") and value.endswith("}"):
        return AttributeValue.parse(kind, _postgres_array(value))
    return AttributeValue.parse(kind, value.split(",") if value else [])


def _postgres_array(value: str) -> list[str]:
    """Return the items of an array such as ``{"New York",Rome}``, or raise InvalidRequest."""
    text = f"{value[1:-1]}," if value[1:-1].strip() else ""
    items = []
    start = 0
    while start < len(text):
        found = _ARRAY_ITEM.match(text, start)
        if found is None or found[2] == "NULL":
            raise InvalidRequest(f"expected a flat array without NULL, got {value!r}")
        items.append(found[2].strip() if found[2] else re.sub(r"\\(.)", r"\1", found[1], flags=re.DOTALL))
        start = found.end()
    return items


def _part(pattern: str) -> Callable[[Cells], str]:
    """Return a function that builds one part of an item from the cells: a constant, a cell, or a mix of both."""
    places = [
        ord(character) - _PLACEHOLDERS.start if ord(character) in _PLACEHOLDERS else None for character in pattern
    ]
    if len(places) == 1 and places[0] is not None:
        return itemgetter(places[0])
    if not any(place is not None for place in places):
        return lambda _: pattern
    pieces = zip(pattern, places, strict=True)
    form = "".join(character.replace("%", "%%") if place is None else "%s" for character, place in pieces)
    pick = itemgetter(*(place for place in places if place is not None))
    return lambda cells: form % pick(cells)


def _parts(patterns: Sequence[str]) -> Callable[[Cells], Sequence[str]]:
    """Return a function that builds several parts at once, by picking them from the cells and the other parts."""
    mixed = [pattern for pattern in patterns if _places_in(pattern) and len(pattern) > 1]
    constants = [pattern for pattern in patterns if not _places_in(pattern)]
    others = [*mixed, *constants]
    # The other parts follow the cells, whose number varies, so they are counted from the end.
    places = [others.index(each) - len(others) if each in others else _places_in(each)[0] for each in patterns]
    pick = itemgetter(*places)
    if not mixed:
        return lambda cells: pick([*cells, *constants])
    makers = [_part(pattern) for pattern in mixed]
    return lambda cells: pick([*cells, *[make(cells) for make in makers], *constants])


def _entity(pattern: str) -> Callable[[Cells], tuple[str, str]]:
    kind_text, colon, id_text = pattern.partition(":")
    kind = _part(kind_text)
    name = _part(id_text)
    if colon:
        return lambda cells: (kind(cells), name(cells))
    return lambda cells: _split_entity(kind(cells))


def _split_entity(text: str) -> tuple[str, str]:
    """Return the parts of ``type:id``, or raise InvalidRequest."""
    kind, _, name = text.partition(":")
    return (kind, name) if kind and name and "#" not in name else EntityRef.part_of_text(text)


def _split_subject(text: str, relation: str) -> tuple[str, str, str]:
    """Return the parts of ``type:id[#relation]``, whose relation may be given apart, or raise InvalidRequest."""
    owner, hash_sign, own_relation = text.partition("#")
    kind, _, name = owner.partition(":")
    if not (kind and name and (own_relation.isidentifier() or not hash_sign)):
        kind, name, own_relation = SubjectRef.part_of_text(text)
    if relation and own_relation and relation != own_relation:
        raise InvalidRequest(f"the subject {text} has a second relation, {relation!r}")
    return kind, name, relation or own_relation

"""Finds the relation or attribute that a row template declares, and checks it against the schema."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import DataName, NameUse
from ringward.model.tuples import ELLIPSIS_RELATION, RelationTuple
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiled import CompiledSchema, RelationTarget
from ringward.schema.grants import is_grant
from ringward.storage.renames.twins import names_in
from ringward.tools.transfer.files.columns import SHAPE, Cells, place_of, references_in

_TEMPLATE = re.compile(r"([^:#$]+):([^#$]+)(?:#([^@]+)@(.+)|\$([^|]+)\|(?:([^:]+):)?(.+))").fullmatch
_SUBJECT = re.compile(r"([^:#]+):([^#]+)(?:#(.+))?").fullmatch
_ID = re.compile(r"([^{}]*)(?:\{([^{}]+)\}([^{}]*))?").fullmatch
_COLUMN = re.compile(r"\{[^{}]+\}")


class IdPattern(NamedTuple):
    """An id in a template: a constant prefix, or a column between two constants."""

    prefix: str
    column: str | None
    suffix: str

    def id_in(self, cells: Cells, columns: Sequence[str]) -> str:
        """Return the id of a row."""
        return f"{self.prefix}{cells[place_of(self.column, columns)] if self.column else ''}{self.suffix}"

    def matches(self, text: str) -> bool:
        """Return whether some row could produce this id."""
        if self.column is None:
            return text == self.prefix
        return (
            len(text) > len(self.prefix + self.suffix) and text.startswith(self.prefix) and text.endswith(self.suffix)
        )

    def condition(self, ids: Collection[str], columns: Sequence[str]) -> dict[str, set[str]]:
        """Return the column's values that produce these ids, keyed by its name; nothing for a constant."""
        if self.column is None:
            return {}
        cells = {each.removeprefix(self.prefix).removesuffix(self.suffix) for each in ids}
        return {columns[place_of(self.column, columns)]: cells}


class TemplateParts(NamedTuple):
    """The parts of a template, each with its references to columns; empty where the template lacks them.

    Attributes:
        name: The relation or attribute.
        subject: The whole subject of a relationship. Its three parts are empty unless it has the form ``type:id``.
    """

    entity_type: str
    entity_id: str
    name: str
    subject: str
    subject_type: str
    subject_id: str
    userset: str
    kind: str
    value: str


class Declared(NamedTuple):
    """The relation or attribute that a template declares, and the ids that it can produce.

    Attributes:
        name: The relation or attribute.
        subject_id: None for an attribute, and for a subject whose id is no ``IdPattern``.
        subjects: Matches ``type:id#relation`` of the subjects that the template can produce.
        limits_subjects: Whether the subject's id has a constant part.
    """

    template: str
    entity_type: str
    name: str
    is_attribute: bool
    entity_id: IdPattern
    subject_id: IdPattern | None
    subjects: re.Pattern[str] = re.compile(".*")
    limits_subjects: bool = False

    def covers(self, key: Sequence[str]) -> bool:
        """Return whether this template is responsible for a stored row, so that the row is extra if no query yields it.

        ``doc:{id}#owner@user:{owner}`` covers every owner of a document, even a team. If the subject's id has a
        constant part, as in ``@user:ldap-{owner}``, it covers only the subjects that it can produce.

        Args:
            key: A ``Key`` of sides.py.
        """
        return self.can_produce(key) if self.limits_subjects else self._matches_entity(key)

    def can_produce(self, key: Sequence[str]) -> bool:
        """Return whether some row of the query could produce this stored row."""
        return self._matches_entity(key) and bool(self.subjects.fullmatch(f"{key[3]}:{key[4]}#{key[5]}"))

    def _matches_entity(self, key: Sequence[str]) -> bool:
        return key[0] == self.entity_type and key[2] == self.name and self.entity_id.matches(key[1])


def split_template(template: str) -> TemplateParts:
    """Return the parts of a template, or raise InvalidRequest."""
    found = _TEMPLATE(template)
    if found is None:
        raise InvalidRequest(f"expected {SHAPE}, got {template!r}")
    entity_type, entity_id, relation, subject, attribute, kind, value = found.groups("")
    parts = _SUBJECT(subject)
    subject_type, subject_id, userset = parts.groups("") if parts else ("", "", "")
    userset = "" if userset == ELLIPSIS_RELATION else userset
    return TemplateParts(
        entity_type, entity_id, relation or attribute, subject, subject_type, subject_id, userset, kind, value
    )


def id_pattern(text: str) -> IdPattern | None:
    """Return the pattern of an id; None if it has several columns or a stray brace."""
    found = _ID(text)
    return IdPattern(found[1], found[2], found[3] or "") if found else None


def declared_by(template: str, schema: CompiledSchema, renames: RenameLog = NO_RENAMES) -> Declared:
    """Return what a template declares, under the new names of live renames.

    Raises:
        InvalidRequest: The template does not declare exactly one relation or attribute.
        NotFound: The schema lacks a name in it, or a rename has dropped one.
    """
    entity_type, entity_id, name, subject, subject_type, subject_id, userset, kind, _ = split_template(template)
    if references_in([entity_type, name]):
        raise InvalidRequest(
            f"{template!r} takes its entity type, relation or attribute from a column, so a missing row would not say"
            " what to delete; write one template for each"
        )
    pattern = id_pattern(entity_id)
    if pattern is None:
        raise InvalidRequest(f"the entity id of {template!r} must have at most one column; join them in the query")
    new_name = schema.new_names.name
    if not subject:
        renames.ensure_not_dropped([DataName(NameUse.ATTRIBUTE, entity_type, name)])
        attribute = new_name(entity_type, name)
        _admit_attribute(schema, entity_type=entity_type, name=attribute, kind=kind)
        return Declared(template, entity_type, attribute, True, pattern, None)
    renames.ensure_not_dropped(names_in(RelationTuple(entity_type, "", name, subject_type, "", userset)))
    relation = new_name(entity_type, name)
    userset = new_name(subject_type, userset)
    try:
        admit_tuple(schema, RelationTuple(entity_type, "", relation, subject_type, subject_id, userset))
    except NotFound as error:
        # A subject whose type or relation comes from a column is checked with each row instead.
        subject_names = [subject_type, userset] if subject_type else [subject]
        if error.code is not ErrorCode.SUBJECT_TYPE_NOT_FOUND or not references_in(subject_names):
            raise
    targets = schema.entities[entity_type].targets_with_wildcards(relation)
    grants = {target for target in targets if is_grant(schema, target)}
    # A relation that takes conditions can be reconciled only if it takes nothing but grants, and the template's subject
    # is one of them.
    is_grants_only = grants == set(targets) and RelationTarget(subject_type, userset) in grants
    if grants and not is_grants_only:
        raise InvalidRequest(
            f"{entity_type}#{relation} takes conditions, so {template!r} cannot declare all its rows, and a repair"
            " would delete the others; load this relation with `ringward import`"
        )
    # The subject does not have the form type:id, as when a column holds all of it, so any subject may result.
    if not subject_type:
        return Declared(template, entity_type, relation, False, pattern, None)
    subjects = re.compile(f"{_regex(f'{subject_type}:{subject_id}', '.+')}#{_regex(userset, '.*')}")
    is_limited = bool(_COLUMN.sub("", subject_id))
    return Declared(template, entity_type, relation, False, pattern, id_pattern(subject_id), subjects, is_limited)


def _regex(text: str, column: str) -> str:
    """Return an expression for the constants of a text, with the given one in place of each column."""
    return column.join(map(re.escape, _COLUMN.split(text)))


def _admit_attribute(schema: CompiledSchema, *, entity_type: str, name: str, kind: str) -> None:
    entity = schema.entities.get(entity_type)
    expected = (entity.attributes.get(name) if entity else None) or AttributeKind.STRING
    given = AttributeKind.parse(kind) if kind and not references_in([kind]) else expected
    admit_attribute(schema, Attribute(entity_type, "", name, AttributeValue(given, given.zero)))

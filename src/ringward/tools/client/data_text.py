"""Parses the text forms of relationships, attributes, and patterns for both."""

from __future__ import annotations

from dataclasses import astuple, dataclass

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault, name_fault
from ringward.model.periods import Relationship, parse_relationship
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.proto.base.v1 import base_pb2 as pb

DataItem = Relationship | Attribute
"""A relationship with its times, or an attribute."""

Stored = RelationTuple | Attribute
"""An item without its times, which is enough to validate or delete it."""


SHAPE = "TYPE[:ID][#[RELATION][@TYPE[:ID][#RELATION]]] or TYPE[:ID]$ATTRIBUTE"


def parse_item(text: str) -> DataItem:
    """Read ``type:id#relation@type:id [from TIME] [until TIME]`` or ``type:id$name|kind:value``.

    Raises InvalidRequest, quoting the text.
    """
    return Attribute.parse(text) if "$" in text.partition("#")[0] else parse_relationship(text)


def parse_stored(text: str) -> Stored:
    """Parse an item as ``parse_item`` does, but without times, as in a context or a deletion."""
    return Attribute.parse(text) if "$" in text.partition("#")[0] else RelationTuple.parse(text)


def without_times(item: DataItem) -> Stored:
    """Return an item without its times."""
    return item.key if isinstance(item, Relationship) else item


def shape_of(item: Stored) -> tuple[object, ...]:
    """Return the parts of an item that decide whether a schema admits it."""
    if isinstance(item, Attribute):
        return item.entity_type, item.name, item.value.kind
    entity_type, _, relation, subject_type, subject_id, subject_relation = item
    return entity_type, relation, subject_type, subject_relation, subject_id == WILDCARD


def wildcard_note(text: str) -> str:
    """Return a hint that filters have no wildcards if the text contains ``%`` or ``*``, else an empty string."""
    if signs := [sign for sign in "%*" if sign in text]:
        return (
            f"In a filter, {signs[0]} matches only itself: leave a part out to match all, or give the start of an"
            " entity's id to `data read` or `data count` with --id-prefix"
        )
    return ""


@dataclass(frozen=True, slots=True)
class DataPattern:
    """A relationship or attribute with parts left out, which then may be anything.

    Without a relation, subject and attribute it stands for both relationships and attributes.
    """

    entity_type: str = ""
    entity_id: str = ""
    relation: str = ""
    subject_type: str = ""
    subject_id: str = ""
    subject_relation: str = ""
    attribute: str = ""

    @classmethod
    def parse(cls, text: str) -> DataPattern:
        """Parse a pattern.

        Raises:
            InvalidRequest: The text has another shape, or an invalid name or id. The message quotes it.
        """
        pattern = cls._split(text)
        entity_type, entity_id, relation, subject_type, subject_id, *others = astuple(pattern)
        names = (entity_type, relation, subject_type, *others)
        ids = (entity_id, subject_id)
        for fault in (*map(name_fault, filter(None, names)), *map(id_fault, filter(None, ids))):
            if fault:
                # "doc@user:1" is probably a mistake for "doc#@user:1".
                hint = f"; for a subject write {text.strip().replace('@', '#@', 1)}" if "@" in entity_type else ""
                note = f". {wildcard_note(text)}" if wildcard_note(text) and not hint else ""
                raise InvalidRequest(f"{text!r} cannot match: {fault}{hint}{note}")
        return pattern

    @classmethod
    def _split(cls, text: str) -> DataPattern:
        owner, hash_sign, rest = text.strip().partition("#")
        if not hash_sign:
            owner, dollar, attribute = owner.partition("$")
            if dollar and not attribute:
                raise _malformed(text)
            return cls(*_entity(owner, text), attribute=attribute)
        relation, at_sign, subject = rest.partition("@")
        subject_owner, subject_hash, subject_relation = subject.partition("#")
        ends_early = not subject_owner if at_sign else not relation  # "doc:1#owner@" or "doc:1#"
        lacks_subject_relation = subject_hash and not subject_relation  # "doc:1#owner@team:a#"
        if ends_early or lacks_subject_relation or ":" in relation:
            raise _malformed(text)
        entity = _entity(owner, text) if owner else ("", "")
        subjects = _entity(subject_owner, text) if subject_owner else ("", "")
        return cls(*entity, relation, *subjects, subject_relation)

    @property
    def is_relationship(self) -> bool:
        """Whether the pattern names every part of a relationship."""
        return all((self.entity_type, self.entity_id, self.relation, self.subject_type, self.subject_id))

    @property
    def is_attribute(self) -> bool:
        """Whether the pattern names one attribute of one entity."""
        return bool(self.entity_id and self.attribute)

    @property
    def tuple_filter(self) -> pb.TupleFilter | None:
        """The filter for relationships, or None if the pattern selects only attributes."""
        if self.attribute:
            return None
        return pb.TupleFilter(
            entity=pb.EntityFilter(type=self.entity_type, ids=_listed(self.entity_id)),
            relation=self.relation,
            subject=pb.SubjectFilter(
                type=self.subject_type, ids=_listed(self.subject_id), relation=self.subject_relation
            ),
        )

    @property
    def attribute_filter(self) -> pb.AttributeFilter | None:
        """The filter for attributes, or None if the pattern selects only relationships."""
        if self.relation or self.subject_type:
            return None
        entity = pb.EntityFilter(type=self.entity_type, ids=_listed(self.entity_id))
        return pb.AttributeFilter(entity=entity, attributes=_listed(self.attribute))

    def __str__(self) -> str:
        """Return the text form."""
        text = _text(self.entity_type, self.entity_id)
        if self.attribute:
            return f"{text}${self.attribute}"
        if self.relation or self.subject_type:
            text += f"#{self.relation}"
        if self.subject_type:
            text += f"@{_text(self.subject_type, self.subject_id)}"
        return f"{text}#{self.subject_relation}" if self.subject_relation else text


def _entity(text: str, whole: str) -> tuple[str, str]:
    kind, colon, name = text.partition(":")
    if not kind or (colon and not name):
        raise _malformed(whole)
    return kind, name


def _text(kind: str, name: str) -> str:
    return f"{kind}:{name}" if name else kind


def _listed(value: str) -> list[str]:
    return [value] if value else []


def _malformed(text: str) -> InvalidRequest:
    return InvalidRequest(f"expected {SHAPE}, got {text!r}")


def pattern_of(item: Stored) -> DataPattern:
    """Return the pattern that names a relationship or an attribute."""
    if isinstance(item, RelationTuple):
        return DataPattern(*item)
    return DataPattern(item.entity_type, item.entity_id, attribute=item.name)

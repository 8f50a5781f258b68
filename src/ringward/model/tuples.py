"""Defines entities, subjects and relation tuples, and their text forms.

Names of types and relations contain none of ``:``, ``#`` and ``@``, while an id may contain ``:`` and ``@``. So a type
ends at the first ``:``, an id at the first ``#``, and a relation at the next ``@``. That makes ``user:ann@example.com``
and ``urn:isbn:1`` unambiguous.

These are NamedTuples, not dataclasses: they are the keys of every read and of the walk's visited set, and a flat
relation tuple is, as it stands, the parameter row of the stores' statements.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import batched
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.identifiers import ASCII_ID, NAME

ELLIPSIS_RELATION = "..."

WILDCARD = "*"
"""The id that stands for every subject of a type, in a relation that declares ``@type:*``. Elsewhere a plain id."""

_IDS_PER_BATCH = 500
_GRANT_ID = re.compile("[0-9a-f]{32}")
_SEPARATORS = frozenset(":#@")
_plain_text = re.compile(rf"({NAME}):({ASCII_ID})#({NAME})@({NAME}):({ASCII_ID}|\*)(?:#({NAME}))?").fullmatch


class EntityRef(NamedTuple):
    """One entity, written ``type:id``.

    Both parts are non-empty, and are compared exactly. Source: Zanzibar §2.1.
    """

    type: str
    id: str

    @classmethod
    def parse(cls, text: str) -> EntityRef:
        """Parse ``type:id``, ignoring surrounding whitespace.

        Raises InvalidRequest, quoting the text, for any other shape.
        """
        return cls.part_of_text(text.strip())

    @classmethod
    def part_of_text(cls, text: str) -> EntityRef:
        """Parse ``type:id`` as a part of a longer text, where whitespace is not stripped."""
        kind, colon, name = text.partition(":")
        if not (kind and colon and name) or "#" in name:
            raise InvalidRequest(f"expected type:id, got {text!r}", ErrorCode.VALIDATION)
        return cls(kind, name)

    def __str__(self) -> str:
        """Return the text form ``type:id``."""
        return f"{self.type}:{self.id}"


class SubjectRef(NamedTuple):
    """The subject of a tuple: an entity, or a userset such as ``group:1#member``, all who hold that relation."""

    type: str
    id: str
    relation: str = ""

    @classmethod
    def parse(cls, text: str) -> SubjectRef:
        """Parse ``type:id`` or ``type:id#relation``; the legacy relation ``...`` means none.

        Raises InvalidRequest for any other shape.
        """
        return cls.part_of_text(text.strip())

    @classmethod
    def part_of_text(cls, text: str) -> SubjectRef:
        """Parse a subject as a part of a longer text, where whitespace is not stripped."""
        owner, hash_sign, relation = text.partition("#")
        if (hash_sign and not relation) or _SEPARATORS.intersection(relation):
            raise InvalidRequest(f"expected type:id#relation, got {text!r}", ErrorCode.VALIDATION)
        entity = EntityRef.part_of_text(owner)
        return cls(entity.type, entity.id, "" if relation == ELLIPSIS_RELATION else relation)

    def __str__(self) -> str:
        """Return the text form ``type:id`` or ``type:id#relation``."""
        return f"{self.type}:{self.id}#{self.relation}" if self.relation else f"{self.type}:{self.id}"


class EntityRelation(NamedTuple):
    """A relation of one entity: the left side of tuples, ``doc:1#viewer``."""

    entity_type: str
    entity_id: str
    relation: str

    def __str__(self) -> str:
        """Return the text form ``type:id#relation``."""
        return f"{self.entity_type}:{self.entity_id}#{self.relation}"


class RelationTuple(NamedTuple):
    """One stored relationship, written ``doc:1#viewer@user:2`` or ``doc:1#viewer@group:3#member``."""

    entity_type: str
    entity_id: str
    relation: str
    subject_type: str
    subject_id: str
    subject_relation: str = ""

    @classmethod
    def parse(cls, text: str) -> RelationTuple:
        """Parse the text form, ignoring surrounding whitespace.

        Raises InvalidRequest, quoting the text, for any other shape.
        """
        owner, hash_sign, rest = text.strip().partition("#")
        relation, at_sign, subject = rest.partition("@")
        if not (hash_sign and at_sign and relation) or _SEPARATORS.intersection(relation):
            raise InvalidRequest(f"expected type:id#relation@type:id[#relation], got {text!r}", ErrorCode.VALIDATION)
        return cls(*EntityRef.part_of_text(owner), relation, *SubjectRef.part_of_text(subject))

    @property
    def entity(self) -> EntityRef:
        """The entity on the left."""
        return EntityRef(self.entity_type, self.entity_id)

    @property
    def subject(self) -> SubjectRef:
        """The subject on the right."""
        return SubjectRef(self.subject_type, self.subject_id, self.subject_relation)

    @property
    def subject_entity(self) -> EntityRef:
        """The entity of the subject, without the relation of a userset."""
        return EntityRef(self.subject_type, self.subject_id)

    @property
    def looks_like_wildcard(self) -> bool:
        """True if the subject is ``type:*``; the schema decides whether that is a wildcard."""
        return self.subject_id == WILDCARD and not self.subject_relation

    @property
    def entity_relation(self) -> EntityRelation:
        """The left side as a whole."""
        return EntityRelation(self.entity_type, self.entity_id, self.relation)

    def __str__(self) -> str:
        """Return the text form."""
        return f"{self.entity}#{self.relation}@{self.subject}"


def plain_tuple(text: str) -> RelationTuple | None:
    """Parse the usual text form, whose names and ids are valid and in ASCII; return None for any other text.

    It is several times as fast as ``RelationTuple.parse``, which gives the same result.
    """
    found = _plain_text(text)
    return found and tuple.__new__(RelationTuple, found.groups(""))


def id_batches(entities: Iterable[EntityRef]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the types of some entities with their ids, in batches that are small enough for one statement."""
    ids: dict[str, list[str]] = defaultdict(list)
    for entity in entities:
        ids[entity.type].append(entity.id)
    for type_, of_type in ids.items():
        for some in batched(of_type, _IDS_PER_BATCH, strict=False):
            yield type_, some


def grant_id(row: RelationTuple) -> str:
    """Return the id of a relationship's grant; see ``schema/grants.py``.

    The id leaves out the relation, which may be renamed; the grant's type stands for it.
    """
    return sha256(f"{row.entity}@{row.subject}".encode()).hexdigest()[:32]


def is_grant_id(id_: str) -> bool:
    """Return whether an id has the form of those that ``grant_id`` returns."""
    return _GRANT_ID.fullmatch(id_) is not None

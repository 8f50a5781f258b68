"""The plain values that the client takes and returns.

An entity or a subject is the text ``type:id``. Such a text always names one entity: a subject set or a wildcard needs
``SubjectSet`` or ``Everyone``. So an untrusted id in ``f"user:{name}"`` cannot widen a grant.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta
from typing import NoReturn
from uuid import UUID

from .errors import InvalidReference


@dataclass(frozen=True, slots=True)
class SubjectSet:
    """All subjects that have a relation to an entity: ``SubjectSet("team:sales", "member")``."""

    entity: str
    relation: str

    def __str__(self) -> str:
        return f"{self.entity}#{self.relation}"


@dataclass(frozen=True, slots=True)
class Everyone:
    """Every subject of a type, for a relation that declares ``@type:*``."""

    type: str

    def __str__(self) -> str:
        return f"{self.type}:*"


Subject = str | SubjectSet | Everyone


@dataclass(frozen=True, slots=True)
class Relationship:
    """A relationship between an entity and a subject.

    With times, it holds from ``starts_at`` until ``ends_at``. A timedelta counts from the call.
    """

    entity: str
    relation: str
    subject: Subject
    _: KW_ONLY
    starts_at: datetime | timedelta | None = None
    ends_at: datetime | timedelta | None = None

    @classmethod
    def parse(cls, text: str) -> Relationship:
        """Parse ``type:id#relation@type:id``.

        The ids are validated only when the relationship is sent.
        """
        entity, _, rest = text.partition("#")
        relation, _, subject = rest.partition("@")
        if not (entity and relation and subject):
            raise InvalidReference(f"expected type:id#relation@type:id, got {text!r}")
        return cls(entity, relation, subject)

    def __str__(self) -> str:
        return f"{self.entity}#{self.relation}@{self.subject}"


@dataclass(frozen=True, slots=True)
class Attribute:
    """An attribute of an entity.

    Attributes:
        kind: The type of the value or of its elements. An empty list needs it.
    """

    entity: str
    name: str
    value: bool | int | float | str | Sequence[bool | int | float | str]
    kind: type | None = None


@dataclass(frozen=True, slots=True)
class Match:
    """Selects stored relationships, or with ``attribute`` an entity's attribute.

    An absent part matches everything. An entity alone also selects its attributes, except in ``must_exist``.
    The entity or the subject must be given with its id; the other may be a type alone.
    """

    entity: str | None = None
    relation: str | None = None
    subject: Subject | None = None
    _: KW_ONLY
    attribute: str | None = None


Fact = str | Relationship | Attribute
Selection = str | Relationship | Match


@dataclass(frozen=True, slots=True)
class Subjects:
    """The ids that have a permission; or, with ``everyone``, all subjects of the type except ``excluded``.

    ``in`` takes an id without its type, as a text, an int or a UUID.
    An id may contain a colon, so ``"user:7" in subjects`` is ambiguous, and never counts as a grant to the user 7:

    - With ``everyone``, it is false if ``7`` or ``user:7`` is excluded.
    - Otherwise it raises InvalidReference if ``ids`` has ``7`` but not ``user:7``.
    """

    ids: frozenset[str]
    everyone: bool = False
    excluded: frozenset[str] = frozenset()
    type: str = field(default="", compare=False, kw_only=True)

    def __contains__(self, subject_id: object) -> bool:
        if isinstance(subject_id, bool) or not isinstance(subject_id, str | int | UUID):
            raise TypeError(f"expected an id as a text, an int or a UUID, got {subject_id!r}")
        text = subject_id if isinstance(subject_id, str) else str(subject_id)
        bare = text.removeprefix(f"{self.type or text.partition(':')[0]}:")
        if self.everyone:
            return bool(text) and self.excluded.isdisjoint((text, bare))
        if bare in self.ids and text not in self.ids:
            raise InvalidReference(f"expected an id without its type, such as {bare!r}, got {text!r}")
        return text in self.ids

    def __bool__(self) -> bool:
        return self.everyone or bool(self.ids)


@dataclass(frozen=True, slots=True)
class EntityPage:
    """One page of a lookup of entities.

    Attributes:
        ids: The ids, in order.
        cursor: The cursor for the next page; empty on the last.
    """

    ids: tuple[str, ...]
    cursor: str


@dataclass(frozen=True, slots=True)
class SubjectPage:
    """One page of a lookup of subjects.

    It does not support ``in``, since a subject may be excluded on another page.

    Attributes:
        everyone: Whether all subjects of the type have the permission, except for the excluded ones.
        excluded: With ``everyone``, this page's part of the exceptions.
        cursor: The cursor for the next page; empty on the last.
    """

    ids: tuple[str, ...]
    everyone: bool
    excluded: tuple[str, ...]
    cursor: str


@dataclass(frozen=True, slots=True)
class Expansion:
    """A node in the tree of a permission, relation or rule of an entity.

    Attributes:
        operator: ``union``, ``intersection`` or ``exclusion`` for a node with children; ``subjects``, ``attribute`` or
            ``rule`` for a leaf.
        subjects: The subjects of a relation.
        values: The value of an attribute, or the arguments of a rule.
    """

    entity: str
    permission: str
    operator: str
    children: tuple[Expansion, ...] = ()
    subjects: tuple[Subject, ...] = ()
    values: Mapping[str, object] = field(default_factory=dict)

    def __bool__(self) -> NoReturn:
        raise TypeError("an Expansion is no answer; use check")


@dataclass(frozen=True, slots=True)
class Explanation:
    """Says why a check is allowed or denied, and is falsy if it is denied.

    Attributes:
        text: All details, for people to read.
        evidence: The relationships and attributes that decided the check.
    """

    allowed: bool
    sentence: str
    text: str
    evidence: tuple[Relationship | Attribute, ...]

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(frozen=True, slots=True)
class Commit:
    """What one transaction changed.

    Attributes:
        snap_token: Pass it to ``watch`` to continue after this commit.
        written: What holds now, with its start and end times.
        pending: Relationships that were stored and start later.
        schema_version: Set only in a commit without changes, if the watch asked for schemas.
    """

    snap_token: str
    written: tuple[Relationship | Attribute, ...]
    deleted: tuple[Relationship | Attribute, ...]
    pending: tuple[Relationship, ...] = ()
    schema_version: str = field(default="", kw_only=True)


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition on rows.

    Attributes:
        operator: ``any``, ``all`` or ``not`` for the operands; ``in`` or ``is_true`` for a column.
        column: Empty for the row's id.
        snap_token: The state that the condition reflects. Only the outermost condition has one.
    """

    operator: str
    operands: tuple[Condition, ...] = ()
    column: str = ""
    values: tuple[str, ...] = ()
    snap_token: str = field(default="", compare=False, kw_only=True)

    @property
    def size(self) -> int:
        """How many values it has in all."""
        return len(self.values) + sum(each.size for each in self.operands)

    def __bool__(self) -> NoReturn:
        raise TypeError("a Condition is no answer; translate it into your query")


@dataclass(frozen=True, slots=True)
class Ban:
    """A relationship or attribute of an erased subject that restricts a permission.

    Attributes:
        fact: Its text, with ``(erased)`` in place of the id.
        pending: Whether it is a relationship that has not started yet.
    """

    fact: str
    permission: str
    pending: bool = False


@dataclass(frozen=True, slots=True)
class LostPast:
    """A permission that can no longer be asked about for the moments before an erasure.

    Attributes:
        checks_remain: Whether only some lookups or explanations are refused.
        known_subjects_remain: Whether questions are answered about the subjects that had rows which were not erased.
    """

    permission: str
    reason: str
    checks_remain: bool = False
    known_subjects_remain: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureResult:
    """What an erasure did or would do, with the fields of ``EraseSubjectResponse``.

    The erasure is complete if ``remaining`` is empty.
    """

    found: bool
    snap_token: str
    deleted: int
    rows: int
    history_entries: int
    decisions: int
    redacted: int
    bans: tuple[Ban, ...]
    similar: tuple[str, ...]
    remaining: tuple[str, ...]
    out_of_reach: tuple[str, ...]
    erased_at: tuple[str, ...]
    lost_past: tuple[LostPast, ...] = ()


@dataclass(frozen=True, slots=True)
class CascadeCount:
    """What the entities of one type lose in a cascade.

    Attributes:
        entities: How many are removed. ``relationships`` and ``attributes`` count their rows.
        references: How many relationships of remaining entities are deleted, because their subject is removed.
    """

    entity_type: str
    entities: int
    relationships: int
    attributes: int
    references: int


@dataclass(frozen=True, slots=True)
class SharedEntity:
    """An entity that stays in a cascade, because it also belongs to the remaining entity ``belongs_to``."""

    entity: str
    belongs_to: str


@dataclass(frozen=True, slots=True)
class LostRestriction:
    """A relationship or attribute whose deletion can allow more than is allowed now.

    Attributes:
        row: The relationship, or the attribute without its value.
        permission: One permission that the row restricts, such as ``project.download``.
        operand: The operand of that permission by which the row restricts it.
    """

    row: str
    permission: str
    operand: str


@dataclass(frozen=True, slots=True, kw_only=True)
class _CascadeEffects:
    deleted: int
    types: tuple[CascadeCount, ...]
    shared: tuple[SharedEntity, ...]
    restrictions: tuple[LostRestriction, ...]
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class CascadePlan(_CascadeEffects):
    """What a cascade would do, and the request that ``apply_cascade`` repeats.

    Attributes:
        deleted: How many relationships and attributes it would delete in all.
        warnings: Why the request may not mean what you want.
    """

    id: str
    tenant: str
    entities: tuple[str, ...]
    belongs_to: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class CascadeResult(_CascadeEffects):
    """What a cascade did. That differs from its plan if there were writes in between.

    Attributes:
        request_id: The id under which the history has the cascade, and by which it can be undone.
    """

    snap_token: SnapToken
    request_id: str


@dataclass(frozen=True, slots=True)
class Tenant:
    """A registered tenant."""

    id: str
    name: str
    created_at: datetime


class SnapToken(str):
    """The snap token of a change.

    Attributes:
        deleted: How many rows its deletions removed.
    """

    deleted: int = 0

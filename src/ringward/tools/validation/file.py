"""Defines the validation file: a schema, data written under it, and scenarios that say who may do what.

schema, relationships[], attributes[], scenarios[]
  scenarios: name, description, at, relationships[], changes[], checks[], entity_filters[], subject_filters[]
    changes: require[], forbid[], delete[], write[], expect
    checks: entity, subject, assertions{permission: bool}
    entity_filters: entity_type, subject, assertions{permission: [ids]}
    subject_filters: entity, subject_reference, assertions{permission: [ids] or {everyone_except: [ids]}}
    checks and filters also: depth, context{tuples[], attributes[], data{}}
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import NamedTuple, Self

from ringward.model.attributes import Attribute
from ringward.model.check import Context
from ringward.model.errors import InvalidRequest
from ringward.model.periods import Relationship
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.tools.client.change_request import PatternChange
from ringward.tools.schemas.composition import ComposedSchema


class SubjectReference(NamedTuple):
    """The subjects to list: those of a type, or with a relation the usersets of that type."""

    type: str
    relation: str = ""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse ``type`` or ``type#relation``.

        Raises InvalidRequest, quoting the text, for any other shape.
        """
        kind, hash_sign, relation = text.partition("#")
        if not kind or (hash_sign and not relation):
            raise InvalidRequest(f"expected type or type#relation, got {text!r}")
        return cls(kind, relation)

    def __str__(self) -> str:
        """Return the text form ``type`` or ``type#relation``."""
        return f"{self.type}#{self.relation}" if self.relation else self.type


Lines = Mapping[str, int]
"""The line of each assertion in the file, by its permission."""


class Undecided(StrEnum):
    """A check that fails because a rule lacks a value of the context, as SpiceDB's ``assertCaveated`` expects."""

    NEEDS_CONTEXT = "needs_context"


@dataclass(frozen=True, slots=True)
class CheckCase:
    """Checks of one subject on one entity, with the expected verdict of each permission."""

    entity: EntityRef
    subject: SubjectRef
    assertions: Mapping[str, bool | Undecided]
    depth: int
    context: Context
    lines: Lines = field(default_factory=dict, compare=False)


@dataclass(frozen=True, slots=True)
class EntityFilterCase:
    """Lookups of the entities of a type for one subject, with the expected ids of each permission."""

    entity_type: str
    subject: SubjectRef
    assertions: Mapping[str, frozenset[str]]
    depth: int
    context: Context
    lines: Lines = field(default_factory=dict, compare=False)


@dataclass(frozen=True, slots=True)
class EveryoneExcept:
    """All subjects of a kind, stored or not, except those with these ids."""

    ids: frozenset[str]


@dataclass(frozen=True, slots=True)
class SubjectFilterCase:
    """Lookups of the subjects of one entity, with the expected ids of each permission."""

    entity: EntityRef
    subject_reference: SubjectReference
    assertions: Mapping[str, frozenset[str] | EveryoneExcept]
    depth: int
    context: Context
    lines: Lines = field(default_factory=dict, compare=False)


Case = CheckCase | EntityFilterCase | SubjectFilterCase


class ChangeResult(StrEnum):
    """Whether an atomic change was applied, or one of its preconditions failed."""

    APPLIED = "applied"
    PRECONDITION_FAILED = "precondition_failed"


@dataclass(frozen=True, slots=True)
class ChangeCase:
    """An atomic change and its expected result."""

    change: PatternChange
    expected: ChangeResult
    line: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A group of cases, in the order of the file.

    Attributes:
        changes: Applied before the cases. No other scenario sees them.
        at: The Unix time at which the scenario takes place; None for now.
        relationships: Stored in addition to the file's, before the changes. No other scenario sees them.
    """

    name: str
    description: str
    cases: tuple[Case, ...]
    changes: tuple[ChangeCase, ...] = ()
    at: float | None = None
    relationships: tuple[Relationship, ...] = ()


@dataclass(frozen=True, slots=True)
class ValidationFile:
    """A whole validation file.

    Attributes:
        schema: The text of the schema, even if the file only names its path or address.
        places: The first occurrence of each relationship and attribute, as ``file:line``.
        warnings: Problems that did not prevent reading the file.
        composed: The files that the schema comes from.
        tenant: The file's ``tenant_id``, which a private node ignores.
    """

    schema: str
    relationships: tuple[Relationship, ...]
    attributes: tuple[Attribute, ...]
    scenarios: tuple[Scenario, ...]
    places: Mapping[RelationTuple | Attribute, str] = field(default_factory=dict, compare=False)
    warnings: tuple[str, ...] = ()
    composed: ComposedSchema | None = field(default=None, compare=False)
    tenant: str = field(default="", compare=False)

    @property
    def all_relationships(self) -> tuple[Relationship, ...]:
        """The file's relationships, and then those of each scenario."""
        return (*self.relationships, *(row for scenario in self.scenarios for row in scenario.relationships))

    def as_seen_by(self, scenario: Scenario) -> ValidationFile:
        """Return the file with a scenario's relationships added to its own."""
        if not scenario.relationships:
            return self
        return replace(self, relationships=tuple(dict.fromkeys((*self.relationships, *scenario.relationships))))

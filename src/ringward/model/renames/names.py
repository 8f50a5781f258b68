"""Defines the rename of a relation or attribute, and translates data from one name to the other."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple, Protocol

from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple, SubjectRef


class NameUse(StrEnum):
    """Where the name of a member stands in a row.

    The values are stored.
    """

    RELATION = "relation"  # doc:1#viewer@…
    USERSET = "userset"  # …@team:1#member, which may also name a permission
    ATTRIBUTE = "attribute"


class DataName(NamedTuple):
    """The name of a member in one place of a row.

    Attributes:
        entity_type: In the name of a filter, it may be empty and then stands for any type.
    """

    use: NameUse
    entity_type: str
    name: str

    def __str__(self) -> str:
        """Return the name as ``document#blocked`` or ``document$public``."""
        return f"{self.entity_type}{'$' if self.use is NameUse.ATTRIBUTE else '#'}{self.name}"


class Rename(NamedTuple):
    """A clause of a schema, such as ``relation banned @user renamed from blocked``."""

    entity_type: str
    old: str
    new: str
    is_attribute: bool = False

    def pattern(self, name: str) -> str:
        """Return one of the two names with its entity type, as ``document#blocked`` or ``document$public``."""
        return f"{self.entity_type}{'$' if self.is_attribute else '#'}{name}"

    def other(self, name: str) -> str:
        """Return the new name for the old one, and the old name for the new one."""
        return self.new if name == self.old else self.old

    def is_among(self, renames: Collection[Rename]) -> bool:
        """Return whether some renames keep the same two names equal, in either direction."""
        return self in renames or self._replace(old=self.new, new=self.old) in renames

    def uses(self, name: str) -> tuple[DataName, ...]:
        """Return the places where rows can have one of the two names; the first is that of the member itself."""
        uses = (NameUse.ATTRIBUTE,) if self.is_attribute else (NameUse.RELATION, NameUse.USERSET)
        return tuple(DataName(use, self.entity_type, name) for use in uses)

    def declared_in(self, schema: SchemaNames) -> Sequence[str]:
        """Return those of the two names that a schema declares, the old one first."""
        return [name for name in (self.old, self.new) if schema.has_name(self.uses(name)[0])]

    def __str__(self) -> str:
        """Return the rename for a message, as ``document#blocked to banned``."""
        return f"{self.pattern(self.old)} to {self.new}"


class SchemaNames(Protocol):
    """The part of a schema that decides about renames."""

    @property
    def renames(self) -> Sequence[Rename]:
        """Its clauses, sorted."""

    def has_name(self, name: DataName) -> bool:
        """Return whether it declares a name for that use; the old name of a clause is not declared."""


class _NoNames:
    renames: Sequence[Rename] = ()

    def has_name(self, name: DataName) -> bool:  # noqa: ARG002 - for SchemaNames
        return False


NO_NAMES: SchemaNames = _NoNames()


@dataclass(frozen=True, slots=True)
class NameTranslation:
    """Replaces some names of members, and leaves all others as they are.

    Attributes:
        names: The replacement of each name, by entity type and name.
    """

    names: Mapping[tuple[str, str], str]

    @classmethod
    def to_new_names(cls, renames: Iterable[Rename]) -> NameTranslation:
        """Return the translation of each old name to its new one."""
        return cls({(rename.entity_type, rename.old): rename.new for rename in renames})

    def __bool__(self) -> bool:
        """Return whether any name is replaced."""
        return bool(self.names)

    def name(self, entity_type: str, name: str) -> str:
        """Return the translated name of a member."""
        return self.names.get((entity_type, name), name)

    def subject(self, subject: SubjectRef) -> SubjectRef:
        """Return a subject with its relation translated."""
        return subject._replace(relation=self.name(subject.type, subject.relation))

    def relation_tuple(self, row: RelationTuple) -> RelationTuple:
        """Return a tuple with both of its relations translated."""
        return row._replace(
            relation=self.name(row.entity_type, row.relation),
            subject_relation=self.name(row.subject_type, row.subject_relation),
        )

    def attribute(self, attribute: Attribute) -> Attribute:
        """Return an attribute with its name translated."""
        return attribute._replace(name=self.name(attribute.entity_type, attribute.name))


NO_TRANSLATION = NameTranslation({})

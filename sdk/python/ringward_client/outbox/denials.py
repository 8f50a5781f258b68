"""Tells which rows can deny access under a tenant's schema, and which entities the checks of others read."""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property
from typing import Any

from ..declarations import Declaration, Source, field_values
from ..rows import Difference, Row, StoredRows

_EXCLUSION = 3  # of base.v1.Rewrite.Operation


class Denials:
    """The schema's answers, read when they are first needed, since most deliveries need none.

    Members are given as ``type.name``. Everything raises CallFailed.

    Args:
        definitions: The result of ``StoredRows.definitions``, if the caller has a recent one; used only for links.
    """

    def __init__(self, stored: StoredRows, definitions: Collection[Any] = ()) -> None:
        self._stored = stored
        self._recent = definitions

    @property
    def bans(self) -> Collection[str]:
        """The members that only deny access."""
        return self._denying[0]

    @property
    def mixed(self) -> Collection[str]:
        """The members that can both deny and allow it."""
        return self._denying[1]

    @cached_property
    def granting(self) -> set[str]:
        """The members that only allow it. One that the schema lacks may have been meant as a ban."""
        return members_in(self._newest) - {*self.bans, *self.mixed}

    @cached_property
    def linked(self) -> set[str]:
        """The types of subjects: those that a relation admits, and those of arrows such as ``@user.is_active``."""
        relations = (relation for each in self._definitions for relation in each.relations.values())
        admitted = {each.type for relation in relations for each in relation.relation_references}
        return admitted | self._read_as_subjects

    @cached_property
    def deciding(self) -> set[str]:
        """The mixed members that may allow access although no relationship leads to their entity."""
        types = [each for each in self._newest if each.permissions or each.name in self._read_as_subjects]
        return members_in(types).intersection(self.mixed)

    @cached_property
    def excluded(self) -> set[str]:
        """Those of them that may deny it in that case."""
        subjects = [each for each in self._newest if each.name in self._read_as_subjects]
        own = {f"{each.name}.{name}" for each in self._newest for name in _excluded_names(each)}
        return (own | members_in(subjects)).intersection(self.mixed)

    def relations_to(self, kind: str) -> list[str]:
        """Return the relations that admit subjects of a type."""
        return [
            f"{each.name}.{name}"
            for each in self._newest
            for name, relation in each.relations.items()
            if any(admitted.type == kind for admitted in relation.relation_references)
        ]

    def is_linked(self, entity: str) -> bool:
        """Return whether the checks of other entities may read the rows of an entity."""
        return entity.partition(":")[0] in self.linked

    def may_deny(self, row: Row | Difference) -> bool:
        """Return whether a row is of ``bans`` or ``mixed``."""
        return member_of(row) in self.bans or member_of(row) in self.mixed

    def is_link(self, row: Row | Difference) -> bool:
        """Return whether a row may deny access through its subject's rows: it is a userset, or an arrow follows it."""
        return self.may_deny(row) and (bool(row[5]) or member_of(row) in self._followed)

    def links_of(self, declaration: Declaration) -> list[Source]:
        """Return the sources of a type's links."""
        kind = declaration.type
        return [
            each
            for each in declaration.sources
            if self.is_link((kind, "", each.name, each.subject_type, "", each.subject_relation, ""))
        ]

    @property
    def _definitions(self) -> Collection[Any]:
        return self._recent or self._newest

    @cached_property
    def _newest(self) -> Collection[Any]:
        return self._stored.definitions()

    @cached_property
    def _denying(self) -> tuple[Collection[str], Collection[str]]:
        return self._stored.bans()

    @property
    def _read_as_subjects(self) -> set[str]:
        return {each.partition(".@")[2] for each in self._followed if ".@" in each}

    @cached_property
    def _followed(self) -> set[str]:
        return {
            f"{each.name}.{arrow.relation}"
            for each in self._definitions
            for arrow in field_values([*each.permissions.values()], "tupleSet")
        }


def members_in(definitions: Collection[Any]) -> set[str]:
    """Return the relations and attributes of some entity definitions."""
    return {f"{each.name}.{name}" for each in definitions for name in (*each.relations, *each.attributes)}


def _excluded_names(definition: Any) -> set[str]:
    """Return the names that a type's permissions have after ``not``, also by way of its other permissions."""
    rewrites = [*field_values([*definition.permissions.values()], "rewrite")]
    excluding: list[Any] = []
    for rewrite in rewrites:  # it grows by the nested ones
        rewrites += field_values(rewrite.children, "rewrite")
        excluding += rewrite.children[1:] if rewrite.rewrite_operation == _EXCLUSION else ()
    names = set[str]()
    while level := {*field_values(excluding, "relation")} - names:
        names |= level
        excluding = [definition.permissions[each] for each in level if each in definition.permissions]
    return names


def member_of(row: Row | Difference) -> str:
    """Return the relation or attribute of a row, as ``type.name``."""
    return f"{row[0]}.{row[2]}"


def entity_of(row: Row | Difference) -> str:
    """Return the entity of a row, as ``type:id``."""
    return f"{row[0]}:{row[1]}"


def subject_of(row: Row | Difference) -> str:
    """Return the subject of a row, as ``type:id``."""
    return f"{row[3]}:{row[4]}"

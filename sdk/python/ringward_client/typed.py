"""The base classes for the modules that ``ringward schema types`` generates.

The permissions of an entity type are a type parameter. Overloads for each type would work too, but mypy lists them all
in each error.
"""

# mypy: disable-error-code="assignment"
# ruff: noqa: UP046 - brackets would infer the variance, which is wrong for a parameter that no member uses

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Mapping
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Literal, Protocol, Self, TypeVar, Unpack, cast
from uuid import UUID

from . import clients
from .errors import InvalidReference
from .grants import Grant
from .keys import id_text
from .operations import Options
from .pending import Pending
from .values import (
    Attribute,
    Condition,
    EntityPage,
    Everyone,
    Expansion,
    Explanation,
    Match,
    Relationship,
    SubjectPage,
    Subjects,
    SubjectSet,
)

T = TypeVar("T")
Result_co = TypeVar("Result_co", covariant=True)
Names_contra = TypeVar("Names_contra", contravariant=True)

# mypy's errors quote this name. The Literal in the bound makes it infer a literal instead of str.
PermissionOfThisType = TypeVar("PermissionOfThisType", bound=str | Literal[""])


class TypeName(str, Generic[Names_contra]):
    """The name of an entity type, with its permissions."""

    __slots__ = ()


class Reference(str, Generic[Names_contra]):
    """The text ``type:id``, with a subclass for each entity type: ``Document(7) == "document:7"``.

    A generated subclass declares the signatures of ``relationship``, ``attribute``, ``subject_set``, ``match`` and
    ``match_all`` with the names of its type. So their definitions here are hidden from type checkers.
    """

    __slots__ = ()
    type: ClassVar[TypeName[Any]]
    attribute_kinds: ClassVar[Mapping[str, builtins.type]] = {}

    def __new__(cls, entity_id: str | int | UUID, /) -> Self:
        """Create the reference for an id.

        Raises:
            TypeError: The id has another type. An id of None, for example, would make all anonymous users one user.
        """
        if isinstance(entity_id, bool | Reference) or not isinstance(entity_id, str | int | UUID):
            raise TypeError(f"expected the id of a {cls.type} as a text, an int or a UUID, got {entity_id!r}")
        return super().__new__(cls, f"{cls.type}:{id_text(entity_id)}")

    @property
    def id(self) -> str:
        """The id without the type."""
        return self.partition(":")[2]

    @classmethod
    def everyone(cls) -> EveryoneOf[Self]:
        """Return the wildcard of this type."""
        return cast("EveryoneOf[Self]", Everyone(cls.type))

    def __getnewargs__(self) -> tuple[str]:
        return (self.id,)

    if not TYPE_CHECKING:

        def relationship(self, relation: str, subject: Subject, **times: Any) -> Relationship:
            """Return a relationship to this entity."""
            return Relationship(self, relation, subject, **times)

        def attribute(self, name: str, value: Any) -> Attribute:
            """Return an attribute of this entity."""
            return Attribute(self, name, value, self.attribute_kinds.get(name))

        def subject_set(self, relation: str) -> SubjectSet:
            """Return all subjects that have the relation to this entity."""
            return SubjectSet(self, relation)

        def match(self, **parts: Any) -> Match:
            """Select what is stored for this entity."""
            return _match(self, parts)

        @classmethod
        def match_all(cls, **parts: Any) -> Match:
            """Select a subject's relationships to all entities of this type."""
            return _match(cls.type, parts)


class SubjectSetOf(SubjectSet, Generic[T]):
    """For type checkers only: a subject set of one kind, such as ``Literal["team#member"]``."""


class EveryoneOf(Everyone, Generic[T]):
    """For type checkers only: the wildcard of one type."""


Subject = Reference[Any] | SubjectSetOf[Any] | EveryoneOf[Any]


class _TypedCheck(Protocol[Result_co]):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        entity: Reference[PermissionOfThisType],
        **options: Unpack[Options],
    ) -> Result_co: ...


class _CheckMany(Protocol[Names_contra, Result_co]):
    def __call__(self, checks: Iterable[Names_contra], **options: Unpack[Options]) -> Result_co: ...


class _TypedLookupEntities(Protocol[Result_co]):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        entity_type: TypeName[PermissionOfThisType],
        *,
        limit: int | None = None,
        **options: Unpack[Options],
    ) -> Result_co: ...


class _LookupFilter(Protocol[Result_co]):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        entity_type: TypeName[PermissionOfThisType],
        *,
        columns: Iterable[str] = (),
        **options: Unpack[Options],
    ) -> Result_co: ...


class _TypedLookupSubjects(Protocol[Result_co]):
    def __call__(
        self,
        subject_type: TypeName[Any],
        permission: PermissionOfThisType,
        entity: Reference[PermissionOfThisType],
        *,
        relation: str = "",
        **options: Unpack[Options],
    ) -> Result_co: ...


class _EntitiesPage(Protocol[Result_co]):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        entity_type: TypeName[PermissionOfThisType],
        *,
        size: int = 100,
        cursor: str = "",
        **options: Unpack[Options],
    ) -> Result_co: ...


class _SubjectsPage(Protocol[Result_co]):
    def __call__(
        self,
        subject_type: TypeName[Any],
        permission: PermissionOfThisType,
        entity: Reference[PermissionOfThisType],
        *,
        relation: str = "",
        size: int = 100,
        cursor: str = "",
        **options: Unpack[Options],
    ) -> Result_co: ...


class _Expand(Protocol[Result_co]):
    def __call__(
        self, permission: PermissionOfThisType, entity: Reference[PermissionOfThisType], **options: Unpack[Options]
    ) -> Result_co: ...


class _ListGrants(Protocol[Result_co]):
    def __call__(
        self,
        permission: PermissionOfThisType,
        entity: Reference[PermissionOfThisType],
        *,
        subject: Subject = ...,
        **options: Unpack[Options],
    ) -> Result_co: ...


class _Filter(Protocol):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        items: Iterable[T],
        *,
        key: Callable[[T], Reference[PermissionOfThisType]],
        **options: Unpack[Options],
    ) -> list[T]: ...


class _AsyncFilter(Protocol):
    def __call__(
        self,
        subject: Subject,
        permission: PermissionOfThisType,
        items: Iterable[T],
        *,
        key: Callable[[T], Reference[PermissionOfThisType]],
        **options: Unpack[Options],
    ) -> Pending[list[T]]: ...


class TypedClient(clients.Client, Generic[T]):
    """``Client`` with narrower signatures.

    The type parameter describes the valid items of ``check_many``.
    """

    check: _TypedCheck[bool]
    require: _TypedCheck[None]
    explain: _TypedCheck[Explanation]
    check_many: _CheckMany[T, list[bool]]
    filter: _Filter
    lookup_entities: _TypedLookupEntities[Generator[str]]
    lookup_filter: _LookupFilter[Condition]
    lookup_subjects: _TypedLookupSubjects[Subjects]
    entities_page: _EntitiesPage[EntityPage]
    subjects_page: _SubjectsPage[SubjectPage]
    expand: _Expand[Expansion]
    grants: _ListGrants[list[Grant]]


class TypedAsyncClient(clients.AsyncClient, Generic[T]):
    """``AsyncClient`` with the signatures of ``TypedClient``."""

    check: _TypedCheck[Pending[bool]]
    require: _TypedCheck[Pending[None]]
    explain: _TypedCheck[Pending[Explanation]]
    check_many: _CheckMany[T, Pending[list[bool]]]
    filter: _AsyncFilter
    lookup_entities: _TypedLookupEntities[AsyncGenerator[str]]
    lookup_filter: _LookupFilter[Pending[Condition]]
    lookup_subjects: _TypedLookupSubjects[Pending[Subjects]]
    entities_page: _EntitiesPage[Pending[EntityPage]]
    subjects_page: _SubjectsPage[Pending[SubjectPage]]
    expand: _Expand[Pending[Expansion]]
    grants: _ListGrants[Pending[list[Grant]]]


def _match(entity: str, parts: Mapping[str, Any]) -> Match:
    for name, part in parts.items():
        if part is None:
            raise InvalidReference(f"the {name} of a match for {entity} is None; leave it out to match every {name}")
    return Match(entity, **parts)

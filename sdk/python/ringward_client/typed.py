"""What the modules from ``ringward schema types`` are built on."""

from __future__ import annotations

from typing import ClassVar, Generic, Self, TypeVar
from uuid import UUID

from .keys import id_text
from .values import Everyone, SubjectSet

Name = TypeVar("Name", bound=str)


class Reference(str):
    """The text ``type:id``, with a subclass for each entity type: ``Document(7) == "document:7"``."""

    __slots__ = ()
    type: ClassVar[str]

    def __new__(cls, entity_id: str | int | UUID, /) -> Self:
        """Raises TypeError for another value, such as None, which would make all anonymous users one."""
        if isinstance(entity_id, bool | Reference) or not isinstance(entity_id, str | int | UUID):
            raise TypeError(f"expected the id of a {cls.type} as a text, an int or a UUID, got {entity_id!r}")
        return super().__new__(cls, f"{cls.type}:{id_text(entity_id)}")

    @property
    def id(self) -> str:
        """The id without the type."""
        return self.partition(":")[2]

    def __getnewargs__(self) -> tuple[str]:
        return (self.id,)


class SubjectSetOf(SubjectSet, Generic[Name]):
    """For type checkers only: a subject set of one kind, such as ``Literal["team#member"]``."""


class EveryoneOf(Everyone, Generic[Name]):
    """For type checkers only: the wildcard of one type."""

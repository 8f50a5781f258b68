"""Defines the requests that look up entities, subjects and list filters."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.model.check import NO_CONTEXT, Context
from ringward.model.tuples import EntityRef, SubjectRef


@dataclass(frozen=True, slots=True)
class EntitiesRequest:
    """A request for the entities of a type on which a subject has a permission.

    An empty token means the head, and an empty version the latest.

    Attributes:
        depth: Bounds the checks of single entities, as in ``CheckRequest``.
        scope: For the types that it names, the only ids to consider, both as results and on the way to them.
        beyond: List only ids greater than this one.
        page_version: The schema version of the previous page, if any. ``snap_token`` is then that page's too.
    """

    tenant: str
    entity_type: str
    permission: str
    subject: SubjectRef
    depth: int
    scope: Mapping[str, Set[str]] = field(default_factory=dict)
    beyond: str = ""
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT
    page_version: str = ""


@dataclass(frozen=True, slots=True)
class FilterRequest(EntitiesRequest):
    """A request for the condition that the rows of those entities meet.

    Attributes:
        columns: The relations and attributes that the rows have as columns.
    """

    columns: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class SubjectsRequest:
    """A request for the subjects of a type that have a permission on an entity.

    An empty token means the head, and an empty version the latest.

    Attributes:
        subject_relation: If set, list the usersets with this relation instead.
        beyond: List only ids greater than this one.
        page_version: The schema version of the previous page, if any. ``snap_token`` is then that page's too.
    """

    tenant: str
    entity: EntityRef
    permission: str
    subject_type: str
    subject_relation: str = ""
    beyond: str = ""
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT
    page_version: str = ""


class PageOf[T](NamedTuple):
    """A request for one page of a lookup, and the number of items asked for."""

    of: T
    size: int


class TraversalLimits(NamedTuple):
    """The limits on the work of one request; 0 means none.

    Attributes:
        visits: The relations, permissions and attributes that a lookup of subjects may visit.
        tree_size: Those that an expansion may visit, its rules, and the subjects in its leaves.
    """

    visits: int = 100_000
    tree_size: int = 25_000

"""Defines the request of Expand and its answer: a tree that shows how a permission is derived."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from ringward.model.attributes import AttributeValue
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.tuples import EntityRef, SubjectRef


@dataclass(frozen=True, slots=True)
class ExpandRequest:
    """A request for the tree of one permission of an entity.

    An empty token means the head, and an empty version the latest.

    Attributes:
        depth: How many relations, permissions and rules may follow the first on one path; 0 for any number.
    """

    tenant: str
    entity: EntityRef
    permission: str
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT
    depth: int = 0


class Combination(Enum):
    """How the children of a branch are combined."""

    UNION = "union"
    INTERSECTION = "intersection"
    EXCLUSION = "exclusion"


@dataclass(frozen=True, slots=True)
class Branch:
    """Children combined, in schema order; an exclusion takes the second from the first."""

    combination: Combination
    children: Sequence[Expansion]


@dataclass(frozen=True, slots=True)
class Subjects:
    """The subjects of a relation: stored ones, then contextual ones."""

    subjects: Sequence[SubjectRef]


@dataclass(frozen=True, slots=True)
class Value:
    """The value of an attribute."""

    value: AttributeValue


@dataclass(frozen=True, slots=True)
class Values:
    """The values a rule would be evaluated over, by argument name; the rule itself is not evaluated."""

    values: Mapping[str, AttributeValue]


@dataclass(frozen=True, slots=True)
class Expansion:
    """One node of the tree: what ``permission`` of the entity consists of.

    Attributes:
        arguments: The arguments of a rule call; otherwise empty.
    """

    entity: EntityRef
    permission: str
    node: Branch | Subjects | Value | Values
    arguments: Sequence[str] = ()

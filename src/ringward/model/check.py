"""The requests and answers of permission checks."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from hashlib import blake2b
from typing import Any, TypeVar, dataclass_transform

from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

T = TypeVar("T")

_canonical_json = json.JSONEncoder(sort_keys=True, check_circular=False).encode


@dataclass_transform(frozen_default=True)
def value_class(cls: type[T]) -> type[T]:
    """Make a hashable dataclass that is frozen for the type checker only.

    Every check creates several of these, and ``frozen=True`` makes that four times as slow.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)


class Verdict(Enum):
    """The outcome of a check that could be decided. A failure is an error, never a verdict."""

    ALLOWED = "allowed"
    DENIED = "denied"


@dataclass(frozen=True)
class Context:
    """What a request adds to the snapshot for its own evaluation only.

    tuples and attributes overlay the stored ones and are not held against the schema; data is JSON-shaped, numbers as
    floats, and visible to rules alone.
    """

    tuples: Sequence[RelationTuple] = ()
    attributes: Sequence[Attribute] = ()
    data: Mapping[str, Any] = field(default_factory=dict)  # JSON from the wire: any shape

    @cached_property
    def digest(self) -> str:
        """Equal for contexts that evaluate alike, whatever their order; empty for none."""
        if not (self.tuples or self.attributes or self.data):
            return ""
        attributes = {attribute.key: attribute.value for attribute in self.attributes}  # the last of equal keys counts
        canonical = (sorted(set(self.tuples)), sorted(attributes.items()), self.data)
        return blake2b(_canonical_json(canonical).encode(), digest_size=16).hexdigest()


NO_CONTEXT = Context()


@value_class
class Question:
    """May this subject do this to that entity? ``arguments`` only matter where the permission names a rule."""

    entity: EntityRef
    permission: str
    subject: SubjectRef
    arguments: Sequence[str] = ()


@value_class
class CheckRequest:
    """Questions asked together: one tenant, one snapshot, one schema version, one context.

    snap_token and schema_version are as the client sent them; empty means head and latest. depth is the number of
    levels the walk may go below the root.
    """

    tenant: str
    questions: Sequence[Question]
    depth: int
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT

    def with_questions(self, *questions: Question) -> CheckRequest:
        """The same request for other questions, faster than ``dataclasses.replace``."""
        return CheckRequest(self.tenant, questions, self.depth, self.snap_token, self.schema_version, self.context)


@value_class
class PermissionsRequest:
    """What may this subject do to that entity? Every permission is asked, and every relation if ``with_relations``."""

    tenant: str
    entity: EntityRef
    subject: SubjectRef
    depth: int
    with_relations: bool
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT


@value_class
class CheckAnswer:
    """The verdict of one question, or the error that kept it from being decided, and what the walk cost.

    check_count counts the members and rule calls the walk looked at for the question's subject, at least 1; questions
    about one subject asked together report what they took together. Informational.
    """

    outcome: Verdict | AuthzError
    check_count: int

    def verdict(self) -> Verdict:
        """The verdict. Raises the error that kept the question from being decided."""
        if isinstance(self.outcome, AuthzError):
            raise self.outcome
        return self.outcome

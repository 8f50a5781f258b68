"""Defines the requests and answers of permission checks."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from hashlib import blake2b
from typing import Any, dataclass_transform

from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

_canonical_json = json.JSONEncoder(sort_keys=True, check_circular=False).encode


@dataclass_transform(frozen_default=True)
def value_class[T](cls: type[T]) -> type[T]:
    """Make a hashable dataclass that is frozen for the type checker only.

    Every check creates several of these, and ``frozen=True`` makes that four times as slow.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)


class Verdict(Enum):
    """The outcome of a check that could be decided.

    A failure is an error, never a verdict.
    """

    ALLOWED = "allowed"
    DENIED = "denied"


@dataclass(frozen=True)
class Context:
    """The data that a request adds to the snapshot, for its own evaluation only.

    Attributes:
        tuples: Overlay the stored tuples. The engine needs them to fit the schema, which the invoker ensures.
        attributes: Overlay the stored attributes.
        data: JSON values, with numbers as floats. Only rules can read them.
    """

    tuples: Sequence[RelationTuple] = ()
    attributes: Sequence[Attribute] = ()
    data: Mapping[str, Any] = field(default_factory=dict)  # JSON from the wire: any shape

    @cached_property
    def digest(self) -> str:
        """A hash that is equal for equivalent contexts, whatever their order; empty for an empty context."""
        if not (self.tuples or self.attributes or self.data):
            return ""
        attributes = {attribute.key: attribute.value for attribute in self.attributes}  # the last of equal keys counts
        canonical = (sorted(set(self.tuples)), sorted(attributes.items()), self.data)
        return blake2b(_canonical_json(canonical).encode(), digest_size=16).hexdigest()


NO_CONTEXT = Context()


@value_class
class Question:
    """One question of a check: whether a subject has a permission on an entity.

    Attributes:
        arguments: The attributes to pass if ``permission`` names a rule; ignored otherwise.
    """

    entity: EntityRef
    permission: str
    subject: SubjectRef
    arguments: Sequence[str] = ()


@value_class
class CheckRequest:
    """Questions that share one tenant, snapshot, schema version and context.

    Attributes:
        depth: The number of levels that the evaluation may go below a question.
        snap_token: As the client sent it; empty for the head.
        schema_version: As the client sent it; empty for the latest.
    """

    tenant: str
    questions: Sequence[Question]
    depth: int
    snap_token: str = ""
    schema_version: str = ""
    context: Context = NO_CONTEXT

    def with_questions(self, *questions: Question) -> CheckRequest:
        """Return the same request for other questions, faster than ``dataclasses.replace``."""
        return CheckRequest(self.tenant, questions, self.depth, self.snap_token, self.schema_version, self.context)


@value_class
class PermissionsRequest:
    """A request to check every permission of an entity for one subject.

    Attributes:
        with_relations: Whether to check every relation too.
    """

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
    """The answer to one question.

    Attributes:
        outcome: The verdict, or the error that prevented one.
        check_count: The number of predicates and rule calls visited, at least 1. For information only.
    """

    outcome: Verdict | AuthzError
    check_count: int

    def verdict(self) -> Verdict:
        """Return the verdict, or raise the error that prevented one."""
        if isinstance(self.outcome, AuthzError):
            raise self.outcome.copy()
        return self.outcome

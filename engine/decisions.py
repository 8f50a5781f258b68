"""Outcomes and decisions of checks, and the port through which the engine asks for sub-checks and records.

The three outcomes are ordered by truth, DENIED < FAILED < ALLOWED, so the operators are arithmetic: a union is the
maximum of its operands, an intersection the minimum, and the complement of ``x`` is ``ALLOWED - x``. This is Kleene's
three-valued logic with failure as the unknown: a decided operand overrides a failed one, in whatever order they arrive.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final, Protocol

from ringward.engine.records import EntityKey, Peek, PeekHolders
from ringward.model.tuples import SubjectRef

DENIED: Final = 0
FAILED: Final = 1
ALLOWED: Final = 2

Outcome = int  # one of the three; a plain int, since a check compares it several times per node

ANY_ENTITY: EntityKey = ""
"""Changes with every entity. Decisions that read very many entities depend on this one instead."""

MAX_ENTITIES = 256
"""A cached decision that depends on more entities depends on all. Each costs 30 ns when it is used after a write."""

Reason = tuple[str, ...]
"""The relationships and attributes that decided a check, in their text forms."""


def holders_key(entity_type: str, slot: str, subject: EntityKey) -> EntityKey:
    """A dependency that changes when any entity of a type gains a subject in a slot. It starts with ``@``."""
    return f"@{entity_type}#{slot}:{subject}"


@dataclass(slots=True, eq=False)
class Decision:
    """The verdict of a check or sub-check. Never changed; not frozen, as that would triple the cost of making one.

    outcome: ALLOWED or DENIED. levels: a depth that is enough for it. entities: all whose facts it depends on, and
    the ``holders_key`` of each lookup that pruned it. count: how many predicates were visited. reason: None unless
    it was asked for.
    """

    outcome: Outcome
    levels: int
    entities: Collection[EntityKey]
    count: int
    reason: Reason | None


class CheckMemory(Protocol):
    """What is in memory for one request: at its snapshot, under its schema version and context."""

    def records(self) -> Peek:
        """The entity records that need no read."""

    def holders(self) -> PeekHolders | None:
        """The holders of subjects that need no read; None if no records are kept for this request."""

    def find(self, subject: SubjectRef, entity: EntityKey, name: str) -> Decision | None:
        """The cached decision of a sub-check, with its reason if the request wants reasons."""

    def keep(self, subject: SubjectRef, entity: EntityKey, name: str, decision: Decision) -> None:
        """Cache the decision of a sub-check."""

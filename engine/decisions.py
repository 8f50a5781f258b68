"""Defines the outcomes and decisions of checks, and the port through which the engine gets sub-checks and records.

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
"""A dependency that changes whenever any entity does; it replaces the entities of a decision that read very many."""

MAX_ENTITIES = 256
"""A cached decision that depends on more entities depends on all. Each costs 30 ns when it is used after a write."""

Reason = tuple[str, ...]
"""The relationships and attributes that decided a check, in their text forms."""


def holders_key(entity_type: str, slot: str, subject: EntityKey) -> EntityKey:
    """Return the dependency that changes when any entity of a type gains a subject in a slot.

    It starts with ``@``, unlike the key of an entity.
    """
    return f"@{entity_type}#{slot}:{subject}"


def holding_of(key: EntityKey) -> tuple[str, str, str]:
    """Return the entity type, the slot and the subject's id in a ``holders_key``."""
    holders, _, subject_id = key[1:].split(":", 2)
    entity_type, _, slot = holders.partition("#")
    return entity_type, slot, subject_id


@dataclass(slots=True, eq=False)
class Decision:
    """The verdict of a check or sub-check.

    Treat it as immutable. It is not frozen because that would triple the cost of creating one.

    Attributes:
        outcome: ALLOWED or DENIED.
        levels: A depth that is enough to reach the verdict.
        entities: The entities whose facts it depends on, and the ``holders_key`` of each lookup that pruned it.
        count: The number of predicates visited.
        reason: None unless it was requested.
    """

    outcome: Outcome
    levels: int
    entities: Collection[EntityKey]
    count: int
    reason: Reason | None


class CheckMemory(Protocol):
    """What is in memory for one request: at its snapshot, under its schema version and context."""

    def records(self) -> Peek:
        """Return a function that gets the entity records that are in memory."""

    def holders(self) -> PeekHolders | None:
        """Return a function that lists a subject's holders from memory; None if this request has no records there."""

    def find(self, subject: SubjectRef, entity: EntityKey, name: str) -> Decision | None:
        """Return the cached decision of a sub-check, with its reason if the request wants reasons."""

    def keep(self, subject: SubjectRef, entity: EntityKey, name: str, decision: Decision) -> None:
        """Cache the decision of a sub-check."""

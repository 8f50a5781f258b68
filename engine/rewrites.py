"""Defines userset rewrites prepared for evaluation: what to read and to combine for each relation and permission.

A rewrite is a tree of gates over leaves. There are two kinds of gate, told apart by the outcome that decides them: one
ALLOWED operand decides a union, one DENIED operand an intersection. An exclusion ``a not b`` is the intersection of
``a`` with the complement of ``b``.
"""

from __future__ import annotations

from dataclasses import dataclass

from ringward.engine.decisions import ALLOWED, Outcome
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.schema.rules.rules import Rule
from ringward.storage.reads import Wanted


@dataclass(frozen=True, slots=True)
class RelationLeaf:
    """A computed userset: a relation of the same entity.

    Attributes:
        wanted: What to read for the relation.
    """

    name: str
    wanted: Wanted


@dataclass(frozen=True, slots=True)
class PermissionLeaf:
    """A computed userset: a permission of the same entity."""

    name: str


@dataclass(frozen=True, slots=True)
class AttributeLeaf:
    """A boolean attribute of the same entity."""

    name: str


@dataclass(frozen=True, slots=True)
class ArrowLeaf:
    """Tuple to userset, ``relation.name``: a predicate of every entity that the relation points at.

    Stored tuples count if they point at one of the targets.
    """

    relation: str
    name: str
    targets: frozenset[RelationTarget]


@dataclass(frozen=True, slots=True)
class SubjectLeaf:
    """A predicate of the subject's own entity; only in plans for subjects of its type."""

    name: str


@dataclass(frozen=True, slots=True)
class RuleLeaf:
    """A rule call.

    A call gets a node of its own in a walk, so it also has the fields of a plan; see ``PermissionPlan``.

    Attributes:
        name: The text of the call, which cannot be the name of a predicate.
    """

    name: str
    rule: Rule
    arguments: tuple[str, ...]
    wanted: Wanted
    covers: frozenset[str]
    decisive: Outcome = ALLOWED

    @classmethod
    def of(cls, rule: Rule, arguments: tuple[str, ...]) -> RuleLeaf:
        """Return the leaf that calls a rule with attributes of an entity."""
        name = f"{rule.name}({','.join(arguments)})"
        return cls(name, rule, arguments, Wanted(attributes=arguments), frozenset((name,)))


Leaf = RelationLeaf | PermissionLeaf | AttributeLeaf | ArrowLeaf | SubjectLeaf | RuleLeaf


@dataclass(frozen=True, slots=True)
class GatePlan:
    """A union or intersection.

    A union without operands is DENIED.

    Attributes:
        decisive: The outcome of an operand that decides the gate.
        excluded: The operands that count as their complement.
    """

    decisive: Outcome
    operands: tuple[GatePlan | Leaf, ...]
    excluded: tuple[GatePlan | Leaf, ...]


NEVER = GatePlan(ALLOWED, (), ())
"""Allows nobody."""


@dataclass(frozen=True, slots=True)
class RelationPlan:
    """How to check a relation.

    The other fields are as in ``PermissionPlan``.

    Attributes:
        targets: The types of subject that the relation admits. Stored tuples with other subjects are ignored.
        wildcard: ``type:*``, if the relation declares it for the type of the subject.
    """

    targets: frozenset[RelationTarget]
    wanted: Wanted
    covers: frozenset[str]
    wildcard: SubjectRef | None = None
    decisive: Outcome = ALLOWED


@dataclass(frozen=True, slots=True)
class PermissionPlan:
    """How to check a permission.

    Attributes:
        wanted: What to read of its entity, for itself and for all predicates of the same entity that it refers to, so
            that one read is enough.
        covers: The names of these predicates.
    """

    gate: GatePlan
    wanted: Wanted
    covers: frozenset[str]
    decisive: Outcome


@dataclass(frozen=True, slots=True)
class AttributePlan:
    """How to check an attribute as if it were a permission."""

    wanted: Wanted
    covers: frozenset[str]
    decisive: Outcome = ALLOWED


PredicatePlan = RelationPlan | PermissionPlan | AttributePlan
NodePlan = PredicatePlan | RuleLeaf


@dataclass(frozen=True, slots=True)
class WholePlan:
    """What to read of an entity for all of its predicates, where several are needed at once."""

    wanted: Wanted
    covers: frozenset[str]

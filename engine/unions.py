"""Compiles each relation and permission to a flat union, once for a schema version and a type of subject.

Relations and union permissions of the same entity are inlined. With ``edit = owner or parent.edit``, the permission
``view = viewer or edit or parent.view`` becomes: look for the subject in two slots, then continue with ``view`` at the
parents. ``parent.edit`` is dropped, since ``view`` contains ``edit``. ``engine/check/search.py`` evaluates this form.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED
from ringward.engine.records import EntityKey, slot_of
from ringward.engine.rewrites import (
    ArrowLeaf,
    GatePlan,
    Leaf,
    PermissionLeaf,
    PermissionPlan,
    PredicatePlan,
    RelationPlan,
    RuleLeaf,
    SubjectLeaf,
)
from ringward.schema.compiled import RelationTarget

# A union with this many predicates inlines no more permissions, or long chains would take quadratic time.
_MAX_INLINED = 32


@dataclass(slots=True, eq=False, repr=False)
class Union:
    """A predicate of an entity type, or an operand of an intersection in it.

    Attributes:
        direct: The slots that may hold the subject.
        wildcards: The slots that may hold the wildcard of the subject's type, each with that wildcard's key.
        hops: The slots that lead to other entities, each with the union to evaluate there and the levels of depth that
            this takes.
        conditions: All other operands.
        contains_subject: Whether the union includes the predicate that a userset subject names, and so holds at the
            subject's own entity.
        levels: The levels of depth that the union takes within its entity.
        predicates: The number of inlined predicates.
        needs_any: A record with none of these keys is denied. None if the union can hold without any.
    """

    entity_type: str
    name: str
    plan: PredicatePlan
    direct: list[str] = field(default_factory=list)
    wildcards: dict[str, EntityKey] = field(default_factory=dict)
    hops: list[tuple[str, Union, int]] = field(default_factory=list)
    conditions: list[Condition] = field(default_factory=list)
    contains_subject: bool = False
    levels: int = 0
    predicates: int = 0
    needs_any: frozenset[str] | None = None


@dataclass(frozen=True, slots=True, eq=False)
class Intersection:
    """An ``and`` or ``not``.

    Attributes:
        operands: Each operand, and whether it is excluded.
        level: How many levels it lies below the union that contains it.
    """

    operands: tuple[tuple[Union, bool], ...]
    level: int


@dataclass(frozen=True, slots=True, eq=False)
class AtSubject:
    """A predicate of the subject's own entity, as the one operand of an intersection, so that cycles are noticed."""

    intersection: Intersection


Condition = str | RuleLeaf | Intersection | AtSubject
"""The name of a boolean attribute, a rule call, an intersection, or an arrow to the subject."""


def compile_unions(
    predicates: Mapping[tuple[str, str], PredicatePlan], target: RelationTarget
) -> Mapping[tuple[str, str], Union]:
    """Return the union of each predicate plan, by entity type and name."""
    return _Compiler(predicates, target).compile()


def unlink_unions(unions: Mapping[tuple[str, str], Union]) -> None:
    """Break the reference cycles of recursive predicates, which a node's garbage collector would find very late.

    Evaluating one of the unions afterwards raises AttributeError.
    """
    stack = list(unions.values())
    while stack:
        union = stack.pop()
        if hasattr(union, "conditions"):  # not unlinked yet
            for condition in union.conditions:
                if isinstance(condition, Intersection):
                    stack += [operand for operand, _ in condition.operands]
            del union.hops, union.conditions


class _LevelledOperand(NamedTuple):
    """A part of a rewrite, and the level of the permission that it belongs to."""

    part: GatePlan | Leaf
    level: int


class _Compiler:
    def __init__(self, predicates: Mapping[tuple[str, str], PredicatePlan], target: RelationTarget) -> None:
        self._predicates = predicates
        self._target = target
        self._unions = {predicate: Union(*predicate, plan) for predicate, plan in predicates.items()}
        self._inlined: dict[Union, set[str]] = {}
        self._operands: dict[int, tuple[tuple[Union, bool], ...]] = {}  # of intersections, by the id of their plan
        # A predicate is inlined one level below the leaf that refers to it, so -1 puts the union's own at level 0.
        self._pending = [(union, _LevelledOperand(PermissionLeaf(union.name), -1)) for union in self._unions.values()]

    def compile(self) -> Mapping[tuple[str, str], Union]:
        while self._pending:
            self._fill(*self._pending.pop())
        for union in self._inlined:
            self._drop_contained_hops(union)
            union.conditions.sort(key=lambda condition: not isinstance(condition, str))  # attributes cost least
            attributes = [condition for condition in union.conditions if isinstance(condition, str)]
            if not union.contains_subject and len(attributes) == len(union.conditions):
                hops = (hop[0] for hop in union.hops)
                union.needs_any = frozenset((*union.direct, *union.wildcards, *attributes, *hops))
        return self._unions

    def _fill(self, union: Union, first: _LevelledOperand) -> None:
        """Add operands breadth first, so that each predicate is inlined at its lowest level."""
        self._inlined[union] = set()
        queue = deque([first])
        while queue:
            part, level = queue.popleft()
            if isinstance(part, GatePlan) and part.decisive == ALLOWED:
                # A nested union stays on the same level, so its operands go to the front of the queue.
                queue.extendleft(_LevelledOperand(operand, level) for operand in reversed(part.operands))
            elif isinstance(part, GatePlan):
                union.conditions.append(Intersection(self._operands_of(part, union), level))
            elif isinstance(part, ArrowLeaf):
                for target in sorted(part.targets):
                    self._add_hop(union, slot_of(part.relation, *target), (target.type, part.name), level + 1)
            elif isinstance(part, SubjectLeaf):
                predicate = self._unions[self._target.type, part.name]
                union.conditions.append(AtSubject(Intersection(((predicate, False),), level + 1)))
            elif isinstance(part, RuleLeaf):
                union.conditions.append(part)
                union.levels = max(union.levels, level + 1)
            elif gate := self._inline(union, part.name, level + 1):
                queue.append(_LevelledOperand(gate, level + 1))

    def _inline(self, union: Union, name: str, level: int) -> GatePlan | None:
        """Inline a predicate of the same entity; for a permission, return its rewrite, which the caller must add."""
        predicate = (union.entity_type, name)
        inlined = self._inlined[union]
        plan = self._predicates.get(predicate)
        if plan is None or name in inlined:
            return None
        if isinstance(plan, PermissionPlan) and len(inlined) >= _MAX_INLINED:
            # An intersection with one operand evaluates the permission in a nested search.
            union.conditions.append(Intersection(((self._unions[predicate], False),), level))
            return None
        inlined.add(name)
        union.predicates += 1
        union.levels = max(union.levels, level)
        union.contains_subject |= predicate == self._target
        if isinstance(plan, PermissionPlan):
            return plan.gate
        if not isinstance(plan, RelationPlan):
            union.conditions.append(name)
            return None
        if self._target in plan.targets:
            union.direct.append(slot_of(name, *self._target))
        if plan.wildcard:
            union.wildcards[slot_of(name, *self._target)] = str(plan.wildcard)
        for target in sorted(plan.targets):
            self._add_hop(union, slot_of(name, *target), target, level + 1)
        return None

    def _add_hop(self, union: Union, slot: str, predicate: tuple[str, str], levels: int) -> None:
        if predicate in self._unions:
            union.hops.append((slot, self._unions[predicate], levels))

    def _operands_of(self, gate: GatePlan, owner: Union) -> tuple[tuple[Union, bool], ...]:
        if id(gate) not in self._operands:
            operands = []
            for parts, is_excluded in ((gate.operands, False), (gate.excluded, True)):
                for part in parts:
                    union = Union(owner.entity_type, owner.name, owner.plan)
                    self._pending.append((union, _LevelledOperand(part, 0)))
                    operands.append((union, is_excluded))
            self._operands[id(gate)] = tuple(operands)
        return self._operands[id(gate)]

    def _drop_contained_hops(self, union: Union) -> None:
        """Drop each hop whose predicate is inlined in that of an earlier hop through the same slot."""
        covered: dict[str, set[str]] = {}
        hops = union.hops
        union.hops = []
        for slot, following, levels in hops:
            if following.name not in covered.setdefault(slot, set()):
                covered[slot] |= self._inlined[following]
                union.hops.append((slot, following, levels))

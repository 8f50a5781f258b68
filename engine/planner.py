"""Prepares the rewrites of a schema for one type of subject.

Operands that can never allow the subject are left out. Each permission lists all that has to be read of its entity, for
itself and for the permissions it refers to, so that one read serves them all.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from ringward.engine.decisions import ALLOWED, DENIED, Outcome
from ringward.engine.rewrites import (
    NEVER,
    ArrowLeaf,
    AttributeLeaf,
    AttributePlan,
    GatePlan,
    Leaf,
    PermissionLeaf,
    PermissionPlan,
    PredicatePlan,
    RelationLeaf,
    RelationPlan,
    RuleLeaf,
    SubjectLeaf,
)
from ringward.engine.wildcards import wildcards_in, with_wildcards
from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    RelationTarget,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.storage.reads import Wanted

_MAX_LEAVES = 200  # the most leaves that are collected for one permission; hardly any schema has as many


def plan_predicates(schema: CompiledSchema, target: RelationTarget) -> dict[tuple[str, str], PredicatePlan]:
    """Return the plan of each predicate, by entity type and name.

    Predicates that can never allow the subject have no plan.
    """
    return _Planner(schema, target).predicates()


def joined_wanted(plans: Iterable[PredicatePlan]) -> Wanted:
    """Return one selection with all that several predicates of an entity need to read."""
    # Many plans may share one selection (see ``_Needs``), so join each only once.
    parts = list({id(plan.wanted): plan.wanted for plan in plans}.values())
    wanted = Wanted(
        memberships=_sorted(part.memberships for part in parts),
        usersets=_sorted(part.usersets for part in parts),
        subjects=_sorted(part.subjects for part in parts),
        attributes=_sorted(part.attributes for part in parts),
    )
    return with_wildcards(wanted, _sorted(map(wildcards_in, parts)))


def _sorted(names: Iterable[tuple[str, ...]]) -> tuple[str, ...]:
    return tuple(sorted(set(chain.from_iterable(names))))


class _Planner:
    def __init__(self, schema: CompiledSchema, target: RelationTarget) -> None:
        self._schema = schema
        self._target = target

    def predicates(self) -> dict[tuple[str, str], PredicatePlan]:
        entities = self._schema.entities.values()
        gates = {
            (entity.name, name): self._gate(entity, rewrite)
            for entity in entities
            for name, rewrite in entity.permissions.items()
            if self._can_allow(entity.name, name)
        }
        predicates: dict[tuple[str, str], PredicatePlan] = {}
        for entity in entities:
            for name in entity.attributes:
                predicates[entity.name, name] = AttributePlan(Wanted(attributes=(name,)), frozenset((name,)))
            for name in entity.relations:
                if self._can_allow(entity.name, name):
                    predicates[entity.name, name] = self._relation(entity, name)
        needs = _Needs(gates)
        for (kind, name), gate in gates.items():
            predicates[kind, name] = PermissionPlan(gate, *needs.of(kind, name), gate.decisive)
        return predicates

    def _relation(self, entity: EntityDefinition, name: str) -> RelationPlan:
        targets = frozenset(entity.relations[name])
        has_usersets = any(target.relation and self._can_allow(*target) for target in targets)
        wanted = Wanted(
            memberships=(name,) if self._target in targets else (), usersets=(name,) if has_usersets else ()
        )
        wildcard = SubjectRef(self._target.type, WILDCARD, self._target.relation)
        if entity.is_wildcard(name, wildcard):
            return RelationPlan(targets, with_wildcards(wanted, (name,)), frozenset((name,)), wildcard)
        return RelationPlan(targets, wanted, frozenset((name,)))

    def _gate(self, entity: EntityDefinition, rewrite: Rewrite) -> GatePlan:
        match rewrite:
            case SetOperation(RewriteOperator.EXCLUSION, (base, *excluded)):
                return _gate_of(DENIED, [self._operand(entity, base)], [self._operand(entity, one) for one in excluded])
            case SetOperation(operator, operands):
                decisive = ALLOWED if operator is RewriteOperator.UNION else DENIED
                return _gate_of(decisive, [self._operand(entity, one) for one in operands])
            case _:
                return _gate_of(ALLOWED, [self._operand(entity, rewrite)])

    def _operand(self, entity: EntityDefinition, rewrite: Rewrite) -> GatePlan | Leaf | None:
        """Return the plan of an operand; None if it can never allow the subject."""
        match rewrite:
            case SetOperation():
                gate = self._gate(entity, rewrite)
                return None if gate == NEVER else gate
            case ComputedAttribute(name):
                return AttributeLeaf(name)
            case ComputedUserset(name):
                return self._computed_userset(entity, name)
            case RuleCall(rule, arguments):
                return RuleLeaf.of(self._schema.rules[rule], arguments)
            case Arrow(relation, name):
                return self._arrow(entity, relation, name)
            case SubjectArrow(kind, name):
                return self._subject_arrow(kind, name)

    def _arrow(self, entity: EntityDefinition, relation: str, name: str) -> Leaf | None:
        targets = frozenset(entity.relations[relation])
        can_allow = any(self._can_allow(target.type, name) for target in targets)
        return ArrowLeaf(relation, name, targets) if can_allow else None

    def _subject_arrow(self, kind: str, name: str) -> Leaf | None:
        return SubjectLeaf(name) if self._target == RelationTarget(kind) and self._can_allow(kind, name) else None

    def _computed_userset(self, entity: EntityDefinition, name: str) -> Leaf | None:
        if not self._can_allow(entity.name, name):
            return None
        if name in entity.relations:
            return RelationLeaf(name, self._relation(entity, name).wanted)
        return PermissionLeaf(name)

    def _can_allow(self, entity_type: str, name: str) -> bool:
        entity = self._schema.entities.get(entity_type)
        if entity is None:
            return False
        reach = self._schema.reach.get((entity_type, name))
        if reach is None:
            # Only relations and permissions have a reach. An attribute can allow any subject.
            return name in entity.attributes
        return reach.anyone or self._target in reach.targets


def _gate_of(
    decisive: Outcome, operands: Sequence[GatePlan | Leaf | None], excluded: Sequence[GatePlan | Leaf | None] = ()
) -> GatePlan:
    # An intersection with an operand that never allows never allows either. Anywhere else such an operand can be
    # dropped.
    if decisive == DENIED and None in operands:
        return NEVER
    kept = tuple(operand for operand in operands if operand is not None)
    kept_excluded = tuple(operand for operand in excluded if operand is not None)
    return GatePlan(decisive, kept, kept_excluded)


class _Need(NamedTuple):
    """See PermissionPlan."""

    wanted: Wanted
    covers: frozenset[str]

    @classmethod
    def of(cls, names: Iterable[str], leaves: Sequence[Leaf]) -> _Need:
        """Return what the permissions with these names and leaves need to read."""
        own = (leaf.name for leaf in leaves if not isinstance(leaf, ArrowLeaf | SubjectLeaf))
        return cls(_wanted(leaves), frozenset((*names, *own)))


class _Needs:
    """Computes what each permission needs to read of its entity, including for the permissions that it refers to.

    A permission that refers to very many is taken to need what all permissions of its type do. Listing them for each
    would take quadratic time, and they are read together anyway.
    """

    def __init__(self, gates: Mapping[tuple[str, str], GatePlan]) -> None:
        self._gates = gates
        self._of_types: dict[str, _Need] = {}

    def of(self, kind: str, name: str) -> _Need:
        """Return what a permission of an entity type needs to read."""
        leaves: list[Leaf] = []
        visited = {name}
        stack = [name]
        while stack:
            for leaf in _leaves(self._gates[kind, stack.pop()]):
                leaves.append(leaf)
                if isinstance(leaf, PermissionLeaf) and leaf.name not in visited:
                    visited.add(leaf.name)
                    stack.append(leaf.name)
            if len(leaves) > _MAX_LEAVES:
                return self._of_type(kind)
        return _Need.of((name,), leaves)

    def _of_type(self, kind: str) -> _Need:
        need = self._of_types.get(kind)
        if need is None:
            gates = {name: gate for (of_kind, name), gate in self._gates.items() if of_kind == kind}
            leaves = list(chain.from_iterable(map(_leaves, gates.values())))
            need = self._of_types[kind] = _Need.of(gates, leaves)
        return need


def _leaves(gate: GatePlan) -> Iterable[Leaf]:
    for operand in (*gate.operands, *gate.excluded):
        if isinstance(operand, GatePlan):
            yield from _leaves(operand)
        else:
            yield operand


def _wanted(leaves: Iterable[Leaf]) -> Wanted:
    memberships: set[str] = set()
    usersets: set[str] = set()
    subjects: set[str] = set()
    attributes: set[str] = set()
    wildcards: set[str] = set()
    for leaf in leaves:
        match leaf:
            case RelationLeaf():
                memberships.update(leaf.wanted.memberships)
                usersets.update(leaf.wanted.usersets)
                wildcards.update(wildcards_in(leaf.wanted))
            case ArrowLeaf():
                subjects.add(leaf.relation)
            case AttributeLeaf():
                attributes.add(leaf.name)
            case RuleLeaf():
                attributes.update(leaf.arguments)
            case PermissionLeaf() | SubjectLeaf():
                pass
    wanted = Wanted(*(tuple(sorted(names)) for names in (memberships, usersets, subjects, attributes)))
    return with_wildcards(wanted, tuple(sorted(wildcards)))

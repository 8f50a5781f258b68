"""Defines the nodes of a walk: a relation, permission, attribute or rule call of one entity, for one subject.

Evaluating a node applies its userset rewrite to the facts of its entity. What the facts settle becomes an operand at
once; other predicates, of this entity or of others, become nodes of the next level. Each node exists once per
subject, so all paths to it share its outcome.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from typing import TYPE_CHECKING, Protocol

from ringward.engine.check.gates import Gate
from ringward.engine.decisions import ALLOWED, DENIED, Outcome
from ringward.engine.rewrites import (
    ArrowLeaf,
    AttributeLeaf,
    AttributePlan,
    GatePlan,
    Leaf,
    NodePlan,
    PermissionLeaf,
    PermissionPlan,
    PredicatePlan,
    RelationLeaf,
    RelationPlan,
    RuleLeaf,
    SubjectLeaf,
)
from ringward.model.attributes import EntityAttribute
from ringward.model.errors import AuthzError
from ringward.model.tuples import EntityRef, EntityRelation, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import Facts

if TYPE_CHECKING:
    from ringward.engine.check.reads import KnownFacts, Place
    from ringward.engine.overlay import Overlay


class WalkState(Protocol):
    """The part of ``Walk`` that nodes use; see there for the fields."""

    subject: SubjectRef
    overlay: Overlay
    is_exhaustive: bool
    is_plain: bool
    predicates: Mapping[tuple[str, str], PredicatePlan]
    count: int

    @property
    def settles_leaves(self) -> bool:
        """True if a permission may settle its relations and attributes without nodes for them."""

    def node(self, entity_type: str, entity_id: str, name: str, call: RuleLeaf | None = None) -> SubCheck | None:
        """Return the node of a predicate or rule call; None if it can never allow the subject."""


class SubCheck(Gate):
    """A predicate or rule call of one entity.

    Attributes:
        known: The facts that the node was evaluated with; None if it needed none.
    """

    __slots__ = ("entity_id", "entity_type", "known", "name", "plan", "walk")

    def __init__(self, walk: WalkState, entity_type: str, entity_id: str, name: str, plan: NodePlan) -> None:
        # Every node runs this, and super() would cost one more call (bench/engine_cost.py).
        Gate.__init__(self, plan.decisive)
        self.walk = walk
        self.entity_type = entity_type
        self.entity_id = entity_id
        self.name = name
        self.plan: NodePlan = plan
        self.known: KnownFacts | None = None

    def evaluate(self, facts: Facts) -> None:
        """Add the operands that the facts of the entity call for; the gate is closed or decided afterwards."""
        raise NotImplementedError

    @property
    def is_subject(self) -> bool:
        """True if the node checks the subject ``x:1#r`` for ``r`` on ``x:1``, which it has by definition."""
        return (self.entity_type, self.entity_id, self.name) == self.walk.subject

    def subjects_of(
        self, relation: str, stored: Sequence[SubjectRef], targets: Set[RelationTarget]
    ) -> Sequence[SubjectRef]:
        """Return the subjects of a relation of this entity: contextual ones, then stored ones the schema admits."""
        found = [subject for subject in stored if (subject.type, subject.relation) in targets]
        if overlaid := self.walk.overlay.subjects:
            return [*overlaid.get(EntityRelation(self.entity_type, self.entity_id, relation), ()), *found]
        return found

    def __str__(self) -> str:
        """Return the text form ``type:id#name``."""
        return f"{self.entity_type}:{self.entity_id}#{self.name}"


class PermissionSubCheck(SubCheck):
    """A permission: its userset rewrite."""

    __slots__ = ()

    def evaluate(self, facts: Facts) -> None:
        """Evaluate the rewrite."""
        plan = self.plan
        assert isinstance(plan, PermissionPlan)
        _combine(plan.gate, self, self, facts)


class RelationSubCheck(SubCheck):
    """A relation: whether it holds the subject, directly, by a wildcard or in a userset."""

    __slots__ = ()

    def evaluate(self, facts: Facts) -> None:
        """Look for the subject among the tuples, then check the usersets."""
        plan = self.plan
        assert isinstance(plan, RelationPlan)
        stored = facts.usersets.get(self.name, ())
        subjects = self.subjects_of(self.name, stored, plan.targets)
        # A stored wildcard is read among the usersets, but ``subjects`` may lack it, since wildcards are not among the
        # targets. A contextual one is only in ``subjects``.
        has_wildcard = plan.wildcard is not None and (plan.wildcard in stored or plan.wildcard in subjects)
        if self.name in facts.memberships or has_wildcard or self.walk.subject in subjects:
            self.settle(ALLOWED, self)
        else:
            _add_sub_checks(self, self.walk, [subject for subject in subjects if subject.relation])


class AttributeSubCheck(SubCheck):
    """A boolean attribute."""

    __slots__ = ()

    def evaluate(self, facts: Facts) -> None:
        """Settle by the value; one that is not a boolean fails."""
        key = EntityAttribute(self.entity_type, self.entity_id, self.name)
        try:
            self.settle(ALLOWED if self.walk.overlay.is_true(key, facts) else DENIED)
        except AuthzError as error:
            self.fail(error)


class RuleSubCheck(SubCheck):
    """A rule call."""

    __slots__ = ()

    def evaluate(self, facts: Facts) -> None:
        """Run the rule; the node fails if the rule does, or if a value has the wrong kind."""
        call = self.plan
        entity = EntityRef(self.entity_type, self.entity_id)
        assert isinstance(call, RuleLeaf)
        try:
            self.settle(ALLOWED if self.walk.overlay.rule_holds(call, entity, facts.attributes) else DENIED)
        except AuthzError as error:
            self.fail(error)


NODE_TYPES: Mapping[type[NodePlan], type[SubCheck]] = {
    PermissionPlan: PermissionSubCheck,
    RelationPlan: RelationSubCheck,
    AttributePlan: AttributeSubCheck,
    RuleLeaf: RuleSubCheck,
}


def _combine(plan: GatePlan, gate: Gate, node: SubCheck, facts: Facts) -> None:
    """Evaluate a union, intersection or exclusion: add its operands to a gate until one decides it, then close it."""
    for operand in plan.operands:
        found = _evaluate_operand(operand, node, facts)
        if isinstance(found, Gate):
            gate.add(found)
        else:
            gate.add_settled(found)
        if gate.outcome is not None and not node.walk.is_exhaustive:
            return
    for operand in plan.excluded:
        found = _evaluate_operand(operand, node, facts)
        if isinstance(found, Gate):
            gate.exclude(found)
        else:
            gate.add_settled(ALLOWED - found)
        if gate.outcome is not None and not node.walk.is_exhaustive:
            return
    if gate.outcome is None:
        gate.close()


def _evaluate_operand(operand: GatePlan | Leaf, node: SubCheck, facts: Facts) -> Gate | Outcome:
    """Return the outcome of an operand if the facts settle it, else the gate to wait for."""
    match operand:
        case ArrowLeaf():
            return _tuple_to_userset(operand, node, facts)
        case PermissionLeaf(name):
            return node.walk.node(node.entity_type, node.entity_id, name) or DENIED
        case RelationLeaf(name):
            return _relation(name, node, facts)
        case GatePlan():
            gate = Gate(operand.decisive)
            _combine(operand, gate, node, facts)
            return gate
        case AttributeLeaf(name):
            return _attribute(name, node, facts)
        case SubjectLeaf(name):
            return node.walk.node(node.walk.subject.type, node.walk.subject.id, name) or DENIED
        case RuleLeaf():
            # A rule gets a node of its own, so that it runs only if nothing else decides first.
            return node.walk.node(node.entity_type, node.entity_id, operand.name, operand) or DENIED


def _tuple_to_userset(arrow: ArrowLeaf, node: SubCheck, facts: Facts) -> Gate | Outcome:
    """Return DENIED for an arrow over an empty relation, else the sub-check of its one entity or a union of several."""
    ends = node.subjects_of(arrow.relation, facts.subjects.get(arrow.relation, ()), arrow.targets)
    if len(ends) == 1:
        (end,) = ends
        return node.walk.node(end.type, end.id, arrow.name) or DENIED
    if not ends:
        return DENIED
    gate = Gate(ALLOWED)
    _add_sub_checks(gate, node.walk, [(end.type, end.id, arrow.name) for end in ends])
    return gate


def _relation(name: str, node: SubCheck, facts: Facts) -> Gate | Outcome:
    """Return the outcome of a relation from the facts, or its node if usersets or contextual tuples need a check."""
    walk = node.walk
    if walk.settles_leaves:
        if name in facts.memberships:
            walk.count += 1
            return ALLOWED
        if walk.is_plain and name not in facts.usersets:
            walk.count += 1
            return DENIED
    return walk.node(node.entity_type, node.entity_id, name) or DENIED


def _attribute(name: str, node: SubCheck, facts: Facts) -> Gate | Outcome:
    """Return DENIED for an attribute with neither a stored nor a contextual value, else its node."""
    walk = node.walk
    if walk.settles_leaves and not walk.overlay.attributes and name not in facts.attributes:
        walk.count += 1
        return DENIED
    return walk.node(node.entity_type, node.entity_id, name) or DENIED


def _add_sub_checks(gate: Gate, walk: WalkState, places: Iterable[Place]) -> None:
    """Add the sub-checks of places to a union until one decides it, then close it."""
    for entity_type, entity_id, name in places:
        node = walk.node(entity_type, entity_id, name)
        if node is None:
            gate.add_settled(DENIED)
        else:
            gate.add(node)
        if gate.outcome is not None and not walk.is_exhaustive:
            return
    gate.close()

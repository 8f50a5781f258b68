"""Extracts from a finished walk the stored facts that decided a check.

A reason lists only facts that the answer depends on, so it stays true for as long as the answer is cached.
The reason of a denial is what matched behind a ``not``, such as the tuple that bans the subject. It is empty if the
subject merely has no grant.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from ringward.engine.check.gates import Gate, deciding_operands
from ringward.engine.check.nodes import SubCheck
from ringward.engine.check.reads import NO_FACTS
from ringward.engine.decisions import ALLOWED, DENIED, Outcome, Reason
from ringward.engine.rewrites import (
    ArrowLeaf,
    AttributeLeaf,
    GatePlan,
    Leaf,
    PermissionLeaf,
    PermissionPlan,
    RelationLeaf,
    RelationPlan,
    RuleLeaf,
    SubjectLeaf,
)
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.tuples import EntityRelation, RelationTuple, SubjectRef

MAX_FACTS = 20
"""The most facts in the reason of one answer; the explanation of a check lists all."""

_MAX_NODES = 500


def reason_of(node: SubCheck) -> Reason:
    """Return the facts that decided a node, the nearest first."""
    facts: dict[str, None] = {}
    seen: set[Gate] = {node}
    nodes = [node]
    while nodes and len(facts) < MAX_FACTS and len(seen) < _MAX_NODES:
        below: list[SubCheck] = []
        for one in nodes:
            found, deciders = _NodeFacts(one).decisive()
            facts.update(dict.fromkeys(found))
            below += [decider for decider in deciders if decider not in seen]
            seen.update(deciders)
        nodes = below
    return tuple(facts)[:MAX_FACTS]


_Proof = tuple[list[str], list[SubCheck]]
"""The facts that decided an operand, and the nodes below it that did."""

_NOTHING: _Proof = ([], [])


class _NodeFacts:
    """What is known of one node's entity, and the nodes that decided the node."""

    def __init__(self, node: SubCheck) -> None:
        self._node = node
        self._facts = node.known.facts if node.known else NO_FACTS
        self._deciders = {(one.entity_type, one.entity_id, one.name): one for one in _deciding_nodes(node)}

    def decisive(self) -> _Proof:
        """Return the facts and nodes that decided the node."""
        node = self._node
        plan = node.plan
        if isinstance(plan, PermissionPlan):
            return (self._allowed(plan.gate) if node.outcome == ALLOWED else self._denied(plan.gate)) or _NOTHING
        if node.outcome != ALLOWED:
            return _NOTHING
        if isinstance(plan, RelationPlan):
            return self._relation(node.name) or _NOTHING
        return self._attributes(plan.arguments if isinstance(plan, RuleLeaf) else (node.name,))

    def _allowed(self, operand: GatePlan | Leaf) -> _Proof | None:
        """Return the proof that an operand is ALLOWED; None if it is not, or did not decide."""
        node = self._node
        match operand:
            case GatePlan() if operand.decisive == ALLOWED:
                # Nested gates don't remember their plans, so the rewrite is matched against the facts and deciding
                # nodes again. A union needs the proof of one operand.
                return next((proof for one in operand.operands if (proof := self._allowed(one))), None)
            case GatePlan():
                # An intersection needs a proof of every operand, and none of an excluded one.
                proofs = [self._allowed(one) for one in operand.operands]
                if None in proofs or any(self._allowed(one) for one in operand.excluded):
                    return None
                return _joined(filter(None, proofs))
            case RelationLeaf(name):
                return self._relation(name)
            case AttributeLeaf(name):
                found = self._deciders.get((node.entity_type, node.entity_id, name))
                return self._attributes((name,)) if found is not None and found.outcome == ALLOWED else None
            case ArrowLeaf(relation, name):
                return self._through(relation, [(end, name) for end in self._ends(relation, self._facts.subjects)])
            case PermissionLeaf() | RuleLeaf() | SubjectLeaf():
                return self._predicate(operand, ALLOWED)

    def _denied(self, operand: GatePlan | Leaf) -> _Proof | None:
        """Return the proof behind a ``not`` that made an operand DENIED."""
        match operand:
            case GatePlan():
                # An allowed exclusion is reason enough. Otherwise look for one further down, in the denied operands.
                against = (self._allowed(one) for one in operand.excluded)
                if exclusion := next(filter(None, against), None):
                    return exclusion
                return _joined(filter(None, (self._denied(one) for one in operand.operands)))
            case PermissionLeaf() | SubjectLeaf():
                return self._predicate(operand, DENIED)
            case ArrowLeaf(relation, name):
                ends = self._ends(relation, self._facts.subjects)
                deciders = (self._deciders.get((end.type, end.id, name)) for end in ends)
                return [], [found for found in deciders if found and found.outcome == DENIED]
            case _:
                return None

    def _predicate(self, leaf: PermissionLeaf | RuleLeaf | SubjectLeaf, outcome: Outcome) -> _Proof | None:
        """Return the node of a leaf as a proof, if it decided with this outcome."""
        node = self._node
        entity = node.walk.subject[:2] if isinstance(leaf, SubjectLeaf) else (node.entity_type, node.entity_id)
        found = self._deciders.get((*entity, leaf.name))
        return ([], [found]) if found is not None and found.outcome == outcome else None

    def _relation(self, name: str) -> _Proof | None:
        node = self._node
        subject = node.walk.subject
        # Given no stored subjects, ``_ends`` returns only the contextual ones.
        if name in self._facts.memberships or subject in self._ends(name, {}):
            return [str(RelationTuple(node.entity_type, node.entity_id, name, *subject))], []
        plan = node.walk.predicates[node.entity_type, name]
        if isinstance(plan, RelationPlan) and plan.wildcard and plan.wildcard in self._ends(name, self._facts.usersets):
            return [str(RelationTuple(node.entity_type, node.entity_id, name, *plan.wildcard))], []
        # A relation that a permission refers to may have a node of its own, which then has the proof.
        if name != node.name:
            found = self._deciders.get((node.entity_type, node.entity_id, name))
            if found:
                return ([], [found]) if found.outcome == ALLOWED else None
        return self._through(name, [(end, end.relation) for end in self._ends(name, self._facts.usersets)])

    def _through(self, relation: str, ends: Iterable[tuple[SubjectRef, str]]) -> _Proof | None:
        """Return the proof through the first entity that a relation leads to and that allows the subject."""
        node = self._node
        for end, name in ends:
            found = self._deciders.get((end.type, end.id, name))
            if found is not None and found.outcome == ALLOWED:
                return [str(RelationTuple(node.entity_type, node.entity_id, relation, *end))], [found]
        return None

    def _ends(self, relation: str, stored: Mapping[str, Sequence[SubjectRef]]) -> Sequence[SubjectRef]:
        """Return the subjects of a relation, contextual ones first."""
        node = self._node
        overlaid = node.walk.overlay.subjects
        contextual = overlaid.get(EntityRelation(node.entity_type, node.entity_id, relation), ()) if overlaid else ()
        return [*contextual, *stored.get(relation, ())]

    def _attributes(self, names: Iterable[str]) -> _Proof:
        node = self._node
        found = []
        for name in names:
            key = EntityAttribute(node.entity_type, node.entity_id, name)
            value = node.walk.overlay.attributes.get(key) or self._facts.attributes.get(name)
            if value is not None:
                found.append(str(Attribute(*key, value)))
        return found, []


def _joined(proofs: Iterable[_Proof]) -> _Proof:
    facts: list[str] = []
    nodes: list[SubCheck] = []
    for proof in proofs:
        facts += proof[0]
        nodes += proof[1]
    return facts, nodes


def _deciding_nodes(node: SubCheck) -> Iterator[SubCheck]:
    """Yield the nodes that decided a node, directly or through nested gates."""
    seen: set[Gate] = set()
    gates: list[Gate] = [node]
    while gates:
        for operand in deciding_operands(gates.pop()):
            if operand in seen:
                continue
            seen.add(operand)
            if isinstance(operand, SubCheck):
                yield operand
            else:
                gates.append(operand)

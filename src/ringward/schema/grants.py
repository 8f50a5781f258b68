"""Recognizes *grants*: the usersets that stand for relationships with a condition.

An import stores such a relationship as a userset of an entity of its own, whose permission tests the holder and calls
the condition's rule. ``account:ops#payer@user:kim`` with the condition ``within`` is stored as:

    account:ops#payer@account_payer_with_within:ID#holds        the link
    account_payer_with_within:ID#holder@user:kim                the holder
    account_payer_with_within:ID$stored|string:{"ceiling": 500}

The types of grants are recognized by their shape, so the tenant's schema is all that an import or a delete needs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from ringward.model.attributes import EntityAttribute
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import (
    CompiledSchema,
    ComputedUserset,
    RelationTarget,
    RewriteOperator,
    RuleCall,
    SetOperation,
    leaves_of,
)


class GrantType(NamedTuple):
    """The names in ``entity NAME { … permission HOLDS = HOLDER and RULE(STORED) }``, and of a relation that takes it.

    Attributes:
        is_shared: Whether other relations take the type too. A grant's id omits the relation, so they may then link to
            the same grant.
    """

    entity_type: str
    relation: str
    name: str
    holds: str
    holder: str
    rule: str
    stored: str
    is_shared: bool

    def keys(self, row: RelationTuple, id_: str) -> tuple[RelationTuple, RelationTuple, EntityAttribute]:
        """Return the link, the holder and the attribute of a relationship's grant."""
        return (
            RelationTuple(*row.entity, self.relation, self.name, id_, self.holds),
            RelationTuple(self.name, id_, self.holder, *row.subject),
            EntityAttribute(self.name, id_, self.stored),
        )


def grant_types(schema: CompiledSchema) -> Iterator[GrantType]:
    """Yield the types that have the shape that imports write, once for each relation that takes them."""
    uses = [
        (type_, relation, target)
        for type_, entity in schema.entities.items()
        for relation, targets in entity.relations.items()
        for target in targets
    ]
    counts = Counter(target.type for _, _, target in uses)
    for type_, relation, target in uses:
        entity = schema.entities.get(target.type)
        match entity and entity.permissions.get(target.relation):
            case SetOperation(
                RewriteOperator.INTERSECTION,
                (ComputedUserset(holder), RuleCall(rule, (stored,)))
                | (RuleCall(rule, (stored,)), ComputedUserset(holder)),
            ) if schema.rules[rule].declared and schema.declares(target.type, holder, is_attribute=False):
                yield GrantType(type_, relation, *target, holder, rule, stored, is_shared=counts[target.type] > 1)


def is_grant(schema: CompiledSchema, target: RelationTarget) -> bool:
    """Return whether a userset is a permission that calls a rule with ``parameters``.

    Any such permission counts, not only the shape that imports write. A relationship that named the subject directly
    would bypass its rule just the same.
    """
    entity = schema.entities.get(target.type)
    rewrite = entity.permissions.get(target.relation) if entity else None
    calls = [leaf for leaf in leaves_of(rewrite) if isinstance(leaf, RuleCall)] if rewrite else []
    return any(schema.rules[call.rule].declared for call in calls)

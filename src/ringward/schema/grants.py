"""Finds the usersets of a relation that stand for relationships with a condition."""

from __future__ import annotations

from ringward.schema.compiled import CompiledSchema, RelationTarget, RuleCall, leaves_of


def is_grant(schema: CompiledSchema, target: RelationTarget) -> bool:
    """Return whether a userset is a permission that calls a rule with ``parameters``.

    Any such permission counts, not only the shape that imports write: a plain holder would skip its rule too.
    """
    entity = schema.entities.get(target.type)
    rewrite = entity.permissions.get(target.relation) if entity else None
    calls = [leaf for leaf in leaves_of(rewrite) if isinstance(leaf, RuleCall)] if rewrite else []
    return any(schema.rules[call.rule].declared for call in calls)

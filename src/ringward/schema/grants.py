"""Recognizes *grants*: the usersets that stand for relationships with a condition.

An import stores such a relationship as a userset of an entity of its own, whose permission tests the holder and calls
the condition's rule. ``transfer/foreign/grants.py`` shows the rows.
"""

from __future__ import annotations

from ringward.schema.compiled import CompiledSchema, RelationTarget, RuleCall, leaves_of


def is_grant(schema: CompiledSchema, target: RelationTarget) -> bool:
    """Return whether a userset is a permission that calls a rule with ``parameters``.

    Any such permission counts, not only the shape that imports write. A relationship that named the subject directly
    would bypass its rule just the same.
    """
    entity = schema.entities.get(target.type)
    rewrite = entity.permissions.get(target.relation) if entity else None
    calls = [leaf for leaf in leaves_of(rewrite) if isinstance(leaf, RuleCall)] if rewrite else []
    return any(schema.rules[call.rule].declared for call in calls)

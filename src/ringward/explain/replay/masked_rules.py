"""Makes the rules of a schema fail if they read masked context data.

Evaluating such a rule without the data would be wrong: ``has(context.data.ip)`` is then false, not unknown. Failures
follow Kleene's logic (ADR 0003), so a check that is still decided has that verdict whatever the masked values were.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import fields, replace
from typing import Any

from ringward.decision_log.context_mask import mask_affects
from ringward.engine.plan import Plan
from ringward.model.attributes import PlainValue
from ringward.model.errors import RuleFailed
from ringward.schema.compiled import CompiledSchema
from ringward.schema.rules.cel_tree import context_paths, tree_of
from ringward.schema.rules.rules import Rule


def masked_plan(plan: Plan, masks: Collection[str]) -> Plan:
    """Return a plan whose rules raise RuleFailed if they may read masked fields; the same object if none may."""
    paths = plan.derived(_context_paths) if masks else ()
    names = frozenset(name for name, path in paths if any(mask_affects(mask, path) for mask in masks))
    return plan.variant(_with_failing_rules, names) if names else plan


def _context_paths(plan: Plan) -> list[tuple[str, tuple[str, ...]]]:
    rules = plan.schema.rules.values()
    return [(rule.name, path) for rule in rules for path in context_paths(tree_of(rule.checked_expr))]


def _with_failing_rules(schema: CompiledSchema, names: Collection[str]) -> CompiledSchema:
    masked = {
        name: _MaskedRule(**{field.name: getattr(schema.rules[name], field.name) for field in fields(Rule)})
        for name in names
    }
    return replace(schema, rules={**schema.rules, **masked})


class _MaskedRule(Rule):
    __slots__ = ()

    def evaluate(self, arguments: Mapping[str, PlainValue], data: Mapping[str, Any]) -> bool:  # noqa: ARG002
        raise RuleFailed(f"rule {self.name!r} reads context data that may have been masked")

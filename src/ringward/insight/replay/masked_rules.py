"""Makes the rules of a schema fail if they read masked context data.

Evaluating such a rule without the data would be wrong: ``has(context.data.ip)`` is then false, not unknown. Failures
follow Kleene's logic (ADR 0003), so a check that is still decided has that verdict whatever the masked values were.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import fields, replace
from typing import Any

from ringward.model.attributes import PlainValue
from ringward.model.context_mask import mask_affects
from ringward.model.errors import RuleFailed
from ringward.schema.cel_tree import context_paths, tree_of
from ringward.schema.compiled import CompiledSchema
from ringward.schema.rules import Rule


def with_masked_rules(schema: CompiledSchema, masks: Collection[str]) -> CompiledSchema:
    """The schema in which rules that may read masked fields raise RuleFailed; the same object if none does."""
    masked = {
        name: _MaskedRule(**{field.name: getattr(rule, field.name) for field in fields(rule)})
        for name, rule in schema.rules.items()
        if any(mask_affects(mask, path) for path in context_paths(tree_of(rule.checked_expr)) for mask in masks)
    }
    return replace(schema, rules={**schema.rules, **masked}) if masked else schema


class _MaskedRule(Rule):
    __slots__ = ()

    def evaluate(self, arguments: Mapping[str, PlainValue], data: Mapping[str, Any]) -> bool:  # noqa: ARG002
        raise RuleFailed(f"rule {self.name!r} reads context data that may have been masked")

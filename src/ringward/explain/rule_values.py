"""Finds the request's values that a rule reads, and attribute values that change its result."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice, product
from math import isfinite
from typing import cast

from ringward.engine.decisions import FAILED
from ringward.engine.plan import Plan
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import CONTEXT_DATA, MISSING
from ringward.explain.members import RuleResult
from ringward.model.attributes import INT32_MAX, INT32_MIN, Attribute, AttributeKind, AttributeValue, PlainValue, Scalar
from ringward.model.errors import AuthzError
from ringward.schema.rules.cel_tree import (
    Comprehension,
    Constant,
    FunctionCall,
    Ident,
    Literal,
    Node,
    Select,
    context_paths,
    nodes_of,
    tree_of,
)

_MAX_VALUES = 300  # attempts for one rule; each takes some microseconds
_MAX_CHARACTERS = 100  # of a value outside the tree of steps
_CONNECTIVES = frozenset({"_&&_", "_||_", "!_", "_?_:_"})


def request_values(result: RuleResult, evaluation: ExplainEvaluation) -> Sequence[tuple[str, str]]:
    """Return the name and the text of each value of the request that a rule reads, or looks for in vain."""
    rule = result.call.rule
    data = evaluation.request.context.data
    paths = set(evaluation.plan.derived(_paths_of, rule.name))
    # A rule that takes the data as a whole, as ``'ip' in context.data`` does, is shown with the keys that it mentions.
    if () in paths:
        words = set(re.findall(r"\w+", rule.body))
        paths = (paths - {()}) | {(key,) for key in data if key in words} or {()}
    values = []
    for path in sorted(paths):
        # ``has(context.data.user) && context.data.user.verified`` reads no other field of the user.
        if any(other != path and other[: len(path)] == path for other in paths):
            continue
        text = _text_at(path, data)
        # A declared parameter may have a stored value instead.
        if text != MISSING or path[0] not in rule.declared or result.outcome == FAILED:
            values.append(
                (CONTEXT_DATA + "".join(f".{key}" if key.isidentifier() else f"[{key!r}]" for key in path), text)
            )
    return values


def value_text(value: object) -> str:
    """Format a value as a rule would write it. Control characters in strings are escaped."""
    match value:
        case None:
            return "null"
        case bool():
            return str(value).lower()
        case str():
            return repr(value)
        case tuple() | list():
            return f"[{', '.join(map(value_text, value))}]"
        case Mapping():
            return "{" + ", ".join(f"{key!r}: {value_text(value[key])}" for key in sorted(value)) + "}"
        case float() if value.is_integer():
            return str(int(value))
        case _:
            return str(value)


def short_values(values: Sequence[tuple[str, str]]) -> Sequence[tuple[str, str]]:
    """Return names and texts of values, with long texts cut off."""
    return [(name, text if len(text) <= _MAX_CHARACTERS else f"{text[:_MAX_CHARACTERS]}…") for name, text in values]


def values_for(result: RuleResult, evaluation: ExplainEvaluation, *, wanted: bool) -> Sequence[Attribute]:
    """Return new values of stored attributes that give a rule the wanted outcome; empty if none are found.

    An attribute is tried only with the values that the rule compares it to, and with their neighbours, the nearest to
    its current value first.
    """
    overlay = evaluation.overlay
    rule = result.call.rule
    current = result.values
    conditions = list(_conditions(tree_of(rule.checked_expr)))
    choices: dict[str, list[PlainValue]] = {}
    for name in result.call.arguments:
        # A contextual value overrides the stored one, so writing that attribute would change nothing.
        if (*result.entity, name) not in overlay.attributes:
            # Without its own value, the attribute's conditions yield only what it is compared to.
            variables = {**current, name: None, "context": {"data": evaluation.request.context.data}}
            operands = (_operands(one, variables) for one in conditions if Ident(name) in nodes_of(one))
            compared = list(islice(chain.from_iterable(operands), _MAX_VALUES))
            choices[name] = _values(rule.parameters[name], current[name], compared)
    # Try one attribute at a time before any combination, so that the proposal is as small as possible.
    single = ({name: value} for name, values in choices.items() for value in values)
    combinations = product(*([current[name], *values] for name, values in choices.items()))
    several = (dict(zip(choices, values, strict=True)) for values in combinations) if len(choices) > 1 else ()
    for attempt in islice(chain(single, several), _MAX_VALUES):
        try:
            if overlay.rules.holds(rule, {**current, **attempt}) != wanted:
                continue
        except AuthzError:
            continue
        return [
            Attribute(*result.entity, name, AttributeValue(rule.parameters[name], value))
            for name, value in attempt.items()
            if value != current[name]
        ]
    return []


def _paths_of(plan: Plan, rule: str) -> frozenset[tuple[str, ...]]:
    return frozenset(context_paths(tree_of(plan.schema.rules[rule].checked_expr)))


def _text_at(path: Sequence[str], value: object) -> str:
    for key in path:
        if not isinstance(value, Mapping) or key not in value:
            return MISSING
        value = value[key]
    return value_text(value)


def _conditions(node: Node) -> Iterator[Node]:
    """Yield the parts of an expression between its logical operators."""
    if isinstance(node, FunctionCall) and node.function in _CONNECTIVES:
        for argument in node.arguments:
            yield from _conditions(argument)
    else:
        yield node


def _operands(node: Node, variables: Mapping[str, object]) -> Iterator[Scalar]:
    """Yield the constants of a condition, and the values of the variables and fields that it reads."""
    match node:
        case Constant(text, number):
            yield from _scalars([text, number])
        case Ident() | Select() | FunctionCall("_[_]", (_, Constant(str()))):
            yield from _scalars(_value_at(node, variables))
        case FunctionCall(_, parts) | Literal(parts):
            for part in parts:
                yield from _operands(part, variables)
        case Comprehension():
            yield from _operands(node.range, variables)
            yield from _operands(node.step, variables)


def _value_at(path: Node, variables: Mapping[str, object]) -> object:
    match path:
        case Ident(name):
            return variables.get(name)
        case Select(operand, key) | FunctionCall("_[_]", (operand, Constant(str(key)))):
            parent = _value_at(operand, variables)
            return parent.get(key) if isinstance(parent, Mapping) else None
    return None


def _scalars(value: object) -> Iterator[Scalar]:
    for one in value if isinstance(value, list | tuple) else (value,):
        if isinstance(one, str | int | float):
            yield one


def _values(kind: AttributeKind, current: PlainValue, compared: Sequence[Scalar]) -> list[PlainValue]:
    """Return the values to try for an attribute; for a list, the current one with one element added or removed."""
    if isinstance(current, tuple):
        elements = _values(kind.element, kind.element.zero, compared)
        shorter = [tuple(one for one in current if one != gone) for gone in compared if gone in current]
        return [*((*current, cast(Scalar, one)) for one in elements), *shorter]
    # A bool is also an int, so it must be handled before the numbers, and kept out of them below.
    if isinstance(current, bool):
        return [not current]
    if isinstance(current, str):
        return [*dict.fromkeys(one for one in compared if isinstance(one, str))]
    numbers = [float(one) for one in compared if not isinstance(one, str | bool) and isfinite(one)]
    # A strict comparison such as ``> 5`` only turns at a neighbour of its operand.
    near = sorted({one + step for one in numbers for step in (-1, 0, 1)}, key=lambda one: (abs(one - current), one))
    if kind is AttributeKind.DOUBLE:
        return [*near]
    return [*dict.fromkeys(int(one) for one in near if INT32_MIN <= one <= INT32_MAX)]

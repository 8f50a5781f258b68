"""Finds out whether any request can give a rule call a result, with the attributes that the call has.

No request makes ``context.data.country in countries`` true while ``countries`` is empty, and none makes
``context.data.hour >= opens && context.data.hour < closes`` true while both attributes are 0.

The rule's conditions are evaluated for sample requests, which have each value that the rule compares with, and one
between and beyond those. A condition that is not understood may have either result, so "impossible" is never a guess.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from itertools import pairwise, product
from math import inf
from typing import Any

from ringward.model.attributes import PlainValue, Scalar
from ringward.schema.rules.cel_tree import (
    Comprehension,
    Constant,
    FunctionCall,
    Ident,
    Literal,
    Node,
    is_context_value,
    nodes_of,
)

_Known = Mapping[Node, PlainValue]  # the attributes, and the values of one sample request

_MAX_WORK = 10_000  # sample requests times the rule's nodes and values; some milliseconds
_EITHER = frozenset({False, True})
_OTHER_TEXT = "\0"  # no rule or attribute has it
_ORDERS: Mapping[str, Callable[[Any, Any], bool]] = {
    "_<_": operator.lt,
    "_<=_": operator.le,
    "_>_": operator.gt,
    "_>=_": operator.ge,
}
_EQUALITIES = {"_==_": operator.eq, "_!=_": operator.ne}


def may_have_result(tree: Node, attributes: Mapping[str, PlainValue], *, wanted: bool) -> bool:
    """Return False if no context data gives a rule the wanted result.

    An empty text in the request does not count, although it equals an attribute that is not set.
    """
    known: _Known = {Ident(name): value for name, value in attributes.items()}
    # Without samples, every value of the request is unknown.
    if wanted not in _results(tree, known):
        return False
    nodes = list(nodes_of(tree))
    # Two spellings of one path get samples of their own, which can only add results.
    inputs = list(dict.fromkeys(filter(is_context_value, _compared(nodes))))
    samples = _samples(
        [_value(node, known) for node in nodes if not (isinstance(node, Ident) and known.get(node) == "")]
    )
    if len(samples) ** len(inputs) * (len(nodes) + len(samples)) > _MAX_WORK:
        return True
    requests = (dict(zip(inputs, values, strict=True)) for values in product(samples, repeat=len(inputs)))
    return any(wanted in _results(tree, {**known, **request}, sampled=request.keys()) for request in requests)


def _compared(nodes: Sequence[Node]) -> Iterator[Node]:
    """Yield the operands of comparisons, and what ``in`` looks for."""
    for node in nodes:
        match node:
            case FunctionCall("@in", (item, _)):
                yield item
            case FunctionCall(function, operands) if function in _ORDERS or function in _EQUALITIES:
                yield from operands


def _samples(values: Sequence[PlainValue | None]) -> Sequence[Scalar]:
    """Return one value of each range that comparisons with these values can tell apart."""
    scalars = _scalars(values)
    numbers = sorted({one for one in scalars if isinstance(one, int | float) and not isinstance(one, bool)})
    between = [low / 2 + high / 2 for low, high in pairwise(numbers)]
    texts = {one for one in scalars if isinstance(one, str)}
    return [*texts, _OTHER_TEXT, *numbers, *between, -inf, inf]


def _scalars(values: Sequence[PlainValue | None]) -> Sequence[Scalar | None]:
    return [one for value in values for one in (value if isinstance(value, tuple) else (value,))]


def _results(node: Node, known: _Known, *, sampled: Set[Node] = frozenset()) -> Set[bool]:
    """Return the results that a condition may have; none if it fails."""
    match node:
        case FunctionCall("_&&_" | "_||_" as function, operands):
            # One operand with this result decides, even if another fails.
            decisive = function == "_||_"
            results = [_results(one, known, sampled=sampled) for one in operands]
            decided = {decisive} if any(decisive in one for one in results) else set()
            return decided | ({not decisive} if all((not decisive) in one for one in results) else set())
        case FunctionCall("!_", (operand,)):
            return {not one for one in _results(operand, known, sampled=sampled)}
        case FunctionCall("_?_:_", (condition, then, otherwise)):
            branches = [then if one else otherwise for one in _results(condition, known, sampled=sampled)]
            return {one for branch in branches for one in _results(branch, known, sampled=sampled)}
        case FunctionCall(function, (left, right)):
            values = (_value(left, known), _value(right, known))
            # Two values of the request can differ in ways that their samples do not. And booleans have no samples,
            # since the tree does not tell ``has(context.data.x)`` from ``context.data.x``.
            if left in sampled and right in sampled:
                return _EITHER
            if (left in sampled or right in sampled) and any(isinstance(one, bool) for one in _scalars(values)):
                return _EITHER
            return _comparison(function, *values)
        case Comprehension() if _value(node.range, known) == () and (start := _value(node.init, known)) is not None:
            return _results(node.result, {**known, Ident(node.accumulator): start}, sampled=sampled)
    value = _value(node, known)
    return {value} if isinstance(value, bool) else _EITHER


def _comparison(function: str, left: PlainValue | None, right: PlainValue | None) -> Set[bool]:
    if function == "@in" and isinstance(right, tuple):
        if left is None or isinstance(left, tuple):
            return _EITHER if right else {False}
        return {any(_kind(one) is _kind(left) and one == left for one in right)}
    if left is None or right is None or isinstance(left, tuple) or isinstance(right, tuple):
        return _EITHER
    is_same_kind = _kind(left) is _kind(right)
    if function in _EQUALITIES:
        return {_EQUALITIES[function](left, right) if is_same_kind else function == "_!=_"}
    if function in _ORDERS and not is_same_kind:
        return set()
    # The samples have no texts between the known ones.
    return {_ORDERS[function](left, right)} if function in _ORDERS and _kind(left) is float else _EITHER


def _kind(value: Scalar) -> type:
    return float if type(value) is int else type(value)


def _value(node: Node, known: _Known) -> PlainValue | None:
    """Return the value of an expression; None if it is unknown."""
    match node:
        case Constant(text, number):
            return number if text is None else text
        # An empty literal may be a map. No item is in that either.
        case Literal(()):
            return ()
        case FunctionCall("size", (operand,)) if not is_context_value(operand):
            whole = _value(operand, known)
            return len(whole) if isinstance(whole, tuple | str) else None
    return known.get(node) if isinstance(node, Ident) or is_context_value(node) else None

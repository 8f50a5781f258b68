"""Reads the tree of a checked CEL expression, and finds the context data that it uses.

The CEL library exposes its trees only as bytes: a protobuf Any around a cel.expr.CheckedExpr.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from google.protobuf.any_pb2 import Any

from ringward.proto.cel import tree_pb2 as pb
from ringward.schema.rules.rule_functions import Parameter, parse_parameters


@dataclass(frozen=True, slots=True)
class Constant:
    """A literal.

    Attributes:
        text: The value of a string or bytes, decoded as far as possible.
        number: The value of a number or a boolean.
    """

    text: str | None
    number: float | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Ident:
    """A variable, of the environment or of a comprehension."""

    name: str


@dataclass(frozen=True, slots=True)
class Select:
    """``operand.field``, or the test ``has(operand.field)``."""

    operand: Node
    field: str


@dataclass(frozen=True, slots=True)
class FunctionCall:
    """A function or operator; a receiver is the first argument."""

    function: str
    arguments: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Literal:
    """A list, map or message written out; a map's keys stand among its items."""

    items: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Comprehension:
    """What a macro such as ``all`` or ``map`` becomes: a fold of step over range, from init."""

    variable: str
    range: Node
    accumulator: str
    init: Node
    condition: Node
    step: Node
    result: Node


Node = Constant | Ident | Select | FunctionCall | Literal | Comprehension


def unwrapped(serialised: bytes) -> bytes:
    """Return the CheckedExpr inside the Any that the library serialises to.

    The CheckedExpr of google.api.expr.v1alpha1 has the same encoding.
    """
    return Any.FromString(serialised).value


def tree_of(checked_expr: bytes) -> Node:
    """Return the expression tree of a CheckedExpr.

    Recursive: the library bounds the depth of what it compiles.
    """
    return _node(pb.CheckedExpr.FromString(checked_expr).expr)


def nodes_of(tree: Node) -> Iterator[Node]:
    """Yield every node of a tree, each before its operands."""
    open_nodes = [tree]
    while open_nodes:
        node = open_nodes.pop()
        yield node
        match node:
            case Select(operand):
                open_nodes.append(operand)
            case FunctionCall(_, parts) | Literal(parts):
                open_nodes += parts
            case Comprehension() as fold:
                open_nodes += (fold.range, fold.init, fold.condition, fold.step, fold.result)


def declared_parameters(tree: Node) -> dict[str, Parameter]:
    """Return the parameters that an expression declares in its calls of ``parameters``.

    Raises ValueError for a malformed call.
    """
    declared: dict[str, Parameter] = {}
    for node in nodes_of(tree):
        match node:
            case FunctionCall("parameters", (Constant(str(text)), Ident(), Select(Ident("context"), "data"))):
                declared |= parse_parameters(text)
            case FunctionCall("parameters"):
                raise ValueError("parameters() takes a string literal, an attribute and context.data")
    return declared


def context_keys(tree: Node) -> frozenset[str] | None:
    """Return the keys of ``context.data`` that an expression can read; None if it may read any."""
    keys: list[Iterable[str]] = []
    uses = 0
    for node in nodes_of(tree):
        match node:
            case Ident("context" | ".context"):
                uses += 1
            case Select(Select(Ident("context"), "data"), key):
                keys.append([key])
            case FunctionCall("_[_]", (Select(Ident("context"), "data"), Constant(str(key)))):
                keys.append([key])
            case FunctionCall("parameters"):
                keys.append(declared_parameters(node))
    # Each read that names its keys accounts for one use of context. Any other use may read any key.
    return frozenset().union(*keys) if len(keys) == uses else None


def context_paths(tree: Node) -> set[tuple[str, ...]]:
    """Return the key paths in ``context.data`` that an expression can read; the empty path stands for all of it."""
    paths: set[tuple[str, ...]] = set()
    inner: set[int] = set()  # operands of a longer path
    for outer in nodes_of(tree):
        if id(outer) in inner:
            continue
        if isinstance(outer, FunctionCall) and outer.function == "parameters":
            paths.update((name,) for name in declared_parameters(outer))
            inner.update(map(id, nodes_of(outer.arguments[-1])))
        keys: list[str] = []
        node = outer
        while selection := _selection(node):
            node, key = selection
            keys.insert(0, key)
            inner.add(id(node))
        if node in (Ident("context"), Ident(".context")):
            paths.add(tuple(keys[1:]))
    return paths


def is_context_value(node: Node) -> bool:
    """Return whether an expression only selects a value of ``context.data`` by constant keys."""
    depth = 0
    while selection := _selection(node):
        node = selection[0]
        depth += 1
    return depth > 1 and node == Ident("context")


def keys_beside_data(tree: Node) -> list[str]:
    """Return the keys that an expression reads from ``context`` itself, although that has only ``data``."""
    nodes = list(nodes_of(tree))
    if any(isinstance(node, Comprehension) and node.variable == "context" for node in nodes):
        # A macro's variable shadows the name, so its keys say nothing about the request's context.
        return []
    selections = filter(None, map(_selection, nodes))
    return sorted({key for node, key in selections if node in (Ident("context"), Ident(".context"))} - {"data"})


def _selection(node: Node) -> tuple[Node, str] | None:
    """Return the operand and key of ``operand.key`` or ``operand["key"]``; None for any other node."""
    match node:
        case Select(operand, key) | FunctionCall("_[_]", (operand, Constant(str(key)))):
            return operand, key
    return None


def _node(encoded: bytes) -> Node:
    expr = pb.Expr.FromString(encoded)
    match expr.WhichOneof("kind"):
        case "ident":
            return Ident(expr.ident.name)
        case "select":
            return Select(_node(expr.select.operand), expr.select.field)
        case "call":
            # The target is empty in a call without a receiver.
            arguments = (expr.call.target, *expr.call.args)
            return FunctionCall(expr.call.function, tuple(_node(part) for part in arguments if part))
        case "create_list":
            return Literal(tuple(map(_node, expr.create_list.elements)))
        case "create_struct":
            parts = (part for entry in expr.create_struct.entries for part in (entry.map_key, entry.value))
            return Literal(tuple(_node(part) for part in parts if part))
        case "comprehension":
            return _comprehension(expr.comprehension)
    return _constant(expr.constant)


def _constant(constant: pb.Constant) -> Constant:
    kind = constant.WhichOneof("kind")
    value = getattr(constant, kind) if kind else None
    return Constant(value.decode(errors="replace")) if isinstance(value, bytes) else Constant(None, value)


def _comprehension(fold: pb.Comprehension) -> Comprehension:
    return Comprehension(
        variable=fold.iter_var,
        range=_node(fold.iter_range),
        accumulator=fold.accu_var,
        init=_node(fold.accu_init),
        condition=_node(fold.loop_condition),
        step=_node(fold.loop_step),
        result=_node(fold.result),
    )

"""Prints a checked CEL expression as text; nodes return rules in their compiled form."""

from __future__ import annotations

import json
from collections.abc import Callable

from ringward.proto.google.api.expr.v1alpha1.syntax_pb2 import Constant, Expr

_BINARY = {  # the operator's text and precedence; cel-spec, "Syntax"
    "_||_": ("||", 2),
    "_&&_": ("&&", 3),
    **{f"_{sign}_": (sign, 4) for sign in ("==", "!=", "<", "<=", ">", ">=")},
    "@in": ("in", 4),
    "_+_": ("+", 5),
    "_-_": ("-", 5),
    "_*_": ("*", 6),
    "_/_": ("/", 6),
    "_%_": ("%", 6),
}
_UNARY = {"!_": "!", "-_": "-"}
_ASSOCIATIVE = ("_||_", "_&&_")

# Precedences of everything else, on the scale of _BINARY. A higher one binds more tightly.
_TERNARY = 1
_TERNARY_OPERAND = 2  # puts a nested ternary in parentheses
_PREFIX = 7
_MEMBER = 8


class NotPrintable(ValueError):
    """The expression cannot be printed as CEL source."""


def print_cel(expression: Expr) -> str:
    """Return the text of an expression, with no more parentheses than needed.

    Raises:
        NotPrintable: The expression has a construct that has no source form here.
    """
    return _print(expression, 0)


def _print(node: Expr, precedence: int) -> str:
    """Return the text of a node, in parentheses if its precedence is lower than ``precedence``."""
    match node.WhichOneof("expr_kind"):
        case "const_expr":
            text = _constant(node.const_expr)
            # A negative literal has the precedence of a prefix operator: -1.f() is not (-1).f().
            return f"({text})" if text.startswith("-") and precedence > _PREFIX else text
        case "ident_expr":
            return str(node.ident_expr.name)
        case "select_expr":
            select = node.select_expr
            text = f"{_print(select.operand, _MEMBER)}.{select.field}"
            # The macro has(a.b) compiles to a selection that only tests for presence.
            return f"has({text})" if select.test_only else text
        case "call_expr":
            text, own = _call(node.call_expr)
            return f"({text})" if own < precedence else text
        case "list_expr":
            return f"[{_print_all(node.list_expr.elements)}]"
        case "struct_expr" if not node.struct_expr.message_name:
            entries = (f"{_print(entry.map_key, 0)}: {_print(entry.value, 0)}" for entry in node.struct_expr.entries)
            return f"{{{', '.join(entries)}}}"
        case "comprehension_expr":
            return _macro(node.comprehension_expr)
        case kind:
            raise NotPrintable(f"the expression has a {kind}")


def _call(call: Expr.Call) -> tuple[str, int]:
    """Return the text of a call and its precedence."""
    name = call.function
    arguments = call.args
    if call.HasField("target"):
        return f"{_print(call.target, _MEMBER)}.{name}({_print_all(arguments)})", _MEMBER
    if name in _BINARY:
        operator, precedence = _BINARY[name]
        # Operators group from the left, so a right operand of the same precedence needs parentheses: a - (b - c).
        right = precedence if name in _ASSOCIATIVE else precedence + 1
        return f"{_print(arguments[0], precedence)} {operator} {_print(arguments[1], right)}", precedence
    if name in _UNARY:
        return _UNARY[name] + _print(arguments[0], _MEMBER), _PREFIX
    if name == "_[_]":
        return f"{_print(arguments[0], _MEMBER)}[{_print(arguments[1], 0)}]", _MEMBER
    if name == "_?_:_":
        condition, yes, no = (_print(argument, _TERNARY_OPERAND) for argument in arguments)
        return f"{condition} ? {yes} : {no}", _TERNARY
    return f"{name}({_print_all(arguments)})", _MEMBER


def _macro(fold: Expr.Comprehension) -> str:
    """Return the macro call that compiles to this comprehension, such as ``tags.exists(t, t == 'a')``."""
    step = fold.loop_step.call_expr
    start = fold.accu_init
    # Compilation drops the macro's name, so recognize it by the loop step's operator and the kind of start value.
    match step.function, start.WhichOneof("expr_kind"):
        case "_&&_", "const_expr":
            macro = "all"
            arguments = [step.args[1]]
        case "_||_", "const_expr":
            macro = "exists"
            arguments = [step.args[1]]
        case "_?_:_", "const_expr":
            macro = "exists_one"
            arguments = [step.args[0]]
        case "_+_", "list_expr":
            macro = "map"
            arguments = [_only_element(step.args[1])]
        case "_?_:_", "list_expr":
            # Both filter(x, p) and map(x, p, e) append under a condition; filter appends the loop variable itself.
            kept = _only_element(step.args[1].call_expr.args[1])
            is_filter = kept.ident_expr.name == fold.iter_var
            macro = "filter" if is_filter else "map"
            arguments = [step.args[0]] if is_filter else [step.args[0], kept]
        case _:
            raise NotPrintable("the expression has a macro that is not known here")
    return f"{_print(fold.iter_range, _MEMBER)}.{macro}({fold.iter_var}, {_print_all(arguments)})"


def _only_element(node: Expr) -> Expr:
    if len(node.list_expr.elements) != 1:
        raise NotPrintable("the expression has a macro that is not known here")
    return node.list_expr.elements[0]


def _print_all(nodes: object) -> str:
    return ", ".join(_print(node, 0) for node in nodes)  # type: ignore[attr-defined]


def _constant(constant: Constant) -> str:
    kind = constant.WhichOneof("constant_kind")
    print_value = _CONSTANTS.get(kind or "")
    if not (kind and print_value):
        raise NotPrintable(f"the expression has a constant of the kind {kind}")
    return print_value(getattr(constant, kind))


def _quoted(text: str) -> str:
    """Return a string literal in single quotes, the only kind that Permify's schema language accepts."""
    return "'" + json.dumps(text, ensure_ascii=False)[1:-1].replace(r"\"", '"').replace("'", r"\'") + "'"


_CONSTANTS: dict[str, Callable[..., str]] = {
    "null_value": lambda _: "null",
    "bool_value": lambda value: str(value).lower(),
    "int64_value": str,
    "uint64_value": lambda value: f"{value}u",
    "double_value": repr,
    "string_value": _quoted,
    "bytes_value": lambda value: "b'" + "".join(f"\\x{byte:02x}" for byte in value) + "'",
}

"""Tells which time zone a rule could not use: the CEL library says only that there is one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from ringward.schema.cel_library import cel
from ringward.schema.cel_tree import Constant, FunctionCall, Ident, Node, Select, nodes_of

INVALID_TIME_ZONE = "Invalid timezone"
"""What the library says."""

_ACCESSORS = frozenset(
    {
        *("getFullYear", "getMonth", "getDate", "getDayOfMonth", "getDayOfWeek", "getDayOfYear"),
        *("getHours", "getMinutes", "getSeconds", "getMilliseconds"),
    }
)  # Source: cel-spec, language definition, "Timestamp"
_COMMON_ZONE = "Europe/London"
_MOST_QUOTED = 64


def invalid_time_zone(tree: Node, variables: Mapping[str, Any]) -> str:
    """The library's words, with the zone they are about, and what to do if the machine has no zones at all.

    tree: of the expression that failed; variables: those whose values may be named. A zone that the expression puts
    together itself is not named.
    """
    unknown = (zone for zone in _zones_in(tree, variables) if not _is_known(zone))
    zone = next(unknown, None)
    text = INVALID_TIME_ZONE if zone is None else f"{INVALID_TIME_ZONE} {zone[:_MOST_QUOTED]!r}"
    return text if _is_known(_COMMON_ZONE) else f"{text}: the node has no time zone data, install tzdata there"


def _zones_in(tree: Node, variables: Mapping[str, Any]) -> Iterator[str]:
    for node in nodes_of(tree):
        if isinstance(node, FunctionCall) and node.function in _ACCESSORS and len(node.arguments) == 2:
            zone = _value_of(node.arguments[1], variables)
            if isinstance(zone, str):
                yield zone


def _value_of(node: Node, variables: Mapping[str, Any]) -> object:
    """The value of a constant, a variable or a field of one; None for all else."""
    match node:
        case Constant(text):
            return text
        case Ident(name):
            return variables.get(name)
        case Select(operand, field) | FunctionCall("_[_]", (operand, Constant(field))):
            value = _value_of(operand, variables)
            return value.get(field) if isinstance(value, Mapping) else None
        case _:
            return None


def _is_known(zone: str) -> bool:
    return _hour_in_zone().eval(data={"zone": zone}).value() is True


@cache
def _hour_in_zone() -> cel.Expression:
    return cel.NewEnv(variables={"zone": cel.Type.STRING}).compile("timestamp(0).getHours(zone) >= 0")

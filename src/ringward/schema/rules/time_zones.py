"""Restricts the time zones of rules to names and offsets, and reports the one that a rule could not use.

The CEL library opens any text as a path, and caches the outcome for ever, also a failure. So a rule runs with
``getHours(time_zone(x))`` in place of ``getHours(x)``, and the library sees only a finite set of texts.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

from ringward.schema.rules.cel_library import cel
from ringward.schema.rules.cel_tree import Constant, FunctionCall, Ident, Node, Select, nodes_of
from ringward.schema.rules.rule_functions import declare
from ringward.schema.tokens import split_at_strings

INVALID_TIME_ZONE = "Invalid timezone"
"""The library's message for an invalid zone."""

_ACCESSORS = frozenset(
    {
        *("getFullYear", "getMonth", "getDate", "getDayOfMonth", "getDayOfWeek", "getDayOfYear"),
        *("getHours", "getMinutes", "getSeconds", "getMilliseconds"),
    }
)  # Source: cel-spec, language definition, "Timestamp"
_COMMON_ZONE = "Europe/London"
_MAX_QUOTED = 64
_OFFSET = re.compile(r"[+-]?([01]?[0-9]|2[0-3]):[0-5]?[0-9]")
_PARENTHESIS = re.compile(rf"\b({'|'.join(_ACCESSORS)})\s*\((?!\s*\))|[()]")


def needs_zone_checks(tree: Node) -> bool:
    """Return whether an expression has a time zone that is not a valid constant."""
    return not all(isinstance(zone, Constant) and _is_zone(zone.text or "") for zone in _zones_in(tree))


def with_zone_checks(body: str, *, may_nest: bool) -> str:
    """Rewrite a valid body so that each time zone passes through a function of ``zone_extension``.

    Args:
        may_nest: If False, use ``in_zone("getHours", x)``, which is slower, but no deeper than the original.
    """
    closings: list[str] = []

    def replace(found: re.Match[str]) -> str:
        if not may_nest:
            return f"in_zone('{found[1]}', " if found[1] else found[0]
        if found[0] == ")":
            return closings.pop()
        closings.append("))" if found[1] else ")")
        return f"{found[0]}time_zone(" if found[1] else "("

    return "".join(_PARENTHESIS.sub(replace, code) + string for code, string in split_at_strings(body))


@cache
def zone_extension() -> cel.CelExtension:
    """Return the extension with ``time_zone``, which maps all invalid zones to one, and ``in_zone``."""
    names = _zone_names()  # read while a schema compiles, not during a check
    string = cel.Type.STRING
    environment = cel.NewEnv(variables={"time": cel.Type.TIMESTAMP, "zone": string})
    accessors = {name: environment.compile(f"time.{name}(zone)") for name in _ACCESSORS}

    def checked(zone: str) -> str:
        return zone if zone in names or _OFFSET.fullmatch(zone) else "invalid"

    def in_zone(time: object, accessor: str, zone: str) -> int:
        result = accessors[accessor].eval(data={"time": time, "zone": checked(zone)}).value()
        if isinstance(result, int):
            return result
        raise ValueError(INVALID_TIME_ZONE)

    functions = [
        declare("time_zone", checked, string, result=string),
        declare("in_zone", in_zone, cel.Type.TIMESTAMP, string, string, result=cel.Type.INT, is_member=True),
    ]
    return cel.CelExtension("ringward_zones", functions)


def invalid_time_zone(tree: Node, variables: Mapping[str, Any]) -> str:
    """Return the library's message with the invalid zone, and advice if the machine has no zones at all.

    A zone that the expression computes is not named.

    Args:
        tree: The expression that failed.
        variables: The variables whose values may be quoted.
    """
    zones = (_value_of(node, variables) for node in _zones_in(tree))
    zone = next((zone for zone in zones if isinstance(zone, str) and not _is_zone(zone)), None)
    text = INVALID_TIME_ZONE if zone is None else f"{INVALID_TIME_ZONE} {zone[:_MAX_QUOTED]!r}"
    return text if _is_zone(_COMMON_ZONE) else f"{text}: the node has no time zone data, install tzdata there"


def _zones_in(tree: Node) -> Iterator[Node]:
    for node in nodes_of(tree):
        if isinstance(node, FunctionCall) and node.function in _ACCESSORS and len(node.arguments) == 2:
            yield node.arguments[1]


def _value_of(node: Node, variables: Mapping[str, Any]) -> object:
    """Return the value of a constant, a variable or a field of one; None for anything else."""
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


def _is_zone(text: str) -> bool:
    return text in _zone_names() or bool(_OFFSET.fullmatch(text))


@cache
def _zone_names() -> frozenset[str]:
    """Return the zones in the library's folder, and its two names for UTC."""
    folder = Path(os.environ.get("TZDIR") or "/usr/share/zoneinfo")
    # Other files in the folder, such as localtime, don't begin with a capital.
    files = (*folder.glob("[A-Z]*"), *folder.glob("[A-Z]*/**/*"))
    return frozenset({"", "UTC", *(file.relative_to(folder).as_posix() for file in files if file.is_file())})

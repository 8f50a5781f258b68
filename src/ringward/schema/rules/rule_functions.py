"""Implements the functions that rules have beyond standard CEL: ``in_cidr``, ``ipaddress`` and ``parameters``.

They follow the conditions of OpenFGA and SpiceDB, and fail where those two disagree. A ValueError fails the rule. Its
text reaches callers who may not read attributes, so it never quotes a value; rule_errors.py lists the texts.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from datetime import datetime
from fractions import Fraction
from functools import cache, lru_cache
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

from ringward.schema.rules.cel_library import cel

MAX_VALUE_DEPTH = 64
"""How deep lists and maps may nest in a rule's inputs; deeper ones would overflow the library's stack."""

_INT64 = range(-(2**63), 2**63)
_RANGE = re.compile(r"[0-9a-fA-F:.]{2,45}/(0|[1-9][0-9]{0,2})")
_PARAMETER = re.compile(
    r"\s*(?P<name>[A-Za-z_]\w*)(?P<optional>\??):"
    r"\s*(?P<type>(?P<opening>(?:(?:list|map)<){0,8})(?P<element>\w+)(?P<closing>>*))\s*",
    re.ASCII,
)
_UNSAFE_CHARACTER = re.compile(r"[\0\ud800-\udfff]")  # the library would cut the string off, or fail
_NUMBER = re.compile(r"[+-]?\d{1,30}(\.\d{1,30})?([eE][+-]?\d\d?)?", re.ASCII)
_TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:(\.\d{1,9}+)\d*)?(Z|[+-]\d\d:[0-5]\d)", re.ASCII)
_NANOSECONDS = {"ns": 1, "us": 10**3, "\xb5s": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
_DURATION_PART = re.compile(rf"(\d{{1,19}}(?:\.\d{{0,19}})?|\.\d{{1,19}})({'|'.join(_NANOSECONDS)})", re.ASCII)
_DURATION = re.compile(rf"[+-]?(0|({_DURATION_PART.pattern}){{1,8}})", re.ASCII)


class Parameter(NamedTuple):
    """A parameter that a call of ``parameters`` declares.

    Attributes:
        type: Such as ``list<int>``.
        is_optional: Whether it may lack a value. Then the rule fails only if it reads the parameter.
    """

    type: str
    is_optional: bool


def in_cidr(address: str, cidr: str) -> bool:
    """Return whether an address lies in a range such as ``10.0.0.0/8``; false if their families differ."""
    try:
        network = ip_network(_matched(_RANGE, cidr)[0], strict=False)
    except ValueError:
        raise ValueError("invalid IP range") from None
    if isinstance(network, IPv6Network) and network.network_address.ipv4_mapped:
        raise ValueError("invalid IP range: write IPv4 ranges without ::ffff:")
    return _address(address) in network


def canonical_address(text: str) -> str:
    """Return the one spelling that all forms of an address share."""
    return str(_address(text))


@lru_cache(256)
def parse_parameters(declaration: str) -> Mapping[str, Parameter]:
    """Parse a declaration such as ``amount: double, tags?: list<string>``.

    Raises ValueError, which quotes the invalid part.
    """
    parameters = {}
    for part in declaration.split(","):
        found = _PARAMETER.fullmatch(part)
        is_balanced = found is not None and found["opening"].count("<") == len(found["closing"])
        if not found or not is_balanced or found["element"] not in (*_SCALARS, "any"):
            raise ValueError(f"parameter {part.strip()!r} is not a name with a supported type")
        name = found["name"]
        if name in parameters:
            raise ValueError(f"parameter {name!r} is declared twice")
        parameters[name] = Parameter(found["type"], bool(found["optional"]))
    return parameters


def bind_parameters(declaration: str, stored: str, data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the typed value of each parameter: from the stored JSON object, or else from the request's data."""
    parameters = parse_parameters(declaration)
    own = parse_values(stored)
    if not own.keys() <= parameters.keys():  # otherwise a misspelt name would leave its value to the caller
        raise ValueError("the stored values have a key that is not a parameter")
    values = typed_values(parameters, {**data, **own})
    if missing := [name for name, parameter in parameters.items() if not (name in values or parameter.is_optional)]:
        raise ValueError(f"context.data has no key {', '.join(map(repr, missing))}")
    return values


def parse_values(text: str) -> dict[str, Any]:
    """Parse a JSON object without repeated keys.

    Raises ValueError for any other text, including the empty default of an attribute.
    """
    try:
        return dict(_of_type(dict, _decode(text)))
    except ValueError, RecursionError:
        raise ValueError("the stored values are missing or not a JSON object") from None


def typed_values(parameters: Mapping[str, Parameter], values: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the values of parameters to their types.

    Times and addresses stay strings. Raises ValueError for a value that does not fit its type.
    """
    typed = {}
    for name, parameter in parameters.items():
        try:
            if name in values:
                typed[name] = _typed(values[name], parameter.type, depth=0)
        except ValueError, OverflowError:
            raise ValueError(f"parameter {name!r} is not a valid {parameter.type}") from None
    return typed


def _typed(value: Any, type_: str, *, depth: int) -> Any:
    _require(depth < MAX_VALUE_DEPTH)
    if type_ == "any":
        if value is None:
            return None
        type_ = {bool: "bool", str: "string", list: "list<any>", dict: "map<any>"}.get(type(value), "double")
    outer, _, inner = type_.removesuffix(">").partition("<")
    if outer == "list":
        return [_typed(item, inner, depth=depth + 1) for item in _of_type(list, value)]
    if outer == "map":
        return {_string(key): _typed(item, inner, depth=depth + 1) for key, item in _of_type(dict, value).items()}
    return _SCALARS[type_](value)


def _string(value: Any) -> str:
    _require(not _UNSAFE_CHARACTER.search(_of_type(str, value)))
    return str(value)


def _number(value: Any) -> Fraction:
    """Return the exact value of a number or a numeric string.

    A number is first rounded to a double, as on the wire. A string keeps all its digits.
    """
    return Fraction(float(value) if type(value) in (int, float) else _matched(_NUMBER, value)[0])


def _integer(value: Any, allowed: range = _INT64) -> int:
    number = _number(value)
    _require(number.denominator == 1 and number.numerator in allowed)
    return number.numerator


def _double(value: Any) -> float:
    _require(_number(value) == float(value))
    return float(value)


def _timestamp(value: Any) -> str:
    text = "".join(_matched(_TIMESTAMP, value).groups(""))
    datetime.fromisoformat(text)  # raises for a day or time that does not exist
    return text


def _duration(value: Any) -> str:
    parts = _DURATION_PART.findall(_matched(_DURATION, value)[0])
    length = sum(int(Fraction(number) * _NANOSECONDS[unit]) for number, unit in parts)
    _require(length in _INT64)
    return f"{-length if value.startswith('-') else length}ns"


def _address(text: str) -> IPv4Address | IPv6Address:
    try:
        _require("%" not in text)
        address = ip_address(text)
    except ValueError:
        raise ValueError("invalid IP address") from None
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    values = dict(pairs)
    _require(len(values) == len(pairs))
    return values


def _matched(pattern: re.Pattern[str], value: Any) -> re.Match[str]:
    if found := pattern.fullmatch(_of_type(str, value)):
        return found
    raise ValueError


def _of_type(type_: type, value: Any) -> Any:
    _require(isinstance(value, type_))
    return value


def _require(is_valid: bool) -> None:
    if not is_valid:
        raise ValueError


@cache
def cel_extension() -> cel.CelExtension:
    """Return the extension that declares these functions to the library."""
    return cel.CelExtension(
        "ringward",
        [
            declare("in_cidr", in_cidr, cel.Type.STRING, cel.Type.STRING, result=cel.Type.BOOL, is_member=True),
            declare("ipaddress", canonical_address, cel.Type.STRING, result=cel.Type.STRING),
            declare("parameters", bind_parameters, cel.Type.STRING, cel.Type.STRING, cel.Type.DYN, result=cel.Type.DYN),
        ],
    )


def declare(
    name: str, function: Callable[..., Any], *arguments: cel.Type, result: cel.Type, is_member: bool = False
) -> cel.FunctionDecl:
    """Declare a Python function for the library.

    Args:
        is_member: Whether its first argument is the receiver.
    """
    return cel.FunctionDecl(name, [cel.Overload(f"ringward_{name}", result, arguments, is_member, function)])


_decode = json.JSONDecoder(object_pairs_hook=_unique_keys).decode
_SCALARS: Mapping[str, Callable[[Any], Any]] = {
    "bool": lambda value: _of_type(bool, value),
    "string": _string,
    "int": _integer,
    "uint": lambda value: _integer(value, range(_INT64.stop)),
    "double": _double,
    "timestamp": _timestamp,
    "duration": _duration,
    "ipaddress": lambda value: canonical_address(_string(value)),
}

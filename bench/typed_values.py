"""Converts values parsed from JSON or TOML to dataclasses, and checks the type of each.

A library would save little. With dataclasses, msgspec ignores unknown keys, so a misspelt limit in a file of targets
would pass, and its errors omit the value. cattrs coerces by default: it reads ``true`` as 1.0. pydantic does the job,
but strict parsing and one-line messages take two thirds as many lines as this module, and it adds 9 MB.
"""

from __future__ import annotations

import math
import types
from collections.abc import Mapping, Sequence
from dataclasses import MISSING, fields, is_dataclass
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

_NAMES = {str: "text", int: "a whole number", float: "a number", bool: "true or false", type(None): "nothing"}


class UnexpectedValue(ValueError):
    """A value does not have the declared type; the message says where it is."""


def to_dataclass[T](kind: type[T], value: object, place: str) -> T:
    """Convert a table to a dataclass.

    Fields may be dataclasses, sequences, mappings with string keys, literals, strings, numbers, booleans, None, and
    unions of these. An integer is accepted for a float.

    Args:
        place: The name of the value in messages, such as ``results``.

    Raises:
        UnexpectedValue: A field is unknown, missing or of the wrong type.
    """
    table = _table(value, place)
    types_of = get_type_hints(kind)
    declared = {each.name: each for each in fields(kind)}  # type: ignore[arg-type]
    if unknown := sorted(table.keys() - declared.keys()):
        raise UnexpectedValue(f"{place}: unknown {', '.join(map(repr, unknown))}")
    required = {name for name, each in declared.items() if each.default is MISSING and each.default_factory is MISSING}
    if missing := sorted(required - table.keys()):
        raise UnexpectedValue(f"{place}: missing {', '.join(map(repr, missing))}")
    return kind(**{name: _convert(types_of[name], each, f"{place}.{name}") for name, each in table.items()})


def _convert(kind: Any, value: object, place: str) -> Any:
    origin = get_origin(kind)
    if is_dataclass(kind):
        return to_dataclass(kind, value, place)  # type: ignore[arg-type]  # it is a class
    if origin in {Union, types.UnionType}:
        return _first_match(get_args(kind), value, place)
    if origin in {list, Sequence}:
        if not isinstance(value, list):
            raise UnexpectedValue(f"{place}: expected a list, got {value!r}")
        return [_convert(get_args(kind)[0], each, f"{place}[{number}]") for number, each in enumerate(value)]
    if origin in {dict, Mapping}:
        return {key: _convert(get_args(kind)[1], each, f"{place}.{key}") for key, each in _table(value, place).items()}
    if kind is float and type(value) is int:
        return float(value)
    # Compare exact types: isinstance() would accept a boolean as an integer.
    matches = value in get_args(kind) if origin is Literal else type(value) is kind
    if not matches:
        raise UnexpectedValue(f"{place}: expected {_name(kind)}, got {value!r}")
    if isinstance(value, float) and not math.isfinite(value):
        raise UnexpectedValue(f"{place}: expected a finite number, got {value!r}")
    return value


def _table(value: object, place: str) -> dict[str, object]:
    if not isinstance(value, dict):
        raise UnexpectedValue(f"{place}: expected a table, got {value!r}")
    return value


def _first_match(kinds: Sequence[Any], value: object, place: str) -> Any:
    """Try the types in order, so that an integer stays one if both int and float are declared."""
    for kind in kinds:
        try:
            return _convert(kind, value, place)
        except UnexpectedValue:
            continue
    raise UnexpectedValue(f"{place}: expected {' or '.join(map(_name, kinds))}, got {value!r}")


def _name(kind: Any) -> str:
    return " or ".join(map(repr, get_args(kind))) if get_origin(kind) is Literal else _NAMES.get(kind, str(kind))

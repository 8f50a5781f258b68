"""Explains why a rule failed, without quoting attribute values.

The CEL library quotes operands in its errors. A caller with only the role ``check`` gets these errors, and may not read
attributes. So for a rule that reads any, only texts that are known to quote no operand are passed on.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from ringward.schema.rules.cel_tree import Node, context_paths, declared_parameters, keys_beside_data
from ringward.schema.rules.time_zones import INVALID_TIME_ZONE, invalid_time_zone

MISSING_CONTEXT = "context.data has no key"

_MISSING_KEY = "Key not found in map"
_WITHOUT_OPERANDS = re.compile(
    rf"{_MISSING_KEY}|Index error|invalid regular expression|(divide|modulus) by zero|duplicate key in map"
    r"|Iteration budget exceeded"
    rf"|(invalid IP (address|range)|the stored values|parameter '\w+' is not a valid|{MISSING_CONTEXT}).*"
    r"|(integer|unsigned integer|timestamp|duration) overflow|\w+ out of \w+ range|cannot convert \w+ to \w+"
    r"|String to (Timestamp|Duration) conversion failed|Type conversion error from '\w+' to '\w+'"
    r"|Applying SELECT to non-message type|malformed UTF-8 bytes|No matching overloads found : \S+(\([\w, .]*\))?$"
)


def failure_reason(message: str, tree: Node, data: Mapping[str, Any], *, reads_attributes: bool) -> str:
    """Return the part of an error of the library that a caller may see.

    Args:
        data: The request's context data.
    """
    if message == INVALID_TIME_ZONE:
        return invalid_time_zone(tree, {"context": {"data": data}})
    if message.startswith(_MISSING_KEY):
        if keys := keys_beside_data(tree):
            return f"{_MISSING_KEY}: {beside_data(keys[0])}"
        # A declared parameter may get its value from the stored attribute instead of the data, so it counts as missing
        # only if the message names it.
        maybe_stored = {name for name in declared_parameters(tree) if not message.endswith(f'"{name}"')}
        if missing := sorted(set(_missing_paths(tree, data)) - maybe_stored):
            return f"{MISSING_CONTEXT} {', '.join(map(repr, missing))}"
    if not reads_attributes:
        return message
    found = _WITHOUT_OPERANDS.match(message)
    return found[0] if found else "the details are omitted, as they may quote an attribute"


def beside_data(key: str) -> str:
    """Return the explanation of why ``context.key`` is wrong."""
    access = f".{key}" if key.isidentifier() else f"[{key!r}]"
    return f"context{access} never exists, since a request's values are in context.data; write context.data{access}"


def _missing_paths(tree: Node, data: Mapping[str, Any]) -> Iterator[str]:
    """Yield the key paths that the rule names and the data lacks.

    The key in the library's message is not used, since it may be the value of an attribute.
    """
    for path in context_paths(tree):
        value: object = data
        for length, key in enumerate(path, 1):
            if not isinstance(value, Mapping):
                break
            if key not in value:
                yield ".".join(path[:length])
                break
            value = value[key]

"""Estimates the memory of compiled schemas and of what is derived from them."""

from __future__ import annotations

import gc
from enum import Enum
from sys import getsizeof
from types import FunctionType

from ringward.schema.compiled import CompiledSchema
from ringward.schema.rules.rules import Rule

_SCHEMA_BYTES = 2_000  # an empty schema, its plan and its cache entry
_RULE_BYTES = 150_000  # the environment and the runtime in the CEL library
_RULE_BYTES_PER_BYTE = 18  # of its checked expression
_TEXT_BYTES_PER_BYTE = 3  # the text, its lines and its names
_OBJECT_BYTES = 16  # the allocator's alignment and partly filled pools

_SHARED = (str, int, type, FunctionType, Enum, Rule, CompiledSchema)  # derived_bytes neither counts nor follows these


def schema_bytes(schema: CompiledSchema) -> int:
    """Estimate the resident memory of a compiled schema."""
    rules = sum(_RULE_BYTES + _RULE_BYTES_PER_BYTE * len(rule.checked_expr) for rule in schema.rules.values())
    text = _TEXT_BYTES_PER_BYTE * getsizeof(schema.text)
    return _SCHEMA_BYTES + rules + text + derived_bytes((schema.entities, schema.reach, schema.lines))


def derived_bytes(value: object) -> int:
    """Estimate the memory of plain data, without the schemas, rules and names that it refers to."""
    total = 0
    seen = set[int]()
    level = [value]
    while level:
        new = {id(one): one for one in level if not issubclass(type(one), _SHARED) and id(one) not in seen}
        seen.update(new)
        total += sum(map(getsizeof, new.values())) + _OBJECT_BYTES * len(new)
        level = gc.get_referents(*new.values())
    return total

"""Reads the fields of a YAML file. Each function raises InvalidRequest with the file's name and the line at fault."""

from __future__ import annotations

from collections.abc import Sequence

from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar


def map_of(node: YamlNode, name: str, *, required: Sequence[str], optional: Sequence[str] = ()) -> YamlMap:
    """Return a map that has the required keys, and no unknown ones."""
    if not isinstance(node, YamlMap):
        raise InvalidRequest(f"{name}:{node.line}: expected a map with {' and '.join(map(repr, required))}")
    known = [*required, *optional]
    for key in node.entries:
        if key not in known:
            near = closest_name(key, known)
            hint = f"did you mean {near!r}?" if near else f"use {', '.join(known)}"
            raise InvalidRequest(f"{name}:{node.lines[key]}: unknown key {key!r}; {hint}")
    for key in required:
        if key not in node.entries:
            raise InvalidRequest(f"{name}:{node.line}: missing key {key!r}")
    return node


def items_of(parent: YamlMap, key: str, name: str) -> Sequence[YamlNode]:
    """Return the items of a list; a single value stands for a list of one."""
    node = parent.entries[key]
    if isinstance(node, YamlList) and not node.items:
        raise InvalidRequest(f"{name}:{node.line}: {key!r} is empty")
    return node.items if isinstance(node, YamlList) else [node]


def text_of(node: YamlNode, name: str, expected: str) -> str:
    """Return a string that is not blank, without the white space around it."""
    if not (isinstance(node, YamlScalar) and isinstance(node.value, str) and node.text.strip()):
        raise InvalidRequest(f"{name}:{node.line}: expected {expected}")
    return node.text.strip()

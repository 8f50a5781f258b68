"""Removes masked fields from context data, and finds which reads of the data a mask affects.

A mask is a path of names, such as ``user.email``. A dot in a key counts as nesting and lists are transparent, so that
mask covers ``{"user": {"email": …}}``, ``{"user.email": …}`` and ``{"user": [{"email": …}]}``. An index stands for all
items of its list. ``*`` covers everything from its position on.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

EVERYTHING = "*"

_INDEX = re.compile(r"\[(?:\d*|\*)\]")


def apply_masks(data: Mapping[str, Any], masks: Iterable[str]) -> tuple[Mapping[str, Any], list[str]]:
    """Return the data without the masked fields, and the masks that removed something.

    The argument is not modified.
    """
    matched = []
    for mask in masks:
        kept = _without(data, _names(mask))
        if kept != data:
            matched.append(mask)
            data = kept
    return data, matched


def mask_affects(mask: str, keys: Iterable[str]) -> bool:
    """Return whether a mask may remove or change the value that these keys lead to."""
    return _overlap(_names(mask), [name for key in keys for name in _names(key)])


def _without(value: Any, mask: Sequence[str]) -> Any:
    if isinstance(value, list):
        # An index stands for all items, so a mask that ends in one empties the list.
        if mask[0] == EVERYTHING or (mask[0].isdigit() and len(mask) == 1):
            return []
        # A number may be an index or a key of the items, so apply the mask both ways.
        if mask[0].isdigit():
            value = [_without(item, mask[1:]) for item in value]
        return [_without(item, mask) for item in value]
    if not isinstance(value, Mapping):
        return value
    kept = {}
    for key, item in value.items():
        names = _names(key)
        if not _overlap(mask, names):
            kept[key] = item
        elif len(names) < len(mask) and EVERYTHING not in mask[: len(names)]:
            # The mask reaches below this key. Otherwise it covers the whole value, which is dropped.
            kept[key] = _without(item, mask[len(names) :])
    return kept


def _overlap(mask: Sequence[str], names: Sequence[str]) -> bool:
    """Return whether one path is a prefix of the other."""
    for masked, name in zip(mask, names, strict=False):
        if masked == EVERYTHING:
            return True
        if masked != name:
            return False
    return True


def _names(path: str) -> list[str]:
    return (_INDEX.sub("", path) if "[" in path else path).split(".")

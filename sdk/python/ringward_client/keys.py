"""Converts between ids and the values of key columns, for Django and SQLAlchemy."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum

LIMIT = 10_000
"""The default for the maximum number of ids in a list filter that enumerates the permitted rows."""

EXACT_COLLATIONS = (None, "", "C", "POSIX", "BINARY", "binary")
"""Collations that compare exactly; under any other, a foreign key may be spelled differently from its row's key."""


def id_text(key: object) -> str:
    """Return the id for the value of a key column."""
    return str(key.value if isinstance(key, Enum) else key)


def keys_of(ids: Iterable[str], convert: Callable[[str], object]) -> list[object]:
    """Return the key values whose text is exactly one of the ids.

    Other ids name no row: ``007`` must not grant access to the row 7.
    """
    keys = []
    for text in ids:
        try:
            key = convert(text)
        except ValueError:
            continue
        # No integer column holds more than 64 bits.
        if id_text(key) == text and not (isinstance(key, int) and key.bit_length() > 63):
            keys.append(key)
    return keys

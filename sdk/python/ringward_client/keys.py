"""Converts the ids of a lookup to the values of a key column, for the Django and SQLAlchemy filters."""

from __future__ import annotations

from collections.abc import Callable, Iterable

LIMIT = 10_000
"""How many ids a filter puts into a query by default."""


def keys_of(ids: Iterable[str], convert: Callable[[str], object]) -> list[object]:
    """Return the values whose text is one of the ids. Other ids name no row: ``007`` must not grant the row 7."""
    keys = []
    for text in ids:
        try:
            key = convert(text)
        except ValueError:
            continue
        if str(key) == text and not (isinstance(key, int) and key.bit_length() > 63):
            keys.append(key)
    return keys

"""Finds the name that a misspelt one was probably meant to be."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches
from itertools import islice

MAX_NAME_LENGTH = 64
"""Longer names are neither compared nor suggested, since a comparison takes quadratic time."""

KEY_CUTOFF = 0.7
"""The least similarity for keys of files and settings; below it, suggestions for long keys are arbitrary."""

_MAX_NAMES = 1_000


def closest_name(name: str, known: Iterable[str], *, cutoff: float = 0.6) -> str | None:
    """Return the most similar of the known names; None if none is similar enough.

    Args:
        cutoff: The least similarity, from 0 for any name to 1 for an equal one.
    """
    if len(name) > MAX_NAME_LENGTH:
        return None
    names = [other for other in islice(known, _MAX_NAMES) if len(other) <= MAX_NAME_LENGTH]
    return next(iter(get_close_matches(name, names, n=1, cutoff=cutoff)), None)


def suggestion(word: str, known: Iterable[str]) -> str:
    """Return ``; did you mean x?`` with the known word closest to a wrong one; empty if none is close."""
    closest = closest_name(word, known, cutoff=KEY_CUTOFF)
    return f"; did you mean {closest}?" if closest else ""

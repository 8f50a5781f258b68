"""Continuation tokens, which say where the next page of a list begins, and the pages that end with them."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Sequence
from typing import Any

from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.turns import in_slices
from ringward.storage.reads import Page

_ROWS_PER_SLICE = 200


def token_of(lower_bound: str) -> str:
    """Return the token of a page that begins at ``lower_bound``."""
    return base64.b64encode(lower_bound.encode()).decode()


def lower_bound_of(token: str) -> str:
    """Return the lower bound that ``token_of`` encoded.

    Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token.
    """
    try:
        return base64.b64decode(token, validate=True).decode()
    except (binascii.Error, ValueError) as error:
        raise bad_token(token) from error


def bad_token(token: str) -> InvalidRequest:
    """Return the error for a malformed token."""
    return InvalidRequest(f"malformed continuous token {token[:200]!r}", ErrorCode.INVALID_CONTINUOUS_TOKEN)


def row_id_of(token: str) -> int:
    """Return the row id in a token, 0 for an empty token.

    Raises as ``lower_bound_of``.
    """
    text = lower_bound_of(token) if token else "0"
    if not (text.isascii() and text.isdecimal() and len(text) <= 19 and int(text) < 2**63):
        raise bad_token(token)
    return int(text)


async def page_of_rows[T](
    rows: Sequence[tuple[Any, ...]], size: int, *, make: Callable[[tuple[Any, ...]], T]
) -> Page[T]:
    """Return a page as ``page_of`` does, for rows that start with their id, and let the event loop run meanwhile.

    Args:
        make: Turns the columns after the id into an item.
    """
    items: list[T] = []
    async for some in in_slices(rows[:size], _ROWS_PER_SLICE):
        items += [make(row[1:]) for row in some]
    return Page(items, token_of(str(rows[size][0])) if len(rows) > size else "")


def page_of[R, T](rows: Sequence[R], size: int, *, make: Callable[[R], T], start: Callable[[R], object]) -> Page[T]:
    """Return the first ``size`` rows as a page; one more row means that there is a next page.

    Args:
        make: Turns a row into an item.
        start: Returns the value that the token stores for the first row of the next page.
    """
    next_token = token_of(str(start(rows[size]))) if len(rows) > size else ""
    return Page([make(row) for row in rows[:size]], next_token)

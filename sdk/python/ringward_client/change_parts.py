"""Divides a change among the messages of ``Changes.ApplyParts``, which writes them in one transaction."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import batched
from typing import Any

APPLY_PARTS = "/ringward.v1.Changes/ApplyParts"

_ROWS_PER_PART = 1000
_MAX_PART_BYTES = 4_000_000  # a node takes messages of 4 MiB
_SLOWEST_ROWS_PER_S = 1000  # in a large transaction


def change_parts[T](rows: Sequence[T], encode: Callable[[Sequence[T]], Any]) -> list[Any]:
    """Return the messages for at least one row, or raise ValueError if a row is too large for a message.

    Args:
        encode: Returns the ``ChangePart`` of some rows.
    """
    messages = []
    pending = [*batched(rows, _ROWS_PER_PART, strict=False)][::-1]
    while pending:
        part = pending.pop()
        message = encode(part)
        message.has_more = True
        if message.ByteSize() <= _MAX_PART_BYTES:
            messages.append(message)
        elif middle := len(part) // 2:
            pending += (part[middle:], part[:middle])
        else:
            raise ValueError(f"a row has over {_MAX_PART_BYTES} bytes: {part[0]!s:.200}")
    messages[-1].has_more = False
    return messages


def extra_time_s(rows: int) -> float:
    """Return how much longer than an ordinary write a transaction of so many rows may take."""
    return max(rows - _ROWS_PER_PART, 0) / _SLOWEST_ROWS_PER_S

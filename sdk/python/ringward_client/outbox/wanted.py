"""Reduces the rows that the application's tables produce to one value for each relationship and attribute."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from ..periods import RowPeriod, first_period
from ..rows import Row

FAULT = "?"
"""Precedes the relation or attribute of a row whose meaning is unknown. The row's value then says why."""


class RowFault(NamedTuple):
    """Why the meaning of a table's row is unknown, as with a role that the declaration lacks."""

    reason: str


class WantedRows(NamedTuple):
    """What Ringward should have.

    Attributes:
        faults: The rows whose meaning is unknown, without ``FAULT``, and each with the reason as its value.
        due: When to deliver an entity again. Ringward stores one period for a relationship, so a period that follows
            a gap is written when the one before it ends.
    """

    rows: Sequence[Row]
    faults: Sequence[Row]
    due: Mapping[str, float]


def merged(rows: Iterable[Row]) -> WantedRows:
    """Merge the periods of each relationship. An attribute with several values becomes a fault."""
    values = defaultdict(set)
    faults: list[Row] = []
    for row in rows:
        if row[2].startswith(FAULT):
            faults.append((row[0], row[1], row[2].removeprefix(FAULT), row[3], row[4], row[5], row[6]))
        else:
            values[row[:6]].add(row[6])
    wanted: list[Row] = []
    due: dict[str, float] = {}
    for key, texts in values.items():
        if len(texts) == 1:
            wanted.append((*key, *texts))  # type: ignore[arg-type]
        elif not key[3]:
            faults.append((*key, f"{key[0]}:{key[1]}${key[2]} has several values: {', '.join(sorted(texts))}"))
        else:
            period, has_gap = first_period(map(RowPeriod.parse, texts))
            wanted.append((*key, period.text))
            if has_gap:
                entity = f"{key[0]}:{key[1]}"
                due[entity] = min(period.end, due.get(entity, period.end))
    return WantedRows(wanted, faults, due)

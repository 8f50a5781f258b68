"""Finds a page of rows in the order of writing by running several scans in turns.

No index has the rows of a type in the order of their ids. A scan of the tenant by id ends as soon as the page is full,
which suits a common type. A scan of the type's index entries has to read them all, which suits a rare one. Statistics
cannot tell which is cheaper for a page, so the scans alternate, in steps that double, until one of them ends. A page
then costs a small multiple of the cheaper scan, and all pages together a small multiple of one scan of the tenant.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from heapq import nsmallest
from itertools import takewhile
from typing import Any, NamedTuple

from ringward.storage.tables import Restriction, Table

_MIN_STEP = 64
_ROWS_PER_ENTRY = 4  # rows by id are stored together, so they cost less than those that an index leads to

PageRow = tuple[Any, ...]
"""The id of a row and its values."""


SortedRows = Callable[[], Awaitable[Sequence[PageRow] | None]]
"""Returns all matches in order of id; None if there are too many."""


class Scan(NamedTuple):
    """An ordered range of an index.

    Attributes:
        fixed: The leading columns, which have one value each.
        key: The other columns.
    """

    index_name: str
    fixed: tuple[str, ...]
    key: tuple[str, ...]


class ScanStep(NamedTuple):
    """One step of a scan.

    Attributes:
        after: The key after which to read.
        size: How many entries to read.
        first: The lowest row id that may match.
        limit: How many matches to return, those of lowest id.
    """

    scan: Scan
    after: tuple[object, ...]
    size: int
    first: int
    limit: int


RunStep = Callable[[ScanStep], Awaitable[tuple[Sequence[PageRow], tuple[object, ...] | None]]]
"""Returns the matches in order of id, and the last key that was read; None at the end of the scan.

The versions of an item share a key, so a step includes all entries of its last key.
"""


async def scan_page(
    run: RunStep, *, table: Table, restriction: Restriction, first: int, limit: int, max_step: int
) -> Sequence[PageRow]:
    """Return the ``limit`` matches of lowest id from ``first`` on.

    Args:
        max_step: The most rows that one step reads.
    """
    by_id = Scan(f"{table.name}_by_tenant", (), ("id",))
    positions: dict[Scan, tuple[object, ...]] = {scan: ("",) * len(scan.key) for scan in _scans(table, restriction)}
    last_id: tuple[object, ...] | None = (first - 1,)
    in_order: list[PageRow] = []
    lowest: list[PageRow] = []
    size = max(limit, _MIN_STEP)
    while last_id and len(in_order) < limit:
        size = min(size, max_step // _ROWS_PER_ENTRY)
        for scan, after in positions.items():
            rows, last_key = await run(ScanStep(scan, after, size, first, limit))
            # Keyed by id, since the scans by entity type and by subject type find the same rows.
            lowest = nsmallest(limit, {row[0]: row for row in (*lowest, *rows)}.values())
            # An index scan that has ended has seen every match.
            if last_key is None:
                return lowest
            positions[scan] = last_key
        rows, last_id = await run(ScanStep(by_id, last_id, size * _ROWS_PER_ENTRY, first, limit - len(in_order)))
        in_order += rows
        size *= 2
    return in_order


def _scans(table: Table, restriction: Restriction) -> Sequence[Scan]:
    """Return the narrowest scan by entity type and that by subject type, where the restriction has these."""
    narrowest: dict[str, Scan] = {}
    for name, columns in (*table.indexes, *table.scan_indexes):
        fixed = tuple(takewhile(lambda column: len(restriction.get(column, ())) == 1, columns[:-1]))
        if fixed and (fixed[0] not in narrowest or len(fixed) > len(narrowest[fixed[0]].fixed)):
            narrowest[fixed[0]] = Scan(name, fixed, columns[len(fixed) :])
    return list(narrowest.values())
